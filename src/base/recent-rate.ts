/** The rate of recent events. Each counts less with its age, by the factor e in `windowMs`. */
export class RecentRate {
  readonly #windowMs: number
  #rate = 0
  #atMs = Number.NEGATIVE_INFINITY

  constructor(windowMs: number) {
    this.#windowMs = windowMs
  }

  add(nowMs: number, amount = 1): void {
    this.#rate = this.at(nowMs) + amount / this.#windowMs
    this.#atMs = nowMs
  }

  /** The amount for each millisecond. */
  at(nowMs: number): number {
    return this.#rate * Math.exp((this.#atMs - nowMs) / this.#windowMs)
  }
}
