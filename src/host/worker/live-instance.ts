/** The author's object of one open worker, with its state. Decides at the end of each turn whether it counts. */
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import type { ClassConfig } from '../../config/schema.ts'
import { CLOSE_WEB_SOCKETS } from '../../worker/application.ts'
import { CallError } from '../../worker/call-error.ts'
import type { Savepoint } from '../../worker/event-order.ts'
import { END_WAITS } from '../../worker/event-order.ts'
import { type Changes, NO_CHANGE, type ReplacedEntries, SectionState } from '../../worker/state.ts'
import type {
  StopReason,
  Worker,
  WorkerClass,
  WorkerContext,
  WorkerLife,
} from '../../worker/worker.ts'
import { messageOf } from '../authors/author-errors.ts'
import { keepDueAlarms } from './alarms/alarm-book.ts'
import { alarmSetting } from './alarms/alarm-clock.ts'
import { deleteWorker } from './alarms/schedules.ts'
import { isOutdated, migrate } from './migrate.ts'
import { clientMethodsOf } from './sessions/client-calls.ts'
import type { SessionLog } from './sessions/session-log.ts'
import type { DatabaseOpener, WorkerDatabase } from './sql/worker-database.ts'
import { isRecording, recordRunning } from './turns/flight-recorder.ts'
import type { RunningEvents } from './turns/interleaving.ts'
import { OutboundMessagesMail } from './turns/internal-mail.ts'
import type { Mail } from './turns/mailbox.ts'
import { Replies } from './turns/replies.ts'
import {
  currentTurn,
  EXPLAINED_IN_LOG,
  GivenUp,
  isPromise,
  NOT_THE_WORKERS,
  type Output,
  runOutsideTurns,
  type Turn,
  timeout,
} from './turns/turn.ts'
import type { FinishedTurn, TurnCommits } from './turns/turn-commits.ts'

interface LiveInstanceDeps {
  readonly workerClass: WorkerClass
  readonly clock: Clock
  readonly log: Logger
  readonly commits: TurnCommits
  /** Undefined: the sessions of the class are not durable. */
  readonly sessionLog: SessionLog | undefined
  /** Only for a class with a `schema`. */
  readonly openDatabase?: DatabaseOpener | undefined
}

interface LiveInstanceInit {
  readonly name: string
  readonly context: Omit<WorkerContext, 'state' | 'alarm' | 'life'>
  readonly waitUntil: WorkerLife['waitUntil']
  /** Only for an interleaving worker. */
  readonly events: RunningEvents | undefined
  readonly config: () => ClassConfig
}

export class LiveInstance {
  /** A new object after a turn was given up. */
  state: SectionState
  /** Replies by `Idempotency-Key`. A new object after a turn was given up. */
  replies: Replies
  /** Called when code of an interleaving worker asks for the state while it may not. */
  onRefused: (() => void) | undefined
  readonly #deps: LiveInstanceDeps
  readonly #init: LiveInstanceInit
  #database: WorkerDatabase | undefined
  /** Created by the first turn that needs it. If the constructor throws, only that turn fails. */
  #worker: Worker | undefined
  #started = false
  /** The version of the state while `migrate` still has to run. */
  #outdatedVersion: number | undefined

  /** `version`: that of the class that wrote the sections. 0: nothing was written yet. */
  constructor(
    deps: LiveInstanceDeps,
    init: LiveInstanceInit,
    sections: Iterable<readonly [string, Uint8Array]>,
    version: number,
  ) {
    this.#deps = deps
    this.#init = init
    this.state = this.#stateOf(sections)
    this.replies = new Replies(this.state, deps.workerClass.idempotency)
    this.#database = this.#openDatabase()
    this.#outdatedVersion = isOutdated(version, deps.workerClass) ? version : undefined
  }

