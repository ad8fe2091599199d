/** Does this work fare worse here than the same work at the peers? The answer serves both placement and sickness. */
import {
  BUCKETS,
  bucketOf,
  type Figures,
  LATE_MS_MIN,
  median,
  WINDOW_MS,
  type Window,
  withLeftOut,
} from './figures.ts'
import { type Examples, examplesOf } from './gathered.ts'
import type { Tally } from './streak.ts'

/** Work is late if it takes this many times as long as nine in ten do at the peers. */
const LATE_FACTOR = 8
const USUAL_QUANTILE = 0.9
/** The share of bad work that is allowed even if the peers have none. */
const ALLOWED_SHARE_MIN = 0.05
/** Beyond that, the odds of bad work may be this many times those at the peers. */
const ALLOWED_ODDS = 8
/** The probability up to which chance does not explain that so many of the bad workers are on one member. */
const CHANCE_MAX = 1e-4
/** The words describe the last rounds, because the window may reach back to before the trouble. */
const DESCRIBED_ROUNDS = 6
/** A streak is tested anew with each failure, for as long as a member runs, so it has to be far less likely. */
const STREAK_CHANCE_MAX = 1e-7
/** Fewer units may be bad keys, however much work the peers do. */
const STREAK_UNITS_MIN = 6
/** After each failure, a clear streak counts as bad work for so long, which is enough for a verdict. */
const STREAK_COUNTS_MS = 5_000
/** Work is slow if its median is above this many times that of the peers, plus this time. */
const SLOW = { factor: 1.5, addedMs: 10 }
/** It must have been slow in so many rounds, so that a burst does not count. */
const SLOW_ROUNDS_MIN = 4
/** A node that is taken for slow only gets no further workers, so that needs less certainty. */
const SLOW_CHANCE_MAX = 1e-3

export interface Finding {
  /** `worse`: the share of bad work is too high. `clear`: and so many workers are affected that it is no chance. */
  readonly level: 'well' | 'worse' | 'clear'
  /** The bad work of the newest round, less what is allowed. 0 if it is well. */
  readonly excess: number
  /** The evidence for operators. Empty if it is well. */
  readonly words: string
  /** Most workers of these classes are clearly slower than at the peers, whatever the level. */
  readonly slowness?: Doubt
  /** Of a clear finding about workers. Only their node knows which of them belong together. */
  readonly examples?: Examples
}

/** Why a node should get no further workers. */
export interface Doubt {
  readonly words: string
  /** Absent: of any class. */
  readonly classes?: readonly string[]
  /** Of slow workers: so long ago, a further worker came that is slow, too. */
  readonly confirmedAgoMs?: number
  /** The node takes workers until it has so many, which test the doubt: see `DoubtTest`. */
  readonly workersMax?: number
}

/** The first evidence, for the classes of all. */
export function joined(doubts: readonly (Doubt | undefined)[]): Doubt | undefined {
  const all = doubts.filter((doubt) => doubt !== undefined)
  const ofAny = all.find(({ classes }) => classes === undefined)
  if (ofAny || all.length === 0) return ofAny
  const agesMs = all.flatMap(({ confirmedAgoMs }) => confirmedAgoMs ?? [])
  return {
    words: all[0]!.words,
    classes: [...new Set(all.flatMap(({ classes }) => classes!))],
    ...(agesMs.length > 0 && { confirmedAgoMs: Math.min(...agesMs) }),
  }
}

/** `workers`: those that the node has or is about to get. Without them, a test of the doubt makes no exception. */
export function wordsFor(
  doubt: Doubt | undefined,
  className: string | undefined,
  workers = Number.POSITIVE_INFINITY,
): string | undefined {
  if (workers < (doubt?.workersMax ?? 0)) return undefined
  const isMeant = className === undefined || (doubt?.classes?.includes(className) ?? true)
  return isMeant ? doubt?.words : undefined
}

export const WELL: Finding = { level: 'well', excess: 0, words: '' }

export interface Comparison {
  /** What the work is called: `commits`. */
  readonly work: string
  /** Where or when the other figures were measured: `on the other nodes`, `before`. */
  readonly others: string
  /** The measured times count this many times. */
  readonly weight: number
}

