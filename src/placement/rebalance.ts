/**
 * Decides which workers to move, and where. Each node decides for itself once a round.
 *
 * Every move must remove more cost here than it adds there (`cost.ts`, `affinity.ts`). But all nodes decide at the same
 * time and on old reports, so a node does not make every move that pays. It makes, in this order:
 *
 * 1. Moves to a node that the worker prefers, and of workers that must not be here any more.
 * 2. Moves that hand over its shares (`shares.ts`) of work, memory, connections and I/O, each with the workers that use
 *    mostly that resource, the largest first. So few moves have a large effect.
 * 3. Moves that hand over its share of the number of workers, with those that use least. A number never sends work to a
 *    busier node.
 *
 * The hysteresis decides whether a peer gets its share. Then it gets all of it, which leaves the two far from the next move.
 * Two rules damp: a difference must have lasted unless it is urgent (`patience.ts`), and a worker that has just come stays
 * (`rests`).
 */

import { type Random, sample } from '../base/world.ts'
import { preferredNodes } from './affinity.ts'
import {
  costBase,
  demandOn,
  discounted,
  isOverloaded,
  loopsOf,
  meanLoad,
  meanLoop,
  NO_DEMAND,
  type Resource,
  totalDemand,
  usageOf,
  workersPerLoop,
} from './cost.ts'
import { COMPARED_MAX, LOOP_FULL } from './limits.ts'
import type { Debt, Patience } from './patience.ts'
import { expectedMoveMs, isMisplaced, Plan, speedup } from './plan.ts'
import { sharesOf } from './shares.ts'
import type { Demand, Movable, MoveProposal, Peer } from './types.ts'

/** Most workers to consider in one round, to limit the computation. */
const CONSIDERED_MAX = 4_096
/** Most pairs of a worker and a peer to price for one resource, for the same reason. */
const PRICED_MAX = 8_192
/** About this many rounds pass before the reports show a move. What would be repeated in each is divided by it. */
const ROUNDS_UNSEEN = 2
/** A starved node sends a worker for certain when it owes a third of it. */
const URGENT_TIMES = 3
/** Times the usual difference (`leastGap`) that is needed between saturated nodes, */
const SATURATED_TIMES = 6
/** in the number of workers, which matters only when idle ones wake up, */
const NUMBER_TIMES = 2
/** and in the logarithm of the time of a request: a smaller gain than 1.5 times is not worth what may await it on the peer. */
const SPEEDUP_TIMES = 10
/** The difference between two event loops for which a worker moves again at once. */
const FAR_LESS_BUSY = 0.5
/** A worker is young up to this age. It is short enough for a node that is full from the start. */
const YOUNG_MS = 8_000
/** A worker follows its traffic when its node has watched that for so long. */
const TRAFFIC_LASTS_MS = 15_000
/** Most moves of a round from one saturated node to another, except to a new one. Each costs CPU that is short. */
const SATURATED_MOVES_MAX = 3
/** A worker counts as idle if it does less than this part of the mean work of the node's workers. */
const IDLE_PART = 0.2
/** Clients feel this difference between two event loops. */
const CLEARLY_LESS_BUSY = 0.2
/** Up to this utilisation hardly a request waits, so a move would gain nothing. */
const EASY_LOOP = 0.25
const USED: readonly Resource[] = ['work', 'memory', 'connections', 'io']

export interface RebalanceOptions {
  readonly random: Random
  readonly nMachines: number
  /** Least fraction of the removed cost that a move must save between two machines, see `leastGap`. */
  readonly hysteresis: number
  /** Most moves proposed in a round, over all peers. */
  readonly movesMax: number
  /** Least time that a worker stays after it was opened here. */
  readonly residencyMsMin: number
  /** Absent: every difference counts at once. */
  readonly patience?: Patience
}

/**
 * Returns the proposals of one round, the most useful first. `self`, `peers`: this node and those that may receive
 * work, with their loads after all moves that this node has begun. `workers`: the workers that are staying here.
 */
