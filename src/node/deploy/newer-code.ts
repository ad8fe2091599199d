/**
 * Keeps code that the node has not accepted, for the workers whose states that code has migrated. The accepted code
 * cannot read those states: during the first share of a trial, and after a deploy that has stopped.
 */
import type { WorkerId } from '../../base/identity.ts'
import type { Config } from '../../config/schema.ts'
import type { Migrations } from '../../member/release-follower.ts'
import { type ClassAtVersion, isOlder, withMigrations } from '../../store/class-version.ts'
import type { Store } from '../../store/store.ts'
import type { CodeImages } from '../processes/code-images.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { Pools } from '../processes/pools.ts'

export interface NewerCodeDeps {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly images: CodeImages
  readonly store: Pick<Store, 'workers'>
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
  #kept: readonly (ClassAtVersion & { readonly code: Code })[] = []
  /** While a deploy runs, no other code may get a generation: the deploy would leave its workers behind. */
  #isDeploying = false

  constructor(deps: NewerCodeDeps, config: () => Config) {
    this.#deps = deps
    this.#config = config
  }

  get generations(): number[] {
    return this.#kept.map(({ code }) => code.generation)
  }

  /** Whether states of the class may be newer than the code that the node has accepted. */
  has(className: string): boolean {
    if (this.#deps.migrations()?.isBehind && !this.#catchesUp) return true
    return this.#kept.some((each) => each.class === className)
  }

  /** A deploy begins. Returns its generation, which is at least `least`. */
  beginDeploy(least: number): number {
    const { hosts, migrations } = this.#deps
    if (this.#catchesUp && migrations()!.releases.length > 0) {
      // Their workers cannot move into the accepted code either. They open again after the deploy.
      for (const host of hosts.all)
        if (this.generations.includes(host.generation)) hosts.discard(host)
      this.clear()
    } else this.#followLedger()
    this.#isDeploying = true
    return Math.max(least, this.#nextGeneration)
  }

  endDeploy(): void {
    this.#isDeploying = false
  }

  /** The running deploy may migrate states to these versions. `hasStarted`: see `withMigrations`. */
  keep(
    versions: readonly ClassAtVersion[],
    own: Omit<Code, 'prepared'>,
    hasStarted: boolean,
  ): void {
    const code = { ...own, prepared: Promise.resolve() }
    const added = versions.map((each) => ({ ...each, code }))
    this.#kept = withMigrations(this.#kept, added, hasStarted)
  }

  /** The node has accepted code that reads all states. */
  clear(): void {
    this.#kept = []
  }

  /** A host with the oldest code that reads the state of the worker. Undefined: the node knows no such code. */
  async hostFor(id: WorkerId): Promise<HostProcess | undefined> {
    const { hosts, store } = this.#deps
    if (!this.#isDeploying) this.#followLedger()
    const ofClass = this.#kept.filter((each) => each.class === id.class)
    if (ofClass.length === 0) return undefined
    const [stored] = await store.workers({ class: id.class, prefix: id.key, limit: 1 })
    const readers = ofClass.filter(({ version }) => !isOlder(version, stored?.version ?? 0))
    const code = readers.sort((a, b) => a.version - b.version)[0]?.code
    if (!code) return undefined
    code.prepared ??= this.#prepare(code).catch((error: unknown) => {
      code.prepared = undefined
      throw error
    })
    await code.prepared
    return hosts.hostWith(code.generation, id, this.#config().host.requestTimeoutMs)
  }

  /** Whether a deploy would now bring the node from other code to the accepted release. */
  get #catchesUp(): boolean {
    const { hosts, images, migrations } = this.#deps
    const accepted = migrations()?.accepted
    if (accepted === undefined) return false
    const { release, codeRelease } = this.#config()
    const running = images.releases.codeOf(hosts.generation)?.codeRelease
    return release === accepted && codeRelease !== running
  }

  get #nextGeneration(): number {
    const { hosts, pools } = this.#deps
    // Where processes start on demand, there may be none.
    const running = [hosts, ...hosts.all, ...pools.all].map(({ generation }) => generation)
    return Math.max(...running, ...this.generations) + 1
  }

  /** After a restart, and on a node that has missed a push, only the ledger knows the code. */
  #followLedger(): void {
    for (const { release, ...version } of this.#deps.migrations()?.releases ?? []) {
      const known = this.#kept.find(({ code }) => code.release === release)?.code
      const code = known ?? { generation: this.#nextGeneration, release, prepared: undefined }
      this.#kept = withMigrations(this.#kept, [{ ...version, code }], true)
    }
  }

  async #prepare({ generation, release }: Code): Promise<void> {
    const { images, migrations } = this.#deps
    const config = await migrations()!.load(release!)
    images.releases.pin(generation, config)
    await images.bundle(generation, config.project)
  }
}
