/**
 * `npm run bench -- reload`: changes a front under load. Reloads its configuration, then replaces its
 * process. The load is a steady open loop of requests over kept connections, and of connections for
 * a single request each. WebSockets stay open meanwhile. Exits with 1 if a connection was refused,
 * a request failed or was reset, or a WebSocket did not survive the reloads.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../test/helpers/cluster.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption } from './options.ts'
import { type Cpu, meterCpu } from './processes.ts'
import { reload, replace } from './reload/change.ts'
import { Load } from './reload/load.ts'
import type { Tally } from './reload/raw-client.ts'
import { StandingSockets, startEcho } from './reload/sockets.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

interface Options extends RunOptions {
  readonly reloads: number
  readonly replacements: number
  readonly requests: number
  readonly connections: number
  readonly sockets: number
}

/** Pause between two changes, so that requests also run without one. */
const PAUSE_MS = 100

/** The CPU time is that of the front's processes under load, and stands in the first row of a phase. */
interface Row extends Omit<Tally, 'examples'>, Partial<Cpu> {
  readonly phase: string
  readonly over: string
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'phase', title: 'change' },
  { key: 'over', title: 'connections' },
  { key: 'ok', title: 'answered', spread: true },
  { key: 'refused', title: 'refused' },
  { key: 'reset', title: 'reset' },
  { key: 'failed', title: 'failed' },
  ...cpuColumns('change'),
]

interface Findings {
  readonly lines: string[]
  readonly faults: string[]
}

async function run(options: Options): Promise<Outcome> {
  const found: Findings = { lines: [], faults: [] }
  const rows = await inRounds(options.rounds, () => measureRound(options, found))
  const about = `${options.requests} requests/s over kept connections, ${options.connections} new connections/s`
  const paragraphs = [about, formatTable(rows, COLUMNS), found.lines.join('\n')]
  return { rows, paragraphs, faults: found.faults }
}

async function measureRound(init: Options, found: Findings): Promise<Row[]> {
  const echo = await startEcho()
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    spareHosts: true,
    nodes: 1,
    legacy: true,
    config: { front: { handoverTimeoutMs: 10_000, handoverSpreadMs: 2_000 } },
    routes: [{ path: '/echo', upstreams: [echo.url] }],
  })
  try {
    return await measure(init, cluster, found)
  } finally {
    await cluster.stop()
    await echo.close()
  }
}

async function measure(init: Options, cluster: TestCluster, found: Findings): Promise<Row[]> {
  const port = Number(new URL(cluster.url).port)
  const load = { port, requestsPerSecond: init.requests, connectionsPerSecond: init.connections }
  const paths = ['/legacy/a', '/legacy/b', '/legacy/c', '/hello']
  const urls = Array.from(
    { length: init.sockets },
    (_, i) => cluster.url.replace('http', 'ws') + (i % 2 === 0 ? '/echo' : '/room/bench'),
  )
  const rows: Row[] = []
  const repeat = async (phase: string, count: number, change: (n: number) => Promise<unknown>) => {
    const cpuFor = meterCpu([cluster.pid('f1')])
    const began = new Load({ ...load, paths })
    for (let n = 1; n <= count; n++) {
      progress(`${phase} ${n} of ${count}`)
      await change(n)
      await sleep(PAUSE_MS)
    }
    await began.stop()
    for (const [over, { examples, ...tally }, cpu] of [
      ['kept', began.kept, cpuFor(count)],
      ['new', began.fresh, {}],
    ] as const) {
      rows.push({ phase: `${count} ${phase}`, over, ...tally, ...cpu })
      const lost = tally.refused + tally.reset + tally.failed
      if (lost > 0) found.faults.push(`${phase}: ${lost} requests were lost`, ...examples)
    }
  }

  const sockets = await StandingSockets.open(urls)
  await repeat('reloads', init.reloads, (n) => reload(cluster, n))
  const stood = await sockets.answering()
  await repeat('replacements', init.replacements, () => replace(cluster))
  await sleep(2_500)
  const told = sockets.codes.filter((code) => code === 1012).length
  sockets.close()
  found.lines.push(
    `WebSockets: ${stood} of ${urls.length} answered after the reloads; ${told} of those to workers were closed with 1012 after the replacements`,
  )
  if (stood < urls.length) found.faults.push(`reloads ended ${urls.length - stood} WebSockets`)
  return rows
}

await runBenchmark<Options>({
  options: [
    countOption('--reloads <n>', 'reloads of the configuration', 100),
    countOption('--replacements <n>', 'replacements of the process', 20),
    countOption('--requests <n>', 'requests per second over kept connections', 5_000),
    countOption('--connections <n>', 'new connections per second', 200),
    countOption('--sockets <n>', 'WebSockets, half to a worker and half to a server', 200),
  ],
  rounds: 3,
  quick: {
    rounds: 2,
    reloads: 10,
    replacements: 3,
    requests: 1_000,
    connections: 100,
    sockets: 20,
  },
  run,
})
