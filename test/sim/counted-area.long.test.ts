import t from 'tap'
import type { SeedResult } from '../simulator/area.ts'
import { runSeeds } from '../simulator/seeds.ts'

const SEEDS = 60

async function run(from: number, seeds: number): Promise<Map<number, SeedResult>> {
  const results = new Map<number, SeedResult>()
  await runSeeds({ area: 'counted', quick: false, from, seeds, threads: 1 }, (seed, result) => {
    results.set(seed, result)
    return true
  })
  return results
}

const results = await run(1, SEEDS)

t.test(
  `${SEEDS} seeds of pushes, partitions, crashes and outages of the store keep every invariant`,
  async (t) => {
    for (const [seed, { violations }] of results)
      t.same(violations, [], `npm run sim -- --area counted --seeds 1 --from ${seed}`)
    for (const outcome of ['single starts', 'pushes', 'faults']) {
      const count = [...results.values()].filter(({ stats }) => outcome in stats).length
      t.ok(count > 0, `${count} seeds count ${outcome}`)
    }
  },
)

t.test('a run depends only on its seed', async (t) => {
  t.equal((await run(SEEDS - 1, 1)).get(SEEDS - 1)!.traceHash, results.get(SEEDS - 1)!.traceHash)
})
