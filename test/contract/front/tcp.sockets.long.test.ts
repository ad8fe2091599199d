import type { Socket } from 'node:net'
import { createServer } from 'node:net'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront, startFront } from '../../helpers/front.ts'
import { dial, RawSocket } from '../../helpers/raw-socket.ts'
import { listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { POURED_BYTES, Pour, stuck } from './pour.ts'

/** Answers, when the client has half-closed, with its name and what it got. */
function echo(t: Test, name: string) {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const raw = new RawSocket(socket)
    socket.on('end', () => socket.end(`${name} ${raw.text}`))
  })
  return listen(t, server, { scheme: 'tcp' })
}

function settings(upstreams: unknown[], front = {}) {
  return { listeners: [{ tcp: '127.0.0.1:0', upstreams }], health: { kind: 'none' }, front }
}

/** A front before a server that calls `accept` with each connection. */
async function before(t: Test, accept: (socket: Socket) => unknown): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, (socket) => void accept(socket))
  return (await sharedFront(settings([(await listen(t, server, { scheme: 'tcp' })).url]))).port
}

/** What the client has at the end of its connection. */
async function outcome(client: RawSocket, last?: string): Promise<string> {
  if (last !== undefined) client.socket.end(last)
  await client.gone()
  return client.reset ? 'reset' : client.text
}

t.test('both directions are spliced, and each ends on its own', async (t) => {
  const front = await sharedFront(settings([(await echo(t, 'a')).url]))
  const client = await dial(t, front.port, true)
  client.write('one ')
  t.equal(await outcome(client, 'two'), 'a one two')
  await front.counts({
    'aries_front_connections_total{protocol="tcp"}': 1,
    'aries_front_connections{protocol="tcp"}': 0,
    'aries_front_bytes_total{direction="in"}': 7,
    'aries_front_bytes_total{direction="out"}': 9,
  })
  let upstream: RawSocket | undefined
  const late = await dial(
    t,
    await before(t, (socket) => (upstream = new RawSocket(socket.end('greeting')))),
    true,
  )
  t.equal(await outcome(late), 'greeting')
  late.socket.end('still here')
  await upstream!.has('still here')
})

t.test('chooses the upstream with the fewest connections, and skips dead ones', async (t) => {
  const [a, b] = [await echo(t, 'a'), await echo(t, 'b')]
  const dead = 'tcp://127.0.0.1:1'
  const { port } = await sharedFront(settings([a.url, b.url, dead]))
  const clients = []
  for (let i = 1; i <= 10; i++) {
    clients.push(await dial(t, port, true))
    await until('it is connected', () => a.sockets.length + b.sockets.length >= i)
  }
  t.same([a.sockets.length, b.sockets.length], [5, 5])
  for (const client of clients) t.match(await outcome(client, 'x'), /^[ab] x$/)
  t.equal(
    await outcome(await dial(t, (await sharedFront(settings([dead]))).port)),
    'reset',
    'none is left',
  )
})

t.test('weights apply to new connections only', async (t) => {
  const [a, b, c] = [await echo(t, 'a'), await echo(t, 'b'), await echo(t, 'c')]
  const weighed = (weight: number) =>
    settings([
      { url: [a.url, b.url], weight },
      { url: c.url, weight: 1 - weight },
    ])
  const front = await sharedFront(weighed(1))
  const first = await Promise.all([1, 2, 3, 4].map(() => dial(t, front.port, true)))
  await until('they are connected', () => a.sockets.length + b.sockets.length === 4)
  t.same([a.sockets.length, b.sockets.length], [2, 2])
  await front.reload(weighed(0))
  t.equal(await outcome(await dial(t, front.port, true), 'x'), 'c x')
  for (const client of first) t.match(await outcome(client, 'x'), /^[ab] x$/)
})

t.test('a slow reader slows its writer; not a byte is lost', async (t) => {
  let pour: Pour | undefined
  const client = await stuck(t, await before(t, (socket) => (pour = new Pour(socket.resume()))), '')
  await pour!.isHeldBack(t)
  client.socket.resume()
  await until('all has come', () => client.bytes === POURED_BYTES)
})

t.test('passes a reset on, and lets a slow side receive everything', async (t) => {
  const whole = 8_000_000
  const port = await before(t, (socket) => {
    socket.on('data', (data) =>
      String(data) === 'break' ? socket.resetAndDestroy() : socket.write('half'),
    )
    socket.on('end', () => socket.end(Buffer.alloc(whole)))
  })
  const broken = await dial(t, port, true)
  broken.write('x')
  await broken.has('half')
  broken.write('break')
  t.equal(await outcome(broken), 'reset')
  const slow = await dial(t, port, true)
  slow.socket.on('data', () => setTimeout(() => slow.socket.resume(), 1) && slow.socket.pause())
  t.equal((await outcome(slow, '')).length, whole)
})

t.test(
  'closes idle connections, those above the limit, and all when the front stops',
  async (t) => {
    const a = await echo(t, 'a')
    const front = await startFront(t, settings([a.url], { connectionsMax: 1 }))
    const lasting = await dial(t, front.port, true)
    await until('it is connected', () => a.sockets.length === 1)
    t.equal(await outcome(await dial(t, front.port)), 'reset')
    const brief = await sharedFront(settings([a.url], { tunnelIdleTimeoutMs: 100 }))
    await (await dial(t, brief.port)).gone()
    t.notOk(lasting.ended || lasting.closed)
    await front.stop()
    t.equal(await outcome(lasting), 'reset')
  },
)
