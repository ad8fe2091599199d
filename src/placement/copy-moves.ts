/**
 * Which copy of a command leaves this node in a round of rebalancing. Copies are priced and ushered as workers are. But a move
 * restarts the program, so only a lasting shortage is a reason for it, and one copy moves at a time.
 */
import { USHER } from './limits.ts'
import { Plan } from './plan.ts'
import type { Round, RoundOptions } from './round.ts'
import type { Movable, MoveProposal, Peer } from './types.ts'
import { proposeUsher } from './usher.ts'

/** The fraction of a copy's cost that its move must save, besides the hysteresis. */
const RESTART_SAVING = 0.25
/** Less than this part of a core, or of a smaller quota, is not worth a restart. */
const CPU_MIN = 0.05
/** After a move that gains no work, this node must still be so many times fuller than the other. */
const FAIRER_TIMES = 1.4
/** A copy has caused the shortage if it has grown by this part of the node's memory. */
const GROWN = USHER.above - USHER.below

export interface MovableCopy extends Movable {
  /** Since its start. */
  readonly grownBytes: number
  /** It has left another node for lack of memory. */
  readonly wasUshered: boolean
  /** Whether too many copies of its command would be on the machine of that node. */
  readonly crowds: (node: string) => boolean
}

export interface CopyPeer extends Peer {
  /** Its CPU load may hide how long a copy would wait there. */
  readonly isCpuUnclear: boolean
}

export interface CopyRound {
  readonly lacks: readonly ('memory' | 'cpu')[]
  readonly self: Peer
  readonly peers: readonly CopyPeer[]
  readonly copies: readonly MovableCopy[]
}

export interface CopyMove extends MoveProposal {
  readonly why: Round['why']
}

export function proposeCopyMove(round: CopyRound, options: RoundOptions): CopyMove | undefined {
  const ushered = round.lacks.includes('memory') ? forMemory(round) : undefined
  if (ushered) return { ...ushered, why: 'usher' }
  const moved = round.lacks.includes('cpu') ? forCpu(round, options) : undefined
  return moved && { ...moved, why: 'rebalance' }
}

function forMemory({ self, peers, copies }: CopyRound): MoveProposal | undefined {
  const grown = copies.filter(({ grownBytes }) => grownBytes > GROWN * self.load.memoryBytesMax)
  // It leaks. It would fill the next node, too, and whatever room the others left to it here.
  if (grown.some(({ wasUshered }) => wasUshered)) return undefined
  const usher = (some: readonly MovableCopy[]): MoveProposal | undefined => {
    const free = some.filter(({ wasUshered, demand }) => {
      return !wasUshered && demand.memoryBytes > (GROWN / 4) * self.load.memoryBytesMax
    })
    const apart = free.map((copy) => withSpread(copy))
    const options = { ...USHER, movesMax: 1 }
    return (
      proposeUsher(self, peers, apart, options)[0] ?? proposeUsher(self, peers, free, options)[0]
    )
  }
  return usher(grown) ?? usher(copies)
}

/** The move that saves most. */
function forCpu(round: CopyRound, options: RoundOptions): MoveProposal | undefined {
  const { self } = round
  const peers = round.peers.filter(({ isCpuUnclear }) => !isCpuUnclear)
  const plan = new Plan(self, peers, { ...options, movesMax: 1 })
  const saving = RESTART_SAVING + options.hysteresis
  const [best] = round.copies
    .filter(({ stays, demand }) => !stays && demand.cpu >= cpuMinOf(self.load))
    .map((copy) => withSpread(copy))
    .flatMap((copy) =>
      peers
        .filter((peer) => plan.isFasterOn(copy, peer) && plan.pays(copy, peer, saving))
        .filter((peer) => isWorthRestart(self, peer, copy))
        .map((peer) => ({ copy, peer, gain: plan.gain(copy, peer) })),
    )
    .sort((a, b) => b.gain - a.gain)
  if (best) plan.add(best.copy, best.peer)
  return plan.proposals[0]
}

/** Whether the two nodes would do more work. Otherwise a move is only fairer, and the figures of programs with a backlog are too high. */
function isWorthRestart(
  { load: own }: Peer,
  { load }: Peer,
  { demand: { cpu } }: Movable,
): boolean {
  const left = own.cpu - cpu
  const lost = Math.max(0, Math.min(own.cpu, own.cpuCapacity) - left)
  const won = Math.min(cpu, load.cpuCapacity - load.cpu)
  if (won - lost >= cpuMinOf(own)) return true
  return (FAIRER_TIMES * (load.cpu + cpu)) / load.cpuCapacity <= left / own.cpuCapacity
}

function cpuMinOf({ cpuCapacity }: Peer['load']): number {
  return CPU_MIN * Math.min(1, cpuCapacity)
}

function withSpread(copy: MovableCopy): Movable {
  const whyNot = (node: string): string | undefined =>
    copy.affinity?.whyNot?.(node) ?? (copy.crowds(node) ? 'has too many copies' : undefined)
  return { ...copy, affinity: { whyNot } }
}
