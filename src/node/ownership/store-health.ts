/** Answers whether the store is in trouble, from all that this node knows of it. */
import type { Clock } from '../../base/world.ts'
import { STARVED_STRETCH } from '../../placement/limits.ts'
import type { Lease } from './lease.ts'
import type { WriteTest } from './write-test.ts'

/** The store is away if a test has had no answer for so long. */
const SILENT_MS = 1_000
/** A test that has ended within this time stands for a new one. */
const TESTED_MS = 200

/** `slow`: it answers, but late. `full`: it takes no new data. `away`: it does not answer, or this node has no lease there. */
export type StoreState = 'well' | 'slow' | 'full' | 'away'

interface StoreHealthDeps {
  readonly lease: Pick<Lease, 'incarnation' | 'trouble' | 'isStoreSlow' | 'confirm'>
  readonly writeTest: Pick<WriteTest, 'refusal'>
  readonly clock: Clock
}

export class StoreHealth {
  readonly #deps: StoreHealthDeps
  #test: { readonly beganMs: number; readonly ended: Promise<void> } | undefined
  #testedMs = Number.NEGATIVE_INFINITY

  constructor(deps: StoreHealthDeps) {
    this.#deps = deps
  }

  get state(): StoreState {
    const { lease, writeTest, clock } = this.#deps
    const isSilent = this.#test !== undefined && clock.nowMs() - this.#test.beganMs >= SILENT_MS
    if (lease.incarnation === 0 || lease.trouble !== undefined || isSilent) return 'away'
    if (writeTest.refusal !== undefined) return 'full'
    return lease.isStoreSlow ? 'slow' : 'well'
  }

  /** Whether writes fail or hang. */
  get isFailing(): boolean {
    return this.state === 'away' || this.state === 'full'
  }

  /** A move stands still for as long as the store does, so the store is asked first. `stretch`: see `LoadReporter`. */
  async takesOptionalMove(stretch: number): Promise<boolean> {
    await this.test()
    // To a node that is starved of CPU time, any store seems slow, and only moves help its workers.
    return this.state === 'well' || (this.state === 'slow' && stretch >= STARVED_STRETCH)
  }

  /** Brings `state` up to date. Without writes of its own, this node would learn of an outage only when its lease is due. */
  async test(): Promise<void> {
    const { lease, clock } = this.#deps
    if (clock.nowMs() - this.#testedMs < TESTED_MS) return
    this.#test ??= {
      beganMs: clock.nowMs(),
      ended: lease.confirm().then(() => {
        this.#test = undefined
        this.#testedMs = clock.nowMs()
      }),
    }
    await this.#test.ended
  }
}
