/** WebSockets over HTTP/2: extended CONNECT (RFC 8441), to upstreams of HTTP/1. */

import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { constants } from 'node:http2'
import { connect } from 'node:net'
import type { Test } from 'tap'
import t from 'tap'
import type { TestFront } from '../../../helpers/front.ts'
import { askHttp2, session } from '../../../helpers/http2.ts'
import { OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { frontTo, frontToEach, logged, settled } from '../forwarding.ts'

const CONNECT = { ':method': 'CONNECT', ':protocol': 'websocket', 'sec-websocket-version': '13' }
const SWITCHED = 'HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nX-Own: 1\r\n'

/** Accepts the handshake, says `early`, and then sends back in capitals what follows. */
function shouter(t: Test) {
  return rawOrigin(t, ({ text, socket }) => {
    const rest = text.slice(text.indexOf('\r\n\r\n') + 4)
    const key = /sec-websocket-key: (\S+)/i.exec(text)![1]
    const accept = createHash('sha1').update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`)
    socket.write(
      rest.toUpperCase() ||
        `${SWITCHED}Sec-WebSocket-Accept: ${accept.digest('base64')}\r\n\r\nearly`,
    )
  })
}

/** A connection on which a WebSocket has had its first message. */
async function opened(t: Test, { port }: TestFront) {
  const socket = connect(port, '127.0.0.1')
  const client = session(t, port, { createConnection: () => socket })
  const [settings] = await once(client, 'remoteSettings')
  t.equal(settings.enableConnectProtocol, true)
  const stream = client.request({ ...CONNECT, ':path': '/room' }).on('error', () => {})
  const [[headers], [early]] = await Promise.all([once(stream, 'response'), once(stream, 'data')])
  t.equal(String(early), 'early')
  return { socket, client, stream, headers }
}

t.test('a tunnel to an upstream of HTTP/1 counts as a connection', async (t) => {
  const origin = await shouter(t)
  const front = await frontTo(origin, { connectionsMax: 2 })
  const { client, stream, headers } = await opened(t, front)
  t.match(headers, {
    ':status': 200,
    'x-own': '1',
    'sec-websocket-accept': undefined,
    upgrade: undefined,
  })
  const [connection] = origin.connections
  t.match(
    connection!.text,
    /^GET \/room HTTP\/1\.1\r\n.*Connection: Upgrade\r\nUpgrade: websocket\r\n/s,
  )
  stream.write('hello')
  t.equal(String(await once(stream, 'data')), 'HELLO')
  t.match(await askHttp2(client, { ...CONNECT, ':path': '/' }), { status: 503 })
  connection!.socket.end()
  await once(stream, 'end')
  stream.end()
  t.match(await logged(front, origin), [{ status: 101, http: '2.0' }])
})

t.test(
  'no tunnel is left of a client that disappears, or cancels while the upstream goes on',
  async (t) => {
    const origin = await shouter(t)
    const front = await frontTo(origin)
    const [gone, cancelling] = [await opened(t, front), await opened(t, front)]
    // With an end, not a reset: nothing is left to be read.
    gone.socket.destroy()
    await origin.connections[0]!.gone()
    const { socket } = origin.connections[1]!
    socket.removeAllListeners('end')
    cancelling.stream.close(constants.NGHTTP2_CANCEL)
    await until(
      'the front gives the connection up',
      () => !socket.write('more') && socket.destroyed,
    )
    await settled(front, 1)
  },
)

t.test('an upstream that does not switch is no tunnel', async (t) => {
  const answers = [OK, OK.replace('200', '403'), `${SWITCHED}Sec-WebSocket-Accept: x\r\n\r\n`]
  const front = await frontToEach(await Promise.all(answers.map((answer) => rawOrigin(t, answer))))
  const client = session(t, front.port)
  await once(client, 'remoteSettings')
  const statusAt = async (path: string, more = {}) =>
    (await askHttp2(client, { ...CONNECT, ':path': path, ...more })).status
  t.same([await statusAt('/0'), await statusAt('/1'), await statusAt('/mark')], [502, 403, 501])
  t.notOk(await statusAt('/2'), 'a wrong key resets the stream')
  t.equal(await statusAt('/0', { ':protocol': 'connect-udp' }), 501)
})
