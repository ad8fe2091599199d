/** Growth has to show in each of two such times in a row. What is allocated at once does not go on. */
const WINDOW_MS = 1_000
const LASTING_MS = 2 * WINDOW_MS

interface Size {
  readonly atMs: number
  readonly bytes: number
}

/** Adds a size, and keeps of the earlier ones those that reach back `LASTING_MS`. */
function add(sizes: Size[], size: Size): void {
  sizes.push(size)
  while (sizes.length > 1 && sizes[1]!.atMs <= size.atMs - LASTING_MS) sizes.shift()
}

function perSecond(from: Size, to: Size): number {
  return (1_000 * (to.bytes - from.bytes)) / Math.max(WINDOW_MS, to.atMs - from.atMs)
}

/**
 * How fast memory grows that is not garbage. The size in use shows at once when growth begins and ends, but includes
 * garbage. So it counts only as far as the full collections have found more alive.
 */
export class Growth {
  /** The sum of all increases of the size in use. */
  readonly #increases: Size[] = []
  /** The sizes that full collections have left. */
  readonly #live: Size[] = []
  #usedBytes: number

  constructor(usedBytes: number, nowMs: number) {
    this.#usedBytes = usedBytes
    add(this.#increases, { atMs: nowMs, bytes: 0 })
    add(this.#live, { atMs: nowMs, bytes: usedBytes })
  }

  onCollected(liveBytes: number, nowMs: number): void {
    add(this.#live, { atMs: nowMs, bytes: liveBytes })
  }

  /** Returns the growth in bytes per second. Must be called regularly. */
  sample(usedBytes: number, nowMs: number): number {
    const increases = this.#increases
    const bytes = increases.at(-1)!.bytes + Math.max(0, usedBytes - this.#usedBytes)
    const now = { atMs: nowMs, bytes }
    this.#usedBytes = usedBytes
    add(increases, now)
    const middle = increases.findLast(({ atMs }) => atMs <= nowMs - WINDOW_MS) ?? increases[0]!
    const lasting = Math.min(perSecond(increases[0]!, middle), perSecond(middle, now))
    // The last two collections may be hours apart, and all that growth may have come in the last seconds.
    const confirmed = (1_000 * (this.#live.at(-1)!.bytes - this.#live[0]!.bytes)) / LASTING_MS
    return Math.round(Math.max(0, Math.min(lasting, confirmed)))
  }
}
