/**
 * Decides which copies this node takes: those that no node has, those that leave their node, and those that crowd a
 * machine. Each node finds the best node for a copy, and takes the copy if it is that node itself.
 */
import type { World } from '../../base/world.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { choose } from '../../placement/choose.ts'
import { NO_DEMAND, totalDemand, withDemand } from '../../placement/cost.ts'
import { isAbove, MEMORY_SHORT } from '../../placement/memory-limits.ts'
import type { Candidate, CandidateCost, Demand } from '../../placement/types.ts'
import type { ClaimReason } from '../../wire/copies.ts'
import {
  allows,
  type Claim,
  type Claims,
  copiesMaxOnMachine,
  freeIndexes,
  givesAway,
  move,
  type Self,
  type Use,
  type Wish,
} from './claims.ts'

/** What a copy is expected to use while none of its command has been measured. */
const USE: Use = { cpu: 0.25, memoryBytes: 2 ** 27 }
/** A better node that has not taken a copy in this time is passed over. It may lack the code, or see other loads. */
const PATIENCE_MS = 1_000
/** For so long, the load of a node may not show a new copy. */
const UNREPORTED_MS = 10_000
/** Every node reads the claims all the time, so each has the costs of only a few nodes. */
const COSTS_MAX = 3

export interface TakerDeps {
  /** The nodes that take new work. */
  readonly candidates: () => Candidate[]
  readonly machineOf: (node: string) => string
  readonly world: World
}

interface Wait {
  /** The claims of the command when the wait began. */
  readonly seen: string
  readonly sinceMs: number
  readonly refused: Map<string, string>
}

const demandOf = (use = USE): Demand => ({ ...NO_DEMAND, ...use })

/** The load of the node once all copies that are on their way have arrived. */
export function withCopies(
  { id, load }: Pick<Candidate, 'id' | 'load'>,
  { claims, otherCpu }: Claims,
  wallMs: number,
): LoadVector {
  const sumOf = (some: readonly Claim[]): Demand =>
    totalDemand(some.map(({ use }) => demandOf(use)))
  const own = claims.filter(({ node, next }) => (next ?? node) === id)
  const recent = own.filter(({ next, sinceMs }) => next || wallMs - sinceMs < UNREPORTED_MS)
  const expected = withDemand(load, sumOf(recent))
  const other = otherCpu?.[id]
  return other === undefined ? expected : { ...expected, cpu: other + sumOf(own).cpu }
}

export function costsOf(costs: readonly CandidateCost[]): ClaimReason['costs'] {
  const first = costs.filter(({ excluded }) => !excluded).slice(0, COSTS_MAX)
  return Object.fromEntries(first.map(({ id, marginal }) => [id, Number(marginal.toPrecision(3))]))
}

export class Taker {
  readonly #deps: TakerDeps
  /** By command. */
  #waits = new Map<string, Wait>()
  /** By command. The claims of a dead node are gone when their copies need a new one. */
  #uses = new Map<string, Use | undefined>()

  constructor(deps: TakerDeps) {
    this.#deps = deps
  }

  /** Whether another node could take the copies of this node. */
  hasOther(wish: Pick<Wish, 'pin'>, node: string): boolean {
    return this.#deps.candidates().some(({ id }) => id !== node && allows(wish, id))
  }

  /** Call it whenever the claims have been read. */
  learn(claims: readonly Claim[], wishes: readonly Wish[]): void {
    const useOf = (name: string): Use | undefined =>
      claims.find(({ command, use }) => command === name && use)?.use ?? this.#uses.get(name)
    this.#uses = new Map(wishes.map(({ command }) => [command, useOf(command)]))
  }

