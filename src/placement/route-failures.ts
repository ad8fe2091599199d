/**
 * The failures and refusals of one route at each of its targets, and how far each target is to blame for them. A
 * target is to blame for what it fails more often than the best of the others: an error that every target would
 * give, such as a 404, or a 429 for one client, moves no request. Rates are kept by the kind of path, so that a target which
 * fails one path goes on serving the rest.
 *
 * Blame lasts for a pause after the last failure. Then the target gets requests as if it were well. If it is not,
 * its next failure begins the next pause.
 */
import type { UsualLatency } from './target-speeds.ts'

/** Paths are hashed to 2 to this power kinds. */
const KIND_BITS = 4
const KINDS = 2 ** KIND_BITS
/** Weight of a failure and of a success in the failure rate. */
const FAILURE_WEIGHT = 0.2
const SUCCESS_WEIGHT = 0.1
/** Weight of each result in the lasting rate. */
const LASTING_WEIGHT = 0.02
/** The lasting rate times this gives a pause, too. */
const LASTING_PAUSE = 5
/** Below this, a failure rate or a blame counts as none. */
const RATE_MIN = 0.02
/**
 * A target fails rarely if it had so many of the route's failures in a row, and its lasting rate is below this. Its
 * recent rate is then chance: none for long, and high when two failures are close.
 */
const SOLE_FAILURES = 5
const RARE_RATE = 0.08
/** Standard deviations by which chance moves the failure rate. */
const DEVIATIONS = 2
/** Nearly the rate after one failure, which alone gives little more than a lost tie. */
const EXCUSED_RATE = 0.18
/**
 * A kind that fails so often at the best target fails anywhere. Such failures begin no pause: a target that pauses is idle
 * and gets most of them, so its pause would never end.
 */
const HOPELESS_RATE = 0.8
/** A burst has at most so many failures at one target within a latency. */
const BURST_MAX = 16
/** Targets that are searched for the best rate. */
const COMPARED_MAX = 32
/** The pause of a target that fails everything. A smaller blame has its part of each of these three. */
const PAUSE_MS = 2_000
/** While the route's latency is above this multiple of its calm one, the target is needed, and its pause shrinks. */
const STRAINED_FROM = 2
/** On a quiet route, the pause also lasts for this many requests, so that the next try costs at most one of them… */
const PAUSE_REQUESTS = 100
/** …but no longer than this. */
const PAUSE_MS_MAX = 30_000
/** A route without a failure for this long forgets its rates. They must outlast the longest pause. */
const FORGET_MS = 2 * PAUSE_MS_MAX
/** `Retry-After` lengthens the pause from this blame on, and up to this time. */
const RETRY_AFTER_BLAME = 0.25
const RETRY_AFTER_MS_MAX = 10_000

class TargetFailures {
  readonly rates = new Float32Array(KINDS)
  readonly lastingRates = new Float32Array(KINDS)
  /** Rises with failures of different kinds in a row, and stands for all kinds. */
  rateOfAll = 0
  /** Kind of the last request if it failed, else -1. */
  failedKind = -1
  failedMs = Number.NEGATIVE_INFINITY
  /** `RouteFailures.#results` at that time. */
  failedAtResults = 0
  retryAfterMs = 0
  /** Failed requests that would still be in flight at `failedMs` if they had been served. */
  unserved = 0

  rate(kind: number): number {
    return Math.max(this.rates[kind]!, this.rateOfAll)
  }
}

export interface Failure {
  readonly slot: number
  readonly path: string
  readonly retryAfterMs: number
  /** The targets that could have had the request. */
  readonly others: Iterable<number>
}

export class RouteFailures {
  readonly #usual: UsualLatency
  readonly #targets = new Map<number, TargetFailures>()
  /** By kind: the failure rate of the best target at the last failure. */
  readonly #bestRates = new Float32Array(KINDS)
  #results = 0
  /** The target of the last failure, and how many it has had since another one failed. */
  #lastFailed: TargetFailures | undefined
  #soleFailures = 0
  #failedMs = Number.NEGATIVE_INFINITY

  constructor(usual: UsualLatency) {
    this.#usual = usual
  }

  /** Whether there was a failure lately. */
  get isTroubled(): boolean {
    return this.#targets.size > 0
  }

  /** Whether all targets fail requests of this kind now and then. */
  isCommon(kind: number): boolean {
    return kind >= 0 && this.#bestRates[kind]! > RATE_MIN
  }

