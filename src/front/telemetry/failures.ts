/** Collects requests that ended with an error of Aries, for the log and for `aries explain --request`. */

import type { RequestDetail } from '../../admin/request-detail.ts'
import type { Logger } from '../../base/log.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ExchangeRecord } from '../plan/exchange-record.ts'
import { detailOf } from '../plan/recording.ts'

/** Limits per second, for each kind and shard, because clients can cause any number of errors. */
const TAKEN_MAX = 50
const LOGGED_MAX = 10

/** The recorded fields of a request. Method and path are empty when its head could not be parsed. */
export type FailedHead = Pick<
  ClientRequest,
  'requestId' | 'traceId' | 'method' | 'path' | 'version' | 'scheme' | 'remoteAddress' | 'route'
>

export interface Failed {
  /** Errors of clients: 4xx. */
  readonly refused: readonly RequestDetail[]
  /** Errors of the front, a node or an upstream: 5xx, and aborted responses. */
  readonly failed: readonly RequestDetail[]
}

export class Failures {
  readonly #log: Logger
  readonly #base: { readonly front: string; readonly shard: number }
  #refused: RequestDetail[] = []
  #failed: RequestDetail[] = []
  /** Counts since the last `take`. */
  #logged = 0
  #unlogged = 0

  constructor(
    deps: { readonly log: Logger },
    base: { readonly front: string; readonly shard: number },
  ) {
    this.#log = deps.log
    this.#base = base
  }

  add(head: FailedHead, record: ExchangeRecord): void {
    const { status, fault, error = fault } = record
    const isOurs = status < 400 || status >= 500
    // A node logs its own errors, with the same request id.
    if (isOurs && fault === undefined) this.#write(head, record)
    const list = isOurs ? this.#failed : this.#refused
    if (head.requestId === undefined || list.length >= TAKEN_MAX) return
    list.push({
      ...detailOf({ id: head.requestId, ...this.#base }, head, { ...record, error }),
      ...(record.targetId && { target: record.targetId }),
    })
  }

  /** Returns the failures since the last call. Call once a second. */
  take(): Failed {
    if (this.#unlogged > 0) {
      this.#log.warn(
        { requests: this.#unlogged },
        'more requests failed than this log shows; the access log has all of them',
      )
    }
    const taken = { refused: this.#refused, failed: this.#failed }
    this.#refused = []
    this.#failed = []
    this.#logged = 0
    this.#unlogged = 0
    return taken
  }

  #write(head: FailedHead, { status, error, why, targetId, ms }: ExchangeRecord): void {
    if (this.#logged >= LOGGED_MAX) {
      this.#unlogged++
      return
    }
    this.#logged++
    const { requestId, method, path } = head
    this.#log.warn(
      {
        ...(requestId !== undefined && { requestId }),
        method,
        path,
        ...(status > 0 && { status }),
        ...(error && { code: error }),
        ...(targetId && { target: targetId }),
        why,
        ms: Math.round(ms),
      },
      status === 0 ? 'response aborted' : 'request failed',
    )
  }
}
