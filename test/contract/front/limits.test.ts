/** A limit that refuses or ends work is counted, logged and shown. */
import type { ServerResponse } from 'node:http'
import { connect } from 'node:net'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const health = { kind: 'none' }
const reached = (limit: string): string => `aries_limit_reached_total{limit="${limit}"}`

t.test('shows refusals in metrics, log, status and page, and stays ready', async (t) => {
  const held: ServerResponse[] = []
  const { url } = await serve(t, (_, res) => void held.push(res))
  // More connections do not allow more requests.
  const routes = [{ path: '/*', upstreams: [{ url, connectionsMax: 100 }] }]
  const front = await sharedFront({ routes, health, balance: { inFlightMax: 1, queueMax: 0 } })
  const first = front.ask('/')
  await until('the upstream is full', () => held.length === 1)
  const beganMs = performance.now()
  for (let i = 0; i < 30; i++) t.equal((await front.ask('/')).status, 503)
  held[0]!.end()
  await first
  await front.counts({ [reached('balance.queueMax')]: 30 })
  const lines = () => front.log.match(/"limit":"balance.queueMax".*limit reached/g)?.length ?? 0
  await until('the limit is logged', () => lines() > 0)
  t.ok(lines() <= 1 + (performance.now() - beganMs) / 10_000)
  const warning = /f1: limit balance.queueMax was reached 30 times.*inFlightMax/
  t.match((await aries(['status', '--admin', front.admin])).stdout, warning)
  t.match((await ask(`http://${front.admin}`, '/')).text, warning)
  t.match(await front.status(), { ready: true, limits: [{ limit: 'balance.queueMax', count: 30 }] })
})

t.test('sends an upstream as many requests as its own inFlightMax allows', async (t) => {
  const inFlightMax = 1_050
  const held: ServerResponse[] = []
  const { url } = await serve(t, (_, res) => void held.push(res))
  const routes = [{ path: '/*', upstreams: [{ url, inFlightMax }], queue: { max: 0 } }]
  const front = await sharedFront({ routes, health, front: { responseTimeoutMs: 600_000 } })
  const polls: Promise<unknown>[] = []
  while (polls.length < inFlightMax) {
    for (let i = 0; i < 150; i++) polls.push(front.ask('/'))
    await until(`${polls.length} requests have arrived`, () => held.length === polls.length)
  }
  t.equal((await front.ask('/')).status, 503)
  for (const res of held) res.end()
  await Promise.all(polls)
  await front.counts({ [reached('routes[].queue.max')]: 1 })
})

t.test('names the setting of each size, rate and time that was exceeded', async (t) => {
  const upstreams = [(await serve(t, () => {})).url]
  const front = await sharedFront({
    health,
    front: { bodyBytesMax: 4, headBytesMax: 1_024 },
    routes: [
      { path: '/rate', respond: {}, rateLimits: [{ requests: 1, windowMs: '1h' }] },
      {
        path: '/own',
        upstreams,
        limits: { bodyBytesMax: 1, uriBytesMax: 8, responseTimeoutMs: '1ms' },
      },
      { path: '/*', upstreams },
    ],
  })
  await front.ask('/rate')
  const refused = {
    'routes[].rateLimits': front.ask('/rate'),
    'routes[].limits.bodyBytesMax': front.ask('/own', { body: 'ab' }),
    'routes[].limits.uriBytesMax': front.ask('/own?too-long'),
    'routes[].limits.responseTimeoutMs': front.ask('/own'),
    'front.bodyBytesMax': front.ask('/', { body: 'abcde' }),
    'front.headBytesMax': front.ask('/', { headers: { long: 'x'.repeat(2_000) } }),
  }
  for (const [limit, response] of Object.entries(refused)) {
    t.ok((await response).status >= 400, limit)
    await front.counts({ [reached(limit)]: 1 })
  }
})

t.test('names the setting that prevented a retry', async (t) => {
  const { url } = await serve(t, (req) => void req.resume().on('end', () => req.socket.destroy()))
  const front = await sharedFront({
    health,
    front: { replayBytesMax: 1 },
    routes: [
      { path: '/once', upstreams: [url], retry: { attemptsMax: 1 } },
      { path: '/*', upstreams: [url] },
    ],
  })
  t.equal((await front.ask('/once')).status, 502)
  t.equal((await front.ask('/', { method: 'PUT', body: 'abc' })).status, 502)
  await front.counts({
    [reached('routes[].retry.attemptsMax')]: 1,
    [reached('front.replayBytesMax')]: 1,
  })
})

t.test('counts connections that it closes without a response', async (t) => {
  const { host } = new URL((await serve(t, () => {})).url)
  const front = await sharedFront({
    health,
    listeners: [{ tcp: '127.0.0.1:0', upstreams: [`tcp://${host}`] }],
    front: { tunnelIdleTimeoutMs: '1ms' },
    routes: [{ path: '/*', respond: {} }],
  })
  const socket = connect(front.port, '127.0.0.1').on('error', () => {})
  t.teardown(() => void socket.destroy())
  await front.counts({ [reached('front.tunnelIdleTimeoutMs')]: 1 })
})
