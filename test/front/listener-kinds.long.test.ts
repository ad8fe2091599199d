/** Listeners that know who the client is by a PROXY header, by its server name, at a Unix socket. */
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer as createHttp, request } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectTls, createServer as createTls } from 'node:tls'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { proxyHeader } from '../../src/net/proxy-protocol.ts'
import { until } from '../helpers/until.ts'
import { ask as askHttp2 } from './http2/harness.ts'
import { startFront } from './start.ts'
import { StubMembership, testConfig } from './stubs.ts'

const TLS = fileURLToPath(new URL('fixtures/tls/', import.meta.url))
const [cert, key, ca] = ['shop.pem', 'shop.key', 'ca.pem'].map((name) => readFileSync(TLS + name))
const PEER = {
  remoteAddress: '192.0.2.7',
  remotePort: 4321,
  localAddress: '198.51.100.2',
  localPort: 443,
}

type At = { readonly host: string; readonly port: number }

async function open(t: Test, server: Server): Promise<number> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

/** An HTTP server that says who it was told the client is. */
async function whoServer(t: Test): Promise<string> {
  const server = createHttp((request, response) => {
    response.end(`${request.headers['x-forwarded-for']} ${request.headers['x-forwarded-proto']}`)
  })
  t.teardown(() => server.closeAllConnections())
  return `http://127.0.0.1:${await open(t, server)}`
}

/** Everything that comes until the end, or the code of what went wrong. */
function all(socket: Socket): Promise<string> {
  let got = ''
  return new Promise((resolve) => {
    socket.on('data', (data) => {
      got += String(data)
    })
    socket.on('end', () => resolve(got))
    socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'))
  })
}

const GET = 'GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'

function bodyOf(answer: string): string {
  return answer.slice(answer.lastIndexOf('\r\n\r\n') + 4)
}

t.test('a PROXY header of a trusted proxy names the client', async (t) => {
  const config = testConfig({
    listeners: [
      {
        http: '127.0.0.1:0',
        proxyProtocol: { from: ['127.0.0.0/8'], timeoutMs: 300 },
      },
      {
        http: '127.0.0.2:0',
        proxyProtocol: { from: ['127.0.0.1'] },
        tls: { certificates: [{ cert: `${TLS}shop.pem`, key: `${TLS}shop.key` }] },
      },
      { http: '127.0.0.3:0', proxyProtocol: { from: ['10.0.0.0/8'] } },
    ],
    routes: [{ path: '/', upstreams: [await whoServer(t)] }],
  })
  const { front } = await startFront(t, new StubMembership(), config)
  const [plain, encrypted, strange] = front.addresses()
  const ask = async (to: At, first: Buffer | string, rest = ''): Promise<string> => {
    const socket = connect(to.port, to.host)
    t.teardown(() => socket.destroy())
    socket.write(first)
    if (rest !== '') setImmediate(() => socket.write(rest))
    return all(socket)
  }
  t.equal(bodyOf(await ask(plain!, proxyHeader('v1', PEER) + GET)), '192.0.2.7 http')
  t.equal(bodyOf(await ask(plain!, proxyHeader('v2', PEER), GET)), '192.0.2.7 http')
  t.equal(bodyOf(await ask(plain!, proxyHeader('v1', undefined) + GET)), '127.0.0.1 http')
  t.equal(await ask(plain!, GET), 'ECONNRESET', 'the header is missing')
  t.equal(await ask(plain!, 'PROXY TCP4 '), 'ECONNRESET', 'the header does not come in time')
  t.equal(bodyOf(await ask(strange!, GET)), '127.0.0.1 http', 'no proxy: taken as it is')
  t.match(await ask(strange!, proxyHeader('v1', PEER) + GET), /^HTTP\/1.1 400 /)
  await until('both are counted', () => front.stats().proxyFailures === 2)

  const raw = connect(encrypted!.port, encrypted!.host)
  raw.write(proxyHeader('v2', PEER))
  const secure = connectTls({ socket: raw, servername: 'shop.example', ca: ca! })
  t.teardown(() => raw.destroy())
  secure.write(GET)
  t.equal(bodyOf(await all(secure)), '192.0.2.7 https')
})

