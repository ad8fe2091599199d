import { type AriesError, toAriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import { cachedNowMs, NEVER } from '../../net/time.ts'
import type { TimeLimit } from '../../route/step.ts'
import type { Sample, Work } from '../../sickness/sampler.ts'
import { isEventStream } from '../../wire/first-client.ts'
import { HEADER } from '../../wire/headers.ts'
import {
  DOWN_GRACE_MS,
  isNotOwner,
  isRepeatable,
  SAFE_METHODS,
  type Silence,
} from '../../wire/repeating.ts'
import { LARGE_BYTES } from '../copies/response-sizes.ts'
import { SENT_HEAD_BYTES_MAX } from '../http2/limits.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { AttemptFailure, AttemptOutcome, HandedOn, Picker, Refusal } from '../plan/plan.ts'
import type { AttemptRecording } from '../plan/recording.ts'
import { ParsedResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import { connectTimeoutOf } from '../plan/time-limits.ts'
import type { PoolWaiter } from './connection-queue.ts'
import type { EngineContext } from './context.ts'
import {
  type AttemptEnd,
  chunksIgnored,
  clientLate,
  headTooLarge,
  type LinkLoss,
  linkLost,
  nodeDead,
  notConnected,
  notOwner,
  notSwitched,
  outcomeUnknownAt,
  refusedBy,
  requestInvalid,
  responseStalled,
  type SentPhase,
  switchedEarly,
  targetLate,
  type Verdict,
} from './failures.ts'
import { INTERIMS_PER_SECOND_MAX, STREAM_AFTER_MS } from './limits.ts'
import type { Peer } from './peer.ts'
import type { UpstreamLink, UpstreamUser } from './upstream-connection.ts'
import type { UpstreamPools } from './upstream-pools.ts'

/** The exchange, as any source of a response uses it. */
export interface ResponseHandler {
  readonly engine: EngineContext
  readonly head: ClientRequest
  /** Returns false when a reply of the front or another attempt replaces the response. */
  beginResponse(response: ParsedResponse, isBodiless: boolean): boolean
  readonly borrows: boolean
  responseData(piece: Buffer): void
  /** All data of one read has been passed on. Returns false when the client must read first; then `resume` follows. */
  flushResponse(): boolean
  endResponse(trailers: string): void
  /** Cuts the client's connection. */
  abort(why: string): void
}

/** What an attempt reports to its exchange. */
export interface AttemptHandler extends ResponseHandler {
  readonly peer: Peer
  /** Whether another attempt may follow one that finds no connection. */
  readonly mayRetry: boolean
  /** The target accepts the request body, from its beginning. Not called without a body. */
  connected(attempt: Attempt): void
  /** The target accepts more of the body. */
  drained(): void
  /**
   * A response head arrived. Returns undefined to pass it to the client, or else why to drop it. `unknown`: it does
   * not say whether the request was applied.
   */
  responded(attempt: Attempt, outcome: AttemptOutcome): Refusal | 'unknown' | undefined
  interim(response: ParsedResponse): void
  /** The response is a stream, which may last for hours. */
  markStreaming(): void
  /** The target switched protocols: its connection is a tunnel now. */
  tunnel(response: ParsedResponse, link: UpstreamLink, target: Target): void
  /** The task forwards the WebSocket to a worker. */
  forwardToWorker(to: HandedOn): void
  /** The attempt ended without a response. */
  failed(attempt: Attempt, failure: AttemptFailure, how: AttemptEnd): void
}

/** Headers that a pool adds when it forwards a request to a worker. */
const POOL_HEADERS = /^(content-length|date)$/i

/** Only the front itself is judged by such attempts. */
const ANY_WORK: Work = { kind: '' }

const CONNECTING = 0
const SENDING = 1
const RESPONDING = 2
const DONE = 3

/** One attempt: sends the request to one target and passes its response on. */
export class Attempt implements UpstreamUser, PoolWaiter {
  readonly picker: Picker
  readonly target: Target
  /**
   * Whether an HTTP/1 connection is required. Only WebSocket upgrades do. Requests with other upgrades may use HTTP/2
   * without the upgrade, which a server may ignore anyway (RFC 9110 §7.8).
   */
  readonly upgrade: boolean
  readonly #exchange: AttemptHandler
  readonly #engine: EngineContext
  readonly #head: ClientRequest
  readonly #pools: UpstreamPools
  /** Set when the request is recorded. */
  readonly #recording: AttemptRecording | undefined
  #state = CONNECTING
  #link: UpstreamLink | undefined
  #interims = 0
  #interimsUntilMs = 0
  #sentMs = 0
  /** Of the response's body, until it is known to be large. */
  #receivedBytes = 0
  #isTargetDown = false
  #isOfEvents = false
  #idleLimit: TimeLimit = 'bodyIdleTimeoutMs'
  /** Time from which a response that is still running counts as a stream. */
  #streamAtMs = NEVER
  /** Set for the few attempts by which members are compared with their peers. */
  #sample: Sample | undefined

  constructor(exchange: AttemptHandler, picker: Picker, target: Target) {
    const { head } = exchange
    this.#exchange = exchange
    this.#engine = exchange.engine
    this.#head = head
    this.#pools = exchange.peer.poolsFor(target, head.connectionLogin)
    this.picker = picker
    this.target = target
    this.upgrade = head.upgrade !== undefined && head.upgrade.toLowerCase() === 'websocket'
    this.#recording = head.recording?.attempt(target)
  }

  // Calls from the exchange.

  /** Whether it is passing on an event stream. */
  get sendsEvents(): boolean {
    return this.#isOfEvents && this.#state === RESPONDING
  }

  /** `isNew`: use a new connection, not a pooled one. */
  begin(isNew: boolean): void {
    const { meter } = this.target
    meter?.attemptStarted()
    if (meter?.sampler.isDue()) {
      this.#sample = meter.sampler.begin(this.picker.work?.() ?? ANY_WORK, cachedNowMs())
    }
    this.#pools.acquire(this.target, this, isNew)
    this.target.watch?.(() => this.#ownerLost())
  }

  #ownerLost(): void {
    if (this.#state !== CONNECTING && this.#state !== SENDING) return
    this.drop()
    this.#reportFailure(notOwner(this.target, undefined))
  }

  send(piece: Buffer): void {
    if (this.#link === undefined) return
    this.#link.piece(piece)
    this.target.meter?.sent(piece.length)
  }

  /**
   * All data of one read has been passed on. `trailers`: set when the body is complete. Returns false when the
   * target must read first; then `drained` follows.
   */
  flush(trailers: string | undefined): boolean {
    const link = this.#link
    if (link === undefined) return true
    if (trailers !== undefined && !link.sentAll) {
      link.end(trailers)
      if (this.#state === SENDING) {
        this.#sentMs = cachedNowMs()
        this.#sample?.resume(this.#sentMs)
        this.#recording?.sent()
        this.#setDeadline(link, this.#head.times[this.#head.responseLimit])
      }
    }
    if (link.flush()) return true
    if (this.#state === SENDING && !link.sentAll) this.#awaitChunk(link)
    return false
  }

  /** Aborts the attempt. No calls to the exchange follow. */
  drop(): void {
    this.#recording?.ended()
    this.#sample?.end(cachedNowMs())
    if (this.#state === CONNECTING) this.#pools.cancel(this.target, this)
    this.#finish()?.abandon()
  }

  // The request.

  get connectTimeoutMs(): number {
    const { times, untilMs } = this.#head
    // The pickers of nodes try again by themselves.
    const isUpstream = this.target.process === undefined
    const isLast = isUpstream && !(this.#exchange.mayRetry && this.picker.hasOther?.() === true)
    return connectTimeoutOf(times.connectTimeoutMs, isLast, untilMs - this.#engine.deadlines.nowMs)
  }

  get avoidsLink(): boolean {
    const { upgrade, contentLength, path } = this.#head
    if (upgrade !== undefined || contentLength >= LARGE_BYTES) return true
    return this.target.relay?.sizes.areLarge(path) === true
  }

  /** A body may become too large to be kept. */
  get survivesClose(): boolean {
    const { method, hasBody } = this.#head
    return !hasBody && isRepeatable(method, this.picker.repeatable) && this.#exchange.mayRetry
  }

  get queueTimeoutMs(): number | undefined {
    return this.picker.queueTimeoutMs
  }

  connected(link: UpstreamLink): void {
    const head = this.#head
    link.assign(this)
    this.#recording?.connected(link.reused)
    if (head.method === 'CONNECT') {
      // The client may use any protocol.
      this.#startTunnel(new ParsedResponse('HTTP/1.1 200 Connection established\r\n\r\n'), link)
      return
    }
    try {
      link.begin(head, this.target, head.bytesIn === 0)
    } catch (thrown) {
      this.#finish()
      link.abandon()
      this.#countFailure(requestInvalid(toAriesError(thrown)))
      return
    }
    this.#state = SENDING
    this.#link = link
    this.#setDeadline(link, NEVER)
    if (head.hasBody) this.#exchange.connected(this)
    else this.flush('')
    if (!link.sentAll) this.#sample?.pause()
  }

  connectFailed(error: AriesError): void {
    this.#finish()
    this.#countFailure(notConnected(error))
  }

  upstreamDrain(): void {
    const link = this.#link
    if (link === undefined) return
    if (this.#state === SENDING && !link.sentAll) this.#setDeadline(link, NEVER)
    this.#exchange.drained()
  }

  // The response.

  upstreamHead(response: ParsedResponse): 'none' | 'body' | 'tunnel' {
    if (response.interim) {
      return response.status === 101 ? this.#switchProtocols(response) : this.#interim(response)
    }
    const { method, version } = this.#head
    const isBodiless = method === 'HEAD' || response.bodiless
    const { isHttp10, fault, status } = response
    // Proxies of HTTP/1.1 have error pages of HTTP/1.0.
    if (isHttp10 ? status < 400 : this.target.needsLength) this.target.needsLength = isHttp10
    const isSuspect = fault !== undefined || isHttp10 || this.upgrade || version === '2.0'
    if (!isSuspect || !this.#handleUnusable(response)) this.#respond(response, isBodiless)
    return isBodiless ? 'none' : 'body'
  }

  /** Handles responses that cannot be passed to the client. Returns true if the attempt has ended. */
  #handleUnusable(response: ParsedResponse): boolean {
    const { version, upgrade, chunked } = this.#head
    if (chunked && response.isHttp10 && response.status < 400)
      return this.#refuse(chunksIgnored(this.target, this.#phase))
    if (this.upgrade && this.target.process === 'pool') {
      const worker = response.fields.get(HEADER.worker)
      if (worker !== undefined) {
        this.#forwardToWorker(worker, response)
        return true
      }
    }
    if (version === '2.0') {
      // An HTTP/2 client would take a 2xx for an open tunnel.
      if (upgrade !== undefined && response.status < 300) {
        return this.#refuse(notSwitched(this.target))
      }
      if (response.fields.text.length > SENT_HEAD_BYTES_MAX) {
        return this.#refuse(headTooLarge(this.target))
      }
    }
    if (response.fault === undefined || !isNotOwner(response.fault)) return false
    this.#discard()
    this.#sample?.discard()
    this.#reportFailure(notOwner(this.target, response.owner))
    return true
  }

  #refuse(verdict: Verdict): true {
    this.#discard()
    this.#countFailure(verdict)
    return true
  }

  /** Passes the response to the client, unless the exchange refuses it. */
  #respond(response: ParsedResponse, isBodiless: boolean): void {
    const refusal = this.#report(response)
    if (refusal === 'unknown') {
      this.#refuse(outcomeUnknownAt(this.target, this.#phase))
      return
    }
    if (refusal !== undefined) {
      const verdict = refusedBy(this.target, this.#phase, refusal, response.status)
      this.#discard()
      this.#reportFailure(verdict)
      return
    }
    if (!this.#exchange.beginResponse(response, isBodiless)) {
      this.#discard()
      this.#recording?.ended()
      return
    }
    this.#state = RESPONDING
    this.#isTargetDown = false
    this.#idleLimit = this.#head.idleLimit
    if (response.contentLength < 0 && !isBodiless && !response.ended)
      this.#prepareForStream(response)
  }

  get borrows(): boolean {
    return this.#exchange.borrows
  }

  upstreamData(piece: Buffer): void {
    if (this.#state !== RESPONDING) return
    this.target.meter?.received(piece.length)
    const wasSmall = this.#receivedBytes < LARGE_BYTES
    if (wasSmall) this.#receivedBytes += piece.length
    if (wasSmall && this.#receivedBytes >= LARGE_BYTES)
      this.target.relay?.sizes.onLarge(this.#head.path)
    this.#exchange.responseData(piece)
  }

  upstreamEnd(trailers: string): void {
    if (this.#state !== RESPONDING) return
    this.#finish()
    this.#recording?.ended()
    if (this.#receivedBytes < LARGE_BYTES) this.target.relay?.sizes.onSmall(this.#head.path)
    this.picker.ended?.(trailers)
    this.#exchange.endResponse(trailers)
  }

  upstreamFlush(): void {
    const link = this.#link
    if (link === undefined || this.#state !== RESPONDING) return
    if (this.#exchange.flushResponse()) this.#awaitChunk(link)
    else {
      link.stream.pause()
      this.#setDeadline(link, NEVER)
    }
  }

  /** The client reads again. */
  resume(): void {
    const link = this.#link
    if (link === undefined || this.#state !== RESPONDING) return
    link.stream.resume()
    this.#awaitChunk(link)
  }

  upstreamFailed(error: AriesError, how: LinkLoss): void {
    const phase = this.#phase
    const wasResponding = this.#state === RESPONDING
    const isReused = this.#finish()!.reused
    if (wasResponding) this.#abortResponse(error.message)
    else this.#countFailure(linkLost(this.target, error, how, { phase, isReused }))
  }

  upstreamSilent(silence: Silence): void {
    const isTask = this.target.process === 'pool'
    const isGivenUp =
      silence === 'suspect'
        ? isTask && SAFE_METHODS.has(this.#head.method) && this.#exchange.mayRetry
        : !isTask && this.#isTargetDown
    if (isGivenUp && this.#state === SENDING) this.#failAsDead()
  }

  upstreamDown(): void {
    const link = this.#link!
    if (this.#state !== SENDING && this.#state !== RESPONDING) return
    const mayRepeat = isRepeatable(this.#head.method, this.picker.repeatable)
    if (this.#state === SENDING ? mayRepeat || !link.sentAll : mayRepeat && this.#isOfEvents) {
      this.#failAsDead()
      return
    }
    this.#isTargetDown = true
    if (this.#state === SENDING) {
      link.deadlineMs = Math.min(link.deadlineMs, this.#engine.deadlines.after(DOWN_GRACE_MS))
    } else if (!link.stream.isPaused()) this.#awaitChunk(link)
  }

  upstreamExpired(): void {
    if (this.#isTargetDown) {
      this.#failAsDead()
      return
    }
    const link = this.#link!
    const { times, untilMs } = this.#head
    const { nowMs } = this.#engine.deadlines
    if (this.#state === RESPONDING && this.#streamAtMs <= nowMs) {
      this.#awaitChunk(link)
      return
    }
    const isOver = nowMs >= untilMs
    const isMoving = this.#state === SENDING && !isOver && link.isMoving()
    if (isMoving === undefined) {
      link.deadlineMs = nowMs
      return
    }
    if (isMoving) {
      if (link.sentAll) this.#setDeadline(link, times[this.#head.responseLimit])
      else this.#awaitChunk(link)
      return
    }
    const phase = this.#phase
    // The client is not late when the target has not read all that has arrived.
    const isClientLate = phase === 'sending' && link.flush()
    const wasResponding = this.#state === RESPONDING
    this.drop()
    const idleLimit = isOver ? 'requestTimeoutMs' : this.#idleLimit
    if (wasResponding) this.#abortResponse(responseStalled(this.target, times, idleLimit))
    else if (isClientLate) this.#countFailure(clientLate(times, isOver))
    else this.#countFailure(targetLate(this.target, phase, times, isOver))
  }

  /** The response ended early: cuts the client's connection. */
  #abortResponse(why: string): void {
    this.target.meter?.unanswered()
    this.picker.broken?.()
    this.#exchange.abort(why)
  }

  #failAsDead(): void {
    const verdict = nodeDead(this.target, this.#phase)
    const wasResponding = this.#state === RESPONDING
    this.drop()
    if (wasResponding) this.#abortResponse(verdict.error.message)
    else this.#countFailure(verdict)
  }

  #interim(response: ParsedResponse): 'none' {
    const { nowMs } = this.#engine.deadlines
    if (nowMs >= this.#interimsUntilMs) {
      this.#interimsUntilMs = nowMs + 1_000
      this.#interims = 0
    }
    if (++this.#interims > INTERIMS_PER_SECOND_MAX) {
      limitReached('fixed.interimResponses', `${this.target.id} sent too many interim responses`)
      throw new Error('the target sent too many interim responses (1xx)')
    }
    // A 100 is for a client that waits for it. Java's needs it even if a refusal follows at once.
    const { expectContinue, bytesIn } = this.#head
    const isWanted = response.status !== 100 || (expectContinue && bytesIn === 0)
    if (isWanted) this.#exchange.interim(response)
    return 'none'
  }

  /** Drops the response. The connection may be used again. */
  #discard(): void {
    const link = this.#finish()!
    if (link.sentAll) link.discard(this.#head.times.bodyIdleTimeoutMs)
    else link.abandon()
  }

  /** Ends the attempt. Returns its link. */
  #finish(): UpstreamLink | undefined {
    const link = this.#link
    if (this.#state !== DONE) this.target.meter?.attemptEnded()
    this.#state = DONE
    this.#link = undefined
    return link
  }

  #switchProtocols(response: ParsedResponse): 'none' | 'tunnel' {
    const link = this.#link!
    if (this.#head.upgrade === undefined)
      throw new Error('the target switched protocols, although the client had not asked for that')
    if (!link.sentAll) {
      this.drop()
      this.#countFailure(switchedEarly())
      return 'none'
    }
    this.#startTunnel(response, link)
    return 'tunnel'
  }

  #startTunnel(response: ParsedResponse, link: UpstreamLink): void {
    this.#report(response)
    this.#exchange.tunnel(response, link, this.target)
    this.#state = DONE
    this.#link = undefined
  }

  #forwardToWorker(worker: string, response: ParsedResponse): void {
    const { fields } = response
    this.#report(response, 101)
    this.#discard()
    this.#recording?.ended()
    const headers = fields.pairs().filter(([name]) => !POOL_HEADERS.test(name))
    const target = fields.get(HEADER.target) ?? this.#head.target
    this.#exchange.forwardToWorker({ worker, target, headers })
  }

  /** Reports the response to the exchange. Counts it unless the result is `unknown`. */
  #report(response: ParsedResponse, status = response.status): Refusal | 'unknown' | undefined {
    const { target } = this
    const { owner, fault, load, called, wait } = response
    const waitedMs = this.#sentMs === 0 ? 0 : cachedNowMs() - this.#sentMs
    const retryAfter =
      status === 429 || status === 503 ? response.fields.get('retry-after') : undefined
    const isCall = this.#head.carriesMessages && status === 200
    const grpcStatus = isCall ? (response.fields.get('grpc-status') ?? '') : undefined
    const outcome = {
      target,
      status,
      waitedMs,
      owner,
      fault,
      load,
      called,
      wait,
      retryAfter,
      grpcStatus,
    }
    this.#sample?.end(cachedNowMs(), status >= 500)
    const refusal = this.#exchange.responded(this, outcome)
    if (refusal === 'unknown') return refusal
    target.meter?.answered(status, waitedMs)
    this.#recording?.answered(status)
    return refusal
  }

  // Time limits.

  get #phase(): SentPhase {
    return this.#link!.sentAll ? 'waiting' : 'sending'
  }

  #awaitChunk(link: UpstreamLink): void {
    if (this.#streamAtMs <= this.#engine.deadlines.nowMs) {
      this.#streamAtMs = NEVER
      link.markStreaming()
      this.#exchange.markStreaming()
    }
    // If gossip is wrong about the node, the response goes on for as long as its data flows.
    if (this.#isTargetDown) {
      this.#setDeadline(link, DOWN_GRACE_MS)
      return
    }
    this.#setDeadline(link, this.#head.times[this.#idleLimit])
    link.deadlineMs = Math.min(link.deadlineMs, this.#streamAtMs)
  }

  /** Prepares for a response without a length to become a stream. An event stream is one from the start. */
  #prepareForStream({ fields }: ParsedResponse): void {
    if (!this.#head.carriesMessages) this.#idleLimit = 'streamIdleTimeoutMs'
    this.#isOfEvents = isEventStream(fields.get('content-type'))
    this.#streamAtMs = this.#isOfEvents ? 0 : this.#engine.deadlines.after(STREAM_AFTER_MS)
  }

  /** Sets the deadline in `ms`, or at the end of the whole exchange if that is earlier. */
  #setDeadline(link: UpstreamLink, ms: number): void {
    link.deadlineMs = Math.min(this.#engine.deadlines.after(ms), this.#head.untilMs)
  }

  /** Reports a failure without a response. Counts it for the target unless the client caused it. */
  #countFailure(verdict: Verdict): void {
    // The request may need HTTP/1, which a target with HTTP/2 need not speak.
    const needsHttp1 = this.target.http2 !== undefined && this.upgrade
    const byClient = verdict.byClient === true || needsHttp1
    this.#sample?.end(cachedNowMs(), !byClient)
    if (!byClient) {
      if (verdict.phase === 'connect') this.target.meter?.connectFailed()
      else if (verdict.phase !== 'refused') this.target.meter?.unanswered()
    }
    this.#reportFailure({ ...verdict, byClient })
  }

  #reportFailure({ how, ...failure }: Verdict): void {
    this.#recording?.failed(`${failure.phase}: ${failure.error.message}`)
    this.#exchange.failed(this, { target: this.target, ...failure }, how)
  }
}
