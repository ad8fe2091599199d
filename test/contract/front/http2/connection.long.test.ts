/** The rules and limits of HTTP/2 that need a real connection: TLS, time, and clients that do not read. */

import { once } from 'node:events'
import { connect as connectPlain } from 'node:net'
import { text } from 'node:stream/consumers'
import { type ConnectionOptions, connect } from 'node:tls'
import t, { type Test } from 'tap'
import { sharedFront } from '../../../helpers/front.ts'
import { askHttp2, session } from '../../../helpers/http2.ts'
import {
  dialRaw,
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
  RawPeer,
  TYPE,
} from '../../../helpers/http2-frames.ts'
import { OK, RawSocket, rawOrigin } from '../../../helpers/raw-socket.ts'
import { serve } from '../../../helpers/servers.ts'
import { pairFiles } from '../../../helpers/tls.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, logged, settled } from '../forwarding.ts'

const NEVER_MS = 600_000
const GREETING = Buffer.concat([PREFACE, frame(TYPE.settings, 0, 0)])
const PING = frame(TYPE.ping, 0, 0, Buffer.alloc(8))
const GOAWAY = frame(TYPE.goaway, 0, 0, Buffer.alloc(8))
const ENHANCE_YOUR_CALM = 11

const isAnswered = (client: RawPeer, stream: number) =>
  client.frames.some(
    (one) => one.stream === stream && one.type <= TYPE.headers && one.flags & END_STREAM,
  )

