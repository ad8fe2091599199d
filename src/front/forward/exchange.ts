import { type AriesError, type ErrorCode, forClient, isErrorCode } from '../../base/errors.ts'
import { dropped } from '../../base/garbage.ts'
import { isLent } from '../../base/lent-bytes.ts'
import type { FileData } from '../../net/connection.ts'
import { cachedNowMs } from '../../net/time.ts'
import type { Reply } from '../../route/reply.ts'
import type { BodyFilter, BodySink, CopyRule, RaceRule, StepExchange } from '../../route/step.ts'
import { isRepeatable, SAFE_METHODS } from '../../wire/repeating.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ClientWords } from '../plan/exchange-record.ts'
import { fieldLines } from '../plan/field-lines.ts'
import type {
  AttemptFailure,
  AttemptOutcome,
  HandedOn,
  Picker,
  Plan,
  Refusal,
  TicketHolder,
} from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import { NO_ROUTE } from '../plan/route-steps.ts'
import type { BodyLimit, Target } from '../plan/target.ts'
import { type ForwardTimes, timesWithin } from '../plan/time-limits.ts'
import { Attempt, type AttemptHandler } from './attempt.ts'
import type { EngineContext, OpenTunnel } from './context.ts'
import { sendCopy } from './copy-attempt.ts'
import type { ExchangeClient } from './exchange-client.ts'
import {
  type AttemptEnd,
  bodyTooLarge,
  bodyTooSlow,
  internal,
  NOT_APPLIED,
  responseNotRead,
  serverDown,
} from './failures.ts'
import { FileAttempt, type FileHandler } from './file-attempt.ts'
import { ATTEMPTS_MAX, GIVES_UP_MS } from './limits.ts'
import type { Peer } from './peer.ts'
import { Race } from './race.ts'
import { errorReply, finalRecipientReply, withRequestId } from './replies.ts'
import { RequestBody } from './request-body.ts'
import { losesRace, mayBeRetried, Retries } from './retries.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/**
 * One request of a client, from its head to the end of its response. Follows the plan of its route: runs its steps,
 * starts an attempt at a target, chooses the next target if that fails, writes the response, and counts the request.
 * Its parts report to it, and it alone changes its state:
 *
 * - `Attempt`: sends the request to one target, and reads the response; a `FileAttempt` serves a file instead
 * - `RequestBody`: streams and buffers the body
 * - `Race`: may run a second attempt beside the first
 * - `Retries`: decides whether another attempt follows a failed one
 */
export class Exchange implements AttemptHandler, FileHandler, StepExchange, BodySink, TicketHolder {
  readonly engine: EngineContext
  readonly head: ClientRequest
  readonly peer: Peer
  #client: ExchangeClient
  readonly #startedMs = cachedNowMs()
  /** Read before a route edits the headers. */
  readonly #said: ClientWords | undefined
  #steps = NO_ROUTE
  #plan: Extract<Plan, { kind: 'forward' }> | undefined
  /** Undefined: the request has none. */
  #body: RequestBody | undefined
  #bodyLimit: BodyLimit
  /** Until the copy is sent. */
  #copyRule: CopyRule | undefined
  #race: Race | undefined
  #retries: Retries | undefined
  #picker: Picker | undefined
  #attempt: Attempt | FileAttempt | undefined
  #attempts = 0
  #targetId = ''
  /** Status of the response of the target; 0: it has not begun. */
  #status = 0
  /** Status of the response of the target, or of the picker's error; 0: there was neither. */
  #countedStatus = 0
  #filter: BodyFilter | undefined
  #bytesOut = 0
  #isClientFull = false
  /** Its age when the client half-closed. Probes find out only later that the client has left. */
  #halfClosedMs: number | undefined
  /** The errors that the front and that a node answered with. */
  #error: ErrorCode | undefined
  #fault: ErrorCode | undefined
  /** Message of the error, or the reason why the response was cut. */
  #why: string | undefined
  #isOver = false
  /** The target's end of the tunnel that the exchange has become. */
  #tunnelEnd: UpstreamLink['stream'] | undefined
  #webSocket: OpenTunnel | undefined

