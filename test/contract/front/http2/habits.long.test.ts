/** What clients of HTTP/2 expect of a server beyond the RFC. `node test/http2-clients/main.ts` tries the clients themselves. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import t from 'tap'
import { WebSocketServer } from 'ws'
import { startFront } from '../../../helpers/front.ts'
import { askHttp2, session } from '../../../helpers/http2.ts'
import {
  dialRaw,
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  pseudo,
  type RawPeer,
  resetFrame,
  serveRaw,
  TYPE,
} from '../../../helpers/http2-frames.ts'
import { OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { listen, serve } from '../../../helpers/servers.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, frontToEach } from '../forwarding.ts'
import { Pour } from '../pour.ts'

const ACK = frame(TYPE.settings, 1, 0)
const PING = frame(TYPE.ping, 0, 0, Buffer.alloc(8))
const POST = pseudo({ ':method': 'POST' })
const CANCEL = 8

const hasEnded = (client: RawPeer, stream: number) =>
  client.of(TYPE.data, stream).some(({ flags }) => flags & END_STREAM)

/** Sends the body of stream 1 as Java does, which only WINDOW_UPDATE wakes. Returns how much it sent before a reset. */
async function upload(client: RawPeer, bytes: number): Promise<number> {
  const granted = (stream: number) =>
    client
      .of(TYPE.window, stream)
      .reduce((sum, { payload }) => sum + payload.readUInt32BE(), 65_535)
  let sent = 0
  client.onFrame = () => {
    for (const end = Math.min(bytes, granted(0), granted(1)); sent < end;) {
      const piece = Buffer.alloc(Math.min(16_384, end - sent))
      sent += piece.length
      client.send(frame(TYPE.data, sent === bytes ? END_STREAM : 0, 1, piece))
    }
  }
  client.send(PING)
  await until('the upload ends', () => sent === bytes || client.of(TYPE.reset).length > 0)
  return sent
}

t.test('widens the window of an upload by WINDOW_UPDATE', async (t) => {
  const origin = await serve(t, (request, response) =>
    request.resume().on('end', () => response.end('ok')),
  )
  const client = await dialRaw(t, (await frontTo(origin)).port)
  client.request(1, POST, 0)
  t.equal(await upload(client, 3_000_000), 3_000_000)
  await until('the response', () => hasEnded(client, 1))
})

t.test('passes a body beside many uploads whose target does not read', async (t) => {
  const origin = await serve(t, (request, response) => {
    if (request.url === '/') request.resume().on('end', () => response.end('ok'))
  })
  const client = session(t, (await frontTo(origin)).port, { maxSessionMemory: 1_000 })
  const pours = Array.from(
    { length: 16 },
    () => new Pour(client.request({ ':method': 'POST', ':path': '/busy' }).on('error', () => {})),
  )
  await Promise.all(pours.map((pour) => pour.isHeldBack(t)))
  t.match(await askHttp2(client, { ':method': 'POST' }, 'x'.repeat(1_000_000)), { body: 'ok' })
})

t.test('frees the stream of a closed WebSocket whose client never ends it', async (t) => {
  const server = createServer()
  new WebSocketServer({ server })
  const front = await frontTo(await listen(t, server), { http2: { streamsMax: 2 } })
  const client = await dialRaw(t, front.port)
  const head = pseudo({
    ':method': 'CONNECT',
    ':protocol': 'websocket',
    'sec-websocket-version': '13',
  })
  const streams = [1, 3, 5, 7]
  for (const stream of streams) {
    client.request(stream, head, 0)
    await until('it opens', () => client.of(TYPE.headers, stream).length > 0)
    client.send(frame(TYPE.data, 0, stream, Buffer.of(0x88, 0x80, 0, 0, 0, 0)))
    await until('it closes', () => hasEnded(client, stream))
  }
  for (const stream of streams) t.equal(await client.code(stream), 0)
})

t.test('finishes the other requests of a client that cancels too many', async (t) => {
  const [origin, silent] = [await rawOrigin(t), await rawOrigin(t)]
  const front = await frontToEach([origin, silent], { http2: { resetsBurst: 5 } })
  const client = await dialRaw(t, front.port)
  client.send(ACK)
  client.request(1, pseudo({ ':path': '/0' }))
  await until('it has arrived', () => origin.requests() === 1)
  const cancelled = (stream: number) => [
    frame(TYPE.headers, END_HEADERS | END_STREAM, stream, hpack(pseudo({ ':path': '/1' }))),
    resetFrame(stream, CANCEL),
  ]
  client.send(...Array.from({ length: 20 }, (_, i) => cancelled(3 + 2 * i)).flat())
  t.equal(await client.code(0), 0)
  origin.connections[0]!.write(OK)
  await until('the end', () => client.closed)
  t.ok(hasEnded(client, 1))
})

