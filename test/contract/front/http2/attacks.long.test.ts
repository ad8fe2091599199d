/** Clients that try to use unlimited CPU or memory of the front. */

import { once } from 'node:events'
import t from 'tap'
import {
  dialRaw,
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  pseudo,
  TYPE,
} from '../../../helpers/http2-frames.ts'
import { askRaw, dial, OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { serve } from '../../../helpers/servers.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, replying, settled } from '../forwarding.ts'

const HTTP2 = {
  streamsMax: 10,
  windowBytes: 65_535,
  sessionMemoryMb: 1,
  resetsPerSecond: 1,
  resetsBurst: 50,
}
const ACK = frame(TYPE.settings, 1, 0)
const CANCEL = Buffer.from([0, 0, 0, 8])
/** SETTINGS_INITIAL_WINDOW_SIZE. */
const WINDOW = 4

t.test('rapid reset: disconnects a client that keeps cancelling', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin, { http2: HTTP2 })
  const client = await dialRaw(t, front.port)
  const head = hpack(pseudo())
  for (let stream = 1; stream < 2_000 && !client.closed; stream += 2) {
    client.send(
      frame(TYPE.headers, END_STREAM | END_HEADERS, stream, head),
      frame(TYPE.reset, 0, stream, CANCEL),
    )
    if (stream % 20 === 1) await new Promise((resolve) => setImmediate(resolve))
  }
  await until('it is cut', () => client.closed)
  const begun = (await settled(front))('aries_front_route_aborts_total')!
  t.ok(begun < 200, `${begun} were begun`)
})

t.test('refuses streams above the agreed number, and serves the others', async (t) => {
  const origin = await rawOrigin(t, () => {
    if (origin.requests() !== 10) return
    for (const one of origin.connections) {
      one.write('HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')
    }
  })
  const front = await frontTo(origin, { http2: HTTP2 })
  const client = await dialRaw(t, front.port)
  // In one write, so that no stream ends before the last one begins.
  const twelveFrom = (first: number) =>
    Array.from({ length: 12 }, (_, i) =>
      frame(TYPE.headers, END_STREAM | END_HEADERS, first + 2 * i, hpack(pseudo())),
    )
  client.send(...twelveFrom(1))
  await until('ten answers', () => client.of(TYPE.headers).length === 10)
  t.equal(await client.code(21), 7, 'REFUSED_STREAM')
  t.equal(await client.code(23), 7)
  t.equal(origin.requests(), 10)
  client.send(ACK, ...twelveFrom(25))
  t.equal(await client.code(47), 7, 'also after the client has acknowledged the limit')
  t.same(client.of(TYPE.goaway), [])
})

t.test('a head without end is ended: CONTINUATION', async (t) => {
  const front = await replying('ok')
  const client = await dialRaw(t, front.port)
  client.send(frame(TYPE.headers, END_STREAM, 1, hpack(pseudo())))
  const piece = hpack([['x', 'y'.repeat(10_000)]])
  for (let i = 0; i < 200 && !client.closed; i++) {
    client.send(frame(TYPE.continuation, 0, 1, piece))
    await new Promise((resolve) => setImmediate(resolve))
  }
  await until('it is cut', () => client.closed)
  t.same(client.of(TYPE.data), [])
})

t.test('refuses large heads and many lines, but joins cookies', async (t) => {
  const origin = await rawOrigin(t, OK)
  const front = await frontTo(origin, { headBytesMax: 8_192 })
  const lines = (count: number, name: (i: number) => string) =>
    Array.from({ length: count }, (_, i): [string, string] => [name(i), `n${i}=${i}`])
  const client = await dialRaw(t, front.port)
  client.send(ACK)
  for (const [stream, more] of [
    [1, [['x', 'y'.repeat(9_000)]]],
    [3, lines(120, (i) => `x-${i}`)],
  ] as [number, [string, string][]][]) {
    client.request(stream, [...pseudo(), ...more])
    await until('431', () => client.of(TYPE.data, stream).length > 0)
    t.match(client.of(TYPE.data, stream)[0]!.payload.toString(), /ARIES_E_HEAD_TOO_LARGE/)
  }
  t.equal(origin.requests(), 0)
  // As many as browsers keep for a site; each is a line of its own (RFC 9113 §8.2.3).
  client.request(5, [...pseudo(), ...lines(180, () => 'cookie'), ...lines(90, (i) => `x-${i}`)])
  await until('an answer', () => client.of(TYPE.data, 5).length > 0)
  t.equal(/\r\nCookie: (.*)/.exec(origin.connections[0]!.text)![1]!.split('; ').length, 180)
})

t.test('lines that decompress to a thousand times their size end their stream', async (t) => {
  const front = await replying('ok')
  const client = await dialRaw(t, front.port)
  // One line into the dynamic table, then as an index of one byte, again and again.
  const value = Buffer.from('z'.repeat(3_000))
  const stored = Buffer.concat([
    Buffer.of(0x40, 1),
    Buffer.from('x'),
    Buffer.from([127, ((3_000 - 127) & 127) | 128, (3_000 - 127) >> 7]),
    value,
  ])
  const bomb = Buffer.concat([hpack(pseudo()), stored, Buffer.alloc(10_000, 0x80 | 62)])
  client.send(frame(TYPE.headers, END_STREAM | END_HEADERS, 1, bomb))
  t.equal(await client.code(1), 11)
  t.same(client.of(TYPE.data), [])
})

