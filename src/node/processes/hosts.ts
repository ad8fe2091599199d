import { isDeepStrictEqual } from 'node:util'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { memoryBytesMax } from '../../base/resources.ts'
import { randomInt, sleep } from '../../base/world.ts'
import { isIsolated } from '../../config/classes.ts'
import type { ClassConfig, Config } from '../../config/schema.ts'
import { HOST_PORTS_MAX } from '../../gossip/packet.ts'
import type { HostSetup } from '../../host/control/child-ipc.ts'
import type { HostMethods } from '../../host/main.ts'
import { cheapestHost, isBusy } from '../../placement/host-balance.ts'
import { lowStartMs } from '../../programs/low-start.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import type { ApplicationLoad } from '../../worker/application.ts'
import { READY_TIMEOUT_MS } from './child.ts'
import type { StartDeps } from './code-images.ts'
import { type HostEvents, HostProcess, type HostTotals, totalOf } from './host-process.ts'
import { IsolatedHosts, isolatedHostsMax } from './isolated-hosts.ts'
import { Quarantine } from './quarantine.ts'
import { Supervisor } from './supervisor.ts'
import { KnownWorkers } from './worker-view.ts'

/** For how many crashed processes the replacement is remembered. */
const REPLACEMENTS_MAX = 64
/** A host ends by itself when the time of its application is over. The node kills only a host that is blocked. */
const EXIT_MARGIN_MS = 2_000
/** See `postponeSpare`. By the minimum, the replaced processes have usually ended. */
export const SPARE_PAUSE_MS = { min: 3_000, max: 12_000 }

interface HostsInit {
  /** The setup of a process that is started now. */
  readonly setup: (host: number, generation?: number) => HostSetup
  readonly memoryMb: number
  /** Most shared processes of one generation. Default 1. */
  readonly max?: number
  readonly classes: () => Config['classes']
  /** Whether a process may claim new workers without asking the control loop. */
  readonly mayClaim: () => boolean
  /** No process claims the workers that this trial draws: see `TwoCodes.hostFor`. */
  readonly drawingTrial: () => string | undefined
  /** How long the first process may load its classes before it gets workers. */
  readonly warmUpMs: () => number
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
 * The host processes of a node. The current one and its *siblings*, which run the same code, get new workers and those
 * that move here. The node keeps a spare from its first worker on.
 * Other processes hold workers of another code generation, which are moving away or were left there
 * by a failed deploy, and isolated ones hold a single worker.
 */
export class Hosts extends Supervisor<HostMethods, HostProcess> {
  readonly #init: HostsInit
  readonly #events: HostsEvents
  readonly #isolated: IsolatedHosts
  readonly quarantine: Quarantine
  readonly workers = new KnownWorkers(() => this.serving.map(({ workers }) => workers))
  #standbyHosts: readonly HostAddress[] = []
  #blockedPorts: readonly number[] = []
  /** Most shared processes of one generation. */
  readonly max: number
  /** By the number of a crashed process. One of its workers may crash the next process, too, so that has no others. */
  readonly #replacements = new Map<number, Promise<HostProcess | undefined>>()
  /** A trial of new code says with which code a worker opens. Undefined: with that of the current process. */
  chooseHost: (id: WorkerId) => HostProcess | undefined = () => undefined
  /** When a process with the accepted code has last crashed. */
  crashedMs = Number.NEGATIVE_INFINITY
  /** When a shared process with the accepted code was last killed because a turn blocked it. */
  blockedMs = Number.NEGATIVE_INFINITY
  /** The versions of the accepted classes, as processes that have ended have told them. */
  readonly #knownVersions = new Map<string, number>()
  /** The starts of `hostWith`, by generation. */
  readonly #starts = new Map<number, Promise<HostProcess>>()
  /** The last load of each application on this node, by class. It outlasts the process of an isolated worker. */
  readonly #applicationLoads = new Map<string, ApplicationLoad & { readonly generation: number }>()
  /** The classes whose applications have been told that the node stops. */
  readonly #stoppedApplications = new Set<string>()
  #hasHadWorker = false
  /** The number of running pauses of `postponeSpare`. */
  #sparePauses = 0
  /** When the incarnation was last confirmed, by the machine's clock. */
  #readLeaseMs: number | undefined
  #lastId = 0
  #isStarted = false
  /** The first process starts on demand, and is not current yet. */
  #isDormant: boolean
  /** The start of the first process on demand. */
  #firstStart: Promise<void> | undefined

