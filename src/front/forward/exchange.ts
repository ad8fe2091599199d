import type { AriesError } from '../../base/errors.ts'
import { tooSlow } from '../../wire/http1/request-head.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import { fieldLines } from '../plan/field-lines.ts'
import { GrpcWeb } from '../plan/grpc-web.ts'
import type { AttemptFailure, AttemptOutcome, Mirror, Plan, Refusal } from '../plan/plan.ts'
import type { BodyLimit, Target } from '../plan/request.ts'
import { readResponse } from '../plan/response-head.ts'
import { type ForwardTerms, limitText, timesWithin } from '../plan/route-terms.ts'
import { Attempt, type AttemptHandler } from './attempt.ts'
import { BufferedBody } from './buffered-body.ts'
import { ClientResponse, type ExchangeClient } from './client-response.ts'
import type { EngineContext } from './context.ts'
import {
  type AttemptEnd,
  bodyMemoryFull,
  bodyTooLarge,
  clientLate,
  internal,
  lengthRequired,
  responseNotRead,
} from './failures.ts'
import { FileAttempt } from './file-attempt.ts'
import { Hedge, isGatewayError } from './hedge.ts'
import { ATTEMPTS_MAX, LENGTH_MEMORY_PART, LENGTH_WAIT_MS } from './limits.ts'
import { sendMirrored } from './mirror-attempt.ts'
import { finalRecipientReply } from './replies.ts'
import { isRepeatable, Retries } from './retries.ts'

/**
 * One request of a client, from its head to the end of its response. Follows the plan of its route: chooses a target,
 * starts an attempt there, and chooses the next target if that fails. Its parts:
 *
 * - `ClientRequest`: the request as the client sent it
 * - `Attempt`: sends the request to one target, and passes the response on; a `FileAttempt` serves a file instead
 * - `Hedge`: may run a second attempt beside the first
 * - `Retries`: decides whether another attempt follows a failed one
 * - `ClientResponse`: writes the response to the client
 */
export class Exchange implements AttemptHandler {
  readonly response: ClientResponse
  readonly #engine: EngineContext
  readonly #client: ExchangeClient
  readonly #head: ClientRequest
  #terms: ForwardTerms | undefined
  /** Receives a copy of the complete request. */
  #mirror: Mirror | undefined
  #attempt: Attempt | FileAttempt | undefined
  /** The attempt to which the body is being streamed. */
  #bodyReceiver: Attempt | undefined
  #hedge: Hedge | undefined
  #retries: Retries | undefined
  /** The received part of the body, for another attempt. */
  #bufferedBody: BufferedBody | undefined
  /** A part of the body was dropped, so it cannot be sent again. */
  #isBodyDropped = false
  #bodyLimit: BodyLimit
  #hasDelayed = false
  /** Ends the wait for the body and starts the attempt. */
  #endWait: (() => void) | undefined
  #waitTimer: NodeJS.Timeout | undefined

  constructor(engine: EngineContext, client: ExchangeClient, head: ClientRequest) {
    this.#engine = engine
    this.#client = client
    this.#head = head
    const { requestIds, recorder } = engine
    const isTrusted = head.sender.trust !== undefined
    requestIds?.mark(head, isTrusted)
    if (recorder?.isEnabled === true) head.recording = recorder.begin(head, isTrusted)
    this.response = new ClientResponse(engine, client, head)
    this.#bodyLimit = engine.bodyLimit
    head.times = head.carriesMessages ? timesWithin(engine.times, head.timeoutMs) : engine.times
    head.untilMs = engine.deadlines.after(head.times.requestTimeoutMs)
  }

