export interface BackoffTimes {
  readonly firstMs: number
  readonly maxMs: number
  /** After a run of this length, the next delay is the first one again. */
  readonly stableMs: number
}

/** The delay before a process or thread that died is restarted. It doubles with each restart. */
export class Backoff {
  readonly #times: BackoffTimes
  #nextMs: number

  constructor(times: BackoffTimes) {
    this.#times = times
    this.#nextMs = times.firstMs
  }

  /** The delay after a run of `ranMs`. */
  delayMs(ranMs: number): number {
    const { firstMs, maxMs, stableMs } = this.#times
    const delayMs = ranMs > stableMs ? firstMs : this.#nextMs
    this.#nextMs = Math.min(maxMs, delayMs * 2)
    return delayMs
  }
}
