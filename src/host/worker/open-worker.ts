/**
 * An open worker runs its mail as turns, until it pauses, leaves or ends; `turns/interleaving.ts` has the order. The
 * output of a turn leaves when everything before it is durable. The next turn may run meanwhile. When a commit is
 * refused, the state in memory is invalid and the worker is dropped. When turns are withdrawn in an outage, the worker
 * keeps its sessions, and reads its state from the store again.
 */

import { AriesError } from '../../base/errors.ts'
import type { FinishTime } from '../../base/finish-time.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { hashText } from '../../base/rendezvous.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import type { ClassConfig, Schedule } from '../../config/schema.ts'
import { BROUGHT_MS } from '../../sickness/brought-trouble.ts'
import { FIRST_TURNS, type Sample } from '../../sickness/sampler.ts'
import { FROZEN_SECTION } from '../../store/sections.ts'
import type { EventKind } from '../../wire/trial.ts'
import { applicationOf } from '../../worker/application.ts'
import { type Connect, setOutgoing } from '../../worker/connection.ts'
import { ANSWER_METHOD, DROPS_FAILED_ALARMS } from '../../worker/event-order.ts'
import { closeSections } from '../../worker/sparse-sections.ts'
import type { SectionState } from '../../worker/state.ts'
import type { StopReason, WorkerClass } from '../../worker/worker.ts'
import { type CallAnswer, type KeyPage, type MakeCall, workersBy } from '../../worker/workers.ts'
import { messageOf } from '../authors/author-errors.ts'
import { isAbort } from '../authors/turn-counts.ts'
import { OpenStreams } from '../http/open-streams.ts'
import { AlarmClock, type AlarmClockDeps } from './alarms/alarm-clock.ts'
import { isVacant } from './alarms/leftovers.ts'
import { schedulesFor } from './alarms/schedules.ts'
import { LiveInstance } from './live-instance.ts'
import { versionOf } from './migrate.ts'
import { hasDurableSessions, SessionLog } from './sessions/session-log.ts'
import { WorkerSessions } from './sessions/worker-sessions.ts'
import type { DatabaseOpener } from './sql/worker-database.ts'
import { type LoadedState, readState } from './state-reader.ts'
import { Background } from './turns/background.ts'
import type { Committer } from './turns/committer.ts'
import { afterChanges, RunningEvents } from './turns/interleaving.ts'
import { InternalMail, OutboundMessagesMail } from './turns/internal-mail.ts'
import { LONG_EVENT_MS, LongEvents } from './turns/long-events.ts'
import { type DeferredMail, type Mail, Mailbox } from './turns/mailbox.ts'
import { type ActiveWorkers, type HostWork, WorkerMeter } from './turns/meter.ts'
import type { Replies } from './turns/replies.ts'
import {
  currentTurn,
  isPromise,
  type Output,
  RunningTurns,
  Turn,
  type TurnKind,
  timeout,
  turnLimitText,
  turnTimeout,
} from './turns/turn.ts'
import { type FinishedTurn, TurnCommits } from './turns/turn-commits.ts'
import { UnawaitedWork } from './turns/unawaited.ts'

/** How long the turns of one worker run before the event loop handles other events. */
const SLICE_MS = 2
/** How long a change in place can stay unsaved while the state `isBehind`. */
const CATCH_UP_MS = 250
/** Workers with more data on disk do not fall asleep. */
const AWAKE_BYTES_MIN = 16 * 1024 * 1024
/** The first turns of a worker may be slow on any machine, so only their failures count. */
const COLD_MS = 1_000

export type { LoadedState }

interface OpenWorkerInit extends LoadedState {
  readonly id: WorkerId
  readonly node: string
  readonly config: ClassConfig
}

export interface OpenWorkerDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly work: HostWork
  readonly active: ActiveWorkers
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
  /** See `OpenStreams`. */
  readonly onCut?: ((why: string) => void) | undefined
  readonly finishTime: FinishTime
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
const DELETED_CODE = 4410

