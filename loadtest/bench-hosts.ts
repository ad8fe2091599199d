/** How workers scale over the host processes of a node. Most block their thread without computing, which plays a larger machine. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Option } from 'commander'
import { TestCluster } from '../test/helpers/cluster.ts'
import { withCores } from '../test/helpers/platform.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { type Played, Players } from './hosts/players.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const BLOCK_MS = 20
const BLOCK = `block=${BLOCK_MS}`
const THREAD_PER_SECOND = 1_000 / BLOCK_MS
const HASHES = 100_000
const MEASURED_MS = 10_000

interface Options extends RunOptions {
  readonly only: string
}

interface Row {
  readonly load: string
  readonly hosts: number
  readonly perSecond: number
  readonly percent: number
  readonly p99Ms: number
  readonly moves: number
  readonly failed: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'load', title: 'load' },
  { key: 'hosts', title: 'hosts' },
  { key: 'perSecond', title: 'requests/s', spread: true },
  { key: 'percent', title: '% of ideal', spread: true },
  { key: 'p99Ms', title: 'p99 ms', digits: 1, spread: true },
  { key: 'moves', title: 'moves' },
  { key: 'failed', title: 'failed' },
]

interface Case {
  readonly load: string
  readonly processes: number | 'auto'
  /** What each node believes. */
  readonly cores: readonly number[]
  /** The query of each key, and its rate. */
  readonly keys: readonly (readonly [string, number?])[]
  /** From the step in load to the measurement. */
  readonly afterMs: number
  readonly idealPerSecond: () => number | Promise<number>
  readonly counts?: (played: Played) => boolean
}

const times = <T>(length: number, item: T): T[] => Array.from({ length }, () => item)

/** Rates that fall with the rank and fill the threads together. The busiest key takes at most half of one. */
function unequalKeys(threads: number): Case['keys'] {
  const weights = Array.from({ length: 8 * threads }, (_, rank) => 1 / (rank + threads))
  const total = weights.reduce((sum, weight) => sum + weight)
  return weights.map((weight) => [BLOCK, (weight / total) * threads * THREAD_PER_SECOND])
}

/** What so many plain Node processes compute in a second. */
async function plainPerSecond(processes: number): Promise<number> {
  const program = `let n = 0
    for (const end = Date.now() + ${MEASURED_MS}; Date.now() < end; n++) require('crypto').pbkdf2Sync('', '', ${HASHES}, 32, 'sha256')
    process.stdout.write(String(n))`
  const runs = await Promise.all(
    times(processes, program).map((text) => promisify(execFile)(process.execPath, ['-e', text])),
  )
  return (runs.reduce((sum, { stdout }) => sum + Number(stdout), 0) * 1_000) / MEASURED_MS
}

function blocking(threads: number, isAuto: boolean, isEqual: boolean): Case {
  return {
    load: `${isAuto ? 'auto of ' : ''}${threads}, ${isEqual ? 'equal' : 'unequal'} keys`,
    processes: isAuto ? 'auto' : threads,
    cores: [threads],
    keys: isEqual ? times(4 * threads, [BLOCK]) : unequalKeys(threads),
    afterMs: isAuto ? 30_000 : 10_000,
    idealPerSecond: () => threads * THREAD_PER_SECOND,
  }
}

const CASES: readonly Case[] = [
  ...[1, 2, 4, 8, 16].map((threads) => blocking(threads, false, true)),
  ...[4, 16].flatMap((threads) => [blocking(threads, true, true), blocking(threads, true, false)]),
  ...[1, 2].map(
    (processes): Case => ({
      load: `${processes}, computing`,
      processes,
      cores: [processes],
      keys: times(8, [`hash=${HASHES}`]),
      afterMs: 5_000,
      idealPerSecond: () => plainPerSecond(processes),
    }),
  ),
  {
    load: 'auto of 4, beside a full thread',
    processes: 'auto',
    cores: [4],
    keys: [['block=50'], ...times(50, ['', 2] as const)],
    afterMs: 15_000,
    idealPerSecond: () => 100,
    counts: ({ key }) => key !== '0',
  },
  {
    load: 'auto of 8 beside a node of 2',
    processes: 'auto',
    cores: [8, 2],
    keys: times(100, [BLOCK, 3]),
    afterMs: 30_000,
    idealPerSecond: () => 0.8 * 300,
    counts: ({ by }) => by.startsWith('n1 '),
  },
]

async function measure({
  load,
  processes,
  cores,
  keys,
  afterMs,
  idealPerSecond,
  counts = () => true,
}: Case): Promise<Row> {
  progress(load)
  const ideal = await idealPerSecond()
  const cluster = await TestCluster.start({
    heuristics: 'all',
    nodes: cores.length,
    spareHosts: true,
    routes: [{ path: '/game/:key', worker: join(import.meta.dirname, 'hosts/game.ts') }],
    config: { host: { processes }, pool: { threads: 1 }, log: { level: 'info' } },
    env: (id) => (id.startsWith('n') ? withCores(cores[Number(id.slice(1)) - 1]!) : {}),
  })
  const moves = (): number => cluster.logs(1_000_000).split('"msg":"moved"').length
  try {
    await until('the hosts run', async () => {
      const all = (await cluster.get('/api/status')).flatMap((status) => status.processes)
      return (
        processes === 'auto' ||
        all.filter(({ role, port }) => role === 'host' && port > 0).length >= processes
      )
    })
    const players = new Players(cluster.url)
    for (const key of keys.keys()) await players.connect(String(key))
    for (const [key, [query, perSecond]] of keys.entries())
      players.play(String(key), query, perSecond)
    await sleep(afterMs)
    const [movesBefore, fromMs] = [moves(), performance.now()]
    await sleep(MEASURED_MS)
    const played = players.played.filter((one) => one.atMs > fromMs && counts(one))
    const perSecond = (played.length * 1_000) / (performance.now() - fromMs)
    const moved = moves() - movesBefore
    await players.stop()
    const latenciesMs = played.map(({ latencyMs }) => latencyMs).sort((a, b) => a - b)
    return {
      load,
      hosts: new Set(played.map(({ by }) => by)).size,
      perSecond,
      percent: (100 * perSecond) / ideal,
      p99Ms: latenciesMs[Math.floor(0.99 * latenciesMs.length)] ?? Number.NaN,
      moves: moved,
      failed: players.failed,
    }
  } finally {
    await cluster.stop()
  }
}

async function run({ only, rounds }: Options): Promise<Outcome> {
  const rows = await inRounds(rounds, async () => {
    const measured: Row[] = []
    for (const one of CASES) if (new RegExp(only).test(one.load)) measured.push(await measure(one))
    return measured
  })
  return {
    rows,
    paragraphs: [
      'Except for "computing", the workers block their thread without using a core.',
      formatTable(rows, COLUMNS),
    ],
    faults: rows.some(({ failed }) => failed > 0) ? ['requests failed, or WebSockets closed'] : [],
  }
}

await runBenchmark<Options>({
  options: [new Option('--only <pattern>', 'the loads whose name matches').default('')],
  rounds: 1,
  quick: { only: '^[14], equal' },
  help: 'The ideal is what the threads could do, what plain Node processes compute, or the share of the larger node.',
  run,
})
