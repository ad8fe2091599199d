/** TLS at TCP listeners, and what targets learn of the certificates of clients. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect as connectTcp, createServer } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { type ConnectionOptions, connect } from 'node:tls'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { namedServer } from '../../helpers/named-servers.ts'
import { listen } from '../../helpers/servers.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'

const certificates = [pairFiles('shop')]
const ca = tlsFile('client.pem')
const echo = await listen(
  t,
  createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)),
  { scheme: 'tcp' },
)
const backend = { upstreams: [echo.url], health: { kind: 'none' } }

function exchange(options: ConnectionOptions, data: Buffer | string): Promise<Buffer> {
  const socket = connect({ rejectUnauthorized: false, ...options }, () => socket.end(data))
  return buffer(socket).catch(() => Buffer.alloc(0))
}

t.test(
  'passes the decrypted bytes and their end, whatever protocol the client offers',
  async (t) => {
    const front = await sharedFront({
      listeners: [{ tcp: '127.0.0.1:0', tls: { certificates }, ...backend }],
    })
    for (const data of [randomBytes(1), randomBytes(8_000_000)])
      t.ok(data.equals(await exchange({ ...front.listeners[0], ALPNProtocols: ['mqtt'] }, data)))
  },
)

t.test('negotiates the protocols of `alpn`, which a reload can change', async (t) => {
  // With a second kind of key, the name has a server of its own.
  for (const pairs of [certificates, [pairFiles('any'), ...certificates, pairFiles('rsa')]]) {
    const settings = (alpn?: string[]) => ({
      listeners: [{ tcp: '127.0.0.1:0', tls: { certificates: pairs, alpn }, ...backend }],
    })
    const front = await sharedFront(settings(['postgresql', 'mqtt']))
    const choiceOf = async (...ALPNProtocols: string[]) => {
      const options = { ...front.listeners[0], servername: 'shop.example', ALPNProtocols }
      const socket = connect({ ...options, rejectUnauthorized: false })
      const choice = await once(socket, 'secureConnect').then(
        () => socket.alpnProtocol,
        () => 'refused',
      )
      socket.destroy()
      return choice
    }
    t.strictSame(
      [await choiceOf('mqtt', 'postgresql'), await choiceOf(), await choiceOf('h2')],
      ['postgresql', false, 'refused'],
    )
    const open = connect({ ...front.listeners[0], rejectUnauthorized: false })
    open.write('a')
    await once(open, 'data')
    await front.reload(settings())
    t.equal(await choiceOf('postgresql'), false)
    t.equal(String(await buffer(open.end('stays'))), 'stays')
    await t.rejects(front.reload(settings(['a b'])), /alpn\[0\].*one ALPN protocol/)
  }
})

t.test('only clients with a valid certificate reach the server', async (t) => {
  const front = await sharedFront({
    backends: { echo: backend },
    listeners: [{ tcp: '127.0.0.1:0', tls: { certificates, clientAuth: { ca } }, backend: 'echo' }],
  })
  const before = echo.sockets.length
  const echoTo = async (identity: object) =>
    String(await exchange({ ...front.listeners[0], ...identity }, 'hi'))
  t.strictSame(
    [await echoTo({}), await echoTo(pair('own')), await echoTo(pair('client'))],
    ['', '', 'hi'],
  )
  t.equal(echo.sockets.length, before + 1)
})

t.test('a client can neither supply a chain nor skip it by resuming', async (t) => {
  const app = await namedServer(t, 'app')
  const start = (headers: object) =>
    sharedFront({
      listeners: [{ http: '127.0.0.1:0', tls: { certificates, clientAuth: { ca, ...headers } } }],
      routes: [{ path: '/*', upstreams: [app.url] }],
    })
  const request = 'GET / HTTP/1.0\r\nHost: a\r\nClient-Cert-Chain: :mine:\r\n\r\n'
  const front = await start({ certificateHeader: 'Client-Cert' })
  const seen = String(await exchange({ ...front.listeners[0], ...pair('client') }, request))
  t.match(seen, 'client-cert')
  t.notMatch(seen, ':mine:')
  await start({ chainHeader: 'Client-Cert-Chain' })
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    const options: ConnectionOptions = { ...pair('client'), maxVersion, rejectUnauthorized: false }
    for (const socket of [1, 2].map(() => connectTcp(front.listeners[0]!))) {
      const secured = connect({ ...options, socket }).on(
        'session',
        (session) => (options.session = session),
      )
      await once(secured, 'secureConnect')
      t.notOk(secured.isSessionReused())
      await buffer(secured.end(request))
    }
  }
})
