/** Watches one measure of one kind of turn of a class or task, and probes when the new code looks worse in it. Pure. */
import {
  failsByItself,
  Share,
  SUSPICIOUS_SURPRISE,
  surprise,
  toleratedRate,
} from '../../base/evidence.ts'
import {
  bucketEndMs,
  quantileBucket,
  type Side,
  type Tally,
  type TurnTotals,
} from '../../wire/trial.ts'
import { failuresOf, slowOf, successesOf } from './measures.ts'
import { Probe, WORKERS_MAX } from './probe.ts'

/** A suspicion only costs some moves, so it needs less than a conviction. */
const SUSPICIOUS_TURNS_MIN = 3
const SUSPECTS_MAX = 8
/** A turn is slow from twice the time that nine in ten successful turns of the old code stay below, and never below 32 ms. */
const SLOW_PART = 0.1
const SLOW_BUCKET_MIN = 3
/** Fewer successful turns of the old code say nothing of its speed. */
const OLD_TURNS_MIN = 10
/** Code that runs alone is bad from its start if it is suspected so soon, or if this part of its turns is bad. */
const AT_START = { ms: 10_000, rate: 1 / 2 }
/** On busy cores, cold code is many times slower than the old code. It gets this long to warm up. */
const COLD_MS_MAX = 30_000

export type Measure = 'failures' | 'latency'

/** All turns of the old code, and those of each worker. */
export interface Yardstick {
  readonly totals: TurnTotals
  readonly byWorker: ReadonlyMap<string, TurnTotals>
}

/** The turns since the new code began to do clearly worse than the old. */
class Streak extends Share {
  #expected = 0
  #tolerated = 0

  /** `oldRate`: that of the same worker with the old code. */
  extend(bad: number, all: number, oldRate: number): void {
    this.add(bad, all)
    this.#expected += all * oldRate
    this.#tolerated += all * toleratedRate(oldRate)
  }

  get goesOn(): boolean {
    return this.bad > this.#tolerated
  }

  get isSuspicious(): boolean {
    return (
      this.bad >= SUSPICIOUS_TURNS_MIN &&
      surprise(this, this.#expected / this.all) >= SUSPICIOUS_SURPRISE
    )
  }
}

export class Suspicion {
  readonly measure: Measure
  probe: Probe | undefined
  /** The first error of the new code since it was last acquitted. */
  error: string | undefined
  readonly #old: Yardstick
  /** By worker, and for all together by the empty name. */
  readonly #streaks = new Map<string, Streak>()
  /** The first bucket of slow turns. It does not change during a probe. */
  #slowBucket: number | undefined
  #newTurns = 0
  #firstNewMs: number | undefined
  /** When the first probe began that has found cold code slow. */
  #coldSinceMs: number | undefined

  constructor(measure: Measure, old: Yardstick) {
    this.measure = measure
    this.#old = old
  }

