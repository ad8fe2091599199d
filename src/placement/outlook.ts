/**
 * What the loads of the nodes will be once the moves of this node have ended and show in the reports. It averages the
 * figures that fluctuate (`estimate.ts`), and says how much of a difference between two nodes may be noise.
 */
import type { LoadVector } from '../gossip/types.ts'
import { IO_BYTES_PER_SECOND_MAX, NO_DEMAND, totalDemand, withDemand } from './cost.ts'
import { Estimate } from './estimate.ts'
import type { Demand, MoveProposal, Peer } from './types.ts'

/** A host reports twice a second, and `LoadSmoother` follows it with about this time constant. */
const UNMEASURED_MS = 500
const FOLLOWS_MS = 700
/** Moves are forgotten this long after their end. */
const KEPT_MS = 20_000
/** Standard deviations of a difference that count as noise. */
const DOUBTED = 2
/** A peer that has just come probably does lack work, and its start and the moves make its figures uncertain. */
const NEW_PEER = { forMs: 15_000, doubted: 0.5 }
/** See `#withoutStart`. */
const STARTS_MS = 1_500
/**
 * Above this utilisation, CPU figures do not say which node is worse off: they count waiting in different ways, and
 * gossip forwards no more than 1.27.
 */
const SATURATED = 1.1

const FIGURES = ['cpu', 'loop', 'ioBytesPerSecond'] as const
type Figure = (typeof FIGURES)[number]

interface Known {
  readonly estimates: Record<Figure, Estimate>
  readonly sinceMs: number
  readonly cameEmpty: boolean
  load: LoadVector
  measuredMs: number
}

export class Outlook {
  readonly #known = new Map<string, Known>()
  /** The moves of this node, with the time of their end. Infinity: under way. */
  readonly #moves = new Map<MoveProposal, number>()
  #self = ''

  /** The moves that have not ended. */
  get underWay(): MoveProposal[] {
    return [...this.#moves].flatMap(([move, endedMs]) => (Number.isFinite(endedMs) ? [] : [move]))
  }

  /** Takes the newest reports, and returns the same nodes with their expected loads. */
  update(self: Peer, peers: readonly Peer[], nowMs: number): { self: Peer; peers: Peer[] } {
    this.#self = self.id
    this.#forget(new Set([self, ...peers].map(({ id }) => id)), nowMs - KEPT_MS)
    const all = [...this.#moves]
    const byTarget = Map.groupBy(all, ([move]) => move.to)
    const own = this.#expected(self, all, -1, nowMs)
    const ownIsSaturated = isSaturated(own)
    const expected = peers.map((reported): Peer => {
      const load = this.#expected(reported, byTarget.get(reported.id) ?? [], 1, nowMs)
      const isNew = this.#isNew(reported.id, nowMs)
      const doubt = this.#doubt(reported.id, isNew ? NEW_PEER.doubted : DOUBTED)
      const peer = { ...reported, load, doubt, isNew }
      if (!ownIsSaturated || !isSaturated(load)) return peer
      const { cpu, cpuCapacity } = own
      const alike = { load: { ...load, cpu, cpuCapacity }, doubt: { ...doubt, cpu: 0 } }
      return { ...peer, ...alike, isSaturated: true }
    })
    return { self: { ...self, load: own, isSaturated: ownIsSaturated }, peers: expected }
  }

  begun(moves: readonly MoveProposal[]): void {
    for (const move of moves) this.#moves.set(move, Number.POSITIVE_INFINITY)
    this.#shift(moves, 1)
  }

  arrived(move: MoveProposal, nowMs: number): void {
    this.#moves.set(move, nowMs)
  }

  givenUp(moves: readonly MoveProposal[]): void {
    for (const move of moves) this.#moves.delete(move)
    this.#shift(moves, -1)
  }

  #shift(moves: readonly MoveProposal[], sign: 1 | -1): void {
    const shift = (node: string, some: readonly MoveProposal[], times: number): void => {
      const known = this.#known.get(node)
      if (!known) return
      const total = totalDemand(some.map(({ demand }) => demand))
      for (const figure of FIGURES) {
        known.estimates[figure].shift((times * total[figure]) / capacityOf(figure, known.load))
      }
    }
    shift(this.#self, moves, -sign)
    for (const [to, some] of Map.groupBy(moves, (move) => move.to)) shift(to, some, sign)
  }

  /** `sign`: whether the moves add to the load of the node, or take from it. */
  #expected(
    node: Peer,
    moves: readonly (readonly [MoveProposal, number])[],
    sign: 1 | -1,
    nowMs: number,
  ): LoadVector {
    const measuredMs = nowMs - node.loadAgeMs
    const unseen = moves.map(([{ demand }, endedMs]) => unseenOf(demand, measuredMs - endedMs))
    const load = withDemand(this.#withoutStart(node, nowMs), totalDemand(unseen), sign)
    const { estimates } = this.#sample(node.id, load, measuredMs, nowMs)
    const value = (figure: Figure): number => estimates[figure].value * capacityOf(figure, load)
    return {
      ...load,
      cpu: value('cpu'),
      loop: value('loop'),
      ioBytesPerSecond: value('ioBytesPerSecond'),
    }
  }

  /** The event loop of a node that has come without workers is busy with its start, before it can show any work. */
  #withoutStart({ id, load }: Peer, nowMs: number): LoadVector {
    const known = this.#known.get(id)
    const isStarting = known
      ? known.cameEmpty && nowMs - known.sinceMs < STARTS_MS
      : load.workers === 0
    return isStarting ? { ...load, loop: 0 } : load
  }

  #sample(node: string, load: LoadVector, measuredMs: number, nowMs: number): Known {
    const part = (figure: Figure): number => load[figure] / capacityOf(figure, load)
    let known = this.#known.get(node)
    if (!known) {
      const estimates = {
        cpu: new Estimate(part('cpu')),
        loop: new Estimate(part('loop')),
        ioBytesPerSecond: new Estimate(part('ioBytesPerSecond')),
      }
      known = { estimates, sinceMs: nowMs, cameEmpty: load.workers === 0, load, measuredMs }
      this.#known.set(node, known)
    }
    if (measuredMs <= known.measuredMs) return known
    // Workers that came or went without this node's doing took an unknown part of the load along.
    const { workers } = known.load
    const turnover = Math.abs(load.workers - workers) / Math.max(1, load.workers, workers)
    for (const figure of FIGURES) {
      const estimate = known.estimates[figure]
      estimate.blur(turnover * Math.max(estimate.value, part(figure)))
      estimate.add(part(figure), measuredMs - known.measuredMs)
    }
    return Object.assign(known, { load, measuredMs })
  }

