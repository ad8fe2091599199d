/** Whether a node asks its peers for no further workers, long before it may count as sick. */
import type { Doubt, Finding } from './compare.ts'
import { DoubtTest } from './doubt-test.ts'
import { COMMITS } from './sampler.ts'
import type { Evidence } from './verdict.ts'

/**
 * A suspicion lapses when the node has had no work for so long. Where each worker lives for one request, nothing would
 * otherwise confirm it or clear it.
 */
const UNTESTED_MS = 2_000

/** What a round has shown. */
interface Signs {
  readonly evidence: Evidence
  readonly own: ReadonlyMap<string, Finding>
  /** See `slownessOfNode`. It makes no node sick. */
  readonly slowness: Doubt | undefined
  /** See `Condition.doubt`. */
  readonly reason: string | undefined
  readonly workers: number
  readonly hasNewWork: boolean
  /** Whether bad work may make the node sick now. */
  readonly counts: boolean
}

export class OwnDoubt {
  /** The node is probably sick. */
  isSuspect = false
  /** The evidence that it is probably sick, or only slow. Undefined: there is none. */
  doubt: Doubt | undefined
  #workedMs = Number.NEGATIVE_INFINITY
  #test: DoubtTest | undefined

  round(signs: Signs, nowMs: number): void {
    const { evidence, own, slowness, reason, workers, hasNewWork, counts } = signs
    if (hasNewWork || (evidence.excess ?? 0) > 0) this.#workedMs = nowMs
    // A single key cannot slow commits down, so they need no test of chance here.
    const commits = own.get(COMMITS)
    const accusation = evidence.level === 'clear' ? evidence : commits
    const isAccused = accusation !== undefined && accusation.level !== 'well'
    this.isSuspect = isAccused && counts && nowMs - this.#workedMs < UNTESTED_MS
    const words = this.isSuspect ? accusation!.words : reason
    this.#test = slowness && (this.#test ?? new DoubtTest(nowMs))
    const tested = slowness && this.#test?.round(slowness, workers, nowMs)
    this.doubt = words === undefined ? tested : { words }
  }
}
