/** The ways in which HTTP/2 streams end. Only END_STREAM completes a message. */

import { once } from 'node:events'
import type { Test } from 'tap'
import t from 'tap'
import { ask } from '../../../helpers/ask.ts'
import { askHttp2, serveHttp2, session } from '../../../helpers/http2.ts'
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
import { askRaw, dial, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontTo, frontToEach, get, replying } from '../forwarding.ts'

function goaway(code: number, last: number): Buffer {
  const payload = Buffer.alloc(8)
  payload.writeUInt32BE(last)
  payload.writeUInt32BE(code, 4)
  return frame(TYPE.goaway, 0, 0, payload)
}

function head(stream: number, lines: [string, string][] = [], flags = 0): Buffer {
  const payload = hpack([[':status', '200'], ...lines])
  return frame(TYPE.headers, END_HEADERS | flags, stream, payload)
}

const data = (stream: number, text: string, flags = 0) =>
  frame(TYPE.data, flags, stream, Buffer.from(text))

const CODES = { NO_ERROR: 0, INTERNAL_ERROR: 2, CANCEL: 8 }

type End = (peer: RawPeer, stream: number) => void

/** The ways in which a peer leaves its message incomplete. */
const BREAKS: Record<string, End> = {
  'GOAWAY with an error': (peer, stream) => peer.send(goaway(2, stream)),
  'GOAWAY, then a close': (peer, stream) => {
    peer.send(goaway(0, stream))
    peer.socket.end()
  },
  close: (peer) => void peer.socket.end(),
  'reset of the connection': (peer) => void peer.socket.resetAndDestroy(),
}
for (const [name, code] of Object.entries(CODES)) {
  BREAKS[name] = (peer, stream) => peer.send(resetFrame(stream, code))
}

/** Checks each case at a path whose upstream does what the case says. */
async function forEach(
  t: Test,
  cases: Record<string, End>,
  check: (port: number, path: string, name: string) => Promise<void>,
) {
  const { port } = await frontToEach(
    await Promise.all(Object.values(cases).map((each) => serveRaw(t, each))),
  )
  for (const [i, name] of Object.keys(cases).entries()) await check(port, `/${i}`, name)
}

/** The cases of `BREAKS`, or those that reset only the stream, each after `begin`. */
function after(
  begin: (stream: number) => Buffer[],
  names = Object.keys(BREAKS),
): Record<string, End> {
  const endOf =
    (name: string): End =>
    (peer, stream) => {
      peer.send(...begin(stream))
      BREAKS[name]!(peer, stream)
    }
  return Object.fromEntries(names.map((name) => [name, endOf(name)]))
}

const TEN: [string, string][] = [['content-length', '10']]
const trailers = (stream: number) =>
  frame(TYPE.headers, END_HEADERS | END_STREAM, stream, hpack([['x-end', 'yes']]))

t.test('a response without END_STREAM is broken off for clients', async (t) => {
  for (const lines of [[], TEN]) {
    let last: Parameters<End> | undefined
    const begin: End = (peer, stream) => {
      peer.send(head(stream, lines), data(stream, 'hello'))
      last = [peer, stream]
    }
    const cases = Object.fromEntries(Object.keys(BREAKS).map((name) => [name, begin]))
    await forEach(t, cases, async (port, path, name) => {
      const modern = await dialRaw(t, port)
      modern.request(1, pseudo({ ':path': path }))
      await until('its beginning', () => modern.of(TYPE.data, 1).length > 0)
      BREAKS[name]!(...last!)
      t.not(await modern.code(1), 0, `${name}: HTTP/2`)
      const client = await dial(t, port)
      client.write(get(path) + get(path))
      await client.has('hello')
      BREAKS[name]!(...last!)
      await client.gone()
      t.notMatch(client.text, /\r\n0\r\n\r\n|hello.*HTTP/s, `${name}: HTTP/1.1`)
    })
  }
})

t.test('a response that is shorter or longer than its length is broken off', async (t) => {
  const ending =
    (end: (stream: number) => Buffer[]): End =>
    (peer, stream) =>
      peer.send(head(stream, TEN), ...end(stream))
  const cases = {
    short: ending((stream) => [data(stream, 'hello', END_STREAM)]),
    'short, with an empty end': ending((stream) => [
      data(stream, 'hello'),
      data(stream, '', END_STREAM),
    ]),
    'short, with trailers': ending((stream) => [data(stream, 'hello'), trailers(stream)]),
    long: ending((stream) => [data(stream, 'hello, world', END_STREAM)]),
  }
  await forEach(t, cases, async (port, path, name) => {
    t.not((await askHttp2(session(t, port), { ':path': path })).code, 0, `${name}: HTTP/2`)
    t.notMatch(await askRaw(t, port, get(path) + get(path)), /hello.*HTTP/s, `${name}: HTTP/1.1`)
  })
})

