import { type Answer, ask } from './ask.ts'
import { until } from './until.ts'

const REQUESTS_MAX = 2_000

/** Sends a request every 10 ms, without waiting for responses. */
export class Surge {
  /** The responses so far, by the number of their request. */
  readonly responses = new Map<number, Answer>()
  readonly #sent: Promise<unknown>[] = []
  readonly #timer: NodeJS.Timeout

  constructor(url: string, pathOf: (n: number) => string, method = 'POST') {
    this.#timer = setInterval(() => {
      const n = this.#sent.length
      if (n < REQUESTS_MAX)
        this.#sent.push(ask(url, pathOf(n), { method }).then((one) => this.responses.set(n, one)))
    }, 10).unref()
  }

  numbersWith(status: number): number[] {
    return [...this.responses]
      .flatMap(([n, one]) => (one.status === status ? n : []))
      .sort((a, b) => a - b)
  }

  async refusal(): Promise<Answer> {
    await until('a request is refused', () => this.numbersWith(503).length > 0)
    return this.responses.get(this.numbersWith(503)[0]!)!
  }

  /** Resolves when all have their responses. */
  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#sent)
  }
}
