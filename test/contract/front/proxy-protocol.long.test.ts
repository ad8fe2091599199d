/** Listeners that learn from a PROXY header who the client is, and upstreams that are told so. */

import { once } from 'node:events'
import type { Socket } from 'node:net'
import { connect } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { Test } from 'tap'
import t from 'tap'
import type { Address } from '../../helpers/front.ts'
import { sharedFront, startFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { RawSocket, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

const proxyProtocol = { from: ['127.0.0.0/8'], timeoutMs: 600_000 }
const tls = { certificates: [pairFiles('shop')] }
const http = '127.0.0.1:0'
const V1 = 'PROXY TCP4 192.0.2.7 198.51.100.2 4321 443\r\n'

/** The same addresses in version 2, with TLVs in hex. */
function v2(tlvs = ''): Buffer {
  const hex = `0d0a0d0a000d0a515549540a21110000c0000207c633640210e101bb${tlvs}`
  const header = Buffer.from(hex, 'hex')
  header.writeUInt16BE(header.length - 16, 14)
  return header
}

/** To a server that says who it was told the client is. */
const { url: who } = await serve(t, ({ headers }, res) =>
  res.end(`${headers['x-forwarded-for']} ${headers['x-forwarded-proto']}`),
)
const routes = [
  { path: '/secret', scheme: 'https', respond: { body: 'secret' } },
  { path: '/*', upstreams: [who] },
]

/** A connection that begins with `header`. */
function proxied(t: Test, to: Address, header: Buffer | string): Socket {
  const socket = connect(to).on('error', () => {})
  t.teardown(() => socket.destroy())
  socket.write(header)
  return socket
}

const told = async (socket: Socket, path = '/') => (await new RawSocket(socket).get(path)).body

t.test('a PROXY header of a trusted proxy names the client', async (t) => {
  const listeners = [
    { http, proxyProtocol },
    { http, proxyProtocol, tls },
    { http, proxyProtocol: { from: ['10.0.0.0/8'] } },
    { http, proxyProtocol: { ...proxyProtocol, timeoutMs: '300ms' } },
  ]
  const front = await sharedFront({ listeners, routes })
  const at = (i: number, header: Buffer | string) => proxied(t, front.listeners[i]!, header)
  t.equal(await told(at(0, V1)), '192.0.2.7 http')
  t.equal(await told(at(0, v2())), '192.0.2.7 http')
  t.equal(await told(at(0, 'PROXY UNKNOWN\r\n')), '127.0.0.1 http')
  t.equal(
    await told(connectTls({ socket: at(1, v2()), rejectUnauthorized: false })),
    '192.0.2.7 https',
  )
  t.equal(await told(at(2, '')), '127.0.0.1 http', 'no proxy: taken as it is')
  t.match(await told(at(2, V1)), /ARIES_E_BAD_REQUEST/)
  t.match(await once(at(0, get()), 'error'), [{ code: 'ECONNRESET' }], 'the header is missing')
  t.match(await once(at(3, 'PROXY TCP4 '), 'error'), [{ code: 'ECONNRESET' }], 'it is late')
  await front.counts({ aries_front_proxy_failures_total: 2 })
})

t.test('sends the PROXY header to upstreams over HTTP/1 and HTTP/2, also in checks', async (t) => {
  const listeners = [
    { http, http2: true, proxyProtocol },
    { http, tls, proxyProtocol },
  ]
  const behind = await startFront(t, { listeners, routes })
  const [clear, secret] = behind.listeners.map((at) => at.port)
  const trust = { tls: { ca: tlsFile('ca.pem'), serverName: 'shop.example' } }
  const upstreams = [
    { url: `http://127.0.0.1:${clear}`, sendProxyProtocol: 'v1' },
    { url: `h2c://localhost:${clear}`, sendProxyProtocol: 'v2' },
    { url: `https://127.0.0.1:${secret}`, sendProxyProtocol: 'v2', ...trust },
    { url: `h2://127.0.0.1:${secret}`, sendProxyProtocol: 'v1', ...trust },
  ]
  const healthOf = (i: number) => (i === 0 ? { kind: 'tcp' } : { path: '/' })
  const front = await sharedFront({
    routes: upstreams.map((one, i) => ({ path: `/${i}`, upstreams: [one], health: healthOf(i) })),
    health: { intervalMs: 200 },
  })
  for (const [i, { url }] of upstreams.entries()) {
    for (const localAddress of ['127.0.0.5', '127.0.0.6']) {
      t.match(await front.ask(`/${i}`, { localAddress }), { text: `${localAddress} http` }, url)
    }
  }
  const read = await behind.counts({ aries_front_connections_total: (count) => count > 20 })
  t.equal(read('aries_front_proxy_failures_total'), 0)
  t.ok((await front.upstreams()).every(({ state }) => state === 'in'))
})

t.test('behind a balancer that ends TLS, the listener or the PROXY header says so', async (t) => {
  const config = (scheme?: string) => ({
    listeners: [
      { http, proxyProtocol, http2: true },
      { http, scheme },
    ],
    routes,
  })
  const front = await sharedFront(config('https'))
  const at = (i: number, header: Buffer | string = '') => proxied(t, front.listeners[i]!, header)
  // As HAProxy writes it: the flags, the result of the check, and the version of TLS.
  const secure = v2('20000f0100000000210007544c5376312e33')
  t.equal(await told(at(0, secure)), '192.0.2.7 https')
  t.equal(await told(at(0, secure), '/secret'), 'secret')
  for (const tlv of ['', '2000050000000001', '200000', '2000000100026832']) {
    t.equal(await told(at(0, v2(tlv))), '192.0.2.7 http', `TLVs: ${tlv}`)
  }
  const http2 = session(t, 0, { createConnection: () => at(0, secure) })
  t.match(await askHttp2(http2, { ':path': '/' }), { body: '192.0.2.7 https' })
  const kept = new RawSocket(at(1))
  t.match(await kept.get('/'), { body: '127.0.0.1 https' })
  await front.reload(config())
  await kept.gone()
  t.equal(await told(at(1)), '127.0.0.1 http')
})

t.test('a TCP listener passes the addresses on, also when it routes by server name', async (t) => {
  const server = await rawOrigin(t)
  const upstreams = [`tcp://127.0.0.1:${server.port}`]
  const sni = [{ names: ['shop.example'], upstreams: ['tcp://127.0.0.1:1'] }]
  const listeners = [{ tcp: http, sni, upstreams, sendProxyProtocol: 'v1', proxyProtocol }]
  const front = await sharedFront({ listeners, health: { kind: 'none' } })
  proxied(t, front.listeners[0]!, v2()).write('hello?')
  await until('it is there', () => server.connections[0]!.text.endsWith('?'))
  t.equal(server.connections[0]!.text, `${V1}hello?`)
})
