/** Runs `push.before` on a node that waits for its first release. The node has a lease in the store only while it is needed for that job. */
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { realWorld, sleep } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import { openStore } from '../../store/drivers/open.ts'
import type { Store } from '../../store/store.ts'
import { RelayProcess } from '../commands/relay-process.ts'
import { activeNodes, belongsToAnother, clusterOf } from '../ownership/enter-store.ts'
import { Lease } from '../ownership/lease.ts'
import { JobTable } from './job-table.ts'
import { OwnJobs } from './own-jobs.ts'
import { PushJobs } from './push-jobs.ts'

const POLL_MS = 200

interface Visit {
  readonly jobs: PushJobs
  readonly own: OwnJobs
  readonly end: () => Promise<void>
}

export class FirstPushJobs {
  readonly #node: string
  readonly #log: Logger
  #visit: Visit | undefined
  #turns: Promise<unknown> = Promise.resolve()
  #isStopped = false

  constructor(node: string, log: Logger) {
    this.#node = node
    this.#log = log
  }

  /** `load`: gives the configuration of the release that is pushed. */
  use<T>(load: () => Promise<Config>, work: (jobs: PushJobs) => Promise<T>): Promise<T> {
    const done = this.#inTurn(async () => {
      if (this.#isStopped)
        throw new AriesError('ARIES_E_NODE_UNREACHABLE', `node ${this.#node} is starting`)
      this.#visit ??= await this.#begin(await load())
      return work(this.#visit.jobs)
    })
    void this.#leaveIfIdle()
    return done
  }

  /** Ends a running job, because the node is about to register by itself. */
  stop(): Promise<void> {
    this.#isStopped = true
    return this.#leaveIfIdle()
  }

  #leaveIfIdle(): Promise<void> {
    return this.#inTurn(async () => {
      const visit = this.#visit
      if (!visit || (visit.own.ids.length > 0 && !this.#isStopped)) return
      this.#visit = undefined
      await visit.end()
    }).catch((error: unknown) =>
      this.#log.debug({ err: toAriesError(error) }, 'could not leave the store'),
    )
  }

  async #begin(config: Config): Promise<Visit> {
    const [node, log, world] = [this.#node, this.#log, realWorld]
    const store = await openStore({ log }, config.store)
    const relay = new RelayProcess({ log, world })
    const ignore = (): void => undefined
    const fence = (): void => own.fence()
    const lease = new Lease(
      { store, log, world },
      { node, leaseMs: config.host.leaseMs },
      {
        onLeaseExtended: (leftMs) => relay.extendLease(leftMs),
        onLeasePaused: fence,
        onLeaseLost: fence,
        onNodeReplaced: fence,
        onLeaseGranted: ignore,
        onLeaseResumed: ignore,
        onLeaseRevoked: ignore,
      },
    )
    const init = { node, incarnation: () => lease.incarnation }
    const table = new JobTable({ store }, { ...init, queueMax: config.jobs.queueMax })
    const own: OwnJobs = new OwnJobs(
      { table, relay, log, world },
      { node, limits: config.jobs },
      { jobEnded: () => void this.#leaveIfIdle(), jobStarted: ignore },
    )
    const end = async (): Promise<void> => {
      await own.stop()
      await relay.close()
      await lease.stop()
      await store.close()
    }
    try {
      await mustBeUnused(store, config)
      await lease.start()
    } catch (error) {
      await end()
      throw error
    }
    return { jobs: new PushJobs({ table, own, clock: world.clock }, init), own, end }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#turns.then(work)
    this.#turns = done.catch(() => undefined)
    return done
  }
}

/** Without gossip, a node cannot tell its peers from the nodes of another cluster, which its lease would displace. */
async function mustBeUnused(store: Store, { map, host }: Config): Promise<void> {
  const { clock } = realWorld
  const owner = clusterOf(await store.notes())
  if (owner !== undefined && owner !== map.cluster)
    throw belongsToAnother(store, map.cluster, owner)
  for (const endMs = clock.nowMs() + host.leaseMs; ; await sleep(clock, POLL_MS)) {
    const isLast = clock.nowMs() > endMs
    const ids = (await activeNodes(store)).map(({ id }) => id).join(', ')
    if (ids === '') return
    if (isLast)
      throw new AriesError(
        'ARIES_E_STORE_OTHER',
        `${store.description} is used by ${ids}, although no node of this cluster has a release; give each cluster its own store`,
      )
  }
}
