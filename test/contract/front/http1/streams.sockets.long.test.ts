/** Responses that last: event streams, watches, long polls, tunnels. */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import t from 'tap'
import type { TestFront } from '../../../helpers/front.ts'
import { serveHttp2, session } from '../../../helpers/http2.ts'
import { dial, OK, type RawSocket, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { FORWARDERS, frontOf, frontTo, frontToEach, get, logged } from '../forwarding.ts'
import { POURED_BYTES, pouring, stuck } from '../pour.ts'

const stream = (type: string): string =>
  `HTTP/1.1 200 OK\r\nContent-Type: ${type}\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n<>\r\n`
const EVENTS = stream('Text/Event-Stream; charset=utf-8')
const UPGRADE = get('/chat', 'Connection: Upgrade', 'Upgrade: websocket', 'Sec-WebSocket-Key: x')
const SWITCHED =
  'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: y\r\n\r\n'

/** A client that has sent `request`, and has `<>` of the answer. */
async function begun(t: Test, front: TestFront, request: string): Promise<RawSocket> {
  const client = await dial(t, front.port, true)
  client.write(request)
  await client.has('<>')
  return client
}

t.test('a stream without a length has its own idle limit', async (t) => {
  const origin = await rawOrigin(t, stream('text/plain'))
  const front = await frontOf([
    { path: '/patient', upstreams: [origin.url], limits: { bodyIdleTimeoutMs: 100 } },
    { path: '/strict', upstreams: [origin.url], limits: { streamIdleTimeoutMs: '600ms' } },
  ])
  const reader = await begun(t, front, get('/patient'))
  await (await begun(t, front, get('/strict'))).gone()
  t.match(await logged(front, origin), [{ status: 0, why: /streamIdleTimeoutMs.*600 ms/ }])
  origin.connections[0]!.write('2\r\ncd\r\n0\r\n\r\n')
  await reader.has('cd\r\n0\r\n\r\n')
})

t.test(
  'a client that closes during a silent stream is gone, one that still reads is not',
  async (t) => {
    const origin = await rawOrigin(t, EVENTS)
    const front = await frontTo(origin)
    const leaving = await begun(t, front, get())
    leaving.socket.destroy()
    await origin.connections[0]!.gone()
    t.match(await logged(front, origin), [{ status: 499 }])
    // A slow machine may make a pause in the stream, after which the client counts as gone.
    await until('a client that has ended its side gets events for a second', async () => {
      const reader = await begun(t, front, get())
      reader.socket.end()
      for (let i = 0; i < 50; i++) {
        origin.connections.at(-1)!.write('2\r\ncd\r\n')
        await sleep(20)
      }
      await origin.connections.at(-1)!.gone()
      return reader.text.split('cd').length > 50
    })
  },
)

t.test(
  'streams count as in flight, and take a connection, until they turn out to last',
  async (t) => {
    const origin = await rawOrigin(t, ({ text, socket }) =>
      socket.write(text.includes('/events') ? EVENTS : stream('text/plain')),
    )
    const upstreams = [{ url: origin.url, inFlightMax: 1, connectionsMax: 1 }]
    const front = await frontOf([
      { path: '/events', upstreams, queue: { max: 0 } },
      { path: '/watch', upstreams, queue: { timeoutMs: 600_000 } },
    ])
    for (const _ of [1, 2, 3]) await begun(t, front, get('/events'))
    const startMs = performance.now()
    for (const _ of [1, 2]) await begun(t, front, get('/watch'))
    t.ok(
      performance.now() - startMs > 1_500,
      'another response without a length counts for a while',
    )
    t.equal(origin.connections.length, 5)
  },
)

/** Switches protocols, then sends everything back in capitals. */
function shout(connection: RawSocket): void {
  const end = connection.text.indexOf('\r\n\r\n')
  if (end < 0) return
  const first = !connection.text.startsWith('done')
  if (first && !/\r\nUpgrade: websocket\r\n/i.test(connection.text)) return
  const data = connection.text.slice(end + 4)
  connection.text = 'done\r\n\r\n'
  connection.write((first ? `${SWITCHED}<>` : '') + data.toUpperCase())
}

for (const forwarder of FORWARDERS) {
  t.test(`${forwarder}: a 101 makes a tunnel`, async (t) => {
    const origin = await rawOrigin(t, shout)
    const front = await frontTo(origin, {}, { forwarder })
    const client = await begun(t, front, `${UPGRADE}early`)
    await client.has('<>EARLY')
    t.match(client.text, /^HTTP\/1\.1 101 Switching Protocols\r\n/)
    for (const line of [/\r\nSec-WebSocket-Accept: y\r\n/i, /\r\nUpgrade: websocket\r\n/i])
      t.match(client.text, line)
    const big = 'x'.repeat(3_000_000)
    client.text = ''
    client.write(big)
    await until('the echo', () => client.text.length === big.length)
    t.ok(client.text === big.toUpperCase())
    client.socket.end()
    await client.gone()
    const bytesIn = 'early'.length + big.length
    t.match(await logged(front, origin), [
      { status: 101, path: '/chat', bytesIn, bytesOut: bytesIn + 2 },
    ])
  })

  t.test(`${forwarder}: an upgrade that is refused is an ordinary answer`, async (t) => {
    // As servers on Node do: what comes behind an upgrade is not read as a request, even if it was refused.
    const origin = await rawOrigin(t, ({ text, socket }) => {
      if (text.split('\r\n\r\n').length === 2)
        socket.write(/upgrade/i.test(text) ? OK.replace('200', '403') : OK)
    })
    const client = await dial(t, (await frontTo(origin, {}, { forwarder })).port)
    client.write(UPGRADE)
    t.match([await client.answer(), await client.get('/next')], [{ status: 403 }, { status: 200 }])
  })
}

t.test('a tunnel holds back the faster side, and either side may end first', async (t) => {
  const origin = await pouring(t, SWITCHED)
  const client = await stuck(t, (await frontTo(origin)).port, UPGRADE)
  await origin.pours[0]!.isHeldBack(t)
  client.socket.resume()
  await until('the rest', () => client.bytes > POURED_BYTES)

  const hasty = await rawOrigin(t, ({ socket }) => socket.writable && socket.end(`${SWITCHED}<>`))
  const last = await begun(t, await frontTo(hasty), UPGRADE)
  await last.gone()
  last.socket.end('my own')
  await hasty.connections[0]!.has('my own')
})

const hex = (port: number) => port.toString(16).toUpperCase().padStart(4, '0')

/** Time in milliseconds until the end at `local` sends its first probe; undefined: it sends none. */
function probeInMs(local: number, remote: number): number | undefined {
  const ends = `0100007F:${hex(local)} 0100007F:${hex(remote)} `
  const line = readFileSync('/proc/net/tcp', 'latin1')
    .split('\n')
    .find((each) => each.includes(ends))
  // The timer and its time in hundredths of a second (Linux, Documentation/networking/proc_net_tcp.rst).
  const timer = / 02:([0-9A-F]{8}) /.exec(line ?? '')
  return timer === null ? undefined : Number.parseInt(timer[1]!, 16) * 10
}

t.test(
  'silent connections are probed after a minute',
  { skip: process.platform !== 'linux' && 'needs /proc/net/tcp' },
  async (t) => {
    const [chat, events] = [await rawOrigin(t, shout), await rawOrigin(t, EVENTS)]
    const grpc = await serveHttp2(t, (call) => call.write('x'))
    const front = await frontToEach([chat, events, grpc])
    const clients = [
      await begun(t, front, UPGRADE.replace('/chat', '/0')),
      await begun(t, front, get('/1')),
    ]
    const http2 = session(t, front.port)
    await once(
      http2.request({ ':path': '/2' }).on('error', () => {}),
      'data',
    )
    const upstreams = [chat.connections[0]!.socket, events.connections[0]!.socket, grpc.sockets[0]!]
    for (const { localPort, remotePort } of [
      ...clients.map(({ socket }) => socket),
      http2.socket,
      ...upstreams,
    ]) {
      // The table shows another timer whenever bytes wait for their acknowledgement.
      let inMs: number | undefined
      await until('a timer', () => {
        inMs = probeInMs(remotePort!, localPort!)
        return inMs !== undefined
      })
      t.ok(inMs! <= 60_000)
    }
  },
)

t.test(
  'a tunnel ends: when it is idle, when its upstream dies, when the front stops',
  async (t) => {
    for (const how of ['idle', 'reset', 'stop']) {
      const origin = await rawOrigin(t, shout)
      const front = await frontTo(origin, how === 'idle' ? { tunnelIdleTimeoutMs: 150 } : {})
      const client = await begun(t, front, UPGRADE)
      if (how === 'reset') origin.connections[0]!.socket.resetAndDestroy()
      if (how === 'stop') await front.stop()
      await Promise.all([client.gone(), origin.connections[0]!.gone()])
      client.socket.destroy()
      t.match(await logged(front, origin), [{ status: 101 }], how)
    }
  },
)
