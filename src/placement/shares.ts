/**
 * How much of a resource a node owes to each of its peers.
 *
 * All nodes know about the same loads, so each can work out the level at which the resource would cost the same
 * everywhere. A node gives away what it has above that level, and divides it among those below in proportion to
 * what they lack. When all do so at the same time, every node arrives at the level and none passes it.
 */
import type { LoadVector } from '../gossip/types.ts'
import { costBase, price, type Resource, type Scale, usageOf } from './cost.ts'
import type { Demand } from './types.ts'

/**
 * A node above the level may be unable to give anything away: another program loads it, or one busy worker. So a node
 * also works out its shares as if none were fuller than itself, and gives at least this part of these.
 */
const UNAIDED_PART = 0.25

/** Most of its workers' demand that a node gives away in one round: the load of another program may be brief. */
const GIVEN_MAX = 0.5

/** What a resource costs on one machine. */
export interface Level {
  /** The price of a little more, as a logarithm. For machines of one size, a difference is one of utilisation. */
  readonly height: number
  /** How much the height rises with the whole demand. */
  readonly rise: number
}

export interface Pricing {
  readonly nMachines: number
  readonly scale: Scale
}

/** The height is -Infinity if `demand` needs none of the resource. */
export function levelOf(
  resource: Resource,
  load: LoadVector,
  demand: Demand,
  { nMachines, scale }: Pricing,
): Level {
  const base = costBase(nMachines)
  let cost = 0
  let growth = 0
  for (const [used, needed, capacity, weight = 1] of usageOf(resource, load, demand, scale)) {
    const part = needed / capacity
    const partCost = weight * part * price(base, used, capacity)
    cost += partCost
    growth += partCost * part
  }
  return { height: Math.log(cost) / Math.log(base), rise: growth / cost }
}

/** The part of the demand of the levels that each peer should get from `self`. */
export function sharesOf(self: Level, peers: readonly Level[]): number[] {
  const noneFuller = peers.map(({ height, rise }) => ({
    height: Math.min(height, self.height),
    rise,
  }))
  const sum = (shares: readonly number[]): number => shares.reduce((a, b) => a + b, 0)
  const together = exactShares(self, peers)
  const unaided = exactShares(self, noneFuller).map((share) => share * UNAIDED_PART)
  return sum(together) >= sum(unaided) ? together : unaided
}

/** The height that all machines can reach. */
function evenHeight(levels: readonly Level[]): number {
  let weighted = 0
  let weights = 0
  for (const { height, rise } of levels) {
    weighted += height / rise
    weights += 1 / rise
  }
  return weighted / weights
}

function exactShares(self: Level, peers: readonly Level[]): number[] {
  const even = evenHeight([self, ...peers])
  const excess = Math.min(GIVEN_MAX, (self.height - even) / self.rise)
  const lacks = peers.map(({ height, rise }) => Math.max(0, even - height) / rise)
  const lacking = lacks.reduce((a, b) => a + b, 0)
  return lacks.map((lack) => (excess > 0 && lacking > 0 ? (excess * lack) / lacking : 0))
}
