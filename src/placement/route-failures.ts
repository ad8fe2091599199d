/**
 * The failures and refusals of one route at each of its targets, and how far each target is to blame for them. A
 * target is to blame for what it fails more often than the best of the others: an error that every target would
 * give, such as a 404, or a 429 for one client, moves no request. Rates are kept by the kind of path, so that a target which
 * fails one path goes on serving the rest.
 *
 * Blame lasts for a pause after the last failure. Then the target gets requests as if it were well. If it is not,
 * its next failure begins the next pause.
 */

/** Paths are hashed to 2 to this power kinds. */
const KIND_BITS = 4
export const KINDS = 2 ** KIND_BITS
/** Weight of a failure and of a success in the failure rate. */
const FAILURE_WEIGHT = 0.2
const SUCCESS_WEIGHT = 0.1
/** Below this, a failure rate or a blame counts as none. */
const RATE_MIN = 0.02
/** Standard deviations by which chance moves the failure rate. */
const DEVIATIONS = 4
/** A kind that fails so often at the best target fails anywhere. */
const HOPELESS_RATE = 0.8
/** Targets that are searched for the best rate. */
const COMPARED_MAX = 32
/** Blame lasts this long after the last failure. */
export const PAUSE_MS = 2_000
/** On a quiet route, the pause also lasts for this many requests times the blame… */
const PAUSE_REQUESTS = 100
/** …but no longer than this. */
const PAUSE_MS_MAX = 30_000
/** `Retry-After` lengthens the pause up to this time. */
const RETRY_AFTER_MS_MAX = 10_000

class TargetFailures {
  readonly rates = new Float32Array(KINDS)
  /** Rises with failures of different kinds in a row, and stands for all kinds. */
  rateOfAll = 0
  /** Kind of the last request if it failed, else -1. */
  failedKind = -1
  failedMs = Number.NEGATIVE_INFINITY
  /** `RouteFailures.#results` at that time. */
  failedAtResults = 0
  retryAfterMs = 0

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
  readonly #targets = new Map<number, TargetFailures>()
  /** By kind: the failure rate of the best target at the last failure. */
  readonly #bestRates = new Float32Array(KINDS)
  #results = 0
  #failedMs = Number.NEGATIVE_INFINITY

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
    if (nowMs - this.#failedMs > 2 * PAUSE_MS_MAX) this.#targets.clear()
    const target = this.#targets.get(slot)
    if (target === undefined) return
    const kind = kindOf(path)
    target.rates[kind]! *= 1 - SUCCESS_WEIGHT
    target.rateOfAll = 0
    target.failedKind = -1
  }

  /** Returns whether the failure says something about the target. */
  failed({ slot, path, retryAfterMs, others }: Failure, nowMs: number): boolean {
    const kind = kindOf(path)
    const target = this.#targets.get(slot) ?? new TargetFailures()
    this.#targets.set(slot, target)
    target.rates[kind]! += (1 - target.rates[kind]!) * FAILURE_WEIGHT
    this.#results++
    this.#failedMs = nowMs
    this.#bestRates[kind] = this.#bestRate(kind, others)
    // A target that pauses is idle, and gets most requests that fail anywhere. They must not prolong its pause.
    if (this.#bestRates[kind]! > HOPELESS_RATE && this.#targets.size > 1) return false
    if (target.failedKind >= 0 && target.failedKind !== kind) {
      target.rateOfAll += (1 - target.rateOfAll) * 2 * FAILURE_WEIGHT
    }
    target.failedKind = kind
    target.failedMs = nowMs
    target.failedAtResults = this.#results
    target.retryAfterMs = Math.min(RETRY_AFTER_MS_MAX, retryAfterMs)
    return true
  }

  /** The chance that a request of `kind` fails at the target and would not at another, from 0 to 1. */
  blame(slot: number, kind: number, nowMs: number): number {
    const target = this.#targets.get(slot)
    if (target === undefined) return 0
    const rate = target.rate(kind)
    const best = this.#bestRates[kind]!
    const chance = DEVIATIONS * Math.sqrt((best * (1 - rate) * FAILURE_WEIGHT) / 2)
    const blame = rate - best - chance
    return blame >= RATE_MIN && this.#pauses(target, blame, nowMs) ? blame : 0
  }

  hasFailedLately(slot: number, kind: number): boolean {
    return (this.#targets.get(slot)?.rate(kind) ?? 0) >= RATE_MIN
  }

  /** Whether the target has failed within the longest pause, and not succeeded since. */
  pauses(slot: number, nowMs: number): boolean {
    const target = this.#targets.get(slot)
    return target !== undefined && target.failedKind >= 0 && this.#pauses(target, 1, nowMs)
  }

  #pauses(target: TargetFailures, blame: number, nowMs: number): boolean {
    const pausedMs = nowMs - target.failedMs
    if (pausedMs < Math.max(PAUSE_MS, target.retryAfterMs)) return true
    const results = this.#results - target.failedAtResults
    return results < PAUSE_REQUESTS * blame && pausedMs < PAUSE_MS_MAX * blame
  }

  #bestRate(kind: number, slots: Iterable<number>): number {
    let best = 1
    let compared = 0
    for (const slot of slots) {
      const target = this.#targets.get(slot)
      if (target === undefined) return 0
      best = Math.min(best, target.rate(kind))
      if (++compared === COMPARED_MAX) break
    }
    return best
  }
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
