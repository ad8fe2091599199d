/** `npm run bench -- unequal`: workers with Zipf popularity on three nodes in cgroups of unequal size. */
import { setTimeout as sleep } from 'node:timers/promises'
import { seededRandom } from '../src/base/world.ts'
import type { TestCluster } from '../test/helpers/cluster.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { secondsOption } from './options.ts'
import { faultsOf, type Throughput, throughput, withQuotas } from './quotas/cluster.ts'
import { formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const NODES = [
  { cores: 0.6, mb: 2_048 },
  { cores: 0.3, mb: 1_024 },
  { cores: 0.15, mb: 512 },
]
const POPULARITY = Array.from({ length: 60 }, (_, rank) => Math.round(1_000 / (rank + 1)))
/** Each key as often as it is popular. */
const KEYS = POPULARITY.flatMap((times, key) => Array<number>(times).fill(key))
/** About what a node needs besides the work of its workers. */
const OVERHEAD_CORES = 0.04
/** For so long, a worker stays where it was moved. */
const STAYS_MS = 60_000

interface Options extends RunOptions {
  readonly seconds: number
}

/** Puts each worker, the most popular first, on the node that is then least utilised. */
function bestPlaces(): number[] {
  const works = NODES.map(() => 0)
  return POPULARITY.map((work) => {
    const used = NODES.map(({ cores }, i) => (works[i]! + work) / (cores - OVERHEAD_CORES))
    const node = used.indexOf(Math.min(...used))
    works[node]! += work
    return node
  })
}

function measure(places: readonly number[], stay: boolean, seconds: number): Promise<Throughput> {
  const prepare = async (cluster: TestCluster): Promise<void> => {
    for (const [key, node] of places.entries()) {
      await (await fetch(`${cluster.url}/worker/${key}`)).text()
      await cluster.post(`/api/workers/joins-worker/${key}/move`, { to: `n${node + 1}` })
    }
    const workers = await cluster.get('/api/workers')
    if (workers.some(({ key, node }) => cluster.machineOf(node) !== places[Number(key)]))
      throw new Error('a worker is not on the node that it was moved to')
    if (!stay) await sleep(STAYS_MS)
    cluster.setClasses({ 'joins-worker': { stay } })
  }
  const random = seededRandom(1)
  const path = (): string => `/worker/${KEYS[Math.floor(random.next() * KEYS.length)]}`
  // The smallest node would leave service as sick, which moves its workers despite `stay`.
  const config = { sickMembers: 'warn', classes: { 'joins-worker': { stay: true } } }
  return withQuotas(NODES, { prepare, config }, (cluster) =>
    throughput(cluster, { clients: 24, seconds, path }),
  )
}

async function run({ rounds, seconds }: Options): Promise<Outcome> {
  const even = POPULARITY.map((_, key) => key % NODES.length)
  const rows = await inRounds(rounds, async () => {
    const best = await measure(bestPlaces(), true, seconds)
    return [
      { placement: 'equal numbers, no moves', ...(await measure(even, true, seconds)) },
      { placement: 'equal numbers, then moves', ...(await measure(even, false, seconds)) },
      { placement: 'by known popularity', ...best },
    ].map((row) => ({ ...row, percent: (100 * row.perSecond) / best.perSecond }))
  })
  const table = formatTable(rows, [
    { key: 'placement', title: 'placement' },
    { key: 'perSecond', title: 'requests/s', digits: 1, spread: true },
    { key: 'percent', title: '% of the last' },
  ])
  return { rows, paragraphs: [table], faults: faultsOf(rows) }
}

await runBenchmark<Options>({ options: [secondsOption(30)], rounds: 1, quick: { seconds: 3 }, run })
