/**
 * How the events of a worker are ordered. An event is a request, a call, a message or an alarm. It waits in the `Mailbox`
 * until `TurnRunner` runs it.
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
import { AriesError } from '../../../base/errors.ts'
import { isTransient, promisesNoEffect } from '../../../wire/repeating.ts'
import { interleavingCaller } from '../../../worker/call-chain.ts'
import type { InstanceScheduler } from './instance-scheduler.ts'
import { InternalMail } from './internal-mail.ts'
import type { Mail } from './mailbox.ts'
import { currentTurn, RunningTurns, Turn, timeout } from './turn.ts'

/** The name of a turn in the chain of its call. For an event, a call back is no deadlock, so its name differs. */
export function nameInChain({ worker, kind }: Turn): string {
  return kind === 'event' ? interleavingCaller(worker) : worker
}

type ResultReceiver = Pick<Mail, 'succeed' | 'fail' | 'overdue'>

interface Result {
  readonly to: ResultReceiver
  readonly value?: unknown
  readonly error?: AriesError | undefined
  /** Earlier steps may contain changes of the event. */
  readonly hasEarlierChanges?: boolean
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

  overdue(error: AriesError): void {
    for (const { to, hasEarlierChanges, error: ownError } of this.results) {
      to.overdue?.(ownError ?? (hasEarlierChanges ? afterChanges(error, this.#worker) : error))
    }
  }
}

/** The error for an event whose earlier changes may be committed. It must not be retried, so no transient error is used. */
export function afterChanges(error: AriesError, worker: string): AriesError {
  if (!isTransient(error)) return error
  const message = `${worker} was lost during an event that may have changed something before`
  return new AriesError('ARIES_E_OUTCOME_UNKNOWN', message, { cause: error })
}

/** The error for an event that has failed with `error`, and may have changed something before. */
export function despiteChanges(error: AriesError): AriesError {
  if (!promisesNoEffect(error.code)) return error
  const message = `${error.message}; earlier changes of the event are kept`
  return new AriesError('ARIES_E_WORKER_FAILED', message, { cause: error })
}

export class Step extends Turn {
  readonly #results: Result[]
  readonly #endedEvents: Turn[] = []

  constructor(worker: string, startedMs: number) {
    const mail = new StepMail(worker, startedMs)
    super(mail, worker, startedMs, 'step')
    this.#results = mail.results
  }

  /** The event has ended. `seq`: the last record before this step. */
  addResult(event: Turn, value: unknown, error: AriesError | undefined, seq: number): void {
    this.#results.push({ to: event.mail, value, error, hasEarlierChanges: event.seq < seq })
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

export class RunningEvents extends RunningTurns {
  override readonly interleaves = true
  step: Step | undefined
  /** Replaced together with the instance. */
  scheduler: InstanceScheduler
  readonly #beginStep: () => Step | undefined

  constructor(scheduler: InstanceScheduler, beginStep: () => Step | undefined) {
    super()
    this.scheduler = scheduler
    this.#beginStep = beginStep
  }

  override get size(): number {
    return super.size + (this.step ? 1 : 0) + this.scheduler.blocks
  }

  /** Begins a step if none is running. Undefined: the worker may neither change nor send anything now. */
  ensureStep(): Step | undefined {
    this.step ??= this.#beginStep()
    return this.step
  }

  /** Whether a running event waits for this call, because it called the caller. */
  isAwaiting({ chain }: Mail): boolean {
    const [first] = this.concurrent
    return first !== undefined && chain?.includes(nameInChain(first)) === true
  }

  override get isBetweenTurns(): boolean {
    return !this.exclusive && !currentTurn.getStore()?.isAborted && !this.ensureStep()
  }

  override get sendingTurn(): Turn {
    const from = currentTurn.getStore()
    if (from?.isAborted) throw timeout(`an event of ${from.worker} was given up`)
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
}