t.test('a response without a body is complete with its head', async (t) => {
  const noEnd: End = (peer, stream) => peer.send(head(stream, TEN))
  // A reset of the connection may overtake the head.
  const { 'reset of the connection': _, ...cases } = after((stream) => [head(stream, TEN)])
  await forEach(t, { ...cases, noEnd }, async (port, path, name) => {
    const answer = await askHttp2(session(t, port), { ':method': 'HEAD', ':path': path })
    t.match(answer, { status: 200, code: 0 }, `${name}: HTTP/2`)
    t.match(
      await ask(`http://127.0.0.1:${port}`, path, { method: 'HEAD' }),
      { status: 200 },
      `${name}: HTTP/1.1`,
    )
  })
})

t.test('a reset before the response is a 502, whatever its code', async (t) => {
  await forEach(
    t,
    after(() => [], Object.keys(CODES)),
    async (port, path, name) => {
      const client = session(t, port)
      t.match(await askHttp2(client, { ':path': path }), { status: 502 }, name)
      t.match(
        await askHttp2(client, { ':method': 'POST', ':path': path }, 'x'),
        { status: 502 },
        name,
      )
    },
  )
})

t.test('a complete response arrives although a reset follows it', async (t) => {
  const pieces = Array.from({ length: 4 }, () => 'x'.repeat(15_000))
  const whole = (stream: number) => [
    head(stream),
    ...pieces.map((piece) => data(stream, piece)),
    trailers(stream),
  ]
  await forEach(t, after(whole, Object.keys(CODES)), async (port, path, name) => {
    const client = session(t, port)
    const answer = await askHttp2(client, { ':path': path })
    t.match(
      answer,
      { status: 200, code: 0, trailers: { 'x-end': 'yes' }, body: /^x{60000}$/ },
      name,
    )
    // The client has not sent all of its body.
    const upload = client.request({ ':method': 'POST', ':path': path })
    let bytes = 0
    upload.on('data', (piece: Buffer) => (bytes += piece.length)).write('a part')
    const [[last]] = await Promise.all([once(upload, 'trailers'), once(upload, 'close')])
    t.match([last, bytes, upload.rstCode], [{ 'x-end': 'yes' }, 60_000, 0], name)
  })
})

t.test('an upload without END_STREAM is broken off for targets and mirrors', async (t) => {
  const [one, two, copy] = [await rawOrigin(t), await serveRaw(t, () => {}), await rawOrigin(t)]
  const mirror = { upstreams: [copy.url] }
  const front = await frontOf(
    [one, two].map(({ url }, i) => ({ path: `/${i}`, upstreams: [url], mirror })),
  )
  const parts = () =>
    two.peers.flatMap((peer) => peer.of(TYPE.data).map((part) => ({ peer, ...part })))
  for (const [i, [name, breakOff]] of Object.entries(BREAKS).entries()) {
    const clients = [await dialRaw(t, front.port), await dialRaw(t, front.port)]
    for (const [at, client] of clients.entries()) {
      client.request(1, pseudo({ ':method': 'POST', ':path': `/${at}` }), 0)
      client.send(data(1, 'a part'))
    }
    await until(
      'the parts are there',
      () => one.connections[i]!.text.includes('a part') && parts().length > i,
    )
    for (const client of clients) breakOff(client, 1)
    await one.connections[i]!.gone()
    t.notMatch(one.connections[i]!.text, /\r\n0\r\n/, `${name}: HTTP/1.1`)
    t.not(await parts()[i]!.peer.code(parts()[i]!.stream), 0, `${name}: HTTP/2`)
  }
  t.notOk(
    parts().some(({ flags }) => (flags & END_STREAM) !== 0),
    'HTTP/2 has no end',
  )
  t.equal(copy.connections.length, 0)
})

t.test('the gRPC status arrives when the server ends the call early', async (t) => {
  const server = await serveHttp2(t, (stream) => {
    stream.once('data', () => {
      stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
      stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '8' }))
      stream.end('message')
    })
  })
  const front = await frontTo(server)
  const client = session(t, front.port)
  const call = client.request({ ':method': 'POST', 'content-type': 'application/grpc' })
  call.on('error', () => {})
  call.resume().write('first message')
  const [[last]] = await Promise.all([once(call, 'trailers'), once(call, 'close')])
  t.same([last['grpc-status'], call.rstCode], ['8', 0])
})

t.test('a reader that is slow gets all of an answer to an unfinished upload', async (t) => {
  const front = await replying('x'.repeat(10))
  // SETTINGS_INITIAL_WINDOW_SIZE is exactly the body, so that its end has to wait.
  const client = await dialRaw(t, front.port, [4, 10])
  client.request(1, pseudo({ ':method': 'POST' }), 0)
  client.send(data(1, 'a part'))
  await until('the body', () => client.of(TYPE.data, 1).length > 0)
  t.equal(await client.code(1), 0)
  const ends = client.of(TYPE.data, 1).filter(({ flags }) => (flags & END_STREAM) !== 0)
  t.equal(ends.length, 1)
})