t.test('sends the PROXY header to upstreams over HTTP/1 and HTTP/2', async (t) => {
  const proxyProtocol = { from: ['127.0.0.1'] }
  const tls = { certificates: [{ cert: `${TLS}shop.pem`, key: `${TLS}shop.key` }] }
  const behind = await startFront(
    t,
    new StubMembership(),
    testConfig({
      listeners: [
        { http: '127.0.0.1:0', http2: true, proxyProtocol },
        { http: '127.0.0.2:0', tls, proxyProtocol },
      ],
      routes: [{ path: '/*', upstreams: [await whoServer(t)] }],
    }),
  )
  const [clear, secret] = behind.front.addresses().map((at) => at.port)
  const trust = { tls: { ca: `${TLS}ca.pem`, serverName: 'shop.example' } }
  const upstreams = [
    { url: `http://127.0.0.1:${clear}`, sendProxyProtocol: 'v1' },
    { url: `h2c://localhost:${clear}`, sendProxyProtocol: 'v2' },
    { url: `https://127.0.0.2:${secret}`, sendProxyProtocol: 'v2', ...trust },
    { url: `h2://127.0.0.2:${secret}`, sendProxyProtocol: 'v1', ...trust },
  ]
  const { front, port } = await startFront(
    t,
    new StubMembership(),
    testConfig({
      routes: upstreams.map((one, i) => ({
        path: `/${i}`,
        upstreams: [one],
        health: i === 0 ? { kind: 'tcp' } : { path: '/' },
      })),
      health: { intervalMs: 50 },
    }),
  )
  for (const [i, { url }] of upstreams.entries()) {
    for (const localAddress of ['127.0.0.5', '127.0.0.6']) {
      const socket = connect({ port, host: '127.0.0.1', localAddress })
      socket.write(GET.replace('/', `/${i}`))
      t.match(bodyOf(await all(socket)), `${localAddress} http`, url)
    }
  }
  const checked = () => behind.front.stats().connectionsTotal > 40
  await until('some checks', checked)
  t.equal(behind.front.stats().proxyFailures, 0)
  t.ok(front.states.list().every(({ state }) => state === 'in'))
})

t.test('forwards raw TLS connections by server name, and with a PROXY header', async (t) => {
  const serve = async (name: string): Promise<string> => {
    const server = createTls({ cert, key, ALPNProtocols: ['h2', 'x'] }, (socket) =>
      socket.end(name),
    )
    return `tcp://127.0.0.1:${await open(t, server)}`
  }
  let told = ''
  const plain = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (data) => {
      told += String(data)
      if (told.includes('hello?')) socket.end('plain')
    })
  })
  const config = testConfig({
    listeners: [
      {
        tcp: '127.0.0.1:0',
        sni: [
          { names: ['shop.example'], alpn: ['h2'], upstreams: [await serve('h2')] },
          { names: ['shop.example', '*.other.example'], upstreams: [await serve('named')] },
        ],
      },
      {
        tcp: '127.0.0.2:0',
        sni: [{ names: ['shop.example'], upstreams: [await serve('named')] }],
        upstreams: [`tcp://127.0.0.1:${await open(t, plain)}`],
        sendProxyProtocol: 'v1',
        proxyProtocol: { from: ['127.0.0.1'] },
      },
    ],
    routes: [{ path: '/', task: '/w/hello.ts' }],
    front: { headTimeoutMs: 300 },
  })
  const { front } = await startFront(t, new StubMembership(), config)
  const [byName, orPlain] = front.addresses()
  const ask = (servername: string, ALPNProtocols?: string[]): Promise<string> => {
    const options = { port: byName!.port, host: byName!.host, rejectUnauthorized: false }
    const protocols = ALPNProtocols ? { ALPNProtocols } : {}
    return all(connectTls({ ...options, servername, ...protocols }))
  }
  t.equal(await ask('shop.example', ['h2']), 'h2')
  t.equal(await ask('shop.example'), 'named')
  t.equal(await ask('SHOP.example', ['x']), 'named')
  t.equal(await ask('a.other.example'), 'named')
  t.match(await ask('a.b.other.example'), /UNRECOGNIZED_NAME/)
  t.match(await ask('other.example'), /UNRECOGNIZED_NAME/)
  const silent = connect(byName!.port, byName!.host)
  t.equal(await all(silent), 'ECONNRESET', 'no ClientHello in time')
  await until('they are counted', () => front.stats().sniFailures === 3)

  told = ''
  const socket = connect(orPlain!.port, orPlain!.host)
  socket.write(`${proxyHeader('v2', PEER).toString('latin1')}`, 'latin1')
  socket.write('hello?')
  t.equal(await all(socket), 'plain')
  t.equal(told, 'PROXY TCP4 192.0.2.7 198.51.100.2 4321 443\r\nhello?')
})