  /** Takes at most one copy of each command. `maySpread`: copies may move only for a better spread. */
  take(table: Claims, wishes: readonly Wish[], self: Self, maySpread: boolean): readonly Claim[] {
    const waits = this.#waits
    this.#waits = new Map()
    let { claims } = table
    // Without these, all commands would wait for the same node, and this one would take them all when its patience ends.
    const expected: Claim[] = []
    for (const wish of wishes.filter((each) => allows(each, self.node))) {
      const { command, count } = wish
      const own = claims.filter((claim) => claim.command === command && claim.index < count)
      const [index] = freeIndexes(claims, wish)
      const moving = index === undefined ? this.#movable(own, maySpread) : undefined
      if (index === undefined && !moving) continue
      const staying = own.filter((claim) => claim !== moving)
      const crowdOf = this.#crowds(staying)
      const use = moving?.use ?? this.#uses.get(command)
      const spreads = moving && !moving.isLeaving && spreadTest(wish, own, moving, crowdOf)
      const candidates = this.#candidates(
        { ...table, claims: [...claims, ...expected] },
        self,
      ).filter(
        (each) => allows(wish, each.id) && each.id !== moving?.node && (!spreads || spreads(each)),
      )
      if (moving && candidates.length === 0) continue
      const wait = this.#waitOf(waits.get(command), own)
      const rank = (demand: Demand) => this.#ranked(candidates, demand, crowdOf, wait, self.node)
      const fitting = rank(demandOf(use))
      // It has to run somewhere, and a new copy may be smaller than the old one.
      const ranked = fitting.length > 0 || spreads ? fitting : rank(demandOf())
      const chosen = ranked[0]?.id
      const choice = { to: self.node, costs: costsOf(ranked) }
      this.#waits.set(command, this.#after(wait, chosen === self.node ? undefined : chosen))
      // A copy that no good node takes is better off on a drained, sick or full node than nowhere.
      if (index !== undefined && (chosen ?? self.node) === self.node) {
        const reason = { why: 'create', ...choice } as const
        claims = [...claims, { command, index, node: self.node, sinceMs: self.wallMs, reason, use }]
      } else if (chosen !== undefined && chosen !== self.node)
        expected.push({
          command,
          index: index ?? moving!.index,
          node: chosen,
          sinceMs: self.wallMs,
          use,
        })
      else if (moving && chosen === self.node && !givesAway(wish, self))
        claims = move(claims, moving, { why: moving.isLeaving ? 'drain' : 'spread', ...choice })
    }
    return claims
  }

  #movable(claims: readonly Claim[], maySpread: boolean): Claim | undefined {
    const leaving = claims.find(({ isLeaving, next }) => isLeaving && !next)
    if (leaving || !maySpread || claims.length < 2 || claims.some(({ next }) => next))
      return leaving
    const crowdOf = this.#crowds(claims)
    const crowds = claims.map(({ node }) => crowdOf(node))
    return claims[crowds.lastIndexOf(Math.max(...crowds))]
  }

  /** Orders nodes by the copies on their machine, and then by their own. */
  #crowds(claims: readonly Claim[]): (node: string) => number {
    const { machineOf } = this.#deps
    const nodes = claims.map(({ node, next }) => next ?? node)
    const [byMachine, byNode] = [Map.groupBy(nodes, machineOf), Map.groupBy(nodes, String)]
    return (node) =>
      (byMachine.get(machineOf(node))?.length ?? 0) +
      (byNode.get(node)?.length ?? 0) / (nodes.length + 1)
  }

  #candidates(table: Claims, { wallMs }: Self): Candidate[] {
    return this.#deps
      .candidates()
      .map((each) => ({ ...each, load: withCopies(each, table, wallMs), sentSince: 0 }))
  }

  /** The nodes that have the memory: the least crowded first, and of those the cheapest. */
  #ranked(
    candidates: readonly Candidate[],
    demand: Demand,
    crowdOf: (node: string) => number,
    { refused }: Wait,
    local: string,
  ): CandidateCost[] {
    const { random } = this.#deps.world
    const { length } = candidates
    const options = { random, sample: length, nMachines: Math.max(2, length), local, refused }
    const costs = choose(candidates, demand, options).costs.filter(({ excluded }) => !excluded)
    return costs.toSorted((a, b) => crowdOf(a.id) - crowdOf(b.id))
  }

  #waitOf(last: Wait | undefined, claims: readonly Claim[]): Wait {
    const seen = claims.map(({ node, next }) => next ?? node).join()
    if (last?.seen === seen) return last
    return { seen, sinceMs: this.#deps.world.clock.nowMs(), refused: last?.refused ?? new Map() }
  }

  #after(wait: Wait, awaited: string | undefined): Wait {
    const nowMs = this.#deps.world.clock.nowMs()
    if (awaited === undefined || nowMs - wait.sinceMs < PATIENCE_MS) return wait
    wait.refused.set(awaited, 'it has not taken the copy')
    return { ...wait, sinceMs: nowMs }
  }
}

/** Whether the copy may move to a node for a better spread. Moves for CPU or memory are undone only where they endanger the command. */
function spreadTest(
  wish: Wish,
  claims: readonly Claim[],
  { node, use }: Claim,
  crowdOf: (node: string) => number,
): (candidate: Candidate) => boolean {
  if (!claims.some(({ reason }) => reason?.why === 'rebalance' || reason?.why === 'usher'))
    return ({ id }) => crowdOf(id) < crowdOf(node)
  const staying = Math.floor(crowdOf(node))
  return ({ id, load }) =>
    staying >= copiesMaxOnMachine(wish) &&
    crowdOf(id) < staying &&
    !isAbove(MEMORY_SHORT, withDemand(load, demandOf(use)))
}
