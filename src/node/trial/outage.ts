/** Convicts new code that has failed every request, on a site that is too quiet for a probe. Pure. */
import type { Share } from '../../base/evidence.ts'
import type { Side, Tally } from '../../wire/trial.ts'
import { failuresOf } from './measures.ts'
import { BAD_TURNS_MIN } from './probe.ts'

const FAILURES_MIN = 5
/** A cold start may fail for some seconds. */
const LASTING_MS = 10_000
/** After this many failures, the old code has to answer a request. A failed dependency would fail that, too. */
const COMPARED_FROM = 2
/** Old code that fails more often than this may have such a run by chance. */
const OLD_RATE_MAX = 1 / 6
/** A trial waits this long for the next request, and this long in all. */
const WAIT_MS = { next: 30_000, all: 120_000 }
const WORKERS_MAX = 8

export class Outage {
  /** The workers that have failed. Only their own answers with the old code count, because their keys may be the cause. */
  readonly workers = new Set<string>()
  #failures = 0
  #hasOldAnswered = false
  #failuresSinceAnswer = 0
  /** The new code has answered, or the old code has failed beside it. */
  #isRefuted = false
  #firstMs = Number.NaN
  #lastMs = Number.NaN
  #activeMs = Number.NaN

  add(tally: Tally, side: Side, nowMs: number): void {
    const { worker, turns, overdue = 0 } = tally
    const { bad } = failuresOf(tally)
    // A request that is only overdue may still fail.
    const all = turns - overdue
    if (side === 'old') {
      const isComparable = worker === undefined || this.workers.has(worker)
      if (this.#failures < COMPARED_FROM || !isComparable || all === 0) return
      this.#isRefuted ||= bad > 0
      if (!this.#hasOldAnswered) this.#activeMs = nowMs
      this.#hasOldAnswered = true
      return
    }
    this.#isRefuted ||= bad < all
    if (bad === 0) return
    if (this.#failures === 0) this.#firstMs = nowMs
    this.#lastMs = this.#activeMs = nowMs
    this.#failures += bad
    if (this.#hasOldAnswered) this.#failuresSinceAnswer += bad
    if (worker !== undefined && this.workers.size < WORKERS_MAX) this.workers.add(worker)
  }

  /** The code whose requests the verdict needs next. Undefined: there are enough requests for a probe, which decides that. */
  get awaitedSide(): Side | undefined {
    if (this.#failures >= COMPARED_FROM && !this.#hasOldAnswered) return 'old'
    return this.#failures < BAD_TURNS_MIN ? 'new' : undefined
  }

  /** `old`: all failures of the old code. `isAlone`: the old code cannot get these requests meanwhile. */
  judge(old: Share, isAlone: boolean, nowMs: number): 'worse' | 'doubtful' | undefined {
    if (this.#failures === 0 || this.#isRefuted || old.rate > OLD_RATE_MAX) return undefined
    const hasLasted = this.#failures >= FAILURES_MIN && this.#lastMs - this.#firstMs >= LASTING_MS
    if (hasLasted && (isAlone || this.#failuresSinceAnswer >= 2)) return 'worse'
    const isOver = nowMs - this.#activeMs > WAIT_MS.next || nowMs - this.#firstMs > WAIT_MS.all
    return isOver ? undefined : 'doubtful'
  }
}
