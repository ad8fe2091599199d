/**
 * `npm run bench -- demo`: runs autocannon against its own cluster (a front, three nodes, two upstreams,
 * real processes on loopback). First measures the capacity without a rate limit, then the latency
 * at a fixed overall rate, corrected for coordinated omission. At the end the sum of the counters
 * must equal the acknowledged increments: a run that lost or doubled one exits with 1.
 */
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client } from '../test/helpers/load.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { fire, type Hits } from './cannon.ts'
import { countOption, namesOption, secondsOption } from './options.ts'
import { type Cpu, membersOf, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const KEYS = 1_000
const CONNECTIONS = 50

interface Options extends RunOptions {
  readonly case: readonly string[]
  readonly seconds: number
  readonly rate: number
}

/** The CPU time is that of the front and the nodes. */
interface Row extends Hits, Cpu {
  readonly name: string
  readonly mode: 'capacity' | 'latency'
  readonly rate?: number
}

interface Scenario {
  readonly name: string
  readonly method: 'GET' | 'POST'
  readonly path: () => string
}

const SCENARIOS: readonly Scenario[] = [
  { name: '/hello', method: 'GET', path: () => '/hello' },
  {
    name: 'POST /counter/*',
    method: 'POST',
    path: () => `/counter/k${Math.floor(Math.random() * KEYS)}`,
  },
  { name: '/legacy', method: 'GET', path: () => '/legacy/item' },
  { name: '/legacy by http-proxy', method: 'GET', path: () => '/compat/item' },
]

const COLUMNS: readonly Column<Row>[] = [
  { key: 'name', title: 'route' },
  { key: 'mode', title: 'mode' },
  { key: 'perSecond', title: 'req/s', spread: true },
  ...cpuColumns('request'),
  { key: 'p50Ms', title: 'p50 ms', digits: 1 },
  { key: 'p99Ms', title: 'p99 ms', digits: 1, spread: true },
  { key: 'p999Ms', title: 'p99.9 ms', digits: 1 },
  { key: 'errors', title: 'errors' },
]

/**
 * Runs one scenario without a rate limit and at a fixed rate. `acknowledged` counts the 2xx
 * answers.
 */
async function measure(
  scenario: Scenario,
  cluster: TestCluster,
  { rounds, seconds, rate }: Options,
): Promise<{ rows: Row[]; acknowledged: number }> {
  const { name } = scenario
  let acknowledged = 0
  const send = async (amount: number, more = {}): Promise<Hits & Cpu> => {
    const cpuFor = meterCpu(membersOf(cluster))
    const hits = await fire({
      ...scenario,
      url: cluster.url,
      connections: CONNECTIONS,
      amount,
      ...more,
    })
    acknowledged += hits.ok
    return { ...hits, ...cpuFor(amount) }
  }
  progress(`${name}: warming up`)
  const cold = await send(200)
  const warm = await send(Math.max(200, Math.round(cold.perSecond)))
  // The measured speed decides how many requests fill the time.
  const amount = Math.max(500, Math.round(warm.perSecond * seconds))
  progress(`${name}: ${amount} requests without a limit, then ${rate} a second for ${seconds} s`)
  const rows = await inRounds<Row>(rounds, async () => [
    { name, mode: 'capacity', ...(await send(amount)) },
    { name, mode: 'latency', rate, ...(await send(rate * seconds, { overallRate: rate })) },
  ])
  return { rows, acknowledged }
}

/** Reads every counter. The first call creates them. */
async function sumOfCounters(url: string): Promise<number> {
  const client = new Client(url)
  let sum = 0
  for (let key = 0; key < KEYS; key += CONNECTIONS) {
    const keys = Array.from({ length: CONNECTIONS }, (_, i) => key + i)
    const answers = await Promise.all(keys.map((k) => client.send('GET', `/counter/k${k}`)))
    for (const { body } of answers) sum += (JSON.parse(body) as { value: number }).value
  }
  await client.close()
  return sum
}

async function run(options: Options): Promise<Outcome> {
  progress('starting a front, three nodes and two upstreams …')
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    legacy: true,
    spareHosts: true,
  })
  const end = (): void => void cluster.stop().then(() => process.exit(130))
  process.once('SIGINT', end).once('SIGTERM', end)
  try {
    const rows: Row[] = []
    let increments = 0
    progress(`making ${KEYS} counters`)
    await sumOfCounters(cluster.url)
    for (const scenario of SCENARIOS.filter(({ name }) => options.case.includes(name))) {
      const result = await measure(scenario, cluster, options)
      rows.push(...result.rows)
      if (scenario.method === 'POST') increments += result.acknowledged
    }
    progress(`reading ${KEYS} counters`)
    const sum = await sumOfCounters(cluster.url)
    const counted = `${KEYS} counters add up to ${sum}; acknowledged increments: ${increments}`
    const faults = rows.flatMap(({ name, errors }) =>
      errors > 0 ? `${name}: ${errors} requests failed` : [],
    )
    return {
      rows: [...rows, { name: 'counters', sum, acknowledged: increments }],
      paragraphs: [
        `latency: at ${options.rate} requests/s overall, corrected for stalls (autocannon sends each\n` +
          'second its share at once, the first before time: the mean comes out a little higher)',
        formatTable(rows, COLUMNS),
        counted,
      ],
      faults: sum === increments ? faults : [...faults, counted],
    }
  } finally {
    await cluster.stop()
  }
}

await runBenchmark<Options>({
  options: [
    namesOption('--case', SCENARIOS),
    secondsOption(10),
    countOption('--rate <n>', 'requests per second of the latency runs', 500),
  ],
  rounds: 3,
  quick: { rounds: 2, seconds: 2 },
  run,
})