  /** The least time of a slow turn. */
  get slowMs(): number {
    return bucketEndMs((this.#slowBucket ?? 1) - 1)
  }

  add(tally: Tally, node: string, side: Side, nowMs: number): void {
    if (this.measure === 'latency' && this.#slowBucket === undefined) return
    const { worker } = tally
    const { bad, all } = this.#shareOf(tally, side)
    // The turn of a failure may have been counted in an earlier tally.
    const turns = this.measure === 'failures' ? tally.turns - (tally.overdueEnded ?? 0) : all
    this.probe?.add({ worker, node, side }, bad, turns, nowMs)
    if (side === 'old') return
    this.#newTurns += turns
    this.#firstNewMs ??= nowMs
    if (bad > 0 && this.measure === 'failures') this.error ??= tally.error
    const own = worker === undefined ? undefined : this.#old.byWorker.get(worker)
    const oldRate = Math.max(
      this.#rateMin,
      this.#shareOf(this.#old.totals, 'old').rate,
      own ? this.#shareOf(own, 'old').rate : 0,
    )
    for (const name of worker === undefined ? [''] : ['', worker]) {
      const streak = this.#streaks.get(name) ?? new Streak()
      streak.extend(bad, turns, oldRate)
      if (!streak.goesOn) this.#streaks.delete(name)
      else if (this.#streaks.size < WORKERS_MAX || name === '') this.#streaks.set(name, streak)
    }
  }

  /** Returns whether the new code is convicted. `taken`: the suspects of other probes. */
  round(
    nowMs: number,
    how: {
      isStateless: boolean
      isOneWay: boolean
      /** A move restarts its workers, so they are judged like those that cannot return. */
      isApplication?: boolean
      /** See `ProbeInit`. */
      isAlone?: boolean
      /** Without turns of the old code, the new code is judged by itself. */
      mayBeNew: boolean
      mayProbe: boolean
      /** Slowness has to last, because the cores are busy and the code has hardly run. */
      mayBeCold?: boolean
      taken: (worker: string) => boolean
    },
  ): boolean {
    const history = this.#shareOf(this.#old.totals, 'old')
    // The old code does such work after all, so the codes can be compared.
    if (this.probe?.isOfNewWork && history.all > 0) this.probe = undefined
    const outcome = this.probe?.round(nowMs)
    if (outcome === 'acquitted') this.forget()
    if (outcome === 'worse' && this.measure === 'latency' && how.mayBeCold) {
      this.#coldSinceMs ??= this.probe!.beganMs
      if (nowMs - this.#coldSinceMs >= COLD_MS_MAX) return true
      this.probe = this.probe!.repeated(nowMs)
      return false
    }
    if (outcome !== undefined) return outcome === 'worse'
    if (!this.probe && this.measure === 'latency') this.#slowBucket = slowBucketOf(this.#old.totals)
    const known = this.probe?.crossover?.suspects.length ?? 0
    if (known >= 2 || (!this.probe && !how.mayProbe)) return false
    const isOfNewWork = how.mayBeNew && history.all === 0
    const suspicious = this.#suspiciousStreak(isOfNewWork)
    if (!suspicious) return false
    const rateMin = toleratedRate(this.#rateMin)
    const isLatency = this.measure === 'latency'
    // An application can be undone, so its trouble counts even if some first turns went well.
    const startPart = how.isApplication || how.isAlone ? 1 / 2 : 1
    // One stray failure keeps a streak alive for long.
    const isEarly = nowMs - this.#firstNewMs! <= AT_START.ms || suspicious.rate >= AT_START.rate
    const isFromStart =
      (isEarly || !how.isAlone) && (this.#streaks.get('')?.all ?? -1) >= startPart * this.#newTurns
    const isOneWay = how.isOneWay || how.isApplication === true
    this.probe ??= new Probe(
      { ...how, isOneWay, isLatency, isFromStart, isOfNewWork, suspicious, history, rateMin },
      nowMs,
    )
    // The old code may not know the class, or have no handler for the event.
    if (this.probe.isOfNewWork) return false
    const suspects = [...this.#streaks]
      .filter(([worker, { bad }]) => worker !== '' && bad >= 2 && !how.taken(worker))
      .sort(([, a], [, b]) => b.bad - a.bad)
      .slice(0, SUSPECTS_MAX - known)
    for (const [worker, streak] of suspects) {
      this.probe.suspect(worker, streak, nowMs)
      // If it recovers, only new bad turns make it a suspect again.
      this.#streaks.delete(worker)
    }
    return false
  }

  forget(): void {
    this.probe = undefined
    this.error = undefined
    this.#streaks.clear()
  }

  get #rateMin(): number {
    return this.measure === 'latency' ? SLOW_PART : 0
  }

  #suspiciousStreak(isOfNewWork: boolean): Streak | undefined {
    if (!isOfNewWork) return [...this.#streaks.values()].find(({ isSuspicious }) => isSuspicious)
    const ofAll = this.#streaks.get('')
    return ofAll && failsByItself(ofAll, SUSPICIOUS_SURPRISE) ? ofAll : undefined
  }

  #shareOf(totals: TurnTotals, side: Side): Share {
    const failures = failuresOf(totals)
    if (this.measure === 'failures') return failures
    const slow = slowOf(totals, this.#slowBucket ?? 0)
    // A slow success is no worse than the failure that it replaces.
    return side === 'old' ? slow.add(failures.bad, failures.bad) : slow
  }
}

function slowBucketOf(old: TurnTotals): number | undefined {
  const successes = successesOf(old)
  if (successes.turns < OLD_TURNS_MIN) return undefined
  return Math.max(SLOW_BUCKET_MIN, quantileBucket(successes, 1 - SLOW_PART) + 2)
}
