import type { Clock } from '../../../src/base/world.ts'
import type { LoadVector } from '../../../src/gossip/types.ts'
import { HostWork, WorkerMeter } from '../../../src/host/worker/turns/meter.ts'
import { Affinities } from '../../../src/node/placement/affinities.ts'
import { CONNECTIONS_PER_LOOP, REQUESTS_PER_CORE } from '../../../src/placement/limits.ts'
import { LoadSmoother } from '../../../src/placement/load-smoother.ts'
import { demandOf, Rebalancer } from '../../../src/placement/rebalancer.ts'
import type { Candidate, Movable } from '../../../src/placement/types.ts'
import { Checkup } from '../../../src/sickness/checkup.ts'
import type { Told } from '../placement-node.ts'
import type { EventLoop } from './loop.ts'

export const CLASS = 'room'
export const REPORT_MS = 250
/** As in `StatsSampler`: how often a host reports, and when it takes a worker for idle. */
const HOST_REPORT_MS = 500
const SETTLED_MS = 3_000
const OWN_BYTES = 100_000_000
const MEMORY_BYTES_MAX = 4_000_000_000

/** What the host knows of a worker. */
interface Hosted {
  readonly meter: WorkerMeter
  /** When its figures were reported. Undefined: it has had a turn since. */
  reportedMs: number | undefined
}

interface NodeInit {
  readonly id: string
  readonly loop: EventLoop
  readonly stateBytes: number
  /** The ids of all nodes, which are also the addresses of their machines. */
  readonly ids: readonly string[]
}

/** A node with the production meters and cores, and what it knows of the others. */
export class GainNode {
  readonly id: string
  readonly loop: EventLoop
  readonly workers = new Map<string, Hosted>()
  readonly rebalancer = new Rebalancer()
  readonly checkup: Checkup
  readonly work = new HostWork()
  readonly heard = new Map<string, Told>()
  /** By node: the new workers that this one has sent there since its last report. */
  readonly sent = new Map<string, number>()
  /** The requests that are queued or running. */
  requests = 0
  own!: LoadVector
  readonly #clock: Clock
  readonly #stateBytes: number
  readonly #affinities: Affinities
  readonly #smoother = new LoadSmoother()
  #cpuMs = 0
  #stretch = 1
  #atReport = { cpuMs: 0, busyMs: 0 }
  #atHostReport = { nowMs: 0, cpuMs: 0, busyMs: 0 }
  #host = { loop: 0, requests: 0 }

