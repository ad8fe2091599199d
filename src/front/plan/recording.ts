/** Records how one request is served, for `aries explain` and for spans. Only sampled requests have a recording. */
import { randomBytes } from 'node:crypto'
import {
  type AttemptDetail,
  type AttemptWhy,
  type RequestDetail,
  routeKindOf,
  type TargetCost,
} from '../../admin/request-detail.ts'
import { formatAddress } from '../../base/address.ts'
import type { RequestHead } from '../../route/request.ts'
import type { ExchangeRecord } from './exchange-record.ts'
import type { Target } from './target.ts'
import { type IdentifiedRequest, traceparent } from './traces.ts'

type RecordedEnd = Pick<ExchangeRecord, 'status' | 'error' | 'why' | 'bytesIn' | 'bytesOut' | 'ms'>

interface RecordedHead extends RequestHead, IdentifiedRequest {
  readonly requestId: string | undefined
  readonly version: RequestDetail['http']
  readonly rewritten: string | undefined
}

interface RecordingInit {
  readonly front: string
  readonly shard: number
  readonly id: string
  /** Whether to record the costs of the candidates. */
  readonly explains: boolean
  readonly exports: boolean
}

type Writable<T> = { -readonly [K in keyof T]: T[K] }

export class Recording {
  readonly explains: boolean
  readonly exports: boolean
  readonly #startedMs = performance.now()
  readonly #head: RecordedHead
  readonly #init: RecordingInit
  readonly #done: (recording: Recording, detail: RequestDetail) => void
  readonly #attempts: AttemptRecording[] = []
  #candidates: readonly TargetCost[] | undefined
  #by: AttemptDetail['by']
  #waitsSinceMs: number | undefined
  #isHedge = false
  #latencyTarget: RequestDetail['latencyTarget']

  constructor(
    head: RecordedHead,
    init: RecordingInit,
    done: (recording: Recording, detail: RequestDetail) => void,
  ) {
    this.explains = init.explains
    this.exports = init.exports
    this.#head = head
    this.#init = init
    this.#done = done
  }

  /** Milliseconds since the request arrived. */
  get nowMs(): number {
    return performance.now() - this.#startedMs
  }

  /** Records the choice for the next attempt. `by`: what decided it. */
  considered(candidates: readonly TargetCost[], by: AttemptDetail['by']): void {
    this.#candidates = candidates
    this.#by = by
  }

  /** Every target is full, so the request waits in the queue until the next attempt. */
  waits(): void {
    this.#waitsSinceMs ??= this.nowMs
  }

  aimsAt(latencyTarget: RequestDetail['latencyTarget']): void {
    this.#latencyTarget = latencyTarget
  }

  /** The next attempt is a hedge: it runs in parallel with the first. */
  races(): void {
    this.#isHedge = true
  }

  attempt(target: Target): AttemptRecording {
    const why: AttemptWhy =
      this.#attempts.length === 0 ? 'first' : this.#isHedge ? 'hedge' : 'retry'
    const { nowMs } = this
    const attempt = new AttemptRecording(this, this.#head, {
      why,
      target: target.id,
      address: addressOf(target),
      chosenMs: nowMs,
      ...(this.#by !== undefined && { by: this.#by }),
      ...(this.#candidates !== undefined && { candidates: this.#candidates }),
      ...(this.#waitsSinceMs !== undefined && { waitedMs: nowMs - this.#waitsSinceMs }),
      ...(this.exports && { spanId: newSpanId(), url: urlOf(this.#head, target) }),
    })
    this.#attempts.push(attempt)
    this.#candidates = undefined
    this.#by = undefined
    this.#waitsSinceMs = undefined
    this.#isHedge = false
    return attempt
  }

  ended(end: RecordedEnd): void {
    const { parentId } = this.#head
    this.#done(this, {
      ...detailOf(this.#init, this.#head, end),
      attempts: this.#attempts.map((attempt) => attempt.closed(end.ms)),
      ...(this.#latencyTarget !== undefined && { latencyTarget: this.#latencyTarget }),
      ...(this.#candidates !== undefined && { unchosen: this.#candidates }),
      ...(this.exports && { spanId: newSpanId(), ...(parentId !== undefined && { parentId }) }),
    })
  }
}

/** What is recorded of every request. */
export function detailOf(
  { id, front, shard }: Pick<RequestDetail, 'id' | 'front' | 'shard'>,
  head: Pick<
    RecordedHead,
    'traceId' | 'method' | 'path' | 'version' | 'scheme' | 'remoteAddress' | 'route'
  >,
  { status, error, why, bytesIn, bytesOut, ms }: RecordedEnd,
): RequestDetail {
  const { traceId, method, path, version, scheme, remoteAddress, route } = head
  return {
    id,
    ...(traceId !== undefined && { traceId }),
    front,
    shard,
    atMs: Date.now() - ms,
    method,
    path,
    http: version,
    scheme,
    remote: remoteAddress,
    ...(route !== undefined && { route: route.name, kind: routeKindOf(route.kind) }),
    status,
    ...(error && { error }),
    ...(why && { why }),
    bytesIn,
    bytesOut,
    ms,
    attempts: [],
  }
}

export class AttemptRecording {
  readonly #recording: Recording
  readonly #head: RecordedHead
  readonly #detail: Writable<AttemptDetail>

  constructor(recording: Recording, head: RecordedHead, detail: AttemptDetail) {
    this.#recording = recording
    this.#head = head
    this.#detail = detail
  }

  /**
   * The attempt has a connection and its head is about to be written. `traceparent` names the span of the
   * attempt, so that the spans of the target become its children.
   */
  connected(reused: boolean): void {
    this.#detail.connectedMs = this.#recording.nowMs
    this.#detail.reused = reused
    const { spanId } = this.#detail
    if (spanId === undefined) return
    const { fields } = this.#head
    fields.remove('traceparent')
    fields.add('traceparent', traceparent(this.#head, spanId))
  }

  sent(): void {
    this.#detail.sentMs = this.#recording.nowMs
  }

  answered(status: number): void {
    this.#detail.headMs = this.#recording.nowMs
    this.#detail.status = status
  }

  failed(failure: string): void {
    this.#detail.failure = failure
    this.ended()
  }

  /** Only the first call counts. */
  ended(): void {
    this.#detail.endMs ??= this.#recording.nowMs
  }

  /** Returns the record of the attempt when the request is over. */
  closed(ms: number): AttemptDetail {
    this.#detail.endMs ??= ms
    return this.#detail
  }
}

function addressOf({ socketPath, host, ip, port }: Target): AttemptDetail['address'] {
  return { host: socketPath ?? host, ...(ip !== undefined && { ip }), port }
}

/** Leaves out the query, because it may contain tokens. */
function urlOf(head: RecordedHead, { secure, host, port }: Target): string {
  const [path] = (head.rewritten ?? head.target).split('?', 1)
  return `${secure === true ? 'https' : 'http'}://${formatAddress(host, port)}${path}`
}

function newSpanId(): string {
  return randomBytes(8).toString('hex')
}
