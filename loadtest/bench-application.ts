/** `npm run bench -- application`: short requests to the Express application of `loadtest/long-answers`, as one worker. */
import { fileURLToPath } from 'node:url'
import { Option } from 'commander'
import { TestCluster } from '../test/helpers/cluster.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { fire } from './cannon.ts'
import { countOption } from './options.ts'
import { membersOf, meterCpu } from './processes.ts'
import { type Column, formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const CONNECTIONS = 32

interface Options extends RunOptions {
  readonly requests: number
  readonly against?: string
}

interface Row {
  readonly code: string
  readonly perSecond: number
  /** As a multiple of the other checkout in the same round. */
  readonly times?: number
  readonly cpuUs: number
  readonly errors: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'code', title: 'code' },
  { key: 'perSecond', title: 'requests/s', spread: true },
  { key: 'times', title: '× the other', digits: 2, spread: true },
  { key: 'cpuUs', title: 'CPU for a request, µs', spread: true },
  { key: 'errors', title: 'errors' },
]

function start(checkout: string | undefined): Promise<TestCluster> {
  const worker = fileURLToPath(new URL('./long-answers/application.js', import.meta.url))
  return TestCluster.start({
    heuristics: 'all',
    nodes: 1,
    ...(checkout !== undefined && { checkout }),
    config: {
      routes: [{ path: '/application/:key', worker }],
      classes: { application: { isolation: 'process', sleepAfterMs: 0 } },
    },
  })
}

async function measure(code: string, cluster: TestCluster, amount: number): Promise<Row> {
  const cpu = meterCpu(membersOf(cluster))
  const path = (): string => '/application/all'
  const { url } = cluster
  const { perSecond, errors } = await fire({
    url,
    method: 'GET',
    path,
    connections: CONNECTIONS,
    amount,
  })
  return { code, perSecond, cpuUs: cpu(amount).cpuUs, errors }
}

async function run({ rounds, requests, against }: Options): Promise<Outcome> {
  const clusters: TestCluster[] = []
  try {
    for (const checkout of against ? [undefined, against] : [undefined])
      clusters.push(await start(checkout))
    const [own, other] = clusters as [TestCluster, TestCluster?]
    for (const cluster of clusters) await measure('warm-up', cluster, requests)
    const rows = await inRounds(rounds, async () => {
      const row = await measure('this checkout', own, requests)
      if (!other) return [row]
      const before = await measure(against!, other, requests)
      return [{ ...row, times: row.perSecond / before.perSecond }, before]
    })
    const faults = rows.some(({ errors }) => errors > 0) ? ['requests failed'] : []
    return { rows, faults, paragraphs: [formatTable(rows, COLUMNS)] }
  } finally {
    for (const cluster of clusters) await cluster.stop()
  }
}

await runBenchmark<Options>({
  rounds: 5,
  options: [
    countOption('--requests <n>', 'requests in each round', 15_000),
    new Option('--against <folder>', 'a built checkout that takes turns with this one'),
  ],
  quick: { rounds: 1, requests: 1_000 },
  run,
})
