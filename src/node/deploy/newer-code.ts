/**
 * Keeps code that the node has not accepted, for the workers whose states that code has migrated. The accepted code
 * cannot read those states: during the first share of a trial, and after a deploy that has stopped.
 */
import type { WorkerId } from '../../base/identity.ts'
import type { Config } from '../../config/schema.ts'
import type { Migrations } from '../../member/release-follower.ts'
import type { CodeImages } from '../processes/code-images.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { Pools } from '../processes/pools.ts'

export interface NewerCodeDeps {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly images: CodeImages
  /** Undefined: the machine accepts no pushed releases. */
  readonly migrations: () => Migrations | undefined
}

interface Code {
  readonly generation: number
  /** Undefined: the code was not pushed. */
  readonly release: string | undefined
  /** Resolves when processes of the generation can start. Undefined: the release has not been read yet. */
  prepared: Promise<void> | undefined
}

export class NewerCode {
  readonly #deps: NewerCodeDeps
  readonly #config: () => Config
  readonly #byClass = new Map<string, Code>()
  /** While a deploy runs, no other code may get a generation: the deploy would leave its workers behind. */
  #isDeploying = false

  constructor(deps: NewerCodeDeps, config: () => Config) {
    this.#deps = deps
    this.#config = config
  }

  get generations(): number[] {
    return Array.from(this.#byClass.values(), ({ generation }) => generation)
  }

  /** Whether states of the class may be newer than the accepted code. */
  has(className: string): boolean {
    return this.#byClass.has(className)
  }

  /** A deploy begins. Returns its generation, which is at least `least`. */
  beginDeploy(least: number): number {
    this.#followLedger()
    this.#isDeploying = true
    return Math.max(least, this.#nextGeneration)
  }

  endDeploy(): void {
    this.#isDeploying = false
  }

  /** The running deploy is about to migrate states of these classes. */
  keep(classes: readonly string[], generation: number, release: string | undefined): void {
    const code = { generation, release, prepared: Promise.resolve() }
    for (const name of classes) this.#byClass.set(name, code)
  }

  /** The node has accepted code that reads all states. */
  clear(): void {
    this.#byClass.clear()
  }

  /** Undefined: the node knows no newer code of the worker's class. */
  async hostFor(id: WorkerId): Promise<HostProcess | undefined> {
    if (!this.#isDeploying) this.#followLedger()
    const code = this.#byClass.get(id.class)
    if (!code) return undefined
    code.prepared ??= this.#prepare(code).catch((error: unknown) => {
      code.prepared = undefined
      throw error
    })
    await code.prepared
    return this.#deps.hosts.hostWith(code.generation, id, this.#config().host.requestTimeoutMs)
  }

  get #nextGeneration(): number {
    const { hosts, pools } = this.#deps
    // Where processes start on demand, there may be none.
    const running = [hosts, ...hosts.all, ...pools.all].map(({ generation }) => generation)
    return Math.max(...running, ...this.generations) + 1
  }

  /** After a restart, and on a node that has missed a push, only the ledger knows the code. */
  #followLedger(): void {
    for (const [name, release] of Object.entries(this.#deps.migrations()?.releases ?? {})) {
      if (this.#byClass.get(name)?.release === release) continue
      const known = [...this.#byClass.values()].find((code) => code.release === release)
      this.#byClass.set(
        name,
        known ?? { generation: this.#nextGeneration, release, prepared: undefined },
      )
    }
  }

  async #prepare({ generation, release }: Code): Promise<void> {
    const { images, migrations } = this.#deps
    const config = await migrations()!.load(release!)
    images.releases.pin(generation, config)
    await images.bundle(generation, config.project)
  }
}
