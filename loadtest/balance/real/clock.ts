import { VirtualClock } from '../../../src/base/virtual-clock.ts'

/**
 * Virtual time that follows real time from `start` on. A timer that fires late still sees the time
 * at which it was due, so a late event loop delays responses but takes no capacity from a server.
 */
export class PacedClock extends VirtualClock {
  #beganMs: number | undefined
  #ticker: NodeJS.Timeout | undefined

  /** The real time since the start. */
  get realMs(): number {
    return this.#beganMs === undefined ? 0 : performance.now() - this.#beganMs
  }

  start(): void {
    this.#beganMs = performance.now()
    this.#ticker = setInterval(() => this.catchUp(), 1)
  }

  /** Fires the timers that are due. */
  catchUp(): void {
    this.runUntil(this.realMs)
  }

  stop(): void {
    clearInterval(this.#ticker)
  }
}
