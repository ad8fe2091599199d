/**
 * Measures the requests of one command on this node, and tells whether they wait for the program. Pure. Slow answers and
 * many requests at once do not show that: a server may well have a thousand. See docs/internals/auto-copies.md.
 */
import type { Traffic } from '../../wire/traffic.ts'

/** A period lasts `ms`, and longer while it has had fewer requests. */
const PERIOD = { ms: 2_000, requests: 20, msMax: 10_000 }
/** A wait counts from this time, from this part of the best mean time of an answer, and from this part of the present one. */
const WAIT_MIN = { ms: 5, ofBest: 0.33, ofMean: 0.15 }
/** A copy that uses so many cores probably has one thread, which is never idle. */
const ONE_CORE = { from: 0.8, to: 1.3 }
/** Fewer answers a second, one at a time, may all be those of a monitor. */
const TELLING_PER_SECOND = 5

export interface DemandFacts {
  /** The last report of each front. */
  readonly traffic: readonly Traffic[]
  /** The copies that are ready, and the cores that they use together. */
  readonly copies: number
  readonly cpu: number
  /** How long a copy has left the last probe unanswered. */
  readonly probeMs?: number | undefined
}

/** Means over a time. */
export class Period {
  ms = 0
  readonly #sums = { perSecond: 0, clusterPerSecond: 0, unanswered: 0, queued: 0, open: 0, cpu: 0 }
  /** The sum of `copyFastestMs` over all answers, and the number of its reports. */
  #fastestMs = 0
  #reports = 0
  #probeMs: number | undefined

  add(ms: number, { traffic, copies, cpu, probeMs }: DemandFacts): void {
    const sums = this.#sums
    this.ms += ms
    sums.cpu += ms * cpu
    for (const each of traffic) {
      for (const key of ['perSecond', 'clusterPerSecond', 'unanswered', 'queued', 'open'] as const)
        sums[key] += ms * each[key]
      this.#fastestMs += (ms * each.perSecond * (each.copyFastestMs ?? 0)) / 1_000
      if (each.perSecond > 0) this.#reports += (ms * copies) / 1_000
    }
    if (probeMs !== undefined) this.#probeMs = Math.min(probeMs, this.#probeMs ?? probeMs)
  }

  get perSecond(): number {
    return this.#sums.perSecond / this.ms
  }

  get clusterPerSecond(): number {
    return this.#sums.clusterPerSecond / this.ms
  }

  get answers(): number {
    return this.#sums.perSecond / 1_000
  }

  /** Most open requests get no answer, as when their clients give up. */
  get isSwamped(): boolean {
    return this.#sums.open > 2 * this.#sums.unanswered
  }

  /** The requests at the copies at one moment. */
  get inFlight(): number {
    return this.#sums[this.isSwamped ? 'open' : 'unanswered'] / this.ms
  }

  get cpu(): number {
    return this.#sums.cpu / this.ms
  }

  /** Undefined: nothing was answered. */
  get meanMs(): number | undefined {
    return this.answers > 0 ? this.#sums.unanswered / this.answers : undefined
  }

  /** The time that even the fastest requests of the copies have waited, if the fastest answer without a queue takes `ownMs`. */
  waitMs(ownMs: number): number {
    // The fastest of a few answers may be slow by chance.
    const chanceMs = (this.meanMs ?? 0) * Math.min(0.8, (1.5 * this.#reports) / this.answers)
    const longerMs = this.#fastestMs / this.answers - ownMs - chanceMs
    const queuedMs = this.#sums.queued / this.answers || 0
    return Math.max(Number.isFinite(longerMs) ? longerMs : 0, queuedMs, this.#probeMs ?? 0)
  }
}

export class CopyDemand {
  /** For how long requests have waited in each period. */
  waitingMs = 0
  /** While set, many requests at once count as a wait. It ends when answers were seen without a crowd. */
  isBlind = false
  #period = new Period()
  #fastestMs = Number.POSITIVE_INFINITY
  #bestMeanMs = Number.POSITIVE_INFINITY

  /** `ms` have passed. Returns the period that has ended with them. */
  add(ms: number, facts: DemandFacts): Period | undefined {
    const period = this.#period
    period.add(ms, facts)
    for (const { fastestMs = this.#fastestMs, perSecond, open, unanswered } of facts.traffic)
      if (perSecond >= TELLING_PER_SECOND || Math.max(open, unanswered) > 1)
        this.#fastestMs = Math.min(this.#fastestMs, fastestMs)
    const isCrowded = period.inFlight > facts.copies
    const isThin = isCrowded && period.answers + period.inFlight < PERIOD.requests
    if (period.ms < (isThin ? PERIOD.msMax : PERIOD.ms)) return undefined
    this.#period = new Period()
    if (!isCrowded && Number.isFinite(this.#fastestMs)) this.isBlind = false
    if (period.answers >= PERIOD.requests / 2)
      this.#bestMeanMs = Math.min(this.#bestMeanMs, period.meanMs!)
    this.waitingMs = this.waitsIn(period, facts.copies) ? this.waitingMs + period.ms : 0
    return period
  }

  /** The number of copies has changed, so the requests since the last period say nothing. */
  restart(): void {
    this.#period = new Period()
    this.waitingMs = 0
  }

  /** The program may have become slower for good, so its next answers show how fast it can be. */
  forgetSpeed(): void {
    this.#fastestMs = this.#bestMeanMs = Number.POSITIVE_INFINITY
  }

  waitsIn(period: Period, copies: number): boolean {
    // Where nothing was answered, the requests have taken the whole period.
    const { inFlight, meanMs = period.ms, cpu } = period
    if (inFlight <= copies) return false
    // The rate of slow answers goes on rising for long after a start, which a try would take for its gain.
    if (this.isBlind && meanMs < PERIOD.ms && !period.isSwamped) return true
    if (cpu >= ONE_CORE.from * copies && cpu <= ONE_CORE.to * copies) return true
    const { ms, ofBest, ofMean } = WAIT_MIN
    const leastMs = Math.max(ms, ofBest * Math.min(meanMs, this.#bestMeanMs), ofMean * meanMs)
    return period.waitMs(this.#fastestMs) >= leastMs
  }
}
