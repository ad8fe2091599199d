/** Request bodies in a host, over real connections. */

import t from 'tap'
import { ERRORS, toAriesError } from '../../src/base/errors.ts'
import { Tokens } from '../../src/base/keys.ts'
import { BodyBuffer } from '../../src/host/http/body-buffer.ts'
import { Http1Server, MEMBER_LIMITS } from '../../src/host/http/http1-server.ts'
import { RequestBodies } from '../../src/host/http/request-bodies.ts'
import { dial } from '../helpers/raw-socket.ts'
import { until } from '../helpers/until.ts'

t.test('a buffer collects bodies of every size', (t) => {
  for (const size of [0, 1, 100, 16_384, 70_000, 3_000_000]) {
    const body = Buffer.from(Array.from({ length: size }, (_, i) => i % 251))
    for (const length of [body.length, -1]) {
      for (const step of [7, 1_500, 50_001]) {
        if (size / step > 20_000) continue
        const buffer = new BodyBuffer(length)
        const what = `${size} bytes, ${step} at a time, ${length < 0 ? 'un' : ''}announced`
        for (let at = 0; at < size; at += step) {
          const piece = Buffer.from(body.subarray(at, at + step))
          // Its memory is used for something else.
          if (buffer.add(piece)) piece.fill(255)
        }
        t.equal(buffer.bytes, size)
        t.ok(buffer.whole().equals(body), what)
        const taken = buffer.take()
        t.ok(body.equals(taken), `${what}, taken`)
        t.equal(taken.buffer.byteLength, size, 'nobody else uses its memory')
        buffer.add(body.subarray(0, 10))
        t.ok(buffer.whole().equals(body.subarray(0, 10)), `${what}, filled again`)
        t.ok(body.equals(taken), 'what was taken stays')
      }
    }
  }
  t.end()
})

t.test('a slow upload makes room for others when memory is short', async (t) => {
  let nowMs = 0
  const clock = { nowMs: () => nowMs, wallMs: () => 0, after: () => ({ cancel: () => {} }) }
  const bodies = new RequestBodies({ clock }, { bytesMax: 1_000, heldBytesMax: 1_000 })
  let bytes = 0
  const server = new Http1Server(
    {
      request: (http) =>
        void bodies.read(http).then(
          (body) => http.send(200, '', `all ${body.length}`),
          (thrown: unknown) => http.send(ERRORS[toAriesError(thrown).code].status, ''),
        ),
      over: (http) => bodies.release(http),
      upgrade: () => 400,
      refuse: (http) => http.send(400, ''),
    },
    MEMBER_LIMITS,
    new Tokens(),
  )
  const port = await server.listen({ host: '127.0.0.1' }, 'a test')
  t.teardown(() => server.close())
  const post = async (length: number, sent: number) => {
    const client = await dial(t, port)
    client.write(`POST / HTTP/1.1\r\nHost: a\r\nContent-Length: ${length}\r\n\r\n`)
    client.write('x'.repeat(sent))
    bytes += sent
    return client
  }
  const slow = await post(600, 500)
  const second = await post(600, 400)
  await until('both are held', () => bodies.heldBytes === bytes)
  nowMs = 9_000
  const early = await post(200, 200)
  await early.has('HTTP/1.1 503 ')
  nowMs = 10_000
  const late = await post(200, 200)
  await late.has('all 200')
  await slow.has('HTTP/1.1 503 ')
  second.write('x'.repeat(200))
  await second.has('all 600')
  t.equal(bodies.heldBytes, 0)
})
