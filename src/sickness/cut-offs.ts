/**
 * A member whose link comes and goes hears nothing while its clients suffer, and may have lost its workers when it hears
 * again. So its score hardly rises. It counts the times that it was cut off instead.
 */

/** A member that hears no other machine for so long, although its own rounds are punctual, was cut off or has no work. */
export const SILENCE_MS = 1_200
/** After a silence, the evidence of the harm arrives within this time. */
export const EVIDENCE_MS = 3_000
/** A single interruption is an accident. A second interruption within this time shows a bad link. */
const REPEATED_MS = 60_000

export class CutOffs {
  #heardMs: number | undefined
  /** When the last silence ended. */
  #backMs = Number.NEGATIVE_INFINITY
  /** When the last silence that counts has ended, and the last one of those before the latest silence. */
  #countedMs = Number.NEGATIVE_INFINITY
  #earlierMs = Number.NEGATIVE_INFINITY

  /** A report of another machine has arrived. */
  onHeard(nowMs: number): void {
    if (nowMs - (this.#heardMs ?? nowMs) > SILENCE_MS) {
      this.#earlierMs = this.#countedMs
      this.#backMs = nowMs
    }
    this.#heardMs = nowMs
  }

  /** The member itself has stood still, so its silence says nothing about its link. */
  onOwnPause(): void {
    this.#heardMs = undefined
    this.#backMs = Number.NEGATIVE_INFINITY
  }

  /** Whether a silence has just ended. */
  isBack(nowMs: number): boolean {
    return nowMs - this.#backMs <= EVIDENCE_MS
  }

  /**
   * Ends a round. `isHarmed`: the member's work has clearly fared worse than that of its peers. Returns true if that
   * follows a silence, and an earlier silence has harmed the work, too, or `lostProbes`. If the store was on the same
   * machine, the peers have fared no better in that one.
   */
  endRound(isHarmed: boolean, lostProbes: boolean, nowMs: number): boolean {
    if (!this.isBack(nowMs)) return false
    if (isHarmed || lostProbes) this.#countedMs = this.#backMs
    return isHarmed && nowMs - this.#earlierMs < REPEATED_MS
  }
}
