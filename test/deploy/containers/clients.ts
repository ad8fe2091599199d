/** Clients of a task, and of old and new counters, which notice failed requests and lost or doubled writes. */
import { once } from 'node:events'
import { Agent, get } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { until } from '../../helpers/until.ts'
import { PATIENCE_MS } from './guide.ts'

const COUNTERS = 8
const PAUSE_MS = 500
const REQUEST_TIMEOUT_MS = 30_000
/** Each step ends with so many further requests. */
const REQUESTS_MIN = 100

export class Clients {
  readonly #url: string
  readonly #running: Promise<void>[] = []
  #served = 0
  #failures: string[] = []
  #isOver = false

  constructor(url: string) {
    this.#url = url
  }

  /** Rejects unless the status is 200. Without an agent, the request has a connection of its own. */
  async get(path: string, agent: Agent | false = false): Promise<string> {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS)
    const [response] = await once(get(this.#url + path, { agent, signal }), 'response')
    const body = await text(response)
    if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${body}`)
    return body
  }

  /** Waits until the site answers. Half of the counters keep their connections. */
  async start(): Promise<void> {
    await until('the site answers', () => this.get('/counter/first').then(Boolean), PATIENCE_MS)
    this.#repeat(() => this.get('/hello'))
    let created = 0
    this.#repeat(() => this.get(`/counter/new${created++}`).finally(() => sleep(3 * PAUSE_MS)))
    for (let i = 0; i < COUNTERS; i++) {
      const agent = i % 2 === 0 && new Agent({ keepAlive: true })
      let expected: number | undefined
      this.#repeat(async () => {
        const wanted = expected
        expected = undefined
        const value = Number(await this.get(`/counter/c${i}`, agent))
        expected = value + 1
        if (value !== (wanted ?? value)) throw new Error(`c${i} is ${value}, and not ${wanted}`)
      })
    }
  }

  /** Asserts that no request has failed since the last check. */
  async check(t: Test): Promise<void> {
    const count = (): number => this.#served + this.#failures.length
    const wanted = count() + REQUESTS_MIN
    await until('the clients go on', () => count() >= wanted, PATIENCE_MS)
    t.strictSame(this.#failures, [], `none of ${count()} requests has failed`)
    this.#served = 0
    this.#failures = []
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#running)
  }

  #repeat(request: () => Promise<unknown>): void {
    const run = async (): Promise<void> => {
      while (!this.#isOver) {
        await request().then(
          () => this.#served++,
          (error: Error) => this.#failures.push(error.message),
        )
        await sleep(PAUSE_MS)
      }
    }
    this.#running.push(run())
  }
}
