import t from 'tap'
import { OTHERS, UNROUTED } from '../../src/admin/traffic-info.ts'
import { bucketOf, Meters } from '../../src/front/metrics/meters.ts'
import {
  BOUNDS_MS,
  METERED_ROUTES_MAX,
  ROUTE,
  TARGET,
  TrafficSum,
} from '../../src/front/metrics/metrics.ts'
import { quantile, READING_MS, TrafficHistory } from '../../src/front/metrics/traffic-history.ts'
import { commonLine } from '../../src/front/telemetry/access-log.ts'

/** The history of one shard. `pass` lets readings pass. */
function newHistory() {
  const meters = new Meters()
  const shards = {
    countedMs: 0,
    traffic(): TrafficSum {
      const sum = new TrafficSum()
      sum.add(meters.rows())
      return sum
    },
  }
  const history = new TrafficHistory(shards)
  const pass = (readings: number): void => {
    for (let i = 0; i < readings; i++) {
      shards.countedMs += READING_MS
      history.read()
    }
  }
  const serve = (row: string, status: number, ms: number, times: number, path = row): void => {
    const meter = meters.route(row)
    for (let i = 0; i < times; i++) {
      meter.began()
      if (status === 499)
        meter.leftWaiting(path, ms, shards.countedMs, { answeredMs: shards.countedMs })
      else meter.responded(status, path, ms, shards.countedMs)
      meter.ended(status, 0, 0, ms)
    }
  }
  const failing = (): string[] =>
    Object.entries(history.routes()).flatMap(([row, its]) => (its.failing ? row : []))
  return { meters, shards, history, pass, serve, failing }
}

t.test('rates, errors and p99 of each interval, for 15 minutes', async (t) => {
  const { history, pass, serve } = newHistory()
  serve('/shop', 200, 1, 60)
  pass(3)
  serve('/shop', 500, 100, 15)
  serve('/shop', 0, 1, 15)
  serve('/api', 200, 1, 1)
  pass(3)
  const { all, routes } = history.info()
  t.same(routes['/shop']!.requestsPerSecond, [4, 2, 0])
  t.same(routes['/shop']!.errorsPerSecond, [0, 2, 0])
  t.same(routes['/api']!.p99Ms, [null, 0.995, null])
  t.same(all.requestsPerSecond, [4, 2.07, 0])
  t.ok(routes['/shop']!.p99Ms[1]! > 64 && routes['/shop']!.p99Ms[1]! < 128)
  pass(3 * 60)
  t.same(history.info().routes, {}, 'it was longer ago')
  serve('/shop', 200, 1, 15)
  pass(3)
  t.same(history.info().all.requestsPerSecond, [...Array(59).fill(0), 1, 0])
})

t.test('the rate of a steady load is steady, whenever the shards report', async (t) => {
  const { shards, history, serve } = newHistory()
  const rates = new Set<number | undefined>()
  for (let report = 1; report < 100; report++) {
    serve('/a', 200, 1, 40)
    shards.countedMs += 1_000
    if ([0, 4, 10].includes(report % 15)) history.read()
    rates.add(history.routes()['/a']?.requestsPerSecond)
  }
  t.same([...rates], [40])
})

t.test('a route fails if most clients give up, but not if they navigate away', async (t) => {
  const { pass, serve, failing } = newHistory()
  for (const row of ['/hangs', '/search', '/mixed']) serve(row, 200, 3, 1_000)
  for (const row of ['/poll', '/mixed']) serve(row, 204, 25_000, 5)
  serve('/overloaded', 200, 7_900, 100)
  pass(3)
  for (const row of ['/hangs', '/mixed', '/poll']) serve(row, 499, 8_000, 50)
  serve('/overloaded', 499, 7_990, 50)
  serve('/search', 499, 300, 50)
  pass(1)
  t.same(failing(), ['/hangs', '/mixed', '/overloaded'])
  serve('/hangs', 200, 3, 20)
  pass(2)
  t.same(failing(), ['/mixed', '/overloaded'], 'a quiet route is judged by its last minute')
  pass(12)
  t.same(failing(), [])
})

