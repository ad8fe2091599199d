import t from 'tap'
import { randomInt, seededRandom } from '../../src/base/world.ts'
import { StreamList } from '../../src/wire/stream-list.ts'

t.test('has the same streams as a Map, while they open and close at random', async (t) => {
  const random = seededRandom(1)
  const list = new StreamList<{ id: number }>()
  const open = new Map<number, { id: number }>()
  const wrong: number[] = []
  let last = 0
  for (let step = 0; step < 20_000; step++) {
    // The list grows and shrinks by turns.
    if (random.next() < (step % 2_000 < 500 ? 0.7 : 0.05)) {
      const stream = { id: ++last }
      list.add(stream)
      open.set(last, stream)
    } else {
      const id = last + 1 - randomInt(random, 400)
      if (list.get(id) !== open.get(id)) wrong.push(step)
      if (list.delete(open.get(id) ?? { id }) !== open.delete(id)) wrong.push(step)
    }
    if (list.size !== open.size) wrong.push(step)
  }
  t.same(wrong, [])
  t.same(list.all(), [...open.values()])
})
