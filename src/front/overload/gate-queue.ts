import type { GateEntry } from './gate-entry.ts'

/** A queue is overloaded after so many periods in a row in which its late requests have not become fewer. */
const BAD_PERIODS = 4

/** The waiting requests of one rank. It tells a burst, which is served late, from an overload. */
export class GateQueue {
  /** Those that can still be in time go first. Both have the oldest first. */
  readonly fresh = new Set<GateEntry>()
  readonly late = new Set<GateEntry>()
  /** In this period: the requests that became late or got no response, and the late ones that were sent. */
  #missed = 0
  #served = 0
  #badPeriods = 0

  get size(): number {
    return this.fresh.size + this.late.size
  }

  get isOverloaded(): boolean {
    return this.#badPeriods >= BAD_PERIODS
  }

  /** Above 0, the late requests have become fewer in this period. */
  get surplus(): number {
    return this.#served - this.#missed
  }

  markLate(entry: GateEntry): void {
    this.fresh.delete(entry)
    this.late.add(entry)
    this.#missed++
  }

  onRefused(): void {
    this.#missed++
  }

  /** A client has left after its request was sent, which cancels one that was served. */
  onAbandoned(): void {
    this.#served--
  }

  /** Returns the request to send next. */
  take(): GateEntry {
    if (this.fresh.size === 0) this.#served++
    return (this.fresh.size > 0 ? this.fresh : this.late).values().next().value!
  }

  delete(entry: GateEntry): void {
    if (!this.fresh.delete(entry)) this.late.delete(entry)
  }

  /** `isRelieved`: the gate as a whole drains, so that the turn of this queue will come. */
  endPeriod(isRelieved: boolean): void {
    const isBad = !isRelieved && this.#missed + this.late.size > 0 && this.surplus <= 0
    this.#badPeriods = isBad ? this.#badPeriods + 1 : 0
    this.#missed = this.#served = 0
  }
}
