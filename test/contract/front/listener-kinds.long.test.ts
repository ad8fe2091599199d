/** Listeners that route by the server name of TLS, and those at Unix sockets. */

import { once } from 'node:events'
import { existsSync, readFileSync, renameSync, statSync, unlinkSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { connect as connectTls, createServer as createTls } from 'node:tls'
import t, { type Test } from 'tap'
import { ask } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { pair, tlsFile } from '../../helpers/tls.ts'

const { cert, key } = pair('shop')
const ca = readFileSync(tlsFile('ca.pem'))
const tcpUrl = async (t: Test, server: Server) => (await listen(t, server, { scheme: 'tcp' })).url

/** Everything that comes until the end, or what went wrong. */
const all = (socket: Socket): Promise<string> => buffer(socket).then(String, (error) => error.code)

t.test('forwards raw TLS connections by server name', async (t) => {
  const options = { cert, key, ALPNProtocols: ['h2', 'x'] }
  const named = (name: string) =>
    tcpUrl(
      t,
      createTls(options, (socket) => socket.end(name)),
    )

  const sni = [
    { names: ['shop.example'], alpn: ['h2'], upstreams: [await named('h2')] },
    { names: ['shop.example', '*.other.example'], upstreams: [await named('named')] },
  ]
  const listeners = [{ tcp: '127.0.0.1:0', sni }]
  const front = await sharedFront({ listeners, front: { shards: 2 } })
  const ask = (servername: string, ALPNProtocols: string[] = []) =>
    all(connectTls({ ...front.listeners[0], rejectUnauthorized: false, servername, ALPNProtocols }))
  t.equal(await ask('shop.example', ['h2']), 'h2')
  t.equal(await ask('shop.example'), 'named')
  t.equal(await ask('SHOP.example', ['x']), 'named')
  t.equal(await ask('a.other.example'), 'named')
  t.match(await ask('a.b.other.example'), /UNRECOGNIZED_NAME/)
  t.match(await ask('other.example'), /UNRECOGNIZED_NAME/)

  await front.reload({ listeners, front: { shards: 2, headTimeoutMs: '300ms' } })
  t.equal(await all(connect(front.listeners[0]!)), 'ECONNRESET', 'no ClientHello in time')
  await front.counts({ aries_front_sni_failures_total: 3 })
})

t.test('a port that routes by server name passes silent clients on to its upstreams', async (t) => {
  const mail = createServer({ allowHalfOpen: true }, (socket) => {
    socket.end('220 mail')
  })
  const named = createTls({ cert, key }, (socket) => socket.end('named'))
  const listener = {
    tcp: '127.0.0.1:0',
    sni: [{ names: ['shop.example'], upstreams: [await tcpUrl(t, named)] }],
    upstreams: [await tcpUrl(t, mail)],
  }
  const front = await sharedFront({
    listeners: [listener, { ...listener, tcp: '127.0.0.2:0', helloWaitMs: 600_000 }],
    front: { headTimeoutMs: 600_000 },
  })
  const [usual, patient] = front.listeners
  // Its first byte arrives in time, and the rest after the wait.
  const slow = connect(usual!)
  t.teardown(() => slow.destroy())
  await new Promise((done) => slow.write('\x16', done))
  const late = connect(patient!)
  t.teardown(() => late.destroy())
  t.equal(await all(connect(usual!)), '220 mail')
  t.equal(await all(connect(patient!).end()), '220 mail', 'it ended its side')
  t.equal(slow.bytesRead, 0)
  t.equal(await all(connectTls({ socket: late, servername: 'shop.example', ca })), 'named')
})

t.test('a Unix socket: permissions, a stale file, a reload and its end', async (t) => {
  const { dir: folder } = await sharedFront({ routes: [{ path: '/', respond: {} }] })
  const [path, other] = [join(folder, 'a.sock'), join(folder, 'b.sock')]
  const settings = {
    routes: [
      {
        path: '/',
        upstreams: [(await serve(t, (req, res) => res.end(req.headers['x-forwarded-for']))).url],
      },
    ],
    front: { trustedProxies: ['unix'] },
  }
  const config = { ...settings, listeners: [{ http: `unix:${path}`, mode: '606' }] }
  writeFileSync(path, '')

  await t.rejects(sharedFront(config), /not a socket/)
  unlinkSync(path)
  const left = createServer((socket) => socket.destroy()).listen(path)
  await once(left, 'listening')
  await t.rejects(sharedFront(config), /ARIES_E_PORT_IN_USE/)
  // What a killed process leaves: the file without a listener.
  renameSync(path, other)
  left.close()
  await once(left, 'close')
  renameSync(other, path)
  const front = await sharedFront(config)
  t.equal(statSync(path).mode & 0o777, 0o606)
  const headers = { 'x-forwarded-for': '192.0.2.9' }
  const through = async (socketPath: string) =>
    (await ask('http://localhost', '/', { socketPath, headers })).text
  t.equal(await through(path), '192.0.2.9, unix')
  await front.reload({ ...settings, listeners: [{ http: `unix:${path}`, mode: '600' }] })
  t.equal(statSync(path).mode & 0o777, 0o600, 'a reload takes permissions away')
  await front.reload({ ...settings, listeners: [{ http: `unix:${other}` }] })
  t.equal(existsSync(path), false)
  t.equal(await through(other), '192.0.2.9, unix')
  await front.stop()
  t.equal(existsSync(other), false)
})
