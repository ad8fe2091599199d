/** The CPU time of the members of three machines, without an open admin page and with one. */
import { setTimeout as sleep } from 'node:timers/promises'
import { REFRESH } from '../src/admin/page-script.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, secondsOption } from './options.ts'
import { enterEncrypted } from './own-network.ts'
import { cpuOf, membersOf } from './processes.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const ROUTES = 200
/** The promise, in percent of a core. */
const COST_MAX = 5
const CLIENTS = 32
/** Turns with and without a page alternate, so that a slow phase of the machine affects both. */
const TURN_MS = 4_000
const FULL_CHART = 'in the last 15 minutes</title>'
const FILL_MS = 100_000
const PASSWORD = 'look: but only look'

interface Options extends RunOptions {
  readonly workers: number
  readonly seconds: number
}

/** In percent of a core. */
interface Row {
  readonly member: string
  readonly workers: number
  readonly closed: number
  readonly open: number
  readonly cost: number
  readonly othersCost: number
  readonly pageKb: number
  readonly periodS: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'member', title: 'page of' },
  { key: 'closed', title: '% without', digits: 1, spread: true },
  { key: 'open', title: '% with', digits: 1, spread: true },
  { key: 'cost', title: '% for the page', digits: 1, spread: true },
  { key: 'othersCost', title: '% at another member, at most', digits: 1, spread: true },
  { key: 'pageKb', title: 'page kB' },
  { key: 'periodS', title: 'every s' },
]

async function read(url: string, method = 'GET'): Promise<string> {
  const response = await fetch(url, {
    method,
    headers: { authorization: `Basic ${btoa(`:${PASSWORD}`)}` },
  })
  const text = await response.text()
  if (!response.ok) throw new Error(`${url}: ${response.status} ${text}`)
  return text
}

async function measure(cluster: TestCluster, { seconds, workers }: Options): Promise<Row[]> {
  const pids = membersOf(cluster)
  const used = (): number[] =>
    pids.map((pid) => cpuOf([pid])).map((cpu) => cpu.userSeconds + cpu.kernelSeconds)
  const urls = { f1: `http://${cluster.adminAddress}`, n1: cluster.adminUrl('n1') }
  const page = await read(urls.f1)
  // An open page fetches itself in the same way.
  const periodMs = page.length > REFRESH.largeLength ? REFRESH.largeMs : REFRESH.usualMs
  const turns = [undefined, ...Object.values(urls)].map((url) => ({
    url,
    ms: 0,
    seconds: pids.map(() => 0),
  }))
  for (let ms = 0; ms < 1_000 * seconds; ms += TURN_MS) {
    for (const turn of turns) {
      const [before, startedMs] = [used(), performance.now()]
      for (let i = 0; i < TURN_MS / periodMs; i++) {
        const [text] = await Promise.all([turn.url && read(turn.url), sleep(periodMs)])
        if (text?.includes('does not answer:')) throw new Error('the page lacks a member')
      }
      turn.ms += performance.now() - startedMs
      turn.seconds = used().map((now, i) => turn.seconds[i]! + now - before[i]!)
    }
  }
  const [closed, ...open] = turns.map((turn) => turn.seconds.map((s) => (100_000 * s) / turn.ms))
  return Object.keys(urls).map((member, turn) => {
    const own = pids.indexOf(cluster.pid(member))
    const costs = open[turn]!.map((percent, i) => percent - closed![i]!)
    return {
      member: member === 'f1' ? 'a front' : 'a node',
      workers,
      closed: closed![own]!,
      open: open[turn]![own]!,
      cost: costs[own]!,
      othersCost: Math.max(...costs.toSpliced(own, 1)),
      periodS: periodMs / 1_000,
      pageKb: Buffer.byteLength(page) / 1_000,
    }
  })
}

async function run(options: Options): Promise<Outcome> {
  const { workers, rounds } = options
  const preload = { NODE_OPTIONS: `--import=${import.meta.resolve('./hurry-history.ts')}` }
  const paths = Array.from({ length: ROUTES }, (_, i) => `/route-${i}`)
  const cluster = await TestCluster.start({
    nodes: 3,
    fronts: 3,
    routes: paths.map((path) => ({ path, respond: { body: 'ok' } })),
    ...(await enterEncrypted()),
    env: (id) => (id.startsWith('f') ? preload : {}),
    config: {
      encryption: 'preferred',
      admin: { password: PASSWORD },
      classes: { counter: { sleepAfterMs: 0 } },
    },
  })
  let phase: 'filling' | 'measuring' | 'over' = 'filling'
  /** Each route has requests at each front, in each interval of the charts, and at a changing rate. */
  const keepRoutesBusy = async (front: string): Promise<void> => {
    for (let i = 0; phase !== 'over';) {
      const batch = Array.from({ length: phase === 'filling' ? 7 : 1 }, () => paths[i++ % ROUTES]!)
      await Promise.all([
        ...batch.map((path) => read(front + path)),
        sleep(20 + 30 * Math.random()),
      ])
    }
  }
  const load = Promise.all(cluster.urls.map(keepRoutesBusy))
  try {
    let next = 0
    const openWorkers = async (): Promise<void> => {
      while (next < workers) {
        if (next % 2_000 === 0) progress(`${next} workers after ${process.uptime().toFixed(0)} s`)
        await read(`${cluster.url}/counter/${next++}`, 'POST')
      }
    }
    await Promise.all(Array.from({ length: CLIENTS }, openWorkers))
    progress('filling the charts')
    const isReady = async (): Promise<boolean> => {
      const [page] = await Promise.all([read(`http://${cluster.adminAddress}`), sleep(2_000)])
      return page.includes(`${workers} open`) && page.includes(FULL_CHART)
    }
    await until('the page has all workers, and full charts', isReady, FILL_MS)
    phase = 'measuring'
    // The hurried readings end.
    await sleep(10_000)
    progress('measuring')
    const rows = await inRounds(rounds, () => measure(cluster, options))
    return {
      rows,
      paragraphs: [
        `three fronts and three nodes with encrypted links, ${workers} open workers, ${ROUTES} routes with full charts; CPU time of the member's process, in % of a core`,
        formatTable(rows, COLUMNS),
      ],
      faults: rows.flatMap(({ member, cost }) =>
        cost < COST_MAX ? [] : `the page costs ${member} ${cost.toFixed(1)} % of a core`,
      ),
    }
  } finally {
    phase = 'over'
    await load.finally(() => cluster.stop())
  }
}

await runBenchmark<Options>({
  options: [countOption('--workers <n>', 'how many are open', 10_000), secondsOption(36)],
  rounds: 1,
  quick: { seconds: 8, workers: 1_000 },
  help: 'Needs the right to make a network namespace.',
  run,
})
