import t from 'tap'
import { runSeeds } from '../simulator/seeds.ts'

const SEEDS = 100

t.test(`in ${SEEDS} histories, no due time runs twice, and no runs overlap`, async (t) => {
  const seen = new Set<string>()
  const options = { area: 'schedules', quick: false, from: 1, seeds: SEEDS, threads: 1 }
  await runSeeds(options, (seed, { violations, stats }) => {
    t.same(violations, [], `npm run sim -- --area schedules --seeds 1 --from ${seed}`)
    for (const name of Object.keys(stats)) seen.add(name)
    return true
  })
  for (const name of ['lost', 'pushes', 'runs by hand', 'schedules with skips'])
    t.ok(seen.has(name), name)
})
