import t from 'tap'
import { bucketOf, Meters, OTHERS } from '../../src/front/metrics/meters.ts'
import {
  BOUNDS_MS,
  METERED_ROUTES_MAX,
  ROUTE,
  TARGET,
  TrafficSum,
} from '../../src/front/metrics/metrics.ts'
import { quantile, TrafficHistory } from '../../src/front/metrics/traffic-history.ts'
import { commonLine } from '../../src/front/telemetry/access-log.ts'

const INTERVAL_MS = 15_000

function sumOf(meters: Meters): TrafficSum {
  const sum = new TrafficSum()
  sum.add(meters.rows())
  return sum
}

t.test('rates, errors and p99 of each interval, for 15 minutes', (t) => {
  const meters = new Meters()
  const history = new TrafficHistory(0)
  const [shop, api] = ['/shop', '/api'].map((name) => meters.route(name))
  const target = meters.target('http://a')
  const serve = (status: number, ms: number, times: number): void => {
    for (let i = 0; i < times; i++) {
      shop!.began()
      shop!.ended(status, 0, 0, ms)
      target.attemptStarted()
      if (status === 0) target.unanswered()
      else target.answered(status, ms)
    }
  }
  const info = (nowMs: number) => history.info(sumOf(meters), nowMs)
  t.same(info(6_000).routes, {}, 'no route has requests')
  serve(200, 1, 60)
  t.same(info(4_000).all.requestsPerSecond, [], 'it is too early')
  t.same(info(6_000).all.requestsPerSecond, [10], 'the first interval is still running')
  history.record(sumOf(meters), INTERVAL_MS)
  serve(500, 100, 15)
  serve(0, 1, 15)
  api!.began()
  api!.ended(200, 0, 0, 1)
  history.record(sumOf(meters), 2 * INTERVAL_MS)
  const { all, routes, targets } = info(2 * INTERVAL_MS)
  t.same(Object.keys(routes), ['/shop', '/api'], 'the busiest first')
  t.same(routes['/shop']!.requestsPerSecond, [4, 2])
  t.same(routes['/shop']!.errorsPerSecond, [0, 2])
  t.same(routes['/api']!.p99Ms, [null, 0.995])
  t.same(all.requestsPerSecond, [4, 2.07])
  t.same(targets['http://a']!.errorsPerSecond, [0, 2])
  t.ok(routes['/shop']!.p99Ms[1]! > 64 && routes['/shop']!.p99Ms[1]! < 128)

  for (let i = 3; i <= 70; i++) history.record(sumOf(meters), i * INTERVAL_MS)
  t.same(info(70 * INTERVAL_MS).routes, {}, 'it was longer ago')
  serve(200, 1, 15)
  history.record(sumOf(meters), 71 * INTERVAL_MS)
  t.equal(info(71 * INTERVAL_MS).all.requestsPerSecond.length, 60)
  t.equal(info(71 * INTERVAL_MS).all.requestsPerSecond.at(-1), 1)
  t.end()
})

t.test('the trial of a configuration gets the latest requests of a route', async (t) => {
  const meters = new Meters()
  const history = new TrafficHistory(0)
  let intervals = 0
  const serve = (status: number, ms: number, times: number): void => {
    for (let i = 0; i < times; i++) meters.route('/a').ended(status, 0, 0, ms)
    history.record(sumOf(meters), ++intervals * INTERVAL_MS)
  }
  const latest = () => history.counts(sumOf(meters)).latest?.['/a']
  serve(500, 1, 1_000)
  serve(200, 2_000, 60)
  t.same(latest(), { requests: 1_060, errors: 1_000, slow: 60, abandoned: 0 })
  serve(499, 1, 60)
  serve(101, 60_000, 5)
  t.same(latest(), { requests: 125, errors: 0, slow: 60, abandoned: 60 }, 'a tunnel is not slow')
})

t.test('forgets the history of a removed route', (t) => {
  const history = new TrafficHistory(0)
  const served = (times: number): TrafficSum => {
    const meters = new Meters()
    for (let i = 0; i < times; i++) meters.route('/a').ended(200, 0, 0, 1)
    return sumOf(meters)
  }
  history.record(served(30), INTERVAL_MS)
  history.record(new TrafficSum(), 2 * INTERVAL_MS)
  t.same(history.info(new TrafficSum(), 2 * INTERVAL_MS).routes, {})
  history.record(served(15), 3 * INTERVAL_MS)
  const { routes } = history.info(served(15), 3 * INTERVAL_MS)
  t.same(routes['/a']?.requestsPerSecond, [0, 0, 1])
  t.end()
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
  t.equal(sum.routes.size, METERED_ROUTES_MAX + 1)
  t.equal(sum.routes.get('/0')![ROUTE.inFlight], 2, 'nothing is in flight in one that ended')
  t.equal(sum.routes.get(OTHERS)![ROUTE.inFlight], 4)
  t.equal(sum.targets.get('n1')![TARGET.attempts], 3)
  meters.keepRoutes(new Set(['/1']))
  meters.forgetTarget('n1')
  t.same(meters.rows().routes.names, ['/1', OTHERS])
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
