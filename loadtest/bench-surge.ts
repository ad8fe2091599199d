/** `npm run bench -- surge`: autocannon sends a surge to the task `/primes` of the demo, with its latency target and without. */
import { join } from 'node:path'
import autocannon from 'autocannon'
import { TestCluster } from '../test/helpers/cluster.ts'
import { type RunOptions, runBenchmark } from './benchmark.ts'
import { secondsOption } from './options.ts'
import { TARGET_MS } from './overload/work.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const TASK = join(import.meta.dirname, '../workers/primes.ts')
const ROUTES = [
  { path: '/with-target', task: TASK, latencyTargetMs: TARGET_MS },
  { path: '/without-target', task: TASK },
]
/** Multiples of the capacity. */
const PHASES = { before: 0.3, surge: 4, afterwards: 0.3 }

/** Each client sends a request every second. Returns the responses for each second. */
async function offer(url: string, perSecond: number, seconds: number) {
  const row = { clients: Math.ceil(perSecond), inTime: 0, refusals: 0, late: 0 }
  const { errors } = await autocannon({
    url,
    connections: row.clients,
    connectionRate: 1,
    timeout: 2,
    duration: seconds,
    setupClient: (client) =>
      void client.on('response', (status, _bytes, ms) => {
        row[status !== 200 ? 'refusals' : ms <= TARGET_MS ? 'inTime' : 'late'] += 1 / seconds
      }),
  })
  return { ...row, late: row.late + errors / seconds }
}

await runBenchmark<RunOptions & { readonly seconds: number }>({
  options: [secondsOption(10)],
  rounds: 1,
  quick: { seconds: 4 },
  async run({ rounds, seconds }) {
    progress('starting a front and three nodes …')
    const cluster = await TestCluster.start({ heuristics: 'all', routes: ROUTES })
    try {
      const urlOf = (path: string): string => `${cluster.url}${path}?limit=10000000`
      progress('measuring the capacity')
      const saturate = () => autocannon({ url: urlOf('/primes'), connections: 24, duration: 3 })
      await saturate()
      const capacity = (await saturate())['2xx'] / 3
      const rows = await inRounds(rounds, async () => {
        const own = []
        for (const { path } of ROUTES) {
          for (const [phase, load] of Object.entries(PHASES)) {
            progress(`${path}: ${phase}`)
            own.push({ path, phase, ...(await offer(urlOf(path), load * capacity, seconds)) })
          }
        }
        return own
      })
      const table = formatTable(rows, [
        { key: 'path', title: 'route' },
        { key: 'phase', title: 'phase' },
        { key: 'clients', title: 'clients' },
        { key: 'inTime', title: 'in time/s', spread: true },
        { key: 'refusals', title: 'refused/s' },
        { key: 'late', title: 'late/s' },
      ])
      return {
        rows,
        paragraphs: [`capacity: ${capacity.toFixed(0)} requests a second`, table],
        faults: [],
      }
    } finally {
      await cluster.stop()
    }
  },
})
