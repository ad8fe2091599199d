import type { MemberCredentials } from '../../base/keys.ts'
import { sleep, type TimerHandle } from '../../base/world.ts'
import type { PoolSetup, PoolStats } from '../../host/control/ipc.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { ActivationListener } from './activation-listener.ts'
import { Backoff, FirstReady } from './child.ts'
import type { StartDeps } from './code-images.ts'
import { IDLE, PoolClient, type PoolEvents } from './pool-client.ts'

/** A process that may rest first starts after this time, so that the machine's other processes start before it. */
const FIRST_LOAD_DELAY_MS = 3_000
/** A process that may rest ends after this time without a connection. */
const REST_AFTER_MS = 1_000

/** How long a pool keeps serving after gossip has announced that its port is no longer used. */
const LINGER_MS = 2_000
/** How long the requests of a process that ends to rest may take. */
const REST_GRACE_MS = 10_000

/** `changed`: the port has changed and must be announced. */
export interface PoolsEvents extends Pick<PoolEvents, 'resolve' | 'list' | 'printed'> {
  readonly changed: () => void
}

interface PoolsInit {
  /** The setup of a process that is started now. */
  readonly setup: () => PoolSetup
  /** The generation of the code that the first process loads. */
  readonly generation: number
  /** Classes whose modules the process reads, too, because perhaps no host has kept their code yet. */
  readonly classes: () => PoolSetup['tasks']
  /** Whether the process may rest while no front is connected. The first request waits for its start. */
  readonly mayRest: boolean
}

/**
 * Keeps the pool process of a node running. One that may rest also starts once unasked, to keep the code of the tasks
 * (ADR 33).
 */
export class Pools {
  readonly #deps: StartDeps
  readonly #init: PoolsInit
  readonly #events: PoolsEvents
  readonly #backoff = new Backoff()
  readonly #all = new Set<PoolClient>()
  #current: PoolClient | undefined
  #starting: PoolClient | undefined
  #generation: number
  #restarts = 0
  #stopping = false
  #retry: TimerHandle | undefined
  /** For the first start or the end of a process that may rest. */
  #restTimer: TimerHandle | undefined
  /** Only for a process that may rest: it has the port while none runs. */
  readonly #listener: ActivationListener | undefined
  readonly #firstReady = new FirstReady()
  /** Totals of processes that have ended. */
  #endedTotals = { completed: 0, failed: 0 }

  constructor(deps: StartDeps, init: PoolsInit, events: PoolsEvents) {
    this.#deps = deps
    this.#init = init
    this.#events = events
    this.#generation = init.generation
    if (init.mayRest) this.#listener = new ActivationListener(() => this.#wake())
  }

  /** The port that fronts send tasks to. 0 while there is none. */
  get port(): number {
    return this.#current?.port ?? this.#listener?.port ?? 0
  }

