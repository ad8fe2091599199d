/** Which requests go to a second upstream when the first one fails, and what becomes of their bodies. */

import type { Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import t from 'tap'
import { open } from '../../helpers/ask.ts'
import { freePort } from '../../helpers/ports.ts'
import { dial, OK, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { frontOf, frontTo, get, post } from './forwarding.ts'
import { POURED_BYTES, Pour } from './pour.ts'

const SAFE = ['GET', 'HEAD', 'OPTIONS', 'PUT', 'DELETE']
const SIZES = { no: 0, small: 100, large: 200_000 }

/** What the first upstream does, when it has the head or all of the request. Undefined: it refuses connections. */
const FAILURES: Record<string, ((socket: Socket, isWhole: boolean) => unknown) | undefined> = {
  'refuses connections': undefined,
  'resets during the body': (socket) => socket.resetAndDestroy(),
  'resets after the body': (socket, isWhole) => isWhole && socket.resetAndDestroy(),
  'sends half a head': (socket, isWhole) => isWhole && socket.end('HTTP/1.1 200 O'),
  'sends no HTTP': (socket, isWhole) => isWhole && socket.write('what?\r\n\r\n'),
}

/** What the rules say: docs/reference/failures.md. Undefined: the second upstream answers. */
function errorFor(failure: string, method: string, size: string): string | undefined {
  if (failure === 'refuses connections') return undefined
  if (!SAFE.includes(method)) return 'ARIES_E_OUTCOME_UNKNOWN'
  return failure === 'sends no HTTP' || size === 'large' ? 'ARIES_E_BAD_GATEWAY' : undefined
}

/** Tried in this order. */
const inOrder = (...urls: string[]) => urls.map((url, priority) => ({ url, priority }))
const closedUrl = async () => `http://127.0.0.1:${await freePort()}`

for (const [failure, fail] of Object.entries(FAILURES)) {
  t.test(`the first upstream ${failure}`, async (t) => {
    const first = await rawOrigin(t, ({ text, socket }) => {
      const length = Number(/content-length: (\d+)/i.exec(text)?.[1] ?? 0)
      fail!(socket, text.length - text.indexOf('\r\n\r\n') - 4 === length)
    })
    const lengths: number[] = []
    const second = await serve(t, async (req, res) =>
      res.end(`${lengths.push((await buffer(req)).length)}`),
    )
    const cases = []
    for (const method of [...SAFE, 'POST', 'PATCH']) {
      for (const [size, bytes] of Object.entries(SIZES)) {
        const upstreams = inOrder(fail ? first.url : await closedUrl(), second.url)
        cases.push({ method, size, bytes, route: { path: `/${method}/${size}`, upstreams } })
      }
    }
    const front = await frontOf(
      cases.map(({ route }) => route),
      { replayBytesMax: 10_000 },
    )
    for (const { method, size, bytes, route } of cases) {
      const error = errorFor(failure, method, size)
      // How much of a large body has left when the reset comes is a matter of time.
      if (failure === 'resets during the body' && size === 'large' && SAFE.includes(method))
        continue
      const before = first.requests()
      lengths.length = 0
      const headers = { 'content-length': `${bytes}` }
      const { status, text } = await front.ask(route.path, {
        method,
        headers,
        body: 'x'.repeat(bytes),
      })
      t.same(
        [status, lengths, first.requests() - before],
        error ? [502, [], 1] : [200, [bytes], fail ? 1 : 0],
        route.path,
      )
      if (error && method !== 'HEAD') t.match(text, error, route.path)
    }
  })
}

t.test('a kept connection that its upstream closes as the request leaves', async (t) => {
  for (const [method, status, connections] of [
    ['GET', 200, 2],
    ['POST', 502, 1],
  ] as const) {
    // The second request on the first connection meets an upstream that has given it up.
    const origin = await rawOrigin(t, ({ text, socket }, index) => {
      if (index === 0 && text.includes('/second')) socket.resetAndDestroy()
      else socket.write(OK.replace('\r\n', '\r\nKeep-Alive: timeout=600\r\n'))
    })
    const front = await frontTo(origin)
    await front.ask('/first', { method })
    t.same(
      [(await front.ask('/second', { method })).status, origin.connections.length],
      [status, connections],
      method,
    )
  }
})

t.test('a request that kills its upstreams is sent to one more, not to all', async (t) => {
  for (const isKept of [false, true]) {
    const asked = [0, 0, 0, 0]
    const urls = await Promise.all(
      asked.map(async (_, i) => {
        const { url, server } = await serve(t, (req, res) => {
          if (req.url === '/deadly') asked[i]!++
          return req.url === '/deadly' ? req.socket.resetAndDestroy() : res.end()
        })
        server.keepAliveTimeout = 600_000
        return url
      }),
    )
    const front = await frontOf([{ path: '/*', upstreams: inOrder(await closedUrl(), ...urls) }])
    if (isKept) await front.ask('/kind')
    t.match(await front.ask('/deadly'), { status: 502 })
    // That a kept connection was lost says nothing yet.
    t.same(asked, [isKept ? 2 : 1, 1, 0, 0])
  }
})

t.test('stops at the limit of attempts', async (t) => {
  const upstreams = await Promise.all(Array.from({ length: 40 }, closedUrl))
  const front = await frontOf([{ path: '/many', upstreams }])
  t.match(await front.ask('/many'), { status: 502 })
  await front.counts({ 'aries_front_route_retries_total{route="/many"}': 31 })
})

t.test('http-proxy keeps the same promises', async (t) => {
  const alive = await serve(t, async (req, res) =>
    res.end(`${req.method} ${req.url} ${String(await buffer(req))}`),
  )
  const resetting = await rawOrigin(t, ({ socket }) => socket.resetAndDestroy())
  const breaking = await rawOrigin(
    t,
    'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n',
  )
  const firsts = { dead: await closedUrl(), resetting: resetting.url, breaking: breaking.url }
  const front = await frontOf(
    Object.entries(firsts).map(([name, url]) => ({
      path: `/${name}`,
      upstreams: inOrder(url, alive.url),
      forwarder: 'http-proxy',
    })),
  )
  t.match(await front.ask('/dead?y=1', { body: 'hi' }), { text: 'POST /dead?y=1 hi' })
  t.match(await front.ask('/resetting'), { text: 'GET /resetting' })
  t.match(await front.ask('/resetting', { body: '' }), { text: /ARIES_E_OUTCOME_UNKNOWN/ })
  const half = await open(front.url, '/breaking')
  breaking.connections[0]!.socket.resetAndDestroy()
  await t.rejects(buffer(half))
})

/** A front whose upstream is full until `release` is called, so that other requests wait. */
async function full(t: Test, limits: object) {
  const origin = await rawOrigin(
    t,
    ({ text, socket }) => /(end|Sum: 1\r\n\r\n)$/.test(text) && socket.write(OK),
  )
  const upstreams = [{ url: origin.url, inFlightMax: 1 }]
  const front = await frontOf([{ path: '/*', upstreams, queue: { timeoutMs: 600_000 } }], limits)
  const send = async (text: string) => {
    const client = await dial(t, front.port)
    client.write(text)
    return client
  }
  const first = await send(post('/', 'Content-Length: 3003'))
  await until('the first is there', () => origin.requests() === 1)
  // A body on its way is sent on without being kept when there is no room.
  const release = () => first.write(`${'x'.repeat(3_000)}end`)
  return { front, origin, send, release }
}

const sized = (bytes: number) =>
  `${post('/', `Content-Length: ${bytes}`)}${'x'.repeat(bytes - 3)}end`

t.test('requests that wait keep no more than front.keptBytesMax of bodies', async (t) => {
  const { front, send, release } = await full(t, { keptBytesMax: 1_000 })
  const waiting = [await send(sized(700)), await send(sized(200))]
  await front.counts({ aries_front_requests_queued: 2 })
  const refused = await send(sized(700) + get('/mark'))
  t.match(await refused.answer(), { status: 503, body: /ARIES_E_OVERLOADED.*front\.keptBytesMax/ })
  t.match(refused.text, '\r\nRetry-After: 1\r\n')
  t.match(await refused.answer(), { body: 'mark' }, 'its connection goes on')
  const later = await send(post('/', 'Content-Length: 2000'))
  await front.counts({ aries_front_requests_queued: 3 })
  later.write('x'.repeat(2_000) + get('/mark').slice(0, 20))
  t.match(await later.answer(), { status: 503 })
  later.write(get('/mark').slice(20))
  t.match(await later.answer(), { body: 'mark' })
  release()
  for (const client of waiting) t.match(await client.answer(), { body: 'ok' })
  t.match(await (await send(sized(700))).answer(), { body: 'ok' }, 'there is room again')
})

t.test('a body that waits is kept in few pieces, and a large one is held back', async (t) => {
  const { front, origin, send, release } = await full(t, {})
  const letters = Array.from({ length: 20_000 }, (_, i) => String.fromCharCode(97 + (i % 26)))
  const chunks = letters.map((letter) => `1\r\n${letter}\r\n`).join('')
  // With a trailer, the upstream gets chunks, too.
  const small = await send(
    `${post('/single', 'Transfer-Encoding: chunked')}${chunks}0\r\nSum: 1\r\n\r\n`,
  )
  const large = await send(post('/', `Content-Length: ${POURED_BYTES}`))
  await front.counts({ aries_front_requests_queued: 2 })
  await new Pour(large.socket).isHeldBack(t)
  large.socket.resetAndDestroy()

  release()
  await small.answer()
  const sent = origin.connections.map(({ text }) => text).join('')
  const body = /\/single.*?\r\n\r\n(.*?)0\r\nSum: 1/s.exec(sent)![1]!
  const pieces = body.split('\r\n').filter((_, i) => i % 2 === 1)
  t.ok(pieces.join('') === letters.join(''))
  t.ok(pieces.length < 500, `${pieces.length} pieces`)
})
