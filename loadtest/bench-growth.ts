/** Workers on three unequal nodes grow unevenly, until they hold a given part of what the cluster may hold. */
import { setTimeout as sleep } from 'node:timers/promises'
import { heapMbByDefault } from '../src/base/resources.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { type Shop, withShop } from './memory/shop.ts'
import { countOption, secondsOption } from './options.ts'
import { type Column, formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const NODES_MB = [512, 1_024, 1_536]
const WORKERS = 60
/** The workers keep their full size for this long. */
const HOLD_S = 10

interface Options extends RunOptions {
  readonly percent: number
  readonly seconds: number
}

interface Row {
  readonly kind: 'objects' | 'buffers'
  readonly totalMb: number
  readonly moves: number
  readonly deaths: number
  readonly failed: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'kind', title: 'workers hold' },
  { key: 'totalMb', title: 'MiB' },
  { key: 'moves', title: 'moves', spread: true },
  { key: 'deaths', title: 'hosts that died', spread: true },
  { key: 'failed', title: 'failed' },
]

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

/** Objects may fill the heaps, and buffers all memory that is free at the start. */
function capacityMb({ groups }: Shop, kind: Row['kind']): number {
  return sum(
    NODES_MB.map((mb, i) =>
      kind === 'objects' ? heapMbByDefault(mb * 2 ** 20) : mb - groups[i]!.memoryBytes / 2 ** 20,
    ),
  )
}

async function measure(shop: Shop, kind: Row['kind'], { percent, seconds }: Options): Promise<Row> {
  // The smallest node begins with the workers that grow most: the first is seven times the size of the last.
  const weights = Array.from({ length: WORKERS }, (_, i) => 1 / (i + 10))
  for (let i = 0; i < WORKERS; i++) {
    await shop.send('GET', `/document/${i}`)
    const to = shop.cluster.nodeIds[Math.floor((i * NODES_MB.length) / WORKERS)]
    await shop.cluster.post(`/api/workers/document/${i}/move`, { to })
  }
  const moves = (): Promise<number> => shop.metric('aries_node_moves_total', 'result="done"')
  const movesBefore = await moves()
  const totalMb = (capacityMb(shop, kind) * percent) / 100
  const grow = async (weight: number, i: number): Promise<void> => {
    await sleep((1_000 * i) / WORKERS)
    for (let second = 1; second <= seconds + HOLD_S; second++) {
      const mb = (Math.min(1, second / seconds) * totalMb * weight) / sum(weights)
      await Promise.all([sleep(1_000), shop.send('POST', `/document/${i}?${kind}=${mb}`)])
    }
  }
  await Promise.all(weights.map(grow))
  return {
    kind,
    totalMb,
    moves: (await moves()) - movesBefore,
    deaths: await shop.deaths(),
    failed: shop.failed,
  }
}

async function run(options: Options): Promise<Outcome> {
  const faults: string[] = []
  const one = async (kind: Row['kind']): Promise<Row> => {
    const row = await withShop({ store: 'sqlite', nodesMb: NODES_MB }, (shop) =>
      measure(shop, kind, options),
    )
    if (row.deaths + row.failed > 0)
      faults.push(`${kind}: ${row.deaths} hosts died, and ${row.failed} requests failed`)
    return row
  }
  const rows = await inRounds(options.rounds, async () => [
    await one('objects'),
    await one('buffers'),
  ])
  const about = `${WORKERS} workers on nodes of ${NODES_MB.join(', ')} MiB grow to ${options.percent} % in ${options.seconds} s`
  return { rows, faults, paragraphs: [about, formatTable(rows, COLUMNS)] }
}

await runBenchmark<Options>({
  options: [countOption('--percent <n>', 'how full the cluster becomes', 70), secondsOption(80)],
  rounds: 2,
  quick: { rounds: 1 },
  help: 'Needs the right to make cgroups.',
  run,
})