export function proposeMoves(
  self: Peer,
  peers: readonly Peer[],
  workers: readonly Movable[],
  options: RebalanceOptions,
): MoveProposal[] {
  const movable = workers.filter((worker) => isMovable(worker, self.id, options))
  const considered = sample(options.random, movable, CONSIDERED_MAX)
  const mean = meanLoad([self, ...peers].map(({ load }) => load))!
  const compared = choosePeers(self, peers, considered, options).map((peer) => ({
    ...peer,
    load: discounted(peer.load, peer.loadAgeMs, mean),
  }))
  const plan = new Plan(self, compared, options)
  // In a large cluster, other nodes look at a peer in each round, and they do not know what the last ones sent.
  const part = compared.length < peers.length ? 1 / ROUNDS_UNSEEN : 1
  const round = { plan, options, part, areBrief: areBrief(workers) }
  followPreferences(round, considered)
  const users = Map.groupBy(considered, ({ demand }) => dearestOf(plan, demand))
  evenOutWork(round, users.get('work') ?? [])
  for (const resource of USED) {
    if (resource !== 'work') evenOutUse(round, resource, users.get(resource) ?? [])
  }
  evenOutNumber(round, considered)
  return plan.proposals
}

interface RoundContext {
  readonly plan: Plan
  readonly options: RebalanceOptions
  /** The part of its shares that the node hands over in this round. */
  readonly part: number
  readonly areBrief: boolean
}

/** Returns some random peers, and one that a worker prefers. */
function choosePeers(
  self: Peer,
  peers: readonly Peer[],
  workers: readonly Movable[],
  { random }: RebalanceOptions,
): Peer[] {
  const sampled = sample(random, peers, COMPARED_MAX)
  const preferred = new Set<string>()
  for (const { affinity } of workers) {
    const nodes = preferredNodes(affinity)
    if (!nodes.includes(self.id)) for (const node of nodes) preferred.add(node)
  }
  const others = peers.filter((peer) => preferred.has(peer.id) && !sampled.includes(peer))
  return [...sampled, ...sample(random, others, 1)]
}

function isMovable(worker: Movable, self: string, options: RebalanceOptions): boolean {
  if (worker.cannotMove !== undefined) return false
  if (worker.stays && !isMisplaced(worker, self)) return false
  return worker.ageMs >= Math.max(options.residencyMsMin, expectedMoveMs(worker.stateBytes))
}

function followPreferences({ plan, options }: RoundContext, workers: readonly Movable[]): void {
  const saving = leastSaving(leastGap(options), options)
  for (const worker of workers) {
    if (!worker.affinity || !plan.isOpenTo(worker)) continue
    const mustLeave = isMisplaced(worker, plan.self.id)
    // Two workers that talk to each other would otherwise change places in every round.
    if (!mustLeave && options.random.next() * ROUNDS_UNSEEN >= 1) continue
    const here = mustLeave ? Number.POSITIVE_INFINITY : plan.placeCost(worker, plan.self)
    // The preference alone must be worth the move, or each passing difference in load would tip it.
    const most = mustLeave ? here : here - saving * plan.costHere(worker)
    // Traffic may shift again, while a rule of the class lasts.
    const hasRule = mustLeave || worker.affinity.near || worker.affinity.others
    if (!hasRule && worker.ageMs < TRAFFIC_LASTS_MS) continue
    const better = plan.peers.filter((peer) => plan.placeCost(worker, peer) < most)
    const peer = sample(options.random, better, better.length).find((one) =>
      savesEitherWay(plan, worker, one, saving),
    )
    if (peer) plan.add(worker, peer)
  }
}

/** `users`: the workers whose dearest resource is work. */
function evenOutWork(round: RoundContext, users: readonly Movable[]): void {
  const { plan, options } = round
  // Where nobody waits, a share is not made up with a crowd of workers that hardly work.
  const worth = isEasy(plan.self) ? users.filter((worker) => !isIdle(worker, plan.self)) : users
  const offer = offerOf(round, 'work', worth)
  handOver(round, offer, (worker, peer, fits) => {
    if (peer.isSaturated && !peer.isNew && plan.movesTo(peer) >= SATURATED_MOVES_MAX) return false
    // The price of CPU would fill the one event loop of a large machine.
    if (!peer.isNew && !plan.isFasterOn(worker, peer)) return false
    const saving = leastSaving(neededLead('work', peer, options), options)
    return plan.pays(worker, peer, fits ? undefined : saving, uncounted(worker))
  })
}

