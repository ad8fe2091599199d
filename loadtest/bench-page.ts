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
const PASSWORD = 'look: but only look'

interface Options extends RunOptions {
  readonly workers: number
  readonly seconds: number
  readonly historySeconds: number
}

/** In percent of a core. */
interface Row {
  readonly member: string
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
  { key: 'othersCost', title: '% at each other member', digits: 1, spread: true },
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

async function measure(cluster: TestCluster, member: string, seconds: number): Promise<Row> {
  const url = member === 'f1' ? `http://${cluster.adminAddress}` : cluster.adminUrl(member)
  const own = cluster.pid(member)
  const others = membersOf(cluster).filter((pid) => pid !== own)
  const used = (): number[] =>
    [[own], others].map((pids) => {
      const { userSeconds, kernelSeconds } = cpuOf(pids)
      return (userSeconds + kernelSeconds) / pids.length
    })
  const percentsOf = async (work: () => Promise<unknown>): Promise<number[]> => {
    const [before, startedMs] = [used(), performance.now()]
    for (let ms = 0; ms < 1_000 * seconds; ms += periodMs)
      await Promise.all([work(), sleep(periodMs)])
    return used().map((now, i) => (100_000 * (now - before[i]!)) / (performance.now() - startedMs))
  }
  progress(`the page of ${member}`)
  const page = await read(url)
  if (page.includes('does not answer:')) throw new Error('the page lacks a member')
  // An open page fetches itself in the same way.
  const periodMs = page.length > REFRESH.largeLength ? REFRESH.largeMs : REFRESH.usualMs
  const [open, othersOpen] = await percentsOf(() => read(url))
  const [closed, othersClosed] = await percentsOf(async () => undefined)
  return {
    member,
    closed: closed!,
    open: open!,
    cost: open! - closed!,
    othersCost: othersOpen! - othersClosed!,
    periodS: periodMs / 1_000,
    pageKb: Buffer.byteLength(page) / 1_000,
  }
}

async function run({ workers, seconds, historySeconds, rounds }: Options): Promise<Outcome> {
  const paths = Array.from({ length: ROUTES }, (_, i) => `/route-${i}`)
  const cluster = await TestCluster.start({
    nodes: 3,
    fronts: 3,
    routes: paths.map((path) => ({ path, respond: { body: 'ok' } })),
    ...(await enterEncrypted()),
    config: {
      encryption: 'preferred',
      admin: { password: PASSWORD },
      classes: { counter: { sleepAfterMs: 0 } },
    },
  })
  let isOver = false
  /** Each route has requests at each front, at a changing rate, so that all charts are full. */
  const keepRoutesBusy = async (front: string): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      await Promise.all([read(front + paths[(i * 7) % ROUTES]), sleep(20 + 30 * Math.random())])
    }
  }
  const load = Promise.all(cluster.urls.map(keepRoutesBusy))
  try {
    const history = sleep(1_000 * historySeconds)
    progress(`opening ${workers} workers`)
    let next = 0
    const openWorkers = async (): Promise<void> => {
      while (next < workers) await read(`${cluster.url}/counter/${next++}`, 'POST')
    }
    await Promise.all(Array.from({ length: CLIENTS }, openWorkers))
    await until('the page has them', async () =>
      (await read(`http://${cluster.adminAddress}`)).includes(`${workers} open`),
    )
    await history
    const rows = await inRounds(rounds, async () => [
      await measure(cluster, 'f1', seconds),
      await measure(cluster, 'n1', seconds),
    ])
    return {
      rows,
      paragraphs: [
        `three fronts and three nodes with encrypted links, ${workers} open workers, ${ROUTES} routes; CPU time of the member's process, in % of a core`,
        formatTable(rows, COLUMNS),
      ],
      faults: rows.flatMap(({ member, cost }) =>
        cost < COST_MAX ? [] : `the page costs ${member} ${cost.toFixed(1)} % of a core`,
      ),
    }
  } finally {
    isOver = true
    await load.finally(() => cluster.stop())
  }
}

await runBenchmark<Options>({
  options: [
    countOption('--workers <n>', 'how many are open', 10_000),
    secondsOption(60),
    countOption(
      '--history-seconds <n>',
      'the traffic before the measurement; the charts hold 900',
      900,
    ),
  ],
  rounds: 1,
  quick: { seconds: 10, historySeconds: 15 },
  help: 'Needs the right to make a network namespace.',
  run,
})
