import { harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { createLogger } from '../base/log.ts'
import { activeNodes, clusterOf, give } from '../node/ownership/enter-store.ts'
import { openStore } from '../store/drivers/open.ts'
import type { Store } from '../store/store.ts'
import { loadServedConfig } from './members/releases.ts'
import { type ConfigOptions, configFileOf, mapFileOf } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const JOBS_MAX = 10_000

interface AdoptionReport {
  readonly store: string
  readonly cluster: string
  /** Previous owner. Undefined: the store had none. */
  readonly before: string | undefined
  /** Jobs that are queued in the store, or were running when it was copied. */
  readonly jobs: number
}

/** `aries adopt-store`: after a cluster was renamed, or its store was copied from another cluster. */
export async function adoptStore(
  options: ConfigOptions & { readonly json?: boolean },
): Promise<void> {
  const { store: url, map } = await loadServedConfig(configFileOf(options), mapFileOf(options))
  const log = createLogger({ role: 'node', id: 'adopt-store' }, 'silent')
  const store = await openStore({ log }, url, async () => 'there is nothing to adopt')
  try {
    const adopted = await adopt(store, map.cluster)
    if (options.json) printJson(adopted)
    else print(textOf(adopted))
  } finally {
    await store.close()
  }
}

async function adopt(store: Store, cluster: string): Promise<AdoptionReport> {
  const before = clusterOf(await store.notes())
  if (before !== cluster) {
    const active = (await activeNodes(store)).map(({ id }) => id).join(', ')
    if (active !== '') {
      throw new AriesError(
        'ARIES_E_STORE_OTHER',
        `the nodes ${active} of ${before ? `"${before}"` : 'another cluster'} use ${store.description}: stop them first; leases of killed nodes expire within seconds`,
      )
    }
    if (!(await give(store, cluster, before))) {
      throw new AriesError(
        'ARIES_E_STORE_OTHER',
        `${store.description} was just adopted by another cluster`,
      )
    }
  }
  const jobs = (await store.jobs('live', JOBS_MAX)).length
  return { store: store.description, cluster, before, jobs }
}

function textOf({ store, cluster, before, jobs }: AdoptionReport): string {
  if (before === cluster) return `${store} already belongs to ${cluster}`
  const from = before === undefined ? '' : `, previously to ${harmless(before)}`
  const waiting = jobs === 0 ? '' : `; ${jobs} of its jobs continue when nodes start`
  return `${store} now belongs to ${cluster}${from}${waiting}`
}
