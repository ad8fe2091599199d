/**
 * `npm run bench -- moves`: the cost of a live move for the moving worker and its neighbours, by size
 * of state. Each size gets a new cluster with a front and two nodes as real processes. An open loop
 * sends requests to the worker, one in twenty of which writes one section. A lighter loop sends
 * requests to eight counters in the same two hosts. Exits with 1 when a request failed or a write
 * was lost or doubled. Workers with databases also fail over, from a standby and from the store.
 * Then host processes and nodes are killed, each of which has a third of 60 workers in use.
 *
 * The two loads and the move requests come from three processes. The answers that wait for a move
 * arrive together, and a process that reads them would delay the neighbours' answers. Move requests
 * go to the node that has the worker, like those of its own balancer.
 */
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Option } from 'commander'
import { request } from 'undici'
import type { MoveReport } from '../src/wire/rpc.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Client, quantile } from '../test/helpers/load.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { besideOption } from './beside.ts'
import { failoverMs } from './moves/failover.ts'
import { type Killed, measureKilled } from './moves/killed.ts'
import { Load } from './moves/load.ts'
import { nowMs, type Span } from './moves/plan.ts'
import { countOption, listOption, wholeNumber } from './options.ts'
import { type Cpu, membersOf, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { repeat, summariesOf } from './rounds.ts'

interface Size {
  readonly state: string
  readonly sections: number
  /** Size of each section. */
  readonly bytes: number
  /** The highest allowed p99 of the stall without the store's part. */
  readonly askedP99Ms?: number
  /** The state is a database, and a write changes one of its rows. */
  readonly isDatabase?: true
}

const SIZES: readonly Size[] = [
  { state: '1 KB', sections: 1, bytes: 1_000 },
  { state: '100 KB', sections: 10, bytes: 10_000 },
  { state: '1 MB', sections: 16, bytes: 65_000, askedP99Ms: 2 },
  { state: '10 MB', sections: 160, bytes: 65_000, askedP99Ms: 10 },
  { state: '100 MB', sections: 1_600, bytes: 65_000, askedP99Ms: 25 },
  { state: 'SQL 1 MB', sections: 16, bytes: 65_000, askedP99Ms: 5, isDatabase: true },
  { state: 'SQL 100 MB', sections: 1_600, bytes: 65_000, askedP99Ms: 5, isDatabase: true },
  { state: 'SQL 1 GB', sections: 14_000, bytes: 65_000, askedP99Ms: 5, isDatabase: true },
]
const WORKER = '/ballast/hot'
const PER_SECOND = 1_000
/** One request in this many writes a section, or a row. */
const WRITE_EVERY = { section: 20, row: 5 }
const NEIGHBOURS = 8
const NEIGHBOURS_PER_SECOND = 400
/** Pause before and after a move, in which the worker only serves requests. */
const PAUSE_MS = 50
/** The longest measured period without a move. */
const QUIET_MS_MAX = 300
/**
 * The fewest requests to the neighbours during moves: with fewer, their 99th percentile has no
 * meaning.
 */
const NEIGHBOUR_REQUESTS_MIN = 3_000
/** Sections written by one request while the state is created. */
const FILL_SECTIONS = 32
/** A standby of 1 GB is copied while the worker serves. */
const STANDBY_MS = 300_000
/** How often this almost idle process sets a timer, to measure delays. */
const WAKE_MS = 1
/** Requests of each load before the first move. */
const WARM_REQUESTS = 3_000

interface Options extends RunOptions {
  readonly moves: number
  readonly sizes?: readonly string[]
  readonly kills?: number
  readonly beside?: string
}

/** The CPU time is that of the cluster for a request, with the moves. */
export interface Row extends Cpu {
  readonly state: string
  readonly moves: number
  readonly stallP50Ms: number
  readonly stallP99Ms: number
  readonly stallMaxMs: number
  /**
   * The part of the stall that the store took, to finish the last commits and to change the owner.
   */
  readonly storeP50Ms: number
  readonly storeP99Ms: number
  /** The stall without the store's part. */
  readonly restP50Ms: number
  readonly restP99Ms: number
  readonly restMaxMs: number
  readonly askedP99Ms?: number
  /** From the move request to its answer. */
  readonly totalP50Ms: number
  readonly bytes: number
  /**
   * Latencies of the neighbours for requests sent in a period from the beginning of a move, and in
   * one of the same length before it. The time of sending counts, because a slow answer would
   * overlap with a move more often.
   */
  readonly beforeP50Ms: number
  readonly beforeP99Ms: number
  readonly duringP50Ms: number
  readonly duringP99Ms: number
  /** How much the moves add to the p99 of the neighbours, in percent. Required: 10. */
  readonly addedPercent: number
  /**
   * How late the machine woke a waiting process during the moves. A stall consists of several
   * processes that wake each other, so its p99 can hardly be lower than this.
   */
  readonly wakeP50Ms: number
  readonly wakeP99Ms: number
  readonly requests: number
  /** Failed requests, and lost or doubled writes. */
  readonly bad: number
}

/** Times from the kill of a node until another one serves its worker. */
interface Failover {
  readonly state: string
  readonly standbyMs: number
  readonly storeMs: number
}

const FAILOVER_COLUMNS: readonly Column<Failover>[] = [
  { key: 'state', title: 'state' },
  { key: 'standbyMs', title: 'with a standby, ms', spread: true },
  { key: 'storeMs', title: 'from the store, ms', spread: true },
]

const KILLED_COLUMNS: readonly Column<Killed>[] = [
  { key: 'killed', title: 'killed' },
  { key: 'kills', title: 'times' },
  { key: 'workers', title: 'workers' },
  { key: 'p50Ms', title: 'served again p50', spread: true },
  { key: 'p99Ms', title: 'p99', spread: true },
  { key: 'askedP99Ms', title: 'asked' },
  { key: 'maxMs', title: 'max' },
  { key: 'bad', title: 'bad' },
]

/** Kills of each kind of process. */
const KILLS = { normal: 10, quick: 2 } as const

const COLUMNS: readonly Column<Row>[] = [
  { key: 'state', title: 'state' },
  { key: 'moves', title: 'moves' },
  { key: 'stallP50Ms', title: 'stall p50', digits: 2, spread: true },
  { key: 'stallP99Ms', title: 'p99', digits: 2 },
  { key: 'stallMaxMs', title: 'max', digits: 2 },
  { key: 'storeP50Ms', title: 'store p50', digits: 2 },
  { key: 'storeP99Ms', title: 'p99', digits: 2 },
  { key: 'restP50Ms', title: 'rest p50', digits: 2 },
  { key: 'restP99Ms', title: 'p99', digits: 2, spread: true },
  { key: 'askedP99Ms', title: 'asked' },
  { key: 'restMaxMs', title: 'max', digits: 2 },
  { key: 'totalP50Ms', title: 'total p50', digits: 0, spread: true },
  { key: 'bytes', title: 'bytes' },
  { key: 'beforeP50Ms', title: 'neighbours p50', digits: 2 },
  { key: 'beforeP99Ms', title: 'p99', digits: 2 },
  { key: 'duringP50Ms', title: 'in a move p50', digits: 2 },
  { key: 'duringP99Ms', title: 'p99', digits: 2 },
  { key: 'addedPercent', title: '+%', spread: true },
  { key: 'wakeP50Ms', title: 'woken late p50', digits: 2 },
  { key: 'wakeP99Ms', title: 'p99', digits: 2 },
  { key: 'requests', title: 'requests' },
  ...cpuColumns('request'),
  { key: 'bad', title: 'bad' },
]

interface Move extends Span {
  readonly report: MoveReport
}

interface Moves {
  readonly done: readonly Move[]
  /** The periods in which the neighbours are measured, with a move and without. */
  readonly moving: readonly Span[]
  readonly quiet: readonly Span[]
}

/** The requests to the moving worker, and their results. */
function hotLoad(url: string, size: Size): Load {
  const bytes = size.isDatabase ? 0 : size.bytes
  const writes = Array.from({ length: size.sections }, (_, i) => writePath(bytes, i, i + 1))
  return new Load({
    url,
    perSecond: PER_SECOND,
    reads: [WORKER],
    writes,
    writeEvery: WRITE_EVERY[size.isDatabase ? 'row' : 'section'],
  })
}

function neighboursLoad(url: string): Load {
  const reads = Array.from({ length: NEIGHBOURS }, (_, i) => neighbour(i))
  return new Load({ url, perSecond: NEIGHBOURS_PER_SECOND, reads, writes: [], writeEvery: 0 })
}

/** Latencies of the requests that were sent in one of the spans. */
function sentIn(all: readonly Span[], spans: readonly Span[]): number[] {
  const isIn = (one: Span): boolean =>
    spans.some(({ sentMs, ms }) => one.sentMs >= sentMs && one.sentMs < sentMs + ms)
  return times(all.filter(isIn))
}

function writePath(bytes: number, from: number, to: number): string {
  return `${WORKER}?from=${from}&to=${to}&bytes=${bytes}`
}

function neighbour(i: number): string {
  return `/counter/neighbour-${i}`
}

/**
 * Sends the request to the node that has the worker. The connection is kept, because opening one
 * would add work during the move.
 */
async function move(cluster: TestCluster, worker: string, from: string, to: string): Promise<Move> {
  const sentMs = nowMs()
  const { statusCode, body } = await request(
    `${cluster.adminUrl(from)}/api/workers${worker}/move`,
    {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ to }),
    },
  )
  const answer = await body.text()
  if (statusCode !== 200) throw new Error(`${worker} to ${to}: ${statusCode} ${answer}`)
  return { sentMs, ms: nowMs() - sentMs, report: JSON.parse(answer) as MoveReport }
}

