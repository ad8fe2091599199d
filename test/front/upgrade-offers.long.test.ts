/** What becomes of `Upgrade` on each kind of route, in a cluster with a key. */
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import t from 'tap'
import { TestCluster } from '../helpers/cluster.ts'
import { KeptConnection } from './start.ts'

/** Takes every offer that reaches it, except `declined`. */
const origin = createServer(
  { shouldUpgradeCallback: ({ headers }) => headers.upgrade !== 'declined' },
  (req, res) => req.resume().on('end', () => res.end('plain')),
)
origin.on('upgrade', ({ headers }, socket) => {
  socket.end(`HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: ${headers.upgrade}\r\n\r\n`)
})
await new Promise<void>((done) => origin.listen(0, '127.0.0.1', done))
const upstreams = [`http://127.0.0.1:${(origin.address() as AddressInfo).port}`]
const cluster = await TestCluster.start({
  nodes: 1,
  key: 'a-key-for-this-test-0123456789',
  routes: [
    { path: '/origin', upstreams },
    { path: '/library', upstreams, forwarder: 'http-proxy' },
    { path: '/files/*', files: import.meta.dirname },
    { path: '/fixed', respond: { body: 'fixed' } },
  ],
})
t.teardown(async () => {
  await cluster.stop()
  origin.close().closeAllConnections()
})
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
  const response = await new Promise<string>((resolve, reject) => {
    const socket = connect(port, '127.0.0.1').on('error', reject)
    socket.once('data', (data) => {
      resolve(String(data))
      socket.destroy()
    })
    socket.write(request)
  })
  return Number(response.slice(9, 12))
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
  const client = new KeptConnection(t, port)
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
  client.write(offer('declined', '/files/fixtures/tls/ca.pem'))
  t.match(await client.answer(), { status: 200 })
  t.match(await client.get('/counter/b'), { body: /"value":4/ })
})

t.test('an upstream may take other protocols', async (t) => {
  t.equal(await statusOf(offer('SPDY/3.1', '/origin', 'POST')), 101)
  t.equal(await statusOf(offer('WebSocket', '/library')), 101)
})
