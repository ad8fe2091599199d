/** Spreads a burst of work over the turns of the event loop, in its order. */
export class TurnQueue {
  readonly #perTurn: number
  readonly #waiting: (() => void)[] = []
  #begun = 0

  constructor(perTurn: number) {
    this.#perTurn = perTurn
  }

  /** Runs the work at once, unless this turn has had its share. */
  run(work: () => void): void {
    if (this.#begun === this.#perTurn) {
      this.#waiting.push(work)
      return
    }
    if (this.#begun++ === 0) setImmediate(() => this.#nextTurn())
    work()
  }

  #nextTurn(): void {
    this.#begun = 0
    for (const work of this.#waiting.splice(0, this.#perTurn)) this.run(work)
  }
}
