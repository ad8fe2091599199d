import { type Answer, ask } from './ask.ts'
import { until } from './until.ts'

const REQUESTS_MAX = 6_000

/** Sends 100 requests a second, without waiting for responses. It catches up when its timer is late. */
export class Surge {
  /** The responses so far, by the number of their request. */
  readonly responses = new Map<number, Answer>()
  readonly #sent: Promise<unknown>[] = []
  readonly #timer: NodeJS.Timeout

  constructor(url: string, pathOf: (n: number) => string, method = 'POST', headers = {}) {
    const startedMs = performance.now()
    this.#timer = setInterval(() => {
      const due = Math.min(REQUESTS_MAX, (performance.now() - startedMs) / 10)
      for (let n = this.#sent.length; n < due; n++)
        this.#sent.push(
          ask(url, pathOf(n), { method, headers }).then((one) => this.responses.set(n, one)),
        )
    }, 10).unref()
  }

  get count(): number {
    return this.#sent.length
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
