import t from 'tap'
import type { SeedResult } from '../simulator/area.ts'
import { runSeeds } from '../simulator/seeds.ts'

const SEEDS = 40

async function run(from: number, seeds: number, threads = 2): Promise<Map<number, SeedResult>> {
  const results = new Map<number, SeedResult>()
  const init = { area: 'move', quick: false, from, seeds, threads }
  await runSeeds(init, (seed, result) => {
    results.set(seed, result)
    return true
  })
  return results
}

t.test(`${SEEDS} seeds of moves and failovers keep every invariant`, async (t) => {
  const sums = { moved: 0, faults: 0, closes: 0, alarms: 0, turns: 0 }
  for (const [seed, { violations, stats }] of await run(1, SEEDS)) {
    t.same(violations, [], `npm run sim -- --area move --seeds 1 --from ${seed}`)
    for (const name of Object.keys(sums) as (keyof typeof sums)[]) sums[name] += stats[name] ?? 0
  }
  t.ok(sums.moved > 3 * SEEDS && sums.turns > 30 * SEEDS, 'the workers work and move')
  t.ok(sums.faults > SEEDS && sums.closes > SEEDS / 4, 'the faults happen')
  t.ok(sums.alarms > SEEDS, 'alarms ring')
})

t.test('releases keep every invariant among requests, alarms, moves and crashes', async (t) => {
  let releases = 0
  await runSeeds(
    { area: 'release', quick: false, from: 1, seeds: 9, threads: 1 },
    (seed, { violations, stats }) => {
      t.same(violations, [], `npm run sim -- --area release --seeds 1 --from ${seed}`)
      releases += stats['releases'] ?? 0
      return true
    },
  )
  t.ok(releases > 100, `${releases} workers were released`)
})

t.test(
  'outages of the store keep every invariant, and by themselves close no session',
  async (t) => {
    await runSeeds(
      { area: 'outage', quick: false, from: 1, seeds: 6, threads: 1 },
      (seed, result) =>
        t.same(result.violations, [], `npm run sim -- --area outage --seeds 1 --from ${seed}`),
    )
  },
)

t.test('forced drains keep every invariant', async (t) => {
  let forcedDrains = 0
  await runSeeds(
    { area: 'force', quick: false, from: 1, seeds: 6, threads: 1 },
    (seed, { violations, stats }) => {
      forcedDrains += stats['forcedDrains'] ?? 0
      return t.same(violations, [], `npm run sim -- --area force --seeds 1 --from ${seed}`)
    },
  )
  t.ok(forcedDrains > 0, `${forcedDrains} forced drains were completed`)
})

t.test('nodes that leave because they are sick keep every invariant', async (t) => {
  let left = 0
  await runSeeds(
    { area: 'leave', quick: false, from: 1, seeds: 20, threads: 1 },
    (seed, { violations, stats }) => {
      left += stats['left'] ?? 0
      t.same(violations, [], `npm run sim -- --area leave --seeds 1 --from ${seed}`)
      // Seeds are expensive, and in some of them no node leaves.
      return left < 2
    },
  )
  t.ok(left >= 2, `a node left in ${left} seeds`)
})

for (const [area, what] of [
  ['failed-wake', 'a session outlives a wake that fails for the store'],
  ['unheard-drain', 'a node that is drained by force answers no read with old state'],
  ['resigned-node', 'a node that gives up its lease answers no read with old state'],
  ['late-messages', 'messages that have waited too long are handled once'],
  ['late-move', 'a late move leaves a worker alone that already sleeps at its target'],
] as const) {
  t.test(what, async (t) => {
    await runSeeds({ area, quick: false, from: 1, seeds: 3, threads: 1 }, (_, result) =>
      t.same(result.violations, []),
    )
  })
}

t.test('a run depends only on its seed', async (t) => {
  const [alone, after] = [await run(8, 1), await run(7, 2, 1)]
  t.equal(after.get(8)!.traceHash, alone.get(8)!.traceHash)
  t.not(after.get(7)!.traceHash, alone.get(8)!.traceHash)
})
