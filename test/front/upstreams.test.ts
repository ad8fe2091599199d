import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { balanceSchema } from '../../src/config/schema/balance.ts'
import { SharedCounts } from '../../src/front/balance/shared-counts.ts'
import { Meters } from '../../src/front/metrics/meters.ts'
import type { UpstreamAddress } from '../../src/front/upstreams/addresses.ts'
import { UPSTREAM_SLOTS, Upstreams } from '../../src/front/upstreams/upstreams.ts'
import {
  balancedRequest,
  RequestChooser,
  RouteHistory,
} from '../../src/placement/request-chooser.ts'
import { log } from './stubs.ts'

function withoutFront() {
  const chooser = new RequestChooser(
    { random: seededRandom(1) },
    { capacity: UPSTREAM_SLOTS },
    balanceSchema.parse({}),
  )
  const rows: number[] = []
  const meters = new Meters()
  const onInRow = (_url: string, _rule: string, count: number) => rows.push(count)
  return {
    chooser,
    rows,
    upstreams: new Upstreams({ log, chooser, meters, onInRow, onRecovered() {} }),
  }
}

const addressAt = (port: number): UpstreamAddress => ({
  url: `http://h:${port}`,
  scheme: 'http',
  host: '192.0.2.1',
  port,
})

t.test('reuses slots of removed upstreams that still have requests', (t) => {
  const { chooser, upstreams } = withoutFront()
  for (let n = 1; n <= UPSTREAM_SLOTS; n++) {
    upstreams.set([addressAt(n)])
    chooser.sent(upstreams.of(addressAt(n).url)[0]!.slot, balancedRequest(new RouteHistory()), 0)
  }
  upstreams.set([addressAt(1), addressAt(2)])
  const slots = [1, 2].map((n) => upstreams.of(addressAt(n).url)[0]!.slot)
  t.equal(new Set(slots).size, 2)
  t.ok(slots.every((slot) => slot < UPSTREAM_SLOTS))
  t.end()
})

t.test('an upstream that returns keeps its counters, and begins a new row of failures', (t) => {
  const { upstreams, rows } = withoutFront()
  const { url } = addressAt(1)
  upstreams.setRules({ consecutive5xx: 3, consecutiveGateway: 0 })
  upstreams.set([addressAt(1)])
  const fail = () => upstreams.counted.answered(upstreams.of(url)[0]!.slot, 500)
  fail()
  fail()
  upstreams.setHealth(url, 'unhealthy')
  upstreams.setHealth(url, 'healthy')
  fail()
  t.same(rows, [])
  t.match(upstreams.outcomes(), [{ url, requests: 3, failed: 3 }])
  fail()
  fail()
  t.same(rows, [3])
  t.end()
})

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
