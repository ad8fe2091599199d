/** What `aries status` and the metrics say about the traffic of routes. */
import type { ServerResponse } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { startFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const waiting: ServerResponse[] = []
const server = await serve(t, (request, response) => {
  if (request.url!.startsWith('/orders')) response.end()
  else if (request.url === '/site/') response.end()
  else if (request.url === '/site/events') response.flushHeaders()
  else waiting.push(response)
})
const upstreams = [server.url]
const front = await startFront(t, {
  routes: [
    { path: '/orders', methods: ['GET'], upstreams },
    { path: '/orders', methods: ['POST'], upstreams },
    ...['/hangs', '/poll', '/search', '/silent', '/site/*'].map((path) => ({ path, upstreams })),
  ],
})
const status = async () => (await aries(['status', '--admin', front.admin])).stdout

/** Twelve clients wait for `ms`, and close their connections as browsers and curl do. */
async function leave(path: string, ms: number): Promise<void> {
  waiting.length = 0
  const clients = await Promise.all(Array.from({ length: 12 }, () => dial(t, front.port)))
  for (const client of clients) client.write(`GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`)
  await until('all wait', () => waiting.length === clients.length)
  await sleep(ms)
  for (const { socket } of clients) socket.destroy()
  await front.counts({ [`aries_front_route_left_waiting_total{route="${path}"}`]: clients.length })
}

await t.test('each route has its own traffic, and the metrics keep their names', async (t) => {
  for (let i = 0; i < 5; i++) {
    await front.ask('/orders', { method: 'POST' })
    await front.ask('/nothing')
  }
  const metrics = await front.counts({
    'aries_front_route_requests_total{route="/orders",code="2xx"}': 5,
    aries_front_unrouted_requests_total: 5,
  })
  t.equal(metrics('aries_front_route_requests_total'), 5)
  const text = await status()
  t.match(text, /^\/orders \(GET\) +0\.0 +- +- +upstreams/m)
  t.match(text, /^\/orders \(POST\) +(?!0\.0)[\d.]+ +0\.0% +0\.0% +upstreams/m)
  t.match(text, /^\(no route\) +(?!0\.0)[\d.]+ /m)
})

await t.test('long polls and users who navigate away raise no alarm', async (t) => {
  await leave('/search', 0)
  waiting.length = 0
  const poll = front.ask('/poll')
  await sleep(5_000)
  waiting[0]!.end()
  await poll
  await leave('/poll', 1_000)
  t.equal((await front.metrics())('aries_front_route_gave_up_total'), 0)
  t.notMatch(await status(), 'WARNINGS')
})

await t.test('neither do polls that only their clients end, nor event streams', async (t) => {
  await front.ask('/site/')
  await leave('/silent', 15_000)
  for (let i = 0; i < 12; i++)
    (await dial(t, front.port)).write('GET /site/events HTTP/1.1\r\nHost: a\r\n\r\n')
  await front.counts({ 'aries_front_route_requests_in_flight{route="/site/*"}': 12 })
  t.equal((await front.metrics())('aries_front_route_gave_up_total'), 0)
  t.notMatch(await status(), 'WARNINGS')
})

await t.test(
  'a route whose clients give up waiting fails, although it has no errors',
  async (t) => {
    await leave('/hangs', 1_000)
    await front.counts({
      'aries_front_route_gave_up_total{route="/hangs"}': 12,
      aries_front_target_gave_up_total: 12,
    })
    const text = await status()
    t.match(text, /^ROUTE +REQUESTS\/S +ERRORS +GAVE UP /m)
    t.match(text, /^\/hangs +[\d.]+ +0\.0% +100% /m)
    t.match(text, /f1: route \/hangs fails: of 12 requests in the last \d+s, 12 clients gave up/)
  },
)
