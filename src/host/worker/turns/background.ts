/** Work that continues after the turns that began it: the promises of `waitUntil`. */
import { AriesError } from '../../../base/errors.ts'
import { limitError } from '../../../base/limits.ts'
import type { Logger } from '../../../base/log.ts'
import type { Clock } from '../../../base/world.ts'
import type { ClassConfig } from '../../../config/schema.ts'
import { isPromise } from './turn.ts'

/** Moves and shutdowns wait at most this long for such work. The caller of a move would time out before. */
const LIMIT_MS_MAX = 60_000

interface BackgroundDeps {
  readonly clock: Clock
  readonly log: Logger
  /** The work of all workers that are or were in this host. The process waits for it before it exits. */
  readonly afterTurns: Set<Promise<void>>
}

export class Background {
  readonly #deps: BackgroundDeps
  readonly #worker: string
  readonly #config: () => Pick<ClassConfig, 'queueMax' | 'requestTimeoutMs'>
  /** When each piece of work began, oldest first. */
  readonly #startedMs = new Map<Promise<void>, number>()

  constructor(deps: BackgroundDeps, worker: string, config: () => ClassConfig) {
    this.#deps = deps
    this.#worker = worker
    this.#config = config
  }

  get size(): number {
    return this.#startedMs.size
  }

  /** How long the worker stays awake and in place for a piece of work. */
  get limitMs(): number {
    return Math.min(this.#config().requestTimeoutMs, LIMIT_MS_MAX)
  }

  /** How long the oldest work has been running. 0: there is none. */
  runningMs(nowMs: number): number {
    const [oldestMs = nowMs] = this.#startedMs.values()
    return nowMs - oldestMs
  }

  /** Throws `ARIES_E_OVERLOADED` when too much work is unfinished. */
  add(work: unknown): void {
    if (!isPromise(work)) {
      throw new AriesError('ARIES_E_WORKER_FAILED', 'waitUntil needs a promise as its argument')
    }
    const { clock, log, afterTurns } = this.#deps
    const worker = this.#worker
    const done = Promise.withResolvers<void>()
    // Also for work that is refused below, because it runs anyway.
    work.then(
      () => done.resolve(),
      (thrown: unknown) => {
        log.warn(
          { err: thrown, worker },
          'work of waitUntil failed: a promise that a worker passed to waitUntil was rejected',
        )
        done.resolve()
      },
    )
    const { queueMax } = this.#config()
    if (this.size >= queueMax) {
      throw limitError(
        'host.queueMax',
        'ARIES_E_OVERLOADED',
        `${worker} already waits for ${queueMax} promises of waitUntil (queueMax)`,
      )
    }
    const { limitMs } = this
    const timer = clock.after(limitMs, () => {
      log.warn(
        { worker, limitMs },
        'work of waitUntil is taking too long, so moves and deploys no longer wait for it',
      )
      done.resolve()
    })
    const ended = done.promise.then(() => {
      timer.cancel()
      this.#startedMs.delete(ended)
      afterTurns.delete(ended)
    })
    this.#startedMs.set(ended, clock.nowMs())
    afterTurns.add(ended)
  }

  /** Resolves when the work that runs now is done or has reached its limit. */
  async settled(): Promise<void> {
    await Promise.all(this.#startedMs.keys())
  }
}
