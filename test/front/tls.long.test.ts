import { copyFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect as connectPlain, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { Agent, request } from 'undici'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { StubMembership, serve, type Teardown, testConfig } from './stubs.ts'

// By an authority that nobody knows, until the year 2126.
const fixture = (name: string): string =>
  fileURLToPath(new URL(`./fixtures/tls/${name}`, import.meta.url))
const pair = (name: string) => ({ cert: fixture(`${name}.pem`), key: fixture(`${name}.key`) })
const ca = readFileSync(fixture('ca.pem'))

async function start(t: Teardown, tls: object | undefined) {
  const origin = await serve(t, (req, res) => res.end(req.headers['x-forwarded-proto']))
  const config = (terms: object | undefined, http2?: boolean) =>
    testConfig({
      listeners: [{ http: '127.0.0.1:0', http2, ...(terms && { tls: terms }) }],
      routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${origin.port}`] }],
    })
  return { ...(await startFront(t, new StubMembership(), config(tls))), config }
}

async function open(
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

async function ask(socket: TLSSocket): Promise<string> {
  let text = ''
  const onMessage = (chunk: Buffer): void => {
    text += String(chunk)
  }
  socket.on('data', onMessage)
  socket.write('GET /x HTTP/1.1\r\nHost: a\r\n\r\n')
  await until('an answer', () => text.endsWith('\r\n\r\nhttps'))
  socket.off('data', onMessage)
  return text
}

const nameOf = (socket: TLSSocket) => socket.getPeerCertificate().subject.CN

t.test('a client gets the certificate for the host that it names', async (t) => {
  const { port } = await start(t, { certificates: [pair('shop'), pair('any')] })
  const socket = await open(t, port, 'shop.example', { ALPNProtocols: ['http/1.1'] })
  t.equal(nameOf(socket), 'shop.example')
  t.equal(socket.alpnProtocol, 'http/1.1')
  t.equal(socket.getProtocol(), 'TLSv1.3')
  t.match(await ask(socket), /^HTTP\/1\.1 200 OK/)
  t.match(await ask(socket), /^HTTP\/1\.1 200 OK/, 'the connection is kept')
  t.equal(nameOf(await open(t, port, 'B.any.example')), 'any.example')
  t.equal(nameOf(await open(t, port, 'b.any.example.')), 'any.example')
  await t.rejects(open(t, port, 'a.b.any.example'), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' })
  t.equal(nameOf(await open(t, port, '', { checkServerIdentity: () => undefined })), 'shop.example')
})

t.test('a client gets a certificate that it can verify', async (t) => {
  const certificates = [pair('shop'), pair('any'), pair('rsa'), pair('common-name')]
  const { port } = await start(t, { certificates })
  const kinds = { EC: 'ECDSA+SHA256', RSA: 'RSA-PSS+SHA256:RSA+SHA256' }
  for (const name of ['shop.example', 'b.any.example']) {
    for (const [kind, sigalgs] of Object.entries(kinds)) {
      for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
        const options = { sigalgs, maxVersion, rejectUnauthorized: false }
        const { modulus } = (await open(t, port, name, options)).getPeerCertificate()
        t.equal(modulus === undefined ? 'EC' : 'RSA', kind, `${name} ${kind} ${maxVersion}`)
      }
    }
  }
  const old = await open(t, port, 'old.example', { rejectUnauthorized: false })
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
  const [ecdsa, rsa] = [pair('any'), pair('own')]
  for (const certificates of [
    [ecdsa, rsa],
    [rsa, ecdsa],
  ]) {
    const { port } = await start(t, { certificates })
    const nameFor = async (host: string, options: ConnectionOptions) =>
      nameOf(await open(t, port, host, { ...options, rejectUnauthorized: false }))
    for (const [wanted, options] of clients) {
      t.equal(await nameFor('own.any.example', options), wanted, JSON.stringify(options))
    }
    t.equal(await nameFor('b.any.example', {}), 'any.example')
  }
})

t.test('HTTP without TLS gets 400, or a redirect', async (t) => {
  const { port, front, config } = await start(t, { certificates: [pair('shop')] })
  const ask = (path: string) =>
    request(`http://127.0.0.1:${port}${path}`, { headers: { host: 'shop.example:443' } })
  const refused = await ask('/a?b')
  t.equal(refused.statusCode, 400)
  t.match(await refused.body.json(), { error: { code: 'ARIES_E_BAD_REQUEST', message: /https/ } })
  await front.setConfig(config({ certificates: [pair('shop')], redirectHttp: true }))
  const moved = await ask('/a?b')
  t.equal(moved.statusCode, 308)
  t.equal(moved.headers.location, 'https://shop.example:443/a?b')
  const device = connectPlain(port, '127.0.0.1').setEncoding('latin1')
  device.write('GET /?q=ü HTTP/1.1\nHost: a\n\n')
  t.match((await device.toArray()).join(''), 'Location: https://a/?q=%C3%BC\r\n')
  await open(t, port, 'shop.example')
})

t.test('HTTP/2 where the client prefers or the listener allows it', async (t) => {
  const tls = { certificates: [pair('shop')] }
  const { port, front, config } = await start(t, tls)
  const both = { ALPNProtocols: ['http/1.1', 'h2'] }
  const socket = await open(t, port, 'shop.example', both)
  t.equal(socket.alpnProtocol, 'h2')
  const client = connectHttp2('https://shop.example', { createConnection: () => socket })
  t.teardown(() => client.destroy())
  const stream = client.request({ ':path': '/x' })
  let text = ''
  stream.on('data', (chunk) => {
    text += String(chunk)
  })
  await new Promise((done) => stream.once('close', done))
  t.equal(text, 'https')
  await front.setConfig(config(tls, false))
  t.equal((await open(t, port, 'shop.example', both)).alpnProtocol, 'http/1.1')
  t.equal(client.closed, false, 'what was agreed on stays')
  await until('it is a client', () => front.stats().connections >= 1)
})

t.test('sends GOAWAY when a name or the listener is removed', async (t) => {
  const held: (() => void)[] = []
  const origin = await serve(t, (req, res) => {
    if (req.url === '/slow') held.push(() => res.end('slow'))
    else res.end('quick')
  })
  const config = (listeners: object[]) =>
    testConfig({
      listeners,
      routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${origin.port}`] }],
    })
  const http = '127.0.0.1:0'
  const both = { http, tls: { certificates: [pair('shop'), pair('any')] } }
  const { front, port } = await startFront(t, new StubMembership(), config([both]))
  const dial = async () => {
    const socket = await open(t, port, 'shop.example', { ALPNProtocols: ['h2'] })
    const client = connectHttp2('https://shop.example', { createConnection: () => socket })
    t.teardown(() => client.destroy())
    const told = { goaway: false }
    client.on('goaway', () => {
      told.goaway = true
    })
    const ask = async (path: string): Promise<string> => {
      const stream = client.request({ ':path': path })
      let text = ''
      for await (const chunk of stream) text += String(chunk)
      return text
    }
    return { client, told, ask }
  }
  const first = await dial()
  const slow = first.ask('/slow')
  await until('it is there', () => held.length === 1)
  await front.setConfig(config([both]))
  t.equal(await first.ask('/'), 'quick', 'a reload that takes nothing away closes nothing')
  t.equal(first.told.goaway, false)
  await front.setConfig(config([{ http, tls: { certificates: [pair('shop')] } }]))
  await until('it hears of it', () => first.told.goaway)
  held[0]!()
  t.equal(await slow, 'slow')
  await until('its connection is over', () => first.client.destroyed)

  const second = await dial()
  t.equal(await second.ask('/'), 'quick')
  await front.setConfig(config([{ http: 'localhost:0' }]))
  await until('it hears of it', () => second.told.goaway)
})

t.test('a session is resumed, by old clients too', async (t) => {
  const { port } = await start(t, { certificates: [pair('shop')] })
  const first = await open(t, port, 'shop.example', { maxVersion: 'TLSv1.2' })
  await ask(first)
  const again = await open(t, port, 'shop.example', {
    maxVersion: 'TLSv1.2',
    session: first.getSession()!,
  })
  t.equal(again.isSessionReused(), true)
})

t.test('refuses plain text, old TLS versions and other protocols', async (t) => {
  const { port, front } = await start(t, {
    certificates: [pair('shop')],
    minVersion: 'TLSv1.3',
  })
  await t.rejects(open(t, port, 'shop.example', { maxVersion: 'TLSv1.2' }), /protocol version/)
  await t.rejects(
    open(t, port, 'shop.example', { ALPNProtocols: ['spdy/3'] }),
    /no application protocol/,
  )
  await open(t, port, 'shop.example', { ALPNProtocols: ['http/1.0'] })
  const plain = connectPlain(port, '127.0.0.1')
  t.teardown(() => plain.destroy())
  const closed = new Promise((resolve) => plain.once('close', resolve).on('error', () => {}))
  plain.write('SSH-2.0-x\r\n')
  await closed
  await until('all are counted', () => front.stats().tlsFailures === 3)
  await ask(await open(t, port, 'shop.example'))
})

t.test('notices an HTTP/2 client that disappears', async (t) => {
  const { port, front } = await start(t, { certificates: [pair('shop')] })
  const socket = await open(t, port, 'shop.example', { ALPNProtocols: ['h2'] })
  const client = connectHttp2('https://shop.example', { createConnection: () => socket })
  client.on('error', () => {})
  await new Promise((resolve) => client.once('remoteSettings', resolve))
  await until('it is there', () => front.stats().connections === 1)
  // With an end, not a reset: nothing is left to be read.
  socket.destroy()
  await until('it is gone here too', () => front.stats().connections === 0)
})

t.test('notices at once when a client leaves during the handshake', async (t) => {
  const { port, front } = await start(t, { certificates: [pair('shop')] })
  // Much less than `headTimeoutMs`.
  const soonMs = 5_000
  for (const [index, begun] of ['', '\x16\x03\x01\x02\0\x01'].entries()) {
    const client = connectPlain({ port, host: '127.0.0.1', allowHalfOpen: true })
    t.teardown(() => client.destroy())
    client.resume().end(begun, 'latin1')
    await until('its half-closed connection is ended', () => client.readableEnded, soonMs)
    await until('it is counted', () => front.stats().tlsFailures === 3 * index + 1, soonMs)
    connectPlain(port, '127.0.0.1', function (this: Socket) {
      this.end(begun, 'latin1').destroySoon()
    })
    await until('and who closes', () => front.stats().tlsFailures === 3 * index + 2, soonMs)
    connectPlain(port, '127.0.0.1', function (this: Socket) {
      this.write(begun, 'latin1', () => this.resetAndDestroy())
    })
    await until('and who resets', () => front.stats().tlsFailures === 3 * index + 3, soonMs)
  }
})

t.test('a client that ends with its request gets its answer', async (t) => {
  const { port } = await start(t, { certificates: [pair('shop')] })
  const at = { port, host: '127.0.0.1', allowHalfOpen: true }
  const socket = connect({ ...at, ca, servername: 'shop.example' })
  t.teardown(() => socket.destroy())
  socket.end('GET /x HTTP/1.1\r\nHost: a\r\n\r\n')
  let text = ''
  for await (const chunk of socket) text += String(chunk)
  t.match(text, /^HTTP\/1\.1 200 OK\r\n.*https$/s)
})

t.test('uses replaced files for new clients when both fit together', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'aries-tls-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const [cert, key] = [join(dir, 'cert.pem'), join(dir, 'key.pem')]
  const put = (from: string, to: string): void => {
    copyFileSync(fixture(from), `${to}.new`)
    renameSync(`${to}.new`, to)
  }
  put('shop.pem', cert)
  put('shop.key', key)
  const { port } = await start(t, { certificates: [{ cert, key }] })
  const serial = async () => (await open(t, port, 'shop.example')).getPeerCertificate().serialNumber
  const old = await serial()
  const kept = await open(t, port, 'shop.example')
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
    certificates: [{ cert: fixture(cert), key: fixture(key) }],
  })
  const refused = (tls: object, message: RegExp) =>
    t.rejects(start(t, tls), { code: 'ARIES_E_CONFIG', message })
  await refused(of('shop.pem', 'any.key'), /is not the certificate of the key in .*any\.key/)
  await refused(of('none.pem', 'shop.key'), /none\.pem cannot be used: ENOENT/)
  await refused(of('shop.key', 'shop.key'), /shop\.key cannot be used/)

  const { port, front, config } = await start(t, { certificates: [pair('shop')] })
  await t.rejects(front.setConfig(config(of('shop.pem', 'any.key'))), { code: 'ARIES_E_CONFIG' })
  await ask(await open(t, port, 'shop.example'))
  await front.setConfig(config({ certificates: [pair('any')] }))
  t.equal(nameOf(await open(t, port, 'a.any.example')), 'any.example')
  await front.setConfig(config(undefined))
  t.equal((await fetch(`http://127.0.0.1:${port}/x`)).status, 200, 'without TLS from now on')
})

t.test('verifies client certificates', async (t) => {
  const origin = await serve(t, (req, res) => {
    const { 'x-subject': subject, 'x-other': other } = req.headers
    res.end(JSON.stringify({ subject, other }))
  })
  const [required, optional, plain] = (await freePorts(3)) as [number, number, number]
  const listener = (port: number, clientAuth?: object) => ({
    http: `127.0.0.1:${port}`,
    tls: { certificates: [pair('shop'), pair('any'), pair('own')], clientAuth },
  })
  const ownCa = { ca: pair('client').cert }
  const config = testConfig({
    listeners: [
      listener(required, { ...ownCa, subjectHeader: 'X-Subject' }),
      listener(optional, { ...ownCa, verify: 'optional', subjectHeader: 'X-Other' }),
      listener(plain),
    ],
    routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${origin.port}`] }],
  })
  await startFront(t, new StubMembership(), config)
  const client = { cert: readFileSync(pair('client').cert), key: readFileSync(pair('client').key) }
  const stranger = { cert: readFileSync(pair('any').cert), key: readFileSync(pair('any').key) }
  const forged = { 'x-subject': 'CN=root', 'x-other': 'CN=root' }
  const ask = async (
    port: number,
    options: { readonly servername?: string; readonly cert?: Buffer } = {},
  ) => {
    const connectOptions = { ca, servername: 'shop.example', ...options }
    const dispatcher = new Agent({ connect: connectOptions })
    t.teardown(() => dispatcher.close())
    const { statusCode, body } = await request(`https://127.0.0.1:${port}/`, {
      dispatcher,
      headers: forged,
    })
    return `${statusCode} ${await body.text()}`
  }
  for (const servername of ['shop.example', 'b.any.example', 'own.any.example']) {
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      const own = { servername, maxVersion, rejectUnauthorized: false }
      t.equal(await ask(required, { ...own, ...client }), '200 {"subject":"CN=front.example"}')
      t.match(await ask(required, own), /^403 .*ARIES_E_CERTIFICATE_REQUIRED.*is missing/)
    }
  }
  t.match(await ask(required, stranger), /^403 .*is not valid: /)
  const known = await open(t, required, 'shop.example', { ...client, ALPNProtocols: ['h2'] })
  const http2 = connectHttp2('https://shop.example', { createConnection: () => known })
  t.teardown(() => http2.destroy())
  t.equal(
    await readText(http2.request({ ':path': '/', ...forged })),
    '{"subject":"CN=front.example"}',
    'HTTP/2',
  )
  t.equal(await ask(optional, client), '200 {"other":"CN=front.example"}')
  t.equal(await ask(optional, stranger), '200 {}')
  t.equal(await ask(plain, client), '200 {}', 'clients cannot set the headers anywhere')

  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    /** Whether the session was resumed, and the answer. */
    const visit = async (port: number, options: ConnectionOptions, session?: Buffer) => {
      const socket = connect({
        port,
        host: '127.0.0.1',
        ca,
        servername: 'shop.example',
        maxVersion,
        session,
        ...options,
      })
      t.teardown(() => socket.destroy())
      let next: Buffer | undefined
      socket.on('session', (one) => {
        next = one
      })
      let text = ''
      socket.on('data', (piece) => {
        text += String(piece)
      })
      socket.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
      await until('an answer', () => /\}\s*$/.test(text))
      // TLS 1.2 gives a resumed session no other ticket.
      await until('a ticket', () => next !== undefined || socket.isSessionReused())
      return { session: next, isResumed: socket.isSessionReused(), status: text.slice(9, 12), text }
    }
    const { session: anyone } = await visit(plain, {})
    t.match(await visit(required, {}, anyone), { isResumed: false, status: '403' }, maxVersion)
    const { session } = await visit(required, client)
    const again = await visit(required, client, session)
    t.match(again, { isResumed: true, status: '200', text: /"subject":"CN=front.example"/ })
  }
})

