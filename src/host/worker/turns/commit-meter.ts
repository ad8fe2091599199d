import type { Clock } from '../../../base/world.ts'
import { addCommitTime, type CommitTimes, noCommitTimes } from '../../../sickness/commit-times.ts'
import { COMMITS, type Outcome, type Sample, Sampler } from '../../../sickness/sampler.ts'
import type { CommitRecord } from '../../../store/store.ts'

/** A larger record is slow on any machine. */
const SAMPLED_BYTES_MAX = 64 * 1024

/** Measures the commits of a host: each transaction, and for a sample of the records how long they wait in all. */
export class CommitMeter {
  readonly #clock: Clock
  readonly #sampler = new Sampler()
  #times = noCommitTimes()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The record begins to wait. End or discard the sample when its fate is known. */
  sample({ set }: CommitRecord): Sample | undefined {
    if (!this.#sampler.isDue()) return undefined
    const bytes = set.reduce((sum, { value }) => sum + value.byteLength, 0)
    if (bytes > SAMPLED_BYTES_MAX) return undefined
    return this.#sampler.begin({ kind: COMMITS }, this.#clock.nowMs())
  }

  /** The store has answered a transaction after this time. */
  onTransaction(ms: number): void {
    addCommitTime(this.#times, ms)
  }

  /** What was measured since the last call. */
  take(): { readonly outcomes: Outcome[]; readonly times: CommitTimes } {
    const times = this.#times
    this.#times = noCommitTimes()
    return { outcomes: this.#sampler.take(this.#clock.nowMs()), times }
  }
}
