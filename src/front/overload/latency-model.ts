/**
 * Learns how the latency of a route depends on its requests in flight. Behind a queue it grows with them, and fewer
 * requests cure it. A server that is slow by itself, or has paused, takes as long for few requests as for many.
 */
import { RecentRate } from '../../base/recent-rate.ts'

/** The recent means cover at least so many responses, and otherwise half of the requests in flight. */
const RECENT_SAMPLES = 4
const BASE_SAMPLES = 16
/** So many responses in a row must show a queue, or a change of the servers. */
const IN_A_ROW = 3
/** A queue makes the latency grow by at least this factor, plus its usual spread. */
const QUEUE_GROWTH = 1.2
/** A change by less than this factor may be chance. */
const CHANCE = 1.5
/** A latency is the servers' own if it stays the same while the requests in flight fall by this factor. */
const RELIEF = 2.5

/** A request that took `ms` until `endMs`, and was one of `inFlight` when it was sent. */
export interface Sample {
  readonly ms: number
  readonly endMs: number
  readonly inFlight: number
}

export class LatencyModel {
  /** The mean latency of recent requests. 0: there were none. */
  latencyMs = 0
  /** The mean of their `Sample.inFlight`. */
  #inFlight = 0
  #weight = 0

  /** The latency without a queue. It is measured with up to `#baseInFlight` requests in flight. */
  baseMs = 0
  #baseInFlight = 0
  #baseSamples = 0
  /** The mean deviation from `baseMs`, as a part of it. */
  #spread = 0.5
  /** The first response, or the last one that showed a change of the servers. */
  #change: Sample | undefined
  /** The last `baseMs` that later requests have confirmed, so that it was not that of a start or a pause. */
  #confirmedMs = 0

  /** Responses in a row that show a queue, and that are too slow for one at `#rateBefore`. */
  #queued = 0
  #unexplained = 0
  #rateBefore = 0
  /** The means at the time since which refusals have not changed the latency. */
  #plateau: Sample | undefined

  readonly #targetMs: number
  readonly #arrivals: RecentRate
  readonly #usualArrivals: RecentRate

  constructor(targetMs: number) {
    this.#targetMs = targetMs
    this.#arrivals = new RecentRate(targetMs / 2)
    this.#usualArrivals = new RecentRate(3 * targetMs)
  }

  /** The responses for each millisecond, by Little's law. Without a queue, the servers can do more. */
  get rate(): number {
    return this.latencyMs === 0 ? Number.POSITIVE_INFINITY : this.#inFlight / this.latencyMs
  }

  /** Whether the latency and the requests in flight have both grown by more than chance. */
  get showsQueue(): boolean {
    return this.#queued >= IN_A_ROW && this.#unexplained === 0
  }

