/** Recognizes long events that follow each other without a gap, as long polls do. No wait ends such a chain. */

/** An event that has run for this long will probably go on, and a move would keep all other clients waiting for it. */
export const LONG_EVENT_MS = 500
/** A client that polls again within this time leaves no quiet moment. */
const GAP_MS = 1_000
/** An event that outlasts the earlier events by this factor is of another kind, and worth a wait. */
const OUTLIER_TIMES = 1.5

export class LongEvents {
  #firstEndMs = 0
  #lastEndMs = Number.NEGATIVE_INFINITY
  #longestMs = 0

  /** A long event has ended. */
  ended(startedMs: number, nowMs: number): void {
    if (startedMs > this.#lastEndMs + GAP_MS) {
      this.#firstEndMs = nowMs
      this.#longestMs = 0
    }
    this.#lastEndMs = nowMs
    this.#longestMs = Math.max(this.#longestMs, nowMs - startedMs)
  }

  /** Whether the event that began at `startedMs` has taken the place of a long event that ended before. */
  isSuccessor(startedMs: number, nowMs: number): boolean {
    return (
      startedMs >= this.#firstEndMs &&
      startedMs <= this.#lastEndMs + GAP_MS &&
      nowMs - startedMs <= OUTLIER_TIMES * this.#longestMs
    )
  }
}
