/** Decides when a ready copy is probed, when fronts avoid it, and when it hangs. Pure. */

/** A copy is probed after this long without an answer, and is silent when the probe has waited as long. */
export const PROBE_MS = 4_000
/** A short `responseTimeoutMs` must not make a hang of a pause. */
const HANG_MS_MIN = 10_000

export class HangWatch {
  hasServed = false
  #isProbing = false
  /** Silence says nothing about a program that has never answered a probe. */
  #answersProbes = false
  /** Since the last answer or the start of the probe, and since the last sign of work. */
  #quietMs = PROBE_MS
  #stuckMs = 0

  get isSilent(): boolean {
    return this.#answersProbes && this.#isProbing && this.#quietMs >= PROBE_MS
  }

  hangs(responseTimeoutMs: number): boolean {
    return this.isSilent && this.#stuckMs > Math.max(HANG_MS_MIN, responseTimeoutMs)
  }

  /** `ms` have passed while the node was running. Returns whether a probe has to begin. */
  age(ms: number): boolean {
    this.#quietMs += ms
    this.#stuckMs += ms
    if (this.#isProbing || this.#quietMs < PROBE_MS) return false
    this.#isProbing = true
    this.#quietMs = this.#stuckMs = 0
    return true
  }

  onAnswer(to: 'probe' | 'request'): void {
    this.#quietMs = this.#stuckMs = 0
    if (to === 'request') this.hasServed = true
    else [this.#isProbing, this.#answersProbes] = [false, true]
  }

  /** Work of that age has moved on. An upload that has begun during the silence only fills the buffers of the kernel. */
  onProgress(ageMs = Number.POSITIVE_INFINITY): void {
    if (ageMs >= this.#quietMs - PROBE_MS) this.#stuckMs = 0
  }
}
