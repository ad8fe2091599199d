/**
 * What the loads of the nodes will be once the moves of this node have ended and show in the reports. It averages the
 * figures that fluctuate (`estimate.ts`), and says how much of a difference between two nodes may be noise.
 */
import { FRACTION_MAX } from '../gossip/load-row.ts'
import type { LoadVector } from '../gossip/types.ts'
import {
  costBase,
  demandOn,
  IO_BYTES_PER_SECOND_MAX,
  isOverloaded,
  loopsOf,
  meanLoop,
  NO_DEMAND,
  speedOf,
  totalDemand,
  withDemand,
  workersPerLoop,
} from './cost.ts'
import { Estimate } from './estimate.ts'
import { ALIKE_TIMES, COMPARED_MAX, STARVED_STRETCH } from './limits.ts'
import type { Demand, MoveProposal, Peer } from './types.ts'

/** A host reports twice a second, and `LoadSmoother` follows it with about this time constant. */
const UNMEASURED_MS = 500
const FOLLOWS_MS = 700
/** Moves are forgotten this long after their end. */
const KEPT_MS = 20_000
/** A peer that has just come probably does lack work, and its start and the moves make its figures uncertain. */
const NEW_PEER = { forMs: 15_000, doubted: 0.5 }
/** For so long, the figures of a new node show its start and not its work. */
const START_MS = { loop: 1_500, cpu: 5_000 }
/** For so long, a node may report the speed 1 because it has not measured its own yet. */
const SPEED_UNKNOWN_MS = 7_000
/** Speed makes up for at most this difference in utilisation. Otherwise a full node would be cheaper than a slow, idle one. */
const SPEED_LEAD_MAX = 0.7
/** Above this utilisation, CPU figures do not say which node is worse off: they count waiting in different ways. */
const SATURATED = 1.1
/** They do say so when one is above this utilisation, and this many times the other. */
const STARVED = { above: STARVED_STRETCH, times: 2 }
/** For so long, the last exact CPU load of a starved node stands in for those that gossip has cut off. */
const EXACT_KEPT_MS = 15_000
/** An event loop that has been this busy for so long has a backlog. */
const BACKLOG = { loop: 0.97, ms: 3_000 }

const FIGURES = ['cpu', 'loop', 'ioBytesPerSecond'] as const
type Figure = (typeof FIGURES)[number]

interface Known {
  readonly estimates: Record<Figure, Estimate>
  /** When it was first among the peers. */
  readonly sinceMs: number
  /** Its number of workers then. */
  readonly cameWith: number
  load: LoadVector
  measuredMs: number
  /** When its event loop last had time to spare. */
  sparedMs: number
}

export class Outlook {
  readonly #known = new Map<string, Known>()
  /** The moves of this node, with the time of their end. Infinity: under way. */
  readonly #moves = new Map<MoveProposal, number>()
  readonly #exactCpu = new Map<string, { readonly cpu: number; readonly atMs: number }>()
  #self = ''
  /** Whether this node began without workers of its own. */
  #hasCome: boolean | undefined