function isInterleaving(workerClass: WorkerClass): boolean {
  // Not declared in the base class: authors may have a static member of that name.
  return (workerClass as { readonly interleaving?: unknown }).interleaving === true
}

export class OpenWorker {
  readonly id: WorkerId
  /** `formatWorkerId` of the worker. */
  readonly name: string
  readonly node: string
  readonly mailbox: Mailbox
  readonly meter: WorkerMeter
  readonly running: RunningTurns
  readonly sessions: WorkerSessions
  readonly streams: OpenStreams
  #longEvents: LongEvents | undefined
  readonly background: Background
  readonly unawaited: UnawaitedWork
  config: ClassConfig
  turnEndedMs: number
  /** By latency target: the time of all turns of such requests that have kept other mail waiting. */
  blockingMs: Map<string, number> | undefined
  /** It refuses requests; alarms and messages wait. The flag is a hidden section, so it survives failovers. */
  frozen = false
  /** Mail is queued and does not run. */
  isPaused = false
  /** It is paused, no turn is running and everything is committed. */
  isQuiet = false
  /** Called with the reason when the worker is dropped. Set by a running move. */
  onLost: ((why: string) => void) | undefined
  /** The buffers of its state were passed to a connection, which may still use them. */
  isStateShared = false
  /** `stop` was called on the instance. `resume` creates a new one. */
  stopped = false
  readonly instance: LiveInstance
  readonly commits: TurnCommits
  readonly #alarm: AlarmClock
  /** Whether turns were committed before the worker opened here. */
  readonly hadTurns: boolean
  readonly #deps: OpenWorkerDeps
  #schedules: readonly Schedule[]
  /** `running`, if the worker interleaves. */
  readonly #events: RunningEvents | undefined
  #onQuiet: (() => void) | undefined
  /** When the worker was last frozen or thawed, or the store came back. Mail could not run before this time. */
  #thawedMs = 0
  /** The next mail runs in a later iteration of the event loop. */
  #isScheduled = false
  /** The last `start` was undone because the store is away. Each read would repeat it. */
  #startNeedsStore = false
  #isReloading = false
  #catchUpTimer: TimerHandle | undefined