  constructor(deps: StartDeps, init: HostsInit, events: HostsEvents) {
    super(deps, {
      role: 'host',
      purpose: 'the workers of this node',
      startsOnDemand: init.startsOnDemand,
      place: () => init.setup(0),
      onPortsChanged: events.changed,
    })
    this.#init = init
    this.#events = events
    this.max = init.max ?? 1
    this.quarantine = new Quarantine(deps)
    this.#isolated = new IsolatedHosts(deps, {
      start: async (id, generation) => {
        if (this.#stoppedApplications.has(id.class))
          throw new AriesError('ARIES_E_NO_TARGET', 'the node is stopping')
        const host = this.create(generation, id)
        await this.launch(host)
        this.#mustBeWanted(host)
        if (this.quarantine.has(id)) host.tell('kill-first')
        return host
      },
      retire: (host) => this.#retireIsolated(host),
      stopsFirst: (host) => this.stopsFirst(host),
      max: isolatedHostsMax(memoryBytesMax()),
    })
    this.#isDormant = init.startsOnDemand
  }

  /** Whether new workers can open here, even if they have to wait for the first process. */
  get isOpen(): boolean {
    return this.current !== undefined || this.#isDormant
  }

  /** Whether the first process starts on demand, and no worker has needed it yet. */
  get isDormant(): boolean {
    return this.#isDormant
  }

  /** The processes that may hold workers, the current one first. */
  get serving(): readonly HostProcess[] {
    const others = this.all.filter(
      (host) => host.port !== 0 && host !== this.current && host !== this.spare,
    )
    return this.current ? [this.current, ...others] : others
  }

  /** Ports that fronts and other nodes may use. Arriving workers use the first. */
  get ports(): readonly number[] {
    const ports = this.shared.filter(({ retiring }) => !retiring).map(({ port }) => port)
    // Gossip needs the last place for a mark.
    ports.splice(HOST_PORTS_MAX - 1)
    return ports.length === 0 && this.#isDormant && this.waitingPort ? [this.waitingPort] : ports
  }