  constructor(clock: Clock, { id, loop, stateBytes, ids }: NodeInit) {
    this.#clock = clock
    this.id = id
    this.loop = loop
    this.#stateBytes = stateBytes
    this.checkup = new Checkup({ id, role: 'node', host: id })
    // A class without rules needs no more of them.
    const membership = { members: () => ids.map((one) => ({ id: one, role: 'node', host: one })) }
    const config = { classes: new Map([[CLASS, {}]]) }
    this.#affinities = new Affinities({ membership } as never, {
      node: id,
      config: () => config as never,
    })
    this.heard.set(id, { load: this.report(), toldAtMs: 0 })
  }

  open(name: string): void {
    this.#smoother.workerArrived(this.#meanCpu)
    const meter = new WorkerMeter({ clock: this.#clock, work: this.work })
    this.workers.set(name, { meter, reportedMs: undefined })
  }

  /** Queues work of so many milliseconds on a core of speed 1. `done` gets the time for which it held the loop. */
  run(workMs: number, done: (heldMs: number) => void): void {
    const nowMs = this.#clock.nowMs()
    const cpuMs = workMs / this.loop.plan.speed
    const heldMs = this.loop.add(cpuMs, nowMs)
    this.#clock.after(this.loop.freeMs - nowMs, () => {
      this.#cpuMs += cpuMs
      done(heldMs)
    })
  }

  /** A turn of the worker has just held the loop for so long. `front`: the address that its request came from. */
  count(name: string, heldMs: number, front: string): void {
    const hosted = this.workers.get(name)!
    hosted.meter.ran(this.#clock.nowMs() - heldMs)
    hosted.meter.exchanged({ address: front }, 500)
    hosted.reportedMs = undefined
  }

  /** The workers as `Balancer` sees them. */
  movables(): Movable[] {
    const how = { speed: this.loop.plan.speed, stretch: this.#stretch }
    const stateBytes = this.#stateBytes
    return Array.from(this.workers, ([id, { meter }]) => {
      const { cpuShare, loopShare, ioBytesPerSecond } = meter
      const use = { cpuShare, loopShare, ioBytesPerSecond, memoryBytes: stateBytes, sessions: 0 }
      const ageMs = this.#clock.nowMs() - meter.openedMs
      const affinity = this.#affinities.of({ class: CLASS, key: id }, meter.traffic)
      return { id, demand: demandOf(use, how), stateBytes, ageMs, affinity }
    })
  }

  /** The nodes that it has heard of, itself included. */
  candidates(): Candidate[] {
    return Array.from(this.heard, ([id, { load, toldAtMs }]) => {
      const loadAgeMs = this.#clock.nowMs() - toldAtMs
      return { id, load, loadAgeMs, sentSince: this.sent.get(id) ?? 0 }
    })
  }

  /** `moved`: the workers that a batch has brought there, of which this node may have had no report. */
  doubts(peer: string, moved = 0): boolean {
    const workers = (this.heard.get(peer)?.load.workers ?? 0) + (this.sent.get(peer) ?? 0) + moved
    return this.checkup.doubtOf(peer, this.#clock.nowMs(), undefined, workers) !== undefined
  }

  /** Measures the last `REPORT_MS`, and returns the load for the other nodes. */
  report(): LoadVector {
    const nowMs = this.#clock.nowMs()
    if (nowMs - this.#atHostReport.nowMs > HOST_REPORT_MS - 1) this.#hostReports(nowMs)
    const [before, now] = [this.#atReport, { cpuMs: this.#cpuMs, busyMs: this.loop.busyMs(nowMs) }]
    this.#atReport = now
    const part = (name: keyof typeof now): number => (now[name] - before[name]) / REPORT_MS
    const read = this.loop.read(part('cpuMs'), part('busyMs'), nowMs, REPORT_MS)
    this.#stretch = read.stretch
    const { cores, speed } = this.loop.plan
    const measured = { cpu: read.cores * read.stretch * speed, ...this.#host, ioBytesPerSecond: 0 }
    const { reported, local } = this.#smoother.sample(measured, REPORT_MS)
    const workers = this.workers.size
    const rest = {
      cpuCapacity: cores * speed,
      memoryBytes: OWN_BYTES + workers * this.#stateBytes,
      memoryBytesMax: MEMORY_BYTES_MAX,
      requestsMax: cores * REQUESTS_PER_CORE,
      connections: 0,
      connectionsMax: CONNECTIONS_PER_LOOP,
      workers,
      classes: [{ name: CLASS, workers, cpu: this.#meanCpu, stateBytes: this.#stateBytes }],
      lagMs: 0,
    }
    this.own = { ...local, ...rest }
    return { ...reported, ...rest }
  }

  get #meanCpu(): number {
    let cpu = 0
    for (const { meter } of this.workers.values()) cpu += meter.cpuShare
    return (cpu * this.loop.plan.speed) / Math.max(1, this.workers.size)
  }

  #hostReports(nowMs: number): void {
    const before = this.#atHostReport
    this.#atHostReport = { nowMs, cpuMs: this.#cpuMs, busyMs: this.loop.busyMs(nowMs) }
    const busyMs = this.#atHostReport.busyMs - before.busyMs
    const rates = this.work.rates(this.#cpuMs - before.cpuMs, busyMs)
    for (const hosted of this.workers.values()) {
      if (hosted.reportedMs === undefined) {
        hosted.meter.sample(rates)
        hosted.reportedMs = nowMs
      } else if (nowMs - hosted.reportedMs >= SETTLED_MS) {
        hosted.meter.settle(rates)
        hosted.reportedMs = Number.POSITIVE_INFINITY
      }
    }
    this.#host = { loop: busyMs / (nowMs - before.nowMs), requests: this.requests }
  }
}
