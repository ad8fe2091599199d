/** How one kind of work has fared in the last seconds. It counts workers, not requests, so a hot key has one vote. */
import { Newcomers } from './newcomers.ts'
import type { Outcome } from './sampler.ts'
import { Streak } from './streak.ts'

export const WINDOW_MS = 10_000
/** Work is never late before this time, however quick it is elsewhere. */
export const LATE_MS_MIN = 512
/** Bucket `i` has the times up to 2^i ms. The last but one has all longer times, and the last one the failures. */
export const BUCKETS = 16
const FAILED = Number.POSITIVE_INFINITY
const NO_COUNTS: readonly number[] = Array.from({ length: BUCKETS }, () => 0)
/** A worker fails by itself if it has had so many outcomes in the window, and no good one. */
const CHRONIC_OUTCOMES = 3

/** What members tell each other. Both lists have a count for each bucket. */
export interface Figures {
  /** Each unit counts once in each round, with its worst outcome. */
  readonly rounds: readonly number[]
  /** Each unit counts once, with its worst outcome. */
  readonly units: readonly number[]
  /** The median of the work that has not failed. */
  readonly typicalMs: number
  /** What the workers that are always bad would add to both lists. Absent: nothing. */
  readonly leftOut?: readonly [rounds: number, units: number]
}

export interface OwnFigures extends Figures {
  /** The worst time of each unit in each round, the newest round last. Infinity: it has failed. */
  readonly timesMs: readonly (readonly number[])[]
  /** The unit of each of those times. */
  readonly timedUnits: readonly (readonly number[])[]
  /** Like `timesMs`, for one time of each unit, without failures. The worst of many would make few busy workers seem slow. */
  readonly usualMs: readonly (readonly number[])[]
  /** Most workers are always bad, so they are not left out. */
  readonly isChronic: boolean
}

/** The figures as if no worker were left out. */
export function withLeftOut(figures: Figures): Figures {
  const { rounds, units, leftOut = [0, 0] } = figures
  const added = (counts: readonly number[], bad: number): number[] =>
    counts.with(-1, counts.at(-1)! + bad)
  return { ...figures, rounds: added(rounds, leftOut[0]), units: added(units, leftOut[1]) }
}

export function bucketOf(ms: number): number {
  if (ms === FAILED) return BUCKETS - 1
  return Math.min(BUCKETS - 2, Math.ceil(Math.log2(Math.max(1, ms))))
}

export function median(values: readonly number[]): number {
  return new Float64Array(values).sort()[values.length >> 1] ?? 0
}

/** A round stays in the window for many others, so it is summed up once. */
interface Round {
  readonly atMs: number
  readonly outcomes: readonly Outcome[]
  /** The units, the worst time of each, and the worst of all. */
  readonly units: readonly number[]
  readonly timesMs: readonly number[]
  readonly worstMs: number
  readonly usualMs: readonly number[]
  readonly medianMs: number
  readonly histogram: readonly number[]
}

function roundOf(atMs: number, outcomes: readonly Outcome[]): Round {
  const worst = new Map<number, number>()
  const last = new Map<number, number>()
  for (const each of outcomes) {
    worst.set(each.unit, Math.max(timeOf(each), worst.get(each.unit) ?? 0))
    if (each.result !== 'failed') last.set(each.unit, each.ms)
  }
  const usualMs = [...last.values()]
  const timesMs = [...worst.values()]
  const worstMs = timesMs.reduce((most, ms) => Math.max(most, ms), 0)
  return {
    atMs,
    outcomes,
    units: [...worst.keys()],
    timesMs,
    worstMs,
    usualMs,
    medianMs: median(usualMs),
    histogram: histogramOf(timesMs),
  }
}

/** The outcomes of one kind of work. */
export class Window {
  readonly streak = new Streak()
  /** Whether its units are workers, and not single tasks or commits. */
  isOfWorkers = false
  #rounds: Round[] = []
  #coming: Outcome[] = []
  #figures: OwnFigures | undefined
  #newcomers: Newcomers | undefined

  add(outcome: Outcome): void {
    this.#coming.push(outcome)
    this.isOfWorkers = outcome.unit !== outcome.id
  }

