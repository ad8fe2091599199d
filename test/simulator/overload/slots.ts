/** A queue that Aries can see: a mailbox, the threads of a pool, or the slots of a `capacity`. */
import { PRIORITIES, type Priority } from '../../../src/route/step.ts'

interface Waiting {
  readonly rank: number
  /** False: its client has left, so it takes no slot. */
  readonly start: () => boolean
}

export class Slots {
  readonly #count: number
  readonly #waiting: Waiting[] = []
  #taken = 0

  constructor(count: number) {
    this.#count = count
  }

  get requests(): number {
    return this.#taken + this.#waiting.length
  }

  /** Returns whether the request has to wait. `priority`: only the front orders by it. `release` must follow its start. */
  take(start: Waiting['start'], priority: Priority = 'normal'): boolean {
    const waits = this.#taken >= this.#count
    const rank = PRIORITIES.indexOf(priority)
    this.#waiting.splice(this.#waiting.findLastIndex((each) => each.rank <= rank) + 1, 0, {
      rank,
      start,
    })
    this.#startWaiting()
    return waits
  }

  release(): void {
    this.#taken--
    this.#startWaiting()
  }

  #startWaiting(): void {
    while (this.#taken < this.#count && this.#waiting.length > 0) {
      this.#taken++
      if (!this.#waiting.shift()!.start()) this.#taken--
    }
  }
}
