import type { Clock, Random } from '../../src/base/world.ts'
import type { LoadVector } from '../../src/gossip/types.ts'
import { HostWork, WorkerMeter } from '../../src/host/worker/turns/meter.ts'
import { MEMORY_FULL, REQUESTS_PER_CORE } from '../../src/placement/limits.ts'
import { LoadSmoother } from '../../src/placement/load-smoother.ts'
import { demandOf, Rebalancer } from '../../src/placement/rebalancer.ts'
import type { Movable } from '../../src/placement/types.ts'
import type { CpuShare, SimMachine } from './placement-machine.ts'

/** What a node uses without workers: cores outside the event loop of its workers, and memory. */
const OWN_CPU = 0.03
const OWN_BYTES = 50_000_000
export const MEMORY_BYTES_MAX = 2_000_000_000
/** As in `StatsSampler`: how often a host reports, and when it takes a worker for idle. */
const HOST_REPORT_MS = 500
const SETTLED_MS = 3_000
/** The CPU time of a move at each end. */
const MOVE_CPU_MS = 1.5

export interface SimWorker {
  readonly id: string
  /** The mean use of a core of speed 1, by requests that arrive at random at this rate. */
  readonly cpu: number
  readonly perSecond: number
  readonly stateBytes: number
  /** The nodes that it has been on, in order, with the times of arrival. */
  readonly stays: {
    readonly node: string
    readonly sinceMs: number
    readonly isUshered?: boolean
  }[]
}

/** What the host knows of a worker. */
interface Hosted {
  readonly meter: WorkerMeter
  nextRequestMs: number
  /** When its figures were reported. Undefined: it has had a request since. */
  reportedMs: number | undefined
}

export interface Told {
  readonly load: LoadVector
  readonly toldAtMs: number
}

/** A node: its real state, what it measures of it with the production meters, and what it knows of the others. */
export class SimNode {
  readonly id: string
  readonly share: CpuShare
  readonly workers = new Map<SimWorker, Hosted>()
  readonly rebalancer = new Rebalancer()
  readonly onMessage = new Map<string, Told>()
  /** By peer: the workers that this node has sent there since it received the last report. */
  readonly sent = new Map<string, number>()
  /** `draining` nodes accept no workers. */
  state: 'serving' | 'draining' | 'gone' = 'serving'
  /** CPU time that its event loop needs besides requests: to start, and for moves. */
  choresMs = 0
  /** The load that the node uses for its own decisions. */
  own: LoadVector
  readonly #clock: Clock
  readonly #random: Random
  readonly #load = new LoadSmoother()
  readonly #work = new HostWork()
  /** Since the host's last report. */
  #since = { ms: 0, cpuMs: 0, busyMs: 0 }
  #host = { loop: 0, requests: 0 }
  #reservedBytes = 0
  #hasReported = false

  constructor(deps: { clock: Clock; random: Random }, id: string, share: CpuShare) {
    this.#clock = deps.clock
    this.#random = deps.random
    this.id = id
    this.share = share
    this.own = this.#report(0)
  }

  get machine(): SimMachine {
    return this.share.machine
  }

  /** CPU demand of its workers, in cores of speed 1. */
  get workersCpu(): number {
    let cpu = 0
    for (const worker of this.workers.keys()) cpu += worker.cpu
    return cpu
  }

  get memoryBytes(): number {
    let bytes = OWN_BYTES + this.machine.otherBytes
    for (const worker of this.workers.keys()) bytes += worker.stateBytes
    return bytes
  }