/** Undefined: no peer has done such work, so nothing can be said. `peersOf` is called only if something was bad. */
export function compare(
  own: Window,
  peersOf: () => readonly Figures[],
  { work, others, weight }: Comparison,
): Finding | undefined {
  if (!own.hasWorseThan(LATE_MS_MIN / weight)) return WELL
  // Otherwise a member with a few more bad keys than half would be compared with peers that seem to have none.
  const all = own.figures.isChronic ? peersOf().map(withLeftOut) : peersOf()
  const peers = yardstickOf(all)
  if (sum(peers.rounds) === 0) return undefined
  const lateMs = Math.max(LATE_MS_MIN, LATE_FACTOR * usualMs(peers)) / weight
  const { rounds, units, timesMs } = own.figures
  const peerShare = badShare(peers.rounds, lateMs)
  const odds = (ALLOWED_ODDS * peerShare) / (1 + (ALLOWED_ODDS - 1) * peerShare)
  const allowed = ALLOWED_SHARE_MIN + (1 - ALLOWED_SHARE_MIN) * odds
  if (badShare(rounds, lateMs) <= allowed) return WELL
  const newest = timesMs.at(-1)!
  // With all peers: without those that have had bad luck, chance would look less likely than it is.
  const chance = chanceOf(
    tallyOf([units], lateMs),
    tallyOf(
      all.map((peer) => peer.units),
      lateMs,
    ),
  )
  const recent = timesMs.slice(-DESCRIBED_ROUNDS).flat()
  const described = recent.some((ms) => ms > lateMs) ? recent : timesMs.flat()
  const isClear = chance <= CHANCE_MAX
  return {
    level: isClear ? 'clear' : 'worse',
    ...(isClear && own.isOfWorkers && { examples: examplesOf(own.figures, classOf(work), lateMs) }),
    excess: newest.filter((ms) => ms > lateMs).length - allowed * newest.length,
    words: wordsOf(described, lateMs, peers, { work, others }),
  }
}

/** Like `compare`, for the work of a node, which may also be rare, or only slow. Call it once in each round. */
export function compareNode(
  own: Window,
  peersOf: () => readonly Figures[],
  how: Comparison,
): Finding | undefined {
  const finding = worstOf([compare(own, peersOf, how), compareStreak(own, peersOf, how)])
  const slowness = own.isOfWorkers ? slownessOf(own, peersOf, how) : undefined
  return finding && slowness !== undefined ? { ...finding, slowness } : finding
}

function classOf(work: string): string {
  return work.split(' ').at(-1)!
}

function compareStreak(
  { streak }: Window,
  peersOf: () => readonly Figures[],
  { work, others }: Comparison,
): Finding | undefined {
  const { units, nowMs, firstMs, lastMs } = streak
  if (units === 0) return undefined
  // These figures reach back to neither the last ones nor the time before the streak.
  if (nowMs - streak.peersUntilMs >= WINDOW_MS) {
    const counts = peersOf().map((peer) => withLeftOut(peer).units)
    streak.addPeers(tallyOf(counts, LATE_MS_MIN))
  }
  const { peers } = streak
  if (units < STREAK_UNITS_MIN || lastMs - firstMs < WINDOW_MS) return undefined
  const isCommon = peers.bad * ALLOWED_ODDS > peers.all
  if (isCommon || chanceOf({ bad: units, all: units }, peers) > STREAK_CHANCE_MAX) return undefined
  return {
    level: 'clear',
    excess: nowMs - lastMs < STREAK_COUNTS_MS ? 1 : 0,
    words: `100 % of ${work} fail, against ${percent(peers.bad / peers.all)} ${others}`,
  }
}

function slownessOf(
  own: Window,
  peersOf: () => readonly Figures[],
  { work, others }: Comparison,
): Doubt | undefined {
  const { mediansMs } = own
  const lastsAbove = (limitMs: number): boolean =>
    mediansMs.filter((ms) => ms > limitMs).length >= Math.max(SLOW_ROUNDS_MIN, mediansMs.length / 2)
  if (!lastsAbove(SLOW.addedMs)) return undefined
  const peers = peersOf().filter(({ rounds }) => sum(rounds.slice(0, -1)) > 0)
  const peersMs = median(peers.map(({ typicalMs }) => typicalMs))
  const limitMs = SLOW.factor * peersMs + SLOW.addedMs
  const { typicalMs, usualMs, units } = own.figures
  if (peers.length === 0 || typicalMs <= limitMs || !lastsAbove(limitMs)) return undefined
  // Only workers are independent of each other, so the shares count as if each worker had one sample.
  const scaled = ({ bad, all }: Tally, count: number): Tally => ({
    bad: Math.round((count * bad) / all),
    all: count,
  })
  const boundMs = 2 ** (bucketOf(typicalMs) - 1)
  const timesMs = usualMs.flat()
  const here = { bad: timesMs.filter((ms) => ms > boundMs).length, all: timesMs.length }
  const there = tallyOf(
    peers.map(({ rounds }) => rounds),
    boundMs,
  )
  const peerUnits = sum(peers.map((peer) => sum(peer.units)))
  if (chanceOf(scaled(here, sum(units)), scaled(there, peerUnits)) > SLOW_CHANCE_MAX)
    return undefined
  // A further worker is quick if its time is nearer to that of the peers than to that of the workers here.
  const quickMs = Math.sqrt(Math.max(SLOW.addedMs, peersMs) * typicalMs)
  const newcomers = own.noteSlowness()
  if (newcomers.areWithin(quickMs)) return undefined
  const confirmedMs = newcomers.lastBeyondMs(quickMs)
  return {
    words: `${work} take ${duration(typicalMs)}, against ${duration(peersMs)} ${others}`,
    classes: [classOf(work)],
    ...(confirmedMs !== undefined && { confirmedAgoMs: Math.round(own.nowMs - confirmedMs) }),
  }
}

