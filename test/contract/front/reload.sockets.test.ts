/** What becomes of clients when a front is reloaded or stopped. */

import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { createServer } from 'node:net'
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import t from 'tap'
import { ask, open } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { NEEDS_LOOPBACK_RANGE } from '../../helpers/platform.ts'
import { freePort, isListening } from '../../helpers/ports.ts'
import { dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

/** A server whose answers the test gives, except at `/events`. */
async function holding(t: Test) {
  const held: ServerResponse[] = []
  const { url } = await serve(t, (req, res) => {
    if (req.url !== '/events') held.push(res)
    else res.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
  })
  return {
    held,
    routes: [
      { path: '/hello', respond: { body: 'hello' } },
      { path: '/*', upstreams: [url] },
    ],
  }
}

t.test('a reload gives a port to another protocol', async (t) => {
  const at = `127.0.0.1:${await freePort()}`
  const server = await serve(t, (_, res) => res.end('by TCP'))
  const routes = [{ path: '/', respond: { body: 'by HTTP' } }]
  const front = await sharedFront({ routes, listeners: [{ http: at }] })
  const upstreams = [server.url.replace('http', 'tcp')]
  await front.reload({ routes, listeners: [{ tcp: at, upstreams }] })
  t.equal((await front.ask('/')).text, 'by TCP')
  await front.reload({ routes, listeners: [{ http: at }] })
  t.equal((await front.ask('/')).text, 'by HTTP')
})

t.test('a reload widens and narrows the address of a listener', NEEDS_LOOPBACK_RANGE, async (t) => {
  const port = await freePort()
  const at = (host: string) => ({
    routes: [{ path: '/', respond: { body: 'here' } }],
    listeners: [{ http: `${host}:${port}` }],
  })
  const textAt = (host: string) =>
    ask(`http://${host}:${port}`, '/', { agent: false }).then(
      ({ text }) => text,
      () => 'nobody',
    )
  const front = await sharedFront(at('localhost'))
  for (const host of ['127.0.0.1', '0.0.0.0', '127.0.0.1']) {
    await front.reload(at(host))
    const outside = host === '0.0.0.0' ? 'here' : 'nobody'
    t.strictSame([await textAt('127.0.0.1'), await textAt('127.0.0.2')], ['here', outside])
  }
  for (const place of [{ host: '127.0.0.2' }, { host: '0.0.0.0', reusePort: true }]) {
    const other = createServer().listen({ ...place, port })
    await once(other, 'listening')
    await t.rejects(front.reload(at('0.0.0.0')), new RegExp(`0.0.0.0:${port}.*another process`))
    t.equal(await textAt('127.0.0.1'), 'here')
    await once(other.close(), 'close')
  }
})

t.test('no client waits at the socket of a listener that a reload has replaced', async (t) => {
  const port = await freePort()
  const checks: ServerResponse[] = []
  const { url } = await serve(t, (_, response) => void checks.push(response))
  const here = { path: '/', respond: { body: 'here' } }
  const front = await sharedFront({ routes: [here], listeners: [{ http: `127.0.0.1:${port}` }] })
  // The reload waits for the first check of the new server, after it has changed the listeners.
  const checked = { path: '/checked', upstreams: [url], health: { path: '/' } }
  const reloaded = front.reload({
    routes: [here, checked],
    listeners: [{ http: `0.0.0.0:${port}` }],
  })
  await until('the check', () => checks.length > 0)
  t.match(await ask(`http://127.0.0.1:${port}`, '/', { agent: false }), { text: 'here' })
  checks[0]!.end()
  await reloaded
})

t.test('a reload changes routes, limits and listeners, and closes no connection', async (t) => {
  const { held, routes } = await holding(t)
  const listeners = [{ http: '127.0.0.1:0' }]
  const front = await sharedFront({ routes, listeners })
  const { port } = front
  const [kept, second] = [await dial(t, port), await dial(t, port)]
  const slow = kept.get('/slow')
  await until('it runs', () => held.length === 1)
  await front.reload({
    routes: [{ path: '/new', respond: { body: 'new' }, allow: ['192.0.2.7'] }],
    listeners: [...listeners, { tcp: '127.0.0.1:0', upstreams: ['tcp://127.0.0.1:1'] }],
    front: { headBytesMax: 1_024, trustedProxies: ['127.0.0.1'] },
  })
  held[0]!.end('slow')
  t.same(await slow, { status: 200, body: 'slow' }, 'what runs goes on')
  t.match(await kept.get('/hello'), { status: 404 })
  kept.write(get('/new', 'X-Forwarded-For: 192.0.2.7') + get('/new', `X: ${'x'.repeat(1_024)}`))
  t.match([await kept.answer(), await kept.answer()], [{ body: 'new' }, { status: 431 }])
  t.ok(await isListening(front.listeners[1]!.port))
  await front.renew({ routes })
  t.match(await second.get('/hello'), { body: 'hello' }, 'its listener is gone, it is not')
  await second.gone()
  t.notOk(await isListening(port))
})

t.test('a change that cannot be applied is refused whole', async (t) => {
  const front = await sharedFront({ routes: [{ path: '/hello', respond: {} }] })
  const [taken, free] = [(await rawOrigin(t)).port, await freePort()]
  const routes = [{ path: '/other', respond: {} }]
  const at = (port: number) => ({ http: `127.0.0.1:${port}` })
  for (const [settings, why] of [
    [
      { routes, listeners: [at(free), at(taken)] },
      new RegExp(`127.0.0.1:${taken}.*ARIES_E_PORT_IN_USE`),
    ],
    [{ routes, listeners: [at(free), { http: 'unix:no/folder.sock' }] }, /folder\.sock/],
    [{ routes: [...routes, { path: '/x', upstreams: ['ftp://x'] }] }, /routes\[1\]\.upstreams/],
  ] as const) {
    await t.rejects(front.reload(settings), why)
    t.same([(await front.ask('/hello')).status, (await front.ask('/other')).status], [200, 404])
    t.notOk(await isListening(free))
  }
})

t.test('a stop waits for requests, and not for idle clients or endless streams', async (t) => {
  const { held, routes } = await holding(t)
  const front = await sharedFront({ routes, front: { drainTimeoutMs: 600_000 } })
  const [idle, busy] = [await dial(t, front.port), await dial(t, front.port)]
  const [idle2, busy2] = [session(t, front.port), session(t, front.port)]
  await Promise.all([idle.get('/hello'), askHttp2(idle2, { ':path': '/hello' })])
  const events = await open(front.url, '/events')
  const answers = Promise.all([busy.get('/slow'), askHttp2(busy2, { ':path': '/slow' })])
  await until('both run', () => held.length === 2)
  const goaway = once(busy2, 'goaway')
  const stopped = front.stop()
  await t.rejects(buffer(events), 'a cut, not an end, while the requests still run')
  await until('idle clients are gone', () => idle.ended && idle2.destroyed)
  t.equal((await goaway)[0], 0)
  for (const res of held) res.end('late')
  t.match(await answers, [{ body: 'late' }, { body: 'late' }])
  t.match(busy.text, '\r\nConnection: close\r\n')
  t.equal(await stopped, 0)
})
