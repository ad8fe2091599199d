/**
 * Runs the mail of a worker; `turns/interleaving.ts` has the order. The output of a turn leaves when everything before
 * it is durable. The next turn may run meanwhile. When a commit fails, the state in memory is invalid and the worker is
 * dropped.
 */
import { setImmediate } from 'node:timers'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import type { ClassConfig } from '../../config/schema.ts'
import { FROZEN_SECTION } from '../../store/sections.ts'
import { messageOf } from '../authors/author-errors.ts'
import type { LiveInstance } from './live-instance.ts'
import type { WorkerSessions } from './sessions/worker-sessions.ts'
import { InstanceScheduler } from './turns/instance-scheduler.ts'
import { despiteChanges, RunningEvents, Step } from './turns/interleaving.ts'
import { OutboundMessagesMail, startBeforeEvent } from './turns/internal-mail.ts'
import { type DeferredMail, type Mail, Mailbox } from './turns/mailbox.ts'
import { type ActiveWorkers, type HostWork, WorkerMeter } from './turns/meter.ts'
import {
  currentTurn,
  isPromise,
  type Output,
  RunningTurns,
  Turn,
  type TurnKind,
  timeout,
  turnLimitText,
} from './turns/turn.ts'
import type { FinishedTurn, TurnCommits } from './turns/turn-commits.ts'

/** How long the turns of one worker run before the event loop handles other events. */
const SLICE_MS = 2

export interface TurnRunnerDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly work: HostWork
  readonly active: ActiveWorkers
}

export abstract class TurnRunner {
  /** `formatWorkerId` of the worker. */
  readonly name: string
  readonly mailbox: Mailbox
  readonly meter: WorkerMeter
  readonly running: RunningTurns
  /** `running`, if the worker interleaves. */
  protected readonly events: RunningEvents | undefined
  turnEndedMs: number
  /** It refuses requests; alarms and messages wait. The flag is a hidden section, so it survives failovers. */
  frozen = false
  abstract readonly sessions: WorkerSessions
  abstract readonly instance: LiveInstance
  abstract readonly commits: TurnCommits
  /** Name of the method that receives answers for running events: see `ANSWER_METHOD`. */
  protected abstract readonly answers: string | undefined
  protected config: ClassConfig
  /** Mail is queued and does not run. */
  protected isPaused = false
  /** No turn is running and everything is committed. */
  protected isQuiet = false
  readonly #deps: TurnRunnerDeps
  /** When the worker was last frozen or thawed. Mail could not run before this time. */
  #thawedMs = 0
  /** The next mail runs in a later iteration of the event loop, or when the gate lets it in. */
  #isScheduled = false

