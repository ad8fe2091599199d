/** An open worker: its parts, and how it pauses, leaves and ends. See `TurnRunner` for its turns. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { ClassConfig, Schedule } from '../../config/schema.ts'
import { FROZEN_SECTION } from '../../store/sections.ts'
import { type Connect, setOutgoing } from '../../worker/connection.ts'
import { ANSWER_METHOD } from '../../worker/event-order.ts'
import type { Changes, SectionState } from '../../worker/state.ts'
import type { StopReason, WorkerClass } from '../../worker/worker.ts'
import { type CallAnswer, type KeyPage, type MakeCall, workersBy } from '../../worker/workers.ts'
import { OpenStreams } from '../http/open-streams.ts'
import { AlarmClock, type AlarmClockDeps } from './alarms/alarm-clock.ts'
import { isVacant } from './alarms/leftovers.ts'
import { schedulesFor } from './alarms/schedules.ts'
import { LiveInstance } from './live-instance.ts'
import { versionOf } from './migrate.ts'
import { hasDurableSessions, SessionLog } from './sessions/session-log.ts'
import { WorkerSessions } from './sessions/worker-sessions.ts'
import type { DatabaseOpener } from './sql/worker-database.ts'
import { TurnRunner, type TurnRunnerDeps } from './turn-runner.ts'
import { Background } from './turns/background.ts'
import type { Committer } from './turns/committer.ts'
import { afterChanges } from './turns/interleaving.ts'
import { InternalMail, OutboundMessagesMail } from './turns/internal-mail.ts'
import type { Mail } from './turns/mailbox.ts'
import type { Replies } from './turns/replies.ts'
import { type Output, type Turn, timeout } from './turns/turn.ts'
import { TurnCommits } from './turns/turn-commits.ts'

/** Workers with more data on disk do not fall asleep. */
const AWAKE_BYTES_MIN = 16 * 1024 * 1024

/** A worker's state in memory, loaded from the store or received in a move. */
export interface LoadedState {
  readonly epoch: number
  readonly seq: number
  readonly sections: Iterable<readonly [string, Uint8Array]>
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
  /** Changes by `migrate` that are in `sections` but not in the store. They become the first record. */
  readonly migrated?: Changes | undefined
}

interface OpenWorkerInit extends LoadedState {
  readonly id: WorkerId
  readonly node: string
  readonly config: ClassConfig
  readonly freezeState: boolean
}

export interface OpenWorkerDeps extends TurnRunnerDeps {
  readonly workerClass: WorkerClass
  /** Only for a class with a `schema`. */
  readonly openDatabase?: DatabaseOpener | undefined
  readonly committer: Committer
  /** See `Background`. */
  readonly afterTurns: Set<Promise<void>>
  readonly call: (from: OpenWorker, ...call: Parameters<MakeCall>) => Promise<CallAnswer>
  readonly connect?: (from: OpenWorker, ...to: Parameters<Connect>) => ReturnType<Connect>
  readonly list: (from: OpenWorker, page: KeyPage) => Promise<string[]>
  /** The worker dropped itself and must be forgotten. */
  readonly onDropped: (worker: OpenWorker, why: DropReason) => void
  /** A turn has changed hidden sections. */
  readonly onHiddenChange?: (worker: OpenWorker) => void
  /** A turn deleted the worker and is committed. A new one may have begun in its place. */
  readonly onDeleted: (worker: OpenWorker) => void
  /** Only in `aries/testing`, which moves the time of alarms. */
  readonly alarmClockOf?: (deps: AlarmClockDeps, worker: string) => AlarmClock
}

/** `fenced`: another host owns the worker. `store`: a commit has an unknown result. `ended`: it was deleted. */
export type DropReason = 'fenced' | 'store' | 'ended'

/** Clients of a deleted worker receive this close code. It is one of those for applications. */
export const DELETED_CODE = 4410

function isInterleaving(workerClass: WorkerClass): boolean {
  // Not declared in the base class: authors may have a static member of that name.
  return (workerClass as { readonly interleaving?: unknown }).interleaving === true
}

export class OpenWorker extends TurnRunner {
  readonly id: WorkerId
  readonly node: string
  readonly sessions: WorkerSessions
  readonly streams = new OpenStreams()
  readonly background: Background
  /** Called with the reason when the worker is dropped. Set by a running move. */
  onLost: ((why: string) => void) | undefined
  /** The buffers of its state were passed to a connection, which may still use them. */
  isStateShared = false
  /** `stop` was called on the instance. `resume` creates a new one. */
  stopped = false
  protected readonly answers: string | undefined
  readonly instance: LiveInstance
  readonly commits: TurnCommits
  readonly #alarm: AlarmClock
  /** Whether turns were committed before the worker opened here. */
  readonly hadTurns: boolean
  readonly #deps: OpenWorkerDeps
  #schedules: readonly Schedule[]
  #onQuiet: (() => void) | undefined

