/** The commands that a member hears from, by their tokens. */
import { SILENCE_MS_MAX } from '../shared/steps.ts'

const TOKENS_MAX = 100

export class HeardCommands {
  readonly #heardMs = new Map<string, number>()

  get tokens(): string[] {
    return [...this.#heardMs.keys()].filter((token) => this.has(token))
  }

  has(token: string): boolean {
    return performance.now() - (this.#heardMs.get(token) ?? -Infinity) < SILENCE_MS_MAX
  }

  onHeartbeat(token: string, isOver: boolean): void {
    for (const each of this.#heardMs.keys()) if (!this.has(each)) this.#heardMs.delete(each)
    if (isOver) this.#heardMs.delete(token)
    else if (this.#heardMs.has(token) || this.#heardMs.size < TOKENS_MAX)
      this.#heardMs.set(token, performance.now())
  }
}
