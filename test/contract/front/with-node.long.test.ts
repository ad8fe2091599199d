/** What a front does with requests on each kind of route, in a cluster with a key. */

import { createServer } from 'node:http'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { dial, OK, rawOrigin } from '../../helpers/raw-socket.ts'
import { listen } from '../../helpers/servers.ts'
import { get, post } from './forwarding.ts'

/** Takes every offer that reaches it, except `declined`. */
const origin = createServer(
  { shouldUpgradeCallback: ({ headers }) => headers.upgrade !== 'declined' },
  (req, res) => req.resume().on('end', () => res.end('plain')),
)
origin.on('upgrade', ({ headers }, socket) => {
  socket.end(`HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: ${headers.upgrade}\r\n\r\n`)
})
const upstreams = [(await listen(t, origin)).url]
const raw = await rawOrigin(t, OK)
const cluster = await TestCluster.start({
  nodes: 1,
  key: 'a-key-for-this-test-0123456789',
  routes: [
    { path: '/origin', upstreams },
    { path: '/library', upstreams, forwarder: 'http-proxy' },
    { path: '/files/*', files: import.meta.dirname },
    { path: '/fixed', respond: { body: 'fixed' } },
    { path: '/raw', upstreams: [raw.url] },
  ],
  config: { pool: { bodyBytesMax: 100 }, host: { bodyBytesMax: 200 } },
})
t.teardown(() => cluster.stop())
const port = Number(new URL(cluster.url).port)

const ENDINGS = [
  ['GET', '\r\n'],
  ['POST', 'Content-Length: 2\r\n\r\nab'],
  ['POST', 'Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n'],
] as const

function offer(protocol: string, path: string, method = 'GET', ending = '\r\n'): string {
  return `${method} ${path} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n${ending}`
}

async function statusOf(request: string): Promise<number> {
  const client = await dial(t, port)
  client.write(request)
  await client.has('\r\n')
  return Number(client.text.slice(9, 12))
}

t.test('clients reach no protocol between members, and none that carries requests', async (t) => {
  const inner = ['aries-link', 'Aries-LINK', 'aries-session', 'aries-move', 'aries-standby/1']
  const carriers = ['h2c', 'h2', 'HTTP/2.0', 'TLS/1.2', 'a/1/, h2c', 'a/1/, aries-link']
  for (const path of ['/hello', '/counter/a', '/origin', '/library']) {
    for (const protocol of [...inner, ...carriers]) {
      t.equal(await statusOf(offer(protocol, path)), 200, `${protocol} at ${path}`)
    }
  }
})

t.test('an offer that nobody takes is an ordinary request', async (t) => {
  const client = await dial(t, port)
  for (const path of ['/hello', '/counter/b', '/origin', '/library', '/fixed']) {
    for (const [method, ending] of ENDINGS) {
      // A request with a body cannot open a WebSocket.
      const isOffer = method === 'POST' && path !== '/origin'
      for (const protocol of isOffer ? ['declined', 'websocket'] : ['declined']) {
        client.write(offer(protocol, path, method, ending))
        t.match(await client.answer(), { status: 200 }, `${method} ${path} with ${protocol}`)
      }
    }
  }
  client.write(offer('declined', '/files/fixtures/parrot.ts'))
  t.match(await client.answer(), { status: 200 })
  t.match(await client.get('/counter/b'), { body: /"value":4/ })
})

t.test('an upstream may take other protocols', async (t) => {
  t.equal(await statusOf(offer('SPDY/3.1', '/origin', 'POST')), 101)
  t.equal(await statusOf(offer('WebSocket', '/library')), 101)
})

t.test('every answer names the node that gave it, or the front, once', async (t) => {
  const handshake = [
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
  ]
  for (const [request, status, who] of [
    [get('/origin'), 200, 'f1'],
    [get('/origin', ...handshake), 101, 'f1'],
    [get('/library'), 200, 'f1'],
    [get('/hello'), 200, 'n1'],
    [get('/room/a', ...handshake), 101, 'n1'],
    [get('/nowhere'), 404, 'f1'],
    [get('/counter/%ff'), 400, 'f1'],
    [get('/legacy/gone'), 502, 'f1'],
    [post('/hello', 'Content-Length: 101'), 413, 'f1'],
    ['no HTTP\r\n\r\n', 400, 'f1'],
    [get('/origin', `X: ${'x'.repeat(40_000)}`), 431, 'f1'],
  ] as const) {
    const client = await dial(t, port)
    client.write(request)
    await client.has('\r\n\r\n')
    const names = client.text.match(/(?<=^aries-node: ).*/gim)
    t.same([Number(client.text.slice(9, 12)), names], [status, [who]], request.slice(0, 40))
  }
})

t.test('refuses a body that the task or the worker would refuse', async (t) => {
  for (const [path, most, setting] of [
    ['/hello', 100, 'pool'],
    ['/counter/c', 200, 'host'],
  ] as const) {
    const text = new RegExp(`larger than ${setting}.bodyBytesMax \\(${most}\\)`)
    t.match(await ask(cluster.url, path, { body: 'x'.repeat(most) }), { status: 200 })
    for (const headers of [{}, { 'transfer-encoding': 'chunked' }]) {
      const answer = await ask(cluster.url, path, { headers, body: 'x'.repeat(most + 1) })
      t.match(answer, { status: 413, text, headers: { 'aries-node': 'f1' } })
    }
  }
})

t.test("methods that Node's parser does not know pass only where nobody parses them", async (t) => {
  for (const path of ['/hello', '/counter/a', '/library']) {
    const answer = await ask(cluster.url, path, { method: 'BREW' })
    t.match(answer, { status: 501, text: /ARIES_E_METHOD_UNKNOWN.*BREW/ }, path)
  }
  t.match(await ask(cluster.url, '/raw', { method: 'BREW' }), { status: 200 })
  t.ok(raw.connections.some(({ text }) => text.startsWith('BREW /raw ')))
})
