/** Counts the harm to the clients of one program. */
import type { Harm } from './year.ts'

/** Work that takes longer is late. */
export const LATE_MS = 1_000
/** A client gives up after so long. */
export const PATIENCE_MS = 15_000

export class Meter {
  /** The work comes at a steady rate, so each harmed piece is `1 / perSecond` of an outage second. */
  perSecond: number
  readonly #note: (text: string) => void
  /** The pieces of work whose next part is late. */
  readonly #overdue = new Set<unknown>()
  #outageSeconds = 0
  #failed = 0
  #closed = 0

  constructor(perSecond: number, note: (text: string) => void) {
    this.perSecond = perSecond
    this.#note = note
  }

  /** Whether late work may still fail. */
  get isWaiting(): boolean {
    return this.#overdue.size > 0
  }

  /** Since the start. */
  get harm(): Harm {
    return { outageSeconds: this.#outageSeconds, failed: this.#failed, closed: this.#closed }
  }

  /**
   * Runs one piece of work, whose parts are due at these times from now. Work of several parts calls `arrived` for each.
   * A late part counts as soon as it is late. Work that fails counts whole, also with the parts that had arrived.
   */
  async measure(dueMs: readonly number[], work: (arrived: () => void) => Promise<void>) {
    const beganMs = performance.now()
    const wholeSeconds = 1 / this.perSecond
    let [arrivals, late] = [0, 0]
    const timers: NodeJS.Timeout[] = dueMs.map((ms, part) =>
      setTimeout(() => {
        if (arrivals > part) return
        late++
        this.#overdue.add(timers)
        this.#outageSeconds += wholeSeconds / dueMs.length
      }, ms + LATE_MS),
    )
    const took = (): string => `after ${Math.round(performance.now() - beganMs)} ms`
    try {
      await work(() => {
        arrivals++
        this.#overdue.delete(timers)
      })
      if (late > 0) this.#note(`late, ${took()}`)
    } catch (error) {
      this.#failed++
      this.#outageSeconds += wholeSeconds * (1 - late / dueMs.length)
      this.#note(`failed ${took()}: ${(error as Error).message}`)
    }
    for (const timer of timers) clearTimeout(timer)
    this.#overdue.delete(timers)
  }

  /** A connection that its client wanted to keep has ended. */
  close(reason: string): void {
    this.#closed++
    this.#note(`closed: ${reason}`)
  }
}
