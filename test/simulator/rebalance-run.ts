/** Runs a situation under one policy, and measures each phase by the true state. */
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Random, sample, seededRandom } from '../../src/base/world.ts'
import { PlacementCluster, type Policy } from './placement-cluster.ts'
import { CpuShare, SimMachine } from './placement-machine.ts'
import type { SimNode } from './placement-node.ts'
import { QUOTA, type Situation } from './rebalance-situation.ts'
import { Trace } from './trace.ts'

export const PHASE_MS = 40_000
/** Unequal nodes begin with differences that have to last, first in their work and then in their numbers of workers. */
const FIRST_PHASE_MS = 60_000
/** Moves in this last part of a phase are late. */
const LATE_MS = 20_000
const STEP_MS = 250
const STATE_BYTES = 10_000
/** The CPU time that the processes of a node still need when it is ready. */
const STARTING_MS = 300
/** Load is even when no two nodes differ by more than this part of a core, or than the dearest worker. */
const EVEN = 0.12
/** Above this utilisation of an event loop, the wait is taken to grow linearly: requests are refused. */
const KNEE = 0.9

export interface Phase {
  /** The work of the fullest node to the mean: at the most, and the least that the start and the dearest worker allow. */
  readonly fullest: number
  readonly fullestAllowed: number
  /** From when the load stayed even. Infinity: it was not at the end. */
  readonly evenMs: number
  /** Moves for balance: all, those to a node that the worker left in this phase, and the late ones. */
  readonly moves: number
  readonly back: number
  readonly late: number
  /** How many times longer a request takes than alone on a core of speed 1, in the mean. */
  readonly slowdown: number
}

export class SituationRun {
  readonly clock = new VirtualClock()
  readonly trace = new Trace()
  readonly cluster: PlacementCluster
  readonly #situation: Situation
  /** Draws the machines and the start, which are the same under every policy. */
  readonly #layout: Random
  readonly #machines: SimMachine[] = []
  #added = 0

  constructor(situation: Situation, policy: Policy, seed: number) {
    const { clock, trace } = this
    const weather = {
      newsDelayMsMax: situation.newsDelayMsMax,
      newsLoss: 0.05,
      refused: 0,
      lost: 0,
    }
    const random = seededRandom(seed)
    this.cluster = new PlacementCluster({ clock, random, trace }, { weather, policy })
    this.#situation = situation
    this.#layout = seededRandom(seed + 1)
    this.#addWorkers(Array.from({ length: situation.nodes }, () => this.#addNode()))
  }

  /** Returns the first phase, and one for each change. */
  run(): Phase[] {
    return [0, ...this.#situation.changes].map((change) => this.phase(change))
  }

  phase(change: number): Phase {
    const { clock, cluster } = this
    const beganMs = clock.nowMs()
    const phaseMs = beganMs === 0 ? FIRST_PHASE_MS : PHASE_MS
    if (change < 0) cluster.removeNode(this.#serving[0]!)
    for (let i = 0; i < change; i++) this.#addNode().choresMs = STARTING_MS
    const mean = this.#situation.work / this.#serving.length
    const dearest = Math.max(...cluster.workers.map(({ cpu }) => cpu))
    const works = (): number[] => this.#serving.map(({ workersCpu }) => workersCpu)
    const fullestAllowed = Math.max(...works(), mean + dearest) / mean
    let fullest = 0
    let unevenMs = 0
    let slowdown = 0
    for (let ms = STEP_MS; ms <= phaseMs; ms += STEP_MS) {
      clock.runUntil(beganMs + ms)
      const now = works()
      fullest = Math.max(fullest, Math.max(...now) / mean)
      if (Math.max(...now) - Math.min(...now) > Math.max(EVEN, dearest)) unevenMs = ms
      slowdown += (this.#slowdown() * STEP_MS) / phaseMs
    }
    const all = cluster.arrivals.filter(({ atMs }) => atMs > beganMs)
    const moves = all.filter(({ why }) => why !== 'drain')
    const byWorker = Map.groupBy(all, ({ worker }) => worker)
    const back = moves.filter(({ worker, to, atMs }) =>
      byWorker.get(worker)!.some((earlier) => earlier.from === to && earlier.atMs < atMs),
    )
    return {
      fullest,
      fullestAllowed,
      evenMs: unevenMs === phaseMs ? Number.POSITIVE_INFINITY : unevenMs,
      moves: moves.length,
      back: back.length,
      late: moves.filter(({ atMs }) => atMs > beganMs + phaseMs - LATE_MS).length,
      slowdown,
    }
  }

  get #serving(): SimNode[] {
    return [...this.cluster.nodes.values()].filter(({ state }) => state === 'serving')
  }

  /**
   * Each event loop is a queue. On one machine with more work than cores, all queues are as long as requests may wait, and
   * the same work gets done by few loops as by many. There it does not count that each of many gets less of a core.
   */
  #slowdown(): number {
    const { cores, work } = this.#situation
    const isSwamped = this.#machines.length === 1 && work > cores
    let weighted = 0
    for (const { workersCpu, share, machine } of this.cluster.nodes.values()) {
      const capacity = share.available * machine.speed
      const used = workersCpu / capacity
      const waiting = Math.max(1, used / KNEE) / (1 - Math.min(KNEE, used))
      weighted += (workersCpu * waiting) / (isSwamped ? 1 : capacity)
    }
    return weighted / work
  }

  #addNode(): SimNode {
    const { machines, cores, foreign } = this.#situation
    const isFirst = this.#machines.length === 0
    if (isFirst || machines === 'equal' || machines === 'unequal') {
      const [size, speed] = sample(this.#layout, [0.5, 0.7, 1, 1.5, 2], 2)
      const machine =
        machines === 'unequal'
          ? new SimMachine(Math.round(cores * size!), speed)
          : new SimMachine(cores)
      if (isFirst || foreign.on === 'all') machine.otherCpu = foreign.threads
      this.#machines.push(machine)
    }
    const quota = machines === 'containers' ? QUOTA : undefined
    return this.cluster.addNode(`n${++this.#added}`, new CpuShare(this.#machines.at(-1)!, quota))
  }

  /** Deals the workers out in random order. */
  #addWorkers(nodes: readonly SimNode[]): void {
    const { busy, idle, skew, work, perSecond } = this.#situation
    const weights = Array.from({ length: busy + idle }, (_, i) => (i < busy ? (i + 1) ** -skew : 0))
    const total = weights.reduce((sum, weight) => sum + weight, 0)
    const roots = weights.reduce((sum, weight) => sum + Math.sqrt(weight), 0)
    for (const [i, weight] of sample(this.#layout, weights, weights.length).entries()) {
      const rate = (perSecond * Math.sqrt(weight)) / roots
      this.cluster.addWorker(nodes[i % nodes.length]!, (work * weight) / total, STATE_BYTES, rate)
    }
  }
}
