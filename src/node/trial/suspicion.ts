/** Watches one measure of one kind of turn of a class or task, and probes when the new code looks worse in it. Pure. */
import {
  bucketEndMs,
  quantileBucket,
  type Side,
  type Tally,
  type TurnTotals,
} from '../../wire/trial.ts'
import { Share, surprise, toleratedRate } from './evidence.ts'
import { Probe, WORKERS_MAX } from './probe.ts'

/** A suspicion only costs some moves, so it needs less than a conviction. */
const SUSPICIOUS_TURNS_MIN = 3
const SUSPICIOUS_SURPRISE = 7
const SUSPECTS_MAX = 8
/** A turn is slow from twice the time that nine in ten turns of the old code stay below, and never below 32 ms. */
const SLOW_PART = 0.1
const SLOW_BUCKET_MIN = 3
/** Fewer turns of the old code say nothing of its speed. */
const OLD_TURNS_MIN = 10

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
    const { worker, turns } = tally
    const bad = this.#badIn(tally)
    this.probe?.add({ worker, node, side }, bad, turns, nowMs)
    if (side === 'old') return
    this.#newTurns += turns
    if (bad > 0 && this.measure === 'failures') this.error ??= tally.error
    const own = worker === undefined ? undefined : this.#old.byWorker.get(worker)
    const oldRate = Math.max(
      this.#rateMin,
      this.#shareOf(this.#old.totals).rate,
      own ? this.#shareOf(own).rate : 0,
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
      isTask: boolean
      isOneWay: boolean
      mayProbe: boolean
      taken: (worker: string) => boolean
    },
  ): boolean {
    const outcome = this.probe?.round(nowMs)
    if (outcome === 'acquitted') this.forget()
    if (outcome !== undefined) return outcome === 'worse'
    if (!this.probe && this.measure === 'latency') this.#slowBucket = slowBucketOf(this.#old.totals)
    const known = this.probe?.crossover?.suspects.length ?? 0
    if (known >= 2 || (!this.probe && !how.mayProbe)) return false
    const suspicious = [...this.#streaks.values()].find(({ isSuspicious }) => isSuspicious)
    if (!suspicious) return false
    const history = this.#shareOf(this.#old.totals)
    const rateMin = toleratedRate(this.#rateMin)
    const isLatency = this.measure === 'latency'
    const isFromStart = this.#streaks.get('')?.all === this.#newTurns
    this.probe ??= new Probe(
      { ...how, isLatency, isFromStart, suspicious, history, rateMin },
      nowMs,
    )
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

  #badIn({ failed, serverErrors, durations }: TurnTotals): number {
    if (this.measure === 'failures') return failed + serverErrors
    return durations.slice(this.#slowBucket).reduce((sum, turns) => sum + turns, 0)
  }

  #shareOf(totals: TurnTotals): Share {
    return new Share().add(this.#badIn(totals), totals.turns)
  }
}

function slowBucketOf(old: TurnTotals): number | undefined {
  if (old.turns < OLD_TURNS_MIN) return undefined
  return Math.max(SLOW_BUCKET_MIN, quantileBucket(old, 1 - SLOW_PART) + 2)
}