async function nodeOf(cluster: TestCluster, worker: string): Promise<string> {
  const workers = await cluster.get('/api/workers')
  return workers.find((w) => `/${w.class}/${w.key}` === worker)?.node ?? ''
}

/**
 * Creates the state and the neighbours, half of them on each node. Returns the number of writes.
 */
async function prepare(cluster: TestCluster, client: Client, size: Size) {
  let writes = 0
  for (let from = 0; from < size.sections; from += FILL_SECTIONS, writes++) {
    const to = Math.min(size.sections, from + FILL_SECTIONS)
    const path = writePath(size.bytes, from, to)
    const { status, body } = await client.send('POST', path)
    if (status !== 200) throw new Error(`${path}: ${status} ${body}`)
  }
  for (let i = 0; i < NEIGHBOURS; i++) {
    await client.send('POST', neighbour(i))
    const to = i % 2 === 0 ? 'n1' : 'n2'
    const from = await nodeOf(cluster, neighbour(i))
    if (from !== to) await move(cluster, neighbour(i), from, to)
  }
  return writes
}

function start(size: Size, standby = 0): Promise<TestCluster> {
  const module = size.isDatabase ? './moves/database/ballast.ts' : './ballast.ts'
  const file = fileURLToPath(new URL(module, import.meta.url))
  return TestCluster.start({
    times: 'production',
    heuristics: 'all',
    spareHosts: true,
    nodes: 2,
    routes: [{ path: '/ballast/:key', worker: file }],
    // Only requested moves happen.
    config: { placement: { rebalanceIntervalMs: 3_600_000 }, classes: { ballast: { standby } } },
  })
}

