import type { Logger } from '../../base/log.ts'
import { residentBytes } from '../../base/resources.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import {
  CLASSES_REPORTED_MAX,
  type ClassLoad,
  type LoadVector,
  type Membership,
} from '../../gossip/types.ts'
import { withLoops } from '../../placement/cost.ts'
import { CONNECTIONS_PER_LOOP, REQUESTS_PER_CORE } from '../../placement/limits.ts'
import { LoadSmoother, type MeasuredLoad } from '../../placement/load-smoother.ts'
import type { MemoryUse } from '../../placement/memory-limits.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import type { Pools } from '../processes/pools.ts'
import { CpuWait } from './cpu-wait.ts'
import { Machine, type MachineFigures } from './machine.ts'
import { SpeedGauge } from './speed-gauge.ts'

const INTERVAL_MS = 250
/** Under `aries dev`, where most clusters are at rest. */
const DEV_INTERVAL_MS = 1_000
/** The reported loop lag is the highest of this many reports. */
const LAGS_KEPT = 4
/** The machine is idle while it uses less than this fraction of its CPU. */
const IDLE_CPU_MAX = 0.25
/** Under a quota, the processes run in turns, so a single report says little. */
const USED_MEAN_MS = 1_000

export interface MachineUse extends MemoryUse {
  readonly cpu: number
  readonly cores: number
}

interface LoadReporterDeps {
  readonly pools: Pools
  readonly hosts: Hosts
  readonly gossip: Pick<Membership, 'setLoad'>
  readonly open: OpenWorkers
  readonly log: Logger
  readonly world: World
}

interface LoadReporterInit {
  /** The speed of one core according to the map. Undefined: it is measured. */
  readonly speed: number | undefined
  /** Started by `aries dev`. */
  readonly isDev: boolean
  /** The event loops that the workers of this node can have. */
  readonly loops: () => number
  /** Called before each report. `intervalMs`: time since the last one. */
  readonly beforeReport: (intervalMs: number) => void
  /** Called for each report with the memory of the machine. Returns the memory to report. */
  readonly guardMemory: (machine: MemoryUse) => MemoryUse
}

/** Measures the load of this node, and reports it to all members four times a second (`aries dev`: once). */
export class LoadReporter {
  readonly #deps: LoadReporterDeps
  readonly #init: LoadReporterInit
  readonly #machine: Machine
  readonly #wait: CpuWait
  readonly #gauge: SpeedGauge
  readonly #smoother = new LoadSmoother()
  readonly #intervalMs: number
  #timer: TimerHandle | undefined
  #cpuUsage = process.cpuUsage()
  #sampledMs: number
  /** How late the last reports were, the newest first. A timer of its own would wake the process more often. */
  #lagsMs: readonly number[] = []
  /** The load for decisions of this node, see `LoadSmoother`. Undefined before the first report. */
  own: LoadVector | undefined
  /** How many times longer work takes here because it waits for a core. The reported CPU use includes it. */
  stretch = 1
  /** The cores that the processes of this node have used in the last seconds. */
  usedCores = 0
  /** Of the machine or cgroup: the cores in use in the last seconds, without waiting or speed, and never the memory of a heap. Only on Linux. */
  machine: MachineUse | undefined

  constructor(deps: LoadReporterDeps, init: LoadReporterInit) {
    const { world } = deps
    this.#deps = deps
    this.#init = init
    this.#intervalMs = init.isDev ? DEV_INTERVAL_MS : INTERVAL_MS
    this.#sampledMs = world.clock.nowMs()
    this.#machine = new Machine(world)
    this.#wait = new CpuWait(world)
    this.#gauge = new SpeedGauge(
      { world },
      { given: init.speed, isIdle: () => this.#isIdle },
      (speed) => deps.log.info({ speed }, 'measured the speed of a core'),
    )
  }

  /** The speed of one core; see `SpeedGauge`. */
  get speed(): number {
    return this.#gauge.speed
  }

  /** See `CpuWait.waitShareOf`. */
  waitShareOf(child: { readonly pid: number }): number {
    return this.#wait.waitShareOf(child)
  }

  /** A worker of that class has arrived. */
  workerArrived(className: string): void {
    const known = this.#classes().find(({ name }) => name === className)
    this.#smoother.workerArrived(known?.cpu ?? 0)
  }

  /** A job has started that requested this many cores. */
  jobStarted(cpu: number): void {
    this.#smoother.workerArrived(cpu * this.speed)
  }

  start(): void {
    this.#gauge.start()
    this.#report(this.#deps.world.clock.nowMs())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#gauge.stop()
  }