/** Whether more of the work is bad than is allowed beside peers that are quick and never fail. */
export function isOftenLate({ rounds }: Figures): boolean {
  return badShare(rounds, LATE_MS_MIN) > ALLOWED_SHARE_MIN
}

/** The most severe one. Undefined: there is none. */
export function worstOf(findings: readonly (Finding | undefined)[]): Finding | undefined {
  const rank = ({ level }: Finding): number => ['well', 'worse', 'clear'].indexOf(level)
  const known = findings.filter((finding) => finding !== undefined)
  return known.sort((a, b) => rank(b) - rank(a) || b.excess - a.excess)[0]
}

/** The sum of the peers without their worst third, which may be sick, too. */
function yardstickOf(all: readonly Figures[]): Figures {
  const peers = all
    .toSorted((a, b) => badShare(a.rounds, LATE_MS_MIN) - badShare(b.rounds, LATE_MS_MIN))
    .slice(0, all.length - Math.floor(all.length / 3))
  const sumOf = (list: 'rounds' | 'units'): number[] =>
    Array.from({ length: BUCKETS }, (_, i) => sum(peers.map((peer) => peer[list][i]!)))
  const typicalMs = median(peers.map((peer) => peer.typicalMs))
  return { rounds: sumOf('rounds'), units: sumOf('units'), typicalMs }
}

function usualMs({ rounds }: Figures): number {
  let left = USUAL_QUANTILE * sum(rounds.slice(0, -1))
  for (const [bucket, count] of rounds.entries()) {
    left -= count
    if (left <= 0) return 2 ** bucket
  }
  return 0
}

function badCount(counts: readonly number[], lateMs: number): number {
  return sum(counts.slice(bucketOf(lateMs) + 1))
}

function badShare(counts: readonly number[], lateMs: number): number {
  return badCount(counts, lateMs) / Math.max(1, sum(counts))
}

function tallyOf(histograms: readonly (readonly number[])[], lateMs: number): Tally {
  return {
    bad: sum(histograms.map((counts) => badCount(counts, lateMs))),
    all: sum(histograms.map(sum)),
  }
}

/** Fisher's exact test: the probability that at least so many of all bad units are here, if they are spread at random. */
function chanceOf(own: Tally, peers: Tally): number {
  const [bad, all] = [own.bad + peers.bad, own.all + peers.all]
  const good = all - bad
  let term = Math.exp(
    logChoose(bad, own.bad) + logChoose(good, own.all - own.bad) - logChoose(all, own.all),
  )
  let chance = 0
  for (let here = own.bad; here <= Math.min(bad, own.all); here++) {
    chance += term
    term *= ((bad - here) * (own.all - here)) / ((here + 1) * (good - own.all + here + 1))
  }
  // The first term has vanished in rounding if the member has far fewer bad units than its share.
  return own.bad * peers.all <= peers.bad * own.all ? 1 : chance
}

function logChoose(n: number, k: number): number {
  let log = 0
  for (let i = 1; i <= Math.min(k, n - k); i++) log += Math.log((n - i + 1) / i)
  return log
}

function wordsOf(
  timesMs: readonly number[],
  lateMs: number,
  peers: Figures,
  { work, others }: Pick<Comparison, 'work' | 'others'>,
): string {
  const bad = timesMs.filter((ms) => ms > lateMs)
  const late = bad.filter(Number.isFinite)
  const shareOf = (count: number): string => percent(count / timesMs.length)
  if (2 * late.length < bad.length) {
    const peerShare = percent(peers.rounds.at(-1)! / sum(peers.rounds))
    return `${shareOf(bad.length - late.length)} of ${work} fail, against ${peerShare} ${others}`
  }
  const some = 2 * late.length > timesMs.length ? '' : `${shareOf(late.length)} of `
  return `${some}${work} take ${duration(median(late))}, against ${duration(peers.typicalMs)} ${others}`
}

function percent(share: number): string {
  return `${Math.round(100 * share)} %`
}

export function duration(ms: number): string {
  return ms < 950 ? `${Math.max(1, Math.round(ms))} ms` : `${(ms / 1_000).toFixed(1)} s`
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