async function failOver(size: Size, standby: 0 | 1): Promise<number> {
  const cluster = await start(size, standby)
  const client = new Client(cluster.url)
  try {
    await prepare(cluster, client, size)
    const isReady = async (): Promise<boolean> => {
      const workers = await cluster.get('/api/workers')
      return workers.some((worker) => worker.standby !== undefined)
    }
    if (standby > 0) await until('the standby is in step', isReady, STANDBY_MS)
    return await failoverMs(cluster, WORKER, await nodeOf(cluster, WORKER))
  } finally {
    await client.close()
    await cluster.stop()
  }
}

async function measure(size: Size, moves: number): Promise<Row> {
  const cluster = await start(size)
  const client = new Client(cluster.url)
  const loads: Load[] = []
  try {
    progress(`${size.state}: creating the state`)
    const filled = await prepare(cluster, client, size)
    progress(`${size.state}: ${PER_SECOND} requests/s, no move`)
    const [hot, others] = [hotLoad(cluster.url, size), neighboursLoad(cluster.url)]
    loads.push(hot, others)
    await until('the load runs', () => Math.min(hot.sent, others.sent) > WARM_REQUESTS)
    progress(`${size.state}: at least ${moves} moves`)
    const wakes = monitorEventLoopDelay({ resolution: WAKE_MS })
    const beganMs = nowMs()
    const cpuFor = meterCpu(membersOf(cluster))
    wakes.enable()
    const { done, moving, quiet } = await moveAround(cluster, moves)
    wakes.disable()
    const cpu = cpuFor(((PER_SECOND + NEIGHBOURS_PER_SECOND) * (nowMs() - beganMs)) / 1_000)
    const [ofHot, ofOthers] = await Promise.all([hot.stop(), others.stop()])
    const bad = [...ofHot.bad, ...ofOthers.bad]
    for (const line of bad.slice(0, 10)) progress(`  ${line}`)
    return {
      state: size.state,
      ...figures(done),
      ...(size.askedP99Ms === undefined ? {} : { askedP99Ms: size.askedP99Ms }),
      ...neighbourFigures(sentIn(ofOthers.spans, quiet), sentIn(ofOthers.spans, moving)),
      wakeP50Ms: lateness(wakes, 50),
      wakeP99Ms: lateness(wakes, 99),
      requests: ofHot.sent + ofOthers.sent,
      ...cpu,
      bad: bad.length + wrongWrites(ofHot.written, filled),
    }
  } finally {
    for (const load of loads) load.kill()
    await client.close()
    await cluster.stop()
  }
}

