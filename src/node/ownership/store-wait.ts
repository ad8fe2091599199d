import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'

const RETRY_MIN_MS = 500
const RETRY_MAX_MS = 2_000
/** After this time a reason is logged again. */
const REPEAT_MS = 600_000
/** The most reasons that are logged within that time. */
const REASONS_MAX = 20
const STOPPED = new AriesError('ARIES_E_STORE', 'the node stopped before it could use the store')

/** Tries to enter the store until that works. The log and `/readyz` have the reason for the wait. */
export class StoreWait {
  readonly #log: Logger
  readonly #world: World
  readonly #failedOnce = Promise.withResolvers<void>()
  readonly #loggedReasons = new Set<string>()
  #loggedSinceMs = 0
  /** Why the store cannot be used. Undefined when it can, or was not tried yet. */
  reason: string | undefined
  readonly #stopped = Promise.withResolvers<never>()

  constructor(deps: { log: Logger; world: World }) {
    this.#log = deps.log
    this.#world = deps.world
    this.#stopped.promise.catch(() => undefined)
  }

  /** Resolves at the first failure. */
  get failedOnce(): Promise<void> {
    return this.#failedOnce.promise
  }

  /** Calls `enter` until it resolves. Rejects when the wait is stopped. */
  async until(enter: () => Promise<void>): Promise<void> {
    for (let pauseMs = RETRY_MIN_MS; ; pauseMs = Math.min(2 * pauseMs, RETRY_MAX_MS)) {
      try {
        await Promise.race([enter(), this.#stopped.promise])
        if (this.reason !== undefined) this.#log.info('the store can be used now')
        this.reason = undefined
        return
      } catch (thrown) {
        const error = toAriesError(thrown)
        if (error === STOPPED || !error.code.startsWith('ARIES_E_STORE')) throw error
        this.reason = error.message
        this.#logSometimes(error)
        this.#failedOnce.resolve()
      }
      await Promise.race([sleep(this.#world.clock, pauseMs), this.#stopped.promise])
    }
  }

  /** `until` then rejects. */
  stop(): void {
    this.#stopped.reject(STOPPED)
  }

  #logSometimes(error: AriesError): void {
    const nowMs = this.#world.clock.nowMs()
    if (nowMs - this.#loggedSinceMs >= REPEAT_MS) this.#loggedReasons.clear()
    if (this.#loggedReasons.has(error.message) || this.#loggedReasons.size >= REASONS_MAX) return
    if (this.#loggedReasons.size === 0) this.#loggedSinceMs = nowMs
    this.#loggedReasons.add(error.message)
    this.#log.error(
      { err: error },
      'the store cannot be used; the node waits for it, and serves no workers meanwhile',
    )
  }
}