t.test('TLS as RFC 9113 demands it', async (t) => {
  const { port } = await sharedFront({
    listeners: [{ http: '127.0.0.1:0', tls: { certificates: [pairFiles('rsa')] } }],
    routes: [{ path: '/*', respond: { body: 'ok' } }],
    front: { idleTimeoutMs: NEVER_MS, headTimeoutMs: NEVER_MS },
  })
  const secure = async (t: Test, options: ConnectionOptions) => {
    const socket = connect({
      port,
      host: '127.0.0.1',
      rejectUnauthorized: false,
      ALPNProtocols: ['h2'],
      ...options,
    })
    t.teardown(() => socket.destroy())
    await once(socket, 'secureConnect')
    return socket
  }
  await t.rejects(secure(t, { ALPNProtocols: ['h2c'] }), /no application protocol/, '§3.2')
  const unasked = new RawSocket(await secure(t, { ALPNProtocols: [] }))
  unasked.write(GREETING)
  await unasked.gone()
  t.match(unasked.text, /^HTTP\/1\.1 [45]/, '§3.3: no HTTP/2 without ALPN')
  const old = { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' } as const
  await t.rejects(secure(t, old), /alert protocol version/, '§9.2')

  const socket = await secure(t, {
    maxVersion: 'TLSv1.2',
    ciphers: 'ECDHE-RSA-AES128-GCM-SHA256',
    ecdhCurve: 'P-256',
  })
  const client = new RawPeer(socket)
  client.send(GREETING)
  client.request(1, pseudo())
  await until('§9.2.2: an answer with the cipher that all must have', () => isAnswered(client, 1))
  socket.renegotiate({}, () => client.request(3, pseudo()))
  await until('the end, or an answer', () => client.closed || isAnswered(client, 3))
  t.notOk(isAnswered(client, 3), '§9.2.1: renegotiation ends the connection')
})

t.test('heads are translated as RFC 9113 and RFC 8441 demand it', async (t) => {
  const own = 'Connection: x-hop\r\nX-Hop: 1\r\nTE: gzip\r\nX-Own: \t a \r\n'
  const origin = await rawOrigin(t, OK.replace('\r\n', `\r\n${own}`))
  const place = await rawOrigin(t)
  const authority = `127.0.0.1:${place.port}`
  const front = await frontTo(
    origin,
    { connectTo: [authority] },
    { responseHeaders: { set: { 'x-set': 'b {query}' } } },
  )
  const client = session(t, front.port)
  const { headers, body } = await askHttp2(client, {
    ':authority': 'a.example',
    host: 'A.example:80',
  })
  t.equal(body, 'ok', '§8.3.1: both hosts are normalized')
  t.same(origin.connections[0]!.text.match(/^host:.*/gim), ['Host: a.example'])
  t.match(
    headers,
    { 'x-own': /^a$/, 'x-set': /^b$/, 'x-hop': undefined, te: undefined },
    '§8.2.1, §8.2.2',
  )
  await askHttp2(client, {
    ':method': 'CONNECT',
    ':protocol': 'websocket',
    ':authority': authority,
    ':path': '/chat',
    'sec-websocket-version': '13',
  })
  t.same([origin.requests(), place.connections.length], [2, 0], 'RFC 8441 §4: a route decides')
})

t.test('a preface or a head has front.headTimeoutMs, also while it drips', async (t) => {
  const { port } = await frontTo(await rawOrigin(t), {
    headTimeoutMs: 500,
    idleTimeoutMs: NEVER_MS,
  })
  const large = frame(TYPE.headers, END_HEADERS, 3, Buffer.alloc(16_000))
  const begun = frame(TYPE.headers, END_HEADERS | END_STREAM, 1, hpack(pseudo()))
  const cases = {
    'no SETTINGS': [PREFACE],
    'no CONTINUATION': [GREETING, frame(TYPE.headers, 0, 1, hpack(pseudo()))],
    'a head that drips beside a request': [GREETING, begun, large.subarray(0, 9)],
  }
  const tries = Object.entries(cases).map(async ([what, parts]) => {
    const client = new RawPeer(connectPlain(port, '127.0.0.1'))
    t.teardown(() => client.socket.destroy())
    client.send(...parts)
    await until(what, () => {
      if (parts.includes(begun)) client.send(Buffer.of(0))
      return client.closed
    })
    t.equal(await client.code(0), ENHANCE_YOUR_CALM, what)
  })
  await Promise.all(tries)
})

t.test('a client that floods and never reads is no longer read, and is cut', async (t) => {
  const respond = { status: 204, headers: { 'x-large': 'x'.repeat(8_000) } }
  const limits = { idleTimeoutMs: 1_000, bodyIdleTimeoutMs: NEVER_MS }
  const front = await frontOf([{ path: '/flood', respond }], limits)
  const block = hpack([...pseudo({ ':path': '/flood' }), ['x', 'y'.repeat(2_000)]])
  const count = 16_000
  const requests = Array.from({ length: count }, (_, i) =>
    frame(TYPE.headers, END_HEADERS | END_STREAM, 1 + 2 * i, block),
  )
  const client = await dialRaw(t, front.port)
  client.socket.pause().write(Buffer.concat(requests))
  await until('it is cut', () => client.closed || client.socket.writableLength === 0)
  const served = (await settled(front))('aries_front_route_requests_total{route="/flood"}') ?? 0
  t.ok(served < count / 4, `${served} answers fit into the buffers`)
})

t.test('a slow client gets the tail of its download after GOAWAY, although it sends', async (t) => {
  const bytes = 600_000
  const origin = await serve(t, (_, response) => response.end(Buffer.alloc(bytes)))
  const front = await frontTo(origin, { bodyIdleTimeoutMs: NEVER_MS })
  const slow = await dialRaw(t, front.port, [4, bytes])
  slow.socket.pause()
  slow.request(1, pseudo())
  slow.send(frame(TYPE.window, 0, 0, Buffer.of(1, 0, 0, 0)), GOAWAY)
  await logged(front, origin)
  // This one has all, and never closes. When the front gives it up, it has thought about the slow one, too.
  const done = new RawPeer(
    connectPlain({ port: front.port, host: '127.0.0.1', allowHalfOpen: true }),
  )
  t.teardown(() => done.socket.destroy())
  done.send(GREETING, GOAWAY)
  await until('the front closes', () => {
    for (const client of [slow, done]) client.send(PING)
    return done.closed
  })
  slow.send(PING)
  slow.socket.resume()
  await until('the end', () => slow.closed)
  t.equal(Buffer.concat(slow.of(TYPE.data).map(({ payload }) => payload)).length, bytes)
  t.equal(await slow.code(0), 0)
})

t.test('tiny DATA frames wait in a queue, and arrive', async (t) => {
  const gate = Promise.withResolvers<void>()
  const origin = await serve(t, async (request, response) => {
    await gate.promise
    response.end(await text(request))
  })
  const upstreams = [{ url: origin.url, connectionsMax: 1 }]
  const front = await frontOf([{ path: '/', upstreams }])
  const client = await dialRaw(t, front.port)
  const body = '0123456789'.repeat(3_000)
  client.request(1, pseudo())
  client.request(3, pseudo({ ':method': 'POST' }), 0)
  client.send(Buffer.concat(Array.from(body, (byte) => frame(TYPE.data, 0, 3, Buffer.from(byte)))))
  client.send(frame(TYPE.data, END_STREAM, 3), PING)
  await until('the front has read them', () => client.of(TYPE.ping).length > 0)
  t.ok(origin.sockets.length <= 1, 'the second request has no connection yet')
  gate.resolve()
  await until('the answer', () => isAnswered(client, 3))
  t.ok(
    client
      .of(TYPE.data, 3)
      .map(({ payload }) => payload)
      .join('') === body,
  )
})
