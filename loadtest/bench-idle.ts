/**
 * `npm run bench -- idle`: the cost of many idle workers, with a front and three nodes as real
 * processes. Measures the time to create the workers with one request each, and their memory and
 * CPU while idle. Then measures, in an open loop, the latency of the first request to sleeping
 * workers and of requests to awake ones. At last opens many WebSockets in rooms that sleep. Exits with 1 when a
 * request or WebSocket failed or a worker lost its state.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client, OpenLoop, quantile } from '../test/helpers/load.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { measureRooms, ROOM_COLUMNS } from './idle-rooms.ts'
import { countOption, secondsOption, storeOption } from './options.ts'
import {
  type Cpu,
  type CpuSeconds,
  cpuBetween,
  cpuOf,
  memoryOf,
  pidsByRole,
  type Role,
} from './processes.ts'
import { type Column, formatTable, progress } from './report.ts'
import { repeat, summariesOf } from './rounds.ts'

/**
 * Together with its name and the map's own bytes, a section of this length makes 200 bytes of
 * state.
 */
const FILLING = 190
/** Requests in flight while the workers are created. */
const MAKING = 64
const SLEEP_AFTER_MS = 5_000
/** Workers that are kept awake for comparison. */
const AWAKE = 100
const PER_SECOND = 100

interface Options extends RunOptions {
  readonly workers: number
  readonly sockets: number
  readonly store: 'sqlite' | 'postgres'
  readonly seconds: number
}

interface ProcessRow {
  readonly processes: Role | 'all'
  readonly emptyMb: number
  readonly awakeMb: number
  readonly asleepMb: number
  /** Memory per worker, in bytes, above that of the empty cluster. */
  readonly awakeBytes: number
  readonly asleepBytes: number
  /** Use of a core while idle, in percent. */
  readonly emptyCpu: number
  readonly asleepCpu: number
  readonly asleepUser: number
  readonly asleepKernel: number
}

interface LatencyRow {
  readonly requests: 'first' | 'awake' | 'asleep'
  readonly count: number
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly maxMs: number
  readonly bad: number
}

const PROCESS_COLUMNS: readonly Column<ProcessRow>[] = [
  { key: 'processes', title: 'processes' },
  { key: 'emptyMb', title: 'empty MB' },
  { key: 'awakeMb', title: 'awake MB' },
  { key: 'asleepMb', title: 'asleep MB' },
  { key: 'awakeBytes', title: 'B/worker awake', spread: true },
  { key: 'asleepBytes', title: 'B/worker asleep', spread: true },
  { key: 'emptyCpu', title: 'CPU % empty', digits: 2 },
  { key: 'asleepCpu', title: 'CPU % asleep', digits: 2, spread: true },
  { key: 'asleepUser', title: 'user', digits: 2 },
  { key: 'asleepKernel', title: 'kernel', digits: 2 },
]

const LATENCY_COLUMNS: readonly Column<LatencyRow>[] = [
  { key: 'requests', title: 'requests' },
  { key: 'count', title: 'count' },
  { key: 'perSecond', title: 'per second', spread: true },
  { key: 'p50Ms', title: 'p50 ms', digits: 2, spread: true },
  { key: 'p99Ms', title: 'p99 ms', digits: 2, spread: true },
  { key: 'maxMs', title: 'max ms', digits: 2 },
  { key: 'bad', title: 'bad' },
]

type Snapshot = ReadonlyMap<ProcessRow['processes'], CpuSeconds & { readonly memory: number }>

/** Latencies and failures of the requests of one kind. */
class Answers {
  readonly ms: number[] = []
  bad = 0
  readonly #client: Client

  constructor(client: Client) {
    this.#client = client
  }

  async send(method: 'GET' | 'POST', worker: number): Promise<void> {
    const path = `/idle/w${worker}${method === 'POST' ? `?bytes=${FILLING}` : ''}`
    try {
      const answer = await this.#client.send(method, path)
      this.ms.push(answer.ms)
      if (answer.status === 200 && answer.body === String(FILLING)) return
      progress(`  ${method} ${path}: ${answer.status} ${answer.body}`)
    } catch (error) {
      progress(`  ${method} ${path}: ${String(error)}`)
    }
    this.bad++
  }