  constructor(deps: OpenWorkerDeps, init: OpenWorkerInit) {
    const { id, node } = init
    const { workerClass } = deps
    const name = formatWorkerId(id)
    super(deps, name, init.config, isInterleaving(workerClass))
    this.#deps = deps
    this.answers = workerClass[ANSWER_METHOD]
    this.id = id
    this.node = node
    this.hadTurns = init.seq > 0
    this.#schedules = schedulesFor(init.config, id.key)
    this.background = new Background(deps, name, () => this.config)
    const offer = (mail: Mail): void => void this.offer(mail, true)
    const log = hasDurableSessions(workerClass, init.config) ? new SessionLog() : undefined
    const sendBytesMax = (): number => this.config.sendBytesMax
    const resume = (): void => this.putBack([])
    this.sessions = new WorkerSessions({ ...deps, offer, resume, sendBytesMax }, log)
    this.commits = new TurnCommits(
      { ...deps, onFailed: (why, unknownSeq) => this.drop(why, unknownSeq) },
      { ...init, name, classVersion: versionOf(workerClass), durability: workerClass.durability },
    )
    const context = {
      key: id.key,
      className: id.class,
      node,
      webSockets: this.sessions.webSockets,
      tcpSockets: this.sessions.tcpSockets,
      workers: setOutgoing(
        workersBy(
          (...call) => deps.call(this, ...call),
          (page) => deps.list(this, page),
        ),
        {
          connect: (to) => deps.connect!(this, to),
          keep: (end) => this.streams.keep(end),
        },
      ),
    }
    if (init.migrated) this.commits.submit(init.migrated, true)
    this.instance = new LiveInstance(
      { ...deps, commits: this.commits, sessionLog: log },
      {
        name,
        context,
        waitUntil: (work) => this.background.add(work),
        events: this.events,
        config: () => this.config,
        freezeState: init.freezeState,
      },
      init.sections,
      this.commits.version,
    )
    this.frozen = this.state.sections.has(FROZEN_SECTION)
    const schedules = (): readonly Schedule[] => this.#schedules
    const state = (): SectionState => this.instance.state
    const alarmDeps = { ...deps, state, schedules, offer, interleaves: this.running.interleaves }
    this.#alarm = deps.alarmClockOf?.(alarmDeps, name) ?? new AlarmClock(alarmDeps, name)
    // Normally the turn that sets an alarm does this, but a worker that moved asleep may have had none here.
    this.#alarm.arm()
  }

  get epoch(): number {
    return this.commits.epoch
  }

  /** Number of the last turn that changed the state. */
  get seq(): number {
    return this.commits.seq
  }

  /** Version of the class that wrote the state. 0: nothing was written yet. */
  get version(): number {
    return this.commits.version
  }

  get state(): SectionState {
    return this.instance.state
  }

  /** Replies by `Idempotency-Key`. A new object after a turn was given up. */
  get replies(): Replies {
    return this.instance.replies
  }

  get dropped(): boolean {
    return this.commits.dropped
  }

  /** Number of turns that are waiting, running, or finished but not committed. */
  get load(): number {
    return this.mailbox.size + this.commits.size + this.running.size
  }

  /** Whether nothing runs, waits, is being committed or moves, and no session needs it awake. */
  get isIdle(): boolean {
    return !this.isPaused && this.isFree
  }

  /** Like `isIdle`, but the mailbox may be paused. */
  get isFree(): boolean {
    // Without a state there is nothing to keep a standby for.
    const isFollowed = this.commits.isFollowed && !isVacant(this.state)
    // Its database needs little memory, but waking it would read it from the store again.
    const isLarge = this.state.absentBytes >= AWAKE_BYTES_MIN
    const mustStayAwake = this.frozen || this.onLost !== undefined || isFollowed || isLarge
    const hasWork = this.load > 0 || this.streams.size > 0 || !this.sessions.maySleep
    const isBusy = hasWork || this.background.size > 0
    return !mustStayAwake && !isBusy && this.commits.settled
  }

  /** Whether the worker has no state. The store then has only its owner record. */
  get isBlank(): boolean {
    return this.state.sections.size === 0
  }

  /** Whether nothing has happened since a turn deleted the worker. */
  get isDeleted(): boolean {
    return this.isBlank && this.isIdle && !this.instance.isCreated
  }

  /** Whether only its replies are left. It starts only for an event, because `start` could bring it back. */
  get isVacant(): boolean {
    const maySleep = this.sleepAfterMs > 0 && this.sessions.size === 0
    return maySleep && !this.isBlank && isVacant(this.state)
  }

  /** Idle time after which the worker falls asleep, in milliseconds. 0: never. */
  get sleepAfterMs(): number {
    return this.config.sleepAfterMs
  }

  configure(config: ClassConfig): void {
    this.config = config
    this.mailbox.sizeMax = config.queueMax
    this.#schedules = schedulesFor(config, this.id.key)
    this.#alarm.arm()
  }

  /** Resolves when all changes before the running turn are durable. Rejects if they will not be committed. */
  durable(): Promise<void> | undefined {
    const { step, scheduler } = this.events ?? {}
    // During a transaction the step does not end, so waiting for it would be a deadlock.
    return (scheduler?.transactions === 0 && step?.durable()) || this.commits.durable()
  }