  /** Whether the class has handlers for such sessions. */
  accepts(sessions: 'webSocket' | 'tcp'): boolean {
    try {
      this.#worker ??= runOutsideTurns(this.#init.name, () => this.#create())
      const { webSocketOpen, webSocketMessage, tcpOpen, tcpData } = this.#worker
      if (sessions === 'tcp') return (tcpOpen ?? tcpData) !== undefined
      return (webSocketOpen ?? webSocketMessage ?? clientMethodsOf(this.#worker)) !== undefined
    } catch {
      // The next turn reports the error of the constructor.
      return true
    }
  }

  /** Whether the worker has a `stop` method that must be called before it is released. */
  get hasStop(): boolean {
    return this.#started && this.#worker?.stop !== undefined
  }

  endWaits(): void {
    const worker = this.#worker as { [END_WAITS]?: () => void } | undefined
    runOutsideTurns(this.#init.name, () => worker?.[END_WAITS]?.())
  }

  /** See `CLOSE_WEB_SOCKETS`. */
  async closeWebSockets(): Promise<void> {
    const worker = this.#worker as { [CLOSE_WEB_SOCKETS]?: () => Promise<void> } | undefined
    await runOutsideTurns(this.#init.name, () => worker?.[CLOSE_WEB_SOCKETS]?.())
  }

  /** Whether a turn has needed the author's object. */
  get isCreated(): boolean {
    return this.#worker !== undefined
  }

  get isStarted(): boolean {
    return this.#started
  }

  /** Whether the running turn or step may have changed something. */
  get isTouched(): boolean {
    return this.state.touched || this.#database?.isTouched === true
  }

  /** Whether reads may run concurrently. `start` and the first statement may change something. */
  get mayShareReads(): boolean {
    return this.#started && this.#database?.isReady !== false
  }

  /** When `erase` is due, by the wall clock. Undefined: there is nothing to erase. */
  get eraseMs(): number | undefined {
    const forReplies = this.replies.eraseMs
    const inMs = this.#database?.eraseInMs
    if (inMs === undefined) return forReplies
    // A tiny rest would vanish in the sum, and the turn would come too early, again and again.
    return Math.min(
      this.#deps.clock.wallMs() + Math.ceil(inMs),
      forReplies ?? Number.POSITIVE_INFINITY,
    )
  }

  /** Erases expired replies and deleted rows from the state, within a turn. */
  erase(): void {
    this.replies.erase(this.#deps.clock.wallMs())
    this.#database?.erase()
  }

  /** Runs a turn: calls the author's code, with `migrate` and `start` first if they are due. */
  readonly run = (turn: Turn, isPrepared = false): unknown => {
    if (isRecording) recordRunning()
    const { mail } = turn
    if (turn.kind === 'event') return mail.run(this.#worker as Worker)
    const preparing =
      isPrepared || mail.whenFrozen === 'runs' ? undefined : this.#database?.prepare()
    if (preparing) {
      return preparing.then(() => {
        throwIfAborted(turn)
        return this.run(turn, true)
      })
    }
    if (turn.kind === 'read') this.state.beginRead()
    else this.state.beginTurn()
    // Such mail does not use the instance, whose constructor may throw.
    if (mail.whenFrozen === 'runs' || (!this.#started && mail.isAnswered))
      return mail.run(this.#worker as Worker)
    this.#worker ??= this.#create()
    if (this.#started) return mail.run(this.#worker)
    if (this.#outdatedVersion === undefined) return this.#startThenRun(turn)
    turn.migrates = true
    const migrating = migrate(
      this.state,
      this.#outdatedVersion,
      this.#deps.workerClass,
      this.#database,
    )
    return isPromise(migrating)
      ? migrating.then(() => this.#startThenRun(turn))
      : this.#startThenRun(turn)
  }

  /** Submits the changes of an exclusive turn or a step, or undoes them if it does not count. */
  end(turn: Turn, value: unknown, failure: AriesError | undefined): FinishedTurn {
    const { mail, outputs } = turn
    const { commits, sessionLog } = this.#deps
    let error = failure
    let ownSeq = 0
    // Code of an earlier turn may have sent the mail. That code can change nothing.
    const acceptLog =
      error || !sessionLog
        ? undefined
        : currentTurn.run(turn, () => sessionLog.write(turn, this.state))
    // No later turn of a frozen worker would compare the rest.
    if (mail.whenFrozen === 'runs') this.state.compareAllNext()
    // The messages of a timer do not wait for a commit of what the timer has changed.
    if (!error && !(turn.mail instanceof OutboundMessagesMail)) this.state.keepChanges(mail.isRead)
    const touched = this.isTouched || turn.migrates
    // Nothing changed, and the node is known to own the worker. So no commit is needed.
    const fresh = !touched && commits.fresh
    const isStep = turn.kind === 'step'
    // A step cannot be undone because of the store, since other events have already read its changes.
    // Nor can the messages of a timer: nobody would send them again, and their clients would not notice the gap.
    if (!error && !fresh && !isStep && !(turn.mail instanceof OutboundMessagesMail))
      error = commits.storeError(touched)
    if (!error) {
      try {
        // Freezing has no size limit, so it works with a full state. Interleaving workers check each value.
        const { stateBytesMax } = this.#init.config()
        const bytesMax = mail.whenFrozen === 'runs' || isStep ? undefined : stateBytesMax
        const replaced = (touched || turn.starts) && !this.#init.events ? [] : undefined
        const changes = this.#acceptChanges(turn, bytesMax, replaced)
        if (replaced) outputs.push(this.#undoOf(turn, replaced))
        if (turn.migrates) this.#outdatedVersion = undefined
        const isDeleted = changes.reserved === 'deleted'
        // A new worker is of the current version.
        ownSeq = commits.submit(changes, turn.migrates || isDeleted, fresh)
        turn.deletes = isDeleted
        turn.idleReads = this.state.idleReads
        turn.changedInternalSections = changes.reserved !== undefined
        acceptLog?.()
      } catch (unencodable) {
        error = this.failure(unencodable, mail)
      }
    }
    if (error) this.#undo(turn)
    return { turn, mail, outputs, value, error, ownSeq }
  }

  #acceptChanges(turn: Turn, bytesMax?: number, replaced?: ReplacedEntries): Changes {
    const database = this.#database
    // Code of an earlier turn may have sent the mail. That code can change nothing.
    if (database?.isTouched) currentTurn.run(turn, () => database.commit())
    const changes = this.state.endTurn(bytesMax, replaced)
    database?.accepted()
    return changes
  }

  /** If the turn is withdrawn, timers must not read its entries until the state comes from the store. */
  #undoOf({ starts }: Turn, replaced: ReplacedEntries): Output {
    const { state } = this
    const undo = (): void => {
      state.restore(replaced)
      if (starts) this.#started = false
    }
    return { release: nothing, undo }
  }

  #undo(turn: Turn): void {
    this.#database?.rollBack()
    this.state.rollBack()
    turn.undo()
    if (turn.starts) this.#started = false
  }

  /** Only for an interleaving worker. */
  savepoint(): Savepoint {
    const state = this.state.savepoint()
    const database = this.#database?.savepoint()
    return {
      undo: () => {
        database?.undo()
        state.undo()
      },
      keep: () => {
        state.keep()
        database?.keep()
      },
    }
  }

  /** Ends a read. `last`: no other read is running. */
  endRead(
    turn: Turn,
    value: unknown,
    failure: AriesError | undefined,
    last: boolean,
  ): FinishedTurn {
    const { mail, outputs } = turn
    const { commits } = this.#deps
    let error = failure
    try {
      if (last) this.#database?.endStatements()
      this.state.endRead(failure !== undefined, last)
    } catch (changed) {
      error = this.failure(changed, mail)
    }
    const { fresh } = commits
    if (!error && !fresh) error = commits.storeError(false)
    if (!error) commits.submit(NO_CHANGE, false, fresh)
    return { turn, mail, outputs, value, error, ownSeq: 0 }
  }

  /** Replaces the worker object, because its code may still be running. Undoes its turn. */
  replace(sections: Iterable<readonly [string, Uint8Array]> = this.state.sections): void {
    this.state.rollBack()
    this.#database?.close()
    const { source } = this.state
    this.state = this.#stateOf(sections)
    // The worker was deleted or reloaded.
    if (this.state.source !== source) source?.close()
    this.replies = new Replies(this.state, this.#deps.workerClass.idempotency)
    this.#database = this.#openDatabase()
    this.#worker = undefined
    this.#started = false
  }

  /** The worker was deleted, or steps of it are withdrawn. Returns what calls `stop` of the old instance. */
  restart(): (reason: StopReason) => Promise<void> {
    const worker = this.#started ? this.#worker : undefined
    const { state } = this
    this.replace()
    this.#outdatedVersion = undefined
    return (reason) => {
      // `stop` may save something before it clears its timers. That goes nowhere, but must not throw.
      if (reason === 'closed') state.beginTurn()
      return this.#stop(worker, reason)
    }
  }

  /** What receives a large state from the store. */
  newSections(): Map<string, Uint8Array> {
    return this.#database?.newSections() ?? new Map()
  }

  /** Gives the instance this state, between turns. `version`: see the constructor. */
  reload(sections: Iterable<readonly [string, Uint8Array]>, version: number): void {
    if (this.#started) {
      const { state } = this
      const { source } = state
      this.#database?.forget()
      state.reset(sections)
      source?.close()
      this.replies = new Replies(state, this.#deps.workerClass.idempotency)
    } else this.replace(sections)
    this.#outdatedVersion = isOutdated(version, this.#deps.workerClass) ? version : undefined
  }

  retire(): void {
    this.#database?.close()
    this.state.source?.close()
  }

  /** Calls the worker's `stop` outside any turn, after it has left this host. */
  async stop(reason: StopReason): Promise<void> {
    if (this.#started) await this.#stop(this.#worker, reason)
  }

  async #stop(worker: Worker | undefined, reason: StopReason): Promise<void> {
    try {
      await runOutsideTurns(this.#init.name, () => worker?.stop?.(reason))
    } catch (error) {
      this.#deps.log.warn(
        { err: error, worker: this.#init.name },
        'the `stop` method of a worker threw an error',
      )
    }
  }

  /** The error that the sender of the mail gets for an error thrown by the author's code. */
  failure(cause: unknown, { requestId }: Mail): AriesError {
    if (cause instanceof GivenUp) return cause
    const isCall = cause instanceof CallError
    const isOurs = cause instanceof AriesError && !isCall && NOT_THE_WORKERS.has(cause.code)
    if (isOurs && !EXPLAINED_IN_LOG.has(cause.code)) return cause
    this.#deps.log.warn({ err: cause, worker: this.#init.name, requestId }, 'worker threw')
    const code = isOurs ? cause.code : 'ARIES_E_WORKER_FAILED'
    return new AriesError(code, `${this.#init.name}: ${messageOf(cause)}`, { cause })
  }

  #stateOf(sections: Iterable<readonly [string, Uint8Array]>): SectionState {
    const { name: worker, events, config } = this.#init
    if (events) {
      const begin = (): void => {
        if (!events.ensureStep()) this.onRefused?.()
      }
      const bytesMax = (): number => config().stateBytesMax
      return new SectionState(sections, undefined, { begin, bytesMax })
    }
    // Whether the running code belongs to an earlier turn of the worker: its changes would become part of the present
    // one. Code of other workers can only be here by a callback of a connection that they share.
    const isOfEndedTurn = (): boolean => {
      const from = currentTurn.getStore()
      return from?.isOver === true && from.worker === worker
    }
    return new SectionState(sections, isOfEndedTurn)
  }

  #openDatabase(): WorkerDatabase | undefined {
    const { openDatabase, workerClass } = this.#deps
    return openDatabase?.(this.state, workerClass, () => this.#init.config().sqlBytesMax)
  }

  #create(): Worker {
    const { state } = this
    const { context, waitUntil, events } = this.#init
    const life = { waitUntil, delete: () => deleteWorker(state), order: events?.scheduler }
    const alarm = alarmSetting(state, this.#deps.clock)
    const sql = this.#database && { sql: this.#database.sql }
    return new this.#deps.workerClass({ ...context, ...sql, state, alarm, life })
  }

  #startThenRun(turn: Turn): unknown {
    throwIfAborted(turn)
    this.#worker ??= this.#create()
    const worker = this.#worker
    turn.starts = true
    const run = (): unknown => {
      if (this.#worker === worker) this.#started = true
      keepDueAlarms(this.state, this.#deps.clock.wallMs())
      return turn.mail.run(worker)
    }
    const starting = worker.start?.()
    if (!isPromise(starting)) return run()
    return starting.then(() => {
      throwIfAborted(turn)
      return run()
    })
  }
}

function nothing(): void {}

/** Throws if the turn was given up while it waited: the instance and its state belong to other turns now. */
function throwIfAborted({ isAborted, worker }: Turn): void {
  if (isAborted)
    throw timeout(
      `a turn of ${worker} was aborted during an \`await\`, so its code can no longer use the worker`,
    )
}
