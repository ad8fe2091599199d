/**
 * Decides which copies this node takes: those that no node has, those that leave their node, and those that crowd a
 * machine. Each node finds the best node for a copy, and takes the copy if it is that node itself.
 */
import type { World } from '../../base/world.ts'
import { choose } from '../../placement/choose.ts'
import type { Candidate, Demand } from '../../placement/types.ts'
import { allows, type Claim, freeIndexes, givesAway, move, type Self, type Wish } from './claims.ts'

/** What a copy is expected to use. */
const DEMAND: Demand = { cpu: 0.25, memoryBytes: 2 ** 27, requests: 0, connections: 0, workers: 0 }
/** A better node that has not taken a copy in this time is passed over. It may lack the code, or see other loads. */
const PATIENCE_MS = 1_000
/** For so long, the load of a node may not show a new copy. */
const UNREPORTED_MS = 10_000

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

export class Taker {
  readonly #deps: TakerDeps
  /** By command. */
  #waits = new Map<string, Wait>()

  constructor(deps: TakerDeps) {
    this.#deps = deps
  }

  /** Whether another node could take the copies of this node. */
  hasOther(wish: Pick<Wish, 'pin'>, node: string): boolean {
    return this.#deps.candidates().some(({ id }) => id !== node && allows(wish, id))
  }

  /** Takes at most one copy of each command. `maySpread`: copies may move only for a better spread. */
  take(
    stored: readonly Claim[],
    wishes: readonly Wish[],
    self: Self,
    maySpread: boolean,
  ): readonly Claim[] {
    const waits = this.#waits
    this.#waits = new Map()
    let claims = stored
    for (const wish of wishes.filter((each) => allows(each, self.node))) {
      const { command, count } = wish
      const own = claims.filter((claim) => claim.command === command && claim.index < count)
      const [index] = freeIndexes(claims, wish)
      const moving = index === undefined ? this.#movable(own, maySpread) : undefined
      if (index === undefined && !moving) continue
      const staying = own.filter((claim) => claim !== moving)
      const crowdOf = this.#crowds(staying)
      const limit = moving && !moving.isLeaving ? crowdOf(moving.node) : Number.POSITIVE_INFINITY
      const candidates = this.#candidates(claims, self).filter(
        ({ id }) => allows(wish, id) && id !== moving?.node && crowdOf(id) < limit,
      )
      if (moving && candidates.length === 0) continue
      const wait = this.#waitOf(waits.get(command), own)
      const chosen = this.#best(candidates, crowdOf, wait, self.node)
      this.#waits.set(command, this.#after(wait, chosen === self.node ? undefined : chosen))
      // A copy that no good node takes is better off on a drained, sick or full node than nowhere.
      if (index !== undefined && (chosen ?? self.node) === self.node)
        claims = [...claims, { command, index, node: self.node, sinceMs: self.wallMs }]
      else if (moving && chosen === self.node && !givesAway(wish, self))
        claims = move(claims, moving, chosen)
    }
    return claims
  }

  #movable(claims: readonly Claim[], maySpread: boolean): Claim | undefined {
    const leaving = claims.find(({ isLeaving, next }) => isLeaving && !next)
    if (leaving || !maySpread || claims.some(({ next }) => next)) return leaving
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

  #candidates(claims: readonly Claim[], { wallMs }: Self): Candidate[] {
    const recent = claims.filter(({ sinceMs }) => wallMs - sinceMs < UNREPORTED_MS)
    return this.#deps.candidates().map((each) => ({
      ...each,
      sentSince: recent.filter(({ node }) => node === each.id).length,
    }))
  }

  /** The cheapest among the least crowded nodes that have the memory. */
  #best(
    candidates: readonly Candidate[],
    crowdOf: (node: string) => number,
    { refused }: Wait,
    local: string,
  ): string | undefined {
    const { random } = this.#deps.world
    const { length } = candidates
    const options = { random, sample: length, nMachines: Math.max(2, length), local, refused }
    const costs = choose(candidates, DEMAND, options).costs.filter(({ excluded }) => !excluded)
    return costs.toSorted((a, b) => crowdOf(a.id) - crowdOf(b.id))[0]?.id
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
