/**
 * How much slower or faster than usual each target of a shard answers. A difference counts only as far as chance
 * does not explain it, so equal targets have the factor 1 exactly, however much their requests differ.
 *
 * A sample is the logarithm of a latency less the usual one of its route, weighted by 1 / variance. Each target has
 * a long mean of them, which finds small differences, and a short one, which replaces it after a sudden change.
 */

/** Samples in the means, which follow a load that rises everywhere at once. */
const MEAN_KEPT = 20
/** Samples in the variances. */
const VARIANCE_KEPT = 100
/** Least variance of the logarithm. Differences of a few percent between targets then never count. */
const VARIANCE_MIN = 0.03
/** Standard deviations above the mean from which a response is late. */
const LATE_DEVIATIONS = 2
/** Time constant with which `calmMs` follows a latency that has risen. */
const CALM_RISE_MS = 300_000

/** The latency of a route's requests at all of its targets, against which each target is measured. */
export class UsualLatency {
  samples = 0
  /** Mean of the logarithm, without the queue and the slowness of the target. One long request hardly moves it. */
  logMean = 0
  /** Mean of the latest latencies. */
  meanMs = 1
  /** The lowest `meanMs` of the last minutes: the latency without overload. */
  calmMs = 1
  #logVariance = 1
  #varianceMs2 = 0
  #addedMs = 0

  get logVariance(): number {
    return this.#logVariance + VARIANCE_MIN
  }