t.test('trims blanks around the values of requests and responses', async (t) => {
  const origin = await rawOrigin(t, OK)
  const modern = await serveRaw(t, (peer, stream) =>
    peer.request(stream, [
      [':status', '200'],
      ['set-cookie', 'a=1; '],
    ]),
  )
  const { port } = await frontToEach([origin, modern])
  const client = await dialRaw(t, port)
  client.request(
    1,
    pseudo({ ':path': '/0', cookie: 'a=1; ', 'if-match': '\t"v1" ', authorization: ' Basic x' }),
  )
  await until('the response', () => hasEnded(client, 1))
  t.match(
    origin.connections[0]!.text,
    '\r\nif-match: "v1"\r\nauthorization: Basic x\r\nCookie: a=1;\r\n',
  )
  t.same((await askHttp2(session(t, port), { ':path': '/1' })).headers['set-cookie'], ['a=1;'])
})

t.test('reads the rest of an upload after an early response, up to 64 MiB', async (t) => {
  const origin = await serve(t, (_, response) => response.writeHead(401).end('no'))
  const { port } = await frontOf([
    { path: '/upstream', upstreams: [origin.url] },
    { path: '/*', respond: { status: 401, body: 'no' } },
  ])
  const sentOf = async (bytes: number, more: Record<string, string>) => {
    const client = await dialRaw(t, port)
    client.request(1, pseudo({ ':method': 'POST', ...more }), 0)
    while (!hasEnded(client, 1)) await once(client.socket, 'data')
    return upload(client, bytes)
  }
  t.equal(await sentOf(2_000_000, { ':path': '/upstream' }), 2_000_000)
  t.equal(await sentOf(2_000_000, { 'content-length': '2000000' }), 2_000_000)
  t.ok((await sentOf(1e8, { 'content-length': '100000000' })) <= 65_535)
  t.ok((await sentOf(1e8, {})) < 72 * 2 ** 20)
})

t.test('delivers a refusal to a client that ends its body early because of it', async (t) => {
  const origin = await rawOrigin(t, 'HTTP/1.1 401 No\r\nContent-Length: 2\r\n\r\nn')
  const client = await dialRaw(t, (await frontTo(origin)).port)
  const pings = (flags: number) => client.of(TYPE.ping).filter((one) => one.flags === flags).length
  client.request(1, [...POST, ['content-length', '9']], 0)
  await until('the response begins', () => client.of(TYPE.data, 1).length > 0)
  client.send(frame(TYPE.data, END_STREAM, 1), PING)
  await until('the front has read the end', () => pings(1) === 1)
  t.same(client.of(TYPE.reset), [])
  origin.connections[0]!.write('o')
  await until('the response ends', () => hasEnded(client, 1))
  await origin.connections[0]!.gone()

  client.request(3, pseudo({ ':method': 'POST', ':path': '/mark', 'content-length': '9' }), 0)
  await until('the response', () => hasEnded(client, 3))
  client.send(frame(TYPE.data, END_STREAM, 3))
  await until('a frame wakes the client', () => pings(0) + client.of(TYPE.reset).length > 0)
})

t.test('counts and logs what it refuses or ends, with the name of the limit', async (t) => {
  const front = await startFront(t, {
    routes: [{ path: '/*', upstreams: [(await rawOrigin(t)).url] }],
    health: { kind: 'none' },
    front: { http2: { streamsMax: 2, resetsBurst: 1 } },
  })
  const get = (stream: number, lines = pseudo()) =>
    frame(TYPE.headers, END_HEADERS | END_STREAM, stream, hpack(lines))
  const cases = {
    'front.http2.streamsMax': [ACK, get(1), get(3), get(5)],
    'front.http2.resetsPerSecond': [1, 3].flatMap((stream) => [
      get(stream),
      resetFrame(stream, CANCEL),
    ]),
    'front.headBytesMax': [get(1, Array(700).fill(['a', 'b']))],
    'fixed.http2Frames': Array<Buffer>(1_000).fill(PING),
    'fixed.http2Protocol': [get(1, [])],
  }
  for (const [limit, frames] of Object.entries(cases)) {
    ;(await dialRaw(t, front.port)).send(...frames)
    await front.counts({ [`aries_limit_reached_total{limit="${limit}"}`]: 1 })
    await until(`the log names ${limit}`, () => front.log.includes(limit))
    t.pass(limit)
  }
})

t.test('waits for a refused upload while its client sends another body', async (t) => {
  const { port } = await frontTo(await rawOrigin(t))
  const [busy, idle] = [await dialRaw(t, port), await dialRaw(t, port)]
  for (const client of [busy, idle]) {
    client.request(1, pseudo({ ':method': 'POST', ':path': '/mark' }), 0)
    await until('the response', () => hasEnded(client, 1))
  }
  busy.request(3, POST, 0)
  await until('the upload of the idle client is reset', () => {
    busy.send(frame(TYPE.data, 0, 3, Buffer.of(0)))
    return idle.of(TYPE.reset).length > 0
  })
  t.same(busy.of(TYPE.reset), [])
})
