import { AriesError, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Clock } from '../../base/world.ts'
import { rescheduled } from '../../config/classes.ts'
import { WAKE_AHEAD_MS } from '../../store/released.ts'
import type { Release, Store } from '../../store/store.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import type { StandbyState } from '../moves/protocol/standby.ts'
import { hasLeftovers, leftoversMail } from './alarms/leftovers.ts'
import type { ClassLoader } from './class-loader.ts'
import { earlySleepers } from './early-sleep.ts'
import { Erasures } from './erasures.ts'
import { fallAsleep, startMail } from './lifecycle-mail.ts'
import { checkClassVersion } from './migrate.ts'
import { tryMigration } from './migrate-copy.ts'
import { type LoadedState, OpenWorker, type OpenWorkerDeps } from './open-worker.ts'
import { type Sleeper, Sleepers, SleepWatch, sleeperOf, stateOf } from './sleepers.ts'
import { type LastTurn, StateReader } from './state-reader.ts'
import { ActiveWorkers, HostWork } from './turns/meter.ts'

/** How long the new owner of a worker is remembered: longer than fronts cache an owner. */
const REMEMBERED_MS = 60_000
const REMEMBERED_MAX = 10_000

/** Remembers where workers moved from here, so that late requests reach them. */
class DepartedWorkers {
  readonly #clock: Clock
  /** Ordered by time, oldest first. */
  readonly #entries = new Map<string, { owner: OwnerAddress; untilMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  set(name: string, owner: OwnerAddress): void {
    this.#entries.delete(name)
    this.#entries.set(name, { owner, untilMs: this.#clock.nowMs() + REMEMBERED_MS })
    for (const [oldest, { untilMs }] of this.#entries) {
      if (this.#entries.size <= REMEMBERED_MAX && untilMs > this.#clock.nowMs()) break
      this.#entries.delete(oldest)
    }
  }

  get(name: string): OwnerAddress | undefined {
    const entry = this.#entries.get(name)
    return entry && entry.untilMs > this.#clock.nowMs() ? entry.owner : undefined
  }

  delete(name: string): void {
    this.#entries.delete(name)
  }
}

/** Deletes what the store still has of a deleted worker, unless a new one has begun. */
function endIfDeleted(worker: OpenWorker): void {
  if (!worker.dropped && worker.isDeleted) worker.end()
}

/** Interval between attempts to wake a worker for its alarm. */
const RING_RETRY_MS = 5_000

/** Workers that fall asleep early in one go, so that requests do not wait for long. */
const EARLY_SLEEPERS_MAX = 2_000

/** Which sleepers a host forgets: at most `limit` of the oldest ones, until `keep` are left. */
export interface ForgetOrder {
  readonly keep: number
  readonly limit: number
  /** Names of workers that stay. */
  readonly except: readonly string[]
}

export type ForgottenSleeper = Pick<Release, 'id' | 'epoch' | 'wakeMs'>

interface WorkerTableDeps
  extends Pick<
    OpenWorkerDeps,
    | 'committer'
    | 'clock'
    | 'log'
    | 'call'
    | 'connect'
    | 'list'
    | 'onDropped'
    | 'onCut'
    | 'finishTime'
  > {
  readonly store: Store
  readonly classes: ClassLoader
  /** A sleeping worker turned out to belong to another host. */
  readonly onLost: (id: WorkerId) => void
  readonly onAdded: (worker: OpenWorker) => void
  readonly onAsleep: (worker: OpenWorker) => void
  /** A sleeping worker is no longer here. */
  readonly onForgotten: (name: string) => void
  readonly onRemoved: (worker: OpenWorker) => void
  /** The state after the last turn of a dead owner, if this host has a standby with it. */
  readonly standbyState: (name: string, from: LastTurn) => StandbyState | undefined
}

/** Starts the first turn of a worker. */
type Begin = (worker: OpenWorker) => void

/** The workers that are open in this host, awake or asleep, and the new owners of those that left. */
export class WorkerTable {
  /** By name. */
  readonly awake = new Map<string, OpenWorker>()
  readonly active = new ActiveWorkers()
  readonly work = new HostWork()
  /** See `Background`. */
  readonly afterTurns = new Set<Promise<void>>()
  readonly #deps: WorkerTableDeps
  readonly #init: { readonly node: string }
  readonly #opening = new Map<string, { epoch: number; done: Promise<void> }>()
  /** Workers that are about to be tested here, with callbacks for the result of `start`. */
  readonly #testStarts = new Map<string, (error?: AriesError) => void>()
  readonly #departedWorkers: DepartedWorkers
  readonly #sleepers: Sleepers
  readonly #watch: SleepWatch
  readonly #erasures: Erasures
  readonly #reader: StateReader
  #wakes = 0
  #fenced = false