  /** Whether the servers miss the target even without a queue. */
  get isTooSlow(): boolean {
    return Math.min(this.#confirmedMs, this.latencyMs) > this.#targetMs
  }

  /** Begins with what another model has learned. */
  assume(other: LatencyModel): void {
    this.latencyMs = other.latencyMs
    this.#inFlight = other.#inFlight
    this.baseMs = other.baseMs
    this.#baseInFlight = other.#baseInFlight
    this.#baseSamples = other.#baseSamples
    this.#change = other.#change
    this.#confirmedMs = other.#confirmedMs
    this.#queued = other.#queued
  }

  /** No request was in flight for a while, so any queue has gone. */
  onIdle(): void {
    this.#queued = 0
    this.#weight = 0
  }

  onArrival(nowMs: number): void {
    this.#arrivals.add(nowMs)
    this.#usualArrivals.add(nowMs)
  }

  /** Adds a response while nothing is refused. */
  addCalm(sample: Sample): void {
    const { ms, endMs, inFlight } = sample
    if (this.#change === undefined || this.#showsChange(sample)) {
      this.#change = sample
      this.#baseSamples = 0
      this.#baseInFlight = CHANCE * inFlight + 1
    }
    this.addRecent(sample)
    const isAtBase = this.latencyMs <= this.baseMs
    const isLater = endMs - ms > this.#change.endMs
    // A chance dip in one shard is no relief for the servers, so the mean counts, too.
    const hadFew = Math.max(inFlight, this.#inFlight / CHANCE) <= this.#baseInFlight
    // A slow server never has few requests, and the first to return are its fastest.
    const isFirstRound = !isLater && this.#change.ms > this.#targetMs / 2
    const isBase = sample === this.#change || hadFew || isFirstRound
    if (isBase) this.#addBase(ms)
    else if (isAtBase) this.#lowerBase(ms)
    if (isLater && (isBase || isAtBase)) this.#confirmedMs = this.baseMs
    if (isAtBase && this.#baseSamples === BASE_SAMPLES) this.#baseInFlight = this.#inFlight
    const isSlower = this.latencyMs > (QUEUE_GROWTH + this.#spread) * this.baseMs
    this.#queued = isSlower && this.#inFlight > this.#baseInFlight ? this.#queued + 1 : 0
  }

  /** Requests are refused from now on. A base that is too high would keep a long queue. */
  onOverload(): void {
    this.baseMs = Math.min(this.baseMs, this.#confirmedMs)
    this.#plateau = undefined
    this.#unexplained = 0
  }

  /** Adds a response while requests are refused to bring the latency down to `goalMs`. */
  addOverloaded(sample: Sample, goalMs: number): void {
    this.addRecent(sample)
    const now = { ms: this.latencyMs, endMs: sample.endMs, inFlight: this.#inFlight }
    const then = this.#plateau
    if (now.ms < this.baseMs) this.#lowerBase(sample.ms)
    if (now.ms <= goalMs) this.#plateau = undefined
    else if (then === undefined || Math.max(now.ms / then.ms, then.ms / now.ms) > CHANCE) {
      this.#plateau = now
    } else if (RELIEF * now.inFlight <= then.inFlight && now.endMs - then.endMs > 2 * now.ms) {
      this.baseMs = this.#confirmedMs = now.ms
    }
  }

  /** Adds a sample that says nothing about the latency without a queue. */
  addRecent({ ms, inFlight }: Sample): void {
    // Cached responses and the like pass a queue by, so they must not hide it.
    const weight = Math.min(1, (2 * ms) / Math.min(this.latencyMs, this.#targetMs))
    const kept = 1 - weight / Math.max(RECENT_SAMPLES, inFlight / 2)
    this.#weight = this.#weight * kept + weight
    this.latencyMs += ((ms - this.latencyMs) * weight) / this.#weight
    this.#inFlight += ((inFlight - this.#inFlight) * weight) / this.#weight
  }

  /** Whether the servers have slowed down or paused: neither a surge nor their place in a queue explains the responses. */
  #showsChange({ ms, endMs, inFlight }: Sample): boolean {
    if (this.#unexplained % IN_A_ROW === 0) this.#rateBefore = this.rate
    const isSlow = ms * this.#rateBefore > 2 * Math.max(inFlight, this.#inFlight)
    const isUnexplained =
      isSlow && this.#arrivals.at(endMs) < CHANCE * this.#usualArrivals.at(endMs)
    this.#unexplained = isUnexplained ? this.#unexplained + 1 : 0
    return isUnexplained && this.#unexplained % IN_A_ROW === 0
  }

  /** With many requests in flight, a base that could rise would follow a growing queue. */
  #lowerBase(ms: number): void {
    const before = this.baseMs
    this.#addBase(ms)
    this.baseMs = Math.max(this.latencyMs, Math.min(before, this.baseMs))
  }

  #addBase(ms: number): void {
    this.#baseSamples = Math.min(BASE_SAMPLES, this.#baseSamples + 1)
    this.#spread += (Math.min(1, Math.abs(ms / this.baseMs - 1)) - this.#spread) / BASE_SAMPLES
    this.baseMs += (ms - this.baseMs) / this.#baseSamples
  }
}
