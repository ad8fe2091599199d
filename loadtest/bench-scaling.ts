/** `npm run bench -- scaling`: the throughput of equal nodes in cgroups, which together need less than two cores. */
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, secondsOption, storeOption } from './options.ts'
import { faultsOf, type Throughput, throughput, withQuotas } from './quotas/cluster.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const NODE = { cores: 0.15, mb: 1_024 }
const KEYS_PER_NODE = 16
const CLIENTS_PER_NODE = 8
const KINDS = ['task', 'worker']

interface Options extends RunOptions {
  readonly nodes: number
  readonly seconds: number
  readonly store: string
}

interface Row extends Throughput {
  readonly kind: string
  readonly nodes: string
}

async function measure(nodes: number, { seconds, store }: Options): Promise<Row[]> {
  let sent = 0
  const load = (kind: string) => ({
    clients: CLIENTS_PER_NODE * nodes,
    seconds,
    path: () => `/${kind}/${sent++ % (KEYS_PER_NODE * nodes)}`,
  })
  const postgres = store === 'postgres' ? await startPostgres() : undefined
  return withQuotas(
    Array.from({ length: nodes }, () => NODE),
    {
      ...(postgres && { store: postgres.url }),
      prepare: (cluster) =>
        Promise.all(KINDS.map((kind) => throughput(cluster, { ...load(kind), seconds: 1 }))),
    },
    async (cluster) => {
      const rows: Row[] = []
      for (const kind of KINDS) {
        const result = await throughput(cluster, load(kind))
        progress(`${kind}s on ${nodes}: ${result.perSecond.toFixed(1)} requests/s`)
        rows.push({ kind, nodes: String(nodes), ...result })
      }
      return rows
    },
  ).finally(() => postgres?.stop())
}

async function run(options: Options): Promise<Outcome> {
  const rows = await inRounds(options.rounds, async () => {
    const all: Row[] = []
    for (let nodes = 1; nodes <= options.nodes; nodes *= 2)
      all.push(...(await measure(nodes, options)))
    return all.map((row, i) => ({
      ...row,
      times: row.perSecond / all[i % KINDS.length]!.perSecond,
    }))
  })
  const table = formatTable(rows, [
    { key: 'kind', title: 'route' },
    { key: 'nodes', title: 'nodes' },
    { key: 'perSecond', title: 'requests/s', digits: 1, spread: true },
    { key: 'times', title: 'times one node', digits: 2 },
  ])
  return { rows, paragraphs: [table], faults: faultsOf(rows) }
}

await runBenchmark<Options>({
  options: [countOption('--nodes <n>', 'most nodes', 8), secondsOption(30), storeOption()],
  rounds: 1,
  quick: { nodes: 2, seconds: 3 },
  run,
})
