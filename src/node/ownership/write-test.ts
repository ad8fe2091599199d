import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import type { Store } from '../../store/store.ts'

const PAUSE_MS = 1_000

interface WriteTestDeps {
  readonly store: Pick<Store, 'testWrite'>
  readonly log: Logger
  readonly world: World
}

/**
 * Finds out why the store has refused a write: the write itself, or a store that takes no new data. A full database
 * still renews leases, because that changes a row in place.
 */
export class WriteTest {
  readonly #deps: WriteTestDeps
  #isRunning = false
  /** A write was refused after the last test began, which may have passed. */
  #isDue = false
  #isStopped = false
  /** Why the store takes no new data. Undefined when it does. */
  refusal: string | undefined

  constructor(deps: WriteTestDeps) {
    this.#deps = deps
  }

  /** Tests the store until it takes data. */
  async run(): Promise<void> {
    this.#isDue = true
    if (this.#isRunning) return
    this.#isRunning = true
    do {
      this.#isDue = false
      await this.#test()
      await sleep(this.#deps.world.clock, PAUSE_MS)
    } while ((this.#isDue || this.refusal !== undefined) && !this.#isStopped)
    this.#isRunning = false
  }

  stop(): void {
    this.#isStopped = true
  }

  async #test(): Promise<void> {
    const { store, log } = this.#deps
    try {
      await store.testWrite?.()
      if (this.refusal !== undefined) log.info('the store takes new data again')
      this.refusal = undefined
    } catch (error) {
      if (this.#isStopped) return
      if (this.refusal === undefined)
        log.error(
          { err: error },
          'the store takes no new data: writes fail; check whether its disk is full',
        )
      this.refusal = toAriesError(error).message
    }
  }
}