  row(requests: LatencyRow['requests'], seconds: number): LatencyRow {
    const { ms, bad } = this
    return {
      requests,
      count: ms.length,
      perSecond: ms.length / seconds,
      p50Ms: quantile(ms, 0.5),
      p99Ms: quantile(ms, 0.99),
      maxMs: ms.reduce((max, one) => Math.max(max, one), 0),
      bad,
    }
  }
}

async function make(client: Client, workers: number): Promise<LatencyRow> {
  const answers = new Answers(client)
  const startedMs = performance.now()
  let next = 0
  const lane = async (): Promise<void> => {
    while (next < workers) {
      const worker = next++
      if (worker % 10_000 === 0) progress(`  ${worker} of ${workers}`)
      await answers.send('POST', worker)
    }
  }
  await Promise.all(Array.from({ length: MAKING }, lane))
  return answers.row('first', (performance.now() - startedMs) / 1_000)
}

/**
 * Sends one request to each of many random sleeping workers, and requests to some awake ones
 * meanwhile.
 */
async function wake(client: Client, options: Options): Promise<LatencyRow[]> {
  const asleep = new Answers(client)
  const awake = new Answers(client)
  const order = shuffled(options.workers - AWAKE)
  const loops = [
    new OpenLoop(PER_SECOND, (n) => awake.send('GET', n % AWAKE)),
    new OpenLoop(PER_SECOND, (n) => asleep.send('GET', AWAKE + order[n - 1]!)),
  ]
  loops[0]!.start()
  // Wakes each of these workers with one request first.
  await until('they are awake', () => loops[0]!.sent > 2 * AWAKE)
  awake.ms.length = 0
  const most = Math.min(order.length, options.seconds * PER_SECOND)
  loops[1]!.start()
  await until('the workers are waked', () => loops[1]!.sent >= most, options.seconds * 2_000)
  await Promise.all(loops.map((loop) => loop.stop()))
  const seconds = most / PER_SECOND
  return [awake.row('awake', seconds), asleep.row('asleep', seconds)]
}

function shuffled(count: number): number[] {
  const order = Array.from({ length: count }, (_, i) => i)
  for (let i = count - 1; i > 0; i--) {
    const j = Math.floor(Math.random() * (i + 1))
    ;[order[i], order[j]] = [order[j]!, order[i]!]
  }
  return order
}

async function snapshot(cluster: TestCluster): Promise<Snapshot> {
  const pids = pidsByRole(await cluster.get('/api/status'))
  const groups = [...pids, ['all', [...pids.values()].flat()] as const]
  return new Map(groups.map(([name, list]) => [name, { memory: memoryOf(list), ...cpuOf(list) }]))
}

/** CPU of each role over `seconds` without requests, in percent of a core. */
async function quiet(cluster: TestCluster, seconds: number): Promise<Map<string, Cpu>> {
  const before = await snapshot(cluster)
  await sleep(seconds * 1_000)
  const after = await snapshot(cluster)
  const percentUs = (seconds * 1e6) / 100
  return new Map(
    Array.from(after, ([role, cpu]) => [role, cpuBetween(before.get(role)!, cpu, percentUs)]),
  )
}

async function sleepers(cluster: TestCluster): Promise<number> {
  let count = 0
  for (const node of cluster.nodeIds) {
    const text = await (await fetch(`http://127.0.0.1:${cluster.adminPort(node)}/metrics`)).text()
    count += Number(/^aries_node_workers\{.*state="asleep".*\} (\d+)$/m.exec(text)?.[1] ?? 0)
  }
  return count
}

