import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { RetryBudget } from '../../src/front/balance/retry-budget.ts'
import { RequestQueue, WaitQueues } from '../../src/front/balance/wait-queues.ts'
import type { Target } from '../../src/front/plan/target.ts'
import { Shedder } from '../../src/front/routes/shedder.ts'
import { Hedging } from '../../src/route/options/hedge.ts'
import { RateTable } from '../../src/route/rate-table.ts'

/** Of `count` requests, one every `everyMs`, each wanting to be sent again: how many are. */
function retried(budget: RetryBudget, count: number, everyMs: number): number {
  let sum = 0
  for (let i = 0; i < count; i++) {
    budget.deposit(i * everyMs, 1)
    if (budget.withdraw(i * everyMs)) sum++
  }
  return sum
}

t.test('a fifth of many requests, and ten a second', async (t) => {
  const budget = new RetryBudget({ retryRatio: 0.2, retriesPerSecond: 10 }, 0)
  const sent = retried(budget, 100_000, 1)
  t.ok(sent >= 20_000 && sent <= 21_200, `${sent} of 100000 in 100 s`)
})

t.test('allows all retries when there are few requests', async (t) => {
  const budget = new RetryBudget({ retryRatio: 0.2, retriesPerSecond: 10 }, 0)
  t.equal(retried(budget, 500, 200), 500)
})

t.test('forgets unused budget', async (t) => {
  const budget = new RetryBudget({ retryRatio: 0.5, retriesPerSecond: 0 }, 0)
  for (let i = 0; i < 1_000; i++) budget.deposit(i, 1)
  t.ok(budget.withdraw(1_000))
  t.notOk(budget.withdraw(120_000))
})

t.test('hedges requests that are slower than most', async (t) => {
  const hedging = new Hedging({ count() {} }, { quantile: 0.95 })
  t.equal(hedging.delayMs, Number.POSITIVE_INFINITY)
  for (let i = 0; i < 2_000; i++) hedging.answered((i * 7) % 100, false)
  t.ok(hedging.delayMs > 85 && hedging.delayMs < 105, `${hedging.delayMs}`)
  for (let i = 0; i < 3_000; i++) hedging.answered(((i * 7) % 100) / 10, false)
  t.ok(hedging.delayMs > 7 && hedging.delayMs < 11, `${hedging.delayMs}`)
})

const LIMITS = { queueMax: 3, queueTimeoutMs: 1_000 }

t.test('serves the newest first after a long wait, and expires the others', async (t) => {
  const queue = new RequestQueue<string>(LIMITS)
  queue.join('a', 0)
  queue.join('b', 500)
  t.equal(queue.next(550), 'b')
  t.same(queue.expire(999), [])
  t.same(queue.expire(1_000), ['a'])
  t.same(queue.expire(1_600), ['b'])
  t.equal(queue.next(1_600), undefined)
  t.equal(queue.length, 0)
})

t.test('serves requests of routes with a higher priority first', async (t) => {
  const queues = new WaitQueues({ queueMax: 10, queueTimeoutMs: 60_000 })
  t.teardown(() => queues.close())
  let room = 0
  const served: string[] = []
  const take = (name: string) => (): Target | undefined => {
    if (room === 0) return undefined
    room -= 1
    served.push(name)
    return { id: name, poolKey: name, host: name, port: 1 }
  }
  const waits = (['low', 'normal', 'high'] as const).map(
    (priority) => queues.open(priority).wait(take(priority)).promise,
  )
  room = 2
  queues.advance()
  t.same(served, ['high', 'normal'])
  room = 1
  queues.advance()
  t.same(served, ['high', 'normal', 'low'])
  await Promise.all(waits)
})

t.test('a bucket allows a burst, and refills with time', async (t) => {
  let nowMs = 5_000
  const table = new RateTable(undefined, () => BigInt(nowMs * 1_000))
  const rate = { requests: 10, windowMs: 1_000, burst: 3 }
  const passes = (key = 'a') => table.take(key, rate).waitMs === 0
  t.same([passes(), passes(), passes(), passes()], [true, true, true, false])
  t.match(table.take('a', rate), { waitMs: 100, moreMs: 100, left: 0 })
  t.equal(table.take('z', rate).left, 2)
  t.ok(passes('b'), 'another has its own')
  nowMs += 99
  t.match(table.take('b', rate), { waitMs: 0, moreMs: 1, left: 1 }, 'the next comes soon')
  t.notOk(passes())
  nowMs += 1
  t.ok(passes())
  t.notOk(passes())
  nowMs += 10_000
  t.same([passes(), passes(), passes(), passes()], [true, true, true, false])
  let passed = 0
  for (let i = 0; i < 1_000; i++) {
    nowMs += 10
    if (passes('c')) passed += 1
  }
  t.ok(passed >= 100 && passed <= 103, `${passed} in 10 s`)
})

t.test('shards share the table, which has a fixed size', async (t) => {
  let nowMs = 0
  const table = new RateTable(undefined, () => BigInt(nowMs * 1_000))
  const other = new RateTable(table.buffer, () => BigInt(nowMs * 1_000))
  const rate = { requests: 1, windowMs: 60_000, burst: 1 }
  t.equal(table.take('a', rate).waitMs, 0)
  t.equal(other.take('a', rate).waitMs, 60_000)
  nowMs = 1
  for (let i = 0; i < 20_000; i++) other.take(`key ${i}`, rate)
  let kept = 0
  for (let i = 0; i < 20_000; i++) if (table.take(`key ${i}`, rate).waitMs > 0) kept += 1
  t.ok(kept > 19_900, `${kept} of 20000 keys are still known`)
})

t.test('a shard that is late refuses the low first, the high never', async (t) => {
  const shedder = new Shedder(seededRandom(3), 100)
  const refused = () =>
    (['low', 'normal', 'high'] as const).map((priority) => {
      let count = 0
      for (let i = 0; i < 1_000; i++) if (shedder.refuses(priority)) count += 1
      return count
    })
  const settle = (ms: number) => {
    for (let i = 0; i < 60; i++) shedder.noteLag(ms)
  }
  t.same(refused(), [0, 0, 0])
  shedder.noteLag(400)
  t.same(refused(), [0, 0, 0], 'one pause is no overload')
  settle(150)
  const [low, normal] = refused()
  t.ok(low! > 400 && low! < 600 && normal === 0, `${low} ${normal}`)
  settle(300)
  const [all, half, none] = refused()
  t.ok(all! > 990 && half! > 400 && half! < 600 && none === 0, `${all} ${half} ${none}`)
  settle(10)
  t.same(refused(), [0, 0, 0])
})
