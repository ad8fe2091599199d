/** A light load, from which trials get their evidence, and the check of its writes. */
import { setTimeout as sleep } from 'node:timers/promises'
import { checkHistory } from '../history.ts'
import type { Report } from '../report.ts'
import { type Answer, WORKERS } from './project.ts'

const PAUSE_MS = 250
/** A request to a machine that is cut off gets no response. */
const TIMEOUT_MS = { load: 5_000, check: 60_000 }

export class Clients {
  readonly #fronts: readonly string[]
  readonly #report: Report
  #loops: Promise<void>[] = []
  #isRunning = false
  #sent = 0

  constructor(fronts: readonly string[], report: Report) {
    this.#fronts = fronts
    this.#report = report
  }

  /** `badCode`: the code in which the writes meet a bug. */
  start(badCode = ''): void {
    this.#isRunning = true
    // The trial of a configuration is short, and needs five failed requests at one front.
    this.#loops = [...WORKERS, 'task', 'page', 'page', 'page'].map(async (path) => {
      let front = 0
      while (this.#isRunning) {
        front = (front + 1) % this.#fronts.length
        if (WORKERS.includes(path)) await this.#write(front, path, badCode, TIMEOUT_MS.load)
        else await this.send(front, path, 'GET', TIMEOUT_MS.load)
        await sleep(PAUSE_MS)
      }
    })
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await Promise.all(this.#loops)
  }

  /** The status is 0 if there was no response. */
  async send(front: number, path: string, method = 'GET', timeoutMs = TIMEOUT_MS.check) {
    try {
      const signal = AbortSignal.timeout(timeoutMs)
      const response = await fetch(`http://${this.#fronts[front]}/${path}`, { method, signal })
      return { status: response.status, text: await response.text() }
    } catch (error) {
      return { status: 0, text: String(error) }
    }
  }

  /** Throws unless each worker takes a write, and has all writes that it has acknowledged. */
  async checkWrites(): Promise<void> {
    for (const key of WORKERS) {
      const { outcome, value, answer } = await this.#write(0, key, '', TIMEOUT_MS.check)
      if (outcome !== 'ok') throw new Error(`${key} takes no write: ${answer}`)
      const history = this.#report.operations.filter((op) => op.key === key)
      const [violation] = checkHistory(history, { value })
      if (violation) throw new Error(`${key}: ${JSON.stringify(violation)}`)
    }
  }

  async #write(front: number, key: string, badCode: string, timeoutMs: number) {
    const start = { n: this.#sent++, key, startMs: performance.now() }
    const { status, text } = await this.send(front, `${key}?fails=${badCode}`, 'POST', timeoutMs)
    const operation = {
      ...start,
      kind: 'write',
      safe: false,
      endMs: performance.now(),
      outcome: status === 200 ? 'ok' : 'unknown',
      value: status === 200 ? (JSON.parse(text) as Answer).value : 0,
      answer: `${status} ${text}`,
    } as const
    this.#report.add(operation)
    return operation
  }
}
