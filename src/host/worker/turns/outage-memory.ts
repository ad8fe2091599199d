/**
 * The one bound for all that waits in a host while the store is away: records, their output, and held mail. Timers and
 * clients cannot be refused as requests can, so the worker that holds the most is closed.
 */
import { getHeapStatistics } from 'node:v8'

const BYTES_MAX = 128 * 1024 * 1024
/** The rest of the heap is for the workers themselves. Text may also take two bytes for each that is counted. */
const HEAP_SHARE_MAX = 1 / 4
/** Roughly the memory of a waiting turn or mail, without its data. */
export const WAITING_BYTES = 1_024

/** A worker for which something waits. */
export interface Holder {
  /** Frees all that waits. It is not called in the middle of a turn. */
  closeForMemory(): void
}

export class OutageMemory {
  readonly #bytesMax: number
  readonly #holders = new Map<Holder, number>()
  #bytes = 0

  constructor(
    bytesMax = Math.min(BYTES_MAX, HEAP_SHARE_MAX * getHeapStatistics().heap_size_limit),
  ) {
    this.#bytesMax = bytesMax
  }

  has(holder: Holder): boolean {
    return this.#holders.size > 0 && this.#holders.has(holder)
  }

  /** `bytes` is negative for what no longer waits. */
  add(holder: Holder, bytes: number): void {
    const held = (this.#holders.get(holder) ?? 0) + bytes
    if (held <= 0) {
      this.release(holder)
      return
    }
    this.#holders.set(holder, held)
    this.#bytes += bytes
    if (this.#bytes > this.#bytesMax) queueMicrotask(() => this.#closeLargest())
  }

  /** Nothing waits for the holder any more. */
  release(holder: Holder): void {
    this.#bytes -= this.#holders.get(holder) ?? 0
    this.#holders.delete(holder)
  }

  #closeLargest(): void {
    while (this.#bytes > this.#bytesMax) {
      const [largest] = [...this.#holders].reduce((a, b) => (b[1] > a[1] ? b : a))
      this.release(largest)
      largest.closeForMemory()
    }
  }
}
