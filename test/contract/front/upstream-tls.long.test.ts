/** Upstreams over TLS, and at Unix sockets. */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createHttp, type RequestListener } from 'node:http'
import { createSecureServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { createServer as createHttps, type ServerOptions } from 'node:https'
import { createServer as createTcp } from 'node:net'
import { join } from 'node:path'
import type { TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import { sharedFront } from '../../helpers/front.ts'
import { serveHttp2 } from '../../helpers/http2.ts'
import { askRaw } from '../../helpers/raw-socket.ts'
import { CLOSED_URL, listen, serve } from '../../helpers/servers.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const CA = { ca: tlsFile('ca.pem') }

function secure(t: Test, handle: RequestListener, options: ServerOptions = pair('shop')) {
  return listen(t, createHttps({ ...options, keepAliveTimeout: 0 }, handle))
}

function start(upstream: unknown, health: object = { kind: 'none' }) {
  return sharedFront({
    routes: [{ path: '/*', upstreams: [upstream], upstreamHost: 'upstream' }],
    health,
  })
}

t.test('an upstream is spoken to over TLS, its connection and its session are kept', async (t) => {
  const seen: boolean[] = []

  const { server, port } = await secure(t, (req, res) => {
    res.end(`${req.headers.host} ${(req.socket as TLSSocket).alpnProtocol}`)
  })
  server.on('secureConnection', (socket) => seen.push(socket.isSessionReused()))
  const { url } = await start({ url: `https://localhost:${port}`, tls: CA })
  const get = async () => (await fetch(url)).text()
  t.equal(await get(), `localhost:${port} http/1.1`)
  t.equal(await get(), `localhost:${port} http/1.1`)

  server.closeAllConnections()
  t.equal(await get(), `localhost:${port} http/1.1`)
  t.same(seen, [false, true], 'the session is resumed')
  new WebSocketServer({ server }).on('connection', (ws) => ws.send('hello'))
  const client = new WebSocket(url)
  t.teardown(() => client.terminate())
  t.equal(String((await once(client, 'message'))[0]), 'hello', 'a WebSocket passes, too')
})

t.test('refuses an untrusted upstream, and names the reason', async (t) => {
  let asked = 0
  const handle: RequestListener = (req, res) => {
    if (req.method === 'POST') asked++
    res.end('reached')
  }
  const at = async (host: string, name = 'shop') =>
    `https://${host}:${(await secure(t, handle, pair(name))).port}`
  const plainPort = (await serve(t, handle)).port
  const other = 'ERR_TLS_CERT_ALTNAME_INVALID'
  const b = { ...CA, serverName: 'b.example' }
  const old = { ca: tlsFile('expired.pem') }
  // What operators read, and the client.
  const cases: [string, object, RegExp, (string | RegExp)?][] = [
    [await at('localhost'), {}, /unable to verify/i, 'UNABLE_TO_VERIFY_LEAF_SIGNATURE'],
    [await at('127.0.0.1'), { tls: CA }, /IP: 127\.0\.0\.1 is not in the cert/, other],
    [await at('localhost'), { tls: b }, /b\.example/, other],
    [await at('localhost', 'expired'), { tls: old }, /expired/, 'CERT_HAS_EXPIRED'],
    [`https://localhost:${plainPort}`, { tls: CA }, /SSL|wrong version|packet length/i, /ERR_SSL_/],
    [await at('localhost', 'expired'), { tls: { verify: false } }, /^$/],
    [await at('127.0.0.1'), { tls: { ...CA, serverName: 'shop.example' } }, /^$/],
  ]
  const routes = cases.map(([upstream, tls], i) => ({
    path: `/${i}`,
    upstreams: [{ url: upstream, ...tls }],
  }))
  const front = await sharedFront({ routes, health: { intervalMs: 3_600_000 } })
  for (const [i, [upstream, , why, told]] of cases.entries()) {
    const answer = await front.ask(`/${i}`, { body: 'x' })
    if (why.test('')) {
      t.equal(answer.text, 'reached', upstream)
      continue
    }
    t.equal(answer.status, 502)
    const { error } = JSON.parse(answer.text)
    t.equal(error.code, 'ARIES_E_UPSTREAM_TLS', upstream)
    t.match(error.message, told)
    t.notMatch(error.message, /127\.0\.0\.1|\.example/, 'where it stands is not told')
    await until('the state says why', async () => {
      const state = (await front.upstreams()).find((one) => one.url === upstream)
      return state?.state === 'out' && why.test(state.why ?? '')
    })
  }
  t.equal(asked, 2)
})

t.test('shows its client certificate to upstreams, also in checks', async (t) => {
  const options = { ...pair('shop'), ca: readFileSync(tlsFile('client.pem')), requestCert: true }
  const paths: string[] = []
  const handle: RequestListener = (req, res) => {
    paths.push(req.url!)
    res.end((req.socket as TLSSocket).getPeerCertificate().subject.CN)
  }
  const { port } = await secure(t, handle, options)
  const tls = { ...CA, ...pairFiles('client') }
  const health = { intervalMs: '50ms', path: '/health' }
  const front = await start({ url: `https://localhost:${port}`, tls }, health)
  t.equal((await front.ask('/')).text, 'front.example')
  await until('two checks', () => paths.filter((path) => path === '/health').length >= 2)
  t.match(await front.upstreams(), [{ state: 'in' }])
})

t.test('HTTP/2 to upstreams, over TLS and without, and checks of them', async (t) => {
  const checks: string[] = []
  const answer = (name: string) => (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    if (headers[':path'] === '/health') checks.push(name)
    stream.respond({ ':status': 200 })
    stream.end(`${name} ${headers[':scheme']} ${headers[':authority']}`)
  }
  const tls = await listen(t, createSecureServer(pair('shop')).on('stream', answer('tls')))
  const clear = await serveHttp2(t, answer('clear'))
  const old = await secure(t, (_, res) => res.end('old'), {
    ...pair('shop'),
    ALPNProtocols: ['http/1.1'],
  })

  const upstreams = [
    { url: `h2://localhost:${tls.port}`, tls: CA },
    { url: `h2c://localhost:${clear.port}` },
    { url: `h2://localhost:${old.port}`, tls: CA },
  ]
  const routes = upstreams.map((one, i) => ({ path: `/${i}`, upstreams: [one] }))
  const front = await sharedFront({ routes, health: { intervalMs: '50ms', path: '/health' } })
  const own = `127.0.0.1:${front.port}`
  t.equal((await front.ask('/0')).text, `tls https ${own}`)
  t.equal((await front.ask('/1')).text, `clear http ${own}`)
  t.match(await front.ask('/2'), { status: 502, text: /ALPN|NO_APPLICATION_PROTOCOL/ })
  await until('checks of both', () => checks.includes('tls') && checks.includes('clear'))
  t.match((await front.upstreams()).slice(0, 2), [{ state: 'in' }, { state: 'in' }])
})

t.test('upstreams at Unix sockets, of HTTP and of raw TCP', async (t) => {
  const { dir } = await start(CLOSED_URL)
  const paths: string[] = []
  const http = createHttp((req, res) => {
    paths.push(req.url!)
    res.end(req.headers.host)
  })
  const raw = createTcp((socket) => socket.on('error', () => {}).end('raw'))
  await Promise.all([
    once(http.listen(join(dir, 'http')), 'listening'),
    once(raw.listen(join(dir, 'raw')), 'listening'),
  ])
  t.teardown(() => raw.close())
  const front = await sharedFront({
    listeners: [
      { http: '127.0.0.1:0' },
      { tcp: '127.0.0.1:0', upstreams: [`unix:${join(dir, 'raw')}`] },
    ],
    routes: [{ path: '/*', upstreams: [`unix:${join(dir, 'http')}`], upstreamHost: 'upstream' }],
    health: { intervalMs: '50ms', path: '/health' },
  })
  t.match((await front.ask('/')).text, /^localhost/)
  await until('a check', () => paths.includes('/health'))
  t.match(await front.upstreams(), [{ state: 'in' }, { state: 'in' }])
  t.equal(await askRaw(t, front.listeners[1]!.port, ''), 'raw')
  http.closeAllConnections()
  await new Promise((done) => http.close(done))
  t.equal((await front.ask('/')).status, 502)
})
