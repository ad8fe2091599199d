/** Tells whether more work keeps arriving at a queue than its slots can do. A single burst, however large, fills only one period. */

/** The load is excessive if it has exceeded the slots in so many of the last periods. */
const [EXCESSIVE_PERIODS, PERIODS] = [3, 4]

export class OfferedLoad {
  /** For each of the last periods, the slots that its requests would have kept busy. */
  #loads: readonly number[] = []
  #workMs = 0
  #sinceMs: number | undefined

  /** A request has arrived, which may be refused. */
  add(workMs: number, periodMs: number, nowMs: number): void {
    this.#advance(periodMs, nowMs)
    this.#workMs += workMs
  }

  exceeds(slots: number, periodMs: number, nowMs: number): boolean {
    this.#advance(periodMs, nowMs)
    return this.#loads.filter((load) => load > slots).length >= EXCESSIVE_PERIODS
  }

  #advance(periodMs: number, nowMs: number): void {
    this.#sinceMs ??= nowMs
    const elapsedMs = nowMs - this.#sinceMs
    if (elapsedMs < periodMs) return
    this.#loads = [...this.#loads.slice(1 - PERIODS), this.#workMs / elapsedMs]
    this.#workMs = 0
    this.#sinceMs = nowMs
  }
}