  /** Few responses take longer than this. */
  get lateMs(): number {
    if (this.samples < MEAN_KEPT) return Number.POSITIVE_INFINITY
    return this.meanMs + LATE_DEVIATIONS * Math.sqrt(this.#varianceMs2)
  }

  add(logarithm: number, ms: number, nowMs: number): void {
    const samples = ++this.samples
    const logError = logarithm - this.logMean
    const errorMs = ms - this.meanMs
    const weight = 1 / Math.min(samples, MEAN_KEPT)
    this.logMean += logError * weight
    this.meanMs += errorMs * weight
    if (samples > 1) {
      const varianceWeight = 1 / Math.min(samples + 2, VARIANCE_KEPT)
      this.#logVariance += (logError * logError - this.#logVariance) * varianceWeight
      this.#varianceMs2 += (errorMs * errorMs - this.#varianceMs2) * varianceWeight
    }
    if (samples < MEAN_KEPT || this.meanMs < this.calmMs) this.calmMs = this.meanMs
    else {
      const rise = Math.min(1, (nowMs - this.#addedMs) / CALM_RISE_MS)
      this.calmMs += (this.meanMs - this.calmMs) * rise
    }
    this.#addedMs = nowMs
  }
}

/** Added to each latency. Differences below it are noise from the event loop of the front. */
const LATENCY_MIN_MS = 1
/** Samples in the short and in the long mean. */
const SHORT_KEPT = 8
const LONG_KEPT = 100
/** Without new samples, the short mean has a quarter of its weight after this time, and the long one half. */
const SHORT_FADE_MS = 1_500
const LONG_FADE_MS = 6_000
/** Squared z-scores from which a target differs from the others, and from its own past. */
const DIFFERENCE_SCORE = 5
const CHANGE_SCORE = 8
/** A sample counts with at most this many standard deviations, so that one rare request proves nothing. */
const SAMPLE_DEVIATIONS = 3
/**
 * Above this queue factor, that of 16 requests, a sample counts in part, so that the means span more time. A target that gets
 * more requests answers the short ones first, and one that gets fewer has the long ones left. Neither is its speed.
 */
const CROWDED_QUEUE_FACTOR = 8
/** The most by which each silent request multiplies the cost. It may be a long one, and only another can show that. */
const SILENCE_FACTOR = 3
/** More silent requests make a pause surer, but not longer, and the queue counts them already. */
const SILENT_COUNTED_MAX = 1.5

export class TargetSpeeds {
  /** Weighted sums of samples, and the sums of their weights. */
  readonly #shortSum: Float64Array
  readonly #shortWeight: Float64Array
  readonly #longSum: Float64Array
  readonly #longWeight: Float64Array
  readonly #sampledMs: Float64Array
  /** Time of the last response. */
  readonly #heardMs: Float64Array
  /** Requests that were sent since then and still wait, and the sum of the times when they were sent. */
  readonly #unheard: Int32Array
  readonly #unheardSumMs: Float64Array
  /** `UsualLatency.lateMs` of the last of them. */
  readonly #lateMs: Float64Array
  /** Time of the last response that ended a stall. */
  readonly #resumedMs: Float64Array

  constructor(capacity: number) {
    const floats = (): Float64Array => new Float64Array(capacity)
    this.#shortSum = floats()
    this.#shortWeight = floats()
    this.#longSum = floats()
    this.#longWeight = floats()
    this.#sampledMs = floats()
    this.#heardMs = floats()
    this.#unheard = new Int32Array(capacity)
    this.#unheardSumMs = floats()
    this.#lateMs = floats()
    this.#resumedMs = floats()
  }

  forget(slot: number): void {
    this.#shortSum[slot] = 0
    this.#shortWeight[slot] = 0
    this.#longSum[slot] = 0
    this.#longWeight[slot] = 0
  }

  /**
   * The latency of the target as a multiple of the usual one. It rises while the target is silent. Requests from
   * before its last response do not count for that: they are long ones, and the target is alive.
   */
  factor(slot: number, nowMs: number): number {
    const factor = this.#measuredFactor(slot, nowMs)
    const unheard = this.#unheard[slot]!
    if (unheard === 0) return factor
    const late = this.#lateness(slot, factor, nowMs)
    if (late <= 1) return factor
    const silence = 1 + Math.min(unheard, SILENT_COUNTED_MAX) * (late - 1)
    return factor * Math.min(silence, SILENCE_FACTOR ** unheard)
  }

  sent(slot: number, nowMs: number, usual: UsualLatency): void {
    this.#unheard[slot]! += 1
    this.#unheardSumMs[slot]! += nowMs
    this.#lateMs[slot] = usual.lateMs
  }

  /**
   * The target has sent a response. Returns whether its latency is a sample. A stall delays all requests that wait, but
   * is one event, and over: only the first of them is one.
   */
  heard(slot: number, sentMs: number, nowMs: number): boolean {
    const endsStall =
      this.#unheard[slot]! > 1 && this.#lateness(slot, this.#measuredFactor(slot, nowMs), nowMs) > 1
    if (endsStall) this.#resumedMs[slot] = nowMs
    this.#heardMs[slot] = nowMs
    this.#unheard[slot] = 0
    this.#unheardSumMs[slot] = 0
    return endsStall || sentMs >= this.#resumedMs[slot]!
  }

  /** A request has ended without a response. */
  abandoned(slot: number, sentMs: number): void {
    if (sentMs < this.#heardMs[slot]! || this.#unheard[slot] === 0) return
    this.#unheard[slot]! -= 1
    this.#unheardSumMs[slot]! -= sentMs
  }

  /** Adds a latency. `queueFactor`: how much longer the requests before it have made it. */
  add(
    slot: number,
    latencyMs: number,
    queueFactor: number,
    nowMs: number,
    usual: UsualLatency,
  ): void {
    const ms = latencyMs + LATENCY_MIN_MS
    const logarithm = Math.log(ms / queueFactor)
    const limit = SAMPLE_DEVIATIONS * Math.sqrt(usual.logVariance)
    const sample = Math.max(-limit, Math.min(limit, logarithm - usual.logMean))
    const part = Math.min(1, CROWDED_QUEUE_FACTOR / queueFactor)
    const weight = part / usual.logVariance
    usual.add(logarithm - this.#slowness(slot, nowMs), ms, nowMs)
    if (usual.samples === 1) return
    const silentMs = nowMs - this.#sampledMs[slot]!
    const shortKept = (1 - part / SHORT_KEPT) / (1 + silentMs / SHORT_FADE_MS) ** 2
    const longKept = (1 - part / LONG_KEPT) / (1 + silentMs / LONG_FADE_MS)
    const shortSum = this.#shortSum[slot]! * shortKept + weight * sample
    const shortWeight = this.#shortWeight[slot]! * shortKept + weight
    const longSum = this.#longSum[slot]! * longKept + weight * sample
    const longWeight = this.#longWeight[slot]! * longKept + weight
    const change = shortSum / shortWeight - longSum / longWeight
    const hasChanged = change * change * shortWeight > CHANGE_SCORE
    this.#shortSum[slot] = shortSum
    this.#shortWeight[slot] = shortWeight
    this.#longSum[slot] = hasChanged ? shortSum : longSum
    this.#longWeight[slot] = hasChanged ? shortWeight : longWeight
    this.#sampledMs[slot] = nowMs
  }

  /** The mean age of the silent requests, as a multiple of that from which they are late at a target with `factor`. */
  #lateness(slot: number, factor: number, nowMs: number): number {
    const ageMs = nowMs - this.#unheardSumMs[slot]! / this.#unheard[slot]!
    return ageMs / (this.#lateMs[slot]! * Math.max(1, factor))
  }

  #measuredFactor(slot: number, nowMs: number): number {
    const slowness = this.#slowness(slot, nowMs)
    return slowness === 0 ? 1 : Math.exp(slowness)
  }

  /** The part of the long mean that is beyond chance. */
  #slowness(slot: number, nowMs: number): number {
    const weight = this.#longWeight[slot]!
    if (weight === 0) return 0
    const mean = this.#longSum[slot]! / weight
    const score = (mean * mean * weight) / (1 + (nowMs - this.#sampledMs[slot]!) / LONG_FADE_MS)
    return score <= DIFFERENCE_SCORE ? 0 : mean * (1 - DIFFERENCE_SCORE / score)
  }
}