  #report(dueMs: number): void {
    const { clock } = this.#deps.world
    this.#lagsMs = [Math.max(0, clock.nowMs() - dueMs), ...this.#lagsMs].slice(0, LAGS_KEPT)
    this.#init.beforeReport(this.#intervalMs)
    this.#deps.gossip.setLoad(this.#sample())
    const nextMs = clock.nowMs() + this.#intervalMs
    this.#timer = clock.after(this.#intervalMs, () => this.#report(nextMs))
  }

  /** Returns the load to report. */
  #sample(): LoadVector {
    const nowMs = this.#deps.world.clock.nowMs()
    const elapsedMs = Math.max(1, nowMs - this.#sampledMs)
    this.#sampledMs = nowMs
    const machine = this.#machine.sample()
    const { reported, local } = this.#smoother.sample(this.#measure(machine, elapsedMs), elapsedMs)
    const rest = this.#unsmoothed(machine)
    this.own = withLoops({ ...local, ...rest })
    return { ...reported, ...rest }
  }

  #measure(machine: MachineFigures, elapsedMs: number): MeasuredLoad {
    const { stats: pool } = this.#deps.pools
    const { stats: host } = this.#deps.hosts
    const usage = process.cpuUsage(this.#cpuUsage)
    this.#cpuUsage = process.cpuUsage()
    const cpuOfNode = (usage.user + usage.system) / 1_000 / elapsedMs + pool.cpu + host.cpu
    const weight = 1 - Math.exp(-elapsedMs / USED_MEAN_MS)
    this.usedCores += (cpuOfNode - this.usedCores) * weight
    const { cpu, cores, memoryBytes, memoryBytesMax } = machine
    if (cpu !== undefined && memoryBytes !== undefined) {
      const before = this.machine?.cpu ?? cpu
      this.machine = { cpu: before + (cpu - before) * weight, cores, memoryBytes, memoryBytesMax }
    }
    this.stretch = this.#stretchOf(machine)
    return {
      cpu: (machine.cpu ?? cpuOfNode) * this.stretch * this.speed,
      loop: this.#meanLoop(),
      requests: pool.requests + host.requests,
      // Only the hosts see the traffic over loopback.
      ioBytesPerSecond: Math.max(machine.ioBytesPerSecond, host.ioBytesPerSecond),
    }
  }

  #meanLoop(): number {
    const { hosts } = this.#deps
    if (hosts.max === 1) return hosts.stats.loop
    const used = hosts.serving.reduce(
      (sum, { stats, unused }) => sum + (unused ? 0 : stats.loop),
      0,
    )
    return Math.min(1, used / this.#init.loops())
  }

  #stretchOf({ cpuPressure }: MachineFigures): number {
    // The figure of the system is best where it exists. Nodes that share a machine then report the same.
    if (cpuPressure !== undefined) return 1 + cpuPressure
    const processes = [...this.#deps.hosts.infos, ...this.#deps.pools.infos]
    return this.#wait.sample([process.pid, ...processes.map(({ pid }) => pid)])
  }

  #unsmoothed(machine: MachineFigures): Omit<LoadVector, keyof MeasuredLoad> {
    const { stats: pool } = this.#deps.pools
    const { stats: host } = this.#deps.hosts
    return {
      cpuCapacity: machine.cores * this.speed,
      ...this.#init.guardMemory({
        memoryBytes: machine.memoryBytes ?? residentBytes() + pool.memoryBytes + host.memoryBytes,
        memoryBytesMax: machine.memoryBytesMax,
      }),
      requestsMax: machine.cores * REQUESTS_PER_CORE,
      connections: pool.connections + host.connections,
      connectionsMax: CONNECTIONS_PER_LOOP * this.#init.loops(),
      workers: this.#deps.open.count,
      classes: this.#classes()
        .map((one) => ({ ...one, cpu: one.cpu * this.speed }))
        .sort((a, b) => b.workers - a.workers)
        .slice(0, CLASSES_REPORTED_MAX),
      lagMs: Math.max(...this.#lagsMs),
    }
  }

  get #isIdle(): boolean {
    return this.own !== undefined && this.own.cpu < IDLE_CPU_MAX * this.own.cpuCapacity
  }

  /** The number of workers is known at once, and what they use after the hosts have reported. */
  #classes(): ClassLoad[] {
    const used = this.#deps.hosts.workers.classes()
    return Array.from(this.#deps.open.classes, ([name, workers]) => {
      const total = used.get(name) ?? { workers: 0, cpu: 0, stateBytes: 0 }
      const reported = Math.max(1, total.workers)
      const { cpu, stateBytes } = total
      return { name, workers, cpu: Math.max(0, cpu) / reported, stateBytes: stateBytes / reported }
    })
  }
}
