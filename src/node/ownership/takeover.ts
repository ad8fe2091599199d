import { workConcurrently } from '../../base/concurrency.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import type { OwnerRecord, Store } from '../../store/store.ts'
import type { Placer } from '../placement/placer.ts'
import type { Ownership } from './ownership.ts'

/** At first, requests claim the workers that clients wait for, and need the CPU. */
const DELAY_MS = 1_000
const PAGE = 200
const CONCURRENCY = 4
/** Most workers that are opened although they may have been asleep. The store does not know which were. */
const OPENED_MAX = 500
/** The others are released, and opened this far apart, because they may have data to erase or sessions to close. */
const WAKE_INTERVAL_MS = 20

export interface TakeoverDeps {
  readonly store: Store
  readonly ownership: Ownership
  readonly placer: Placer
  readonly log: Logger
  readonly world: World
  /** Whether the workers of the class run, or have a standby, also without events. */
  readonly staysAwake: (className: string) => boolean
}

/** Gives the workers of a dead node new owners in the background, spread by cost, before requests need them. */
export class Takeover {
  readonly #deps: TakeoverDeps
  #stopped = false
  /** Workers taken over since the start. */
  count = 0

  constructor(deps: TakeoverDeps) {
    this.#deps = deps
  }

  stop(): void {
    this.#stopped = true
  }

  async run(node: string): Promise<void> {
    await sleep(this.#deps.world.clock, DELAY_MS)
    if (this.#stopped) return
    try {
      await this.#takeAll(node)
    } catch (error) {
      const hint = 'each worker of the failed node opens on another node at its next request'
      this.#deps.log.error(
        { err: error, node, hint },
        'takeover failed; requests will claim the remaining workers',
      )
    }
  }

  async #takeAll(node: string): Promise<void> {
    const { store, staysAwake, world } = this.#deps
    const startedMs = Math.floor(world.clock.wallMs())
    let taken = 0
    let maybeAsleep = 0
    let released = 0
    let after: WorkerId | undefined
    for (;;) {
      const page = await store.ownedBy(node, PAGE, after)
      const { queue = [], rest = [] } = Object.groupBy(
        page.filter((record) => !record.ownerActive),
        ({ id }) => (staysAwake(id.class) || ++maybeAsleep <= OPENED_MAX ? 'queue' : 'rest'),
      )
      const releases = rest.map((record) => ({
        ...record,
        wakeMs: startedMs + ++released * WAKE_INTERVAL_MS,
      }))
      if (releases.length > 0) await store.release(releases)
      const next = (): OwnerRecord | undefined => (this.#stopped ? undefined : queue.shift())
      await workConcurrently(CONCURRENCY, next, async (record) => {
        if (await this.#take(record)) taken++
      })
      after = page.at(-1)?.id
      if (page.length < PAGE || this.#stopped) break
    }
    this.#deps.log.info({ node, taken, released }, 'took over the workers of an evicted node')
  }

  async #take({ id, epoch, node }: OwnerRecord): Promise<boolean> {
    try {
      await this.#deps.placer.prepare(id)
      const decision = this.#deps.placer.failover(id, node)
      if (decision.chosen === undefined) return false
      await this.#deps.ownership.activateAt(id, decision, { fromEpoch: epoch })
      this.count++
      return true
    } catch (error) {
      this.#deps.log.debug({ worker: formatWorkerId(id), err: error }, 'not taken over now')
      return false
    }
  }
}
