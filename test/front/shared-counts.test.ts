import t from 'tap'
import { SharedCounts } from '../../src/front/balance/shared-counts.ts'

t.test('a restarted shard takes back the requests of the one that crashed', async (t) => {
  const buffer = SharedCounts.buffer(2)
  const [first, second] = [new SharedCounts(buffer, 0), new SharedCounts(buffer, 1)]
  const cell = first.cellOf('http://a')
  first.add(cell, 2)
  second.add(second.cellOf('http://a'), 3)
  t.equal(first.totals[cell], 5)
  t.equal(new SharedCounts(buffer, 1).totals[cell], 2)
})

t.test(
  'servers have cells of their own, and new ones find a cell when all are taken',
  async (t) => {
    const counts = new SharedCounts(SharedCounts.buffer(2), 0)
    const cells = Array.from({ length: 50_000 }, (_, i) => counts.cellOf(`http://server-${i}`))
    t.equal(new Set(cells.slice(0, 2_000)).size, 2_000)
    t.equal(counts.cellOf('http://server-49999'), cells.at(-1))
  },
)