  /** The total of all processes. */
  get stats(): PoolStats {
    const sum = { ...IDLE, ...this.#endedTotals }
    for (const { stats } of this.#all) {
      for (const name of Object.keys(sum) as (keyof PoolStats)[]) sum[name] += stats[name]
    }
    return sum
  }

  get all(): readonly PoolClient[] {
    return [...this.#all]
  }

  get infos(): ProcessInfo[] {
    return this.all.map((pool) => ({
      role: 'pool',
      pid: pool.pid,
      port: pool.port,
      generation: pool.generation,
      restarts: pool === this.#current ? this.#restarts : 0,
    }))
  }

  /** Resolves when the first process is up, and rejects when none starts. */
  async start(): Promise<void> {
    if (this.#listener !== undefined) {
      const { bind, ports, tasks } = this.#init.setup()
      const modules = tasks.length + this.#init.classes().length
      await this.#listener.open({ host: bind, ports }, 'the tasks of this node')
      this.#events.changed()
      // There may be no code to keep.
      if (modules === 0) return
      this.#restTimer = this.#deps.world.clock.after(FIRST_LOAD_DELAY_MS, () => this.#wake())
      return
    }
    const first = this.#firstReady.wait(this.#deps.world.clock, 'pool process')
    void this.#startAnother()
    await first
  }

  async setTokens(tokens: MemberCredentials): Promise<void> {
    await Promise.all(this.all.map((pool) => pool.setTokens(tokens)))
  }

  readonly tellAll: PoolClient['tell'] = (name, ...args) => {
    for (const pool of this.#all) pool.tell(name, ...args)
  }

  async stop(graceMs: number): Promise<void> {
    this.#stopping = true
    this.#retry?.cancel()
    this.#restTimer?.cancel()
    this.#listener?.close()
    await Promise.all(this.all.map((pool) => pool.stop(graceMs)))
  }

  /** Starts a process with all tasks of the new code, for `replace`. Rejects when one does not load. */
  async begin(generation: number): Promise<PoolClient> {
    const pool = this.#make(generation)
    try {
      await pool.start()
      // In all threads, so that the first requests after `replace` do not wait.
      await pool.call('load', { classes: [], everywhere: true })
      return pool
    } catch (error) {
      pool.kill()
      throw error
    }
  }

  /** The old process ends when fronts know the new one and the old one has answered its requests. */
  replace(pool: PoolClient, graceMs: number): void {
    const old = [this.#current, this.#starting]
    this.#generation = pool.generation
    this.#retry?.cancel()
    this.#retry = undefined
    if (this.#all.has(pool)) {
      this.#setCurrent(pool)
      if (this.#listener !== undefined) this.#endWhenIdle(pool)
    } else {
      // It has died since `begin`.
      this.#current = undefined
      this.#starting = undefined
      this.#events.changed()
      if (this.#listener === undefined) void this.#startAnother()
    }
    for (const each of old) if (each) void this.#end(each, graceMs)
  }

  /** Passes the waiting connections to the process. Starts one if there is none. */
  #wake(): void {
    if (this.#current) this.#passConnections(this.#current)
    else if (!this.#starting && !this.#retry && !this.#stopping) {
      this.#restTimer?.cancel()
      void this.#startAnother()
    }
  }

  #passConnections(pool: PoolClient): void {
    for (const socket of this.#listener?.take() ?? []) pool.accept(socket)
  }

  /** Ends the process once it has had no connection for a while. */
  #endWhenIdle(pool: PoolClient): void {
    const before = pool.stats
    this.#restTimer = this.#deps.world.clock.after(REST_AFTER_MS, () => {
      if (pool !== this.#current || this.#stopping) return
      const { stats } = pool
      const isUsed = stats.connections > 0 || before.connections > 0
      if (isUsed || stats.completed > before.completed) {
        this.#endWhenIdle(pool)
        return
      }
      this.#current = undefined
      this.#events.changed()
      void this.#end(pool, REST_GRACE_MS)
    })
  }

  async #end(pool: PoolClient, graceMs: number): Promise<void> {
    await sleep(this.#deps.world.clock, LINGER_MS)
    if (!this.#stopping) await pool.stop(graceMs)
  }

  #make(generation: number): PoolClient {
    const pool = new PoolClient(
      this.#deps,
      { setup: this.#init.setup(), generation },
      { ...this.#events, down: (ended, how, ranMs) => this.#down(ended, how, ranMs) },
    )
    this.#all.add(pool)
    return pool
  }

  async #startAnother(): Promise<void> {
    const pool = this.#make(this.#generation)
    this.#starting = pool
    try {
      await pool.start()
      // The code on disk may have changed by the first request.
      const loaded = pool
        .call('load', { classes: this.#init.classes(), everywhere: false })
        .catch(() => undefined)
      if (this.#starting === pool) this.#setCurrent(pool)
      if (this.#listener === undefined) return
      await loaded
      this.#endWhenIdle(pool)
    } catch (error) {
      this.#deps.log.error({ err: error }, 'pool process did not start')
    }
  }

  #setCurrent(pool: PoolClient): void {
    this.#current = pool
    this.#starting = undefined
    this.#events.changed()
    this.#passConnections(pool)
    this.#firstReady.up()
  }

  #down(pool: PoolClient, how: string, ranMs: number): void {
    const { completed, failed } = pool.stats
    this.#endedTotals = {
      completed: this.#endedTotals.completed + completed,
      failed: this.#endedTotals.failed + failed,
    }
    this.#all.delete(pool)
    const isWanted = pool === this.#current || pool === this.#starting
    if (pool === this.#current) this.#current = undefined
    if (isWanted && !this.#stopping) {
      const delayMs = this.#backoff.delayMs(ranMs)
      this.#restarts++
      this.#deps.log.error({ child: 'pool', delayMs }, `pool process ${how}`)
      this.#retry = this.#deps.world.clock.after(delayMs, () => {
        this.#retry = undefined
        void this.#startAnother()
      })
    }
    this.#events.changed()
  }
}
