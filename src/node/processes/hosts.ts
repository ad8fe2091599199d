import { isDeepStrictEqual } from 'node:util'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import { memoryBytesMax } from '../../base/resources.ts'
import { sleep, type TimerHandle } from '../../base/world.ts'
import { isIsolated } from '../../config/classes.ts'
import type { Config } from '../../config/schema.ts'
import type { HostSetup } from '../../host/control/ipc.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { ActivationListener } from './activation-listener.ts'
import { Backoff, FirstReady } from './child.ts'
import type { StartDeps } from './code-images.ts'
import { HostClient, type HostEvents, type HostTotals, totalOf } from './host-client.ts'
import { IsolatedHosts, isolatedHostsMax } from './isolated-hosts.ts'
import { Quarantine } from './quarantine.ts'
import { KnownWorkers } from './worker-view.ts'

/** How long a port is open after the announcement that it is not, so that no request meets a closed one. */
const LINGER_MS = 2_000
const RETIRE_GRACE_MS = 30_000
/** How much later a spare is started: that takes a core for a second, which workers need at first. */
const SPARE_DELAY_MS = 1_000

interface HostsInit {
  /** The generation of the code that the first process loads. */
  readonly generation: number
  /** The setup of a process that is started now. */
  readonly setup: (host: number) => HostSetup
  readonly memoryMb: number
  readonly classes: () => Config['classes']
  /** Whether a process may claim new workers without asking the control loop. */
  readonly mayClaim: () => boolean
  /** Whether a spare is kept while there may be workers. */
  readonly keepsSpare: boolean
  /** Whether the first process starts only when a worker needs it, and connections wait for it. */
  readonly startsOnDemand: boolean
}

interface HostsEvents extends HostEvents {
  /** The ports have changed and must be announced. */
  readonly changed: () => void
}

/**
 * The host processes of a node. The *current* one gets new workers, and those that move here. When it dies, a
 * *spare* without workers takes its place at once; the node keeps one from its first worker on. Other processes
 * hold workers of another code generation, which are moving away or were left there by a failed deploy, and
 * isolated ones hold a single worker.
 */
export class Hosts {
  readonly #deps: StartDeps
  readonly #init: HostsInit
  readonly #events: HostsEvents
  readonly #backoff = new Backoff()
  readonly #all = new Set<HostClient>()
  readonly #isolated: IsolatedHosts
  readonly quarantine: Quarantine
  readonly workers = new KnownWorkers(() => this.serving.map(({ workers }) => workers))
  #standbyHosts: readonly HostAddress[] = []
  /** The process that gets new workers. Undefined while there is none. */
  current: HostClient | undefined
  #spare: HostClient | undefined
  /** The generation of the code that the node runs. A successful deploy raises it. */
  generation: number
  #starting = false
  #hasHadWorker = false
  #retry: TimerHandle | undefined
  /** When the incarnation was last confirmed, by the machine's clock. */
  #readLeaseMs: number | undefined
  #lastId = 0
  #restarts = 0
  #isStarted = false
  #stopping = false
  readonly #firstReady = new FirstReady()
  /** Where connections wait for a first process that starts on demand. */
  readonly #listener: ActivationListener | undefined
  /** The first process starts on demand, and is not current yet. */
  #isDormant: boolean
  /** The start of the first process on demand. */
  #firstStart: Promise<void> | undefined

