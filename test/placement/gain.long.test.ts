/** What clients gain from moves. Many more situations by `npm run sim -- --area gain`. */
import t from 'tap'
import { compareWithNone, countSteadyMoves, gainArea } from '../simulator/gain/area.ts'
import { reliefMs, threeNodes, withShortJobs } from '../simulator/gain/cases.ts'
import { GainRun } from '../simulator/gain/run.ts'
import type { Situation } from '../simulator/gain/situation.ts'

const MACHINE = { cores: 2, isQuota: false }

function runOf(situation: Situation, untilMs: number): GainRun {
  const run = new GainRun(situation, { seed: 1, doesMove: true })
  run.until(untilMs)
  return run
}

t.test('in drawn situations, clients fare no worse than without moves', async (t) => {
  for (const seed of [1, 2, 3, 16, 31, 61]) {
    t.strictSame(gainArea.runSeed(seed, { quick: true }).violations, [], `seed ${seed}`)
  }
  const hash = (): string => gainArea.runSeed(61, { quick: true }).traceHash
  t.equal(hash(), hash(), 'a run is a function of its seed')
})

for (const [name, situation] of Object.entries({
  'short jobs fill its machines': withShortJobs(MACHINE, 0.3),
  'short jobs fill its quotas': withShortJobs({ cores: 0.3, isQuota: true }, 0.1),
})) {
  t.test(`a steady cluster rests, although ${name}`, async (t) => {
    const moves = countSteadyMoves(runOf(situation, 30_000))
    t.ok(moves <= situation.workers / 10, `${moves} moves in ten minutes`)
  })
}

t.test('a front draws no workers to the node on its machine', async (t) => {
  const talkative = { workers: 30, perSecond: 1_800, cpuMs: 0.3, isFrontOnFirst: true }
  const { moves } = runOf({ ...threeNodes(MACHINE, 0), ...talkative }, 40_000).cluster
  t.ok(moves.length <= 3, `${moves.length} moves`)
})

t.test('a node that its workers fill is relieved within 10 s', async (t) => {
  for (const load of [0.1, 0.3]) {
    const ms = Math.max(...[1, 2, 3].map((seed) => reliefMs(load, seed)))
    t.ok(ms <= 10_000, `${ms} ms, from a load of ${load}`)
  }
})

t.test('light workers leave a quota that others fill, and return afterwards', async (t) => {
  const job = { threads: 3, firstMs: 40_000, lastsMs: 60_000, everyMs: 1e9 }
  const situation = threeNodes({ cores: 0.3, isQuota: true }, 0.1, (i) => (i === 0 ? { job } : {}))
  const run = runOf(situation, 50_000)
  const { workers } = run.cluster.nodes[0]!
  t.ok(workers.size < 18, `${workers.size} are left after 10 s`)
  run.until(100_000)
  t.ok(workers.size <= 6, `${workers.size} are left in the end`)
  run.until(200_000)
  t.ok(workers.size >= 12, `${workers.size} are back`)
})

t.test(
  'a node that waits for a slow service gets only the worker that tests its doubt',
  async (t) => {
    const slowService = { fromMs: 20_000, ms: 400 }
    const situation = threeNodes(MACHINE, 0.6, (i) => (i === 0 ? { slowService } : {}))
    const { run } = compareWithNone({ ...situation, doClientsWait: true }, 1)
    const moves = run.cluster.moves.filter(
      ({ to, atMs }) => to === 'n1' && atMs > slowService.fromMs,
    )
    t.ok(moves.length <= 1, `${moves.length} moves`)
  },
)

t.test('the clients of unequal nodes gain', async (t) => {
  const situation = threeNodes(MACHINE, 0.5, (i) => ({ speed: [0.5, 1, 1.5][i]! }))
  const { throughput, p99 } = compareWithNone({ ...situation, doClientsWait: true }, 1)
  t.ok(throughput > 1.02 && p99 < 0.8, `${throughput} times the throughput, ${p99} times the p99`)
})