/**
 * Each move follows a period without one. Both are measured for as long as the previous move took.
 * The length of the current move would distort the result: other activity that slows the move down
 * also makes it longer, and would count against its neighbours.
 */
async function moveAround(cluster: TestCluster, moves: number): Promise<Moves> {
  const done: Move[] = []
  const moving: Span[] = []
  const quiet: Span[] = []
  let node = await nodeOf(cluster, WORKER)
  let ms = PAUSE_MS
  let movingMs = 0
  const wantedMs = (NEIGHBOUR_REQUESTS_MIN / NEIGHBOURS_PER_SECOND) * 1_000
  while (done.length < moves || movingMs < wantedMs) {
    await sleep(PAUSE_MS)
    quiet.push({ sentMs: nowMs(), ms })
    await sleep(ms)
    const one = await move(cluster, WORKER, node, node === 'n1' ? 'n2' : 'n1')
    moving.push({ sentMs: one.sentMs, ms })
    node = one.report.to
    ms = Math.min(QUIET_MS_MAX, one.ms)
    movingMs += one.ms
    done.push(one)
  }
  return { done, moving, quiet }
}

function lateness(wakes: ReturnType<typeof monitorEventLoopDelay>, percentile: number): number {
  return Math.max(0, wakes.percentile(percentile) / 1e6 - WAKE_MS)
}

function times(spans: readonly Span[]): number[] {
  return spans.map(({ ms }) => ms)
}

/**
 * Counts missing and doubled writes. Each acknowledged write has the number after the previous one.
 */
function wrongWrites(written: readonly number[], filled: number): number {
  const sorted = written.toSorted((a, b) => a - b)
  return sorted.filter((n, i) => n !== filled + i + 1).length
}