t.test('floods of PING and SETTINGS end the connection', async (t) => {
  const front = await replying('ok')
  for (const one of [
    frame(TYPE.ping, 0, 0, Buffer.alloc(8)),
    frame(TYPE.settings, 0, 0, Buffer.from([0, WINDOW, 0, 0, 255, 255])),
  ]) {
    const client = await dialRaw(t, front.port)
    // At once: a write after the cut would fail, and lose what the front has said.
    client.send(...Array<Buffer>(1_000).fill(one))
    await until('it is cut', () => client.closed)
    t.equal(await client.code(0), 11, 'ENHANCE_YOUR_CALM')
  }
})

t.test(
  'clients that measure the line, hedge or send nothing now and then are served on',
  async (t) => {
    const origin = await serve(t, (request, response) => {
      if (request.url !== '/slow') request.resume().on('end', () => response.end('ok'))
    })
    const front = await frontTo(origin, { http2: HTTP2 })
    const client = await dialRaw(t, front.port)
    client.send(ACK)
    // gRPC clients ping with all data that comes, and wait for each answer.
    const ping = frame(TYPE.ping, 0, 0, Buffer.alloc(8))
    const settings = frame(TYPE.settings, 0, 0, Buffer.from([0, WINDOW, 0, 0, 255, 255]))
    for (let i = 0; i < 2_000; i++) {
      const before = client.frames.length
      client.send(i % 2 === 0 ? ping : settings)
      while (client.frames.length === before) await once(client.socket, 'data')
    }
    // Of two attempts the slower one is cancelled.
    let stream = 1
    for (let i = 0; i < 1.5 * HTTP2.resetsBurst; i++, stream += 4) {
      client.request(stream, pseudo())
      client.request(stream + 2, pseudo({ ':path': '/slow' }))
      await until('the answer', () => client.of(TYPE.data, stream).length > 0 || client.closed)
      client.send(frame(TYPE.reset, 0, stream + 2, CANCEL))
    }
    client.request(stream, pseudo({ ':method': 'POST' }), 0)
    for (let i = 0; i < 2_000; i++) client.send(frame(TYPE.data, 0, stream))
    client.send(frame(TYPE.data, END_STREAM, stream))
    await until('the answer', () => client.of(TYPE.data, stream).length > 0 || client.closed)
    t.notOk(client.closed)
    t.same(client.of(TYPE.goaway), [])
  },
)

t.test('forgets a client that breaks the protocol after GOAWAY', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin, { bodyIdleTimeoutMs: '300ms' })
  const client = await dialRaw(t, front.port)
  client.request(1, pseudo())
  await until('it is asked', () => origin.requests() === 1)
  const tooLarge = frame(TYPE.data, 0, 1, Buffer.alloc(16_385))
  client.send(frame(TYPE.goaway, 0, 0, Buffer.alloc(8)), tooLarge)
  client.socket.end()
  await origin.connections[0]!.gone()
  await settled(front)
  // Who keeps to it has its answer, however late.
  await until('a client is in time with each sign that it is asked for', async () => {
    const polite = await dialRaw(t, front.port)
    let signs = 0
    polite.onFrame = ({ type, flags }) => {
      if (type !== TYPE.settings || flags !== 0) return
      polite.send(ACK)
      if (++signs === 4) origin.connections.at(-1)!.write(OK)
    }
    polite.request(1, pseudo())
    polite.send(frame(TYPE.goaway, 0, 0, Buffer.alloc(8)))
    await until('the end', () => polite.closed)
    return polite.of(TYPE.data, 1).length > 0
  })
})

t.test('a window that stays shut costs a stream its time limit, not more', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    connection.write(`HTTP/1.1 200 OK\r\nContent-Length: 500000\r\n\r\n${'x'.repeat(500_000)}`)
  })
  const routes = [
    { path: '/small', respond: { body: 'hello' } },
    { path: '/', upstreams: [origin.url] },
  ]
  const front = await frontOf(routes, { bodyIdleTimeoutMs: '300ms' })
  const client = await dialRaw(t, front.port, [WINDOW, 0])
  client.request(1, pseudo())
  client.request(3, pseudo())
  t.equal(await client.code(1), 8, 'CANCEL')
  t.equal(await client.code(3), 8)
  for (const connection of origin.connections) await connection.gone()
  client.request(5, pseudo({ ':path': '/small' }))
  t.equal(await client.code(5), 8, 'nor does a small answer keep its stream')
})

t.test('answers 408 to a missing body, and closes idle connections', async (t) => {
  const slow = await frontTo(await rawOrigin(t), { bodyIdleTimeoutMs: '300ms' })
  const client = await dialRaw(t, slow.port)
  client.request(1, pseudo({ ':method': 'POST' }), 0)
  client.send(frame(TYPE.data, 0, 1, Buffer.from('abc')))
  await until('408', () => client.of(TYPE.data, 1).length > 0)
  t.match(client.of(TYPE.data, 1)[0]!.payload.toString(), /ARIES_E_REQUEST_TIMEOUT/)
  t.equal(await client.code(1), 0)

  const front = await replying('hello', { idleTimeoutMs: '600ms' })
  const idle = await dialRaw(t, front.port)
  idle.request(1, pseudo())
  t.equal(await idle.code(0), 0, 'GOAWAY without an error')
  await until('the end', () => idle.closed)
  const mute = await dialRaw(t, front.port)
  await until('the end', () => mute.closed)
})

t.test('a connection without a complete preface counts, and is closed', async (t) => {
  const { port } = await replying('hello', { headTimeoutMs: '300ms', idleTimeoutMs: '300ms' })
  for (const begin of ['', 'PR']) t.equal(await askRaw(t, port, begin), '')
  const front = await replying('hello', {
    connectionsMax: 1,
    headTimeoutMs: 600_000,
    idleTimeoutMs: 600_000,
  })
  ;(await dial(t, front.port)).write('P')
  t.notMatch(await askRaw(t, front.port, ''), 'hello', 'it is refused before its version is known')
})
