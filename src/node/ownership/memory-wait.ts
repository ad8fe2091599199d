/** Idle workers of full nodes have fallen asleep by then, and the nodes have reported that. */
const WAIT_MS = 4_000
/** A shortage counts as a new one after so long without a refusal. */
const FORGOTTEN_MS = 30_000

/** Lets new workers wait at the beginning of a shortage of memory. If that lasts, they are refused at once. */
export class MemoryWait {
  #shortage: { readonly sinceMs: number; lastMs: number } | undefined

  /** No node has memory for a worker. Returns whether it should be tried again. */
  onRefused(nowMs: number): boolean {
    if (!this.#shortage || nowMs - this.#shortage.lastMs > FORGOTTEN_MS) {
      this.#shortage = { sinceMs: nowMs, lastMs: nowMs }
    }
    this.#shortage.lastMs = nowMs
    return nowMs - this.#shortage.sinceMs < WAIT_MS
  }

  /** Whether a worker has just found no memory. */
  isAwaited(nowMs: number): boolean {
    return this.#shortage !== undefined && nowMs - this.#shortage.lastMs < WAIT_MS
  }

  onPlaced(): void {
    this.#shortage = undefined
  }
}