/** A difference in memory, connections or I/O slows nothing down yet, so each move must save the hysteresis. */
function evenOutUse(round: RoundContext, resource: Resource, users: readonly Movable[]): void {
  const { plan, options } = round
  const saving = leastSaving(leastGap(options), options)
  handOver(round, offerOf(round, resource, users), (worker, peer) =>
    savesEitherWay(plan, worker, peer, saving),
  )
}

function evenOutNumber(round: RoundContext, workers: readonly Movable[]): void {
  const { plan, options } = round
  const saving = leastSaving(leastGap(options), options)
  const staysLessBusy = ({ demand }: Movable, peer: Peer): boolean => {
    const { height, rise } = plan.level('work', plan.self, demand)
    // A peer with half as many workers is less busy for a reason. Noisy figures would leave it empty.
    const hasFew = 2 * workersPerLoop(peer.load) <= workersPerLoop(plan.self.load)
    const doubt = hasFew && !isOverloaded(peer.load) ? undefined : peer.doubt
    const added = totalDemand([demandOn(peer, demand), doubt ?? NO_DEMAND])
    return plan.level('work', peer, demand, added).height <= height - rise
  }
  const lightest = sortedBy(workers, ({ demand }) => sizeOf(plan, 'work', demand))
  handOver(round, numberOffer(round, lightest), (worker, peer, fits) => {
    if (!plan.pays(worker, peer, fits ? undefined : saving)) return false
    // Where nobody waits, noise in the work would only spread these moves over minutes.
    const areEasy = isEasy(plan.self) && isEasy(peer)
    return areEasy || isSlight(round, worker, peer) || staysLessBusy(worker, peer)
  })
}

/** Whether the move pays with and without the price of the number of workers. */
function savesEitherWay(plan: Plan, worker: Movable, peer: Peer, saving: number): boolean {
  return plan.pays(worker, peer, saving) && plan.pays(worker, peer, 0, uncounted(worker))
}

/** Whether even the peer, full of such workers, would not be busier than an empty one by the hysteresis. */
function isSlight({ plan, options }: RoundContext, { demand }: Movable, peer: Peer): boolean {
  const size = sizeOf(plan, 'work', demandOn(peer, demand), peer)
  return size * plan.pricing.scale.workers * loopsOf(peer.load) <= leastGap(options)
}

/** A worker that has just moved stays, unless the peer's event loop is far less busy. All may go to a peer that has just joined. */
function rests({ self }: Plan, worker: Movable, peer: Peer): boolean {
  if (peer.isNew) return false
  return worker.hasJustMoved ? loopLead(self, peer) <= FAR_LESS_BUSY : isYoung(worker)
}

/** It may end before a move has paid. */
function isYoung({ hasJustMoved, ageMs }: Movable): boolean {
  return !hasJustMoved && ageMs < YOUNG_MS
}

/** Whether young workers do most of the work. The placement of new ones then evens out the load sooner than a move pays. */
function areBrief(workers: readonly Movable[]): boolean {
  const workOf = (some: readonly Movable[]): number =>
    sum(some.map(({ demand }) => demand.loop ?? 0))
  return 2 * workOf(workers.filter(isYoung)) > workOf(workers)
}

/** By how much the event loop of the peer is less busy than that of this node. */
function loopLead(self: Peer, peer: Peer): number {
  return meanLoop(self.load) - meanLoop(peer.load)
}

/** Whether the clients of the workers that would go there have anything to gain, and nothing to lose. */
function mayGain(
  resource: Resource,
  { plan: { self }, options }: RoundContext,
  peer: Peer,
): boolean {
  if (peer.isNew) return true
  // Well before the peer would send them back because of its work.
  if (resource !== 'work') return loopLead(self, peer) > -leastGap(options) / 2
  // An average remembers a load that has ended.
  return !isEasy(self) && speedup(self, peer, 'latest') > 1
}

function isEasy({ load }: Peer): boolean {
  return meanLoop(load) < EASY_LOOP && !isOverloaded(load)
}

function isIdle({ demand }: Movable, { load }: Peer): boolean {
  return (demand.loop ?? 0) <= (IDLE_PART * load.loop) / Math.max(1, load.workers)
}

