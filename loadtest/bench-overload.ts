/** `npm run bench -- overload`: responses in time against the offered load, with a latency target and without. */
import { type RunOptions, runBenchmark } from './benchmark.ts'
import { isCommand } from './front/pinned.ts'
import { countOption, listOption } from './options.ts'
import { besideHaproxy } from './overload/beside-haproxy.ts'
import { LOADS, type SweepRow, sweep } from './overload/sweep.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

interface Options extends RunOptions {
  readonly only?: readonly string[]
  readonly target?: readonly SweepRow['target'][]
  readonly fronts: number
  readonly shards: number
}

const CASES = [...LOADS, 'haproxy']
const TARGETS = ['with', 'without'] as const

await runBenchmark<Options>({
  options: [
    listOption(
      '--only',
      'only these multiples of the capacity, or the surge beside HAProxy',
      CASES,
    ),
    listOption('--target', 'only with a latency target, or only without', TARGETS),
    countOption('--fronts <n>', 'fronts that share the clients', 1),
    countOption('--shards <n>', 'shards of each front', 2),
  ],
  rounds: 1,
  quick: { only: ['2'] },
  async run({ rounds, only = CASES, target: targets = TARGETS, fronts, shards }) {
    const swept = await inRounds(rounds, async (round) => {
      const rows: SweepRow[] = []
      for (const load of LOADS.filter((each) => only.includes(each))) {
        for (const target of targets) {
          progress(`${load} times the capacity, ${target} a target`)
          rows.push(...(await sweep({ load, target }, fronts, shards, round)))
        }
      }
      return rows
    })
    const isBeside = only.includes('haproxy') && isCommand('haproxy')
    if (only.includes('haproxy')) {
      progress(isBeside ? 'beside HAProxy' : 'continuing without HAProxy: apt-get install haproxy')
    }
    const beside = isBeside
      ? await inRounds(rounds, (round) => besideHaproxy(shards, round + 1))
      : []
    const paragraphs = [
      formatTable(swept, [
        { key: 'kind', title: 'route' },
        { key: 'load', title: 'load' },
        { key: 'target', title: 'target' },
        { key: 'capacity', title: 'capacity/s', digits: 1 },
        { key: 'inTime', title: 'in time, % of capacity', spread: true },
        { key: 'afterwards', title: 'afterwards, %', spread: true },
        { key: 'refusals', title: 'refused' },
        { key: 'refusalMs', title: 'after ms', digits: 1 },
      ]),
      formatTable(beside, [
        { key: 'contender', title: '8 upstreams at 145 %' },
        { key: 'requests', title: 'requests' },
        { key: 'missed', title: 'failed', spread: true },
        { key: 'timesHaproxy', title: '× HAProxy', digits: 2, spread: true },
      ]),
    ]
    return { rows: [...swept, ...beside], paragraphs, faults: [] }
  },
})
