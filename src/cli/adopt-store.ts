import { count, harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { formatWorkerId } from '../base/identity.ts'
import { createLogger } from '../base/log.ts'
import type { ClusterMap } from '../config/schema.ts'
import { activeNodes, clusterOf, give } from '../node/ownership/enter-store.ts'
import { openStore } from '../store/drivers/open.ts'
import type { Store } from '../store/store.ts'
import { loadServedConfig } from './members/releases.ts'
import { dropPendingWork, workersWithAlarms } from './pending-work.ts'
import { type ConfigOptions, configFileOf, mapFileOf } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const JOBS_MAX = 10_000

/** What becomes of the alarms and jobs in the store. */
type Pending = 'run' | 'drop'

interface AdoptionReport {
  readonly store: string
  readonly cluster: string
  /** Previous owner. Undefined: the store had none. */
  readonly before: string | undefined
  /** Jobs that are queued in the store, or were running when it was copied. */
  readonly jobs: number
  /** With `--pending drop`: the workers that have lost their alarms, and the ended jobs. */
  readonly dropped: { readonly workers: number; readonly jobs: number } | undefined
}

/** `aries adopt-store`: after a cluster was renamed, or its store was copied from another cluster. */
export async function adoptStore(
  options: ConfigOptions & { readonly json?: boolean; readonly pending?: Pending },
): Promise<void> {
  const { store: url, map } = await loadServedConfig(configFileOf(options), mapFileOf(options))
  const log = createLogger({ role: 'node', id: 'adopt-store' }, 'silent')
  const store = await openStore({ log }, url, async () => 'there is nothing to adopt')
  try {
    const adopted = await adopt(store, map, options.pending)
    if (options.json) printJson(adopted)
    else print(textOf(adopted))
  } finally {
    await store.close()
  }
}

async function adopt(
  store: Store,
  { cluster, nodes }: ClusterMap,
  pending: Pending | undefined,
): Promise<AdoptionReport> {
  const before = clusterOf(await store.notes())
  let dropped: AdoptionReport['dropped']
  if (before !== cluster || pending === 'drop') {
    const active = (await activeNodes(store)).map(({ id }) => id).join(', ')
    if (active !== '') {
      throw new AriesError(
        'ARIES_E_STORE_OTHER',
        `the nodes ${active} of ${before ? `"${before}"` : 'another cluster'} use ${store.description}: stop them first; leases of killed nodes expire within seconds`,
      )
    }
    if (pending === undefined) await refusePendingWork(store)
    // Before the adoption, so that no node can start with what an interrupted command has left.
    if (pending === 'drop') dropped = await dropPendingWork(store, nodes[0]?.id ?? 'adopt-store')
    if (!(await give(store, cluster, before))) {
      throw new AriesError(
        'ARIES_E_STORE_OTHER',
        `${store.description} was just adopted by another cluster`,
      )
    }
  }
  const jobs = (await store.jobs('live', JOBS_MAX)).length
  return { store: store.description, cluster, before, jobs, dropped }
}

/** A copy must not repeat the work of its original, and a renamed cluster must not lose its own. */
async function refusePendingWork(store: Store): Promise<void> {
  const { value: worker } = await workersWithAlarms(store).next()
  const [job] = await store.jobs('live', 1)
  const work = [
    worker && `alarms (the next is of ${harmless(formatWorkerId(worker))})`,
    job && `unfinished jobs (the oldest is ${job.id})`,
  ].filter(Boolean)
  if (work.length === 0) return
  throw new AriesError(
    'ARIES_E_USAGE',
    `nothing was changed, because ${store.description} has ${work.join(' and ')}. In a copy, they would repeat what the original does, such as sending emails. For a copy, add \`--pending drop\`, which deletes them; for a cluster that was renamed or replaces the original, add \`--pending run\``,
  )
}

function textOf({ store, cluster, before, jobs, dropped }: AdoptionReport): string {
  const gone = dropped
    ? `; dropped ${count(dropped.jobs, 'job')}, and the alarms of ${count(dropped.workers, 'worker')}`
    : ''
  if (before === cluster) return `${store} already belongs to ${cluster}${gone}`
  const from = before === undefined ? '' : `, previously to ${harmless(before)}`
  const waiting = jobs === 0 ? '' : `; ${jobs} of its jobs continue when nodes start`
  return `${store} now belongs to ${cluster}${from}${waiting}${gone}`
}
