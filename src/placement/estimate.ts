/**
 * The lasting value of a figure that fluctuates, and how uncertain it is: a Kalman filter that learns the noise from the
 * samples. Requests arrive at random, so two nodes with the same work differ from second to second by more than the
 * hysteresis. A steady figure is averaged over about ten seconds. One that jumps is followed at once, but is uncertain
 * until further samples confirm it.
 *
 * Values are fractions of a capacity.
 */

/** Standard deviations: the noise that is assumed at first, and the least. */
const NOISE_AT_FIRST = 0.03
const NOISE_MIN = 0.005
/** Weight of a sample in the estimate of the noise. */
const NOISE_WEIGHT = 0.1
/** The lasting value is taken to drift by this part of the noise in a second. */
const DRIFT = 0.07
/** A sample that is further off than this many standard deviations is a jump. */
const JUMP = 3.5
/** Reports are smoothed, so a jump goes on for a while, with this time constant. */
const TAIL_MS = 1_500
/** Samples that are closer in time say partly the same. */
const INDEPENDENT_MS = 1_500

export class Estimate {
  value: number
  #variance = NOISE_AT_FIRST ** 2
  /** The variance of a sample. */
  #noise = NOISE_AT_FIRST ** 2
  /** What may still follow of the last jump. */
  #tail = 0

  constructor(first: number) {
    this.value = first
  }

  /** The variance of `value` as a lasting one. A rise is often a burst, so it is doubted for some seconds. */
  get variance(): number {
    return this.#variance + Math.max(0, this.#tail) ** 2
  }

  /** Adds a sample that was taken `elapsedMs` after the last one. */
  add(sample: number, elapsedMs: number): void {
    const novelty = Math.min(1, elapsedMs / INDEPENDENT_MS)
    const surprise = sample - this.value
    this.#tail *= Math.exp(-elapsedMs / TAIL_MS)
    const before = this.#variance + this.#tail ** 2 + this.#noise * DRIFT ** 2 * (elapsedMs / 1_000)
    const usualMax = JUMP ** 2 * (before + this.#noise)
    if (surprise ** 2 > usualMax) {
      this.value = sample
      this.#tail = surprise
      this.#variance = (surprise / 2) ** 2
    } else {
      const gain = before / (before + this.#noise / novelty)
      this.value += gain * surprise
      this.#variance = (1 - gain) * before
    }
    // Only the part of the surprise that the uncertainty of the value does not explain.
    const noise = (Math.min(surprise ** 2, usualMax) * this.#noise) / (before + this.#noise)
    this.#noise += (Math.max(NOISE_MIN ** 2, noise) - this.#noise) * NOISE_WEIGHT * novelty
  }

  /** The figure is known to have this value, however noisy it has been. */
  settle(value: number): void {
    this.value = value
    this.#variance = NOISE_AT_FIRST ** 2
    this.#tail = 0
  }

  /** The value is expected to change by about this much. */
  shift(change: number): void {
    this.value = Math.max(0, this.value + change)
    this.blur(change / 2)
  }

  /** The value may have changed by about this much, in either direction. */
  blur(change: number): void {
    this.#variance += change ** 2
  }
}
