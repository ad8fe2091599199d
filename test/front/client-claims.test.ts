/** What clients say about themselves does not reach others as the word of the front. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import t, { type Test } from 'tap'
import { request } from 'undici'
import { parseProxyHeader } from '../../src/net/proxy-protocol.ts'
import { until } from '../helpers/until.ts'
import { dial, RawSocket } from './forward/harness.ts'
import { front as roomFront } from './room-client.ts'
import { startFront } from './start.ts'
import { StubHost, StubMembership, serve, testConfig } from './stubs.ts'

t.test('a redirect and a login get only a host that the route accepts', async (t) => {
  const login = await serve(t, (req, res) =>
    res.writeHead(401).end(req.headers['x-forwarded-host']),
  )
  const auth = { forward: { url: `http://127.0.0.1:${login.port}` } }
  const config = testConfig({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [
      { path: '/private', host: 'www.shop.example', respond: { status: 200 }, auth },
      { path: '/*', host: '*.shop.example', redirect: 'https://{host}/*' },
    ],
  })
  const { url } = await startFront(t, new StubMembership(), config)
  for (const [name, value, wanted] of [
    ['x-forwarded-host', 'other.example', 'www'],
    ['forwarded', 'host=other.example', 'www'],
    ['x-forwarded-host', 'shop.example', 'www'],
    ['x-forwarded-host', 'othershop.example', 'www'],
    ['x-forwarded-host', 'other.example/.shop.example', 'www'],
    ['x-forwarded-host', 'other.example;.shop.example', 'www'],
    ['x-forwarded-host', 'eu.shop.example:1@other.example', 'www'],
    ['x-forwarded-host', 'EU.shop.example.:80', 'eu'],
    ['x-forwarded-host', 'us.shop.example, eu.shop.example, inner', 'eu'],
    ['forwarded', 'host="eu.shop.example:80"', 'eu'],
  ] as const) {
    const headers = { host: 'www.shop.example', [name]: value }
    const moved = await request(`${url}/cart`, { headers })
    t.equal(moved.headers.location, `https://${wanted}.shop.example/cart`, value)
    t.equal(await (await request(`${url}/private`, { headers })).body.text(), 'www.shop.example')
  }
})

t.test('a worker gets the same headers with a WebSocket as with a request', async (t) => {
  const host = await StubHost.open(t, 'n1')
  const requestHeaders = { set: { 'X-Role': 'guest' }, remove: ['X-Debug'] }
  const { port } = await roomFront(t, host.owner(1), {
    front: { requestId: false },
    routes: [{ path: '/room/:key', worker: '/w/room.ts', requestHeaders }],
  })
  const lines = [
    'GET http://shop.example/room/a HTTP/1.1',
    'Host: other.example',
    'Connection: Upgrade, X-Hop',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
    ...['X-Forwarded-Host', 'X-Forwarded-Port', 'X_Forwarded_For', 'Forwarded', 'aries_worker']
      .concat('X-Hop', 'X-Role', 'X-Debug', 'X-Own')
      .map((name) => `${name}: mine`),
  ]
  const client = await dial(t, port)
  client.write(`${lines.join('\r\n')}\r\n\r\n`)
  await until('the host hears of it', () => host.of('open').length === 1)
  t.strictSame(
    host.of('open')[0]!.headers.map((line) => line.join(': ').toLowerCase()),
    [
      'host: shop.example',
      'x-own: mine',
      'x-role: guest',
      'x-forwarded-host: shop.example',
      'x-forwarded-for: 127.0.0.1',
      'x-forwarded-proto: http',
    ],
  )
})

/** A server that keeps what each connection sends, and never answers. */
async function recorder(t: Test): Promise<{ port: number; connections: RawSocket[] }> {
  const connections: RawSocket[] = []
  const server = createServer((socket) => connections.push(new RawSocket(socket)))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => {
    for (const { socket } of connections) socket.destroy()
    server.close()
  })
  return { port: (server.address() as AddressInfo).port, connections }
}

t.test('passes on both addresses of a PROXY header, whatever their families', async (t) => {
  const server = await recorder(t)
  const listeners = ['v1', 'v2'].map((sendProxyProtocol, i) => ({
    tcp: `127.0.0.${i + 1}:0`,
    upstreams: [`tcp://127.0.0.1:${server.port}`],
    proxyProtocol: { from: ['127.0.0.0/8'] },
    sendProxyProtocol,
  }))
  const routes = [{ path: '/', respond: {} }]
  const { front } = await startFront(t, new StubMembership(), testConfig({ listeners, routes }))
  for (const [said, remoteAddress, localAddress] of [
    ['2001:db8::7 ::ffff:10.0.0.1', '2001:db8::7', '10.0.0.1'],
    ['::ffff:c000:207 2001:db8::1', '192.0.2.7', '2001:db8::1'],
    ['0:0:0:0:0:FFFF:192.0.2.7 ::ffff:10.0.0.1', '192.0.2.7', '10.0.0.1'],
    ['64:ff9b::192.0.2.7 fe80::1%eth0', '64:ff9b::c000:207', 'fe80::1'],
  ]) {
    for (const { host, port } of front.addresses()) {
      const end = `end ${said} ${host}`
      const client = connect(port, host).on('error', () => {})
      t.teardown(() => client.destroy())
      client.write(`PROXY TCP6 ${said} 50000 25\r\n${end}`)
      const own = () => server.connections.find(({ text }) => text.endsWith(end))
      await until('the server has it', () => own() !== undefined)
      const peer = parseProxyHeader(Buffer.from(own()!.text, 'latin1'))?.peer
      t.strictSame(peer, { remoteAddress, remotePort: 50_000, localAddress, localPort: 25 }, end)
    }
  }
})

t.test('a client that resets its connection at once is not taken for the front', async (t) => {
  const server = await recorder(t)
  const at = `127.0.0.1:${server.port}`
  const config = testConfig({
    listeners: [
      { tcp: '127.0.0.1:0', upstreams: [`tcp://${at}`], sendProxyProtocol: 'v1' },
      { http: '127.0.0.2:0' },
    ],
    routes: [{ path: '/*', upstreams: [{ url: `http://${at}`, sendProxyProtocol: 'v1' }] }],
  })
  const { front } = await startFront(t, new StubMembership(), config)
  for (const { host, port } of front.addresses()) {
    for (let i = 0; i < 100; i++) {
      const client = connect(port, host).on('error', () => {})
      await once(client, 'connect')
      client.write('GET /gone HTTP/1.1\r\nHost: a\r\n\r\n')
      client.resetAndDestroy()
    }
    const last = connect(port, host).on('error', () => {})
    t.teardown(() => last.destroy())
    last.write(`GET /${host} HTTP/1.1\r\nHost: a\r\n\r\n`)
    await until('the last arrives', () =>
      server.connections.some(({ text }) => text.includes(`/${host}`)),
    )
  }
  const unnamed = server.connections.filter(({ text }) => text.startsWith('PROXY UNKNOWN\r\nGET'))
  t.equal(unnamed.length, 0)
})