  /** Code of an interleaving worker awaits this after each response from outside, until it may continue. */
  get untilResumed(): (() => Promise<void>) | undefined {
    const { scheduler } = this.events ?? {}
    return scheduler && (() => new Promise((resolve) => scheduler.goOn(resolve)))
  }

  /** Mail is still queued. Calls `onQuiet` when no turn is running and everything is committed. */
  pause(onQuiet: () => void): void {
    this.isPaused = true
    this.#onQuiet = onQuiet
    this.commits.onCommitted = () => this.#checkQuiet()
    this.#checkQuiet()
  }

  /** Like `pause`, for a worker that leaves. Its `stop` is the last turn, undone if it takes longer than `limitMs`. */
  pauseToLeave(reason: StopReason, limitMs: number, onQuiet: () => void): void {
    this.instance.endWaits()
    this.pause(() => {
      // The next host cannot run this mail.
      for (const mail of this.mailbox.takeMatching((one) => one instanceof OutboundMessagesMail))
        this.run(mail)
      // No code of a frozen worker runs.
      if (!this.instance.hasStop || this.frozen || this.dropped) {
        this.pause(onQuiet)
        return
      }
      const { clock } = this.#deps
      const mail = new InternalMail(clock.nowMs(), { run: (instance) => instance.stop?.(reason) })
      const timer = clock.after(limitMs, () => {
        const lateTurns = this.running.all.filter((turn) => turn.mail === mail)
        const words = `\`stop\` took over ${limitMs} ms (its share of move.turnBudgetMs)`
        if (lateTurns.length > 0) this.abort(lateTurns, timeout(words))
      })
      this.stopped = true
      this.#onQuiet = () => {
        timer.cancel()
        onQuiet()
      }
      this.run(mail)
    })
  }

  /** Continues after `pause`. The epoch is new if a move was cancelled after it had fenced the worker. */
  resume(epoch = this.epoch): void {
    this.commits.epoch = epoch
    this.isPaused = false
    this.isQuiet = false
    this.#onQuiet = undefined
    this.commits.onCommitted = undefined
    if (this.stopped) {
      this.stopped = false
      // Its `stop` may still be running.
      this.abort(this.running.all, timeout(`${this.name} stays here`))
    } else this.pump()
  }

  /** The worker is no longer here. Returns the waiting mail. */
  retire(): Mail[] {
    this.commits.retire()
    this.#alarm.stop()
    this.streams.leave()
    // Discards its timers and waiting code.
    this.events?.scheduler.close()
    this.instance.retire()
    return this.mailbox.takeAll()
  }

  /** Deletes the worker from the store, then drops it here. Mail that arrives meanwhile begins a new one. */
  end(): void {
    this.isPaused = true
    this.isQuiet = true
    this.commits.end()
    // When it fails, the worker is dropped for that reason.
    this.durable()?.then(
      () => this.drop('ended'),
      () => undefined,
    )
  }

  /** Drops the worker and fails everything that was not committed. `unknownSeq`: see `TurnCommitsDeps`. */
  drop(why: DropReason, unknownSeq?: number): void {
    if (this.dropped) return
    const waiting = this.retire()
    const error = new AriesError('ARIES_E_NOT_OWNER', `${this.name} is not here any more`)
    const running = this.running.abortAll()
    this.commits.failAll(error, unknownSeq)
    for (const turn of running) {
      const hasEarlierChanges = turn.kind === 'event' && turn.seq < this.seq
      turn.mail.fail(hasEarlierChanges ? afterChanges(error, this.name) : error)
    }
    for (const mail of waiting) mail.fail(error)
    this.onLost?.(why)
    this.#deps.onDropped(this, why)
    // Otherwise the `onQuiet` callback of `pause` would never be called.
    this.#checkQuiet()
  }

  /** The turn deleted the worker. Returns what happens when it is committed. */
  protected resetAfterDelete(): Output {
    const stop = this.instance.restart()
    this.streams.leave()
    const sessions = [...this.sessions.values()]
    for (const session of sessions) {
      session.closing = true
      // The new worker never knew the client.
      session.isKnown = false
    }
    const release = (): void => {
      for (const session of sessions) {
        session.sendClose(DELETED_CODE, 'the worker was deleted')
        this.sessions.remove(session)
      }
      void stop()
      this.#deps.onDeleted(this)
    }
    return { release, undo: () => undefined }
  }

  protected onHiddenChange(): void {
    this.#alarm.arm()
    this.#deps.onHiddenChange?.(this)
  }

  protected onTurnEnd({ deletes }: Turn): void {
    if (deletes && this.onLost) {
      // A move that has begun would bring the deleted state to its target.
      this.onLost('the worker was deleted')
      if (this.isPaused) this.resume()
    }
    if (this.#onQuiet) this.#checkQuiet()
  }

  #checkQuiet(): void {
    if (!this.isPaused || this.running.size > 0 || this.commits.size > 0) return
    this.isQuiet = true
    const onQuiet = this.#onQuiet
    this.#onQuiet = undefined
    onQuiet?.()
  }
}
