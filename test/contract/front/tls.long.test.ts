import { once } from 'node:events'
import { copyFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect as connectPlain } from 'node:net'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls'
import t from 'tap'
import { sharedFront, startFront } from '../../helpers/front.ts'
import { askRaw, dial, RawSocket } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const ca = readFileSync(tlsFile('ca.pem'))

async function start(t: Teardown, tls: object | undefined) {
  const origin = await serve(t, (req, res) => res.end(req.headers['x-forwarded-proto']))
  const config = (terms: object | undefined, http2?: boolean) => ({
    listeners: [{ http: '127.0.0.1:0', http2, ...(terms && { tls: terms }) }],
    routes: [{ path: '/*', upstreams: [origin.url] }],
    front: { headTimeoutMs: 600_000 },
  })
  const front = await sharedFront(config(tls))
  return { front, port: front.port, config }
}

async function secure(
  t: Teardown,
  port: number,
  servername: string,
  options: ConnectionOptions = {},
): Promise<TLSSocket> {
  const socket = connect({ port, host: '127.0.0.1', ca, servername, ...options })
  t.teardown(() => socket.destroy())
  await new Promise<void>((resolve, reject) => {
    socket.once('secureConnect', resolve).once('error', reject)
  })
  return socket
}

/** The status and the scheme that the upstream was told. */
async function ask(socket: TLSSocket): Promise<string> {
  const { status, body } = await new RawSocket(socket).get('/x')
  return `${status} ${body}`
}

const nameOf = (socket: TLSSocket) => socket.getPeerCertificate().subject.CN

t.test('a client gets the certificate for the host that it names', async (t) => {
  const { port } = await start(t, { certificates: [pairFiles('shop'), pairFiles('any')] })
  const socket = await secure(t, port, 'shop.example', { ALPNProtocols: ['http/1.1'] })
  t.equal(nameOf(socket), 'shop.example')
  t.equal(socket.alpnProtocol, 'http/1.1')
  t.equal(socket.getProtocol(), 'TLSv1.3')
  t.match(await ask(socket), '200 https')
  t.match(await ask(socket), '200 https', 'the connection is kept')
  const old = await secure(t, port, 'shop.example', { maxVersion: 'TLSv1.2' })
  const again = { maxVersion: 'TLSv1.2', session: old.getSession()! } as const
  t.ok((await secure(t, port, 'shop.example', again)).isSessionReused(), 'old clients resume, too')
  t.equal(nameOf(await secure(t, port, 'B.any.example')), 'any.example')
  t.equal(nameOf(await secure(t, port, 'b.any.example.')), 'any.example')
  await t.rejects(secure(t, port, 'a.b.any.example'), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' })
  t.equal(
    nameOf(await secure(t, port, '', { checkServerIdentity: () => undefined })),
    'shop.example',
  )
})

t.test('the key exchange resists quantum computers, or else is the cheapest', async (t) => {
  const { port } = await start(t, { certificates: [pairFiles('shop'), pairFiles('any')] })
  for (const [ecdhCurve, name] of [
    ['X25519:X25519MLKEM768', 'X25519MLKEM768'],
    ['X25519:P-256:P-384', 'X25519'],
    ['P-256:P-384', 'prime256v1'],
    ['P-384', 'secp384r1'],
    ['P-521', 'secp521r1'],
  ] as const) {
    const socket = await secure(t, port, 'b.any.example', { ecdhCurve })
    t.match(socket.getEphemeralKeyInfo(), { name: new RegExp(`^${name}$`) }, ecdhCurve)
  }
})

t.test('a client gets a certificate that it can verify', async (t) => {
  const certificates = [
    pairFiles('shop'),
    pairFiles('any'),
    pairFiles('rsa'),
    pairFiles('common-name'),
  ]
  const { port } = await start(t, { certificates })
  const kinds = { EC: 'ECDSA+SHA256', RSA: 'RSA-PSS+SHA256:RSA+SHA256' }
  for (const name of ['shop.example', 'b.any.example']) {
    for (const [kind, sigalgs] of Object.entries(kinds)) {
      for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
        const options = { sigalgs, maxVersion, rejectUnauthorized: false }
        const { modulus } = (await secure(t, port, name, options)).getPeerCertificate()
        t.equal(modulus === undefined ? 'EC' : 'RSA', kind, `${name} ${kind} ${maxVersion}`)
      }
    }
  }
  const old = await secure(t, port, 'old.example', { rejectUnauthorized: false })
  t.equal(nameOf(old), 'old.example', 'only the common name has the host')
})

