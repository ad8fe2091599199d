import t from 'tap'
import { addressesArea } from '../simulator/addresses-area.ts'

t.test('each address has one holder, whatever happens to the fronts', async (t) => {
  // 34: two fronts hand each other an address that a stranger has. 21: a drain after a conflict.
  // 47: a rival takes an address for a moment, just after its move.
  for (const seed of [1, 2, 3, 4, 5, 6, 21, 34, 47]) {
    const { violations, stats } = addressesArea.runSeed(seed, { quick: false })
    t.same(violations, [], `npm run sim -- --area addresses --seeds 1 --from ${seed}`)
    t.ok(stats['takes']! > 0)
  }
})