  begin(): void {
    const head = this.#head
    if (head.maxForwards === 0) {
      this.response.reply(finalRecipientReply(head.method))
      return
    }
    try {
      this.#execute(this.#engine.planner.plan(head))
    } catch (thrown) {
      this.fail(internal(this.#engine, head, thrown))
    }
  }

  // Route.

  #execute(plan: Plan): void {
    const { response } = this
    if (response.meter !== plan.meter) {
      response.meter = plan.meter
      plan.meter?.began()
    }
    response.editReply = plan.editReply
    if (plan.kind === 'forward') this.#forward(plan)
    else if (plan.kind === 'wait') this.#wait(plan.ready)
    else if (plan.kind === 'take') response.take(plan.take)
    else if (!this.#refusesBody(this.#head.contentLength)) {
      // Throws when a header is invalid, before anything is written.
      fieldLines(plan.headers)
      response.error = plan.error?.code
      response.why = plan.error?.message
      response.reply(plan)
    }
  }

  /** Continues when the plan is ready, unless the client has disconnected. */
  #wait(ready: Promise<() => Plan>): void {
    ready
      .then((plan) => {
        if (!this.response.isOver) this.#execute(plan())
      })
      .catch((thrown: unknown) => this.fail(internal(this.#engine, this.#head, thrown)))
  }

  #forward(plan: Extract<Plan, { kind: 'forward' }>): void {
    const { response } = this
    const head = this.#head
    const client = this.#client
    const { picker, bodyLimit, terms } = plan
    response.plan = plan
    response.picker = picker
    if (head.recording !== undefined) picker.record?.(head.recording)
    if (terms !== undefined) this.#setTerms(terms)
    else if (bodyLimit !== undefined && bodyLimit.bytesMax < this.#bodyLimit.bytesMax) {
      this.#bodyLimit = bodyLimit
    }
    const login = head.findConnectionLogin()
    if (plan.rewritten !== undefined) head.rewritten = plan.rewritten
    if (plan.host !== undefined) head.sentHost = plan.host
    // The target would close the connection while the body is being sent, and its response might
    // be lost.
    if (head.hasBody && this.#refusesBody(Math.max(head.contentLength, head.bytesIn))) return
    this.#mirror = plan.mirror
    if (!client.body.ended) client.pauseBody(false)
    if (client.body.ended) {
      if (head.chunked) this.#setLength()
      if (this.#mirror !== undefined) this.#sendToMirror()
      // A second server does not know the user, and its 401 would be the first response.
      if (plan.hedging !== undefined && login === undefined) {
        this.#hedge = new Hedge(this, plan.hedging)
      }
    }
    if (!response.isOver && !this.#awaitsBody()) this.#choose(undefined)
  }

  /** Whether to choose a target only when the body is complete, so that a slow client does not occupy one. */
  #awaitsBody(): boolean {
    const head = this.#head
    if (!this.#buffersRequest || this.#client.body.ended) return false
    if (!head.chunked && this.#hasBufferedEnough) return false
    this.#hasDelayed = true
    if (head.expectContinue) this.response.interim(readResponse('HTTP/1.1 100 Continue\r\n\r\n'))
    const late = (): void => this.fail(clientLate(head.times, true).error)
    this.#waitForBody(() => this.#choose(undefined), head.times.requestTimeoutMs, late)
    return true
  }

  /** Whether the route has `requestBuffers`. Then no target gets a body without a length: it might read none of it. */
  get #buffersRequest(): boolean {
    return this.#terms?.requestBuffers !== undefined && !this.#head.carriesMessages
  }

  /** Whether to stop waiting for a body that may be sent before it is complete. */
  get #hasBufferedEnough(): boolean {
    const { bufferedBytes, init } = this.#engine
    if (this.#isBodyLarge || bufferedBytes >= init.keptBytesMax / 2) return true
    return this.#head.bytesIn >= (this.#terms?.requestBuffers ?? Number.POSITIVE_INFINITY)
  }

  /** Calls `begin` when the body is complete or enough of it is buffered, or else `late` after `ms`. */
  #waitForBody(begin: () => void, ms: number, late = () => this.#endWait?.()): void {
    this.#waitTimer = setTimeout(late, ms)
    this.#endWait = () => {
      this.#stopWaiting()
      begin()
    }
  }

  #stopWaiting(): void {
    clearTimeout(this.#waitTimer)
    this.#endWait = undefined
  }

  #setTerms(terms: ForwardTerms): void {
    const head = this.#head
    this.#terms = terms
    this.#bodyLimit = terms.bodyLimit
    head.times = head.carriesMessages ? timesWithin(terms.times, head.timeoutMs) : terms.times
    head.untilMs = this.#engine.deadlines.after(head.times.requestTimeoutMs)
    terms.request?.(head.fields, head)
    if (terms.grpcWeb) head.web = GrpcWeb.of(head)
  }

  // Choose.

  #choose(failure: AttemptFailure | undefined): void {
    this.#attempt = undefined
    this.#bodyReceiver = undefined
    try {
      const chosen = this.response.picker!.pick(failure)
      if (chosen instanceof Promise) {
        chosen.then(
          (target) => this.#send(target, false),
          (thrown: unknown) => this.#pickFailed(thrown),
        )
      } else this.#send(chosen, false)
    } catch (thrown) {
      this.#pickFailed(thrown)
    }
  }

  #pickFailed(thrown: unknown): void {
    const error = internal(this.#engine, this.#head, thrown)
    this.response.countedStatus = error.status
    this.fail(error)
  }

  #send(target: Target, isNew: boolean): void {
    const { response } = this
    const { folder } = target
    if (response.isOver) return
    if (this.#head.chunked && !this.#hasDelayed && this.#awaitsLength(target)) return
    response.attempts++
    if (response.attempts > 1 && target.id !== response.targetId) response.meter?.redispatched()
    response.targetId = target.id
    this.#bodyReceiver = undefined
    if (folder !== undefined) {
      // A file server ignores the body.
      this.#dropBody()
      this.#attempt = new FileAttempt(this, response, target)
      this.#attempt.begin(folder)
      return
    }
    const attempt = new Attempt(this, response, response.picker!, target)
    this.#attempt = attempt
    if (response.attempts === 1) this.#hedge?.firstStarted(attempt)
    attempt.begin(isNew)
  }

  /** Whether to delay the first attempt until the length of the body is known: see `LENGTH_WAIT_MS`. */
  #awaitsLength(target: Target): boolean {
    this.#hasDelayed = true
    const head = this.#head
    const { process, http2, folder } = target
    if (this.#client.body.ended || (process ?? http2 ?? folder) !== undefined) return false
    if (head.carriesMessages || head.expectContinue || this.#hasBufferedEnough) return false
    this.#waitForBody(() => this.#send(target, false), LENGTH_WAIT_MS)
    return true
  }

  get #areAttemptsUsedUp(): boolean {
    return (
      this.response.attempts >= Math.min(ATTEMPTS_MAX, this.#terms?.attemptsMax ?? ATTEMPTS_MAX)
    )
  }

  get mayRetry(): boolean {
    return !this.#isBodyDropped && !this.#areAttemptsUsedUp
  }

  // Events of the attempt.

  connected(attempt: Attempt): void {
    this.#bodyReceiver = attempt
    if (this.#bufferedBody !== undefined) {
      for (const piece of this.#bufferedBody.list) attempt.send(piece)
      // Its memory counts until the target has taken it.
      if (this.#isBodyLarge) this.#isBodyDropped = true
    }
    this.#flush(attempt)
  }

  drained(): void {
    if (this.#isBodyLarge) this.#dropBody()
    this.#client.pauseBody(false)
  }

  responded(attempt: Attempt, outcome: AttemptOutcome): Refusal | 'unknown' | undefined {
    const { status, fault } = outcome
    if (fault !== undefined && this.#isOutcomeUnknown(fault)) return 'unknown'
    const refusal = status >= 500 ? this.#refusal(attempt, outcome) : undefined
    if (refusal !== undefined) return refusal
    this.#hedge?.answered(attempt)
    this.response.countedStatus = status
    this.response.picker!.answered(outcome)
    this.#isBodyDropped = true
    if (this.#bufferedBody !== undefined) this.#dropBody()
    return undefined
  }

  /** Whether the fault leaves the outcome unknown, but the request may be repeated. */
  #isOutcomeUnknown(fault: string): boolean {
    const { method } = this.#head
    if (!isRepeatable(method, this.response.picker!)) return false
    return fault === 'ARIES_E_OUTCOME_UNKNOWN' || this.#retries?.isInDoubt(method, fault) === true
  }

  /** Whether to drop the response and send the request elsewhere. */
  #refusal(attempt: Attempt, outcome: AttemptOutcome): Refusal | undefined {
    if (this.#hedge?.hasOther(attempt) === true)
      return isGatewayError(outcome) ? 'failed' : undefined
    this.#hedge?.choose(attempt)
    if (!this.mayRetry) return undefined
    const picker = this.response.picker!
    const mayRepeat = isRepeatable(this.#head.method, picker) && this.#retries?.hasLost !== true
    return picker.refused?.(outcome, mayRepeat)
  }

  failed(attempt: Attempt, failure: AttemptFailure, how: AttemptEnd): void {
    const { response } = this
    if (response.isOver || this.#hedge?.continuesWithout(attempt, failure) === true) return
    const { method } = this.#head
    this.#retries ??= new Retries()
    const error = this.#retries.after(failure, how, {
      method,
      isRepeatable: isRepeatable(method, response.picker!),
      isBodyLost: this.#isBodyDropped,
      areAttemptsUsedUp: this.#areAttemptsUsedUp,
    })
    if (error !== undefined) {
      this.fail(error, failure)
      return
    }
    this.#engine.stats.retries++
    response.meter?.retried()
    if (this.#retries.isStale(how)) this.#send(failure.target, true)
    else this.#choose(failure)
  }

  repeat(target: Target): void {
    // Only requests without a body are repeated in this way.
    this.#isBodyDropped = false
    // The attempt first has to release its connection.
    Promise.resolve()
      .then(() => this.#send(target, false))
      .catch((thrown: unknown) => this.fail(internal(this.#engine, this.#head, thrown)))
  }

  useAttempt(attempt: Attempt): void {
    this.#attempt = attempt
    this.response.picker = attempt.picker
    this.response.targetId = attempt.target.id
  }

  // Events of the client.

  clientData(sent: Buffer): void {
    if (this.response.isOver) return
    const head = this.#head
    head.bytesIn += sent.length
    if (this.#refusesBody(head.bytesIn)) return
    const piece = head.web?.decoded(sent) ?? sent
    if (head.chunked && this.#buffersRequest) {
      if (this.#mayAwaitLength(piece.length)) this.#buffer(piece)
      return
    }
    if (!this.#isBodyDropped && !this.#buffer(piece)) return
    const isLarge = this.#isBodyLarge
    if (this.#bodyReceiver !== undefined) {
      this.#bodyReceiver.send(piece)
      if (isLarge) this.#dropBody()
    } else if (this.#endWait !== undefined) {
      if (this.#hasBufferedEnough) this.#endWait()
    } else if (isLarge) this.#client.pauseBody(true)
  }

  /** All data of one read has been passed on. It may have been the last (`body.ended`). */
  clientFlush(): void {
    if (this.#client.body.ended) {
      if (this.#bodyReceiver === undefined) this.#setLength()
      this.#sendToMirror()
      if (this.#bodyReceiver === undefined) this.#endWait?.()
    }
    if (this.#bodyReceiver !== undefined) this.#flush(this.#bodyReceiver)
  }

  clientDrained(): void {
    this.response.clientDrained()
  }

  clientClosed(): void {
    if (this.response.isOver) return
    this.#end()
    this.response.close(499)
  }

  /** The client sent nothing of its body for too long. */
  clientTooSlow(): void {
    const { times, pauseLimit } = this.#head
    this.fail(tooSlow('body', limitText(times, pauseLimit)))
  }

  clientNotReading(): void {
    this.breakOff(responseNotRead(this.#head.times, this.#head.idleLimit))
  }

  // The request body.

  #flush(attempt: Attempt): void {
    const head = this.#head
    const { ended, trailers } = this.#client.body
    const isReady = attempt.flush(ended ? head.passable(trailers) : undefined)
    if (isReady && this.#isBodyLarge) this.#dropBody()
    if (head.hasBody) this.#client.pauseBody(!isReady)
  }

  /**
   * Buffers a chunk for another attempt. Returns false if the request was refused for lack of memory. A request that
   * is already being sent continues without the copy.
   */
  #buffer(piece: Buffer): boolean {
    this.#bufferedBody ??= new BufferedBody(this.#engine)
    if (this.#bufferedBody.add(piece)) return true
    if (this.#bodyReceiver !== undefined) this.#dropBody()
    else this.fail(bodyMemoryFull(this.#engine.init.keptBytesMax))
    return !this.response.isOver
  }

  /** Returns false if the request was refused, because `bytes` more of its body cannot wait for their length. */
  #mayAwaitLength(bytes: number): boolean {
    const { bufferedBytes, init } = this.#engine
    const bytesMax = Math.floor(init.keptBytesMax * LENGTH_MEMORY_PART)
    if (bufferedBytes + bytes <= bytesMax) return true
    const isTooLarge = this.#head.bytesIn > bytesMax
    this.fail(isTooLarge ? lengthRequired(bytesMax) : bodyMemoryFull(init.keptBytesMax))
    return false
  }

  /** Whether the body is too large to keep after a target has received it. */
  get #isBodyLarge(): boolean {
    const bytesMax = Math.max(this.#engine.init.replayBytesMax, this.#terms?.requestBuffers ?? 0)
    return this.#bufferedBody !== undefined && this.#bufferedBody.bytes > bytesMax
  }

  #dropBody(): void {
    this.#isBodyDropped = true
    this.#bufferedBody?.release()
    this.#bufferedBody = undefined
  }

  #refusesBody(bytes: number): boolean {
    if (bytes <= this.#bodyLimit.bytesMax) return false
    this.fail(bodyTooLarge(this.#bodyLimit))
    return true
  }

  /** Replaces chunked framing by a length, when the body is complete before the head is sent. */
  #setLength(): void {
    const head = this.#head
    if (!head.chunked || head.carriesMessages) return
    // A body with a length has no trailers, and a proxy may drop them (RFC 9112 §7.1.2).
    if (this.#client.body.trailers !== '' && !this.#buffersRequest) return
    head.fields.remove('trailer')
    head.chunked = false
    head.contentLength = head.bytesIn
    head.hasBody = head.bytesIn > 0
  }

  #sendToMirror(): void {
    const mirror = this.#mirror
    if (mirror === undefined || this.response.isOver) return
    this.#mirror = undefined
    const head = this.#head
    const { body } = this.#client
    if (this.#isBodyDropped || this.#isBodyLarge) mirror.dropped()
    else {
      const copy = {
        head,
        body: [...(this.#bufferedBody?.list ?? [])],
        trailers: head.passable(body.trailers),
      }
      sendMirrored(this.#engine, copy, mirror)
    }
  }

  // Ending.

  /** Answers with `error`, or cuts the connection when the response has begun. */
  fail(last: AriesError, failure?: AttemptFailure): void {
    const { response } = this
    if (response.isOver) return
    const error = this.#retries?.errorFor(this.#head.method, last) ?? last
    this.#end()
    if (response.status === 0) response.fail(error, failure)
    else response.abort(error.message)
  }

  /** Cuts the connection, whether the response has begun or not. */
  breakOff(why: string): void {
    if (this.response.isOver) return
    this.#end()
    this.response.abort(why)
  }

  #end(): void {
    this.#stopWaiting()
    this.#attempt?.drop()
    this.#hedge?.end()
    this.#dropBody()
  }
}
