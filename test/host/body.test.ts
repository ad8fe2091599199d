/** Request bodies in a host, over real connections. */

import t from 'tap'
import { ERRORS, toAriesError } from '../../src/base/errors.ts'
import { RequestBodies } from '../../src/host/http/request-bodies.ts'
import { serveProcess } from '../helpers/member-ports.ts'
import { dial } from '../helpers/raw-socket.ts'
import { until } from '../helpers/until.ts'

t.test('a slow upload makes room for others when memory is short', async (t) => {
  let nowMs = 0
  const clock = { nowMs: () => nowMs, wallMs: () => 0, after: () => ({ cancel: () => {} }) }
  const bodies = new RequestBodies({ clock }, { bytesMax: 1_000, heldBytesMax: 1_000 })
  let bytes = 0
  const { port } = await serveProcess(t, {
    request: (http) =>
      void bodies.read(http).then(
        (body) => http.send(200, '', `all ${body.length}`),
        (thrown: unknown) => http.send(ERRORS[toAriesError(thrown).code].status, ''),
      ),
    over: (http) => bodies.release(http),
  })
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
