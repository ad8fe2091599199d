import { warmsUp } from '../../base/warm-up.ts'
import { sleep, type TimerHandle } from '../../base/world.ts'
import { hasEntries } from '../../host/authors/module-graph.ts'
import type { PoolSetup, PoolStats } from '../../host/control/child-ipc.ts'
import type { PoolMethods } from '../../host/tasks/main.ts'
import { lowStartMs } from '../../programs/low-start.ts'
import type { StartDeps } from './code-images.ts'
import { IDLE, type PoolEvents, PoolProcess } from './pool-process.ts'
import { Supervisor } from './supervisor.ts'

/** A process that may rest first starts after this time, so that the machine's other processes start before it. */
const FIRST_LOAD_DELAY_MS = 3_000
/** A process that may rest ends after this time without a connection. */
const REST_AFTER_MS = 1_000
/** The process of a deploy first waits so long for the requests that its threads were loaded for. */
const FIRST_REQUEST_MS = 20_000
/** Less than the time after which a pool ends its idle threads. */
const RELOAD_MS = 10_000
/**
 * A process is warm after this many requests. The first check leaves fronts the time to hear of it. Tasks that use fewer
 * `cores` do not overload a cold process.
 */
const WARM = { requests: 20, cores: 0.2, checkMs: 750, checksMax: 6 }
const UNUSED = { checkMs: 100, checksMax: 30 }

/** `changed`: the port has changed and must be announced. */
export interface PoolsEvents extends Pick<PoolEvents, 'resolve' | 'list' | 'printed'> {
  readonly changed: () => void
}

interface PoolsInit {
  /** The setup of a process that is started now. */
  readonly setup: (generation?: number) => PoolSetup
  /** Classes whose modules the process reads, too, because perhaps no host has kept their code yet. */
  readonly classes: () => PoolSetup['tasks']
  /** Whether the process may rest while no front is connected. The first request waits for its start. */
  readonly mayRest: boolean
  /** Another node shares the first code image, and should read the code first. */
  readonly readsLater?: boolean
  /** How long a new process may start its threads before it gets requests. 0: no other node serves meanwhile. */
  readonly warmUpMs: () => number
  /** See `SharedTasks.learn`. */
  readonly learnSharing: (pool: PoolProcess) => Promise<void>
}

/** The pool process of a node. One that may rest also starts once unasked, to keep the code of the tasks (ADR 33). */
export class Pools extends Supervisor<PoolMethods, PoolProcess> {
  readonly #init: PoolsInit
  readonly #events: PoolsEvents
  #firstLoad: TimerHandle | undefined
  /** Totals of processes that have ended. */
  readonly #endedTotals = { completed: 0, failed: 0 }
  #hasCalled = false

  constructor(deps: StartDeps, init: PoolsInit, events: PoolsEvents) {
    super(deps, {
      role: 'pool',
      purpose: 'the tasks of this node',
      startsOnDemand: init.mayRest,
      place: init.setup,
      onPortsChanged: events.changed,
    })
    this.#init = init
    this.#events = events
  }

  /** The port that fronts send tasks to. 0 while there is none. */
  get port(): number {
    return this.current?.port ?? this.waitingPort
  }

