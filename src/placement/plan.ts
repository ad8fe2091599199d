/** The moves of one round while they are chosen, and the loads that they would leave. */
import type { Random } from '../base/world.ts'
import type { LoadVector } from '../gossip/types.ts'
import { placeCost } from './affinity.ts'
import {
  costBase,
  demandOn,
  machineCost,
  meanLoop,
  type Resource,
  scaleOf,
  withDemand,
} from './cost.ts'
import { USHER } from './limits.ts'
import { isAbove, roomBelow } from './memory-limits.ts'
import { type Level, levelOf, type Pricing } from './shares.ts'
import type { CandidateCost, Demand, Movable, MoveProposal, Peer } from './types.ts'

/** Least duration of a move, and its copy rate. They determine its cost and the least stay of a worker. */
const MOVE_MS_MIN = 20
const MOVE_BYTES_PER_MS = 100_000
/** A move must have paid for itself within this time. */
const PAYBACK_MS = 30_000
/** Clients do not feel a smaller gain in the time of their requests. */
const FASTER_TIMES = 1.15
/** An event loop counts as this busy at most, so that the wait in its queue is finite. */
const LOOP_MAX = 0.99
/** Most nodes that the record of a decision lists besides this one. */
const LISTED_PEERS_MAX = 8

/** Expected duration of moving a worker of that size, in milliseconds. */
export function expectedMoveMs(stateBytes: number): number {
  return MOVE_MS_MIN + stateBytes / MOVE_BYTES_PER_MS
}

/** Whether the worker must not be on the node any more, because the configuration has changed. */
export function isMisplaced({ affinity }: Movable, node: string): boolean {
  return affinity?.whyNot?.(node) !== undefined
}

/** How many times as long a request takes on this node as on the peer: by their average loads, or by their last reports. */
export function speedup(self: Peer, peer: Peer, by: 'load' | 'latest'): number {
  const there = (peer.slowness ?? 1) * slowdownOf(peer[by] ?? peer.load)
  return slowdownOf(self[by] ?? self.load) / there
}

export class Plan {
  readonly self: Peer
  readonly peers: readonly Peer[]
  readonly pricing: Pricing
  readonly proposals: MoveProposal[] = []
  readonly #movesMax: number
  /** From 0 to 1, drawn once. */
  readonly #chance: number
  readonly #loads: Map<Peer, LoadVector>
  readonly #moved = new Set<Movable>()
  /** Classes with a move whose workers should be apart. A second move would need new counts. */
  readonly #spread = new Set<string>()

