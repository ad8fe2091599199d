/** Times a deploy, a drain and a failover of one of three nodes, without sleeping workers and with many. */
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { type Shop, withShop } from './memory/shop.ts'
import { countOption, storeOption } from './options.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const NODES_MB = [4_096, 4_096, 4_096]
/** Workers that never sleep. Their class sorts after that of the sleepers. */
const AWAKE = 30
const WAIT_MS = 300_000

interface Options extends RunOptions {
  readonly sleepers: number
  readonly store: 'sqlite' | 'postgres'
}

interface Row {
  readonly sleepers: string
  readonly deployS: number
  readonly drainS: number
  readonly failoverS: number
  readonly failed: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'sleepers', title: 'sleepers' },
  { key: 'deployS', title: 'deploy s', digits: 1, spread: true },
  { key: 'drainS', title: 'drain s', digits: 1, spread: true },
  { key: 'failoverS', title: 'failover s', digits: 1, spread: true },
  { key: 'failed', title: 'failed' },
]

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now()
  await work()
  return (performance.now() - startedMs) / 1_000
}

async function operate({ cluster }: Shop, path: string, params = {}): Promise<void> {
  const { status, body } = await cluster.post(`/api/nodes/${path}`, params)
  const { failure, left } = body as { failure?: unknown; left?: unknown[] }
  if (status !== 200 || failure || left?.length) throw new Error(`${path}: ${JSON.stringify(body)}`)
}

/** Each operation has a node of its own, which still has all its sleepers. */
async function measure(shop: Shop, sleepers: number): Promise<Row> {
  const { cluster } = shop
  for (let i = 0; i < AWAKE; i++) await shop.send('GET', `/document/${i}`)
  progress(`making ${sleepers} sleepers`)
  await shop.fill(0, sleepers, 200)
  const allSleep = async (): Promise<boolean> =>
    (await shop.metric('aries_node_workers', 'state="awake"')) === AWAKE
  await until('all sleep', allSleep, WAIT_MS)
  progress(`the nodes keep ${await shop.metric('aries_node_workers', 'state="asleep"')} of them`)
  const deployS = await secondsOf(() => operate(shop, 'n1/deploy', { generation: 2 }))
  const drainS = await secondsOf(() => operate(shop, 'n2/drain'))
  await operate(shop, 'n2/undrain')
  const failoverS = await secondsOf(async () => {
    await cluster.kill('n3')
    await until(
      'all its workers are dealt with',
      () => cluster.logs(1_000).includes('took over the workers'),
      WAIT_MS,
    )
  })
  await shop.check(sleepers, Math.min(sleepers, 1_000))
  return { sleepers: String(sleepers), deployS, drainS, failoverS, failed: shop.failed }
}

async function run({ sleepers, store, rounds }: Options): Promise<Outcome> {
  const config = {
    log: { level: 'info' },
    classes: { cart: { sleepAfterMs: 1_000 }, document: { sleepAfterMs: 0 } },
  }
  const one = (count: number): Promise<Row> =>
    withShop({ store, nodesMb: NODES_MB, config }, (shop) => measure(shop, count))
  const rows = await inRounds(rounds, async () => [await one(0), await one(sleepers)])
  return {
    rows,
    paragraphs: [
      `${store}; a failover lasts from the kill to the end of the takeover`,
      formatTable(rows, COLUMNS),
    ],
    faults: rows.some(({ failed }) => failed > 0)
      ? ['requests failed, or found a wrong state']
      : [],
  }
}

await runBenchmark<Options>({
  options: [countOption('--sleepers <n>', 'how many', 100_000), storeOption()],
  rounds: 1,
  quick: { sleepers: 10_000 },
  help: 'Needs the right to make cgroups.',
  run,
})