t.test('long polls that only their clients end are no failure', async (t) => {
  const { pass, serve, failing } = newHistory()
  serve('/event', 200, 3_000, 1)
  for (const row of ['/site', '/hangs']) serve(row, 200, 3, 1_000)
  pass(3)
  serve('/site', 200, 3, 1)
  pass(3)
  for (let round = 0; round < 200; round++) {
    for (const row of ['/silent', '/site']) serve(row, 499, 25_000, 20, `/poll/${round}`)
    serve('/event', 499, 25_000, 20)
    serve('/hangs', 499, 30_000, 20)
    serve('/silent', 499, 5_000, 30, '/poll/1')
    pass(1)
    if (round % 50 === 0) t.same(failing(), ['/hangs'])
    pass(4)
  }
})

t.test(
  'patient clients give up at a server that hangs, although another one answers',
  async (t) => {
    const meter = new Meters().route('/a')
    meter.responded(200, '/a', 3, 40_000)
    t.ok(meter.leftWaiting('/a', 30_000, 40_000, { answeredMs: 10_000 }))
    t.notOk(meter.leftWaiting('/a', 30_000, 40_000, { answeredMs: 40_000 }))
  },
)

t.test('the polls of a site do not hide that its pages hang', async (t) => {
  const { pass, serve, failing } = newHistory()
  serve('/*', 200, 3, 100, '/')
  serve('/*', 200, 25_000, 100, '/socket.io/')
  pass(3)
  serve('/*', 499, 8_000, 50, '/socket.io/')
  pass(1)
  t.same(failing(), [])
  serve('/*', 499, 8_000, 60, '/')
  pass(1)
  t.same(failing(), ['/*'])
})

t.test('a route fails if it stops answering clients with a short time limit', async (t) => {
  const { history, pass, serve, failing } = newHistory()
  for (let i = 0; i < 5; i++) {
    for (const row of ['/hangs', '/search']) serve(row, 499, 500, 50)
    serve('/search', 200, 600, 1)
    pass(1)
  }
  t.same(failing(), ['/hangs'])
  t.match(history.routes(), { '/hangs': { responds: false }, '/search': { responds: true } })
})

t.test('a quick route fails when requests pile up, before any client gives up', async (t) => {
  const { meters, history, pass, serve } = newHistory()
  for (const row of ['/quick', '/streams']) serve(row, 200, 3, 100)
  serve('/poll', 200, 25_000, 100)
  serve('/socket', 101, 3, 100)
  pass(3)
  for (const row of ['/quick', '/poll', '/socket', '/new', '/streams'])
    for (let i = 0; i < 20; i++) meters.route(row).began()
  meters.route('/streams').responded(200, '/', 3, 0)
  serve('/quick', 499, 300, 1)
  pass(1)
  const failing = Object.entries(history.routes()).filter(([, its]) => its.failing)
  t.match(failing, [['/quick', { failing: { requests: 20, errors: 0, gaveUp: 0 } }]])
  t.equal(failing.length, 1)
})

t.test('the trial of a configuration gets the latest requests of a name', async (t) => {
  const { history, pass, serve: count } = newHistory()
  const serve = (row: string, status: number, ms: number, times: number): void => {
    count(row, status, ms, times)
    pass(3)
  }
  const latest = () => history.counts().latest['/a']
  serve('/a', 500, 1, 1_000)
  serve('/a #2', 200, 2_000, 60)
  t.same(latest(), { requests: 1_060, errors: 1_000, slow: 60, abandoned: 0 })
  serve('/a', 499, 1, 60)
  serve('/a', 101, 60_000, 5)
  t.same(latest(), { requests: 125, errors: 0, slow: 60, abandoned: 60 }, 'a tunnel is not slow')
  t.same(history.counts().recent, ['/a'])
})

