import type { Clock } from '../../base/world.ts'
import type { DeployReport } from '../../wire/rpc.ts'
import type { PoolProcess } from '../processes/pool-process.ts'

/** Much longer than the other nodes need to change their tasks. */
const HOLD_MS = 60_000

export type Answer = (report: DeployReport) => void

/**
 * A deploy whose processes have started, and whose workers wait until the tasks of all nodes have its code. That is the
 * order of a rollback, because the tasks that it replaces may call methods which its workers lack.
 */
export class HeldWorkers {
  readonly generation: number
  readonly pool: PoolProcess
  readonly #release = Promise.withResolvers<Answer>()

  constructor(generation: number, pool: PoolProcess) {
    this.generation = generation
    this.pool = pool
  }

  /**
   * Resolves with the function that takes the final report. Rejects if the deploy is to be given up. `isPushing`: a
   * command is alive, and may wait for long for a node that tests a migration.
   */
  async untilReleased(clock: Clock, isPushing: () => boolean): Promise<Answer> {
    const check = (): void => {
      if (isPushing()) timer = clock.after(HOLD_MS, check)
      else
        this.cancel(
          `the command that began the deploy did not continue it within ${HOLD_MS} ms; run \`aries deploy\` again`,
        )
    }
    let timer = clock.after(HOLD_MS, check)
    return this.#release.promise.finally(() => timer.cancel())
  }

  /** Lets the workers move, and resolves when the deploy has ended. */
  release(): Promise<DeployReport> {
    return new Promise((answer) => this.#release.resolve(answer))
  }

  cancel(why: string): void {
    this.#release.reject(new Error(why))
  }
}
