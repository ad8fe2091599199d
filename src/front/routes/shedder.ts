import type { Random } from '../../base/world.ts'
import type { Priority } from '../../route/step.ts'

const TICK_MS = 100
/** Weight of the newest lag. Low, because one pause of the garbage collector is no overload. */
const WEIGHT = 0.2
/** Lag at which the first and at which all requests of a priority are refused, as multiples of the limit. */
const BOUNDS: Readonly<Record<Priority, readonly [number, number]>> = {
  low: [1, 2],
  normal: [2, 4],
  high: [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY],
}

/**
 * Load shedding: refuses requests while the event loop of the shard lags, because they could not finish in time.
 * Refuses a random fraction that grows with the lag, so that the load does not oscillate.
 */
export class Shedder {
  /** Whether some requests are refused now. */
  isLate = false
  readonly #random: Random
  #lagMsMax: number
  #lagMs = 0
  #dueMs = 0
  #ticking: NodeJS.Timeout | undefined

  /** `lagMsMax`: the mean lag above which requests of low priority are refused. */
  constructor(random: Random, lagMsMax: number) {
    this.#random = random
    this.#lagMsMax = lagMsMax
  }

  start(): void {
    if (this.#ticking !== undefined) return
    this.#dueMs = performance.now() + TICK_MS
    this.#ticking = setInterval(() => {
      const nowMs = performance.now()
      this.noteLag(Math.max(0, nowMs - this.#dueMs))
      this.#dueMs = nowMs + TICK_MS
    }, TICK_MS)
    this.#ticking.unref()
  }

  stop(): void {
    clearInterval(this.#ticking)
    this.#ticking = undefined
  }

  setLagMax(lagMsMax: number): void {
    this.#lagMsMax = lagMsMax
    this.isLate = this.#lagMs >= lagMsMax
  }

  get lagMs(): number {
    return this.#lagMs
  }

  noteLag(ms: number): void {
    this.#lagMs += WEIGHT * (ms - this.#lagMs)
    this.isLate = this.#lagMs >= this.#lagMsMax
  }

  refuses(priority: Priority): boolean {
    if (!this.isLate) return false
    const [from, to] = BOUNDS[priority]
    const late = this.#lagMs / this.#lagMsMax
    return late > from && this.#random.next() < (late - from) / (to - from)
  }
}
