import type { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Random, randomInt, sample } from '../../src/base/world.ts'
import { placementSchema } from '../../src/config/schema/members.ts'
import { figuresOf, loadOf } from '../../src/gossip/load-row.ts'
import type { LoadVector } from '../../src/gossip/types.ts'
import { choose } from '../../src/placement/choose.ts'
import { WORKER_DEMAND } from '../../src/placement/cost.ts'
import { expectedMoveMs } from '../../src/placement/plan.ts'
import type { Batch } from '../../src/placement/rebalancer.ts'
import type { Candidate, Demand, Movable } from '../../src/placement/types.ts'
import type { CpuShare } from './placement-machine.ts'
import { MEMORY_BYTES_MAX, SimNode, type SimWorker } from './placement-node.ts'
import type { Trace } from './trace.ts'

const NEWS_MS = 250
const placement = placementSchema.parse({})
/** Interval between two rounds of a node. */
export const ROUND_MS = placement.rebalanceIntervalMs
/** A move without a response is given up after this time. */
const LOST_MS = 5_000
/** The fraction of the reports that arrive second-hand, as a row with coarse figures. */
const FORWARDED = 0.5
/** The moves that a drain runs at a time. */
const DRAINED_AT_ONCE = 8

/** Who moves workers for balance: the production code, nobody, or a rival that evens out their numbers. */
export type Policy = 'aries' | 'never' | 'counts'

export interface Weather {
  /** Largest delay of load reports, and the fraction that is lost. */
  readonly newsDelayMsMax: number
  readonly newsLoss: number
  /** Fractions of the moves that the target rejects, and that are interrupted. */
  readonly refused: number
  readonly lost: number
}

/** The arrival of a worker on a node. */
export interface Arrival {
  readonly worker: SimWorker
  readonly from: SimNode
  readonly to: SimNode
  readonly why: Batch['why'] | 'drain'
  readonly atMs: number
  /** Fraction of the memory of `to` that is in use after the arrival. */
  readonly filled: number
}

type Move = Pick<Arrival, 'worker' | 'from' | 'to' | 'why'>

/**
 * Nodes that place, rebalance and usher workers with the production code, based on load reports
 * that are late or lost.
 */
export class PlacementCluster {
  readonly nodes = new Map<string, SimNode>()
  readonly workers: SimWorker[] = []
  readonly arrivals: Arrival[] = []
  refused = 0
  lost = 0
  readonly #clock: VirtualClock
  readonly #random: Random
  readonly #trace: Trace
  readonly #weather: Weather
  readonly #policy: Policy
  readonly #named = new Map<string, SimWorker>()
  readonly #moving = new Set<SimWorker>()

  constructor(
    deps: { clock: VirtualClock; random: Random; trace: Trace },
    init: { weather: Weather; policy?: Policy },
  ) {
    this.#clock = deps.clock
    this.#random = deps.random
    this.#trace = deps.trace
    this.#weather = init.weather
    this.#policy = init.policy ?? 'aries'
  }

