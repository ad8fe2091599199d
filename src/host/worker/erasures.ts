/** Erases expired replies and deleted rows from the states of this host's workers, also of sleeping ones. */
import type { Clock } from '../../base/world.ts'
import { DueQueue } from './alarms/due-queue.ts'
import type { OpenWorker } from './open-worker.ts'
import { InternalMail } from './turns/internal-mail.ts'

/** Interval between attempts while the store is lost. */
const RETRY_MS = 5_000
/** Times of workers that have left are removed when they outnumber the valid ones by this many. */
const STALE_MIN = 64

interface ErasuresDeps {
  readonly clock: Clock
  /** Wakes the worker without its `start`, if it sleeps. Undefined: it is not here. */
  readonly open: (name: string) => Promise<OpenWorker | undefined>
}

export class Erasures {
  readonly #deps: ErasuresDeps
  readonly #queue: DueQueue<string>
  /** By the wall clock. Each worker has one valid time, which stays until its turn has ended. */
  readonly #dueMs = new Map<string, number>()
  #isStopped = false

  constructor(deps: ErasuresDeps) {
    this.#deps = deps
    this.#queue = new DueQueue(deps, {
      nowMs: deps.clock.wallMs,
      due: (name, dueMs) => {
        if (this.#dueMs.get(name) === dueMs) void this.#erase(name)
      },
    })
  }

  /** The worker has opened, or a turn has changed its hidden sections. */
  watch({ name, instance }: OpenWorker): void {
    const dueMs = instance.eraseMs
    if (dueMs !== undefined) this.#schedule(name, dueMs)
  }

  /** When the worker has something to erase, by the wall clock. */
  dueMs(name: string): number | undefined {
    return this.#dueMs.get(name)
  }

  /** The worker is no longer here. */
  forget(name: string): void {
    if (!this.#dueMs.delete(name) || this.#queue.size <= 2 * this.#dueMs.size + STALE_MIN) return
    this.#queue.clear()
    for (const [each, dueMs] of this.#dueMs) this.#queue.add(dueMs, each)
  }

  stop(): void {
    this.#isStopped = true
    this.#dueMs.clear()
    this.#queue.clear()
  }

  #schedule(name: string, dueMs: number): void {
    // Times that are computed again differ by a fraction of a millisecond.
    if (this.#isStopped || dueMs + 1 >= (this.#dueMs.get(name) ?? Number.POSITIVE_INFINITY)) return
    this.#dueMs.set(name, dueMs)
    this.#queue.add(dueMs, name)
  }

  async #erase(name: string): Promise<void> {
    const { clock, open } = this.#deps
    const retry = (): void => {
      if (this.#dueMs.delete(name)) this.#schedule(name, clock.wallMs() + RETRY_MS)
    }
    let worker: OpenWorker | undefined
    try {
      worker = await open(name)
    } catch {
      retry()
      return
    }
    if (!worker) {
      this.#dueMs.delete(name)
      return
    }
    const mail = new InternalMail(clock.nowMs(), {
      whenFrozen: 'runs',
      run: () => worker.instance.erase(),
      undone: () => worker.replies.undone(),
      succeed: () => {
        if (this.#dueMs.delete(name)) this.watch(worker)
      },
      fail: retry,
    })
    worker.offer(mail, true)
  }
}