  constructor(engine: EngineContext, client: ExchangeClient, head: ClientRequest) {
    this.engine = engine
    this.head = head
    this.peer = client.peer
    this.#client = client
    const { requestIds, recorder } = engine
    const isTrusted = head.sender.trust !== undefined
    requestIds?.mark(head, isTrusted)
    if (recorder?.isEnabled === true) head.recording = recorder.begin(head, isTrusted)
    if (engine.hooks?.exchangeDone !== undefined) {
      const { host, fields } = head
      this.#said = { host, userAgent: fields.get('user-agent'), referer: fields.get('referer') }
    }
    engine.stats.inFlight++
    if (head.hasBody || !client.body.ended) this.#body = new RequestBody(this, client)
    this.#bodyLimit = engine.bodyLimit
    this.#setTimes(engine.times)
  }

  get isOver(): boolean {
    return this.#isOver
  }

  get ageMs(): number {
    return cachedNowMs() - this.#startedMs
  }

  /** Whether the response of a target has begun. */
  get isResponding(): boolean {
    return this.#status !== 0
  }

  /** Whether a 1xx may be sent: the response has not begun, and the client speaks at least HTTP/1.1. */
  get takesInterim(): boolean {
    return !this.#isOver && this.#status === 0 && this.head.minorVersion === 1
  }

