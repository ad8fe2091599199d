/** The latency of a route's requests at all of its targets, against which each target is measured. */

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