  /** The total of all processes. */
  get stats(): PoolStats {
    const sum = { ...IDLE, ...this.#endedTotals }
    for (const { stats } of this.all) {
      for (const name of Object.keys(sum) as (keyof PoolStats)[]) sum[name] += stats[name]
    }
    return sum
  }

  override async start(): Promise<void> {
    await super.start()
    const { mayRest, readsLater, setup, classes } = this.#init
    // There may be no code to keep.
    if (!mayRest || setup().tasks.length + classes().length === 0) return
    this.#firstLoad = this.deps.world.clock.after(
      FIRST_LOAD_DELAY_MS * (readsLater ? 2 : 1),
      () => {
        if (!this.#hasAllCode) this.wake()
      },
    )
  }

  /** Whether other processes have read every task and class. */
  get #hasAllCode(): boolean {
    const image = this.deps.images.read(this.generation)
    const modules = [...this.#init.setup().tasks, ...this.#init.classes()]
    return (
      image !== undefined &&
      hasEntries(
        image,
        modules.map(([, file]) => file),
      )
    )
  }

  /** Starts a process with all tasks of the new code, for `replace`. Rejects when one does not load. */
  begin(generation: number, startsLow = false): Promise<PoolProcess> {
    const lowMs = startsLow ? lowStartMs() : 0
    return this.startNext(generation, lowMs, async (pool) => {
      await pool.load({ ...this.#nextLoad, extraMs: lowMs })
      if (warmsUp() && !this.#init.mayRest) await pool.call('warm-up')
      this.#keepLoaded(pool)
    })
  }

  /** The first requests after `replace` must not wait for threads. A node that rests gets few requests. */
  get #nextLoad(): Parameters<PoolMethods['load']>[0] {
    return { classes: [], threads: this.#init.mayRest && !this.current ? 'first' : 'all' }
  }

  /** A new process may wait long for its first request, for other nodes or in a trial. Its threads must not end meanwhile. */
  #keepLoaded(pool: PoolProcess): void {
    this.deps.world.clock.after(RELOAD_MS, () => {
      const hasServed = pool.stats.completed + pool.stats.failed > 0
      if (!pool.isUsable || pool.generation <= this.generation || hasServed) return
      pool.load(this.#nextLoad).then(
        () => this.#keepLoaded(pool),
        () => undefined,
      )
    })
  }

  /** The old process ends when fronts know the new one and the old one has answered its requests. */
  replace(pool: PoolProcess): void {
    this.promote(pool)
    for (const old of this.all) if (old !== pool) this.outdate(old)
    this.settle(pool.generation)
    if (this.current === pool) this.#restWhenIdle(pool, FIRST_REQUEST_MS)
    else {
      // It has died since `begin`. A delay after a crash of the old code is not for the new one.
      this.cancelDelay()
      this.replaceRetiring()
      this.#events.changed()
    }
  }

  /** Whether a cold process would keep up with the present requests. */
  get isLight(): boolean {
    return (this.current?.stats ?? IDLE).cpu < WARM.cores
  }

  /** Resolves when the process has become warm or has no requests, or after some seconds. */
  async untilWarm(pool: PoolProcess): Promise<void> {
    for (let checks = 0; checks < WARM.checksMax; checks++) {
      const { completed, failed } = pool.stats
      const { requests, requestsPerSecond } = this.stats
      if (completed + failed >= WARM.requests || requests + requestsPerSecond === 0) return
      await sleep(this.deps.world.clock, WARM.checkMs)
      // A process that waits, for example for its first connection to a database, also uses little CPU time.
      const own = pool.stats
      if (this.stats.cpu < WARM.cores && own.requests <= own.completed + own.failed) return
    }
  }

  /**
   * Fronts use a replaced process until gossip has told them. Resolves when no request has come to that process between
   * two of its reports, or after some seconds.
   */
  async untilUnused(old: PoolProcess | undefined): Promise<void> {
    if (!old) return
    const begun = ({ completed, failed, requests }: PoolStats): number =>
      completed + failed + requests
    // The report that is at hand is from before the change.
    const reports = [old.stats]
    for (let checks = 0; checks < UNUSED.checksMax && old.port !== 0; checks++) {
      await sleep(this.deps.world.clock, UNUSED.checkMs)
      if (old.stats !== reports[0]) reports.unshift(old.stats)
      if (reports.length > 2 && begun(reports[0]!) === begun(reports[1]!)) return
    }
  }

  protected create(generation: number): PoolProcess {
    const resolve: PoolEvents['resolve'] = (id, suspect) => {
      this.#hasCalled = true
      return this.#events.resolve(id, suspect)
    }
    const events = { ...this.#events, resolve, down: this.#down.bind(this) }
    const sharedBefore = this.current?.sharing ?? []
    const setup = { ...this.#init.setup(generation), expectsCalls: this.#hasCalled, sharedBefore }
    return new PoolProcess(this.deps, { setup, generation }, events)
  }

  /** The code on disk may have changed by the first request. */
  protected preload(pool: PoolProcess): Promise<void> | undefined {
    const everywhere = this.#init.warmUpMs() > 0
    const loading = pool
      .load({
        classes: this.#init.classes(),
        threads: everywhere ? 'all' : 'none',
      })
      .then(async () => {
        if (!everywhere) return
        await pool.call('warm-up')
        await this.#init.learnSharing(pool)
      })
      .catch(() => undefined)
      .then(() => this.#restWhenIdle(pool))
    return this.untilLoaded(loading, this.#init.warmUpMs)
  }

  protected onCurrent(): void {
    this.#firstLoad?.cancel()
  }

  /** Ends a process that may rest once it has had no connection for a while. */
  #restWhenIdle(pool: PoolProcess, afterMs = REST_AFTER_MS): void {
    if (!this.#init.mayRest) return
    const before = pool.stats
    this.deps.world.clock.after(afterMs, () => {
      if (pool !== this.current || this.isStopping) return
      const { stats } = pool
      const isUsed = stats.connections > 0 || before.connections > 0
      if (isUsed || stats.completed > before.completed) this.#restWhenIdle(pool)
      else this.rest(pool)
    })
  }

  #down(pool: PoolProcess, how: string, ranMs: number): void {
    this.#endedTotals.completed += pool.stats.completed
    this.#endedTotals.failed += pool.stats.failed
    // That of a running deploy has had no requests.
    this.exited(pool, pool.generation > this.generation ? undefined : { how, ranMs })
  }
}