  /** Whether a client that half-closes now has probably given up, and work is saved by finding that out. */
  get mayBeGivenUp(): boolean {
    const { method, route } = this.head
    const isDropped =
      SAFE_METHODS.has(method) && (route?.kind === 'task' || route?.kind === 'worker')
    return (
      (isDropped || this.#plan?.ticket !== undefined) &&
      cachedNowMs() - this.#startedMs > GIVES_UP_MS
    )
  }

  /** Whether the response is a stream, which may be silent for hours. */
  get isStream(): boolean {
    return !this.#isOver && this.head.pauseLimit === 'streamIdleTimeoutMs'
  }

  get isEventStreamOfGet(): boolean {
    const attempt = this.#attempt
    return this.head.method === 'GET' && attempt instanceof Attempt && attempt.sendsEvents
  }

  /** Whether this request changes the head of its response. */
  get isEdited(): boolean {
    const { response, body } = this.#steps
    return (response ?? body) !== undefined || (this.#plan!.answerHeaders?.length ?? 0) > 0
  }

  get bufferBytes(): number | undefined {
    return this.#steps.bufferBytes
  }

  // Route.

  begin(): void {
    const { head, engine } = this
    if (head.maxForwards === 0) {
      this.#reply(finalRecipientReply(head.method))
      return
    }
    try {
      this.#execute(engine.planner.plan(head))
    } catch (thrown) {
      this.#failInside(thrown)
    }
  }

  #execute(plan: Plan): void {
    const { steps = NO_ROUTE } = plan
    if (steps.meter !== this.#steps.meter) steps.meter?.began()
    this.#steps = steps
    if (plan.kind === 'forward') this.#forward(plan)
    else if (plan.kind === 'wait') this.#wait(plan.ready)
    else if (plan.kind === 'take') this.#take(plan.take)
    else if (!this.#refusesBody(this.head.contentLength)) {
      // Throws when a header is invalid, before anything is written.
      fieldLines(plan.headers)
      this.#error = plan.error?.code
      this.#why = plan.error?.message
      this.#reply(plan)
    }
  }

  /** Continues when the plan is ready, unless the client has disconnected. The request's time limit begins anew. */
  #wait(ready: Promise<() => Plan>): void {
    ready
      .then((plan) => {
        if (this.#isOver) return
        this.#setTimes(this.engine.times)
        this.#execute(plan())
      })
      .catch((thrown: unknown) => this.#failInside(thrown))
  }

  #forward(plan: Extract<Plan, { kind: 'forward' }>): void {
    const { head } = this
    const client = this.#client
    const steps = this.#steps
    this.#plan = plan
    this.#picker = plan.picker
    plan.picker.setOwner?.(this)
    if (head.recording !== undefined) plan.picker.record?.(head.recording)
    if (steps.bodyLimit !== undefined) this.#bodyLimit = steps.bodyLimit
    if (steps.times !== undefined) this.#setTimes(steps.times)
    steps.request?.(head)
    // A step may have changed the framing.
    if (head.chunked) this.#body ??= new RequestBody(this, client)
    head.findConnectionLogin()
    if (plan.rewritten !== undefined) head.rewritten = plan.rewritten
    if (plan.host !== undefined) head.sentHost = plan.host
    // The target would close the connection while the body is being sent, and its response might
    // be lost.
    if (head.hasBody && this.#refusesBody(Math.max(head.contentLength, head.bytesIn))) return
    steps.forward?.(this, head)
    if (!client.body.ended) client.pauseBody(false)
    if (client.body.ended) this.#received()
    else this.#race = undefined
    if (this.#isOver || (this.bufferBytes !== undefined && this.#awaitsBody())) return
    this.#admit()
  }

  #setTimes(times: ForwardTimes): void {
    const { head } = this
    head.times = head.carriesMessages ? timesWithin(times, head.timeoutMs) : times
    head.untilMs = this.engine.deadlines.after(head.times.requestTimeoutMs)
  }

  race(rule: RaceRule): void {
    // A second server does not know the user, and its 401 would be the first response.
    if (this.head.connectionLogin === undefined) this.#race = new Race(this, rule)
  }

  copy(rule: CopyRule): void {
    this.#copyRule = rule
  }

  /** The whole request has arrived. */
  #received(): void {
    this.#body?.setLength()
    const rule = this.#copyRule
    if (rule === undefined || this.#isOver) return
    this.#copyRule = undefined
    const { head } = this
    const body = this.#body === undefined ? [] : this.#body.copy()
    if (body === undefined) rule.dropped()
    else
      sendCopy(
        this.engine,
        { head, body, trailers: head.passable(this.#client.body.trailers) },
        rule,
      )
  }

  // Choose.

  #awaitsBody(): boolean {
    return this.#body?.delaysChoice(() => this.#admit()) === true
  }

  #awaitsLength(target: Target): boolean {
    return this.#body!.delaysAttempt(target, () => this.#send(target, false))
  }

  /** Chooses the first target, when the route's latency target allows it. */
  #admit(): void {
    const { ticket } = this.#plan!
    if (ticket === undefined) {
      this.#choose(undefined)
      return
    }
    this.#body?.detach()
    ticket.enter(this, this.head.recording)
  }

  onAdmitted(): void {
    this.#choose(undefined)
  }

  onRefused(error: AriesError): void {
    this.#pickFailed(error)
  }

  #choose(failure: AttemptFailure | undefined): void {
    this.#attempt = undefined
    this.#body?.detach()
    try {
      const chosen = this.#picker!.pick(failure)
      if (chosen instanceof Promise) {
        this.#plan!.ticket?.onQueued(this, this.#picker!.awaitsSlot === true)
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
    const error = internal(this.engine, this.head, thrown)
    this.#countedStatus = error.status
    this.fail(error)
  }

  #send(target: Target, isNew: boolean): void {
    const { folder } = target
    if (this.#isOver || (this.head.chunked && this.#awaitsLength(target))) return
    this.#attempts++
    this.#plan!.ticket?.onAttempt()
    if (this.#attempts > 1 && target.id !== this.#targetId) this.#steps.meter?.redispatched()
    this.#targetId = target.id
    this.#body?.detach()
    if (folder !== undefined) {
      // A file server ignores the body.
      this.#body?.drop()
      this.#attempt = new FileAttempt(this, target)
      this.#attempt.begin(folder)
      return
    }
    const attempt = new Attempt(this, this.#picker!, target)
    this.#attempt = attempt
    if (this.#attempts === 1) this.#race?.firstStarted(attempt)
    attempt.begin(isNew)
  }

  get #areAttemptsUsedUp(): boolean {
    return this.#attempts >= Math.min(ATTEMPTS_MAX, this.#steps.attemptsMax)
  }

  get mayRetry(): boolean {
    return this.#body?.isDropped !== true && !this.#areAttemptsUsedUp
  }

  get isOverloaded(): boolean {
    return this.#plan?.ticket?.hasRoom === false
  }

  get picker(): Picker | undefined {
    return this.#picker
  }

  useAttempt(attempt: Attempt): void {
    this.#attempt = attempt
    this.#picker = attempt.picker
    this.#targetId = attempt.target.id
  }

  // Events of the attempt.

  connected(attempt: Attempt): void {
    this.#body!.attach(attempt)
  }

  drained(): void {
    this.#body?.drained()
    this.#client.pauseBody(false)
  }

  responded(attempt: Attempt, outcome: AttemptOutcome): Refusal | 'unknown' | undefined {
    const { fault } = outcome
    if (fault !== undefined && this.#isOutcomeUnknown(fault)) return 'unknown'
    const refusal = mayBeRetried(outcome, attempt.picker)
      ? this.#refusal(attempt, outcome)
      : undefined
    if (refusal !== undefined) return refusal
    this.#race?.answered(attempt)
    this.accept(outcome)
    return undefined
  }

  accept(outcome: AttemptOutcome): void {
    this.#countedStatus = outcome.status
    this.#picker!.answered(outcome)
    this.#plan!.ticket?.onResponse(outcome)
    this.#body?.drop()
  }

  /** Whether the fault leaves the outcome unknown, but the request may be repeated. */
  #isOutcomeUnknown(fault: string): boolean {
    const { method } = this.head
    if (!isRepeatable(method, this.#picker!.repeatable)) return false
    return fault === 'ARIES_E_OUTCOME_UNKNOWN' || this.#retries?.isInDoubt(method, fault) === true
  }

  /** Whether to drop the response and send the request elsewhere. */
  #refusal(attempt: Attempt, outcome: AttemptOutcome): Refusal | undefined {
    if (this.#race?.hasOther(attempt) === true)
      return losesRace(outcome.status, attempt.picker) ? 'failed' : undefined
    this.#race?.choose(attempt)
    if (!this.mayRetry) return undefined
    this.#retries ??= new Retries()
    return this.#retries.refusal(outcome, this.head.method, this.#picker!, this.isOverloaded)
  }

  failed(attempt: Attempt, failure: AttemptFailure, how: AttemptEnd): void {
    if (this.#isOver || this.#race?.continuesWithout(attempt, failure) === true) return
    const { method } = this.head
    this.#retries ??= new Retries()
    const isLost = how !== 'final' && !NOT_APPLIED.has(failure.phase) && failure.blameless !== true
    const isFatal = isLost && attempt.picker.lost?.(failure.error) === true
    const error = this.#retries.after(failure, isFatal ? 'final' : how, {
      method,
      isRepeatable: isRepeatable(method, this.#picker!.repeatable),
      isBodyLost: this.#body?.isDropped === true,
      areAttemptsUsedUp: this.#areAttemptsUsedUp,
    })
    if (error !== undefined) {
      this.fail(error, failure)
      return
    }
    this.engine.stats.retries++
    this.#steps.meter?.retried()
    if (this.#retries.isStale(how)) this.#send(failure.target, true)
    else this.#choose(failure)
  }

  onServerDown(picker: Picker, target: Target): void {
    if (picker !== this.#picker) return
    const failure = serverDown(target)
    const attempt = this.#attempt
    if (this.#tunnelEnd !== undefined) this.#tunnelEnd.destroy(failure.error)
    else if (this.isResponding || !(attempt instanceof Attempt)) this.fail(failure.error)
    else {
      attempt.drop()
      this.failed(attempt, failure, 'again')
    }
  }

  // The response of the target.

  interim(response: ParsedResponse): void {
    const client = this.#client
    // HTTP/1.0 has no interim responses. A client that does not read gets none either.
    if (this.head.minorVersion === 0 || !client.flush()) return
    client.writer.interim(response)
    client.flush()
  }

  beginResponse(response: ParsedResponse, isBodiless: boolean): boolean {
    const { head } = this
    const steps = this.#steps
    const { status, fields } = response
    this.#edit(response)
    const instead = steps.review?.(response, head)
    if (instead === 'reply') this.#reply({ status, headers: fields.pairs(), body: '' })
    else if (instead === 'repeat') this.#repeat(this.#attempt!.target)
    if (instead !== undefined) return false
    this.#filter = steps.body?.(response, head, isBodiless ? undefined : this)
    this.#status = status
    if (this.#halfClosedMs === undefined) this.#countResponse(status)
    this.#client.writer.begin(head, response, isBodiless)
    return true
  }

  #countResponse(status: number): void {
    const nowMs = cachedNowMs()
    this.#steps.meter?.responded(status, this.head.path, nowMs - this.#startedMs, nowMs)
  }

  /** Only for requests without a body. */
  #repeat(target: Target): void {
    this.#body &&= new RequestBody(this, this.#client)
    // The attempt first has to release its connection.
    Promise.resolve()
      .then(() => this.#send(target, false))
      .catch((thrown: unknown) => this.#failInside(thrown))
  }

  #edit(response: ParsedResponse): void {
    const { urls, answerHeaders } = this.#plan!
    if (response.fault !== undefined) this.#nodeFailed(response, response.fault)
    urls?.edit(response, this.head)
    this.#steps.response?.(response, this.head)
    if (answerHeaders !== undefined) {
      for (const [name, value] of answerHeaders) response.fields.add(name, value)
    }
    this.#picker!.bind?.(response.fields)
  }

  /** Replaces the request id by the one under which the node logged the error. */
  #nodeFailed({ fields }: ParsedResponse, fault: string): void {
    if (!isErrorCode(fault)) return
    this.#fault = fault
    const { requestId } = this.head
    if (requestId === undefined) return
    fields.remove('x-request-id')
    fields.add('X-Request-Id', requestId)
  }

  /** Whether `responseData` may get lent bytes. Filters keep theirs. */
  get borrows(): boolean {
    return this.#filter === undefined
  }

  responseData(piece: Buffer): void {
    if (!isLent(piece)) dropped(piece.length)
    if (this.#filter === undefined) this.filteredData(piece)
    else this.#filter.write(piece)
  }

  responseFile(data: FileData): boolean {
    if (this.#filter !== undefined || this.#client.writer.file?.(data) !== true) return false
    this.#bytesOut += data.length
    return true
  }

  flushResponse(): boolean {
    const isReady = this.#client.flush()
    this.#isClientFull = !isReady
    this.#filter?.flush?.()
    return isReady && this.#filter?.isFull !== true
  }

  endResponse(trailers: string): void {
    if (this.#filter === undefined) this.filteredEnd(trailers)
    else this.#filter.end(trailers)
  }

  markStreaming(): void {
    this.head.pauseLimit = 'streamIdleTimeoutMs'
    this.engine.lasting.add(this)
    this.#picker!.lasts?.()
    this.#client.markStreaming()
  }

  tunnel(response: ParsedResponse, link: UpstreamLink, { meter }: Target): void {
    this.#edit(response)
    const { status } = response
    this.#countResponse(status)
    this.#tunnelEnd = link.stream
    const tunnel = this.#client.tunnel(response, link, (bytesIn, bytesOut) => {
      meter?.attemptEnded()
      this.#close(status, undefined, bytesIn, bytesOut)
    })
    if (response.fields.get('upgrade')?.toLowerCase() === 'websocket') this.#webSocket = tunnel
    this.#isOver = true
    // Many tunnels stay open for days. They keep in memory only what is logged at their end.
    this.#client = undefined!
    this.#plan = this.#attempt = this.#body = this.#retries = undefined
  }

  forwardToWorker(to: HandedOn): void {
    const handOn = this.#plan!.handOn!
    this.#take((socket, early) => handOn(to, socket, early))
  }

  // The body of the response, behind its filter if there is one.

  filteredData(piece: Buffer): void {
    this.#bytesOut += piece.length
    this.#client.writer.piece(piece)
  }

  filteredFlush(): boolean {
    return this.#client.flush()
  }

  filteredEnd(trailers: string): void {
    const client = this.#client
    this.#filter = undefined
    client.writer.end(trailers)
    client.flush()
    this.#close(this.#status)
    client.exchangeDone(true)
  }

  filterDrained(): void {
    this.#attempt!.resume()
  }

  // Events of the client.

  clientData(piece: Buffer): void {
    if (this.#isOver) return
    const { head } = this
    head.bytesIn += piece.length
    dropped(piece.length)
    if (!this.#refusesBody(head.bytesIn)) this.#body!.add(head.translation?.decoded(piece) ?? piece)
  }

  /** All data of one read has been passed on. It may have been the last (`body.ended`). */
  clientFlush(): void {
    const body = this.#body
    if (body === undefined) return
    if (this.#client.body.ended) this.#received()
    body.flush()
  }

  clientDrained(): void {
    if (this.#status === 0) return
    this.#isClientFull = false
    this.#filter?.resume?.()
    if (this.#filter?.isFull !== true) this.#attempt!.resume()
  }

  clientHalfClosed(): void {
    this.#halfClosedMs ??= this.ageMs
  }

  clientClosed(): void {
    if (this.#isOver) return
    const { meter } = this.#steps
    const waitedMs = this.#client.body.ended ? (this.#halfClosedMs ?? this.ageMs) : undefined
    const leftMs = this.#startedMs + (waitedMs ?? 0)
    const target = this.#attempt?.target.meter
    if (this.#status === 0 && meter?.leftWaiting(this.head.path, waitedMs, leftMs, target) === true)
      target?.gaveUp()
    this.#stop()
    this.#close(499)
  }

  /** The client sent nothing of its body for too long. */
  clientTooSlow(): void {
    const { times, pauseLimit } = this.head
    this.fail(bodyTooSlow(times, pauseLimit))
  }

  clientNotReading(): void {
    this.abort(responseNotRead(this.head.times, this.head.idleLimit))
  }

  // Ending.

  #refusesBody(bytes: number): boolean {
    if (bytes <= this.#bodyLimit.bytesMax) return false
    this.fail(bodyTooLarge(this.#bodyLimit))
    return true
  }

  #failInside(thrown: unknown): void {
    this.fail(internal(this.engine, this.head, thrown))
  }

  /** Answers with an error, or cuts the connection when the response has begun. */
  fail(last: AriesError, failure?: AttemptFailure): void {
    if (this.#isOver) return
    const error = this.#retries?.errorFor(this.head.method, last) ?? last
    if (this.#status !== 0) {
      this.abort(error.message)
      return
    }
    this.#stop()
    this.#error = error.code
    this.#why = error.message
    const reply = errorReply(forClient(error, this.head.requestId))
    const headers = [...reply.headers, ...(this.#plan?.answerHeaders ?? [])]
    this.#reply({ ...reply, headers }, failure)
  }

  /** Ends the response in order if it is an event stream that its client can ask for again. Returns whether it was. */
  endEventStream(): boolean {
    if (!this.isEventStreamOfGet) return false
    this.#stop()
    this.endResponse('')
    return true
  }

  get isEndless(): boolean {
    return this.#webSocket !== undefined || this.isEventStreamOfGet
  }

  get movedBytes(): number {
    const end = this.#tunnelEnd
    if (end !== undefined) return 'bytesRead' in end ? Number(end.bytesRead) : 0
    return this.#isClientFull ? Number.NaN : this.head.bytesIn + this.#bytesOut
  }

  /** Asks the client of a WebSocket or of an event stream to connect again. */
  dismiss(): void {
    if (this.#webSocket === undefined) this.endEventStream()
    else this.#webSocket.dismiss()
  }

  /** Cuts the connection, whether the response has begun or not. */
  abort(why: string): void {
    if (this.#isOver) return
    this.#stop()
    const { method, path } = this.head
    this.engine.stats.responsesCut++
    this.engine.truncationLog.report(`${method} ${path}`, this.#targetId, why)
    this.#why = why
    this.#close(0)
    this.#client.exchangeDone(false)
  }

  /** Stops all that is running for the request. */
  #stop(): void {
    this.#attempt?.drop()
    this.#race?.end()
    this.#body?.end()
  }

  /** `failure`: of the last attempt. */
  #reply(reply: Reply, failure?: AttemptFailure): void {
    const { head } = this
    const client = this.#client
    const own = withRequestId(reply, head.requestId)
    const answer = this.#steps.editReply?.(own, head) ?? own
    this.#bytesOut = client.writer.reply(head, answer)
    client.flush()
    this.#close(answer.status, failure)
    client.exchangeDone(true)
  }

  #take(take: Extract<Plan, { kind: 'take' }>['take']): void {
    this.#countResponse(101)
    this.#close(101)
    this.#client.take(take)
  }

  /**
   * The exchange is over. `status`: sent to the client. `tunnelIn` and `tunnelOut`: bytes of a tunnel. They are logged,
   * but not counted for the route, because they would all be counted at once.
   */
  #close(status: number, failure?: AttemptFailure, tunnelIn = 0, tunnelOut = 0): void {
    const { engine, head } = this
    const error = this.#error
    const { stats, hooks } = engine
    const fault = this.#fault
    this.#isOver = true
    if (head.pauseLimit === 'streamIdleTimeoutMs') engine.lasting.delete(this)
    this.#filter?.destroy?.()
    stats.inFlight--
    // Uses the clock of the recording, so that the recording ends when the request does.
    const ms = head.recording?.nowMs ?? cachedNowMs() - this.#startedMs
    this.#picker?.done(failure, ms, failure?.error.status ?? this.#countedStatus)
    this.#plan?.ticket?.onEnd(status)
    this.#steps.meter?.ended(status, head.bytesIn, this.#bytesOut, ms)
    const hasFailed = status === 0 || error !== undefined || fault !== undefined
    if (hooks?.exchangeDone === undefined && head.recording === undefined && !hasFailed) return
    const record = {
      method: head.method,
      target: head.target,
      version: head.version,
      remoteAddress: head.remoteAddress,
      said: this.#said,
      requestId: head.requestId,
      traceId: head.traceId,
      status,
      targetId: this.#targetId,
      attempts: this.#attempts,
      bytesIn: head.bytesIn + tunnelIn,
      bytesOut: this.#bytesOut + tunnelOut,
      ms,
      error,
      fault,
      why: this.#why,
    }
    head.recording?.ended(record)
    if (hasFailed) engine.recorder?.failed(head, record)
    hooks?.exchangeDone?.(record)
  }
}