/** Whether this node is full, and its clients would clearly fare better on the peer. */
function isUrgent({ plan: { self }, options: { patience } }: RoundContext, peer: Peer): boolean {
  if (patience?.suspectsShortJob) return false
  if (peer.isRelief || (patience?.hasLongJob && !isOverloaded(peer.load))) return true
  const loop = Math.min(meanLoop(self.load), meanLoop(self.latest ?? self.load))
  return loop > LOOP_FULL && loopLead(self, peer) > CLEARLY_LESS_BUSY
}

/** By how much less the resource must cost on the peer, as a fraction of a node. */
function neededLead(resource: Resource, peer: Peer, options: RebalanceOptions): number {
  const gap = leastGap(options)
  if (resource === 'workers') return gap * NUMBER_TIMES
  // A new node is still busy with its start.
  return peer.isSaturated && !peer.isNew ? gap * SATURATED_TIMES : gap
}

/** What this node owes of a resource, and the workers to pay with. */
interface Offer {
  readonly resource: Resource
  /** By peer, in the unit of `size`. */
  readonly owed: Map<Peer, number>
  readonly size: (worker: Movable) => number
  /** The first choice first. */
  readonly workers: readonly Movable[]
}

function offerOf(round: RoundContext, resource: Resource, users: readonly Movable[]): Offer {
  const total = totalDemand(users.map(({ demand }) => demand))
  const whole = sizeOf(round.plan, resource, total)
  const size = ({ demand }: Movable): number => sizeOf(round.plan, resource, demand) / whole
  const owed = whole > 0 ? owedShares(round, resource, total) : new Map()
  return { resource, owed, size, workers: sortedBy(users, (worker) => -size(worker)) }
}

function numberOffer(round: RoundContext, lightest: readonly Movable[]): Offer {
  const all = { ...NO_DEMAND, workers: Math.max(1, round.plan.self.load.workers) }
  const owed = owedShares(round, 'workers', all)
  // Idle workers would go first. Saturated nodes and full event loops have no time for moves that bring nothing now.
  if (lightest[0] && isIdle(lightest[0], round.plan.self)) {
    for (const peer of owed.keys()) {
      if (peer.isSaturated || meanLoop(peer.load) > LOOP_FULL) owed.delete(peer)
    }
  }
  return { resource: 'workers', owed, size: () => 1 / all.workers, workers: lightest }
}

/** The parts of `total` that this node owes to the peers that have enough of a lead, at least half of it beyond doubt. */
function owedShares(round: RoundContext, resource: Resource, total: Demand): Map<Peer, number> {
  const { plan, options, part } = round
  const own = plan.level(resource, plan.self, total)
  const levels = plan.peers.map((peer) => plan.level(resource, peer, total))
  const owed = new Map<Peer, number>()
  for (const [i, share] of sharesOf(own, levels).entries()) {
    const peer = plan.peers[i]!
    if (share === 0 || peer.isBusy || !mayGain(resource, round, peer)) continue
    const lead = own.height - levels[i]!.height
    const sureLead = own.height - plan.level(resource, peer, total, peer.doubt).height
    const needed = neededLead(resource, peer, options)
    if (lead > needed && sureLead > needed / 2) owed.set(peer, share * part)
  }
  return owed
}

/** Whether the worker may go to the peer. `fits`: it is no larger than what the peer is still owed. */
type Allows = (worker: Movable, peer: Peer, fits: boolean) => boolean

/** How pressing the offer is. A difference that no move would narrow is no debt, or it would seem to have lasted when one does. */
function debtOf(round: RoundContext, offer: Offer, allows: Allows): Debt {
  const { resource, owed, size, workers } = offer
  if ([...owed.keys()].some(({ isNew }) => isNew)) return 'urgent'
  const least = resource === 'work' ? 2 ** (SPEEDUP_TIMES * leastGap(round.options)) : 0
  const peers = [...owed.keys()].filter((peer) => speedup(round.plan.self, peer, 'load') >= least)
  if (peers.length === 0) return 'none'
  const mayGo = (worker: Movable): boolean =>
    peers
      // The age of a young worker and the difference may grow at the same time.
      .filter((peer) => isYoung(worker) || !rests(round.plan, worker, peer))
      .some((peer) => allows(worker, peer, size(worker) < owed.get(peer)!))
  const step = Math.ceil((workers.length * peers.length) / PRICED_MAX)
  if (!workers.some((worker, i) => i % step === 0 && mayGo(worker))) return 'none'
  return resource === 'work' && peers.some((peer) => isUrgent(round, peer)) ? 'urgent' : 'usual'
}