  /** Those of `ports` whose processes were silent at the last `announceBlocked`. */
  get blockedPorts(): readonly number[] {
    return this.ports.filter((port) => this.#blockedPorts.includes(port))
  }

  /** Has the node announce which hosts are silent, so that fronts send them only their own workers. Cheap to call often. */
  announceBlocked(): void {
    const ports = this.shared.filter(({ isSilent }) => isSilent).map(({ port }) => port)
    if (isDeepStrictEqual(ports, this.#blockedPorts)) return
    this.#blockedPorts = ports
    this.#events.changed()
  }

  /** The total of all processes. */
  get stats(): HostTotals {
    return totalOf(this.all.map(({ stats }) => stats))
  }

  /** The shared processes that run the code of `first` and take workers, with `first` itself. */
  siblings(first = this.current): HostProcess[] {
    if (!first) return []
    if (this.max === 1) return [first]
    const takesWorkers = (host: HostProcess): boolean =>
      host.isUsable && !host.isLoading && !host.isEmptying
    const others = this.shared.filter(
      (host) => host !== first && host.generation === first.generation,
    )
    return [first, ...others.filter(takesWorkers)]
  }

  /** Whether workers can open here although another process is blocked. */
  get hasRespondingSibling(): boolean {
    return this.max > 1 && this.siblings().some(({ isSilent }) => !isSilent)
  }

  /** The number of siblings that are starting. */
  get comingSiblings(): number {
    return this.all.filter((host) => host.isLoading && host !== this.current).length
  }

  /** The number of shared processes that are retired and still complete their responses. */
  get finishing(): number {
    return this.shared.filter(({ retiring }) => retiring).length
  }

  /** Adds a shared process with the accepted code: the spare, if there is one. Rejects if it does not start. */
  async addSibling(): Promise<HostProcess> {
    if (this.isStopping) throw new Error('the node is stopping')
    const host = this.spare?.isUsable ? this.spare : this.create(this.generation)
    if (host === this.spare) {
      this.spare = undefined
      this.startSpareSoon()
      host.tell('standby-hosts', { hosts: this.#standbyHosts })
    } else {
      host.isLoading = true
      await this.launch(host)
      // A broken module is reported when a request needs it.
      await Promise.race([
        host.load().catch(() => undefined),
        sleep(this.deps.world.clock, READY_TIMEOUT_MS),
      ])
      host.isLoading = false
    }
    // A deploy has ended meanwhile.
    if (host.generation < this.generation && host.unused) this.discard(host)
    this.#admit(host)
    this.#events.changed()
    return host
  }

  /** The sibling in which a worker costs least. Counts the worker as sent there. */
  cheapest(first = this.current): HostProcess | undefined {
    const responding = this.siblings(first).filter(({ isSilent }) => !isSilent)
    const host = (responding.length > 1 ? cheapestHost(responding) : responding[0]) ?? first
    if (host) host.sentSince++
    return host
  }

  /** The process in which to open a worker that is not in one already. `lastHost`: the one here that has had it. */
  async hostFor(id: WorkerId, lastHost = 0): Promise<HostProcess | undefined> {
    const chosen = this.chooseHost(id)
    if (this.isIsolated(id))
      return this.#isolated.get(id, (chosen ?? this.current ?? this).generation)
    if (chosen) return this.cheapest(chosen)
    const replacement = await this.#replacements.get(lastHost)
    if (replacement && this.siblings().includes(replacement) && !replacement.isSilent)
      return replacement
    if (replacement?.crashed) return this.hostFor(id, replacement.id)
    return this.cheapest(await this.started())
  }

  /** The process in which to open a worker with code that the node has not accepted. Starts one if none runs. */
  async hostWith(generation: number, id: WorkerId, loadTimeoutMs: number): Promise<HostProcess> {
    if (this.isIsolated(id)) return this.#isolated.replace(id, generation)
    const running = this.shared.find((host) => host.generation === generation && host.isUsable)
    if (!running && !this.#starts.has(generation)) {
      const start = this.begin(generation, loadTimeoutMs)
      this.#starts.set(
        generation,
        start.finally(() => this.#starts.delete(generation)),
      )
    }
    // A host that is still starting listens before it has loaded its classes.
    const host = await (this.#starts.get(generation) ?? running!)
    this.#mustBeWanted(host)
    if (!running) this.#admit(host)
    return host
  }

  /** Throws, and ends the process, if a deploy has replaced its code while it started. */
  #mustBeWanted(host: HostProcess): void {
    if (host.generation >= this.generation) return
    if (host.unused) this.discard(host)
    throw new AriesError('ARIES_E_NO_TARGET', 'a deploy has just replaced the code; try again')
  }

  /**
   * The version of a class in the accepted code. That code may hang or crash, so after `waitMs` an earlier answer
   * counts. Undefined: the class has never loaded.
   */
  async acceptedVersion(name: string, waitMs: number): Promise<number | undefined> {
    const asked = this.current?.classVersion(name).catch(() => undefined)
    const answer = await Promise.race([asked, sleep(this.deps.world.clock, waitMs)])
    const earlier = this.all
      .filter(({ generation }) => generation === this.generation)
      .map(({ knownVersions }) => knownVersions.get(name))
    return [answer, ...earlier, this.#knownVersions.get(name)].find(
      (version) => typeof version === 'number',
    )
  }

  override settle(generation: number): void {
    this.#knownVersions.clear()
    this.blockedMs = Number.NEGATIVE_INFINITY
    super.settle(generation)
  }

  /**
   * Starts no spare for a random time. All nodes accept a trial at the same moment, and a start takes a core for a
   * second, which would delay answers on all nodes at once. A missing current process does not wait.
   */
  postponeSpare(): void {
    const { clock, random } = this.deps.world
    const { min, max } = SPARE_PAUSE_MS
    this.#sparePauses++
    clock.after(min + randomInt(random, max - min), () => {
      this.#sparePauses--
      this.startMissing()
    })
  }

  /** The current process. Starts the first one if that starts on demand, and waits for it for a limited time. */
  async started(): Promise<HostProcess | undefined> {
    if (this.#isDormant) {
      this.#firstStart ??= this.startFirst().catch((error: unknown) => {
        this.deps.log.error(
          { err: error },
          'workers cannot open here, because the host process of this node did not start',
        )
      })
      await this.#firstStart
    }
    return this.current
  }

  /** Whether the worker gets its own process where it opens or moves to now. */
  isIsolated(id: WorkerId): boolean {
    return isIsolated(this.#init.classes().get(id.class)) || this.quarantine.has(id)
  }

  /** The process with newer code that the worker must move into. */
  async successor(id: WorkerId, host: HostProcess): Promise<HostProcess> {
    return this.isIsolated(id) ? this.#isolated.replace(id, host.generation) : host
  }

  /** The options of the application that has the process to itself, and gets SIGTERM before the process ends. */
  applicationOf({ onlyWorker, hasApplication }: HostProcess): ClassConfig | undefined {
    const config = hasApplication ? this.#init.classes().get(onlyWorker?.class ?? '') : undefined
    return isIsolated(config) ? config : undefined
  }

  /** Whether the next copy of its application waits for the end of the process. */
  stopsFirst(host: HostProcess): boolean {
    return this.applicationOf(host)?.lifecycle === 'stop-first'
  }

  /** The last load of the class's application on this node, if that has failed with the accepted code, and ended its process. */
  failedLoadOf(name: string): ApplicationLoad | undefined {
    const load = this.#applicationLoads.get(name)
    const hasFailed = load?.error !== undefined && load.generation === this.generation
    return hasFailed && isIsolated(this.#init.classes().get(name)) ? load : undefined
  }

  /** Applications end first, because they may save in the workers of the other processes. */
  override async stop(graceMs: number, keepsSessions = false): Promise<void> {
    const applications = this.all.filter((host) => this.applicationOf(host))
    for (const host of applications) {
      host.retiring = true
      this.#stoppedApplications.add(host.onlyWorker!.class)
    }
    if (applications.length > 0) await this.stopThese(applications, graceMs, keepsSessions)
    await super.stop(graceMs, keepsSessions)
  }

  override graceOf(host: HostProcess, graceMs: number): number {
    const stopMs = this.applicationOf(host)?.stopTimeoutMs
    if (stopMs === undefined) return graceMs
    return stopMs + EXIT_MARGIN_MS + (this.stopsFirst(host) ? 0 : graceMs)
  }

  #retireIsolated(host: HostProcess): void {
    if (!this.stopsFirst(host)) void this.retire(host)
    // Requests wait for its end.
    else void this.retire(host, { graceMs: this.graceOf(host, 0), lingerMs: 0 })
  }

  /** The worker is now in the process, or has left it. */
  workerOpenedOrClosed(host: HostProcess, isOpen: boolean): void {
    if (!this.#hasHadWorker) {
      this.#hasHadWorker = true
      this.startSpareSoon()
    }
    if (!host.onlyWorker) return
    if (isOpen) this.#isolated.used(host)
    else this.#isolated.left(host)
  }

  /** Closes sleeping workers that have their own process, because sleep would save little there. */
  closeSleepers(): void {
    for (const host of this.all) host.closeSleeper()
  }

  /** The process with that number, while it may be called. */
  byId(host: number): HostProcess | undefined {
    return this.serving.find(({ id }) => id === host)
  }

  atPort(port: number): HostProcess | undefined {
    return this.serving.find((host) => host.port === port)
  }

  override start(): Promise<void> {
    this.#isStarted = true
    return super.start()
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
    this.replaceRetiring()
  }

  /** The hosts of other nodes that may hold standbys. Cheap to call often. */
  setStandbyHosts(hosts: readonly HostAddress[]): void {
    if (isDeepStrictEqual(hosts, this.#standbyHosts)) return
    this.#standbyHosts = hosts
    for (const host of this.serving) host.tell('standby-hosts', { hosts })
  }

  declare(classesOf: (generation: number) => Config['classes']): void {
    for (const name of this.#applicationLoads.keys())
      if (!classesOf(this.generation).has(name)) this.#applicationLoads.delete(name)
    for (const host of this.all) host.declare(classesOf(host.generation))
  }

  /** Confirms that the incarnation held at `atMs`, except to a spare, which answers no requests. */
  renewReadLease(atMs: number): void {
    this.#readLeaseMs = atMs
    const mayClaim = !this.quarantine.hasWorkers && this.#init.mayClaim()
    const drawingTrial = this.#init.drawingTrial()
    // Fronts send a new worker to any host. A busy one leaves the choice to the control loop.
    const siblings = this.siblings()
    const claiming = siblings.every(isBusy) ? siblings : siblings.filter((host) => !isBusy(host))
    for (const host of this.all) {
      if (host !== this.spare || host.rehearsing) {
        host.renewReadLease(atMs, mayClaim && claiming.includes(host), drawingTrial)
      }
    }
  }

  /** No process claims new workers until the next `renewReadLease`. Resolves when those claimed before are known. */
  async claimNone(): Promise<void> {
    await Promise.all(this.siblings().map((host) => host.claimNone()))
  }

  /** Starts a process with all classes of the new code, for `promote`. Rejects when one does not load. */
  begin(generation: number, loadTimeoutMs: number, startsLow = false): Promise<HostProcess> {
    const lowMs = startsLow ? lowStartMs() : 0
    return this.startNext(generation, lowMs, (host) => {
      const late = sleep(this.deps.world.clock, lowMs + loadTimeoutMs).then(() => {
        throw new Error(
          `the modules of the workers were not loaded after ${loadTimeoutMs} ms; check whether their top-level code hangs`,
        )
      })
      return Promise.race([host.load(), late])
    })
  }

  /** The deploy failed: new workers open in `before` again, or in its replacement. */
  giveUp(generation: number, before: HostProcess | undefined): void {
    this.#isolated.giveUp(generation)
    const host = this.current
    if (host?.generation !== generation) return
    this.current = undefined
    if (before?.isUsable) this.promote(before)
    else this.startMissing()
    if (this.current === undefined) this.promote(host)
  }

  protected create(generation: number, onlyWorker?: WorkerId): HostProcess {
    const config = onlyWorker && this.#init.classes().get(onlyWorker.class)
    const memoryMb = config?.memoryMb ?? this.#init.memoryMb
    const setup = {
      ...this.#init.setup(++this.#lastId, generation),
      isIsolated: Boolean(onlyWorker),
    }
    return new HostProcess(
      this.deps,
      {
        setup,
        generation,
        memoryMb,
        hasOwnGroup: isIsolated(config),
        ...(onlyWorker && { onlyWorker }),
      },
      {
        ...this.#events,
        down: this.#down.bind(this),
        applicationLoad: (load) => {
          const before = this.#applicationLoads.get(load.class)
          this.#applicationLoads.set(load.class, { ...load, generation })
          if (before?.generation === generation && before.error === load.error) return
          this.current?.loadOutcome.forget()
        },
      },
    )
  }

  /** Why not all classes and their applications load in the current process. Undefined: they do, or none runs. */
  async checkCode(): Promise<string | undefined> {
    const host = this.current
    return host?.loadOutcome.check('workers', () => {
      const loads = [...this.#applicationLoads.values()]
      return host.call('probe', {
        loads: loads.filter((load) => load.generation === host.generation),
      })
    })
  }

  protected override async launch(host: HostProcess, lowMs = 0): Promise<void> {
    await super.launch(host, lowMs)
    host.tell('standby-hosts', { hosts: this.#standbyHosts })
  }

  /** A broken module is reported when a request needs it. After a crash, the workers of this node must not wait for all classes. */
  protected preload(host: HostProcess): Promise<void> | undefined {
    const loading = host.load().catch(() => undefined)
    return this.#lastId === 1 ? this.untilLoaded(loading, this.#init.warmUpMs) : undefined
  }

  protected onCurrent(host: HostProcess, before: HostProcess | undefined): void {
    if (before) for (const old of this.siblings(before)) void old.claimNone()
    // Old code that waits at its top for a dead service would keep the workers that it opens from the new code.
    for (const old of this.all)
      if (old.generation < host.generation && !old.hasLoaded && !old.onlyWorker) old.giveUpOpening()
    this.#isDormant = false
    host.isEmptying = false
    this.#admit(host)
  }

  /** Workers open in the process from now on. */
  #admit(host: HostProcess): void {
    host.lowStart?.end()
    if (this.#readLeaseMs !== undefined) host.renewReadLease(this.#readLeaseMs)
    this.quarantine.recordRunning(host)
  }

  protected override onSpare(host: HostProcess): void {
    void host.rehearse().then(() => host.lowStart?.end())
  }

  protected override get keepsSpare(): boolean {
    return this.#init.keepsSpare && this.#hasHadWorker && this.#sparePauses === 0
  }

  protected override get shared(): readonly HostProcess[] {
    return this.serving.filter(({ onlyWorker }) => !onlyWorker)
  }

  protected override infoOf(host: HostProcess): ProcessInfo {
    const { id, loop, heap, stats } = host
    const figures = {
      id,
      loop,
      heapBytes: heap.memoryBytes,
      heapBytesMax: heap.memoryBytesMax,
      memoryBytes: stats.memoryBytes,
      workers: stats.awake + stats.asleep,
    }
    return {
      ...super.infoOf(host),
      ...(this.max > 1 && this.shared.includes(host) && { host: figures }),
      ...(host.onlyWorker && { worker: formatWorkerId(host.onlyWorker) }),
      ...(host.rehearsing && { rehearsing: true }),
    }
  }

  #down(host: HostProcess, how: string, ranMs: number): void {
    if (host.crashed)
      this.quarantine.crashed(host, host === this.current ? undefined : this.current)
    if (host.crashed && host.generation === this.generation)
      this.crashedMs = this.deps.world.clock.nowMs()
    if (host.wasBlocked && !host.onlyWorker && host.generation === this.generation)
      this.blockedMs = this.crashedMs
    if (host.generation === this.generation)
      for (const [name, version] of host.knownVersions) this.#knownVersions.set(name, version)
    if (host.onlyWorker) this.#isolated.down(host, ranMs)
    const hasSiblings = this.max > 1 && this.shared.some(({ isUsable }) => isUsable)
    const isReplaced =
      hasSiblings && host.crashed && !host.unused && !host.onlyWorker && !host.retiring
    this.exited(host, host.onlyWorker ? undefined : { how, ranMs, fields: { host: host.id } })
    if (isReplaced && host.generation === this.generation) this.#replace(host)
    this.#events.down(host, how, ranMs)
  }

  #replace({ id }: HostProcess): void {
    const replacements = this.#replacements
    replacements.set(
      id,
      this.addSibling().catch(() => undefined),
    )
    if (replacements.size > REPLACEMENTS_MAX) replacements.delete(replacements.keys().next().value!)
    for (const host of this.siblings()) this.quarantine.recordRunning(host)
  }
}