  #isNew(peer: string, nowMs: number): boolean {
    const { sinceMs } = this.#known.get(peer)!
    return sinceMs > this.#known.get(this.#self)!.sinceMs && nowMs - sinceMs < NEW_PEER.forMs
  }

  /** `deviations`: how many standard deviations of the difference count as noise. */
  #doubt(peer: string, deviations: number): Demand {
    const own = this.#known.get(this.#self)!
    const { estimates, load } = this.#known.get(peer)!
    const doubt = { ...NO_DEMAND }
    for (const figure of FIGURES) {
      const deviation = Math.sqrt(own.estimates[figure].variance + estimates[figure].variance)
      doubt[figure] = deviations * deviation * capacityOf(figure, load)
    }
    return doubt
  }

  #forget(present: ReadonlySet<string>, beforeMs: number): void {
    for (const [move, endedMs] of this.#moves) if (endedMs < beforeMs) this.#moves.delete(move)
    for (const node of this.#known.keys()) if (!present.has(node)) this.#known.delete(node)
  }
}

/** What a report from `afterMs` after the end of a move does not show of it. Counts show at once, and rates slowly. */
function unseenOf(demand: Demand, afterMs: number): Demand {
  if (afterMs <= 0) return demand
  const part = Math.min(1, Math.exp((UNMEASURED_MS - afterMs) / FOLLOWS_MS))
  const unseen = { ...NO_DEMAND }
  for (const figure of FIGURES) unseen[figure] = part * (demand[figure] ?? 0)
  return unseen
}

function capacityOf(figure: Figure, load: LoadVector): number {
  if (figure === 'cpu') return load.cpuCapacity
  return figure === 'loop' ? 1 : IO_BYTES_PER_SECOND_MAX
}

function isSaturated({ cpu, cpuCapacity }: LoadVector): boolean {
  return cpu > SATURATED * cpuCapacity
}
