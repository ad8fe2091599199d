/** Responses that the front has to abort: the client must notice that they are incomplete. */

import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, type TestFront } from '../../../helpers/front.ts'
import {
  dialRaw,
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
  TYPE,
} from '../../../helpers/http2-frames.ts'
import { dial, RawSocket, rawOrigin } from '../../../helpers/raw-socket.ts'
import { pairFiles } from '../../../helpers/tls.ts'
import { until } from '../../../helpers/until.ts'
import { frontTo, frontToEach, get, logged, settled } from '../forwarding.ts'
import { POURED_BYTES, pouring, stuck } from '../pour.ts'

const HEADS = {
  'without a length': 'HTTP/1.1 200 OK\r\n\r\n',
  chunked: 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4000000\r\n',
  'with a length': `HTTP/1.1 200 OK\r\nContent-Length: ${POURED_BYTES}\r\n\r\n`,
}
const oldGet = (path: string): string => `GET ${path} HTTP/1.0\r\n\r\n`

/** `cut` makes the front give up on clients that do not read. */
async function checkCuts(
  t: Test,
  limits: object,
  why: RegExp,
  cut?: (front: TestFront) => Promise<unknown>,
) {
  const origins = await Promise.all(Object.values(HEADS).map((head) => pouring(t, head)))
  const front = await frontToEach(origins, limits, { finishTimeoutMs: 200 })
  const clients = await Promise.all(origins.map((_, i) => stuck(t, front.port, oldGet(`/${i}`))))
  await cut?.(front)
  for (const [i, name] of Object.keys(HEADS).entries()) {
    t.match(await logged(front, origins[i]!), [{ status: 0, why }], name)
    await until('the upstream is let go', () => origins[i]!.connections[0]!.closed)
    clients[i]!.socket.resume()
    await until('the end', () => clients[i]!.closed)
    t.match(clients[i], { reset: true, ended: false }, name)
  }
}

t.test('a client that does not read is cut, and its upstream let go', (t) =>
  checkCuts(t, { bodyIdleTimeoutMs: 200 }, /front\.bodyIdleTimeoutMs \(200 ms\)/),
)

t.test(
  'an answer that is complete at the front ends normally only if all of it arrives',
  async (t) => {
    const body = 'x'.repeat(8_000_000)
    const origin = await rawOrigin(t, ({ socket }) => socket.end(`HTTP/1.1 200 OK\r\n\r\n${body}`))
    const front = await frontTo(origin, { bodyIdleTimeoutMs: 200 })
    const client = await stuck(t, front.port, oldGet('/'))
    await settled(front)
    client.socket.resume()
    await until('the end', () => client.closed)
    // The buffers of the system may grow until they hold the whole answer.
    t.ok(client.reset || client.bytes > body.length, `${client.bytes} bytes, then a normal end`)
  },
)

const LARGEST_WINDOW = Buffer.of(0x7f, 0xff, 0, 0)
const HTTP2_GET = Buffer.concat([
  PREFACE,
  frame(TYPE.settings, 0, 0, Buffer.concat([Buffer.of(0, 4), LARGEST_WINDOW])),
  frame(TYPE.window, 0, 0, LARGEST_WINDOW),
  frame(TYPE.headers, END_STREAM | END_HEADERS, 1, hpack(pseudo({ ':path': '/poured' }))),
])

t.test('a client that reads a little all the time is served until it stops', async (t) => {
  const bodyIdleTimeoutMs = 2_000
  const origin = await pouring(t, HEADS['with a length'])
  const tls = { certificates: [pairFiles('shop')] }
  const front = await sharedFront({
    listeners: [
      { http: '127.0.0.1:0', http2: true },
      { http: '127.0.0.1:0', tls },
    ],
    routes: [{ path: '/*', upstreams: [origin.url] }],
    front: { bodyIdleTimeoutMs },
    health: { kind: 'none' },
    accessLog: { file: 'access.log' },
  })
  const secure = () =>
    new RawSocket(connectTls({ ...front.listeners[1]!, rejectUnauthorized: false }))
  const clients = [await dial(t, front.port), secure(), await dial(t, front.port)]
  for (const [i, client] of clients.entries()) {
    t.teardown(() => client.socket.destroy())
    client.keep = false
    client.socket.on('data', () => client.socket.pause()).write(i < 2 ? get('/poured') : HTTP2_GET)
  }
  // The system holds megabytes for each of them all the time.
  let longestMs = 0
  for (const endMs = performance.now() + 3 * bodyIdleTimeoutMs; performance.now() < endMs;) {
    const startMs = performance.now()
    for (const { socket } of clients) socket.resume()
    await sleep(50)
    longestMs = Math.max(longestMs, performance.now() - startMs)
  }
  const isCut = origin.connections.some(({ closed }) => closed)
  t.ok(!isCut || longestMs > bodyIdleTimeoutMs / 8, `after pauses of up to ${longestMs} ms`)
  t.match(await logged(front, origin, 3), Array(3).fill({ status: 0, why: /bodyIdleTimeoutMs/ }))
})

t.test('a front that stops cuts what is left after its time, in both versions', async (t) => {
  await checkCuts(t, {}, /the front stopped/, async (front) => {
    const client = await dialRaw(t, front.port)
    client.request(1, pseudo({ ':path': '/1' }))
    await until('the first bytes', () => client.of(TYPE.data, 1).length > 0)
    await front.stop()
    await until('the end', () => client.closed)
    t.notOk(client.of(TYPE.data, 1).some(({ flags }) => (flags & END_STREAM) !== 0))
  })
})