  constructor(deps: WorkerTableDeps, init: { node: string }) {
    this.#deps = deps
    this.#init = init
    this.#reader = new StateReader(deps)
    this.#departedWorkers = new DepartedWorkers(deps.clock)
    this.#sleepers = new Sleepers(deps, { ring: (name) => void this.#ring(name) })
    this.#erasures = new Erasures({ clock: deps.clock, open: (name) => this.toMove(name) })
    this.#watch = new SleepWatch({
      clock: deps.clock,
      awake: (name) => this.awake.get(name),
      fallAsleep: (worker) => this.#fallAsleep(worker),
    })
  }

  /** Numbers of workers awake and asleep, and how often one was woken. */
  get counts(): { readonly awake: number; readonly asleep: number; readonly wakes: number } {
    return { awake: this.awake.size, asleep: this.#sleepers.size, wakes: this.#wakes }
  }

  /** Wakes the worker if it sleeps. Call `loadIfAsleep` first, because it may have to be loaded. */
  get(name: string): OpenWorker | undefined {
    const awake = this.awake.get(name)
    if (awake) return awake
    const woken = this.#wake(name)
    if (woken) this.#beginWoken(woken)
    return woken
  }

  readonly #beginWoken: Begin = (worker) => {
    this.#wakes++
    this.begin(worker)
  }

  /** Loads a sleeping worker that `get` cannot wake by itself. Undefined: there is nothing to load. */
  loadIfAsleep(name: string, begin = this.#beginWoken): Promise<void> | undefined {
    const sleeper = this.#sleepers.get(name)
    if (!sleeper) return undefined
    const id = parseWorkerId(name)
    if (sleeper.packed !== undefined && this.#deps.classes.loaded(id.class)) return undefined
    return this.#openOnce(id, sleeper.epoch, begin).catch((error: unknown) => {
      if (toAriesError(error).code !== 'ARIES_E_FENCED') throw error
      // Another host owns it.
      if (this.forgetSleeper(name)) this.#deps.onLost(id)
    })
  }

  /** Returns the worker for a move or an erasure. A sleeping worker gets no instance for that. */
  async toMove(name: string): Promise<OpenWorker | undefined> {
    await this.loadIfAsleep(name, () => undefined)
    return this.awake.get(name) ?? this.#wake(name)
  }

  has(name: string): boolean {
    return this.awake.has(name) || this.#sleepers.get(name) !== undefined
  }

  asleep(name: string): Sleeper | undefined {
    return this.#sleepers.get(name)
  }

  newOwnerOf(name: string): OwnerAddress | undefined {
    return this.#departedWorkers.get(name)
  }

  /** The worker is being claimed for this host. Its state is read in the meantime. */
  readAhead(id: WorkerId): void {
    this.#reader.readAhead(id)
  }

  /**
   * Opens a worker that the node owns under `epoch`, if it is not open. Throws `ARIES_E_FENCED` when the store has
   * another epoch, and `ARIES_E_CLASS_OLDER` when the state is newer than the class.
   */
  async open(id: WorkerId, epoch: number, from?: LastTurn, startsLazily = false): Promise<void> {
    const name = formatWorkerId(id)
    const existing = this.awake.get(name) ?? this.#sleepers.get(name)
    if (existing && existing.epoch >= epoch) return
    // `start` may block the process, so the node is informed first that the worker is open.
    const begin = (worker: OpenWorker): void => {
      setImmediate(() => {
        if (!worker.dropped && !startsLazily) this.begin(worker)
      })
    }
    return this.#openOnce(id, epoch, begin, from)
  }

  #openOnce(id: WorkerId, epoch: number, begin: Begin, from?: LastTurn): Promise<void> {
    const name = formatWorkerId(id)
    const opening = this.#opening.get(name)
    if (opening?.epoch === epoch) return opening.done
    const done = this.#load(id, epoch, begin, from).finally(() => this.#opening.delete(name))
    this.#opening.set(name, { epoch, done })
    return done
  }

  /** Adds a worker whose state is in memory. Call `begin` before any other mail can arrive. */
  add(id: WorkerId, workerClass: WorkerClass, state: LoadedState): OpenWorker {
    if (this.#fenced)
      throw new AriesError('ARIES_E_FENCED', 'this node has lost its lease in the store')
    const { committer, clock, log, call, connect, list, onDropped, onCut } = this.#deps
    const config = this.#deps.classes.configs.get(id.class)
    if (!config)
      throw new AriesError(
        'ARIES_E_CLASS_UNKNOWN',
        `no route declares the worker class "${id.class}"`,
      )
    const worker = new OpenWorker(
      {
        workerClass,
        openDatabase: this.#deps.classes.sql?.openDatabase,
        committer,
        clock,
        log,
        work: this.work,
        afterTurns: this.afterTurns,
        active: this.active,
        call,
        ...(connect && { connect }),
        list,
        onCut,
        finishTime: this.#deps.finishTime,
        onDropped: (dropped, why) => {
          this.remove(dropped)
          onDropped(dropped, why)
        },
        onHiddenChange: (changed) => this.#erasures.watch(changed),
        // Not at once: the response of the turn has not been sent yet.
        onDeleted: (deleted) => void setImmediate(() => endIfDeleted(deleted)),
      },
      { ...state, ...this.#init, id, config },
    )
    this.awake.get(worker.name)?.drop('fenced')
    const sleeper = this.#sleepers.get(worker.name)
    worker.meter.hasWoken = sleeper !== undefined
    if (sleeper?.trouble) worker.meter.onWoken(sleeper.trouble)
    this.#sleepers.delete(worker.name)
    this.awake.set(worker.name, worker)
    this.active.note(worker.name)
    this.#deps.onAdded(worker)
    this.#watch.watch(worker)
    this.#erasures.watch(worker)
    this.#departedWorkers.delete(worker.name)
    return worker
  }

  /** Undeclared classes keep their old options. Sleeping workers with changed schedules are woken. */
  reconfigure(before: ClassLoader['configs']): void {
    for (const worker of this.awake.values()) {
      const config = this.#deps.classes.configs.get(worker.id.class)
      if (config) worker.configure(config)
      this.#watch.watch(worker)
    }
    for (const id of rescheduled(before, this.#deps.classes.configs)) {
      const name = formatWorkerId(id)
      if (this.#sleepers.get(name)) void this.#ring(name)
    }
  }

  /** Puts `start` first in the mailbox, unless the worker has nothing to start for. */
  begin(worker: OpenWorker): void {
    const { name } = worker
    if (worker.isVacant && !this.#testStarts.has(name)) return
    const onEnd = (error?: AriesError): void => this.#testStarts.get(name)?.(error)
    worker.offer(startMail(worker, this.#deps.clock.nowMs(), onEnd))
  }

  /**
   * For a worker that is about to move here. Rejects if its `start` fails; the worker then stays paused until it moves
   * or is released. `schema`: that of the code that it runs until then.
   */
  testStart(name: string, schema: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#testStarts.set(name, (startError) => {
        this.#testStarts.delete(name)
        const worker = this.awake.get(name)
        try {
          if (startError) throw startError
          if (worker) this.#deps.classes.checkSchemaEdits(worker.id.class, worker.state, schema)
          resolve()
        } catch (error) {
          worker?.pause(() => undefined)
          reject(error)
        }
      })
    })
  }

  /** Nothing runs in a frozen worker, not even `start`, and `start` could bring a deleted worker back. */
  mayStart(name: string): boolean {
    const awake = this.awake.get(name)
    return !awake?.frozen && (awake ?? this.#sleepers.get(name))?.isVacant === false
  }

  /** Throws if the code here cannot migrate the stored state of the worker. */
  async tryMigration(id: WorkerId): Promise<void> {
    const stored = await this.#reader.readCopy(id)
    if (stored) await tryMigration(this.#deps.classes, id, stored)
  }

  /** The test of the worker is over. If the worker is here, it resumes. */
  release(name: string): void {
    this.#testStarts.get(name)?.(
      new AriesError('ARIES_E_NOT_OWNER', `${name} did not arrive at this host after its move`),
    )
    this.awake.get(name)?.resume()
  }

  /** Removes a worker. `owner` is its new host, if there is one. */
  remove(worker: OpenWorker, owner?: OwnerAddress): void {
    if (this.awake.get(worker.name) === worker) {
      this.awake.delete(worker.name)
      this.#watch.forget(worker.name)
    }
    if (!this.has(worker.name)) this.#erasures.forget(worker.name)
    if (owner) this.#departedWorkers.set(worker.name, owner)
    this.#deps.onRemoved(worker)
  }

  /** Another host owns the worker under `epoch`. Drops the worker here if its epoch is older. */
  async forget(id: WorkerId, epoch: number): Promise<void> {
    const name = formatWorkerId(id)
    await this.settled(name)
    const sleeper = this.#sleepers.get(name)
    if (sleeper && sleeper.epoch < epoch && this.forgetSleeper(name)) this.#deps.onLost(id)
    const worker = this.awake.get(name)
    if (worker && worker.epoch < epoch) worker.drop('fenced')
  }

  /** Resolves when the worker is not being opened. */
  async settled(name: string): Promise<void> {
    await this.#opening.get(name)?.done.catch(() => undefined)
  }

  /** Forgets a sleeping worker. Returns false when it is not asleep. */
  forgetSleeper(name: string): boolean {
    if (!this.#sleepers.delete(name)) return false
    this.#erasures.forget(name)
    this.active.delete(name)
    this.#deps.onForgotten(name)
    return true
  }

  /** Forgets sleepers for their release. Those that are waking, or would be opened again at once, stay. */
  forgetSleepers({ keep, limit, except }: ForgetOrder): ForgottenSleeper[] {
    const { releasable } = this.#sleepers
    const soonMs = this.#deps.clock.wallMs() + WAKE_AHEAD_MS
    const staying = new Set(except)
    const never = Number.MAX_SAFE_INTEGER
    const forgotten: ForgottenSleeper[] = []
    for (const { name, epoch, dueMs = never } of releasable) {
      if (releasable.size <= keep || forgotten.length >= limit) break
      const wakeMs = Math.ceil(Math.min(dueMs, this.#erasures.dueMs(name) ?? never))
      if (wakeMs <= soonMs || this.#opening.has(name) || staying.has(name)) continue
      this.forgetSleeper(name)
      forgotten.push({ id: parseWorkerId(name), epoch, ...(wakeMs < never && { wakeMs }) })
    }
    return forgotten
  }

  /** Memory is short, so idle workers fall asleep before their time. */
  sleepEarly(classBytesMin: number): void {
    const workers = earlySleepers(this.awake.values(), this.#deps.clock.nowMs(), classBytesMin)
    for (const worker of workers.slice(0, EARLY_SLEEPERS_MAX)) this.#fallAsleep(worker)
  }

  /** The node's incarnation is void. Drops every worker and opens no more. */
  fence(): void {
    this.#fenced = true
    for (const name of this.#sleepers.names()) this.forgetSleeper(name)
    for (const worker of this.awake.values()) worker.drop('fenced')
  }

  /** The incarnation under which the node owns the workers here. */
  get incarnation(): number {
    return this.#deps.committer.incarnation
  }

  /** The node has a new incarnation. Only valid before the first worker has opened here. */
  renew(incarnation: number): void {
    this.#deps.committer.incarnation = incarnation
    this.#fenced = false
  }

  /** Workers no longer fall asleep, and alarms no longer wake them. */
  stop(): void {
    this.#watch.stop()
    this.#sleepers.stop()
    this.#erasures.stop()
  }

  #fallAsleep(worker: OpenWorker): void {
    // The turn of `stop` may change the state, and waking may need the store.
    if (this.#deps.committer.outage !== undefined) return
    if (hasLeftovers(worker)) {
      worker.offer(leftoversMail(worker, this.#deps.clock), true)
      return
    }
    fallAsleep(worker, this.#deps.clock.nowMs(), () => {
      // The worker has no state, or was deleted.
      if (worker.isBlank) {
        worker.end()
        return
      }
      // Before `retire`, which closes the file that may have some of the sections.
      this.#sleepers.add(sleeperOf(worker))
      worker.retire()
      this.remove(worker)
      this.#deps.onAsleep(worker)
      this.active.note(worker.name)
    })
  }

  /** Returns a sleeping worker to the table, without an instance for now. */
  #wake(name: string): OpenWorker | undefined {
    const sleeper = this.#sleepers.get(name)
    const state = sleeper && stateOf(sleeper)
    if (!state) return undefined
    const id = parseWorkerId(name)
    const workerClass = this.#deps.classes.loaded(id.class)
    if (!workerClass) return undefined
    return this.add(id, workerClass, state)
  }

  /** The worker checks its alarm itself when it wakes. */
  async #ring(name: string): Promise<void> {
    try {
      await this.loadIfAsleep(name)
      this.get(name)
    } catch (error) {
      this.#deps.log.warn(
        { err: error, worker: name },
        'failed to wake the worker for its alarm, so the alarm may fire late',
      )
      this.#sleepers.postpone(name, this.#deps.clock.wallMs() + RING_RETRY_MS)
    }
  }

  async #load(id: WorkerId, epoch: number, begin: Begin, from?: LastTurn): Promise<void> {
    const name = formatWorkerId(id)
    const [workerClass, state] = await Promise.all([
      this.#deps.classes.load(id.class),
      this.#stateInMemory(name, epoch, from) ?? this.#reader.read(id, epoch, from),
    ])
    checkClassVersion(name, state.version, workerClass)
    const existing = this.awake.get(name)
    if (existing && existing.epoch >= epoch) return
    begin(this.add(id, workerClass, state))
  }

  /** The state of a new worker, or of one that has a standby here. */
  #stateInMemory(name: string, epoch: number, from: LastTurn | undefined): LoadedState | undefined {
    if (!from) return undefined
    if (from.epoch === 0) return { epoch, seq: from.seq, sections: [], version: 0 }
    const state = this.#deps.standbyState(name, from)
    return state && { ...state, epoch, seq: from.seq }
  }
}
