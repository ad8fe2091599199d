/** A request to a worker or a call of one of its methods, however it arrived. */

import { createHash } from 'node:crypto'
import { AriesError, type ErrorCode, toAriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import { type FirstClient, firstClientOf } from '../../wire/first-client.ts'
import { HEADER, type OwnerAddress } from '../../wire/headers.ts'
import { isInnerHeader } from '../../wire/http1/fields.ts'
import { type KeyedRequest, type KeyHolder, mayShareReply } from '../../wire/idempotency-holder.ts'
import { CallError } from '../../worker/call-error.ts'
import { faultOf, responseOf } from '../../worker/foreign-response.ts'
import { type LeanParts, leanParts } from '../../worker/lean-response.ts'
import { abortRequest, giveBody, ReceivedRequest, type RequestParts } from '../../worker/request.ts'
import type { Worker } from '../../worker/worker.ts'
import { withDurableBody } from '../http/durable-body.ts'
import { readUpTo } from '../http/read-up-to.ts'
import type { KeptReply } from '../http/server-exchange.ts'
import { callMethod } from './method-call.ts'
import type { OpenWorker } from './open-worker.ts'
import type { Mail } from './turns/mailbox.ts'
import { REPLY_BYTES_MAX, type Replies } from './turns/replies.ts'
import { currentTurn, isPromise, type Turn } from './turns/turn.ts'

/** In base64: 132 bits. It only has to detect mistakes of clients, and a worker saves a thousand of them. */
const FINGERPRINT_LENGTH = 22

type ReplyParts = Pick<KeptReply, 'status' | 'headers' | 'body'>

export interface IncomingRequest extends RequestParts {
  readonly body: Uint8Array | undefined
  /** The method of the class to call. Undefined: `fetch`. */
  readonly calls: string | undefined
  /** `Idempotency-Key` */
  readonly key: string | undefined
  readonly holder: KeyHolder | undefined
  /** Of a call within this host. Other requests have it in their headers. */
  readonly firstClient?: FirstClient | undefined
}

/** A reply saved by `Idempotency-Key`. `replayed`: it was sent before. */
export class Reply {
  readonly saved: KeptReply
  readonly replayed: boolean

  constructor(saved: KeptReply, replayed: boolean) {
    this.saved = saved
    this.replayed = replayed
  }
}

interface RequestMailDeps {
  readonly clock: Clock
  readonly log: Logger
  /** Limit for the result of a method. */
  readonly answerBytesMax: number
}

export abstract class RequestMail implements Mail {
  readonly arrivedMs: number
  readonly inOutage = 'refused'
  /** Undefined: the worker is not here. */
  protected readonly worker: OpenWorker | undefined
  protected readonly incoming: IncomingRequest
  readonly #deps: RequestMailDeps
  #request: Request | undefined
  protected turn: Turn | undefined
  /** The reply to an earlier request with the key. */
  #saved: KeptReply | undefined
  /** Contains its reply, if that was saved. */
  #replies: Replies | undefined
  /** `OpenStreams.departures` when the response began. */
  #departures = 0

  constructor(deps: RequestMailDeps, worker: OpenWorker | undefined, incoming: IncomingRequest) {
    this.#deps = deps
    this.worker = worker
    this.incoming = incoming
    this.arrivedMs = deps.clock.nowMs()
  }

  abstract readonly chain: readonly string[]
  abstract readonly requestId: string | undefined
  abstract readonly abandoned: boolean

  get calls(): string | undefined {
    return this.incoming.calls
  }

  get kind(): 'request' | 'call' {
    return this.incoming.calls === undefined ? 'request' : 'call'
  }

  get keyed(): KeyedRequest | undefined {
    const { key, target, holder } = this.incoming
    return key === undefined ? undefined : { key, target, holder }
  }

  get firstClient(): FirstClient | undefined {
    const { firstClient, method, headers } = this.incoming
    return firstClient ?? firstClientOf(method, headers)
  }

  /** Not with a key, because the reply is saved. */
  get isRead(): boolean {
    const { method, calls, key } = this.incoming
    return key === undefined && calls === undefined && (method === 'GET' || method === 'HEAD')
  }

  get mayOnlyRead(): boolean {
    return this.incoming.key === undefined || this.isAnswered
  }

  get isAnswered(): boolean {
    const { key, holder } = this.incoming
    if (key === undefined) return false
    this.#saved = this.worker!.replies.get(key, this.#deps.clock.wallMs(), holder?.user)
    return this.#saved !== undefined
  }

  /** Returns a `Response` or a `Reply`, unless the author's code is faulty. */
  run(instance: Worker): unknown {
    const { key } = this.incoming
    this.turn = currentTurn.getStore()
    if (key !== undefined) return this.#handleOnce(instance, key)
    return this.#withDurableBody(this.#handle(instance))
  }

  fault(result: unknown): AriesError | undefined {
    // The usual case.
    if (leanParts(result) || result instanceof Reply) return undefined
    const why = faultOf(result)
    return why === undefined ? undefined : new AriesError('ARIES_E_WORKER_FAILED', why)
  }

  statusOf(result: unknown): number {
    return (result instanceof Reply ? result.saved : (result as Response)).status
  }

  undone(): void {
    this.#replies?.undone()
  }

  abstract succeed(result: unknown): void
  abstract fail(error: AriesError): void
  abstract moved(owner: OwnerAddress): void

  overdue(error: AriesError): void {
    this.fail(error)
  }

  writesFrom(ownSeq: number): readonly number[] {
    return ownSeq > 0 ? [ownSeq] : []
  }

  /** Reading a response runs the author's code, which counts as left running by the turn. It never throws, but rejects. */
  protected readResult<T>(result: unknown, read: (response: Response) => Promise<T>): Promise<T> {
    this.#departures = this.worker!.streams.departures
    return currentTurn.run(this.turn!, async () => read(responseOf(result)))
  }

  /** The body of the response has failed. The code is not to blame if the client or the worker has left meanwhile. */
  protected onBrokenBody(thrown: unknown): void {
    const worker = this.worker!
    if (this.abandoned || worker.streams.departures !== this.#departures) return
    worker.countBrokenBody(this.kind, toAriesError(thrown, 'ARIES_E_WORKER_FAILED'))
  }

  /** Nothing but the author's code needs the body any more. */
  protected giveBody(): void {
    if (this.#request !== undefined) giveBody(this.#request)
  }

  /** The client no longer waits for the response. With a key it may ask for it again. */
  protected onGone(): void {
    if (this.#request !== undefined && this.incoming.key === undefined) abortRequest(this.#request)
  }

  #handle(instance: Worker): Response | Promise<Response> {
    const { calls, body, key } = this.incoming
    if (calls === undefined) {
      this.#request = new ReceivedRequest(this.incoming)
      return instance.fetch(this.#request)
    }
    const { log, answerBytesMax } = this.#deps
    const streamFailed = (err: unknown): void => {
      this.onBrokenBody(err)
      const { worker, requestId } = this
      log.warn(
        { err, worker: worker?.name, requestId },
        'the stream of a worker threw an error after the response had begun',
      )
    }
    // The reply to a call with a key is saved, which a stream cannot be.
    const onStreamFailed = key === undefined ? streamFailed : undefined
    return callMethod(instance, calls, { body, answerBytesMax, onStreamFailed })
  }

  /** Code of an interleaving worker may still change the state, so each part waits for the changes before it. */
  #withDurableBody(response: Response | Promise<Response>): Response | Promise<Response> {
    const worker = this.worker!
    if (!worker.running.interleaves) return response
    const durable = (): Promise<void> | undefined => worker.durable()
    return isPromise(response)
      ? response.then((one) => withDurableBody(one, durable))
      : withDurableBody(response, durable)
  }

  /**
   * A request with a new `Idempotency-Key` runs, and its reply is saved in the same commit. Later ones get that reply.
   * A duplicate waits for the first one: in the mailbox, and in an interleaving worker here.
   */
  #handleOnce(instance: Worker, key: string): Reply | Promise<Reply> {
    const atMs = this.#deps.clock.wallMs()
    const fingerprint = fingerprintOf(this.incoming)
    const { holder } = this.incoming
    // Read before the turn runs: if the turn times out, the worker gets a new `Replies` object.
    const { replies, running } = this.worker!
    const first = replies.pending.get(key)
    if (first) return first.then(() => this.#handleOnce(instance, key))
    const saved = this.#saved ?? replies.get(key, atMs, holder?.user)
    if (!saved) {
      const reply = this.#runAndSave(instance, replies, { key, fingerprint, holder, atMs })
      if (running.interleaves) {
        const end = (): void => void replies.pending.delete(key)
        replies.pending.set(key, reply.then(end, end))
      }
      return reply
    }
    // The holder comes first: others must not find out what the request was.
    if (!mayShareReply(saved.holder, holder)) {
      throw reused(
        key,
        'with other credentials, or other headers that may name a user; `idempotency.sender` of the route can name the cookies or headers that identify a sender',
      )
    }
    if (saved.fingerprint !== fingerprint) throw reused(key, 'for another request')
    const refusal = refusalIn(saved)
    if (refusal) throw refusal
    return new Reply(saved, true)
  }

  async #runAndSave(
    instance: Worker,
    replies: Replies,
    { key, ...info }: Pick<KeptReply, 'fingerprint' | 'holder' | 'atMs'> & { readonly key: string },
  ): Promise<Reply> {
    const { running } = this.worker!
    const keep = (parts: ReplyParts): Reply => {
      const reply = { ...info, ...parts }
      replies.keep(key, reply)
      this.#replies = replies
      return new Reply(reply, false)
    }
    let release: (() => void) | undefined
    try {
      const response: unknown = await this.#handle(instance)
      const fault = this.fault(response)
      if (fault) throw fault
      release = running.holdChanges()
      return keep(await readReply(responseOf(response)))
    } catch (error) {
      if (!isOfResult(error)) throw error
      const outcome = running.interleaves ? 'its changes are kept' : 'nothing was applied'
      const refusal = new AriesError(error.code, `${error.message}; ${outcome}`)
      // The request has had its effect, so a repetition must not run.
      if (running.interleaves) keep(replyFor(refusal))
      throw refusal
    } finally {
      release?.()
    }
  }
}

/** Whether the author's code has succeeded, and its result was refused. */
function isOfResult(error: unknown): error is AriesError {
  if (!(error instanceof AriesError) || error instanceof CallError) return false
  return error.code === 'ARIES_E_REPLY_TOO_LARGE' || error.code === 'ARIES_E_ANSWER_TOO_LARGE'
}

/** No response of an author has the header. */
function replyFor({ status, code, message }: AriesError): ReplyParts {
  return { status, headers: [[HEADER.fault, code]], body: Buffer.from(message) }
}

function refusalIn({ headers, body }: KeptReply): AriesError | undefined {
  const [name, code] = headers[0] ?? []
  if (name !== HEADER.fault) return undefined
  return new AriesError(code as ErrorCode, new TextDecoder().decode(body))
}

function reused(key: string, how: string): AriesError {
  return new AriesError('ARIES_E_KEY_REUSED', `the Idempotency-Key "${key}" was used ${how}`)
}

function fingerprintOf({ method, target, body }: IncomingRequest): string {
  const digest = createHash('sha256').update(`${method} ${target}\n`)
  if (body) digest.update(body)
  return digest.digest('base64').slice(0, FINGERPRINT_LENGTH)
}

async function readReply(response: Response): Promise<ReplyParts> {
  // Most responses are strings that were not inspected. For those, Node's own response need not be built.
  const lean = leanParts(response)
  const all = lean ? headersOf(lean) : [...response.headers]
  const headers = all.filter(([name]) => !isInnerHeader(name))
  let bytes = 0
  for (const [name, value] of headers) bytes += name.length + value.length
  const bytesMax = REPLY_BYTES_MAX - bytes
  const body = lean ? Buffer.from(lean.body) : await readUpTo(response, bytesMax)
  if (!body || body.length > bytesMax) {
    throw limitError(
      'fixed.replyBytes',
      'ARIES_E_REPLY_TOO_LARGE',
      `the reply to a request with an Idempotency-Key is limited to ${REPLY_BYTES_MAX} bytes`,
    )
  }
  return { status: response.status, headers, body }
}

function headersOf({ headers, contentType }: LeanParts): [string, string][] {
  if (headers) return [...headers]
  return contentType === undefined ? [] : [['content-type', contentType]]
}
