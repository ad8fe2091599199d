/**
 * How much slower than usual each target of a shard responds: a moving mean of the logarithm of its latencies, less
 * the mean of their routes. A difference counts only as far as chance does not explain it, so equal targets take
 * turns. Evidence fades, so a target that seemed slow is tried again.
 */

/** Samples in the means that must follow a load that rises everywhere at once. */
const RECENT_SAMPLES = 20
/** Samples in the mean of a target, and in the variance against which it is tested. */
const TARGET_SAMPLES = 50
/** Least variance of the logarithm. Differences of a few percent between targets then never count. */
const VARIANCE_MIN = 0.03
/** Squared z-score from which a target differs from the others. */
const DIFFERENCE_SCORE = 4
/** Time constant with which the samples of a target lose their weight. */
const FADE_MS = 3_000
/** Added to each latency. Differences below it are noise from the event loop of the front. */
export const LATENCY_MIN_MS = 1

/** The mean of the latest samples with one more. It begins with that sample if `mean` is not finite. */
export function recentMean(mean: number, sample: number): number {
  return Number.isFinite(mean) ? mean + (sample - mean) / RECENT_SAMPLES : sample
}

/** The latency of a route's requests at all of its targets, against which each target is measured. */
export class UsualLatency {
  samples = 0
  /** Mean of the logarithm, without the queue. One long request hardly moves it. */
  logMean = 0
  logVariance = 1
  meanMs = 1

  add(logarithm: number, ms: number): void {
    const samples = ++this.samples
    const error = logarithm - this.logMean
    const weight = 1 / Math.min(samples, RECENT_SAMPLES)
    this.logMean += error * weight
    this.meanMs += (ms - this.meanMs) * weight
    if (samples === 1) return
    this.logVariance += (error * error - this.logVariance) / Math.min(samples, TARGET_SAMPLES)
  }
}

export class TargetSpeeds {
  /** The logarithm of the latest latencies, which does not fade. Infinity: there is none. */
  readonly recentLogs: Float64Array
  readonly #means: Float64Array
  /** The sum of 1 / variance of the samples in each mean, at `#sampledMs`. */
  readonly #weights: Float64Array
  readonly #sampledMs: Float64Array

  constructor(capacity: number) {
    this.recentLogs = new Float64Array(capacity).fill(Number.POSITIVE_INFINITY)
    this.#means = new Float64Array(capacity)
    this.#weights = new Float64Array(capacity)
    this.#sampledMs = new Float64Array(capacity)
  }

  forget(slot: number): void {
    this.#weights[slot] = 0
    this.recentLogs[slot] = Number.POSITIVE_INFINITY
  }

  /** The latency of the target as a multiple of the usual one. */
  slowness(slot: number, nowMs: number): number {
    const mean = this.#means[slot]!
    if (mean * mean * this.#weights[slot]! <= DIFFERENCE_SCORE) return 1
    const score = mean * mean * this.#weight(slot, nowMs)
    return Math.exp(mean * Math.max(0, 1 - DIFFERENCE_SCORE / score))
  }

  /** Whether the target took over twice the usual time, however long ago that was. */
  wasSlow(slot: number): boolean {
    return this.#means[slot]! > Math.LN2
  }

  /** Adds a latency. `queueFactor`: how much longer the requests before it have made it. Returns its logarithm without that. */
  add(
    slot: number,
    latencyMs: number,
    queueFactor: number,
    nowMs: number,
    usual: UsualLatency,
  ): number {
    const ms = latencyMs + LATENCY_MIN_MS
    const logarithm = Math.log(ms / queueFactor)
    usual.add(logarithm, ms)
    this.addLogarithm(slot, logarithm, nowMs, usual)
    return logarithm
  }

  /** For a latency that `usual` has already. */
  addLogarithm(slot: number, logarithm: number, nowMs: number, usual: UsualLatency): void {
    this.recentLogs[slot] = recentMean(this.recentLogs[slot]!, logarithm)
    const weight = 1 / (usual.logVariance + VARIANCE_MIN)
    const total = this.#weight(slot, nowMs) * (1 - 1 / TARGET_SAMPLES) + weight
    this.#means[slot]! += ((logarithm - usual.logMean - this.#means[slot]!) * weight) / total
    this.#weights[slot] = total
    this.#sampledMs[slot] = nowMs
  }

  #weight(slot: number, nowMs: number): number {
    return this.#weights[slot]! * Math.exp((this.#sampledMs[slot]! - nowMs) / FADE_MS)
  }
}
