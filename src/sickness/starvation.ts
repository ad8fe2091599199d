/**
 * Notices that a member gets too little CPU time, as under a quota, on a machine that swaps, or beside a greedy virtual
 * machine. Such a member soon cannot measure or move anything, so it has to act early and at once.
 */
import { ROUND_MS } from './verdict.ts'

/** A member that uses so many cores is busy, and not starved. */
export const COMPUTING_CORES_MIN = 0.4
const LATE_MS = 250
/** The member is starved if so many of its last rounds were late. */
const LATE_ROUNDS_MIN = 3
const ROUNDS_KEPT = 5

export class Starvation {
  /** The delay of the last round if it was late for lack of CPU time, and else 0. */
  lateMs = 0
  /** When the round before the last one ran. */
  beforeMs = Number.NEGATIVE_INFINITY
  #roundMs: number | undefined
  #wereLate: readonly boolean[] = []

  /** `cores`: those that the work of the member uses. */
  round(cores: number, nowMs: number): void {
    this.beforeMs = this.#roundMs ?? nowMs - ROUND_MS
    this.#roundMs = nowMs
    const lateMs = nowMs - this.beforeMs - ROUND_MS
    this.lateMs = lateMs >= LATE_MS && cores < COMPUTING_CORES_MIN ? lateMs : 0
    this.#wereLate = [...this.#wereLate.slice(1 - ROUNDS_KEPT), this.lateMs > 0]
  }

  get isStarved(): boolean {
    return this.#wereLate.filter(Boolean).length >= LATE_ROUNDS_MIN
  }
}
