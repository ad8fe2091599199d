/**
 * Lets a starting node learn from another one which tasks may share a thread. To find that out by itself, its pool would give
 * each of the first requests a thread, and on full cores they would wait many seconds for those threads.
 */
import type { Config } from '../../config/schema.ts'
import { fingerprintOfModules, modulesOf } from '../../host/authors/module-graph.ts'
import type { Peers } from '../../wire/peers.ts'
import type { CodeImages } from './code-images.ts'
import type { PoolProcess } from './pool-process.ts'

const ASK_TIMEOUT_MS = 3_000

interface SharedTasksDeps {
  readonly images: Pick<CodeImages, 'read'>
  readonly peers: Pick<Peers, 'call'>
  readonly config: () => Pick<Config, 'tasks'>
}

export class SharedTasks {
  readonly #deps: SharedTasksDeps

  constructor(deps: SharedTasksDeps) {
    this.#deps = deps
  }

  /** Tells a pool that has loaded its tasks what the node `other` has measured with the same code. */
  async learn(pool: PoolProcess, other: string | undefined): Promise<void> {
    if (other === undefined) return
    const fingerprint = await this.#fingerprintOf(pool)
    if (fingerprint === undefined) return
    const terms = { timeoutMs: ASK_TIMEOUT_MS }
    const tasks = await this.#deps.peers.call(other, 'sharedtasks', { fingerprint }, terms)
    await pool.call('share', { tasks })
  }

  /** The tasks that share a thread in this pool, if its code has that fingerprint. */
  async of(pool: PoolProcess | undefined, fingerprint: number): Promise<readonly string[]> {
    return pool && (await this.#fingerprintOf(pool)) === fingerprint ? pool.call('sharing') : []
  }

  async #fingerprintOf({ generation }: PoolProcess): Promise<number | undefined> {
    const { images, config } = this.#deps
    const image = images.read(generation)
    const isOpen = (): boolean => images.read(generation) !== undefined
    const modules = image && (await modulesOf(image, [...new Set(config().tasks.values())], isOpen))
    return fingerprintOfModules(modules)
  }
}