  constructor(deps: OpenWorkerDeps, init: OpenWorkerInit) {
    const { id, node } = init
    const { workerClass } = deps
    const name = formatWorkerId(id)
    this.#deps = deps
    this.id = id
    this.name = name
    this.node = node
    this.config = init.config
    this.mailbox = new Mailbox(init.config.queueMax, {
      storeError: (changes) => this.commits.storeError(changes),
      isAtRisk: () => this.commits.isAtRisk,
      awaitsCommit: () => this.commits.size > 0,
      isStale: () => this.commits.isStale,
      // The changes of an event cannot be undone.
      mayRead: ({ isRead }) =>
        this.commits.fresh && !this.#startNeedsStore && (isRead === true || !this.#events),
      onHeld: () => void deps.committer.whenBack.add(this.#onStoreBack),
      count: (bytes) => this.commits.countWaiting(bytes),
      onReleased: () => {
        this.#thawedMs = deps.clock.nowMs()
      },
    })
    this.streams = new OpenStreams({
      clock: deps.clock,
      finishTimeoutMs: () => deps.finishTime.settingMs,
      deadlineOf: (sinceMs) => deps.finishTime.deadlineOf(sinceMs, this.name),
      onCut: (why) => deps.onCut?.(why),
    })
    this.meter = new WorkerMeter(deps)
    this.turnEndedMs = this.meter.openedMs
    if (isInterleaving(workerClass)) {
      this.#events = new RunningEvents(this, {
        clock: deps.clock,
        active: deps.active,
        answerMethod: workerClass[ANSWER_METHOD],
        run: (mail, kind) => this.#run(mail, kind),
        finish: (step, error) => this.#finish(step, undefined, error),
        replaceInstance: (turns, error) => this.#replaceInstance(turns, error),
      })
    }
    this.running = this.#events ?? new RunningTurns()
    this.hadTurns = init.seq > 0
    this.#schedules = schedulesFor(init.config, id.key)
    this.background = new Background(deps, name, () => this.config)
    this.unawaited = new UnawaitedWork(deps.clock)
    const offer = (mail: Mail): void => void this.offer(mail, true)
    const log = hasDurableSessions(workerClass, init.config) ? new SessionLog() : undefined
    const sendBytesMax = (): number => this.config.sendBytesMax
    const resume = (): void => this.putBack([])
    this.sessions = new WorkerSessions({ ...deps, offer, resume, sendBytesMax }, log)
    this.commits = new TurnCommits(
      {
        ...deps,
        onFailed: (why, unknownSeq) => this.drop(why, unknownSeq),
        onWithdrawn: (...withdrawn) => this.#onWithdrawn(...withdrawn),
        onReload: (seq) => void this.#reload(seq),
      },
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
          (...call) => this.unawaited.addRequest(deps.call(this, ...call)),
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
        waitUntil: (work) => {
          const turn = currentTurn.getStore()
          if (turn?.isOver === false) turn.hasBackgroundWork = true
          this.background.add(work)
        },
        events: this.#events,
        config: () => this.config,
      },
      init.sections,
      this.commits.version,
    )
    this.frozen = this.state.sections.has(FROZEN_SECTION)
    const schedules = (): readonly Schedule[] => this.#schedules
    const state = (): SectionState => this.instance.state
    const { interleaves } = this.running
    const dropsFailed = workerClass[DROPS_FAILED_ALARMS]
    const alarmDeps = { ...deps, state, schedules, offer, interleaves, dropsFailed }
    this.#alarm =
      deps.alarmClockOf?.(alarmDeps, name) ??
      new AlarmClock({ ...alarmDeps, durable: () => this.commits.durable() }, name)
    // Normally the turn that sets an alarm does this, but a worker that moved asleep may have had none here.
    this.#alarm.arm()
  }

  // Turns.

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
    if (this.#events?.isAnswer(mail)) {
      this.#run(mail, 'event')
      return true
    }
    if (!this.mailbox.push(mail, always)) {
      limitReached('host.queueMax', `the mailbox of ${this.name} is full (queueMax of its class)`)
      return false
    }
    this.#deps.active.note(this.name)
    if (this.#events) this.#events.onMail()
    else if (!this.running.exclusive && !this.isPaused) this.#pump()
    return true
  }

  /** Takes deferred mail back, before the mail that has arrived since. */
  putBack(mail: readonly DeferredMail[]): void {
    if (this.commits.dropped) return
    const nowMs = this.#deps.clock.nowMs()
    for (const one of mail) one.arrivedMs = nowMs
    if (mail.length > 0) this.mailbox.putBack(mail)
    this.#deps.active.note(this.name)
    this.#pump()
  }

  /** Aborts turns whose code may still be running: it keeps the old instance, and the worker gets a new one. */
  abort(turns: readonly Turn[], error: unknown): void {
    if (!turns.some(({ kind }) => kind === 'event')) {
      this.#replaceInstance(turns, error)
      return
    }
    // The instance stays, because other events are running in it. The code of these events continues, too.
    for (const turn of turns) this.#finish(turn, undefined, error)
    this.#pump()
  }

  #replaceInstance(turns: readonly Turn[], error: unknown): void {
    this.#events?.replaceScheduler()
    this.instance.replace()
    for (const turn of turns) {
      turn.isAborted = true
      this.#finish(turn, undefined, error)
    }
    this.#pump()
  }

  /** Fails turns and mail that have exceeded their time limit. */
  expire(): void {
    const limitMs = this.config.requestTimeoutMs
    const nowMs = this.#deps.clock.nowMs()
    const limit = turnLimitText(limitMs)
    const beforeMs = nowMs - limitMs
    const overdue = this.running.all.filter(({ startedMs }) => startedMs < beforeMs)
    if (overdue.length > 0) {
      const what =
        overdue[0]!.kind === 'event'
          ? 'an event of a worker took too long (requestTimeoutMs of its class)'
          : 'a turn took too long and was undone: the worker did not finish a request or event within requestTimeoutMs of its class'
      this.#deps.log.warn({ worker: this.name, limitMs }, what)
      for (const turn of overdue) turn.hasTimedOut = true
      this.abort(overdue, turnTimeout(`a turn of ${this.name} took over ${limit}`))
    }
    this.commits.expire(beforeMs - limitMs)
    // What was sent just before the outage was noticed has counted against the clients.
    if (this.commits.isHeldUp) for (const session of this.sessions.values()) session.checkBehind()
    // Mail that waits for a move continues on the new host, even if `start` takes all of its time there.
    if (this.isPaused || this.frozen || this.commits.isStale || this.#thawedMs > beforeMs) return
    for (const mail of this.mailbox.takeOlder(beforeMs)) {
      mail.fail(
        turnTimeout(`the request waited over ${limit} in the queue of the worker ${this.name}`),
      )
    }
  }

  /** Runs waiting mail until the queue is empty, a turn blocks it, or the time slice ends. */
  #pump(): void {
    if (this.#events) {
      this.#events.pump()
      return
    }
    if (this.#isScheduled || this.mailbox.size === 0) return
    const { clock, work } = this.#deps
    let nowMs = clock.nowMs()
    const untilMs = Math.min(nowMs + SLICE_MS, work.round.endMs(clock, nowMs))
    const { readsMax } = this.config
    while (!this.isPaused && !this.commits.dropped && this.sessions.slow.clients.size === 0) {
      if (this.running.exclusive) return
      const mail = this.mailbox.next(this.frozen)
      if (!mail) return
      const { exclusive, concurrent } = this.running
      const isRead = readsMax > 1 && mail.isRead === true && this.instance.mayShareReads
      // Up to `readsMax` reads run at the same time. All other turns run alone.
      if (exclusive || (concurrent.length > 0 && !(isRead && concurrent.length < readsMax))) return
      if (nowMs > untilMs) {
        this.#isScheduled = true
        work.round.later(mail.arrivedMs, () => {
          this.#isScheduled = false
          this.#pump()
        })
        return
      }
      this.mailbox.take(mail)
      if (mail.abandoned || mail.defer?.()) continue
      this.#run(mail, isRead ? 'read' : 'exclusive')
      nowMs = clock.nowMs()
    }
  }

  #run(mail: Mail, kind: TurnKind = 'exclusive'): void {
    const turn = new Turn(mail, this.name, this.#deps.clock.nowMs(), kind)
    if (kind === 'exclusive') this.running.exclusive = turn
    else this.running.concurrent.push(turn)
    if (kind === 'event') turn.seq = this.commits.seq
    this.meter.begins(turn.startedMs)
    if (this.#deps.work.sampler.isDue()) turn.sample = this.#sample(turn)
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

  /** A turn counts with its wait, as it does for its client. */
  #sample({ startedMs, mail }: Turn): Sample | undefined {
    if (this.meter.hasBroughtTrouble && startedMs - this.meter.openedMs < BROUGHT_MS)
      return undefined
    const { sampler } = this.#deps.work
    const [unit, warmMs] = [hashText(this.id.key), this.meter.openedMs + COLD_MS]
    const isIncidental = mail.kind === undefined || mail.kind === 'session'
    if (startedMs < warmMs) {
      // A node that has just joined has only new workers, which may fail more often than the others.
      const isNew = this.epoch === 1 && !this.meter.hasWoken
      const kind = `${FIRST_TURNS} ${isNew ? '' : 'after a sleep or move '}of ${this.id.class}`
      return sampler.begin({ kind, unit, isUntimed: true, isIncidental }, startedMs)
    }
    const sinceMs = Math.min(startedMs, Math.max(mail.arrivedMs, warmMs, this.#thawedMs))
    return sampler.begin({ kind: `turns of ${this.id.class}`, unit, isIncidental }, sinceMs)
  }

  /** An asynchronous turn has ended. Does nothing if the turn was aborted before. */
  #asyncEnded(turn: Turn, value: unknown, thrown: unknown): void {
    if (turn.isDetached) this.#finishDetached(turn, value, thrown)
    if (!this.running.has(turn)) return
    if (turn.kind !== 'exclusive') this.#noteIfLong(turn)
    this.#finish(turn, value, thrown)
    this.#pump()
  }

  #noteIfLong(turn: Turn): void {
    const nowMs = this.#deps.clock.nowMs()
    if (nowMs - turn.startedMs < LONG_EVENT_MS || this.mayDetach(turn)) return
    this.#longEvents ??= new LongEvents()
    this.#longEvents.ended(turn.startedMs, nowMs)
  }

  /** The worker has left, and the old copy of its application serves the request. False: it cannot. */
  runDetached(mail: Mail): boolean {
    const turn = new Turn(mail, this.name, this.#deps.clock.nowMs(), 'event')
    if (!this.mayDetach(turn) || !this.instance.isStarted) return false
    turn.seq = this.seq
    const run = async (): Promise<unknown> => currentTurn.run(turn, this.instance.run, turn)
    run().then(
      (value) => this.#finishDetached(turn, value, undefined),
      (error) => this.#finishDetached(turn, undefined, error ?? new Error(messageOf(error))),
    )
    return true
  }

  #finishDetached(turn: Turn, value: unknown, thrown: unknown): void {
    const { mail } = turn
    const failed = thrown ?? mail.fault?.(value)
    if (failed === undefined) mail.succeed(value)
    else mail.fail(this.instance.failure(failed, mail))
    turn.close(turn.seq)
  }

  /** Returns the error for which the turn failed. */
  #finish(turn: Turn, value: unknown, thrown: unknown): AriesError | undefined {
    const { mail, kind } = turn
    this.turnEndedMs = this.#deps.clock.nowMs()
    const target = kind === 'exclusive' && this.mailbox.size > 0 ? mail.latencyTarget : undefined
    if (target !== undefined) {
      this.blockingMs ??= new Map()
      const ms = this.turnEndedMs - turn.startedMs
      this.blockingMs.set(target, (this.blockingMs.get(target) ?? 0) + ms)
    }
    // The turn has seen changes that were withdrawn while it ran.
    const { isStale } = this.commits
    const failed = isStale ? this.commits.writeError() : (thrown ?? mail.fault?.(value))
    const error = failed === undefined ? undefined : this.instance.failure(failed, mail)
    // A front counts such a status, too, but it does not see the requests of tasks and other workers.
    const hasFailed = error !== undefined || (mail.statusOf?.(value) ?? 0) >= 500
    turn.sample?.end(this.turnEndedMs, hasFailed)
    if (!turn.starts) this.meter.onTurnEnded(hasFailed)
    const { concurrent } = this.running
    if (kind === 'read' || kind === 'event') concurrent.splice(concurrent.indexOf(turn), 1)
    if (kind === 'event') {
      this.#count(turn, value, error)
      return this.#events!.endEvent(turn, value, error)
    }
    let finished: FinishedTurn
    if (kind === 'read')
      finished = this.instance.endRead(turn, value, error, concurrent.length === 0)
    else {
      this.running.exclusive = undefined
      finished = this.instance.end(turn, value, error)
    }
    this.#count(turn, value, finished.error)
    if (turn.starts) this.#startNeedsStore = finished.error?.code === 'ARIES_E_STORE'
    if (turn.deletes) turn.outputs.push(this.#resetAfterDelete())
    if (turn.deletes || mail.whenFrozen === 'runs') {
      this.frozen = this.instance.state.sections.has(FROZEN_SECTION)
    }
    turn.close(this.commits.seq)
    this.commits.releaseWhenDurable(finished)
    if (turn.changedInternalSections) {
      this.#alarm.arm()
      this.#deps.onHiddenChange?.(this)
    }
    if (mail.whenFrozen === 'runs') this.#onFrozenOrThawed()
    if (turn.deletes && this.onLost) {
      // A move that has begun would bring the deleted state to its target.
      this.onLost('the worker was deleted')
      if (this.isPaused) this.resume()
    }
    if (this.state.isBehind) this.#catchUpLater()
    if (isStale) this.commits.reloadIfDue()
    if (this.#onQuiet) this.#checkQuiet()
    return finished.error
  }

  #catchUpLater(): void {
    this.#catchUpTimer ??= this.#deps.clock.after(CATCH_UP_MS, () => {
      this.#catchUpTimer = undefined
      if (this.state.isBehind && !this.dropped) this.offer(this.#catchUpMail(), true)
    })
  }

  /** A turn that saves all changes in place. */
  #catchUpMail(): Mail {
    const run = (): void => this.state.compareAllNext()
    return new InternalMail(this.#deps.clock.nowMs(), { whenFrozen: 'waits', run })
  }

  #count({ mail, startedMs }: Turn, value: unknown, error: AriesError | undefined): void {
    const { counts } = this.#deps.work
    if (!error && !(counts.isObserved && mail.kind)) return
    const status = error ? undefined : mail.statusOf?.(value)
    const ms = this.turnEndedMs - startedMs
    counts.add({
      name: this.id.class,
      kind: mail.kind ?? 'other',
      worker: this.name,
      method: mail.calls,
      ms,
      error: error && mail.abandoned && isAbort(error) ? undefined : error,
      status,
      work: mail,
    })
  }

  /** The body of a response has failed after its turn. */
  countBrokenBody(kind: EventKind, error: AriesError): void {
    const { id, name } = this
    this.#deps.work.counts.add({ name: id.class, kind, worker: name, ms: 0, error, phase: 'body' })
  }

  #onFrozenOrThawed(): void {
    this.#thawedMs = this.#deps.clock.nowMs()
    if (!this.frozen) return
    const refused = this.mailbox.takeMatching(({ whenFrozen }) => whenFrozen === undefined)
    for (const mail of refused) mail.fail(this.#frozenError())
  }

  #frozenError(): AriesError {
    return new AriesError(
      'ARIES_E_FROZEN',
      `the worker ${this.name} is frozen; \`aries thaw\` lets it serve again`,
    )
  }

  // Outages of the store.

  readonly #onStoreBack = (): void => {
    if (this.dropped) return
    const { committer } = this.#deps
    // The next outage has begun.
    if (committer.isSilent) committer.whenBack.add(this.#onStoreBack)
    this.putBack([])
  }

  /** The instance stays, as after any turn that is undone. A running turn fails when it ends. */
  #onWithdrawn(keptSeq: number, error: AriesError, turns: readonly FinishedTurn[]): FinishedTurn[] {
    this.#deps.log.warn(
      { worker: this.name },
      'the store did not accept a commit in time, so the unsent writes of the worker were undone, and their requests fail; no acknowledged write was undone; check the store and the network to it',
    )
    if (this.#events || this.#mayHaveTold(turns)) {
      for (const mail of this.mailbox.takeMatching((one) => one instanceof OutboundMessagesMail))
        mail.fail(error)
    } else this.#repeatMessagesOfTimers(turns)
    if (this.#events) return this.#restart(keptSeq, error)
    // Before those of the earlier turns, because each goes back to what was before it.
    for (const output of this.running.exclusive?.outputs.splice(0).reverse() ?? []) output.undo()
    return []
  }

  /** Whether what was sent outside of turns since the first of these may show their changes. */
  #mayHaveTold(turns: readonly FinishedTurn[]): boolean {
    const hasRead = this.state.idleReads !== turns[0]?.turn.idleReads
    return hasRead || turns.some(({ turn }) => turn.deletes || turn.hasBackgroundWork)
  }

  /** No handler would send them again, and their clients would not notice the gap. */
  #repeatMessagesOfTimers(turns: readonly FinishedTurn[]): void {
    const again = new OutboundMessagesMail(this.#deps.clock.nowMs())
    for (const { mail, outputs } of turns) {
      if (mail instanceof OutboundMessagesMail) for (const output of outputs) again.repeat(output)
    }
    this.mailbox.release()
    this.mailbox.putBack([again])
  }

  /** An interleaving worker gets a new instance, as after any step that is undone. The old one is stopped. */
  #restart(keptSeq: number, error: AriesError): FinishedTurn[] {
    const running = this.running.abortAll().map((turn): FinishedTurn => {
      const isInDoubt = turn.kind === 'event' && turn.seq < keptSeq
      const own = isInDoubt ? afterChanges(error, this.name) : error
      const finished = { turn, mail: turn.mail, value: undefined, error: own, ownSeq: 0 }
      return { ...finished, outputs: turn.outputs }
    })
    this.#events?.replaceScheduler()
    const stop = this.instance.restart()
    if (!this.stopped) void stop('closed')
    this.streams.abandon()
    queueMicrotask(() => {
      for (const session of this.sessions.values()) {
        // Their listeners were in the old instance.
        if (session.staysAwake && session.accepted)
          this.sessions.close(session, 1012, 'the worker is restarted')
      }
      this.#pump()
    })
    return running
  }

  /** Replaces the stale state by that of the store, which must stand at `seq`. */
  async #reload(seq: number): Promise<void> {
    const hasTurn = !this.#events && this.running.size > 0
    if (this.#isReloading || hasTurn) return
    this.#isReloading = true
    const loaded = await this.#deps.committer.read(
      this.id,
      (store) => readState(store, this.id, () => this.instance.newSections()),
      () => this.dropped,
    )
    this.#isReloading = false
    if (this.dropped || loaded?.epoch !== this.epoch || loaded.seq !== seq) {
      closeSections(loaded?.sections)
      this.drop('store')
      return
    }
    this.#events?.replaceScheduler()
    this.instance.reload(loaded.sections, loaded.version)
    this.commits.reloaded(loaded.version)
    this.frozen = this.state.sections.has(FROZEN_SECTION)
    this.#onFrozenOrThawed()
    this.#alarm.arm()
    this.#deps.onHiddenChange?.(this)
    if (this.onLost) {
      // A move that has begun would bring the stale state to its target.
      this.onLost('the worker has started again during its move, so the move is aborted')
      if (this.isPaused) this.resume()
    }
    for (const session of this.sessions.values()) session.checkBehind()
    // If the next outage has begun, later messages of timers would pass those that have waited.
    this.mailbox.release()
    // This turn calls `start` of a new instance, which may set timers.
    if (!this.isVacant) this.offer(new InternalMail(this.#deps.clock.nowMs()), true)
    this.putBack([])
  }

  // What the worker is and does now.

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

  /** Whether it is of `workerFromNode`. */
  get isApplication(): boolean {
    return applicationOf(this.#deps.workerClass) !== undefined
  }

  /** Whether the next copy of its application waits for the end of this process. */
  get stopsFirst(): boolean {
    return this.config.lifecycle === 'stop-first' && this.isApplication
  }

  /** The running events that a move has to wait for. */
  get bindingEvents(): readonly Turn[] {
    return this.running.concurrent.filter((turn) => !this.mayDetach(turn))
  }

  /** Whether long events keep following each other, so that only a pause ends them. */
  get isPolled(): boolean {
    const oldest = this.#longEvents && this.bindingEvents[0]
    if (!oldest) return false
    return this.#longEvents!.isSuccessor(oldest.startedMs, this.#deps.clock.nowMs())
  }

  /** An application uses no state of its worker, except for the reply to an `Idempotency-Key`. */
  mayDetach({ mail }: Turn): boolean {
    return mail.kind === 'request' && !mail.keyed && this.isApplication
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
    const isBusy = hasWork || this.background.size > 0 || this.state.isBehind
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
    // Its application could wake on another node while the old copy still saves.
    return this.stopsFirst ? 0 : this.config.sleepAfterMs
  }

  configure(config: ClassConfig): void {
    this.config = config
    this.mailbox.sizeMax = config.queueMax
    this.#schedules = schedulesFor(config, this.id.key)
    this.#alarm.arm()
  }

  /** Resolves when all changes before the running turn are durable. Rejects if they will not be committed. */
  durable(): Promise<void> | undefined {
    const { step, scheduler } = this.#events ?? {}
    // During a transaction the step does not end, so waiting for it would be a deadlock.
    return (scheduler?.transactions === 0 && step?.durable()) || this.commits.durable()
  }

  /** Code of an interleaving worker awaits this after each response from outside, until it may continue. */
  get untilResumed(): (() => Promise<void>) | undefined {
    const { scheduler } = this.#events ?? {}
    return scheduler && (() => new Promise((resolve) => scheduler.goOn(resolve)))
  }

  // Pausing, leaving and ending.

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
    this.#detachRequests()
    this.pause(() => {
      // The next host cannot run this mail.
      for (const mail of this.mailbox.takeMatching((one) => one instanceof OutboundMessagesMail))
        this.#run(mail)
      if (this.state.isBehind && !this.dropped) this.#run(this.#catchUpMail())
      // No code of a frozen worker runs.
      if (!this.instance.hasStop || this.frozen || this.dropped) {
        this.pause(onQuiet)
        return
      }
      const { clock } = this.#deps
      const mail = new InternalMail(clock.nowMs(), { run: (instance) => instance.stop?.(reason) })
      const timer = clock.after(limitMs, () => {
        const overdue = this.running.all.filter((turn) => turn.mail === mail)
        const words = `\`stop\` took over ${limitMs} ms (its share of move.turnBudgetMs)`
        if (overdue.length > 0)
          this.abort(overdue, limitError('move.turnBudgetMs', 'ARIES_E_TIMEOUT', words))
      })
      this.stopped = true
      this.state.compareAllNext()
      this.#onQuiet = () => {
        timer.cancel()
        onQuiet()
      }
      this.#run(mail)
    })
  }

  #detachRequests(): void {
    const { concurrent } = this.running
    for (const turn of concurrent.filter((each) => this.mayDetach(each))) {
      concurrent.splice(concurrent.indexOf(turn), 1)
      turn.sample?.discard()
      turn.isDetached = true
    }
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
      this.abort(
        this.running.all,
        timeout(`the move of ${this.name} was aborted, so the worker stays on this node`),
      )
    } else this.#pump()
  }

  /** The worker is no longer here. Returns the waiting mail. `commandMs`: it has moved, for a command that began then. */
  retire(commandMs?: number): Mail[] {
    this.commits.retire()
    this.#deps.committer.whenBack.delete(this.#onStoreBack)
    this.#alarm.stop()
    this.#catchUpTimer?.cancel()
    if (commandMs === undefined) this.streams.abandon()
    else this.streams.leave(commandMs)
    this.#endCode(commandMs !== undefined)
    this.instance.retire()
    return this.mailbox.takeAll()
  }

  /** Discards the timers and waiting code of an interleaving worker, unless they still write responses. */
  #endCode(hasMoved: boolean): void {
    const scheduler = this.#events?.scheduler
    if (!scheduler) return
    scheduler.leave()
    // An application ends with its process.
    if (this.isApplication) return
    if (!hasMoved || !this.streams.hasResponse()) {
      scheduler.close()
      return
    }
    this.streams.onEmpty = () => scheduler.close()
    this.instance.onRefused = () => this.streams.cutOf(currentTurn.getStore())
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
    const error = new AriesError(
      'ARIES_E_NOT_OWNER',
      `the worker ${this.name} is not on this node any more`,
    )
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
  #resetAfterDelete(): Output {
    const stop = this.instance.restart()
    this.streams.abandon()
    const sessions = [...this.sessions.values()]
    const before = sessions.map(({ closing, isKnown }) => ({ closing, isKnown }))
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
      void stop('deleted')
      this.#deps.onDeleted(this)
    }
    const undo = (): void => {
      for (const [i, session] of sessions.entries()) {
        if (!session.left) Object.assign(session, before[i])
      }
      void stop('closed')
    }
    return { release, undo }
  }

  #checkQuiet(): void {
    if (!this.isPaused || this.running.size > 0 || this.commits.size > 0) return
    this.isQuiet = true
    const onQuiet = this.#onQuiet
    this.#onQuiet = undefined
    onQuiet?.()
  }
}
