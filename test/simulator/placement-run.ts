import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Random, randomInt, seededRandom } from '../../src/base/world.ts'
import { RESIDENCY_MS_MIN } from '../../src/placement/limits.ts'
import type { SeedResult } from './area.ts'
import { type Arrival, PlacementCluster, type Weather } from './placement-cluster.ts'
import { CpuShare, SimMachine } from './placement-machine.ts'
import type { SimNode } from './placement-node.ts'
import { Trace } from './trace.ts'

const STEP_MS = 100
/**
 * A worker that returns to its previous node within this time was moved by mistake. At most 2 % may
 * do so.
 */
const RETURN_MS = 10_000
const RETURNED_MAX = 0.02

/** With load reports at most this late and no failed moves, time limits hold exactly. */
const FAIR_DELAY_MS_MAX = 1_500
const STORM_DELAY_MS_MAX = 5_000

/** One seed of the area: a cluster with a given network quality, and the violations found. */
export class PlacementRun {
  readonly clock = new VirtualClock()
  readonly random: Random
  readonly cluster: PlacementCluster
  readonly isStormy: boolean
  readonly quick: boolean
  readonly #trace = new Trace()
  readonly #violations: string[] = []
  readonly #stats: Record<string, number> = {}

  constructor(seed: number, quick: boolean) {
    this.quick = quick
    this.random = seededRandom(seed)
    this.isStormy = this.random.next() < 0.4
    this.cluster = new PlacementCluster(
      { clock: this.clock, random: this.random, trace: this.#trace },
      { weather: this.#weather() },
    )
  }

  /** Factor for time limits: larger when reports, moves and responses get lost. */
  get patience(): number {
    return this.isStormy ? 2.5 : 1
  }

  get nodes(): SimNode[] {
    return [...this.cluster.nodes.values()]
  }

  /** Mean number of workers per node. */
  get mean(): number {
    return this.cluster.workers.length / this.cluster.nodes.size
  }

  /** Adds nodes with the names `n1`, `n2` and so on. */
  addNodes(count: number): SimNode[] {
    return Array.from({ length: count }, (_, i) => this.addNode(`n${i + 1}`))
  }

  /** Adds a node on a machine of its own. */
  addNode(id: string): SimNode {
    return this.cluster.addNode(id, new CpuShare(new SimMachine(4)))
  }

  /** Advances the time and calls `check` at intervals. */
  watch(forMs: number, check: () => void = () => undefined): void {
    const untilMs = this.clock.nowMs() + forMs
    while (this.clock.nowMs() < untilMs) {
      this.clock.runUntil(this.clock.nowMs() + STEP_MS)
      check()
    }
  }

  /** Adds workers over ten seconds. Most are idle and a few are busy; their sizes differ widely. */
  arrive(count: number): void {
    for (let i = 0; i < count; i++) {
      const { cpu, stateBytes } = this.drawWorker()
      this.clock.after(this.random.next() * 10_000, () => this.cluster.placeWorker(cpu, stateBytes))
    }
  }

  drawWorker(): { cpu: number; stateBytes: number } {
    return {
      cpu: this.random.next() < 0.1 ? 0.02 * this.random.next() : 0.00005,
      stateBytes: Math.floor(2 ** (10 + 10 * this.random.next())),
    }
  }

  between(least: number, most: number): number {
    return least + randomInt(this.random, most - least + 1)
  }

  violate(what: string): void {
    this.#violations.push(`${what} at ${Math.round(this.clock.nowMs())} ms`)
  }

  /** Records a figure, keeping the largest value of each name. */
  note(name: string, value: number): void {
    this.#stats[name] = Math.max(this.#stats[name] ?? 0, value)
  }

  /** Number of moves since `sinceMs` that `which` accepts. */
  movesSince(sinceMs: number, which: (arrival: Arrival) => boolean = () => true): number {
    return this.cluster.arrivals.filter((one) => one.atMs >= sinceMs && which(one)).length
  }

  /** Checks that every worker is on exactly one node: the one where it arrived last. */
  checkWhole(): void {
    let count = 0
    for (const node of this.nodes) {
      for (const worker of node.workers.keys()) {
        count++
        if (worker.stays.at(-1)!.node !== node.id) this.violate(`${worker.id} is not where it went`)
      }
    }
    if (count !== this.cluster.workers.length) this.violate(`${count} workers are left`)
  }

  /**
   * Checks that no worker is moved for balance before the load reports can have included its
   * arrival.
   */
  checkResidency(): void {
    for (const { worker, why, atMs } of this.cluster.arrivals) {
      if (why !== 'rebalance') continue
      const at = worker.stays.findIndex(({ sinceMs }) => sinceMs === atMs)
      const stayedMs = atMs - worker.stays[at - 1]!.sinceMs
      if (stayedMs < RESIDENCY_MS_MIN) this.violate(`${worker.id} stayed for ${stayedMs} ms`)
    }
  }

  /** Checks for workers that returned at once although memory was not short, and for workers that moved again and again. */
  checkPingPong(movesPerWorkerMax: number, returnedMax = RETURNED_MAX): void {
    let returned = 0
    for (const { id, stays } of this.cluster.workers) {
      this.note('movesPerWorkerMost', stays.length - 1)
      if (stays.length - 1 > movesPerWorkerMax)
        this.violate(`${id} moved ${stays.length - 1} times`)
      for (let i = 2; i < stays.length; i++) {
        const back = stays[i]!.node === stays[i - 2]!.node
        if (back && !stays[i]!.isUshered && stays[i]!.sinceMs - stays[i - 1]!.sinceMs < RETURN_MS)
          returned++
      }
    }
    this.note('returnedPerThousand', (1_000 * returned) / this.cluster.workers.length)
    if (returned > returnedMax * this.cluster.workers.length + 2) {
      this.violate(`${returned} workers went back where they came from at once`)
    }
  }

  result(): SeedResult {
    const { workers, arrivals, refused, lost } = this.cluster
    const counts = { workers: workers.length, moves: arrivals.length, refused, lost }
    return {
      violations: this.#violations,
      stats: { ...counts, ...this.#stats },
      traceHash: this.#trace.hash(),
    }
  }

  #weather(): Weather {
    const { random } = this
    if (!this.isStormy) {
      const newsDelayMsMax = 100 + random.next() * (FAIR_DELAY_MS_MAX - 100)
      return { newsDelayMsMax, newsLoss: 0.2 * random.next(), refused: 0, lost: 0 }
    }
    return {
      newsDelayMsMax: random.next() * STORM_DELAY_MS_MAX,
      newsLoss: 0.5 * random.next(),
      refused: 0.1 * random.next(),
      lost: 0.02 * random.next(),
    }
  }
}
