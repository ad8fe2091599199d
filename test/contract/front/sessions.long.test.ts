/** WebSockets between the clients of a front and a real worker. */

import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { setDefaultCACertificates } from 'node:tls'
import { connect as connectClient } from 'aries/client'
import type { Test } from 'tap'
import t from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import { ask } from '../../helpers/ask.ts'
import { Authority } from '../../helpers/authority.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { freePorts } from '../../helpers/ports.ts'
import { dial, RawSocket } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

const folder = t.testdir()
const authority = new Authority(folder)
const files = { cert: join(folder, 'cert'), key: join(folder, 'key') }
const issued = authority.issue('IP:127.0.0.1')
writeFileSync(files.cert, issued.cert)
writeFileSync(files.key, issued.key)
setDefaultCACertificates([authority.ca])

const login = await serve(t, (req, res) => {
  res.setHeader('X-User', 'ann').setHeader('Set-Cookie', 'a=renewed')
  res.writeHead(req.headers.cookie === 'a=b' ? 200 : 403).end()
})
const upstream = await serve(t, () => {})
new WebSocketServer({ server: upstream.server }).on('connection', (socket, { headers }) => {
  socket.send(JSON.stringify(headers))
  socket.on('message', (data: Buffer) => {
    socket.send(Buffer.alloc(3_000_000))
    socket.close(4000, String(data))
  })
})
const worker = join(import.meta.dirname, 'fixtures/parrot.ts')
const auth = { forward: { url: login.url, headers: ['X-User'], timeoutMs: 60_000 } }
const SAFE = { 'strict-transport-security': 'max-age=63072000' }
const requestHeaders = { set: { 'X-Role': 'guest' }, remove: ['X-Debug'] }
const responseHeaders = { set: { ...SAFE, 'cache-control': 'max-age=3600' } }
const [port, tlsPort] = (await freePorts(2)) as [number, number]
const cluster = await TestCluster.start({
  nodes: 1,
  routes: [
    { path: '/parrot/:key', worker, requestHeaders, responseHeaders },
    { path: '/closed/:key', worker, auth },
    { path: '/tunnel', upstreams: [upstream.url] },
    { path: '/closed', upstreams: [upstream.url], auth },
  ],
  config: {
    listeners: [
      { http: `127.0.0.1:${port}`, http2: true },
      { http: `127.0.0.1:${tlsPort}`, tls: { certificates: [files] } },
    ],
    host: { messageBytesMax: 2_000 },
    front: { requestId: false },
  },
})
t.teardown(() => cluster.stop())

const url = `http://127.0.0.1:${port}`
const HANDSHAKE = {
  connection: 'Upgrade',
  upgrade: 'websocket',
  'sec-websocket-version': '13',
  'sec-websocket-key': 'AAAAAAAAAAAAAAAAAAAAAA==',
}

/** An open WebSocket, with the headers of its handshake: those that the other side has `seen`, and its `answer`. */
async function enter(t: Test, path: string, headers = {}, protocols: string[] = []) {
  const ws = new WebSocket(`ws://127.0.0.1:${port}${path}`, protocols, { headers })
  t.teardown(() => ws.terminate())
  const [[answer], [first]] = await Promise.all([once(ws, 'upgrade'), once(ws, 'message')])
  return { ws, answer: answer.headers, seen: JSON.parse(String(first)) }
}

async function closesOf(key: string, count: number): Promise<string[]> {
  const closes = async () => JSON.parse((await ask(url, `/parrot/${key}`)).text) as string[]
  await until('the worker has heard of all', async () => (await closes()).length >= count)
  return closes()
}

t.test(
  'a worker gets the same headers as with a request, and the client those of the route',
  async (t) => {
    const claims = [
      'X-Forwarded-Host',
      'X-Forwarded-Proto',
      'X-Forwarded-Port',
      'X_Forwarded_For',
      'Forwarded',
      'aries_worker',
      'aries-worker',
    ]
    const lines = [...claims, 'X-Hop', 'X-Role', 'X-Debug', 'X-Own'].map((name) => `${name}: mine`)
    const handshake = Object.entries({ ...HANDSHAKE, connection: 'Upgrade, X-Hop' }).map((line) =>
      line.join(': '),
    )
    const client = await dial(t, port)
    client.write(get('http://shop.example/parrot/a%20b?x=1', ...handshake, ...lines))
    await client.has('}')
    t.strictSame(JSON.parse(client.text.slice(client.text.lastIndexOf('{"'))), {
      url: '/parrot/a%20b?x=1',
      host: 'shop.example',
      'x-own': 'mine',
      'x-role': 'guest',
      'x-forwarded-host': 'shop.example',
      'x-forwarded-for': '127.0.0.1',
      'x-forwarded-proto': 'http',
    })
    t.match(client.text, SAFE['strict-transport-security'])
    t.notMatch(client.text, 'max-age=3600')
  },
)

t.test('the worker chooses the subprotocol, or else it is the first', async (t) => {
  for (const [query, wanted] of [
    ['?protocol=chat.2', 'chat.2'],
    ['', 'chat.1'],
  ]) {
    t.equal((await enter(t, `/parrot/a${query}`, {}, ['chat.1', 'chat.2'])).ws.protocol, wanted)
  }
})

