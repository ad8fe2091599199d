import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'

/** A load that has failed is repeated after this time at the earliest. */
const RETRY_MS = 5_000
/** How long a probe waits for a load. Kubernetes gives up after a second. */
const WAIT_MS = 500

interface Load {
  readonly ended: Promise<unknown>
  hasSucceeded?: boolean
  failure?: { readonly why: string; readonly retryMs: number } | undefined
}

/** Whether a host or pool has loaded all modules of its authors, for `/readyz?code`. */
export class LoadOutcome {
  readonly #deps: { readonly log: Logger; readonly world: World }
  /** The latest load of the modules that are declared now. */
  #load: Load | undefined
  #loggedWhy: string | undefined

  constructor(deps: { readonly log: Logger; readonly world: World }) {
    this.#deps = deps
  }

  /** The last failure counts until `loading` has ended. */
  follow(loading: Promise<void>): Load {
    const load: Load = {
      failure: this.#load?.failure && { ...this.#load.failure, retryMs: Number.POSITIVE_INFINITY },
      ended: loading.then(
        () => {
          load.hasSucceeded = true
        },
        (error: Error) => {
          load.failure = { why: error.message, retryMs: this.#deps.world.clock.nowMs() + RETRY_MS }
        },
      ),
    }
    this.#load = load
    return load
  }

  /** The routes have changed, so the last load says nothing. */
  forget(): void {
    this.#load = undefined
  }

  /** Says why not all modules are loaded. Undefined: they are. It calls `load` if nothing is known, and now and then after a failure. */
  async check(what: 'workers' | 'tasks', load: () => Promise<void>): Promise<string | undefined> {
    const { log, world } = this.#deps
    let last = this.#load
    if (last?.hasSucceeded) return undefined
    if (!last || (last.failure && world.clock.nowMs() >= last.failure.retryMs))
      last = this.follow(load())
    await Promise.race([last.ended, sleep(world.clock, WAIT_MS)])
    if (last.hasSucceeded) return undefined
    if (last.failure === undefined) return `the code of its ${what} is loading`
    const { why } = last.failure
    if (why !== this.#loggedWhy) {
      this.#loggedWhy = why
      log.error(
        { why },
        `this node fails /readyz?code, because the code of its ${what} does not load`,
      )
    }
    return `the code of its ${what} does not load; its log has the error`
  }
}
