/** Uses each of a million keys once, on two nodes of 512 MB, and shows speed and memory for each tenth of them. */
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { type Shop, withShop } from './memory/shop.ts'
import { countOption, storeOption } from './options.ts'
import { membersOf, memoryOf, meterCpu } from './processes.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const NODES_MB = [512, 512]
const CONCURRENCY = 1_000
const STEPS = 10
const CHECKED = 2_000
const SAMPLE_MS = 250

interface Options extends RunOptions {
  readonly keys: number
  readonly store: 'sqlite' | 'postgres'
}

/** Memory is the highest during the step. */
interface Row {
  readonly keys: string
  readonly perSecond: number
  readonly cpuUs: number
  readonly frontMb: number
  readonly n1Mb: number
  readonly n2Mb: number
  readonly open: number
  readonly failed: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'keys', title: 'keys' },
  { key: 'perSecond', title: 'new keys/s', spread: true },
  { key: 'cpuUs', title: 'CPU µs/key', spread: true },
  { key: 'frontMb', title: 'front MiB', spread: true },
  { key: 'n1Mb', title: 'n1 MiB', spread: true },
  { key: 'n2Mb', title: 'n2 MiB', spread: true },
  { key: 'open', title: 'open workers' },
  { key: 'failed', title: 'failed' },
]

async function step(shop: Shop, from: number, to: number): Promise<Row> {
  const { cluster, groups, failed } = shop
  let peaks = [0, 0, 0]
  const timer = setInterval(() => {
    const now = [memoryOf([cluster.pid('f1')]), ...groups.map((group) => group.memoryBytes)]
    peaks = now.map((bytes, i) => Math.max(bytes / 2 ** 20, peaks[i]!))
  }, SAMPLE_MS)
  const cpu = meterCpu(membersOf(cluster))
  const startedMs = performance.now()
  await shop.fill(from, to, CONCURRENCY)
  const perSecond = (1_000 * (to - from)) / (performance.now() - startedMs)
  clearInterval(timer)
  const [frontMb = 0, n1Mb = 0, n2Mb = 0] = peaks
  const open = await shop.metric('aries_node_workers')
  progress(`${to} keys, ${perSecond.toFixed(0)} a second`)
  const { cpuUs } = cpu(to - from)
  return {
    keys: String(to),
    perSecond,
    cpuUs,
    frontMb,
    n1Mb,
    n2Mb,
    open,
    failed: shop.failed - failed,
  }
}

async function run({ keys, store, rounds }: Options): Promise<Outcome> {
  const faults: string[] = []
  const rows = await inRounds(rounds, () =>
    withShop({ store, nodesMb: NODES_MB }, async (shop) => {
      const steps: Row[] = []
      const end = (i: number): number => Math.round((i * keys) / STEPS)
      for (let i = 0; i < STEPS; i++) steps.push(await step(shop, end(i), end(i + 1)))
      await shop.check(keys, CHECKED)
      if (shop.failed > 0) faults.push(`${shop.failed} requests failed, or found a wrong state`)
      if ((await shop.deaths()) > 0) faults.push('a process ran out of memory')
      return steps
    }),
  )
  const about = `${store}; ${CONCURRENCY} requests at a time, 1 KB for each key; ${CHECKED} keys were read back`
  return { rows, faults, paragraphs: [about, formatTable(rows, COLUMNS)] }
}

await runBenchmark<Options>({
  options: [countOption('--keys <n>', 'how many', 1_000_000), storeOption()],
  rounds: 1,
  quick: { keys: 100_000 },
  help: 'Needs the right to make cgroups.',
  run,
})
