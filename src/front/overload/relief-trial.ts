/**
 * Finds out whether fewer requests in flight make the responses faster. If they do, the servers have a queue. If not, the
 * servers are slow by themselves, and a refusal would help nobody. It compares periods with the whole limit and with a part.
 */
import { FEW_SAMPLES } from './request-kinds.ts'

/** The part of the limit that is left in a trial. */
export const CUT = 0.6
/** A trial begins anew after so many periods, so that a stall does not blur it for good. They also bound a wait. */
export const PERIODS_MAX = 10

/** Weighted sums over the responses of one side of the comparison. */
class Side {
  weight = 0
  #inFlight = 0
  #ms = 0
  #delayMs = 0
  #squares = 0

  /** `delayMs`: the part of `ms` above the base. */
  add(weight: number, inFlight: number, ms: number, delayMs: number): void {
    this.weight += weight
    this.#inFlight += weight * inFlight
    this.#ms += weight * ms
    this.#delayMs += weight * delayMs
    this.#squares += weight * delayMs ** 2
  }

  /** `variance`: that of the mean delay. */
  get means(): Record<'inFlight' | 'ms' | 'delayMs' | 'variance', number> {
    const { weight } = this
    const delayMs = this.#delayMs / weight
    const variance = Math.max(0, this.#squares / weight - delayMs ** 2) / (weight - 1)
    return { inFlight: this.#inFlight / weight, ms: this.#ms / weight, delayMs, variance }
  }
}

export class ReliefTrial {
  /** The result of the last trial in this congestion. */
  hasHelped = false
  /** Whether the limit is cut in this period. */
  isCutting = false
  /** The responses to requests that were sent with the whole limit, and with the cut one. */
  whole = new Side()
  cut = new Side()

  /** The congestion is over. */
  reset(): void {
    this.hasHelped = this.isCutting = false
    this.#restart()
  }

  /**
   * Returns true if the servers have proved slow by themselves; after a trial that helped, that takes two. `period` is by
   * the wall clock, so that all fronts cut their limits together. `isHolding`: requests wait for the limit.
   */
  beginPeriod(period: number, isHolding: boolean): boolean {
    const helps = this.isCutting ? undefined : this.#verdict()
    const isSlow = helps === false && !this.hasHelped
    this.hasHelped = helps ?? this.hasHelped
    if (helps !== undefined || (!this.isCutting && period % PERIODS_MAX === 0)) this.#restart()
    this.isCutting = isHolding && !isSlow && period % (this.hasHelped ? PERIODS_MAX : 2) === 1
    return isSlow
  }

  #restart(): void {
    this.whole = new Side()
    this.cut = new Side()
  }

  /** Undefined: the responses so far allow both answers. */
  #verdict(): boolean | undefined {
    if (Math.min(this.whole.weight, this.cut.weight) < FEW_SAMPLES) return undefined
    const [whole, cut] = [this.whole.means, this.cut.means]
    // Behind a queue, the latency is proportional to the requests in flight.
    const expectedMs = Math.min(whole.delayMs, whole.ms * (1 - cut.inFlight / whole.inFlight))
    if (expectedMs < (whole.ms * (1 - CUT)) / 4) return undefined
    // In parts of the expected relief, with two standard errors.
    const relief = (whole.delayMs - cut.delayMs) / expectedMs
    const error = (2 * Math.sqrt(whole.variance + cut.variance)) / expectedMs
    if (relief - error > 1 / 4) return true
    if (relief + error >= CUT) return undefined
    if (relief + error > -CUT) return false
    // The servers have changed during the trial.
    this.#restart()
    return undefined
  }
}