  succeeded(slot: number, path: string, nowMs: number): void {
    this.#results++
    if (nowMs - this.#failedMs > FORGET_MS) this.#targets.clear()
    const target = this.#targets.get(slot)
    if (target === undefined) return
    const kind = kindOf(path)
    target.rates[kind]! *= 1 - SUCCESS_WEIGHT
    target.lastingRates[kind]! *= 1 - LASTING_WEIGHT
    target.rateOfAll = 0
    target.failedKind = -1
  }

  /** Returns whether the failure says something about the target. */
  failed({ slot, path, retryAfterMs, others }: Failure, nowMs: number): boolean {
    const kind = kindOf(path)
    const target = this.#targets.get(slot) ?? new TargetFailures()
    this.#targets.set(slot, target)
    const latencies = (nowMs - target.failedMs) / this.#usual.meanMs
    const unserved = target.unserved * Math.exp(-latencies) + 1
    // Where all targets fail now and then, a burst may be one client's. It counts as one failure.
    const isBurst = this.isCommon(kind) && unserved <= BURST_MAX
    const weight = FAILURE_WEIGHT * (isBurst ? Math.min(1, latencies) : 1)
    target.rates[kind]! += (1 - target.rates[kind]!) * weight
    target.lastingRates[kind]! += (1 - target.lastingRates[kind]!) * LASTING_WEIGHT
    this.#results++
    this.#failedMs = nowMs
    const isTelling = this.#bestRates[kind]! < HOPELESS_RATE || this.#targets.size === 1
    if (isTelling) {
      if (target.failedKind >= 0 && target.failedKind !== kind) {
        target.rateOfAll += (1 - target.rateOfAll) * 2 * weight
      }
      this.#soleFailures = target === this.#lastFailed ? this.#soleFailures + 1 : 1
      this.#lastFailed = target
      target.unserved = unserved
      target.failedKind = kind
      target.failedMs = nowMs
      target.failedAtResults = this.#results
      target.retryAfterMs = Math.min(RETRY_AFTER_MS_MAX, retryAfterMs)
    }
    this.#bestRates[kind] = this.#bestRate(kind, others)
    return isTelling
  }

  /** The chance that a request of `kind` fails at the target and would not at another, from 0 to 1. */
  blame(slot: number, kind: number, nowMs: number): number {
    const target = this.#targets.get(slot)
    if (target === undefined) return 0
    if (this.#failsRarely(target, kind)) {
      return this.#pauses(target, 1, nowMs) ? target.lastingRates[kind]! : 0
    }
    const rate = target.rate(kind)
    const best = this.#bestRates[kind]!
    const chance = DEVIATIONS * Math.sqrt((best * (1 - rate) * FAILURE_WEIGHT) / 2)
    const blame = rate - best - chance - EXCUSED_RATE * (1 - rate)
    if (blame < RATE_MIN) return 0
    const isAsked = blame >= RETRY_AFTER_BLAME && nowMs - target.failedMs < target.retryAfterMs
    // A target that has failed a small part for long will go on with it.
    const lastingBlame = Math.min(1, LASTING_PAUSE * (target.lastingRates[kind]! - 2 * best))
    return isAsked || this.#pauses(target, Math.max(blame, lastingBlame), nowMs) ? blame : 0
  }

  /** Whether the target has failed within the longest pause, and not succeeded since. */
  pauses(slot: number, nowMs: number): boolean {
    const target = this.#targets.get(slot)
    return target !== undefined && target.failedKind >= 0 && this.#pauses(target, 1, nowMs)
  }

  /**
   * Failed requests that would still be in flight if they had been served. Failing fast must not look like idling. A
   * target that fails alone always has one, so it gets only what the others have no room for.
   */
  unserved(slot: number, nowMs: number): number {
    const target = this.#targets.get(slot)
    if (target === undefined) return 0
    const unserved = target.unserved * Math.exp((target.failedMs - nowMs) / this.#usual.meanMs)
    return this.#failsAlone(target) ? Math.max(1, unserved) : unserved
  }

  #failsAlone(target: TargetFailures): boolean {
    return target === this.#lastFailed && this.#soleFailures >= SOLE_FAILURES
  }

  #failsRarely(target: TargetFailures, kind: number): boolean {
    if (!this.#failsAlone(target) || target.rateOfAll > 0) return false
    return target.lastingRates[kind]! < RARE_RATE
  }

  #pauses({ failedMs, failedAtResults }: TargetFailures, blame: number, nowMs: number): boolean {
    const pausedMs = nowMs - failedMs
    if (pausedMs < pauseMsOf(this.#usual) * blame) return true
    const results = this.#results - failedAtResults
    return results < PAUSE_REQUESTS * blame && pausedMs < PAUSE_MS_MAX * blame
  }

  #bestRate(kind: number, slots: Iterable<number>): number {
    let best = 1
    let compared = 0
    for (const slot of slots) {
      const target = this.#targets.get(slot)
      if (target === undefined) return 0
      best = Math.min(best, Math.max(target.rate(kind), target.lastingRates[kind]!))
      if (++compared === COMPARED_MAX) break
    }
    return best
  }
}

/** The pause of a target that fails everything, on a route with that latency. */
export function pauseMsOf({ calmMs, meanMs }: UsualLatency): number {
  return PAUSE_MS * Math.min(1, (STRAINED_FROM * calmMs) / meanMs)
}

const SLASH = 0x2f
const ZERO = 0x30
const NINE = 0x39
/** Characters of a path that decide its kind. */
const PATH_LENGTH_MAX = 100

/** Hashes the segments of a path that have no digit: `/orders/17` and `/orders/18` are of one kind. */
export function kindOf(path: string): number {
  const length = Math.min(path.length, PATH_LENGTH_MAX)
  let kept = 0
  let hash = 0
  let hasDigit = false
  for (let i = 0; i < length; i++) {
    const code = path.charCodeAt(i)
    if (code === SLASH) {
      if (hasDigit) hash = kept
      kept = hash
      hasDigit = false
    } else {
      hasDigit ||= code >= ZERO && code <= NINE
      hash = Math.imul(hash ^ code, 0x9e3779b1)
    }
  }
  return (hasDigit ? kept : hash) >>> (32 - KIND_BITS)
}
