import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Release, Store } from '../../store/store.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'

/** Workers in one transaction, so that commits get their turn. */
const BATCH_MAX = 500
/** A drain or a deploy moves this many sleepers. The others are released, which is far quicker. */
export const MOVED_SLEEPERS_MAX = 100
/** Most workers that are kept because an operator has moved them here. */
const KEPT_MAX = 1_000

interface ReleasesDeps {
  readonly store: Pick<Store, 'release'>
  readonly hosts: Pick<Hosts, 'serving'>
  readonly open: OpenWorkers
  readonly log: Logger
}

interface ReleasesInit {
  readonly node: string
  /** 0 while this node owns no workers. */
  readonly incarnation: () => number
  /** How many sleepers the process may keep now. */
  readonly sleepersMax: (host: HostProcess) => number
  /**
   * The names of the workers that are being moved, opened or tried. The news that one is open could otherwise be handled
   * after the news of its release, and the node would send requests to a host that does not have it.
   */
  readonly inUse: () => Iterable<string>
  readonly isOpening: (id: WorkerId) => boolean
}

/**
 * Gives up the workers that have slept longest, so that they cost only their rows in the store. The host forgets a
 * worker first, and the store releases it afterwards. In between, this node must claim it again to open it, so the
 * store decides between a release and a request.
 */
export class Releases {
  readonly #deps: ReleasesDeps
  readonly #init: ReleasesInit
  readonly #running = new Map<HostProcess, Promise<void>>()
  /** Batches that the store may not have applied. No further worker is forgotten until it has. */
  readonly #unconfirmed: (readonly Release[])[] = []
  readonly #kept = new Set<string>()
  /** Workers released since the start. */
  count = 0

  constructor(deps: ReleasesDeps, init: ReleasesInit) {
    this.#deps = deps
    this.#init = init
  }

  /** An operator moves the worker here. After a release, it would be placed by cost again. */
  keep(id: WorkerId): void {
    const name = formatWorkerId(id)
    this.#kept.delete(name)
    this.#kept.add(name)
    if (this.#kept.size > KEPT_MAX) this.#kept.delete(this.#kept.values().next().value!)
  }

  /** Begins to release the sleepers that the processes may not keep. Cheap to call often. */
  round(): void {
    for (const host of this.#deps.hosts.serving) {
      if (host.onlyWorker || this.#running.has(host)) continue
      const hasTooMany = host.stats.asleep > this.#init.sleepersMax(host)
      if (!hasTooMany && this.#unconfirmed.length === 0) continue
      const running = this.#releaseFrom(host)
        .catch((error: unknown) =>
          this.#deps.log.debug({ err: error }, 'could not release sleepers'),
        )
        .finally(() => this.#running.delete(host))
      this.#running.set(host, running)
    }
  }

  /** Runs a round with the present limits, and waits for its end. */
  async finish(): Promise<void> {
    await Promise.all(this.#running.values())
    this.round()
    await Promise.all(this.#running.values())
  }

  async #releaseFrom(host: HostProcess): Promise<void> {
    const { store, open } = this.#deps
    let batch: readonly Release[]
    do {
      batch = this.#unconfirmed.shift() ?? (await this.#forget(host))
      if (batch.length === 0) return
      try {
        await store.release(batch)
      } catch (error) {
        this.#unconfirmed.push(batch)
        throw error
      }
      for (const { id, epoch } of batch) open.epochEnded(id, epoch)
      this.count += batch.length
    } while (batch.length >= BATCH_MAX / 2)
  }

  async #forget(host: HostProcess): Promise<Release[]> {
    const { open } = this.#deps
    const { node, sleepersMax, inUse, isOpening } = this.#init
    const incarnation = this.#init.incarnation()
    if (incarnation === 0) return []
    const order = { keep: sleepersMax(host), limit: BATCH_MAX, except: [...inUse(), ...this.#kept] }
    const releases: Release[] = []
    for (const sleeper of await host.call('forget-sleepers', order)) {
      const { id, epoch } = sleeper
      host.workers.gone(id)
      open.gone(host, id, false)
      // The host may already have the order to open it under this epoch.
      if (isOpening(id)) continue
      open.retireEpoch(id, epoch)
      releases.push({ ...sleeper, node, incarnation })
    }
    return releases
  }
}