function figures(done: readonly Move[]) {
  const reports = done.map(({ report }) => report)
  const stalls = reports.map(({ stallMs }) => stallMs)
  const stores = reports.map((report) => report.commitMs)
  const rests = reports.map((report) => report.stallMs - report.commitMs)
  return {
    moves: done.length,
    stallP50Ms: quantile(stalls, 0.5),
    stallP99Ms: quantile(stalls, 0.99),
    stallMaxMs: Math.max(...stalls),
    storeP50Ms: quantile(stores, 0.5),
    storeP99Ms: quantile(stores, 0.99),
    restP50Ms: quantile(rests, 0.5),
    restP99Ms: quantile(rests, 0.99),
    restMaxMs: Math.max(...rests),
    totalP50Ms: quantile(times(done), 0.5),
    bytes: reports.reduce((sum, { bytes }) => sum + bytes, 0) / reports.length,
  }
}

function neighbourFigures(before: readonly number[], during: readonly number[]) {
  const beforeP99Ms = quantile(before, 0.99)
  const duringP99Ms = quantile(during, 0.99)
  return {
    beforeP50Ms: quantile(before, 0.5),
    beforeP99Ms,
    duringP50Ms: quantile(during, 0.5),
    duringP99Ms,
    addedPercent: (duringP99Ms / beforeP99Ms - 1) * 100,
  }
}

async function measureRound(options: Options) {
  const { kills, quick, beside } = options
  const wanted = kills === undefined ? options.sizes : []
  const rows: Row[] = []
  const failovers: Failover[] = []
  for (const size of SIZES) {
    const { state } = size
    if (wanted && !wanted.includes(state)) continue
    rows.push(await measure(size, options.moves))
    if (!size.isDatabase) continue
    progress(`${state}: failovers`)
    const standbyMs = await failOver(size, 1)
    failovers.push({ state, standbyMs, storeMs: await failOver(size, 0) })
  }
  const times = kills ?? (quick ? KILLS.quick : KILLS.normal)
  const killed = options.sizes === undefined ? await measureKilled(times, beside) : []
  return { rows, failovers, killed }
}

async function run(options: Options): Promise<Outcome> {
  const rounds = await repeat(options.rounds, () => measureRound(options))
  const rows = summariesOf(rounds.flatMap((round) => round.rows))
  const failovers = summariesOf(rounds.flatMap((round) => round.failovers))
  const killed = summariesOf(rounds.flatMap((round) => round.killed))
  const titled = (title: string, table: string): string => table && `${title}\n\n${table}`
  const bad = [...rows, ...killed].reduce((sum, row) => sum + row.bad, 0)
  return {
    rows: [...rows, ...failovers, ...killed],
    paragraphs: [
      titled(
        `${PER_SECOND} requests/s on the worker, one in ${WRITE_EVERY.section} writes a section, or one in ${WRITE_EVERY.row} a row (SQL); ${NEIGHBOURS} neighbours get ${NEIGHBOURS_PER_SECOND}/s; times in ms`,
        formatTable(rows, COLUMNS),
      ),
      titled(
        'a node is killed; time until another one serves its worker',
        formatTable(failovers, FAILOVER_COLUMNS),
      ),
      titled(
        'a process is killed; time until its workers are served again, in ms',
        formatTable(killed, KILLED_COLUMNS),
      ),
    ],
    faults: bad > 0 ? [`${bad} requests failed, or writes were lost or doubled`] : [],
  }
}

await runBenchmark<Options>({
  options: [
    countOption('--moves <n>', 'moves for each size of state', 100),
    listOption(
      '--sizes',
      'only moves of these',
      SIZES.map(({ state }) => state),
    ),
    new Option('--kills <n>', 'only kill host processes and nodes, each so often')
      .argParser(wholeNumber)
      .conflicts('sizes'),
    besideOption('also kill those of another checkout'),
  ],
  rounds: 2,
  quick: { rounds: 1, moves: 10 },
  help: `Without --kills, each kind of process is killed ${KILLS.normal} times, or ${KILLS.quick} with --quick.`,
  run,
})
