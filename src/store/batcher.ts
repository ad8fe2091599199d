import { AriesError } from '../base/errors.ts'

/** Runs all jobs at once and returns one result for each, in order. A rejection rejects every job. */
type Run<Job, Result> = (jobs: readonly Job[]) => Promise<readonly Result[]>

interface PendingJob<Job, Result> {
  readonly job: Job
  resolve(result: Result): void
  reject(error: unknown): void
}

/** Jobs that arrive during a run share the next one, and with it the cost of an fsync or a round trip. */
export class Batcher<Job, Result> {
  readonly #run: Run<Job, Result>
  readonly #jobsMax: number
  readonly #waiting: PendingJob<Job, Result>[] = []
  #running = false
  #closed = false
  #onIdle: (() => void) | undefined

  /** A run has at most `jobsMax` jobs, so that other users of the store get their turn. */
  constructor(run: Run<Job, Result>, jobsMax: number) {
    this.#run = run
    this.#jobsMax = jobsMax
  }

  add(job: Job): Promise<Result> {
    if (this.#closed) {
      return Promise.reject(
        new AriesError(
          'ARIES_E_STORE',
          'the connection to the store is closed, because this process is stopping; the store itself needs no action',
        ),
      )
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ job, resolve, reject })
      if (this.#running) return
      this.#running = true
      // Deferred, so that jobs from the same iteration of the event loop share the first run.
      setImmediate(() => void this.#drain())
    })
  }

  /** Refuses new jobs. Resolves when the accepted ones are done. */
  async close(): Promise<void> {
    this.#closed = true
    if (!this.#running) return
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve
    })
  }

  async #drain(): Promise<void> {
    while (this.#waiting.length > 0) await this.#runOnce(this.#waiting.splice(0, this.#jobsMax))
    this.#running = false
    this.#onIdle?.()
  }

  async #runOnce(batch: readonly PendingJob<Job, Result>[]): Promise<void> {
    try {
      const results = await this.#run(batch.map(({ job }) => job))
      for (const [i, { resolve }] of batch.entries()) resolve(results[i]!)
    } catch (error) {
      for (const { reject } of batch) reject(error)
    }
  }
}
