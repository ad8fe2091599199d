/** A cluster whose nodes have CPU quotas and memory limits, and its throughput. */
import { fileURLToPath } from 'node:url'
import { workConcurrently } from '../../src/base/concurrency.ts'
import { Cgroup } from '../../test/helpers/cgroups.ts'
import { type ClusterOptions, TestCluster } from '../../test/helpers/cluster.ts'
import { Client } from '../../test/helpers/load.ts'

/** The CPU time of a request. It is long, so that the front and the clients need little of the machine. */
const WORK_MS = 20
const ROUTES = [
  { path: '/task/:key', task: fileURLToPath(new URL('./compute.ts', import.meta.url)) },
  {
    path: '/worker/:key',
    worker: fileURLToPath(new URL('../balance/joins-worker.ts', import.meta.url)),
  },
]

export interface Throughput {
  readonly perSecond: number
  readonly failed: number
}

/** The quotas begin after `prepare`, because a start under a small one takes minutes. */
export async function withQuotas<T>(
  sizes: readonly { readonly cores: number; readonly mb: number }[],
  { prepare, ...options }: ClusterOptions & { prepare: (cluster: TestCluster) => Promise<unknown> },
  use: (cluster: TestCluster) => Promise<T>,
): Promise<T> {
  const groups = sizes.map((_, i) => new Cgroup(`n${i + 1}`))
  let cluster: TestCluster | undefined
  try {
    for (const [i, { mb }] of sizes.entries()) groups[i]!.limitMemory(mb * 2 ** 20)
    cluster = await TestCluster.start({
      heuristics: 'all',
      ...options,
      nodes: sizes.length,
      routes: ROUTES,
      on: (i) => groups[i]!.on,
    })
    await prepare(cluster)
    for (const [i, { cores }] of sizes.entries()) groups[i]!.limitCores(cores)
    return await use(cluster)
  } finally {
    for (const group of groups) group.limitCores(1)
    await cluster?.stop()
    for (const group of groups) group.remove()
  }
}

/** Each client sends one request after another. The first `seconds` warm up, and as many are measured. */
export async function throughput(
  { url }: TestCluster,
  { clients, seconds, path }: { clients: number; seconds: number; path: () => string },
): Promise<Throughput> {
  const client = new Client(url, clients)
  const fromMs = performance.now() + seconds * 1_000
  const untilMs = fromMs + seconds * 1_000
  let served = 0
  let failed = 0
  const next = (): string | undefined => (performance.now() < untilMs ? path() : undefined)
  await workConcurrently(clients, next, async (one) => {
    const response = await client.send('POST', `${one}?ms=${WORK_MS}`).catch(() => undefined)
    const nowMs = performance.now()
    if (response?.status !== 200) failed++
    else if (nowMs >= fromMs && nowMs < untilMs) served++
  })
  await client.close()
  return { perSecond: served / seconds, failed }
}

export function faultsOf(rows: readonly Throughput[]): string[] {
  return rows.flatMap(({ failed }) => (failed > 0 ? [`${failed} requests failed`] : []))
}
