/** Tells whether more work keeps arriving at a queue than its slots can do. A single burst, however large, fills only one period. */

/** The load is excessive if it has exceeded the slots in so many of the last periods. */
const [EXCESSIVE_PERIODS, PERIODS] = [3, 4]
/** And if the slots would need so many periods to catch up. Few slots often have more work for some seconds, by chance. */
const BEHIND_PERIODS = 6

export class OfferedLoad {
  /** For each of the last periods, the slots that its requests would have kept busy. */
  #loads: readonly number[] = []
  #workMs = 0
  /** The work that all slots together would not have done yet, at the end of the last period. */
  #behindMs = 0
  #sinceMs: number | undefined

  /** A request has arrived, which may be refused. */
  add(workMs: number, slots: number, periodMs: number, nowMs: number): void {
    this.#advance(slots, periodMs, nowMs)
    this.#workMs += workMs
  }

  exceeds(slots: number, periodMs: number, nowMs: number): boolean {
    this.#advance(slots, periodMs, nowMs)
    if (this.#behindMs < BEHIND_PERIODS * slots * periodMs) return false
    return this.#loads.filter((load) => load > slots).length >= EXCESSIVE_PERIODS
  }

  #advance(slots: number, periodMs: number, nowMs: number): void {
    this.#sinceMs ??= nowMs
    const elapsedMs = nowMs - this.#sinceMs
    if (elapsedMs < periodMs) return
    this.#loads = [...this.#loads.slice(1 - PERIODS), this.#workMs / elapsedMs]
    const behindMs = Math.max(0, this.#behindMs + this.#workMs - slots * elapsedMs)
    // Refused work is never done, so a flood must not count for long after its end.
    this.#behindMs = Math.min(behindMs, 2 * BEHIND_PERIODS * slots * periodMs)
    this.#workMs = 0
    this.#sinceMs = nowMs
  }
}
