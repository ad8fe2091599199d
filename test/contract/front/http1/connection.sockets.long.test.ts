import t from 'tap'
import { startFront } from '../../../helpers/front.ts'
import { askRaw, dial, OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { serve } from '../../../helpers/servers.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, get, logged, post } from '../forwarding.ts'
import { Pour } from '../pour.ts'

t.test('pipelined requests are answered in order, one at a time, and counted', async (t) => {
  let active = 0
  let activeMax = 0
  const origin = await serve(t, ({ url }, res) => {
    activeMax = Math.max(activeMax, ++active)
    setTimeout(() => res.end(url, () => active--), url!.length % 3)
  })
  const front = await frontTo(origin)
  const client = await dial(t, front.port)
  const paths = Array.from({ length: 50 }, (_, i) => `/${'x'.repeat(i)}`)
  const sent = `${paths.map((path) => get(path)).join('')}nonsense\r\n\r\n`
  client.write(sent)
  await client.gone()
  t.same(client.text.match(/(?<=\r\n\r\n)\/x*/g), paths)
  t.same([activeMax, origin.sockets.length], [1, 1], 'on one kept connection')
  await front.counts({
    'aries_front_bytes_total{direction="in"}': sent.length,
    'aries_front_bytes_total{direction="out"}': client.bytes,
    aries_front_connections_total: 1,
  })
})

t.test('a flood of pipelined requests is held back', async (t) => {
  const origin = await rawOrigin(t)
  const client = await dial(t, (await frontTo(origin)).port)
  await new Pour(client.socket, Buffer.from(get().repeat(2_000))).isHeldBack(t)
  await until('the first is there', () => origin.requests() > 0)
  t.equal(origin.requests(), 1)
  client.socket.resetAndDestroy()
})

t.test('accepts a head that is larger than the buffer for pipelined requests', async (t) => {
  const client = await dial(t, (await frontOf([], { headBytesMax: 300_000 })).port)
  client.write(get('/a', `X: ${'x'.repeat(200_000)}`) + get('/b'))
  t.match([await client.answer(), await client.answer()], [{ body: /\/a/ }, { body: /\/b/ }])
})

t.test('answers of the front itself: order, HEAD, and bodies that nobody reads', async (t) => {
  const front = await frontOf(
    [1, 2, 3].map((n) => ({ path: `/${n}`, respond: { body: `(${n})` } })),
  )
  const client = await dial(t, front.port)
  const posted = post('/3', 'Content-Length: 3')
  client.write(`${get('/1')}${get('/2').replace('GET', 'HEAD')}${posted}abc${posted}abc${posted}a`)
  await client.gone()
  t.same(client.text.match(/\(\d\)|Connection: close/g), [
    '(1)',
    '(3)',
    '(3)',
    'Connection: close',
    '(3)',
  ])
  t.equal(client.text.split('HTTP/1.1 200 ').length, 6)
})

t.test('a client that ends its side and waits long reads its answers behind 100s', async (t) => {
  const origin = await rawOrigin(t, ({ text, socket }) => text.includes('/2') && socket.write(OK))
  const client = await dial(t, (await frontTo(origin)).port, true)
  client.socket.end(get('/1') + get('/2'))
  await client.has('100 Continue\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n')
  origin.connections[0]!.write(OK)
  await client.gone()
  t.match(client.text, /^(HTTP\/1\.1 100 Continue\r\n\r\n){2}HTTP\/1\.1 200 OK\r\n.*ok.*ok$/s)
})

t.test('a client that leaves: its request is taken back', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin)
  for (const [i, [request, leave]] of (
    [
      [get(), 'resetAndDestroy'],
      [get(), 'destroy'],
      [`${post('/', 'Content-Length: 9')}abc`, 'end'],
    ] as const
  ).entries()) {
    const client = await dial(t, front.port)
    client.write(request)
    await until('the request at the origin', () => origin.requests() > i)
    client.socket[leave]()
    await origin.connections[i]!.gone()
  }
  t.match(await logged(front, origin, 3), Array(3).fill({ status: 499 }))
})

t.test('enforces its time limits', async (t) => {
  const origin = await rawOrigin(t)
  t.equal(
    await askRaw(t, (await frontTo(origin, { idleTimeoutMs: 100 })).port, ''),
    '',
    'idle: closed without a word',
  )
  const { port } = await frontTo(origin, { headTimeoutMs: 200, bodyIdleTimeoutMs: 100 })
  const dripping = await dial(t, port)
  dripping.write('GET / HTTP/1.1\r\nHost: a\r\nX: ')
  const drip = setInterval(() => dripping.write('x'), 20)
  t.teardown(() => clearInterval(drip))
  t.match(await dripping.answer(), { status: 408, body: /headTimeoutMs/ }, 'for a head, not a byte')
  t.equal(origin.connections.length, 0)
  const half = `${post('/', 'Content-Length: 9')}abc`
  t.match(await askRaw(t, port, half), /^HTTP\/1\.1 408 .*bodyIdleTimeoutMs/s)
})

t.test('refuses more connections than the limit, tunnels among them', async (t) => {
  const origin = await rawOrigin(
    t,
    'HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
  )
  const routes = [{ path: '/', upstreams: [origin.url] }]
  const { port } = await startFront(t, {
    routes,
    listeners: [{ http: '127.0.0.1:0' }],
    front: { connectionsMax: 1 },
  })
  const tunnel = await dial(t, port)
  tunnel.write(get('/', 'Connection: Upgrade', 'Upgrade: websocket'))
  await tunnel.has(' 101 ')
  const refusal = await askRaw(t, port, '')
  for (const part of [
    /^HTTP\/1\.1 503 /,
    'Retry-After: 1\r\n',
    'aries-node: f1\r\n',
    /ARIES_E_OVERLOADED.*connectionsMax \(1\)/,
  ]) {
    t.match(refusal, part)
  }
  tunnel.socket.destroy()
  const last = get('/none', 'Connection: close')
  await until('there is room', async () => (await askRaw(t, port, last)).includes(' 404 '))
  // A connection closes after its last request, although the client has not ended its side.
  await until('it takes no room after its answer', async () => {
    const client = await dial(t, port, true)
    client.write(last)
    await client.gone()
    return client.text.includes(' 404 ') && (await askRaw(t, port, last)).includes(' 404 ')
  })
})
