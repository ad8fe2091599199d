/** Watches what becomes of the writes of one process. */
import type { WorkerId } from '../base/identity.ts'
import { LAST_EPOCH, StoreRefusal } from './common.ts'
import type { ClaimResult, CommitRecord, CommitResult, Store, StoreTrouble } from './store.ts'

/** A file or a database can be restored in place, which no connection reports. */
const CHECK_INTERVAL_MS = 500

/** A write that the store has confirmed: the worker has reached at least this turn of this epoch. */
interface Mark {
  readonly id: WorkerId
  readonly epoch: number
  readonly seq: number
}

/**
 * A store that goes back in time, by a restore or a failover to a standby that was behind, loses
 * all writes after some moment. So it has every write of this process if it has the last one, and
 * checking that costs a commit nothing. A claim and a commit may overtake each other, so the last
 * one of each kind is checked. So may two commits that run at the same time.
 */
export class StoreMonitor {
  readonly #store: Pick<Store, 'owner' | 'notes'>
  #report: ((trouble: StoreTrouble) => void) | undefined
  #lastClaim: Mark | undefined
  /** The last commit, and those that were confirmed while it ran. */
  #lastCommits: readonly Mark[] = []
  /** A mark stays until a check has found it after a newer one was made: that may be from after the loss. */
  readonly #marks = new Set<Mark>()
  #isChecking = false
  #hasRefused = false
  #timer: NodeJS.Timeout | undefined

  constructor(store: Pick<Store, 'owner' | 'notes'>) {
    this.#store = store
  }

  /** See `Store.onTrouble`. */
  start(report: (trouble: StoreTrouble) => void): void {
    this.#report = report
    this.#timer ??= setInterval(() => {
      if (this.#hasRefused) this.#report?.('refused')
      this.#hasRefused = false
      this.check()
    }, CHECK_INTERVAL_MS).unref()
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#report = undefined
  }

  async claimed(id: WorkerId, claim: Promise<ClaimResult>): Promise<ClaimResult> {
    const result = await claim.catch(this.#failed)
    if (result.ok) this.#lastClaim = { id, epoch: result.epoch, seq: result.seq }
    return result
  }

  async committed(
    records: readonly CommitRecord[],
    commit: Promise<CommitResult[]>,
  ): Promise<CommitResult[]> {
    const earlier = this.#lastCommits
    const results = await commit.catch(this.#failed)
    if (results.includes('fenced')) this.check()
    const last = records[results.lastIndexOf('ok')]
    if (last === undefined) return results
    const { id, epoch, seq, ends } = last
    const mark = { id, epoch, seq: ends ? Number.POSITIVE_INFINITY : seq }
    this.#lastCommits = [...this.#lastCommits.filter((other) => !earlier.includes(other)), mark]
    return results
  }

  readonly #failed = (error: unknown): never => {
    this.#hasRefused ||= error instanceof StoreRefusal
    throw error
  }

  /** Nothing in memory rests on the writes so far. */
  forget(): void {
    this.#marks.clear()
    this.#lastClaim = undefined
    this.#lastCommits = []
  }

  /** Looks whether the store still has the writes that it has confirmed until now. */
  check(): void {
    if (this.#report === undefined) return
    const newest = [this.#lastClaim, ...this.#lastCommits].filter((mark) => mark !== undefined)
    for (const mark of newest) this.#marks.add(mark)
    if (this.#isChecking || this.#marks.size === 0) return
    this.#isChecking = true
    const checks = Array.from(this.#marks, async (mark) => {
      if (await this.#isInStore(mark)) {
        if (!newest.includes(mark)) this.#marks.delete(mark)
      } else if (this.#marks.has(mark)) {
        this.forget()
        this.#report?.('went-back')
      }
    })
    // A store that does not answer is asked again at the next check.
    void Promise.allSettled(checks).then(() => {
      this.#isChecking = false
    })
  }

  async #isInStore({ id, epoch, seq }: Mark): Promise<boolean> {
    const owner = await this.#store.owner(id)
    if (owner) return owner.epoch > epoch || (owner.epoch === epoch && owner.seq >= seq)
    // The worker was deleted since, or the store is from before its creation.
    return Number((await this.#store.notes()).get(LAST_EPOCH) ?? 0) >= epoch
  }
}