t.test('a handshake may take as long as `headTimeoutMs`, also after a reload', async (t) => {
  const config = (headTimeoutMs: number) =>
    testConfig({
      front: { headTimeoutMs },
      listeners: [false, true].map((redirectHttp, i) => ({
        http: `127.0.0.${i + 1}:0`,
        tls: { certificates: [pair('shop')], redirectHttp },
      })),
      routes: [{ path: '/*', respond: { body: 'https' } }],
    })
  const { front } = await startFront(t, new StubMembership(), config(60_000))
  const dial = () =>
    Promise.all(
      front.addresses().map(async ({ host, port }) => {
        const socket = connectPlain(port, host).on('error', () => {})
        t.teardown(() => socket.destroy())
        // Clients are accepted in order, so the first one was when the second one is served.
        await open(t, port, 'shop.example', { host })
        return socket
      }),
    )
  const patient = await dial()
  await front.setConfig(config(2_000))
  const served = await open(t, front.addresses()[0]!.port, 'shop.example')
  const late = await dial()
  for (const socket of late) socket.resume().write('\x16\x03\x01\x02\0\x01', 'latin1')
  await until('late ones are closed', () => late.every(({ closed }) => closed), 8_000)
  await until('they are counted', () => front.stats().tlsFailures === 2)
  t.match(await ask(served), / 200 /, 'the limit ends with the handshake')
  for (const socket of patient)
    t.match(await ask(await open(t, 0, 'shop.example', { socket })), / 200 /)
})