  /** What was added since the last call becomes the newest round. */
  endRound(nowMs: number): void {
    const kept = this.#rounds.filter(({ atMs }) => nowMs - atMs < WINDOW_MS)
    this.#rounds = [...kept, roundOf(nowMs, this.#coming)]
    this.streak.endRound(this.#coming, nowMs)
    this.#coming = []
    this.#figures = undefined
    if (this.#newcomers && nowMs - this.#newcomers.slowMs > WINDOW_MS) this.#newcomers = undefined
  }

  /** The time of the newest round. */
  get nowMs(): number {
    return this.#rounds.at(-1)?.atMs ?? 0
  }

  /** Call it once in each round in which the workers are slow. Returns the workers that have come since that began. */
  noteSlowness(): Newcomers {
    this.#newcomers ??= new Newcomers(this.#rounds.flatMap(({ units }) => units))
    this.#newcomers.add(this.newest, this.nowMs)
    return this.#newcomers
  }

  get isEmpty(): boolean {
    return this.#rounds.every(({ outcomes }) => outcomes.length === 0)
  }

  get hasNewWork(): boolean {
    return this.newest.length > 0
  }

  /** The outcomes of the newest round. */
  get newest(): readonly Outcome[] {
    return this.#rounds.at(-1)?.outcomes ?? []
  }

  /** Whether anything has failed or has taken longer than that. Much cheaper than `figures`. */
  hasWorseThan(ms: number): boolean {
    return this.#rounds.some(({ worstMs }) => worstMs > ms)
  }

  /** The median time of each round that has had work. Much cheaper than `figures`, too. */
  get mediansMs(): number[] {
    return this.#rounds.flatMap(({ usualMs, medianMs }) => (usualMs.length > 0 ? [medianMs] : []))
  }

  get figures(): OwnFigures {
    this.#figures ??= figuresOf(this.#rounds)
    return this.#figures
  }
}

function timeOf({ ms, result }: Outcome): number {
  return result === 'failed' ? FAILED : ms
}

function figuresOf(rounds: readonly Round[]): OwnFigures {
  if (rounds.every(({ worstMs }) => worstMs <= LATE_MS_MIN)) return sumOf(rounds, false)
  const { chronic, isChronic } = chronicUnits(rounds.flatMap(({ outcomes }) => outcomes))
  if (isChronic || chronic.size === 0) return sumOf(rounds, isChronic)
  const counted = ({ unit }: Outcome): boolean => !chronic.has(unit)
  const kept = rounds.map(({ atMs, outcomes }) => roundOf(atMs, outcomes.filter(counted)))
  const leftOut = rounds.flatMap(({ units }) => units.filter((unit) => chronic.has(unit))).length
  return { ...sumOf(kept, false), leftOut: [leftOut, chronic.size] }
}

function sumOf(rounds: readonly Round[], isChronic: boolean): OwnFigures {
  const counts = histogramOf([])
  const worst = new Map<number, number>()
  const usualMs = rounds.map((round) => round.usualMs)
  for (const { units, timesMs, histogram } of rounds) {
    for (let bucket = 0; bucket < BUCKETS; bucket++) counts[bucket]! += histogram[bucket]!
    for (let i = 0; i < units.length; i++) {
      const ms = timesMs[i]!
      if (ms > (worst.get(units[i]!) ?? -1)) worst.set(units[i]!, ms)
    }
  }
  return {
    rounds: counts,
    units: histogramOf(worst.values()),
    typicalMs: Math.round(10 * median(usualMs.flat())) / 10,
    usualMs,
    timesMs: rounds.map(({ timesMs }) => timesMs),
    timedUnits: rounds.map(({ units }) => units),
    isChronic,
  }
}

/** The workers that always fail or are late. They say nothing about their machine, unless they are the majority. */
function chronicUnits(outcomes: readonly Outcome[]): {
  chronic: ReadonlySet<number>
  isChronic: boolean
} {
  const badCounts = new Map<number, number>()
  for (const each of outcomes) {
    const isGood = timeOf(each) <= LATE_MS_MIN
    const step = each.result === 'open' ? 0 : isGood ? Number.NEGATIVE_INFINITY : 1
    badCounts.set(each.unit, (badCounts.get(each.unit) ?? 0) + step)
  }
  const chronic = [...badCounts].flatMap(([unit, bad]) => (bad >= CHRONIC_OUTCOMES ? [unit] : []))
  return { chronic: new Set(chronic), isChronic: 2 * chronic.length >= badCounts.size }
}

function histogramOf(timesMs: Iterable<number>): number[] {
  const counts = NO_COUNTS.slice()
  for (const ms of timesMs) counts[bucketOf(ms)]!++
  return counts
}

/** A window for each name. A name is forgotten when its window and its streak are empty. */
export class Windows {
  readonly byName = new Map<string, Window>()

  add(name: string, outcome: Outcome): void {
    const window = this.byName.get(name) ?? new Window()
    this.byName.set(name, window)
    window.add(outcome)
  }

  endRound(nowMs: number): void {
    for (const [name, window] of this.byName) {
      window.endRound(nowMs)
      if (window.isEmpty && window.streak.units === 0) this.byName.delete(name)
    }
  }

  /** Those that have had work in the last seconds. */
  get used(): [string, Window][] {
    return [...this.byName].filter(([, { isEmpty }]) => !isEmpty)
  }
}