  /** The moves that have not ended. */
  get underWay(): MoveProposal[] {
    return [...this.#moves].flatMap(([move, endedMs]) => (Number.isFinite(endedMs) ? [] : [move]))
  }

  /** Takes the newest reports, and returns the same nodes with their expected loads. */
  update(self: Peer, peers: readonly Peer[], nowMs: number): { self: Peer; peers: Peer[] } {
    this.#self = self.id
    this.#hasCome ??= self.load.workers === 0 || peers.some(({ hasSent }) => hasSent)
    this.#forget(new Set([self, ...peers].map(({ id }) => id)), nowMs - KEPT_MS)
    const all = [...this.#moves]
    const byTarget = Map.groupBy(all, ([move]) => move.to)
    // Nodes that go by more CPU load than gossip forwards disagree, and send work back and forth. That cannot happen with
    // a peer that is as fast and has CPU to spare, or that is far better off.
    const uncapped = this.#expected(self, all, -1, nowMs)
    const uncut = peers.map((peer) => this.#uncut(peer, nowMs))
    const relieves = ({ load }: Peer): boolean => !isCut(load) && isStarvedBeside(uncapped, load)
    const hasTaker = uncut
      .filter(({ isAvoided }) => !isAvoided)
      .some((peer) => relieves(peer) || (this.#slowness(peer.id) <= 1 && !isOverloaded(peer.load)))
    const capped = (load: LoadVector): LoadVector =>
      hasTaker ? load : { ...load, cpu: Math.min(load.cpu, FRACTION_MAX * load.cpuCapacity) }
    const own = capped(uncapped)
    const doubted = doubtedAmong(Math.min(COMPARED_MAX, peers.length))
    const ownIsSaturated = isSaturated(own)
    const expected = uncut.map((reported): Peer => {
      const whole = this.#expected(reported, byTarget.get(reported.id) ?? [], 1, nowMs)
      const newForMs = this.#newForMs(reported.id, whole, nowMs)
      const isStarting = newForMs < START_MS.cpu
      // The event loop of a starved node is idle once its workers have left, and would attract them again.
      const isStarved = !isStarting && isStarvedBeside(whole, uncapped)
      const isRelief = !isStarting && relieves(reported) && isStarvedBeside(uncapped, whole)
      const load = isStarved ? whole : capped(whole)
      const areSaturated =
        ownIsSaturated && !isStarved && !isRelief && (isStarting || isSaturated(load))
      // A saturated event loop is too coarse a measure to improve on the first shares.
      const mayLackWork = !areSaturated && meanLoop(load) < meanLoop(own)
      const isNew = isStarting || (mayLackWork && newForMs < NEW_PEER.forMs)
      const doubt = this.#doubt(reported.id, isNew ? NEW_PEER.doubted : doubted)
      const slowness = this.#slowness(reported.id)
      const latest = reported.load
      const peer = { ...reported, load, latest, doubt, isNew, isStarting, isRelief, slowness }
      if (!areSaturated) return peer
      const { cpu, cpuCapacity } = own
      const alike = { load: { ...load, cpu, cpuCapacity }, doubt: { ...doubt, cpu: 0 } }
      const throttling = loopQuotaOf(own) / loopQuotaOf(load)
      return { ...peer, ...alike, isSaturated: true, throttling }
    })
    const averaged = { ...self, load: own, latest: self.load, isSaturated: ownIsSaturated }
    return { self: averaged, peers: expected }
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
      const total = this.#totalOn(
        node,
        some.map(({ demand }) => demand),
      )
      for (const figure of FIGURES) {
        known.estimates[figure].shift((times * total[figure]) / capacityOf(figure, known.load))
      }
    }
    shift(this.#self, moves, -sign)
    for (const [to, some] of Map.groupBy(moves, (move) => move.to)) shift(to, some, sign)
  }

  /** Without this, a load of 800 % would seem to drop to 127 % with each forwarded report. */
  #uncut(peer: Peer, nowMs: number): Peer {
    const { id, load } = peer
    if (!isCut(load)) this.#exactCpu.set(id, { cpu: load.cpu, atMs: nowMs })
    const exact = this.#exactCpu.get(id)
    if (!exact || nowMs - exact.atMs > EXACT_KEPT_MS) return peer
    if (exact.cpu <= STARVED.above * load.cpuCapacity) return peer
    return { ...peer, load: { ...load, cpu: exact.cpu } }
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
    const load = withDemand(this.#withoutStart(node, nowMs), this.#totalOn(node.id, unseen), sign)
    const { estimates } = this.#sample(node.id, load, measuredMs, nowMs)
    const value = (figure: Figure): number => estimates[figure].value * capacityOf(figure, load)
    return {
      ...load,
      cpu: value('cpu'),
      loop: value('loop'),
      ioBytesPerSecond: value('ioBytesPerSecond'),
    }
  }

  /** What these demands of this node need on that one. */
  #totalOn(node: string, demands: readonly Demand[]): Required<Demand> {
    return { ...NO_DEMAND, ...demandOn({ slowness: this.#slowness(node) }, totalDemand(demands)) }
  }

  /** See `Peer.slowness`. */
  #slowness(node: string): number {
    const speed = (id: string): number | undefined => {
      const known = this.#known.get(id)
      if (!known) return undefined
      const told = speedOf(known.load)
      return told === 1 && known.measuredMs - known.sinceMs < SPEED_UNKNOWN_MS ? undefined : told
    }
    const [own, other] = [speed(this.#self), speed(node)]
    if (own === undefined || other === undefined) return 1
    if (Math.max(own / other, other / own) <= ALIKE_TIMES) return 1
    const most = costBase(this.#known.size) ** SPEED_LEAD_MAX
    return Math.min(most, Math.max(1 / most, own / other))
  }

  /** The event loop of a new node is busy with its start. Only what its workers use counts. */
  #withoutStart({ id, load }: Peer, nowMs: number): LoadVector {
    // A forwarded report may lack the classes.
    const isTold = load.workers === 0 || load.classes.length > 0
    if (id === this.#self || !isTold || this.#newForMs(id, load, nowMs) >= START_MS.loop)
      return load
    const used = load.classes.reduce((sum, { workers, cpu }) => sum + workers * cpu, 0)
    return { ...load, loop: Math.min(load.loop, used) }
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
      const cameWith = load.workers
      known = { estimates, sinceMs: nowMs, cameWith, load, measuredMs, sparedMs: measuredMs }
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
    // The figure cannot rise above 100 %, so on a busy node even a great rise may pass for noise.
    if (part('loop') < BACKLOG.loop) known.sparedMs = measuredMs
    if (measuredMs - known.sparedMs >= BACKLOG.ms) known.estimates.loop.settle(part('loop'))
    // The CPU load of a start says nothing about later, so it is not averaged in.
    if (this.#newForMs(node, load, nowMs) < START_MS.cpu)
      known.estimates.cpu = new Estimate(part('cpu'))
    return Object.assign(known, { load, measuredMs })
  }

  /** How long ago the peer came with few workers. Infinity: it came with its share. */
  #newForMs(peer: string, load: LoadVector, nowMs: number): number {
    const { sinceMs = nowMs, cameWith = load.workers } = this.#known.get(peer) ?? {}
    const own = this.#known.get(this.#self)!
    // For a node that has come itself, an empty peer that was there before is not new.
    const wasThere = this.#hasCome && sinceMs === own.sinceMs
    return !wasThere && cameWith / loopsOf(load) < workersPerLoop(own.load) / 2
      ? nowMs - sinceMs
      : Number.POSITIVE_INFINITY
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
    for (const node of this.#exactCpu.keys()) if (!present.has(node)) this.#exactCpu.delete(node)
  }
}

/** The standard deviations of a difference that count as noise. More among many peers, of which one is always lucky. */
function doubtedAmong(peers: number): number {
  return Math.max(2, 1.5 + Math.log2(peers) / 2)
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
  return figure === 'loop' ? loopsOf(load) : IO_BYTES_PER_SECOND_MAX
}

function isSaturated({ cpu, cpuCapacity }: LoadVector): boolean {
  return cpu > SATURATED * cpuCapacity
}

/** Whether the CPU load is the highest that gossip forwards, so that the true one may be any higher. */
function isCut({ cpu, cpuCapacity }: LoadVector): boolean {
  return Math.abs(cpu / cpuCapacity - FRACTION_MAX) < 1e-6
}

function isStarvedBeside(load: LoadVector, other: LoadVector): boolean {
  const least = Math.max(STARVED.above, (STARVED.times * other.cpu) / other.cpuCapacity)
  return load.cpu / load.cpuCapacity > least
}

/** The part of a core that the event loop can get. */
function loopQuotaOf(load: LoadVector): number {
  return Math.min(1, load.cpuCapacity / speedOf(load))
}