t.test('a Unix socket: permissions, a stale file, a reload and its end', async (t) => {
  // Paths of sockets have to be short.
  const folder = mkdtempSync(join(tmpdir(), 'aries-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const [path, other] = [join(folder, 'a.sock'), join(folder, 'b.sock')]
  const settings = {
    routes: [{ path: '/', upstreams: [await whoServer(t)] }],
    front: { trustedProxies: ['unix'], shards: 2 },
  }
  const config = testConfig({ ...settings, listeners: [{ http: `unix:${path}`, mode: '606' }] })
  writeFileSync(path, '')
  const membership = new StubMembership()
  await t.rejects(startFront(t, membership, config), { message: /not a socket/ })
  unlinkSync(path)
  const left = createServer((socket) => socket.destroy()).listen(path)
  await once(left, 'listening')
  await t.rejects(startFront(t, membership, config), { code: 'ARIES_E_PORT_IN_USE' })
  // What a killed process leaves: the file without a listener.
  renameSync(path, other)
  left.close()
  await once(left, 'close')
  renameSync(other, path)
  const { front } = await startFront(t, new StubMembership(), config)
  t.equal(statSync(path).mode & 0o777, 0o606)
  const ask = (socketPath: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const headers = { 'x-forwarded-for': '192.0.2.9' }
      request({ socketPath, path: '/', headers, agent: false }, (response) => {
        response.on('data', (data) => resolve(String(data)))
      })
        .on('error', reject)
        .end()
    })
  t.equal(await ask(path), '192.0.2.9, unix http')
  await front.setConfig(
    testConfig({ ...settings, listeners: [{ http: `unix:${path}`, mode: '600' }] }),
  )
  t.equal(statSync(path).mode & 0o777, 0o600, 'a reload takes permissions away')
  await front.setConfig(testConfig({ ...settings, listeners: [{ http: `unix:${other}` }] }))
  t.equal(existsSync(path), false)
  t.equal(await ask(other), '192.0.2.9, unix http')
  await front.stop()
  t.equal(existsSync(other), false)
})

t.test('a port that routes by server name passes silent clients on to its upstreams', async (t) => {
  const mail = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on('error', () => {}).end('220 mail')
  })
  const named = createTls({ cert, key }, (socket) => socket.end('named'))
  const listener = {
    tcp: '127.0.0.1:0',
    sni: [{ names: ['shop.example'], upstreams: [`tcp://127.0.0.1:${await open(t, named)}`] }],
    upstreams: [`tcp://127.0.0.1:${await open(t, mail)}`],
  }
  const config = testConfig({
    listeners: [listener, { ...listener, tcp: '127.0.0.2:0', helloWaitMs: 60_000 }],
    routes: [{ path: '/', respond: {} }],
  })
  const { front } = await startFront(t, new StubMembership(), config)
  const [usual, patient] = front.addresses() as readonly At[] as [At, At]
  // Its first byte arrives in time, and the rest after the wait.
  const slow = connect(usual.port, usual.host)
  t.teardown(() => slow.destroy())
  slow.write('\x16')
  const late = connect(patient.port, patient.host)
  t.teardown(() => late.destroy())
  t.equal(await all(connect(usual.port, usual.host)), '220 mail')
  t.equal(await all(connect(patient.port, patient.host).end()), '220 mail', 'it ended its side')
  t.equal(slow.bytesRead, 0)
  t.equal(await all(connectTls({ socket: late, servername: 'shop.example', ca: ca! })), 'named')
  t.equal(front.stats().sniFailures, 0)
})

t.test('behind a balancer that ends TLS, the listener or the PROXY header says so', async (t) => {
  const proxyProtocol = { from: ['127.0.0.0/8'] }
  const upstreams = [await whoServer(t)]
  const config = (scheme?: string) =>
    testConfig({
      listeners: [
        { http: '127.0.0.1:0', proxyProtocol, http2: true },
        { http: '127.0.0.2:0', scheme },
      ],
      routes: [
        { path: '/secret', scheme: 'https', respond: { body: 'secret' } },
        { path: '/*', upstreams },
      ],
    })
  const { front } = await startFront(t, new StubMembership(), config('https'))
  const [proxied, told] = front.addresses()
  const dial = ({ host, port }: At, first: Buffer | string = ''): Socket => {
    const socket = connect(port, host)
    t.teardown(() => socket.destroy())
    socket.write(first)
    return socket
  }
  const ask = async (socket: Socket, path = '/'): Promise<string> => {
    socket.write(GET.replace('/', path))
    return bodyOf(await all(socket))
  }
  const withTlv = (hex: string): Buffer => {
    const header = Buffer.concat([proxyHeader('v2', PEER), Buffer.from(hex, 'hex')])
    header.writeUInt16BE(header.length - 16, 14)
    return header
  }
  // As HAProxy writes it: the flags, the result of the check, and the version of TLS.
  const secure = withTlv('20000f0100000000210007544c5376312e33')
  t.equal(await ask(dial(proxied!, secure)), '192.0.2.7 https')
  t.equal(await ask(dial(proxied!, secure), '/secret'), 'secret')
  for (const tlv of ['', '2000050000000001', '200000', '2000000100026832']) {
    t.equal(await ask(dial(proxied!, withTlv(tlv))), '192.0.2.7 http', `TLVs: ${tlv}`)
  }
  const http2 = connectHttp2('http://a', { createConnection: () => dial(proxied!, secure) })
  t.teardown(() => http2.destroy())
  t.match(await askHttp2(http2, { ':path': '/' }), { body: '192.0.2.7 https' })

  t.match(await ask(dial(told!)), / https$/)
  const kept = dial(told!, 'GET /secret HTTP/1.1\r\nHost: a\r\n\r\n')
  await once(kept, 'data')
  await front.setConfig(config())
  await until('connections of the earlier setting end', () => kept.readableEnded || kept.closed)
  t.match(await ask(dial(told!)), / http$/)
})