  constructor(deps: StartDeps, init: HostsInit, events: HostsEvents) {
    this.#deps = deps
    this.#init = init
    this.#events = events
    this.generation = init.generation
    this.quarantine = new Quarantine(deps)
    this.#isolated = new IsolatedHosts(deps, {
      make: (id, generation) => this.#make(generation, id),
      start: (host) => this.#startOne(host),
      retire: (host) => void this.retire(host, RETIRE_GRACE_MS),
      max: isolatedHostsMax(memoryBytesMax()),
    })
    this.#isDormant = init.startsOnDemand
    if (init.startsOnDemand) this.#listener = new ActivationListener(() => this.#passConnections())
  }

  /** Whether new workers can open here, even if they have to wait for the first process. */
  get isOpen(): boolean {
    return this.current !== undefined || this.#isDormant
  }

  /** Every process, in order of its start. */
  get all(): readonly HostClient[] {
    return [...this.#all]
  }

  /** The processes that may hold workers, the current one first. */
  get serving(): readonly HostClient[] {
    const others = this.all.filter(
      (host) => host.port !== 0 && host !== this.current && host !== this.#spare,
    )
    return this.current ? [this.current, ...others] : others
  }

  /** Ports that fronts and other nodes may use. Arriving workers use the first. */
  get ports(): readonly number[] {
    const shared = this.serving.filter(({ retiring, onlyWorker }) => !retiring && !onlyWorker)
    const ports = shared.map(({ port }) => port)
    return ports.length === 0 && this.#isDormant && this.#listener?.port
      ? [this.#listener.port]
      : ports
  }

  /** The total of all processes. */
  get stats(): HostTotals {
    return totalOf(this.all.map(({ stats }) => stats))
  }

  get infos(): ProcessInfo[] {
    return this.all.map((host) => ({
      role: host === this.#spare ? 'spare' : 'host',
      pid: host.pid,
      port: host.port,
      generation: host.generation,
      restarts: host === this.current ? this.#restarts : 0,
      ...(host.onlyWorker && { worker: formatWorkerId(host.onlyWorker) }),
      ...(host.rehearsing && { rehearsing: true as const }),
    }))
  }

  /** The process in which to open a worker that is not in one already. */
  async hostFor(id: WorkerId): Promise<HostClient | undefined> {
    return this.isIsolated(id) ? this.#isolated.get(id, this.generation) : this.started()
  }

  /** The current process. Starts the first one if that starts on demand. */
  async started(): Promise<HostClient | undefined> {
    if (this.#isDormant) await this.#startFirst()
    return this.current
  }

  /** Whether the worker gets its own process where it opens or moves to now. */
  isIsolated(id: WorkerId): boolean {
    return isIsolated(this.#init.classes().get(id.class)) || this.quarantine.has(id)
  }

  /** The process with newer code that the worker must move into. */
  async successor(id: WorkerId, host: HostClient): Promise<HostClient> {
    return this.isIsolated(id) ? this.#isolated.replace(id, host.generation) : host
  }

  /** The worker is now in the process, or has left it. */
  workerOpenedOrClosed(host: HostClient, isOpen: boolean): void {
    if (!this.#hasHadWorker) {
      this.#hasHadWorker = true
      if (!this.#retry) this.#startMissingLater(SPARE_DELAY_MS)
    }
    if (!host.onlyWorker) return
    if (isOpen) this.#isolated.used(host)
    else this.#isolated.left(host)
  }

  /** Closes sleeping workers that have their own process, because sleep would save little there. */
  closeSleepers(): void {
    for (const host of this.#all) host.closeSleeper()
  }

  /** The process with that number, while it may be called. */
  byId(host: number): HostClient | undefined {
    return this.serving.find(({ id }) => id === host)
  }

  atPort(port: number): HostClient | undefined {
    return this.serving.find((host) => host.port === port)
  }

  /** Resolves when a process is current, or when connections can wait for one. */
  async start(): Promise<void> {
    this.#isStarted = true
    if (this.#listener === undefined) {
      const first = this.#firstReady.wait(this.#deps.world.clock, 'host process')
      this.#startMissing()
      return first
    }
    const { bind, ports } = this.#init.setup(0)
    await this.#listener.open({ host: bind, ports }, 'the workers of this node')
    this.#events.changed()
  }

  /** Starts the first process. Resolves when it is current, or when it did not start in time. */
  #startFirst(): Promise<void> {
    if (this.#firstStart === undefined) {
      const first = this.#firstReady.wait(this.#deps.world.clock, 'host process')
      this.#firstStart = first.catch((error: unknown) => {
        this.#deps.log.error({ err: error }, 'workers cannot open here')
      })
      this.#startMissing()
    }
    return this.#firstStart
  }

  /** Passes the waiting connections to the current process. Starts one if there is none yet. */
  #passConnections(): void {
    if (this.current === undefined) {
      if (this.#isDormant) void this.#startFirst()
      return
    }
    for (const socket of this.#listener?.take() ?? []) this.current.accept(socket)
  }

  /** `keepsSessions`: keeps the sessions of workers for the next host that opens them. */
  async stop(graceMs: number, keepsSessions = false): Promise<void> {
    this.#stopping = true
    this.#retry?.cancel()
    this.#listener?.close()
    await Promise.all(this.all.map((host) => host.stop(graceMs, keepsSessions)))
  }

  /**
   * Handles a new incarnation. Processes with workers are replaced, because those are void, and the others keep
   * running: all nodes do this at once when a store is back, and each start takes a core for a second.
   */
  renew(incarnation: number): void {
    if (!this.#isStarted) return
    this.#isolated.clear()
    for (const host of this.all) {
      if (host.unused && !host.onlyWorker && !host.retiring) host.tell('renewed', { incarnation })
      else this.discard(host)
    }
    if (this.current?.retiring) this.current = undefined
    if (!this.current) this.#replaceCurrent()
    if (this.current) this.#startMissingLater(SPARE_DELAY_MS)
    else this.#startMissing()
  }

  /** The hosts of other nodes that may hold standbys. Cheap to call often. */
  setStandbyHosts(hosts: readonly HostAddress[]): void {
    if (isDeepStrictEqual(hosts, this.#standbyHosts)) return
    this.#standbyHosts = hosts
    for (const host of this.serving) host.tell('standby-hosts', { hosts })
  }

  declare(classes: Config['classes']): void {
    for (const host of this.all) host.declare(classes)
  }

  async setTokens(tokens: MemberCredentials): Promise<void> {
    await Promise.all(this.all.map((host) => host.setTokens(tokens)))
  }

  readonly tellAll: HostClient['tell'] = (name, ...args) => {
    for (const host of this.#all) host.tell(name, ...args)
  }

  /** Confirms that the incarnation held at `atMs`, except to a spare, which answers no requests. */
  renewReadLease(atMs: number): void {
    this.#readLeaseMs = atMs
    const mayClaim = !this.quarantine.hasWorkers && this.#init.mayClaim()
    for (const host of this.#all) {
      if (host !== this.#spare || host.rehearsing) {
        host.renewReadLease(atMs, mayClaim && host === this.current)
      }
    }
  }

  /** No process claims new workers until the next `renewReadLease`. Resolves when those claimed before are known. */
  async claimNone(): Promise<void> {
    await this.current?.claimNone()
  }

  /** Starts a process with all classes of the new code, for `promote`. Rejects when one does not load. */
  async begin(generation: number, loadTimeoutMs: number): Promise<HostClient> {
    if (this.#stopping) throw new Error('the node is stopping')
    const host = this.#make(generation)
    try {
      await this.#startOne(host)
      const late = sleep(this.#deps.world.clock, loadTimeoutMs).then(() => {
        throw new Error(`its modules were not loaded after ${loadTimeoutMs} ms`)
      })
      await Promise.race([host.load(), late])
    } catch (error) {
      this.discard(host)
      throw error
    }
    // Workers may move to it before it is the current one.
    this.#events.changed()
    return host
  }

  /** Opens new workers in that process from now on, unless it has ended meanwhile. */
  promote(host: HostClient): void {
    if (host.isUsable) this.#setCurrent(host)
  }

  /** Ends a process without workers at once. */
  discard(host: HostClient): void {
    host.retiring = true
    host.kill()
  }

  /** The deploy failed: new workers open in `before` again, or in its replacement. */
  giveUp(host: HostClient, before: HostClient | undefined): void {
    this.#isolated.giveUp(host.generation)
    if (this.current !== host) return
    this.current = undefined
    if (before?.isUsable) this.#setCurrent(before)
    else this.#startMissing()
    if (this.current === undefined) this.promote(host)
  }

  /** The deploy is done: later processes are of that generation. */
  settle(generation: number): void {
    this.generation = generation
    if (this.#spare) this.discard(this.#spare)
    this.#spare = undefined
    this.#startMissing()
  }

  /** Ends a process that has no workers any more. `empty` moves away those that arrived late. */
  async retire(host: HostClient, graceMs: number, empty?: () => Promise<void>): Promise<void> {
    host.retiring = true
    this.#events.changed()
    await sleep(this.#deps.world.clock, LINGER_MS)
    await empty?.()
    if (!this.#stopping) await host.stop(graceMs)
  }

  #make(generation: number, onlyWorker?: WorkerId): HostClient {
    const config = onlyWorker && this.#init.classes().get(onlyWorker.class)
    const memoryMb = config?.memoryMb ?? this.#init.memoryMb
    const setup = { ...this.#init.setup(++this.#lastId), isShared: onlyWorker === undefined }
    const host = new HostClient(
      this.#deps,
      { setup, generation, memoryMb, ...(onlyWorker && { onlyWorker }) },
      { ...this.#events, down: (ended, how, ranMs) => this.#down(ended, how, ranMs) },
    )
    this.#all.add(host)
    return host
  }

  async #startOne(host: HostClient): Promise<void> {
    await host.start()
    host.tell('standby-hosts', { hosts: this.#standbyHosts })
  }

  get #keepsSpare(): boolean {
    return this.#init.keepsSpare && this.#hasHadWorker
  }

  /** Starts the current process and the spare, if one of them is missing. */
  #startMissing(): void {
    if (this.#stopping || (this.#isDormant && this.#firstStart === undefined)) return
    if (!this.current) this.#replaceCurrent()
    const isFull = this.current && (this.#spare || !this.#keepsSpare)
    if (isFull || this.#starting || this.#retry) return
    void this.#startAnother()
  }

  /** Replaces a current process that died by another one with the same or older code. */
  #replaceCurrent(): void {
    const other = this.serving
      .filter((host) => host.isUsable && !host.onlyWorker && host.generation <= this.generation)
      .sort((a, b) => b.generation - a.generation)[0]
    const host = other ?? this.#spare
    if (!host?.isUsable) return
    if (host === this.#spare) this.#spare = undefined
    this.#setCurrent(host)
  }

  async #startAnother(): Promise<void> {
    this.#starting = true
    const host = this.#make(this.generation)
    try {
      await this.#startOne(host)
      // A broken module is reported when a request needs it.
      void host.load().catch(() => undefined)
      this.#assign(host)
    } catch (error) {
      const isMeant = this.#stopping || host.retiring
      if (!isMeant) this.#deps.log.error({ err: error }, 'host process did not start')
    } finally {
      this.#starting = false
    }
    // The other processes of the machine often start at the same time and need the CPU first.
    if (this.current === host) this.#startMissingLater(SPARE_DELAY_MS)
    else this.#startMissing()
  }

  /** Makes a process that has just started current or spare, unless it has ended or its code is outdated. */
  #assign(host: HostClient): void {
    if (!host.isUsable) return
    if (!this.current) this.#setCurrent(host)
    else if (this.#keepsSpare && !this.#spare && host.generation === this.generation) {
      this.#spare = host
      void host.rehearse()
    } else this.discard(host)
  }

  #setCurrent(host: HostClient): void {
    void this.current?.claimNone()
    this.current = host
    this.#isDormant = false
    if (this.#readLeaseMs !== undefined) host.renewReadLease(this.#readLeaseMs)
    this.quarantine.recordRunning(host)
    this.#events.changed()
    this.#passConnections()
    this.#firstReady.up()
  }

  #down(host: HostClient, how: string, ranMs: number): void {
    this.#all.delete(host)
    if (this.current === host) this.current = undefined
    if (this.#spare === host) this.#spare = undefined
    if (host.crashed) this.quarantine.crashed(host, this.current)
    if (!this.current && !this.#stopping) this.#replaceCurrent()
    if (host.onlyWorker) this.#isolated.down(host, ranMs)
    else if (!this.#stopping && !host.retiring) this.#crashed(host, how, ranMs)
    // Also needed after a process that was meant to end, because it may have been the current one.
    this.#startMissing()
    this.#events.down(host, how, ranMs)
    this.#events.changed()
  }

  #crashed(host: HostClient, how: string, ranMs: number): void {
    const backoffMs = this.#backoff.delayMs(ranMs)
    const delayMs = this.current ? Math.max(backoffMs, SPARE_DELAY_MS) : backoffMs
    this.#restarts++
    this.#deps.log.error({ child: 'host', host: host.id, delayMs }, `host process ${how}`)
    this.#startMissingLater(delayMs)
  }

  #startMissingLater(delayMs: number): void {
    this.#retry?.cancel()
    this.#retry = this.#deps.world.clock.after(delayMs, () => {
      this.#retry = undefined
      this.#startMissing()
    })
  }
}
