/** Restarts one of two nodes under a steady load, and times the first tasks that it runs. */
import { fileURLToPath } from 'node:url'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client, OpenLoop, quantile } from '../test/helpers/load.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { type Column, formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const PER_SECOND = 200
const FIRST = 100

interface Row {
  readonly warmUp: string
  readonly firstMaxMs: number
  readonly laterMaxMs: number
  readonly laterP50Ms: number
  readonly failed: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'warmUp', title: 'warm-up' },
  { key: 'firstMaxMs', title: `slowest of the first ${FIRST}, ms`, digits: 1, spread: true },
  { key: 'laterMaxMs', title: `of the next ${FIRST}`, digits: 1, spread: true },
  { key: 'laterP50Ms', title: 'their median', digits: 1 },
  { key: 'failed', title: 'failed' },
]

async function measure(warmUp: string): Promise<Row> {
  const cluster = await TestCluster.start({
    heuristics: 'all',
    nodes: 2,
    routes: [{ path: '/greet', task: fileURLToPath(new URL('./first-task.ts', import.meta.url)) }],
    env: (id) => ({ ARIES_WARM_UP: id === 'n2' ? warmUp : 'off' }),
  })
  const client = new Client(cluster.url)
  const times: number[] = []
  let failed = 0
  const load = new OpenLoop(PER_SECOND, async (n) => {
    const response = await client
      .send('POST', `/greet?n=${n}`, '{"name":"a"}')
      .catch(() => undefined)
    if (response?.status !== 200) failed++
    else if (response.node === 'n2') times.push(response.ms)
  })
  try {
    await cluster.terminate('n2')
    load.start()
    await until('the front and n1 are warm', () => load.sent > 2 * PER_SECOND)
    cluster.startNode('n2')
    await until('n2 has run tasks', () => times.length >= 2 * FIRST)
  } finally {
    await load.stop()
    await client.close()
    await cluster.stop()
  }
  const later = times.slice(FIRST, 2 * FIRST)
  const firstMaxMs = Math.max(...times.slice(0, FIRST))
  return {
    warmUp,
    firstMaxMs,
    laterMaxMs: Math.max(...later),
    laterP50Ms: quantile(later, 0.5),
    failed,
  }
}

async function run({ rounds }: RunOptions): Promise<Outcome> {
  const rows = await inRounds(rounds, async () => [await measure('on'), await measure('off')])
  const faults = rows.some(({ failed }) => failed > 0) ? ['requests failed'] : []
  return { rows, faults, paragraphs: [formatTable(rows, COLUMNS)] }
}

await runBenchmark<RunOptions>({ rounds: 5, quick: { rounds: 1 }, run })