t.test('a worker answers with a response of its own instead of a WebSocket', async (t) => {
  const headers = {
    'set-cookie': ['a=1', 'b=2'],
    location: '/login?é',
    'aries-node': 'n1',
    ...SAFE,
  }
  for (const status of [200, 302, 401, 421, 503]) {
    const answer = await ask(url, `/parrot/a?status=${status}`, { headers: HANDSHAKE })
    t.match(answer, { status, headers, text: 'who are you?' })
  }
})

t.test('refuses bad handshakes', async (t) => {
  const tried = (more: object) => ask(url, '/parrot/a', { headers: { ...HANDSHAKE, ...more } })
  t.match(await tried({ 'sec-websocket-key': undefined }), { status: 400 })
  t.match(await tried({ 'sec-websocket-version': '7' }), {
    status: 426,
    headers: { 'sec-websocket-version': '13, 8', upgrade: 'websocket', connection: /Upgrade/ },
    text: /ARIES_E_WEBSOCKET_VERSION/,
  })
})

t.test('WebSockets to workers and upstreams, for users only', async (t) => {
  for (const path of ['/closed/a', '/closed']) {
    await t.rejects(enter(t, path, { cookie: 'a=c' }), /403/)
    const entered = await enter(t, path, { cookie: 'a=b', 'x-user': 'root' })
    t.match(entered, { seen: { 'x-user': 'ann' }, answer: { 'set-cookie': ['a=renewed'] } })
  }
})

t.test('keeps text and binary apart, and passes close codes both ways', async (t) => {
  const { ws } = await enter(t, '/parrot/codes')
  for (const message of ['hello', Buffer.of(1, 255), '']) {
    ws.send(message)
    t.same(await once(ws, 'message'), [Buffer.from(message), typeof message !== 'string'])
  }
  const inFrames = (to: WebSocket, count: number): void => {
    for (let i = 1; i <= count; i++) to.send('x', { fin: i === count })
  }
  inFrames(ws, 1_024)
  t.equal(String((await once(ws, 'message'))[0]), 'x'.repeat(1_024))
  const ends: [string, (one: WebSocket) => void][] = [
    ['4001 gone home', (one) => one.close(4001, 'gone home')],
    ['1006', (one) => one.terminate()],
    ['4002 as you like', (one) => one.send('leave')],
    ['1009', (one) => one.send('x'.repeat(2_001))],
    ['1008', (one) => inFrames(one, 1_025)],
  ]
  for (const [i, [wanted, end]] of ends.entries()) {
    const { ws: one } = await enter(t, '/parrot/codes')
    end(one)
    t.equal((await once(one, 'close'))[0], Number.parseInt(wanted, 10))
    t.match((await closesOf('codes', i + 1))[i], wanted)
  }
})

t.test(
  'the WebSocket of Node, which uses HTTP/2 over TLS, reaches workers and upstreams',
  async (t) => {
    const secure = `wss://127.0.0.1:${tlsPort}`
    const socket = new globalThis.WebSocket(`${secure}/tunnel`)
    await once(socket, 'message')
    socket.send('bye')
    const [[last], [closed]] = await Promise.all([once(socket, 'message'), once(socket, 'close')])
    t.same([last.data.size, closed.code, closed.reason], [3_000_000, 4000, 'bye'])
    const online = Promise.withResolvers<boolean>()
    const room = connectClient(`${secure}/parrot/a`, { onOnline: online.resolve })
    t.teardown(() => room.close())
    t.equal(await online.promise, true)
    t.equal(await new Promise((onClose) => connectClient(`${secure}/closed/a`, { onClose })), 4403)
  },
)

t.test('sessions over HTTP/2 share a connection; a stop closes with 1001 and GOAWAY', async (t) => {
  const client = session(t, port)
  await once(client, 'remoteSettings')
  const head = {
    ':method': 'CONNECT',
    ':protocol': 'websocket',
    ':path': '/parrot/two',
    'sec-websocket-version': '13',
  }
  const join = async () => {
    const raw = new RawSocket(client.request({ ...head, 'x-own': 'yes' }) as unknown as Socket)
    await raw.has('"x-own":"yes"')
    return raw
  }
  t.match(await askHttp2(client, { ...head, ':path': '/parrot/two?status=403' }), {
    status: 403,
    body: 'who are you?',
  })
  t.match(await askHttp2(client, { ...head, 'sec-websocket-version': '7' }), { status: 426 })
  const [polite, cut, last] = [await join(), await join(), await join()]
  // Frames of a client, masked with zeros.
  polite.write('\x81\x85\0\0\0\0hello')
  await polite.has('\x81\x05hello')
  polite.socket.end('\x88\x82\0\0\0\0\x03\xe8', 'latin1')
  await closesOf('two', 1)
  cut.socket.destroy(new Error('cut'))
  t.match(await closesOf('two', 2), [/^1000/, /^1006/])

  const { ws } = await enter(t, '/parrot/two')
  const ends = Promise.all([once(client, 'goaway'), once(ws, 'close'), cluster.terminate('f1')])
  await last.has('\x03\xe9')
  last.socket.end('\x88\x82\0\0\0\0\x03\xe9', 'latin1')
  t.match(await ends, [[0], [1001], 0])
  cluster.startFront()
  await cluster.readyFront()
  t.match((await closesOf('two', 4)).slice(2), [/^1001/, /^1001/])
})
