import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, type TestFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

/** A front with one route to these servers. An ejected one gets no trials, whose number grows with time. */
function start(servers: readonly { url: string }[], balance: object = {}) {
  const routes = [{ path: '/*', upstreams: servers.map(({ url }) => url) }]
  return sharedFront({
    routes,
    balance,
    health: { kind: 'none' },
    outliers: { ejectionMs: 300_000 },
  })
}

/** Answers `status` at once, and counts what it was asked. */
async function answering(t: Test, status: number, headers: Record<string, string> = {}) {
  const { url } = await serve(t, (_, res) =>
    res.writeHead(status, headers).end(`${++counted.asked}`),
  )
  const counted = { url, asked: 0 }
  return counted
}

async function statuses(front: TestFront, count: number, method = 'GET'): Promise<number[]> {
  const got: number[] = []
  for (let i = 0; i < count; i++) got.push((await front.ask('/x', { method })).status)
  return got
}

// The budget keeps what it has through a reload, so this is the first test.
t.test('repeats nothing without a retry budget', async (t) => {
  const [bad, good] = [await answering(t, 503), await answering(t, 200)]
  const got = await statuses(await start([bad, good], { retryRatio: 0, retriesPerSecond: 0 }), 50)
  t.ok(bad.asked > 0)
  t.equal(got.filter((status) => status === 503).length, bad.asked)
})

t.test('retries safe requests elsewhere when one upstream fails at once', async (t) => {
  const [bad, good] = [await answering(t, 503), await answering(t, 200)]
  const front = await start([bad, good], { retryRatio: 1, retriesPerSecond: 10_000 })
  t.same(new Set(await statuses(front, 200)), new Set([200]))
  t.ok(bad.asked > 0 && bad.asked <= 10, `it was asked ${bad.asked} times of 200`)
  await front.counts({ aries_front_retries_total: bad.asked })
})

t.test('does not repeat unsafe requests, and passes on a 503 that all give', async (t) => {
  const [bad, good] = [await answering(t, 503), await answering(t, 200)]
  const got = await statuses(await start([bad, good]), 50, 'POST')
  t.equal(got.filter((status) => status === 503).length, bad.asked)
  t.equal(bad.asked + good.asked, 50)
  t.ok(bad.asked <= 10, `it was asked ${bad.asked} times of 50`)
  t.same(new Set(await statuses(await start([bad, await answering(t, 503)]), 5)), new Set([503]))
})

t.test('WebSockets are no requests in flight, and go where few are', async (t) => {
  const switching = async () => {
    const { server, url } = await serve(t, (_, res) => res.end('ok'))
    const tunnels: Duplex[] = []
    server.on('upgrade', (_, socket: Duplex) => {
      tunnels.push(socket.resume())
      socket.write('HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
    })
    return { url, tunnels }
  }
  const [a, b] = [await switching(), await switching()]
  const routes = [{ path: '/*', upstreams: [{ url: [a.url, b.url], tunnelsMax: 4 }] }]
  const front = await sharedFront({ routes, balance: { inFlightMax: 1, queueTimeoutMs: 600_000 } })
  const upgrade = async () => {
    const client = await dial(t, front.port)
    client.write(get('/', 'Connection: Upgrade', 'Upgrade: websocket'))
    await client.has('\r\n\r\n')
    return client
  }
  for (let i = 1; i <= 8; i++) {
    await upgrade()
    t.ok(Math.abs(a.tunnels.length - b.tunnels.length) <= 1, `after ${i}`)
  }
  t.same(await statuses(front, 5), [200, 200, 200, 200, 200])
  t.match(await (await upgrade()).answer(), { status: 503, body: /tunnelsMax/ }, 'it does not wait')
  for (const socket of a.tunnels) (socket as Socket).resetAndDestroy()
  await until('there is room again', async () => (await upgrade()).text.includes(' 101 '))
  t.same([a.tunnels.length, b.tunnels.length], [5, 4])
})

t.test(
  'full targets: requests wait, for a while and not too many, unless they leave',
  async (t) => {
    const held: ServerResponse[] = []
    const { url } = await serve(t, (_, res) => held.push(res))
    const routes = [
      { path: '/brief', upstreams: [url], queue: { timeoutMs: 100 } },
      { path: '/', upstreams: [url] },
    ]
    const balance = { inFlightMax: 1, queueMax: 2, queueTimeoutMs: 600_000 }
    const front = await sharedFront({ routes, balance })
    const first = front.ask('/')
    await until('the first is there', () => held.length === 1)
    t.match(await front.ask('/brief'), { status: 503, text: /queueTimeoutMs/ })
    const second = front.ask('/')
    const leaving = await dial(t, front.port)
    leaving.write(get())
    await front.counts({ aries_front_requests_queued: 2 })
    const refused = { status: 503, headers: { 'retry-after': /\d/ }, text: /ARIES_E_OVERLOADED/ }
    t.match(await front.ask('/'), refused)
    // Who merely ends its side may still read the answer.
    leaving.socket.resetAndDestroy()
    await front.counts({ aries_front_requests_queued: 1 })
    held[0]!.end('one')
    await until('the one that waited got the place', () => held.length === 2)
    held[1]!.end('two')
    t.same([(await first).text, (await second).text, held.length], ['one', 'two', 2])
  },
)

t.test('an upstream that reports its load gets requests accordingly', async (t) => {
  const [busy, idle, odd] = await Promise.all(
    ['40/4', '0/4', '-1/0'].map((load) => answering(t, 200, { 'aries-load': load })),
  )
  const front = await start([busy!, idle!])
  const withinBound = sinceNow(10)
  t.same(new Set(await statuses(front, 60)), new Set([200]))
  t.ok(withinBound(busy!.asked), `the busy one was asked ${busy!.asked} times of 60`)
  const { status, headers } = await (await start([odd!])).ask('/')
  t.same([status, headers['aries-load']], [200, undefined], 'the report stays inside')
})

/** The front tries a server again as time passes, so a bound on its trials holds for each three seconds. */
function sinceNow(max: number): (count: number) => boolean {
  const startMs = performance.now()
  return (count) => count <= max * Math.ceil((performance.now() - startMs) / 3_000)
}

t.test('a server that answers 429 at once loses its share', async (t) => {
  const slow = () => serve(t, (_, res) => void setTimeout(() => res.end(), 5))
  const limiting = await answering(t, 429, { 'retry-after': '5' })
  const front = await start([limiting, await slow(), await slow()])
  const withinBound = sinceNow(14)
  await statuses(front, 300)
  t.ok(limiting.asked > 0 && withinBound(limiting.asked), `${limiting.asked} of 300 failed`)
})

t.test('a server that fails one path serves the others', async (t) => {
  let asked = 0
  const partly = await serve(t, ({ url }, res) =>
    res.writeHead(url!.startsWith('/orders/') ? 500 : 200).end(`${++asked}`),
  )
  // Between equally fast servers, one late response would decide which gets the requests.
  const slower = await serve(t, (_, res) => void setTimeout(() => res.end(), 15))
  const front = await start([partly, slower])
  const withinBound = sinceNow(24)
  let failed = 0
  for (let i = 0; i < 300; i++) {
    if ((await front.ask(`/${i % 3 === 0 ? 'orders' : 'items'}/${i}`)).status !== 200) failed++
  }
  t.ok(withinBound(failed), `${failed} of 100 failed`)
  t.ok(asked > 50, `it got ${asked} of 300`)
})