t.test('a client gets the most specific certificate that it can verify', async (t) => {
  const clients: [wanted: string, ConnectionOptions][] = [
    ['own.any.example', {}],
    ['own.any.example', { maxVersion: 'TLSv1.2' }],
    ['own.any.example', { sigalgs: 'RSA-PSS+SHA256:RSA+SHA256' }],
    ['any.example', { sigalgs: 'ECDSA+SHA256' }],
    ['any.example', { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' }],
  ]
  const [ecdsa, rsa] = [pairFiles('any'), pairFiles('own')]
  for (const certificates of [
    [ecdsa, rsa],
    [rsa, ecdsa],
  ]) {
    const { port } = await start(t, { certificates })
    const nameFor = async (host: string, options: ConnectionOptions) =>
      nameOf(await secure(t, port, host, { ...options, rejectUnauthorized: false }))
    for (const [wanted, options] of clients) {
      t.equal(await nameFor('own.any.example', options), wanted, JSON.stringify(options))
    }
    t.equal(await nameFor('b.any.example', {}), 'any.example')
  }
})

t.test('HTTP without TLS gets 400, or a redirect', async (t) => {
  const { port, front, config } = await start(t, { certificates: [pairFiles('shop')] })
  const ask = (path: string) => front.ask(path, { headers: { host: 'shop.example:443' } })
  t.match(await ask('/a?b'), { status: 400, text: /ARIES_E_BAD_REQUEST.*https/ })
  await front.reload(config({ certificates: [pairFiles('shop')], redirectHttp: true }))
  t.match(await ask('/a?b'), { status: 308, headers: { location: 'https://shop.example:443/a?b' } })
  const device = connectPlain(port, '127.0.0.1').setEncoding('latin1')
  device.write('GET /?q=ü HTTP/1.1\nHost: a\n\n')
  t.match((await device.toArray()).join(''), 'Location: https://a/?q=%C3%BC\r\n')
  await secure(t, port, 'shop.example')
})

t.test('HTTP/2 where the client prefers or the listener allows it', async (t) => {
  const tls = { certificates: [pairFiles('shop')] }
  const { port, front, config } = await start(t, tls)
  const both = { ALPNProtocols: ['http/1.1', 'h2'] }
  const socket = await secure(t, port, 'shop.example', both)
  t.equal(socket.alpnProtocol, 'h2')
  const client = connectHttp2('https://shop.example', { createConnection: () => socket })
  t.teardown(() => client.destroy())
  t.equal(await readText(client.request({ ':path': '/x' })), 'https')
  await front.reload(config(tls, false))
  t.equal((await secure(t, port, 'shop.example', both)).alpnProtocol, 'http/1.1')
  t.equal(client.closed, false, 'what was agreed on stays')
})

t.test('sends GOAWAY when a name or the listener is removed', async (t) => {
  const held: (() => void)[] = []
  const origin = await serve(t, (req, res) => {
    if (req.url === '/slow') held.push(() => res.end('slow'))
    else res.end('quick')
  })
  const config = (listeners: object[]) => ({
    listeners,
    routes: [{ path: '/*', upstreams: [origin.url] }],
  })
  const http = '127.0.0.1:0'
  const both = { http, tls: { certificates: [pairFiles('shop'), pairFiles('any')] } }
  const front = await sharedFront(config([both]))
  const { port } = front
  const dial = async () => {
    const socket = await secure(t, port, 'shop.example', { ALPNProtocols: ['h2'] })
    const client = connectHttp2('https://shop.example', { createConnection: () => socket })
    t.teardown(() => client.destroy())
    const told = { goaway: false }
    client.on('goaway', () => {
      told.goaway = true
    })
    const ask = (path: string) => readText(client.request({ ':path': path }))
    return { client, told, ask }
  }
  const first = await dial()
  const slow = first.ask('/slow')
  await until('it is there', () => held.length === 1)
  await front.reload(config([both]))
  t.equal(await first.ask('/'), 'quick', 'a reload that takes nothing away closes nothing')
  t.equal(first.told.goaway, false)
  await front.reload(config([{ http, tls: { certificates: [pairFiles('shop')] } }]))
  await until('it hears of it', () => first.told.goaway)
  held[0]!()
  t.equal(await slow, 'slow')
  await until('its connection is over', () => first.client.destroyed)

  const second = await dial()
  t.equal(await second.ask('/'), 'quick')
  await front.reload(config([{ http: 'localhost:0' }]))
  await until('it hears of it', () => second.told.goaway)
})

t.test('a client that ends with its request gets its answer', async (t) => {
  const { port } = await start(t, { certificates: [pairFiles('shop')] })
  const at = { port, host: '127.0.0.1', allowHalfOpen: true }
  const socket = connect({ ...at, ca, servername: 'shop.example' })
  t.teardown(() => socket.destroy())
  socket.end('GET /x HTTP/1.1\r\nHost: a\r\n\r\n')
  // While the answer is late, the front probes such a client.
  t.match(
    await readText(socket),
    /^(HTTP\/1\.1 100 Continue\r\n\r\n)*HTTP\/1\.1 200 OK\r\n.*https$/s,
  )
})

t.test('uses replaced files for new clients when both fit together', async (t) => {
  const dir = t.testdir()
  const [cert, key] = [join(dir, 'cert.pem'), join(dir, 'key.pem')]
  const put = (from: string, to: string): void => {
    copyFileSync(tlsFile(from), `${to}.new`)
    renameSync(`${to}.new`, to)
  }
  put('shop.pem', cert)
  put('shop.key', key)
  const { port } = await start(t, { certificates: [{ cert, key }] })
  const serial = async () =>
    (await secure(t, port, 'shop.example')).getPeerCertificate().serialNumber
  const old = await serial()
  const kept = await secure(t, port, 'shop.example')
  put('next.pem', cert)
  t.equal(await serial(), old, 'its key is not there yet')
  put('next.key', key)
  await until('the new one is in use', async () => (await serial()) !== old)
  writeFileSync(cert, 'nonsense')
  await ask(kept)
  t.not(await serial(), old)
})

t.test('refuses unusable files with the reason', async (t) => {
  const of = (cert: string, key: string) => ({
    certificates: [{ cert: tlsFile(cert), key: tlsFile(key) }],
  })
  const refused = (tls: object, message: RegExp) => t.rejects(start(t, tls), message)
  await refused(of('shop.pem', 'any.key'), /is not the certificate of the key in .*any\.key/)
  await refused(of('none.pem', 'shop.key'), /none\.pem cannot be used: ENOENT/)
  await refused(of('shop.key', 'shop.key'), /shop\.key cannot be used/)

  const { port, front, config } = await start(t, { certificates: [pairFiles('shop')] })
  await t.rejects(front.reload(config(of('shop.pem', 'any.key'))), /ARIES_E_CONFIG/)
  await ask(await secure(t, port, 'shop.example'))
  await front.reload(config({ certificates: [pairFiles('any')] }))
  t.equal(nameOf(await secure(t, port, 'a.any.example')), 'any.example')
  await front.reload(config(undefined))
  t.equal((await front.ask('/x')).status, 200, 'without TLS from now on')
})

const FAILURES = 'aries_front_tls_failures_total'
const HALF_A_HELLO = '\x16\x03\x01\x02\0\x01'

t.test('refuses other protocols and old versions, and notices clients that leave', async (t) => {
  const tls = { certificates: [pairFiles('shop')], minVersion: 'TLSv1.3' }
  const listeners = [{ http: '127.0.0.1:0', tls }]
  const routes = [{ path: '/*', respond: {} }]
  const front = await startFront(t, { listeners, routes, front: { headTimeoutMs: 600_000 } })
  const greet = (options: ConnectionOptions) => secure(t, front.port, 'shop.example', options)
  await t.rejects(greet({ maxVersion: 'TLSv1.2' }), /protocol version/)
  await t.rejects(greet({ ALPNProtocols: ['spdy/3'] }), /no application protocol/)
  await askRaw(t, front.port, 'SSH-2.0-x\r\n')
  const modern = await greet({ ALPNProtocols: ['h2'] })
  await once(
    connectHttp2('https://a', { createConnection: () => modern }).on('error', () => {}),
    'remoteSettings',
  )
  const old = await greet({ ALPNProtocols: ['http/1.0'] })
  await front.counts({ [FAILURES]: 3, aries_front_connections: 2 })
  // With an end, not a reset: nothing is left to be read.
  for (const socket of [modern, old]) socket.destroy()
  for (const begun of ['', HALF_A_HELLO]) {
    const [ends, closes, resets] = await Promise.all([1, 2, 3].map(() => dial(t, front.port, true)))
    // Clients are accepted in order, so these were when a later one is served.
    ;(await greet({})).destroy()
    ends!.socket.end(begun, 'latin1')
    closes!.socket.end(begun, 'latin1').destroySoon()
    resets!.socket.write(begun, 'latin1', () => resets!.socket.resetAndDestroy())
    await ends!.gone()
  }
  await front.counts({ [FAILURES]: (count) => count >= 9, aries_front_connections: 0 })
})

t.test('a handshake may take as long as `headTimeoutMs`, also after a reload', async (t) => {
  const listeners = [false, true].map((redirectHttp) => ({
    http: '127.0.0.1:0',
    tls: { certificates: [pairFiles('shop')], redirectHttp },
  }))
  const routes = [{ path: '/*', respond: { body: 'https' } }]
  const front = await sharedFront({ listeners, routes, front: { headTimeoutMs: 600_000 } })
  const patient = front.listeners.map(({ port }) => connectPlain(port, '127.0.0.1'))
  for (const { port } of front.listeners) await secure(t, port, 'shop.example')
  await front.reload({ listeners, routes, front: { headTimeoutMs: 1_000 } })
  let served: TLSSocket | undefined
  await until('a handshake is in time', async () => {
    served = await secure(t, front.port, 'shop.example')
    return (await ask(served)) === '200 https'
  })
  await Promise.all(front.listeners.map(({ port }) => askRaw(t, port, HALF_A_HELLO)))
  t.equal(await ask(served!), '200 https', 'the limit ends with the handshake')
  for (const socket of patient)
    t.equal(await ask(await secure(t, 0, 'shop.example', { socket })), '200 https')
})
