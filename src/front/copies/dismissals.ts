/** Closes the WebSockets and event streams of old copies in batches. If all their clients came back at once, other requests would stall. */
import type { CopyUse } from './copy-use.ts'

/** A few clients need no long spread, which would only hold the push up. */
const PER_SECOND_MIN = 100
/** The nodes of closing copies ask about this often. A longer pause is not made up for. */
const STEP_MS = 200

/** One for all copies of a shard. */
export class Dismissals {
  /** `front.handoverSpreadMs`. */
  spreadMs = 0
  #perSecond = 0
  #lastMs = Number.NEGATIVE_INFINITY

  /** Closes the next batch at the copies in `uses`, less the handshakes that still run at `all`, so a busy machine gets more time. */
  step(uses: readonly CopyUse[], all: Iterable<CopyUse>, nowMs: number): void {
    const waiting = uses.flatMap((use) => use.undismissed.map((client) => ({ use, client })))
    const needed = Math.max(PER_SECOND_MIN, (1_000 * waiting.length) / Math.max(1, this.spreadMs))
    this.#perSecond = waiting.length === 0 ? 0 : Math.max(this.#perSecond, needed)
    const count = Math.floor((this.#perSecond * Math.min(STEP_MS, nowMs - this.#lastMs)) / 1_000)
    if (count === 0) return
    this.#lastMs = nowMs
    const handshakes = [...all].reduce((sum, use) => sum + use.handshakes, 0)
    const batch = waiting.slice(0, Math.max(1, count - handshakes))
    for (const { use, client } of batch) use.dismiss(client)
  }
}
