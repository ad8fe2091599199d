import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import type { Area, Listed, Scores } from './situation.ts'
import type { Question, Reply } from './thread.ts'

/** A seed takes a few seconds at most, so only one that never ends reaches this. */
const TIMEOUT_MS = 120_000
/** The time is counted in so many steps, so that a run that was suspended, as by Ctrl-Z, loses only one of them. */
const TIMEOUT_STEPS = 100

/** Runs the situations of one tree in a thread, one at a time. A thread that hangs or ends is replaced. */
export class Side {
  readonly #tree: string
  readonly #timeoutMs: number
  #thread: Worker | undefined

  constructor(tree: string, timeoutMs = TIMEOUT_MS) {
    this.#tree = tree
    this.#timeoutMs = timeoutMs
  }

  list(area: Area): Promise<Listed[]> {
    return this.#ask({ area }) as Promise<Listed[]>
  }

  run({ area, name }: Listed, seed: number): Promise<Scores> {
    return this.#ask({ area, name, seed }) as Promise<Scores>
  }

  async close(): Promise<void> {
    const thread = this.#thread
    this.#thread = undefined
    await thread?.terminate()
  }

  async #ask(question: Question): Promise<Listed[] | Scores> {
    // The options are those of `../seeds.ts`, for the same reasons.
    this.#thread ??= new Worker(new URL('./thread.ts', import.meta.url), {
      workerData: this.#tree,
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: '' },
      resourceLimits: { maxYoungGenerationSizeMb: 64 },
    })
    this.#thread.postMessage(question)
    const waiting = new AbortController()
    let steps = 0
    const timer = setInterval(() => {
      if (++steps === TIMEOUT_STEPS) waiting.abort()
    }, this.#timeoutMs / TIMEOUT_STEPS)
    const [reply] = (await once(this.#thread, 'message', { signal: waiting.signal })
      .catch(async (error: unknown) => {
        const hangs = waiting.signal.aborted
        await this.close()
        throw hangs ? new Error(`it has not ended within ${this.#timeoutMs} ms`) : error
      })
      .finally(() => clearInterval(timer))) as [Reply]
    if ('error' in reply) throw new Error(reply.error)
    return reply.value
  }
}
