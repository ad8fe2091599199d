/**
 * How the events of a worker are ordered. An event is a request, a call, a message or an alarm. It waits in the `Mailbox`
 * until its `OpenWorker` runs it.
 *
 * Usually each event is a *turn*: no other code of the worker runs until it has ended. Only reads may run together.
 *
 * An *interleaving* worker (`static interleaving = true`) begins other events while one waits for something:
 *
 * - Its code passes a `Gate` whenever an event begins and whenever code continues after a wait. The gate lets the next in
 *   when the code that runs has nothing more to do, microtasks included. So `await` of a settled promise lets nobody in.
 * - A *block* (`blockConcurrencyWhile`, a transaction) has the worker to itself until it ends, waits included.
 * - Changes and messages belong to a *step*, not to an event. A step is one iteration of the event loop: it has what all
 *   events and timers did in it. It ends like a turn: its changes are one record, and its messages and the results of the
 *   events that ended in it leave when the record is durable.
 * - `start`, `stop` and commands of operators remain turns. They wait until no event is running.
 *
 * `InstanceScheduler` is what the code of the worker uses of this.
 */
import { setImmediate } from 'node:timers'
import { AriesError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/world.ts'
import { isTransient, promisesNoEffect } from '../../../wire/repeating.ts'
import { interleavingCaller } from '../../../worker/call-chain.ts'
import type { Savepoint } from '../../../worker/event-order.ts'
import type { SectionState } from '../../../worker/state.ts'
import { InstanceScheduler } from './instance-scheduler.ts'
import { InternalMail, startBeforeEvent } from './internal-mail.ts'
import type { Mail, Mailbox } from './mailbox.ts'
import type { ActiveWorkers } from './meter.ts'
import { currentTurn, RunningTurns, Turn, type TurnKind, timeout } from './turn.ts'
import type { TurnCommits } from './turn-commits.ts'

/** The name of a turn in the chain of its call. For an event, a call back is no deadlock, so its name differs. */
export function nameInChain({ worker, kind }: Turn): string {
  return kind === 'event' ? interleavingCaller(worker) : worker
}

type ResultReceiver = Pick<Mail, 'succeed' | 'fail' | 'overdue' | 'writesFrom' | 'isRead'>

interface Result {
  readonly to: ResultReceiver
  readonly value?: unknown
  readonly error?: AriesError | undefined
  /** Earlier steps may contain changes of the event. */
  hasEarlierChanges?: boolean
  /** The event, and the last record before it began. */
  readonly of?: { readonly event: Turn; readonly seq: number }
}

/** The results of the events that ended in a step. */
class StepMail extends InternalMail {
  readonly results: Result[] = []
  readonly #worker: string

  constructor(worker: string, arrivedMs: number) {
    super(arrivedMs)
    this.#worker = worker
  }

  override succeed(): void {
    for (const { to, value, error } of this.results) {
      if (error) to.fail(error)
      else to.succeed(value)
    }
  }

  override fail(error: AriesError): void {
    for (const { to, hasEarlierChanges } of this.results) {
      to.fail(hasEarlierChanges ? afterChanges(error, this.#worker) : error)
    }
  }

  /** Any step since an event began may have its changes. A read rarely has any. */
  writesFrom(ownSeq: number): readonly number[] {
    return this.results.flatMap(({ to, of }) => {
      return to.writesFrom?.(to.isRead ? ownSeq : of!.seq + 1) ?? []
    })
  }

  withdrawn(keptSeq: number): void {
    for (const result of this.results) {
      if (!result.of) continue
      result.of.event.isAborted = true
      result.hasEarlierChanges = result.of.seq < keptSeq
    }
  }

  overdue(error: AriesError): void {
    for (const { to, hasEarlierChanges, error: ownError } of this.results) {
      to.overdue?.(ownError ?? (hasEarlierChanges ? afterChanges(error, this.#worker) : error))
    }
  }
}

/** The error for an event whose earlier changes may be committed. It must not be retried, so no transient error is used. */
export function afterChanges(error: AriesError, worker: string): AriesError {
  if (!isTransient(error)) return error
  const message = `${worker} was interrupted during an event, which may already have changed its state`
  return new AriesError('ARIES_E_OUTCOME_UNKNOWN', message, { cause: error })
}

/** The error for an event that has failed with `error`, and may have changed something before. */
function despiteChanges(error: AriesError): AriesError {
  if (!promisesNoEffect(error.code)) return error
  const message = `${error.message}; earlier changes of the event are kept`
  return new AriesError('ARIES_E_WORKER_FAILED', message, { cause: error })
}

class Step extends Turn {
  readonly #results: Result[]
  readonly #endedEvents: Turn[] = []

  constructor(worker: string, startedMs: number) {
    const mail = new StepMail(worker, startedMs)
    super(mail, worker, startedMs, 'step')
    this.#results = mail.results
  }

  /** The event has ended. `seq`: the last record before this step. */
  addResult(event: Turn, value: unknown, error: AriesError | undefined, seq: number): void {
    const of = { event, seq: event.seq }
    this.#results.push({ to: event.mail, value, error, hasEarlierChanges: event.seq < seq, of })
    this.#endedEvents.push(event)
  }

  /** Resolves when the step is durable, with everything before it. Rejects if it will not be committed. */
  durable(): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    this.#results.push({ to: { succeed: () => resolve(), fail: reject } })
    // The caller may have ended before.
    promise.catch(() => undefined)
    return promise
  }

  override close(seq: number): void {
    super.close(seq)
    for (const event of this.#endedEvents) event.close(seq)
  }
}

/** What the events need to know of their `OpenWorker`. */
interface InterleavingWorker {
  readonly name: string
  readonly config: { readonly queueMax: number; readonly requestTimeoutMs: number }
  readonly mailbox: Mailbox
  readonly commits: TurnCommits
  readonly sessions: { readonly slow: { readonly clients: { readonly size: number } } }
  readonly instance: {
    readonly state: SectionState
    readonly isStarted: boolean
    readonly isTouched: boolean
    savepoint(): Savepoint
    failure(cause: unknown, mail: Mail): AriesError
  }
  readonly frozen: boolean
  readonly isPaused: boolean
  readonly isQuiet: boolean
  readonly dropped: boolean
  durable(): Promise<void> | undefined
}

interface RunningEventsDeps {
  readonly clock: Clock
  readonly active: ActiveWorkers
  /** Name of the method that receives answers for running events: see `ANSWER_METHOD`. */
  readonly answerMethod: string | undefined
  run(mail: Mail, kind: TurnKind): void
  /** Returns the error for which the step failed. */
  finish(step: Turn, error: unknown): AriesError | undefined
  replaceInstance(turns: readonly Turn[], error: unknown): void
}

/** The events and the step of an interleaving worker. Decides when the next ones begin. */
export class RunningEvents extends RunningTurns {
  override readonly interleaves = true
  step: Step | undefined
  /** Replaced together with the instance. */
  scheduler: InstanceScheduler
  readonly #worker: InterleavingWorker
  readonly #deps: RunningEventsDeps
  /** The next mail runs when the gate lets it in. */
  #isScheduled = false

  constructor(worker: InterleavingWorker, deps: RunningEventsDeps) {
    super()
    this.#worker = worker
    this.#deps = deps
    this.scheduler = this.#newScheduler()
  }

  override get size(): number {
    return super.size + (this.step ? 1 : 0) + this.scheduler.blocks
  }

  /** Begins a step if none is running. Undefined: the worker may neither change nor send anything now. */
  ensureStep(): Step | undefined {
    this.step ??= this.#beginStep()
    return this.step
  }

  override get isBetweenTurns(): boolean {
    return !this.exclusive && !currentTurn.getStore()?.isAborted && !this.ensureStep()
  }

  override get sendingTurn(): Turn {
    const from = currentTurn.getStore()
    if (from?.isAborted) throw timeout(`an event of ${from.worker} was aborted`)
    return this.exclusive ?? this.ensureStep() ?? super.sendingTurn
  }

  override holdChanges(): (() => void) | undefined {
    const step = this.ensureStep()
    return step && this.scheduler.hold(step)
  }

  override abortAll(): readonly Turn[] {
    const { step } = this
    this.step = undefined
    this.scheduler.close()
    const events = super.abortAll()
    return step ? [...events, step] : events
  }

  // Events.

  /** Whether it is an answer that running events may wait for. */
  isAnswer({ calls }: Mail): boolean {
    if (calls === undefined || calls !== this.#deps.answerMethod) return false
    return !this.#worker.dropped && this.concurrent.length > 0
  }

  /** Mail has arrived in the mailbox. */
  onMail(): void {
    const { gate } = this.scheduler
    // Mail that already waits goes first.
    if (gate.isBlocked) gate.enter(() => void this.#beginEvent())
    else this.pump()
  }

  /** Runs the waiting mail, as the gate lets it in. */
  pump(): void {
    if (this.#isScheduled) return
    this.#isScheduled = this.#worker.mailbox.size > 0
    if (this.#isScheduled) this.scheduler.gate.enter(this.#beginNext)
  }

  readonly #beginNext = (): void => {
    this.#isScheduled = false
    if (this.#beginEvent()) this.pump()
  }

  /** Runs the next mail, if it may run now. Returns whether others may follow. */
  #beginEvent(): boolean {
    const { mailbox, sessions, config, dropped, isPaused, frozen } = this.#worker
    if (this.exclusive || dropped || sessions.slow.clients.size > 0) return false
    const mayBegin = !isPaused && this.concurrent.length < config.queueMax
    const next = mayBegin ? mailbox.next(frozen) : undefined
    if (next && this.#runEvent(next)) return true
    // Avoids a deadlock: the next mail, perhaps a move, may wait for an event that itself waits for this call.
    const call = mailbox.find((mail) => this.#isAwaiting(mail))
    if (!call) return false
    mailbox.take(call)
    if (!call.abandoned) this.#deps.run(call, 'event')
    return true
  }

  /** Whether a running event waits for this call, because it called the caller. */
  #isAwaiting({ chain }: Mail): boolean {
    const [first] = this.concurrent
    return first !== undefined && chain?.includes(nameInChain(first)) === true
  }

  /** Returns false if the mail has to wait. */
  #runEvent(mail: Mail): boolean {
    const { mailbox, instance, frozen } = this.#worker
    const isExclusive = mail.isExclusive === true
    const isDue = !isExclusive && mail.whenFrozen !== 'runs' && !mail.abandoned
    const mustStart = isDue && !instance.isStarted && !mail.isAnswered
    if (mustStart || isExclusive || frozen) {
      if (this.size > 0) return false
      if (!mustStart) mailbox.take(mail)
      this.#deps.run(mustStart ? startBeforeEvent(mail, mailbox) : mail, 'exclusive')
      return true
    }
    mailbox.take(mail)
    if (!mail.abandoned && !mail.defer?.()) this.#deps.run(mail, 'event')
    return true
  }

  /** Adds the result of the event to the step. Returns the error that its sender gets. */
  endEvent(event: Turn, value: unknown, error: AriesError | undefined): AriesError | undefined {
    const { instance } = this.#worker
    const { seq } = this.#worker.commits
    const told = error && (event.seq < seq || instance.isTouched) ? despiteChanges(error) : error
    this.ensureStep()?.addResult(event, value, told, seq)
    return told
  }

  // Steps.

  #beginStep(): Step | undefined {
    const { name, instance, isQuiet, dropped, frozen, commits } = this.#worker
    if (isQuiet || dropped || frozen || commits.isStale || this.exclusive) return undefined
    const step = new Step(name, this.#deps.clock.nowMs())
    this.#deps.active.note(name)
    instance.state.beginTurn()
    // Runs outside the context of any event.
    currentTurn.exit(() => setImmediate(() => this.#endStep(step)))
    return step
  }

  #endStep(step: Step): void {
    if (this.step !== step || this.scheduler.keepsStep(step)) return
    this.step = undefined
    const error = this.#deps.finish(step, undefined)
    // Running events have read changes that are now undone, so they are aborted, too.
    if (error) this.#deps.replaceInstance(this.all, error.cause ?? error)
    this.pump()
  }

  // The scheduler.

  /** The instance is replaced, so its waiting code never continues. */
  replaceScheduler(): void {
    this.scheduler.close()
    this.scheduler = this.#newScheduler()
    this.#isScheduled = false
  }

  #newScheduler(): InstanceScheduler {
    const worker = this.#worker
    return new InstanceScheduler({
      worker: worker.name,
      clock: this.#deps.clock,
      limitMs: () => worker.config.requestTimeoutMs,
      beginStep: () => void this.ensureStep(),
      endStep: () => {
        if (this.step) this.#endStep(this.step)
      },
      savepoint: () => worker.instance.savepoint(),
      durable: () => worker.durable(),
      reset: (error) => this.#reset(error),
    })
  }

  /** See `EventScheduler`. */
  #reset(error: unknown): void {
    const { step } = this
    const { mailbox, instance, dropped } = this.#worker
    // While `start` runs, the error makes `start` fail.
    if (this.exclusive || dropped) return
    this.step = undefined
    if (step) this.#deps.finish(step, error)
    const waiting = mailbox.takeMatching((mail) => mail.isExclusive !== true)
    this.#deps.replaceInstance(this.all, error)
    for (const mail of waiting) mail.fail(instance.failure(error, mail))
  }
}