  constructor(deps: TurnRunnerDeps, name: string, config: ClassConfig, interleaves: boolean) {
    this.#deps = deps
    this.name = name
    this.config = config
    this.mailbox = new Mailbox(config.queueMax)
    this.meter = new WorkerMeter(deps)
    this.turnEndedMs = this.meter.openedMs
    this.events = interleaves ? new RunningEvents(this.#newScheduler(), this.#beginStep) : undefined
    this.running = this.events ?? new RunningTurns()
  }

  /** The turn deleted the worker. Returns the output to run after the commit. */
  protected abstract resetAfterDelete(): Output
  /** See `EventScheduler`. */
  abstract durable(): Promise<void> | undefined
  /** Called for a turn that changed hidden sections, such as those of alarms. */
  protected abstract onHiddenChange(): void
  /** Called for a turn that deleted the worker or ended during a pause. */
  protected abstract onTurnEnd(turn: Turn): void

  /** How long the oldest running turn has been running. 0: none is running. */
  get turnMs(): number {
    return this.running.longestMs(this.#deps.clock.nowMs())
  }

  /** Returns false when the queue is full. A frozen worker refuses mail that cannot wait. */
  offer(mail: Mail, always = false): boolean {
    // Drops messages of a timer that `stop` did not clear.
    if (this.commits.dropped && mail instanceof OutboundMessagesMail) return true
    if (mail.whenFrozen === undefined && this.frozen) {
      mail.fail(this.#frozenError())
      return true
    }
    if (this.#isAnswer(mail)) {
      this.run(mail, 'event')
      return true
    }
    if (!this.mailbox.push(mail, always)) return false
    this.#deps.active.note(this.name)
    const gate = this.events?.scheduler.gate
    // Mail that already waits goes first.
    if (gate?.isBlocked) gate.enter(() => void this.#beginEvent())
    else if (gate || (!this.running.exclusive && !this.isPaused && !this.#isScheduled)) this.pump()
    return true
  }

  /** Whether it is an answer that running events may wait for. */
  #isAnswer({ calls }: Mail): boolean {
    if (calls === undefined || calls !== this.answers || this.commits.dropped) return false
    return this.events !== undefined && this.events.concurrent.length > 0
  }

  /** Takes deferred mail back, before the mail that has arrived since. */
  putBack(mail: readonly DeferredMail[]): void {
    if (this.commits.dropped) return
    const nowMs = this.#deps.clock.nowMs()
    for (const one of mail) one.arrivedMs = nowMs
    if (mail.length > 0) this.mailbox.putBack(mail)
    this.#deps.active.note(this.name)
    this.pump()
  }

  /** Aborts turns whose code may still be running: it keeps the old instance, and the worker gets a new one. */
  abort(turns: readonly Turn[], error: unknown): void {
    if (!turns.some(({ kind }) => kind === 'event')) {
      this.#replaceInstance(turns, error)
      return
    }
    // The instance stays, because other events are running in it. The code of these events continues, too.
    for (const turn of turns) this.#finish(turn, undefined, error)
    this.pump()
  }

  #replaceInstance(turns: readonly Turn[], error: unknown): void {
    const { events } = this
    if (events) {
      events.scheduler.close()
      events.scheduler = this.#newScheduler()
      this.#isScheduled = false
    }
    this.instance.replace()
    for (const turn of turns) {
      turn.isAborted = true
      this.#finish(turn, undefined, error)
    }
    this.pump()
  }

  /** Fails turns and mail that have exceeded their time limit. */
  expire(): void {
    const limitMs = this.config.requestTimeoutMs
    const nowMs = this.#deps.clock.nowMs()
    const limit = turnLimitText(limitMs)
    const beforeMs = nowMs - limitMs
    const lateTurns = this.running.all.filter(({ startedMs }) => startedMs < beforeMs)
    if (lateTurns.length > 0) {
      const what =
        lateTurns[0]!.kind === 'event' ? 'event took too long' : 'turn took too long and was undone'
      this.#deps.log.warn({ worker: this.name, limitMs }, what)
      this.abort(lateTurns, timeout(`a turn of ${this.name} took over ${limit}`))
    }
    this.commits.expire(beforeMs - limitMs)
    // Mail that waits for a move continues on the new host, even if `start` takes all of its time there.
    if (this.isPaused || this.frozen || this.#thawedMs > beforeMs) return
    for (const mail of this.mailbox.takeOlder(beforeMs)) {
      mail.fail(timeout(`the request waited over ${limit} for ${this.name}`))
    }
  }

  /** Runs waiting mail until the queue is empty, a turn blocks it, or the time slice ends. */
  protected pump(): void {
    if (this.#isScheduled) return
    if (this.events) {
      this.#isScheduled = this.mailbox.size > 0
      if (this.#isScheduled) this.events.scheduler.gate.enter(this.#beginNext)
      return
    }
    if (this.mailbox.size === 0) return
    const { clock, work } = this.#deps
    let nowMs = clock.nowMs()
    const untilMs = Math.min(nowMs + SLICE_MS, work.round.endMs(clock, nowMs))
    const { readsMax } = this.config
    while (!this.isPaused && !this.commits.dropped && this.sessions.slow.clients.size === 0) {
      const mail = this.mailbox.peek(this.frozen)
      if (!mail) return
      const { exclusive, concurrent } = this.running
      const isRead = readsMax > 1 && mail.isRead === true && this.instance.mayShareReads
      // Up to `readsMax` reads run at the same time. All other turns run alone.
      if (exclusive || (concurrent.length > 0 && !(isRead && concurrent.length < readsMax))) return
      if (nowMs > untilMs) {
        this.#isScheduled = true
        work.round.later(mail.arrivedMs, () => {
          this.#isScheduled = false
          this.pump()
        })
        return
      }
      this.mailbox.take(mail)
      if (mail.abandoned || mail.defer?.()) continue
      this.run(mail, isRead ? 'read' : 'exclusive')
      nowMs = clock.nowMs()
    }
  }

  protected run(mail: Mail, kind: TurnKind = 'exclusive'): void {
    const turn = new Turn(mail, this.name, this.#deps.clock.nowMs(), kind)
    if (kind === 'exclusive') this.running.exclusive = turn
    else this.running.concurrent.push(turn)
    if (kind === 'event') turn.seq = this.commits.seq
    this.meter.begins()
    try {
      const result = currentTurn.run(turn, this.instance.run, turn)
      if (isPromise(result)) {
        this.meter.ran(turn.startedMs)
        result.then(
          (value) => this.#asyncEnded(turn, value, undefined),
          (error) => this.#asyncEnded(turn, undefined, error ?? new Error(messageOf(error))),
        )
        return
      }
      this.#finish(turn, result, undefined)
    } catch (error) {
      this.#finish(turn, undefined, error ?? new Error(messageOf(error)))
    }
    this.meter.ran(turn.startedMs)
  }

  /** An asynchronous turn has ended. Does nothing if the turn was aborted before. */
  #asyncEnded(turn: Turn, value: unknown, thrown: unknown): void {
    if (!this.running.has(turn)) return
    this.#finish(turn, value, thrown)
    this.pump()
  }

  /** Returns the error for which the turn failed. */
  #finish(turn: Turn, value: unknown, thrown: unknown): AriesError | undefined {
    const { mail, kind } = turn
    this.turnEndedMs = this.#deps.clock.nowMs()
    const failed = thrown ?? mail.fault?.(value)
    const error = failed === undefined ? undefined : this.instance.failure(failed, mail)
    const { concurrent } = this.running
    if (kind === 'read' || kind === 'event') concurrent.splice(concurrent.indexOf(turn), 1)
    if (kind === 'event') {
      const { seq } = this.commits
      const told =
        error && (turn.seq < seq || this.instance.isTouched) ? despiteChanges(error) : error
      this.events?.ensureStep()?.addResult(turn, value, told, seq)
      return told
    }
    let finished: FinishedTurn
    if (kind === 'read')
      finished = this.instance.endRead(turn, value, error, concurrent.length === 0)
    else {
      this.running.exclusive = undefined
      finished = this.instance.end(turn, value, error)
    }
    if (turn.deletes) turn.outputs.push(this.resetAfterDelete())
    if (turn.deletes || mail.whenFrozen === 'runs') {
      this.frozen = this.instance.state.sections.has(FROZEN_SECTION)
    }
    turn.close(this.commits.seq)
    this.commits.releaseWhenDurable(finished)
    if (turn.changedInternalSections) this.onHiddenChange()
    if (mail.whenFrozen === 'runs') this.#onFrozenOrThawed()
    if (turn.deletes || this.isPaused) this.onTurnEnd(turn)
    return finished.error
  }

  #onFrozenOrThawed(): void {
    this.#thawedMs = this.#deps.clock.nowMs()
    if (!this.frozen) return
    const refused = this.mailbox.takeMatching(({ whenFrozen }) => whenFrozen === undefined)
    for (const mail of refused) mail.fail(this.#frozenError())
  }

  #frozenError(): AriesError {
    return new AriesError('ARIES_E_FROZEN', `${this.name} is frozen`)
  }

  // Only for an interleaving worker; see `turns/interleaving.ts`.

  /** The gate lets the next event in. */
  readonly #beginNext = (): void => {
    this.#isScheduled = false
    if (this.#beginEvent()) this.pump()
  }

  /** Runs the next mail, if it may run now. Returns whether others may follow. */
  #beginEvent(): boolean {
    const events = this.events!
    if (events.exclusive || this.commits.dropped || this.sessions.slow.clients.size > 0)
      return false
    const mayBegin = !this.isPaused && events.concurrent.length < this.config.queueMax
    const next = this.mailbox.peek(this.frozen)
    if (next && mayBegin && this.#runEvent(events, next)) return true
    // Avoids a deadlock: the next mail, perhaps a move, may wait for an event that itself waits for this call.
    const call = this.mailbox.find((mail) => events.isAwaiting(mail))
    if (!call) return false
    this.mailbox.take(call)
    if (!call.abandoned) this.run(call, 'event')
    return true
  }

  /** Returns false if the mail has to wait. */
  #runEvent(events: RunningEvents, mail: Mail): boolean {
    const isExclusive = mail.isExclusive === true
    const isDue = !isExclusive && mail.whenFrozen !== 'runs' && !mail.abandoned
    const mustStart = isDue && !this.instance.isStarted && !mail.isAnswered
    if (mustStart || isExclusive || this.frozen) {
      if (events.size > 0) return false
      if (!mustStart) this.mailbox.take(mail)
      this.run(mustStart ? startBeforeEvent(mail, this.mailbox) : mail)
      return true
    }
    this.mailbox.take(mail)
    if (mail.abandoned || mail.defer?.()) return true
    const error = mail.isRead === true ? undefined : this.commits.storeError(true)
    if (error) mail.fail(error)
    else this.run(mail, 'event')
    return true
  }

  readonly #beginStep = (): Step | undefined => {
    const isHere = !this.isQuiet && !this.commits.dropped
    if (!isHere || this.frozen || this.running.exclusive) return undefined
    const step = new Step(this.name, this.#deps.clock.nowMs())
    this.#deps.active.note(this.name)
    this.instance.state.beginTurn()
    // Runs outside the context of any event.
    currentTurn.exit(() => setImmediate(() => this.#endStep(step)))
    return step
  }

  #endStep(step: Step): void {
    const { events } = this
    if (events?.step !== step || events.scheduler.keepsStep(step)) return
    events.step = undefined
    const error = this.#finish(step, undefined, undefined)
    // Running events have read changes that are now undone, so they are aborted, too.
    if (error) this.#replaceInstance(events.all, error.cause ?? error)
    this.pump()
  }

  #newScheduler(): InstanceScheduler {
    return new InstanceScheduler({
      worker: this.name,
      clock: this.#deps.clock,
      limitMs: () => this.config.requestTimeoutMs,
      beginStep: () => void this.events?.ensureStep(),
      endStep: () => {
        if (this.events?.step) this.#endStep(this.events.step)
      },
      savepoint: () => this.instance.savepoint(),
      durable: () => this.durable(),
      reset: (error) => this.#reset(error),
    })
  }

  /** See `EventScheduler`. */
  #reset(error: unknown): void {
    const events = this.events!
    const { step } = events
    // While `start` runs, the error makes `start` fail.
    if (events.exclusive || this.commits.dropped) return
    events.step = undefined
    if (step) this.#finish(step, undefined, error)
    const waiting = this.mailbox.takeMatching((mail) => mail.isExclusive !== true)
    this.#replaceInstance(events.all, error)
    for (const mail of waiting) mail.fail(this.instance.failure(error, mail))
  }
}
