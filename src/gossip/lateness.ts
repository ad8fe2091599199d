/** A delay counts for about a third after this time, and hardly at all after three times as long. */
const FADE_MS = 10_000
/** Below the default lease, which is the longest that a failover should take. */
const PATIENCE_MS_MAX = 3_000
/** A single pause, such as that of a virtual machine, does not show a lack of CPU time. */
const PAUSE_MS_MAX = 250
/** Other members notice only the long waits of a member, and only the end of each. */
const REFUTATION_WEIGHT = 8

/**
 * The recent delays of a member, as a fading sum. One that lacks CPU time has many, and its next may be much longer
 * than any of them. One that has none gets no patience, so its failover takes no longer.
 */
export class Lateness {
  #sumMs = 0
  #atMs = 0

  /** This process has not run for that long. */
  paused(pausedMs: number, nowMs: number): void {
    this.#add(Math.min(pausedMs, PAUSE_MS_MAX), nowMs)
  }

  /** Another member took that long to refute a suspicion. */
  refuted(afterMs: number, nowMs: number): void {
    this.#add(REFUTATION_WEIGHT * afterMs, nowMs)
  }

  /** How long a silence may be just another delay. */
  patienceMs(nowMs: number): number {
    return this.#sumMs === 0 ? 0 : this.#sumMs * Math.exp((this.#atMs - nowMs) / FADE_MS)
  }

  #add(delayMs: number, nowMs: number): void {
    this.#sumMs = Math.min(PATIENCE_MS_MAX, this.patienceMs(nowMs) + delayMs)
    this.#atMs = nowMs
  }
}