async function measure(cluster: TestCluster, options: Options) {
  const { workers, seconds } = options
  const client = new Client(cluster.url, MAKING)
  try {
    await sleep(2_000)
    progress(`nothing, ${seconds} s`)
    const emptyCpu = await quiet(cluster, seconds)
    const empty = await snapshot(cluster)
    progress(`making ${workers} workers`)
    const first = await make(client, workers)
    const awake = await snapshot(cluster)
    progress('waiting until the workers sleep')
    await until('they sleep', async () => (await sleepers(cluster)) === workers, 120_000)
    await sleep(SLEEP_AFTER_MS)
    progress(`nothing, ${seconds} s`)
    const asleepCpu = await quiet(cluster, seconds)
    const asleep = await snapshot(cluster)
    progress(`waking, ${seconds} s`)
    const waked = await wake(client, options)
    const rows = [...asleep.keys()].map((role) =>
      processRow(role, workers, {
        empty: empty.get(role)!.memory,
        awake: awake.get(role)!.memory,
        asleep: asleep.get(role)!.memory,
        emptyCpu: emptyCpu.get(role)!,
        asleepCpu: asleepCpu.get(role)!,
      }),
    )
    return { processes: rows, latencies: [first, ...waked] }
  } finally {
    await client.close()
  }
}

function processRow(
  processes: ProcessRow['processes'],
  workers: number,
  usage: { empty: number; awake: number; asleep: number; emptyCpu: Cpu; asleepCpu: Cpu },
): ProcessRow {
  const { empty, awake, asleep, emptyCpu, asleepCpu } = usage
  return {
    processes,
    emptyMb: empty / 1e6,
    awakeMb: awake / 1e6,
    asleepMb: asleep / 1e6,
    awakeBytes: (awake - empty) / workers,
    asleepBytes: (asleep - empty) / workers,
    emptyCpu: emptyCpu.cpuUs,
    asleepCpu: asleepCpu.cpuUs,
    asleepUser: asleepCpu.userUs,
    asleepKernel: asleepCpu.kernelUs,
  }
}

async function measureRound(options: Options) {
  const postgres = options.store === 'postgres' ? await startPostgres() : undefined
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    spareHosts: true,
    ...(postgres && { store: postgres.url }),
    routes: [{ path: '/idle/:key', worker: fileURLToPath(new URL('./idle.ts', import.meta.url)) }],
    config: {
      classes: {
        idle: { sleepAfterMs: SLEEP_AFTER_MS },
        room: { sleepAfterMs: SLEEP_AFTER_MS },
      },
      host: { sleepersMax: options.workers },
      front: { connectionsMax: 2 * options.sockets + 1_000 },
    },
  })
  try {
    const workers = await measure(cluster, options)
    const rooms = await measureRooms(cluster, options.sockets, () => sleepers(cluster))
    return { ...workers, rooms }
  } finally {
    await cluster.stop()
    await postgres?.stop()
  }
}

async function run(options: Options): Promise<Outcome> {
  const rounds = await repeat(options.rounds, () => measureRound(options))
  const processes = summariesOf(rounds.flatMap((round) => round.processes))
  const latencies = summariesOf(rounds.flatMap((round) => round.latencies))
  const rooms = summariesOf(rounds.map((round) => round.rooms))
  const bad = [...latencies, ...rooms].reduce((sum, row) => sum + row.bad, 0)
  return {
    rows: [...processes, ...latencies, ...rooms],
    paragraphs: [
      `${options.workers} workers of 200 bytes of state on three nodes, ${options.store}; asleep after ${SLEEP_AFTER_MS} ms`,
      formatTable(processes, PROCESS_COLUMNS),
      formatTable(latencies, LATENCY_COLUMNS),
      formatTable(rooms, ROOM_COLUMNS),
    ],
    faults: bad > 0 ? [`${bad} requests or WebSockets failed, or found a wrong state`] : [],
  }
}

await runBenchmark<Options>({
  options: [
    countOption('--workers <n>', 'how many', 50_000),
    countOption('--sockets <n>', 'silent WebSockets, ten in a room', 8_000),
    secondsOption(30),
    storeOption(),
  ],
  rounds: 2,
  quick: { rounds: 1, workers: 5_000, sockets: 2_000, seconds: 5 },
  run,
})
