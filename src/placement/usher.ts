/**
 * Memory ushering: when a node runs short of memory, freeing it is more important than balance. The smallest
 * worker that ends the shortage moves to the node with the least sufficient free memory, which keeps large
 * free areas for large workers. After Barak and Braverman, "Memory ushering in a scalable computing
 * cluster", 1998.
 */
import type { LoadVector } from '../gossip/types.ts'
import { machineCost, scaleOf, withDemand } from './cost.ts'
import { isAbove, MEMORY_SHORT, roomBelow } from './memory-limits.ts'
import type { CandidateCost, Movable, MoveProposal, Peer } from './types.ts'

/** Most nodes that the record of a decision lists besides this one. */
const LISTED_PEERS_MAX = 8

interface UsherOptions {
  /** Fraction of the memory above which workers must leave. */
  readonly above: number
  /** Fraction of the memory to free down to, and to fill a target up to at most. */
  readonly below: number
  readonly movesMax: number
}

/** The moves that bring the memory of this node below the mark, and to its aim. `self`: without the workers that are moving out. */
export function proposeUsher(
  self: Peer,
  peers: readonly Peer[],
  workers: readonly Movable[],
  options: UsherOptions,
): MoveProposal[] {
  const isFull = isAbove(options.above, self.load)
  const { memoryBytes } = self.load
  const aboveAimBytes = memoryBytes - (self.memoryBytesAim ?? memoryBytes)
  let excess = Math.max(aboveAimBytes, isFull ? -roomBelow(options.below, self.load) : 0)
  // Arrivals look like growth, so a target that became short of memory could send the workers back.
  const filled = isFull ? options.below : MEMORY_SHORT
  const room = new Map(peers.map((peer) => [peer, roomBelow(filled, peer.load)]))
  // Workers that are far smaller than the others are not those that grow.
  const bytesMin = isFull ? 0 : meanBytes(workers) / 2
  const left = workers
    .filter((worker) => worker.cannotMove === undefined && worker.demand.memoryBytes > bytesMin)
    .sort((a, b) => a.demand.memoryBytes - b.demand.memoryBytes)
  const proposals: MoveProposal[] = []
  while (excess > 0 && left.length > 0 && proposals.length < options.movesMax) {
    const index = left.findIndex((worker) => worker.demand.memoryBytes >= excess)
    const [worker] = left.splice(index < 0 ? left.length - 1 : index, 1)
    const bytes = worker!.demand.memoryBytes
    const to = bestFit(room, worker!)
    if (to === undefined) continue
    proposals.push(proposal(worker!, self, to, room))
    room.set(to, room.get(to)! - bytes)
    excess -= bytes
  }
  return proposals
}

function meanBytes(workers: readonly Movable[]): number {
  return workers.reduce((sum, { demand }) => sum + demand.memoryBytes, 0) / workers.length
}

type Room = ReadonlyMap<Peer, number>

function proposal(worker: Movable, self: Peer, to: Peer, room: Room): MoveProposal {
  const peers = [...room.keys()]
  const nMachines = peers.length + 1
  const scale = scaleOf([self, ...peers].map(({ load }) => load))
  const cost = (load: LoadVector): number => machineCost(load, nMachines, scale)
  const marginal = ({ load }: Peer): number => cost(withDemand(load, worker.demand)) - cost(load)
  const without = withDemand(self.load, worker.demand, -1)
  const costRemoved = cost(self.load) - cost(without)
  const costAdded = marginal(to)
  const { id, load, loadAgeMs } = self
  const costs: CandidateCost[] = [{ id, cost: cost(load), marginal: costRemoved, loadAgeMs }]
  // The target comes first, because only a few of many peers are listed.
  for (const peer of [to, ...peers.filter((each) => each !== to)].slice(0, LISTED_PEERS_MAX)) {
    const why = whyNot(worker, peer, room.get(peer)!)
    costs.push({
      id: peer.id,
      cost: cost(peer.load),
      marginal: marginal(peer),
      loadAgeMs: peer.loadAgeMs,
      ...(why !== undefined && { excluded: why }),
    })
  }
  return { worker: worker.id, to: to.id, demand: worker.demand, costRemoved, costAdded, costs }
}

function whyNot(worker: Movable, peer: Peer, free: number): string | undefined {
  const fits = free >= worker.demand.memoryBytes
  return worker.affinity?.whyNot?.(peer.id) ?? (fits ? undefined : 'no memory')
}

/** Returns the peer with the least free memory that is sufficient. */
function bestFit(room: Room, worker: Movable): Peer | undefined {
  let best: Peer | undefined
  for (const [peer, free] of room) {
    if (whyNot(worker, peer, free) !== undefined) continue
    if (best === undefined || free < room.get(best)!) best = peer
  }
  return best
}