  addNode(id: string, share: CpuShare): SimNode {
    const node = new SimNode({ clock: this.#clock, random: this.#random }, id, share)
    this.nodes.set(id, node)
    this.#clock.after(this.#random.next() * NEWS_MS, () => this.#tell(node))
    this.#clock.after(this.#random.next() * ROUND_MS, () => this.#round(node))
    return node
  }

  /** Does the same as `Drain`, and then the node leaves. */
  removeNode(node: SimNode): void {
    node.state = 'draining'
    const next = (): void => {
      const worker = [...node.workers.keys()].find((one) => !this.#moving.has(one))
      const demand = { ...WORKER_DEMAND, cpu: node.meanCpu, loop: node.meanCpu }
      const to = worker && this.#choose(node, this.#peers(node), demand)
      if (to) this.#move({ worker, from: node, to, why: 'drain' }, () => this.#clock.after(1, next))
      else if (node.workers.size > 0) this.#clock.after(100, next)
      else {
        node.state = 'gone'
        node.machine.shares.delete(node.share)
        this.nodes.delete(node.id)
      }
    }
    for (let i = 0; i < DRAINED_AT_ONCE; i++) next()
  }

  /** By default, a dearer worker has both more and longer requests. */
  addWorker(node: SimNode, cpu: number, stateBytes: number, perSecond = 16 * Math.sqrt(cpu)): void {
    const id = `sim/${this.workers.length}`
    const stays = [{ node: node.id, sinceMs: this.#clock.nowMs() }]
    const worker: SimWorker = { id, cpu, perSecond, stateBytes, stays }
    this.workers.push(worker)
    this.#named.set(id, worker)
    node.arrived(worker)
  }

  /** A request for a new worker arrives at `by`, or at a random node, which places the worker. */
  placeWorker(cpu: number, stateBytes: number, by?: SimNode): void {
    const all = [...this.nodes.values()]
    const at = by ?? all[randomInt(this.#random, all.length)]!
    const target = this.#choose(at, [this.#candidate(at, at), ...this.#peers(at)], WORKER_DEMAND)
    // Without a node that has enough memory, the request is rejected, and no worker is created.
    if (target) this.addWorker(target, cpu, stateBytes)
  }

  #choose(at: SimNode, candidates: readonly Candidate[], demand: Demand): SimNode | undefined {
    const { chosen } = choose(candidates, demand, {
      random: this.#random,
      sample: placement.candidates,
      nMachines: this.nodes.size,
      local: at.id,
    })
    if (chosen === undefined) return undefined
    at.sent.set(chosen, (at.sent.get(chosen) ?? 0) + 1)
    return this.nodes.get(chosen)
  }

  #tell(node: SimNode): void {
    if (node.state === 'gone') return
    const load = node.tell(NEWS_MS)
    const toldAtMs = this.#clock.nowMs()
    const row = forwarded(load)
    const receive = (at: SimNode, received: LoadVector): void => {
      if ((at.onMessage.get(node.id)?.toldAtMs ?? -1) >= toldAtMs) return
      at.onMessage.set(node.id, { load: received, toldAtMs })
      at.sent.delete(node.id)
    }
    receive(node, load)
    for (const peer of this.nodes.values()) {
      if (peer === node || this.#random.next() < this.#weather.newsLoss) continue
      const received = this.#random.next() < FORWARDED ? row : load
      const delayMs = this.#random.next() * this.#weather.newsDelayMsMax
      this.#clock.after(delayMs, () => receive(peer, received))
    }
    this.#clock.after(NEWS_MS, () => this.#tell(node))
  }

  #round(node: SimNode): void {
    if (node.state !== 'serving') return
    if (this.#policy === 'aries') this.#rebalance(node)
    if (this.#policy === 'counts') this.#evenOutCounts(node)
    this.#clock.after(ROUND_MS * (0.8 + 0.4 * this.#random.next()), () => this.#round(node))
  }

  /** Does the same as `Balancer`. */
  #rebalance(node: SimNode): void {
    const all = (): Movable[] => Array.from(node.workers.keys(), (worker) => node.movable(worker))
    const some = (idleMax: number): Movable[] => {
      const { busy = [], idle = [] } = Object.groupBy(all(), ({ demand }) =>
        demand.cpu > 0 ? 'busy' : 'idle',
      )
      return [...busy, ...sample(this.#random, idle, idleMax)]
    }
    const self = { ...this.#candidate(node, node), load: node.own }
    const batches = node.rebalancer.round(
      { nowMs: this.#clock.nowMs(), self, peers: this.#peers(node), workers: { all, some } },
      { random: this.#random, nMachines: this.nodes.size, hysteresis: placement.hysteresis },
    )
    for (const batch of batches) this.#moveInTurn(node, batch, 0)
  }

  #moveInTurn(from: SimNode, batch: Batch, index: number): void {
    const proposal = batch.moves[index]
    if (!proposal) return
    const to = this.nodes.get(batch.to)
    if (!to || from.state !== 'serving' || this.#clock.nowMs() > batch.untilMs) {
      from.rebalancer.giveUp(batch)
      return
    }
    this.#move(
      { worker: this.#named.get(proposal.worker)!, from, to, why: batch.why },
      (isDone) => {
        if (!isDone) {
          from.rebalancer.giveUp(batch)
          return
        }
        from.rebalancer.arrived(proposal, this.#clock.nowMs())
        this.#moveInTurn(from, batch, index + 1)
      },
    )
  }

  /** The rival knows the true numbers, and sends random workers to the node with the fewest. */
  #evenOutCounts(from: SimNode): void {
    const serving = [...this.nodes.values()].filter(({ state }) => state === 'serving')
    const to = serving.reduce((a, b) => (b.workers.size < a.workers.size ? b : a))
    const mean = this.workers.length / serving.length
    if (from.state !== 'serving' || from.workers.size < mean + 1 || to.workers.size >= mean) return
    if ([...from.workers.keys()].some((worker) => this.#moving.has(worker))) return
    const [worker] = sample(this.#random, [...from.workers.keys()], 1)
    this.#move({ worker: worker!, from, to, why: 'rebalance' }, (isDone) => {
      if (isDone) this.#evenOutCounts(from)
    })
  }

  /** The target may refuse the move, and it may be interrupted. It takes longer on a busy machine. */
  #move(move: Move, ended: (isDone: boolean) => void): void {
    const { worker, from, to } = move
    if (
      this.#random.next() < this.#weather.refused ||
      to.state !== 'serving' ||
      !to.reserve(worker)
    ) {
      this.refused++
      ended(false)
      return
    }
    const isLost = this.#random.next() < this.#weather.lost
    const stretch = Math.max(from.share.stretch, to.share.stretch)
    const waitedMs = expectedMoveMs(0) * (stretch - 1)
    const tookMs = (expectedMoveMs(worker.stateBytes) + waitedMs) * (0.5 + this.#random.next())
    if (isLost) this.lost++
    this.#moving.add(worker)
    this.#clock.after(isLost ? LOST_MS : tookMs, () => {
      const isDone = !isLost && to.state !== 'gone'
      this.#moving.delete(worker)
      if (isDone) this.#arrive(move)
      ended(isDone)
    })
  }

  #arrive(move: Move): void {
    const { worker, from, to, why } = move
    const atMs = this.#clock.nowMs()
    from.left(worker)
    to.arrived(worker)
    to.rebalancer.coming(worker.id, from.id, atMs)
    worker.stays.push({ node: to.id, sinceMs: atMs, isUshered: why === 'usher' })
    this.arrivals.push({ ...move, atMs, filled: to.memoryBytes / MEMORY_BYTES_MAX })
    this.#trace.add(`${atMs} ${worker.id} ${from.id} ${to.id} ${why}`)
  }

  #peers(node: SimNode): Candidate[] {
    return [...this.nodes.values()]
      .filter((peer) => peer !== node && peer.state === 'serving' && node.onMessage.has(peer.id))
      .map((peer) => this.#candidate(node, peer))
  }

  #candidate(at: SimNode, of: SimNode): Candidate {
    const told = at.onMessage.get(of.id) ?? { load: of.own, toldAtMs: this.#clock.nowMs() }
    const loadAgeMs = this.#clock.nowMs() - told.toldAtMs
    return { id: of.id, load: told.load, loadAgeMs, sentSince: at.sent.get(of.id) ?? 0 }
  }
}

/** The load as it arrives second-hand. */
export function forwarded(load: LoadVector): LoadVector {
  const capacity = {
    cpu: load.cpuCapacity,
    memoryBytes: load.memoryBytesMax,
    requests: load.requestsMax,
    connections: load.connectionsMax,
  }
  return loadOf(figuresOf(load, capacity), capacity, load)
}
