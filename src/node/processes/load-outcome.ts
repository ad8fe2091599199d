import type { Logger } from '../../base/log.ts'
import type { World } from '../../base/world.ts'

/** A load that has failed is repeated after this time at the earliest. */
const RETRY_MS = 5_000

/** Whether a host or pool has loaded all modules of its authors, for `/readyz?code`. */
export class LoadOutcome {
  readonly #deps: { readonly log: Logger; readonly world: World }
  #hasSucceeded = false
  #failure: { readonly why: string; retryMs: number } | undefined
  #loggedWhy: string | undefined

  constructor(deps: { readonly log: Logger; readonly world: World }) {
    this.#deps = deps
  }

  /** Settles like `loading`. */
  async follow(loading: Promise<void>): Promise<void> {
    try {
      await loading
      this.#hasSucceeded = true
    } catch (error) {
      const retryMs = this.#deps.world.clock.nowMs() + RETRY_MS
      this.#failure = { why: (error as Error).message, retryMs }
      throw error
    }
  }

  /**
   * Says why not all modules are loaded. Undefined: they are. After a failure it calls `loadAgain` now and then, because
   * the route of the broken module may be gone.
   */
  check(what: 'workers' | 'tasks', loadAgain: () => Promise<void>): string | undefined {
    if (this.#hasSucceeded) return undefined
    const { log, world } = this.#deps
    const failure = this.#failure
    if (failure === undefined) return `the code of its ${what} is loading`
    if (failure.why !== this.#loggedWhy) {
      this.#loggedWhy = failure.why
      log.error(
        { why: failure.why },
        `this node fails /readyz?code, because the code of its ${what} does not load`,
      )
    }
    if (world.clock.nowMs() >= failure.retryMs) {
      failure.retryMs = Number.POSITIVE_INFINITY
      loadAgain().catch(() => undefined)
    }
    // The error may quote secrets, and `/readyz` needs no key.
    return `the code of its ${what} does not load; its log has the error`
  }
}