  constructor(
    self: Peer,
    peers: readonly Peer[],
    init: { random: Random; nMachines: number; movesMax: number },
  ) {
    this.self = self
    this.peers = peers
    this.#loads = new Map([self, ...peers].map((node) => [node, node.load]))
    this.pricing = { nMachines: init.nMachines, scale: scaleOf(this.#loads.values()) }
    this.#movesMax = init.movesMax
    this.#chance = init.random.next()
  }

  /** The level of the node after the moves so far, and with `added`. */
  level(resource: Resource, node: Peer, demand: Demand, added?: Demand): Level {
    const level = levelOf(resource, this.#load(node, added), demandOn(node, demand), this.pricing)
    return resource === 'work' ? { ...level, rise: level.rise * (node.throttling ?? 1) } : level
  }

  movesTo(peer: Peer): number {
    return this.proposals.filter(({ to }) => to === peer.id).length
  }

  /** Whether the worker may be added to the plan at all. */
  isOpenTo(worker: Movable): boolean {
    if (this.proposals.length >= this.#movesMax || this.#moved.has(worker)) return false
    return !(worker.affinity?.others && this.#spread.has(classOf(worker)))
  }

  /**
   * Whether the move is possible and pays for itself. `saving`: the fraction of the removed cost that it must save
   * besides, even if the peer's lead is partly noise. Undefined: any gain is enough.
   */
  pays(worker: Movable, peer: Peer, saving?: number, demand = worker.demand): boolean {
    if (peer.isBusy || this.#whyNot(worker, peer) !== undefined) return false
    if (this.#hasUsedItsRoom(worker, peer)) return false
    const removed = this.#removed(worker, demand)
    const added = this.#added(worker, peer, demand, saving === undefined ? undefined : peer.doubt)
    const moveShare = expectedMoveMs(worker.stateBytes) / PAYBACK_MS
    return removed - added > removed * ((saving ?? 0) + moveShare)
  }

  /** The cost that the move would save. */
  gain(worker: Movable, peer: Peer): number {
    return this.costHere(worker) - this.#added(worker, peer, worker.demand)
  }

  /** Whether the requests of the worker would take clearly less time on the peer than they do here. */
  isFasterOn({ demand }: Movable, peer: Peer): boolean {
    const there = (peer.slowness ?? 1) * slowdownOf(this.#loadWith(peer, demand))
    return there * FASTER_TIMES <= slowdownOf(this.#load(this.self))
  }

  add(worker: Movable, peer: Peer): void {
    const { id, demand, affinity } = worker
    this.proposals.push({
      worker: id,
      to: peer.id,
      demand,
      costRemoved: this.#removed(worker, demand),
      costAdded: this.#added(worker, peer, demand),
      costs: this.#costs(worker, peer),
    })
    this.#loads.set(this.self, withDemand(this.#load(this.self), demand, -1))
    this.#loads.set(peer, this.#loadWith(peer, demand))
    this.#moved.add(worker)
    if (affinity?.others) this.#spread.add(classOf(worker))
  }

  /** What the worker costs on this node, with its unmet preferences. */
  costHere(worker: Movable): number {
    return this.#removed(worker, worker.demand)
  }

  /** The cost of the worker's unmet preferences on the node. */
  placeCost({ affinity }: Movable, node: Peer): number {
    return placeCost(affinity, node, this.pricing.nMachines)
  }

  /** The cost of staying here. It exceeds that of any machine when the worker must leave. */
  #removed(worker: Movable, demand: Demand): number {
    const { self, pricing } = this
    const misplaced = isMisplaced(worker, self.id) ? 2 * costBase(pricing.nMachines) : 0
    return -this.#change(this.#load(self), demand, -1) + this.placeCost(worker, self) + misplaced
  }

  #added(worker: Movable, peer: Peer, demand: Demand, doubt?: Demand): number {
    const load = withWaiting(this.#load(peer, doubt), peer, demand)
    return this.#change(load, demandOn(peer, demand), 1) + this.placeCost(worker, peer)
  }

  #change(load: LoadVector, demand: Demand, times: 1 | -1): number {
    return this.#cost(withDemand(load, demand, times)) - this.#cost(load)
  }

  #cost(load: LoadVector): number {
    return machineCost(load, this.pricing.nMachines, this.pricing.scale)
  }

  #load(node: Peer, added?: Demand): LoadVector {
    const load = this.#loads.get(node)!
    return added ? withDemand(load, added) : load
  }

  #loadWith(peer: Peer, demand: Demand): LoadVector {
    return withWaiting(this.#load(peer, demandOn(peer, demand)), peer, demand)
  }

  #whyNot({ affinity, demand }: Movable, peer: Peer): string | undefined {
    const why = affinity?.whyNot?.(peer.id)
    return why ?? (hasRoom(this.#load(peer, demand)) ? undefined : 'no memory')
  }

  /**
   * All nodes see the same free memory on the peer, for more than one round. So each takes only a part. A worker that is
   * larger than that goes by chance.
   */
  #hasUsedItsRoom({ demand }: Movable, peer: Peer): boolean {
    const sentBytes = this.#load(peer).memoryBytes - peer.load.memoryBytes
    const part = roomBelow(USHER.below, peer.load) / (2 * this.peers.length)
    return sentBytes + demand.memoryBytes * this.#chance > part
  }

  /** The costs of the worker on this node, on its target and on some others, to explain the decision. */
  #costs(worker: Movable, target: Peer): CandidateCost[] {
    const others = this.peers.filter((peer) => peer !== target)
    return [this.self, target, ...others].slice(0, 1 + LISTED_PEERS_MAX).map((node) => {
      const isSelf = node === this.self
      const load = this.#load(node)
      const place = this.placeCost(worker, node)
      const excluded = isSelf ? undefined : this.#whyNot(worker, node)
      return {
        id: node.id,
        cost: this.#cost(load),
        marginal: Math.abs(this.#change(load, demandOn(node, worker.demand), isSelf ? -1 : 1)),
        ...(place > 0 && { place }),
        loadAgeMs: node.loadAgeMs,
        ...(excluded !== undefined && { excluded }),
      }
    })
  }
}

/**
 * Adds the time for which the demand would wait longer for the peer's quota than for this node's. It fills the event loop,
 * but has no price of its own: otherwise a small node would stay idle beside a full one.
 */
function withWaiting(load: LoadVector, { throttling = 1 }: Peer, { loop = 0 }: Demand): LoadVector {
  return throttling === 1
    ? load
    : { ...load, loop: Math.max(0, load.loop + loop * (throttling - 1)) }
}

/** How many times longer a request takes than alone, because it waits for the event loop and for a core. */
function slowdownOf(load: LoadVector): number {
  return Math.max(1, load.cpu / load.cpuCapacity) / (1 - Math.min(LOOP_MAX, meanLoop(load)))
}

function classOf({ id }: Movable): string {
  return id.slice(0, id.indexOf('/'))
}

/** Whether its memory is below the mark that ushering aims at. With a higher one, workers would go back and forth. */
function hasRoom(load: LoadVector): boolean {
  return !isAbove(USHER.below, load)
}