/** Fills the shares with workers, if the difference has lasted. */
function handOver(round: RoundContext, offer: Offer, allows: Allows): void {
  const { plan } = round
  const { random, patience } = round.options
  const { resource, owed, size, workers } = offer
  if (patience?.hasLasted(resource, debtOf(round, offer, allows)) === false) return
  if (round.areBrief) for (const peer of owed.keys()) if (!peer.isNew) owed.delete(peer)
  if (owed.size === 0) return
  let priced = 0
  const takers = (worker: Movable, fits: boolean): Peer[] => {
    if (!plan.isOpenTo(worker) || priced >= PRICED_MAX) return []
    const least = fits ? size(worker) : 0
    const peers = [...owed.keys()].filter((peer) => owed.get(peer)! > least)
    priced += peers.length
    return peers.filter((peer) => !rests(plan, worker, peer) && allows(worker, peer, fits))
  }
  const send = (worker: Movable, peers: readonly Peer[]): void => {
    // By chance, or all nodes would send their first worker to the same peer.
    const peer = drawn(peers, (one) => owed.get(one)!, random)
    plan.add(worker, peer)
    owed.set(peer, owed.get(peer)! - size(worker))
  }
  for (const worker of workers) {
    const peers = takers(worker, true)
    if (peers.length > 0) send(worker, peers)
  }
  // No share has room for another worker. When many nodes each owe a third of one, about a third of them send one.
  for (const worker of sortedBy(workers, size)) {
    const peers = takers(worker, false)
    if (peers.length === 0) continue
    // By chance alone, the only worker of a starved node could wait for half a minute.
    const isStarved = plan.proposals.length === 0 && peers.every(({ isRelief }) => isRelief)
    const owedWorkers = sum(owed.values()) / size(worker)
    if (!roundsUp(isStarved ? owedWorkers * URGENT_TIMES : owedWorkers, random)) return
    send(worker, peers)
  }
}

/** Draws one of the items, each with a chance in proportion to its weight. */
function drawn<T>(items: readonly T[], weight: (item: T) => number, random: Random): T {
  let rank = random.next() * sum(items.map(weight))
  for (const item of items) {
    rank -= weight(item)
    if (rank <= 0) return item
  }
  return items[0]!
}

function roundsUp(workers: number, random: Random): boolean {
  return workers >= 1 || random.next() * ROUNDS_UNSEEN < workers
}

/** The fraction of the node's resource that the demand needs. */
function sizeOf(plan: Plan, resource: Resource, demand: Demand, node = plan.self): number {
  const usage = usageOf(resource, node.load, demand, plan.pricing.scale)
  return Math.max(...usage.map(([, needed, capacity]) => needed / capacity))
}

/** The resource for which the demand pays most here. Undefined: it uses none. */
function dearestOf(plan: Plan, demand: Demand): Resource | undefined {
  const heights = USED.map((resource) => plan.level(resource, plan.self, demand).height)
  const most = Math.max(...heights)
  return Number.isFinite(most) ? USED[heights.indexOf(most)] : undefined
}

/** The demand of the worker if the number of workers had no price. */
function uncounted({ demand }: Movable): Demand {
  return { ...demand, workers: 0 }
}

/**
 * The difference in load, as a fraction of a node, at which a move between two machines saves the fraction
 * `hysteresis` of its cost: 6 % for 0.04.
 */
export function leastGap({ hysteresis }: Pick<RebalanceOptions, 'hysteresis'>): number {
  return hysteresis >= 1 ? Number.POSITIVE_INFINITY : -Math.log2(1 - hysteresis)
}

/**
 * The fraction of the removed cost that a move saves at that difference in load. With more machines the cost rises more
 * steeply (`costBase`), so the fraction is larger.
 */
function leastSaving(gap: number, { nMachines }: RebalanceOptions): number {
  return 1 - costBase(nMachines) ** -gap
}

/** A stable sort that computes each rank once. */
function sortedBy<T>(items: readonly T[], rank: (item: T) => number): T[] {
  return items
    .map((item) => ({ item, rank: rank(item) }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item)
}

function sum(values: Iterable<number>): number {
  let total = 0
  for (const value of values) total += value
  return total
}
