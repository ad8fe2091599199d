const MEAN_MS = 3_000
/** A mean over less time is mostly noise. */
const KNOWN_MS_MIN = 900

/** The utilisation of a host's event loop in the last seconds, but only since its workers were last exchanged. */
export class LoopMean {
  value = 0
  #lastMs: number | undefined
  #measuredMs = 0

  get isKnown(): boolean {
    return this.#measuredMs >= KNOWN_MS_MIN
  }

  get isSettled(): boolean {
    return this.#measuredMs >= MEAN_MS
  }

  /** `loop`: since the last report. The first one is left out, because it also covers the time before. */
  add(loop: number, nowMs: number): void {
    const elapsedMs = nowMs - (this.#lastMs ?? nowMs)
    this.#lastMs = nowMs
    if (elapsedMs === 0) return
    this.#measuredMs += elapsedMs
    this.value += (loop - this.value) * Math.min(1, elapsedMs / Math.min(MEAN_MS, this.#measuredMs))
  }

  restart(): void {
    this.#lastMs = undefined
    this.#measuredMs = 0
  }
}