  /** Serves the requests of the last `elapsedMs`, measures the load and returns the report for the other nodes. */
  tell(elapsedMs: number): LoadVector {
    this.share.run(this.#serve() + this.choresMs, elapsedMs)
    this.choresMs = 0
    this.#since.ms += elapsedMs
    this.#since.cpuMs += this.share.used * elapsedMs
    this.#since.busyMs += this.share.busy * elapsedMs
    if (this.#since.ms >= HOST_REPORT_MS) this.#hostReports()
    return this.#report(elapsedMs)
  }

  /** The worker as `Balancer` sees it. */
  movable(worker: SimWorker): Movable {
    const { id, stateBytes, stays } = worker
    const { meter } = this.workers.get(worker)!
    const { cpuShare, ioBytesPerSecond } = meter
    const use = { cpuShare, ioBytesPerSecond, memoryBytes: stateBytes, sessions: 0 }
    const demand = demandOf(use, { speed: this.machine.speed, stretch: this.share.stretch })
    return { id, demand, stateBytes, ageMs: this.#clock.nowMs() - stays.at(-1)!.sinceMs }
  }

  /**
   * Reserves memory for a worker, and returns whether there was enough. Workers admitted since the
   * last measurement count.
   */
  reserve({ stateBytes }: SimWorker): boolean {
    const bytes = this.#reservedBytes + stateBytes
    if (this.own.memoryBytes + bytes > MEMORY_FULL * MEMORY_BYTES_MAX) return false
    this.#reservedBytes = bytes
    return true
  }

  arrived(worker: SimWorker): void {
    // As in production, the node knows only what its other workers use.
    this.#load.workerArrived(this.meanCpu)
    const meter = new WorkerMeter({ clock: this.#clock, work: this.#work })
    const nextRequestMs = this.#clock.nowMs() + this.#gapMs(worker)
    this.workers.set(worker, { meter, nextRequestMs, reportedMs: undefined })
    this.choresMs += MOVE_CPU_MS
  }

  left(worker: SimWorker): void {
    this.workers.delete(worker)
    this.choresMs += MOVE_CPU_MS
  }

  /** The measured use of a worker, in the mean. */
  get meanCpu(): number {
    let cpu = 0
    for (const { meter } of this.workers.values()) cpu += meter.cpuShare
    return cpu / Math.max(1, this.workers.size)
  }

  /** Returns the CPU time of the requests that have arrived. */
  #serve(): number {
    const nowMs = this.#clock.nowMs()
    let workMs = 0
    for (const [worker, hosted] of this.workers) {
      for (; hosted.nextRequestMs <= nowMs; hosted.nextRequestMs += this.#gapMs(worker)) {
        const ms = (1_000 * worker.cpu) / worker.perSecond / this.machine.speed
        hosted.meter.ran(nowMs - ms)
        hosted.reportedMs = undefined
        workMs += ms
      }
    }
    return workMs
  }

  #gapMs({ perSecond }: SimWorker): number {
    return (-1_000 * Math.log(1 - this.#random.next())) / perSecond
  }

  #hostReports(): void {
    const nowMs = this.#clock.nowMs()
    const rates = this.#work.rates(this.#since.cpuMs)
    const loop = this.#since.busyMs / this.#since.ms
    this.#since = { ms: 0, cpuMs: 0, busyMs: 0 }
    for (const hosted of this.workers.values()) {
      if (hosted.reportedMs === undefined) {
        hosted.meter.sample(rates)
        hosted.reportedMs = nowMs
      } else if (nowMs - hosted.reportedMs >= SETTLED_MS) {
        hosted.meter.settle(rates)
        hosted.reportedMs = Number.POSITIVE_INFINITY
      }
    }
    // The length of a queue at one instant.
    let requests = 0
    while (this.#random.next() < Math.min(0.95, loop)) requests++
    this.#host = { loop, requests }
  }

  #report(elapsedMs: number): LoadVector {
    const { share, machine } = this
    const beside = OWN_CPU * 2 * this.#random.next()
    const cpu = Math.min(share.cores, share.reading + beside) * share.stretch * machine.speed
    // Like `Machine`, it has no rate to report at first.
    const measured = { cpu: this.#hasReported ? cpu : 0, ...this.#host, ioBytesPerSecond: 0 }
    const { reported, local } = this.#load.sample(measured, elapsedMs)
    this.#hasReported = elapsedMs > 0
    this.#reservedBytes = 0
    const rest = {
      cpuCapacity: share.cores * machine.speed,
      memoryBytes: this.memoryBytes,
      memoryBytesMax: MEMORY_BYTES_MAX,
      requestsMax: share.cores * REQUESTS_PER_CORE,
      connections: 0,
      connectionsMax: 20_000,
      workers: this.workers.size,
      classes: [
        {
          name: 'sim',
          workers: this.workers.size,
          cpu: this.meanCpu * machine.speed,
          stateBytes: 0,
        },
      ],
      lagMs: 0,
    }
    this.own = { ...local, ...rest }
    return { ...reported, ...rest }
  }
}
