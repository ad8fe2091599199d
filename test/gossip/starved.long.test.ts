import t from 'tap'
import { Starvation } from '../simulator/gossip-starvation.ts'

const SEEDS = [1, 2, 3]

t.test('a member that refutes suspicions late gets more time, and only that member', async (t) => {
  for (const seed of SEEDS) {
    const scene = new Starvation({ members: 6, starved: 1, waitMs: 100, seed })
    scene.run(5_000)
    const { suspicions, verdicts } = scene.run(15_000)
    t.ok(suspicions > 10, 'it is late often')
    t.equal(verdicts, 0, `seed ${seed}`)
    t.ok(scene.freeze(6) < 500, 'a frozen member is found as soon as ever')
    t.ok(scene.freeze(1) < 4_000, 'the patience has an end')
  }
})

t.test('members that all lack CPU time accuse few, and still find a frozen one', async (t) => {
  const results = Array.from({ length: 20 }, (_, i) => {
    const slightly = new Starvation({ members: 8, starved: 8, waitMs: 10, seed: i + 1 })
    slightly.run(5_000)
    return slightly.run(15_000)
  })
  const suspicions = results.reduce((sum, one) => sum + one.suspicions, 0) / results.length
  t.ok(suspicions < 2, `${suspicions} suspicions in the mean`)
  for (const seed of SEEDS) {
    t.equal(results[seed - 1]!.verdicts, 0, `seed ${seed}`)
    const badly = new Starvation({ members: 4, starved: 4, waitMs: 50, seed })
    t.equal(badly.run(10_000).verdicts, 0)
    t.ok(badly.freeze(4) < 12_000)
  }
})

t.test('a member that was stopped once is found as soon when it stops again', async (t) => {
  for (const seed of SEEDS) {
    const scene = new Starvation({ members: 6, starved: 0, waitMs: 0, seed })
    const { cluster } = scene.bench
    cluster.pause(scene.bench.member(1))
    t.equal(scene.run(3_000).verdicts, 1)
    cluster.resume(scene.bench.member(1))
    scene.bench.waitUntil(() => scene.bench.agreed())
    t.ok(scene.freeze(1) < 600, `seed ${seed}`)
  }
})
