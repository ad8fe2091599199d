import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { healthSchema, outliersSchema } from '../../src/config/schema/health.ts'
import { HealthChecks } from '../../src/front/health/health.ts'
import { Outcomes, type OutlierRules, Outliers } from '../../src/front/upstreams/outliers.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

function watching(names: readonly string[], rules: Partial<OutlierRules> = {}): Outliers {
  const outliers = new Outliers()
  const full = { ...outliersSchema.parse({}), ...rules }
  outliers.set(new Map(names.map((name) => [name, { rules: full, groups: ['g'] }])))
  return outliers
}

const TEN = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j']

t.test(
  'each time it is out for longer, up to a limit; quiet intervals make it shorter',
  async (t) => {
    const outliers = watching(TEN, { ejectionMs: 100, ejectionMsMax: 250, intervalMs: 1_000 })
    outliers.compare(0)
    for (const ms of [100, 200, 250, 250]) {
      t.same(outliers.failedInRow('a', 'why', 0), { url: 'a', why: 'why', ms })
      t.equal(outliers.failedInRow('a', 'why', 0), undefined, 'it is out already')
      t.same(outliers.restored(ms - 1), [])
      t.equal(outliers.leftMs('a', ms - 1), 1)
      t.same(outliers.restored(ms), ['a'])
    }
    for (let at = 1_000; at <= 4_000; at += 1_000) outliers.compare(at)
    t.equal(outliers.failedInRow('a', 'why', 4_000)?.ms, 100)
  },
)

t.test('ejects only a part of the upstreams', async (t) => {
  const ten = watching(TEN, { ejectedMax: 0.2 })
  t.ok(ten.failedInRow('a', '', 0))
  t.ok(ten.failedInRow('b', '', 0))
  t.notOk(ten.failedInRow('c', '', 0))
  const two = watching(['a', 'b'])
  t.ok(two.failedInRow('a', '', 0))
  t.notOk(two.failedInRow('b', '', 0))
  t.notOk(watching(['a', 'b'], { ejectedMax: 0.4 }).failedInRow('a', '', 0))
  t.ok(watching(['a', 'b'], { ejectedMax: 0.5 }).failedInRow('a', '', 0))
})

t.test('ejects an upstream whose success rate is far below the others', async (t) => {
  const outliers = watching(TEN)
  outliers.compare(0)
  for (const name of TEN) outliers.count(name, 100, name === 'c' ? 40 : 1)
  t.match(outliers.compare(10_000), [
    { url: 'c', ms: 30_000, why: /^60.0% of its requests succeeded/ },
  ])
  for (const name of TEN) outliers.count(name, 99, name === 'd' ? 90 : 1)
  t.same(outliers.compare(20_000), [], 'too few requests to tell')
  const four = watching(['a', 'b', 'c', 'd'])
  four.compare(0)
  for (const name of ['a', 'b', 'c', 'd']) four.count(name, 100, name === 'a' ? 90 : 0)
  t.same(four.compare(10_000), [], 'too few upstreams to compare')
})

t.test('each route has its own interval', async (t) => {
  const outliers = new Outliers()
  const rules = { upstreamsMin: 2, deviations: 0, failureRate: 0.5, requestsMin: 100 }
  const of = (group: string, intervalMs: number) => ({
    rules: outliersSchema.parse({ ...rules, intervalMs }),
    groups: [group],
  })
  outliers.set(
    new Map([
      ['a', of('slow', 60_000)],
      ['b', of('slow', 60_000)],
      ['c', of('fast', 10_000)],
    ]),
  )
  outliers.compare(60_000)
  for (let nowMs = 65_000; nowMs < 120_000; nowMs += 5_000) {
    outliers.count('a', 20, 0)
    outliers.count('b', 20, 20)
    t.same(outliers.compare(nowMs), [])
  }
  t.match(outliers.compare(120_000), [{ url: 'b' }])
})

t.test('ejects upstreams above a configured rate of failures', async (t) => {
  const outliers = watching(['a', 'b'], { upstreamsMin: 2, deviations: 0, failureRate: 0.85 })
  outliers.compare(0)
  outliers.count('a', 100, 85)
  outliers.count('b', 100, 84)
  t.match(outliers.compare(10_000), [{ url: 'a', why: '85.0% of its requests failed' }])
})

t.test('a good check ends it where that is set', async (t) => {
  const never = watching(['a'])
  never.failedInRow('a', '', 0)
  t.notOk(never.checked('a'))
  const ends = watching(['a'], { endedByCheck: true })
  ends.failedInRow('a', '', 0)
  t.ok(ends.checked('a'))
  t.equal(ends.health('a'), 'healthy')
})

t.test('failures in a row', async (t) => {
  const found: unknown[] = []
  const outcomes = new Outcomes(2, { tooMany: (...args) => found.push(args), recovered() {} })
  outcomes.setLimits(1, { consecutive5xx: 3, consecutiveGateway: 0 })
  for (const status of [500, 503, 404, 500, 500]) outcomes.answered(1, status)
  t.same(found, [])
  outcomes.unanswered(1)
  t.same(found, [[1, '5xx', 3]])
  t.same(outcomes.take(1), { requests: 6, failed: 5 })
  t.same(outcomes.take(1), { requests: 0, failed: 0 })
  outcomes.setLimits(0, { consecutive5xx: 0, consecutiveGateway: 2 })
  for (const status of [502, 500, 504]) outcomes.answered(0, status)
  t.equal(found.length, 1, 'a 500 is no failure of a gateway')
  outcomes.answered(0, 502)
  t.same(found[1], [0, 'gateway', 2])
})

/** The first two pauses between the checks of a server that refuses connections, and two after half a minute. */
async function pauses(t: Test, settings: object): Promise<unknown[]> {
  const [port = 0] = await freePorts(1)
  const pausesMs: number[] = []
  const clock = {
    ...realWorld.clock,
    after(ms: number, fire: () => void) {
      pausesMs.push(ms)
      return realWorld.clock.after(0, fire)
    },
  }
  const world = { ...realWorld, clock }
  const checks = new HealthChecks({ world, onChange() {}, onPassed() {}, hadTraffic: () => true })
  t.teardown(() => checks.stop())
  const address = {
    url: `http://127.0.0.1:${port}`,
    scheme: 'http',
    host: '127.0.0.1',
    port,
  } as const
  checks.set([address], healthSchema.parse({ ...settings, jitter: 0, timeoutMs: 10_000 }))
  await until('it was checked for long', () => pausesMs.length > 150)
  return [pausesMs[0], pausesMs[1], pausesMs[149], pausesMs[150]]
}

t.test('a server that refuses connections is checked more often for a while', async (t) => {
  t.same(await pauses(t, {}), [1_000, 200, 200, 1_000])
  t.same(await pauses(t, { intervalMs: 1_000 }), [1_000, 1_000, 1_000, 1_000], 'unless it is set')
})

t.test('all copies of one node may be ejected, unless no other node has any', async (t) => {
  const ejectedOf = (nodeOf: (i: number) => string): number => {
    const outliers = new Outliers()
    const shared = { rules: outliersSchema.parse({}), groups: ['g'] }
    outliers.set(new Map(TEN.map((name, i) => [name, { ...shared, node: nodeOf(i) }])))
    return TEN.filter((name) => outliers.failedInRow(name, '', 0)).length
  }
  t.equal(
    ejectedOf((i) => `n${i % 2}`),
    5,
  )
  t.equal(
    ejectedOf(() => 'n1'),
    1,
  )
})