t.test('counts a route that was removed and added again from 0', async (t) => {
  const { meters, history, pass, serve } = newHistory()
  serve('/a', 200, 1, 30)
  pass(3)
  meters.keepRoutes(new Set())
  t.same(history.info().routes, {})
  serve('/a', 200, 1, 15)
  pass(3)
  t.same(history.info().routes['/a']?.requestsPerSecond, [2, 1, 0])
})

t.test('a quantile lies within its bucket', (t) => {
  const buckets = new Float64Array(BOUNDS_MS.length + 1)
  t.equal(quantile(buckets, 0.99), 0)
  buckets[2] = 50
  buckets[4] = 50
  t.equal(quantile(buckets, 0.5), 1)
  t.equal(quantile(buckets, 0.75), 3)
  buckets.fill(0)
  buckets[BOUNDS_MS.length] = 1
  t.equal(quantile(buckets, 0.99), BOUNDS_MS.at(-1))
  t.end()
})

t.test('a bucket includes its upper bound', async (t) => {
  for (const [i, bound] of BOUNDS_MS.entries()) {
    t.equal(bucketOf(bound), i)
    t.equal(bucketOf(bound * 1.01), i + 1)
  }
  t.equal(bucketOf(0), 0)
  t.equal(bucketOf(1e9), BOUNDS_MS.length)
})

t.test('adds up the shards, and puts routes above the limit into one row', async (t) => {
  const meters = new Meters()
  const names = Array.from({ length: METERED_ROUTES_MAX + 2 }, (_, i) => `/${i}`)
  for (const name of names) meters.route(name).began()
  meters.target('n1').attemptStarted()
  const sum = new TrafficSum()
  sum.add(meters.rows())
  sum.add(meters.rows())
  const ended = new TrafficSum()
  ended.add(meters.rows(), true)
  sum.addEnded(ended)
  t.equal(sum.byName().routes.size, METERED_ROUTES_MAX + 1)
  t.equal(sum.routes.get('/0')![ROUTE.inFlight], 2, 'nothing is in flight in one that ended')
  t.equal(sum.routes.get(OTHERS)![ROUTE.inFlight], 4)
  t.equal(sum.targets.get('n1')![TARGET.attempts], 3)
  meters.keepRoutes(new Set(['/1']))
  meters.forgetTarget('n1')
  t.same(meters.rows().routes.names, ['/1', OTHERS, UNROUTED])
  t.same(meters.rows().targets.names, [])
})

const RECORD = {
  method: 'GET',
  target: '/',
  version: '1.0',
  remoteAddress: '::1',
  status: 499,
  targetId: '',
  attempts: 0,
  bytesIn: 0,
  bytesOut: 0,
  ms: 1,
  error: undefined,
} as const

t.test('nothing in a request ends its quotes or steers a terminal', (t) => {
  const record = { ...RECORD, target: '/"\\\u001b[2J\u0085' }
  t.equal(
    commonLine(record, new Date(Date.UTC(2026, 0, 5, 4, 3, 2))),
    '::1 - - [05/Jan/2026:04:03:02 +0000] "GET /\\"\\\\\\x1b[2J\\x85 HTTP/1.0" 499 -\n',
  )
  t.end()
})

t.test('the samples of all shards together stay few', async (t) => {
  const shardCount = 16
  const meters = new Meters()
  const round = (): number => {
    for (let i = 0; i < 10_000; i++) {
      const { sampler } = meters.target(`n${i % 20}`)
      if (sampler.isDue()) sampler.begin({ kind: '' }, 0).end(1)
    }
    return meters.takeOutcomes(1, shardCount).flatMap(([, outcomes]) => outcomes).length
  }
  round()
  t.ok(shardCount * round() <= 2_000)
})
