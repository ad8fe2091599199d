/** The moves that a node proposes in one round. */
import { IDLE_MAX, MOVES_MAX, RESIDENCY_MS_MIN, USHER, USHERED_MAX } from './limits.ts'
import { isAbove } from './memory-limits.ts'
import { proposeMoves, type RebalanceOptions } from './rebalance.ts'
import type { Movable, MoveProposal, Peer } from './types.ts'
import { proposeUsher } from './usher.ts'

/** The workers that live on the node. */
export interface OwnWorkers {
  all(): readonly Movable[]
  /** The busy workers, and up to `idleMax` idle ones, different ones each round. */
  some(idleMax: number): readonly Movable[]
}

export type RoundOptions = Omit<RebalanceOptions, 'movesMax' | 'residencyMsMin'>

export interface Round {
  readonly why: 'usher' | 'rebalance'
  readonly proposals: readonly MoveProposal[]
}

/** While memory is short, only ushering counts, not balance. `self`, `peers`: as for `proposeMoves`. */
export function proposeRound(
  self: Peer,
  peers: readonly Peer[],
  workers: OwnWorkers,
  options: RoundOptions,
): Round {
  // A node may have a hundred thousand workers, so look at all of them only when necessary.
  if (isAbove(USHER.above, self.load) || self.memoryBytesAim !== undefined) {
    const free = peers.filter(({ isBusy }) => !isBusy)
    const ushered = proposeUsher(self, free, workers.all(), { ...USHER, movesMax: USHERED_MAX })
    if (ushered.length > 0) return { why: 'usher', proposals: ushered }
  }
  const limits = { movesMax: MOVES_MAX, residencyMsMin: RESIDENCY_MS_MIN }
  const proposals = proposeMoves(self, peers, workers.some(IDLE_MAX), { ...options, ...limits })
  return { why: 'rebalance', proposals }
}
