import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import type { Connection, Transport } from '../../../src/net/connection.ts'
import { keepAlive } from '../../../src/net/keep-alive.ts'
import { fdOf, nodeTransport } from '../../../src/net/node-transport.ts'
import { openRing } from '../../../src/net/ring/ring-transport.ts'
import { until } from '../../helpers/until.ts'
import { NEEDS_RING } from './harness.ts'

const EVENTS = ['connect', 'end', 'finish', 'close', 'timeout'] as const

/** One connection of a transport and its peer, which has a socket of Node. */
interface Pair {
  readonly connection: Connection
  readonly peer: Socket
  /** What the connection said, in this order. */
  readonly events: string[]
}

function hear(connection: Connection): string[] {
  const events: string[] = []
  for (const event of EVENTS) connection.on(event, () => events.push(event))
  connection.on('error', (error) => events.push(error.message))
  return events
}

async function listening(t: Test): Promise<{ server: Server; port: number }> {
  const server = createServer({ allowHalfOpen: true })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return { server, port: (server.address() as AddressInfo).port }
}

async function accepted(t: Test, transport: Transport): Promise<Pair> {
  const { server, port } = await listening(t)
  const pair = new Promise<Pair>((resolve) => {
    const accepting = transport.accept(
      server,
      (connection) => resolve({ connection, peer, events: hear(connection) }),
      (error) => t.fail(error.message),
    )
    t.teardown(() => accepting.close())
  })
  const peer = connect({ port, host: '127.0.0.1', allowHalfOpen: true })
  peer.on('error', () => {})
  t.teardown(() => peer.destroy())
  return pair
}

/** Plays the same with both transports. */
function same(name: string, play: (pair: Pair) => Promise<unknown>): void {
  t.test(name, NEEDS_RING, async (t) => {
    const told: unknown[] = []
    for (const transport of [nodeTransport, openRing()!]) {
      const pair = await accepted(t, transport)
      const result = await play(pair)
      pair.connection.destroy()
      await until('the close', () => pair.events.includes('close'))
      told.push({ events: pair.events, result })
    }
    t.strictSame(told[1], told[0])
  })
}

const closed = ({ events }: Pair): Promise<void> =>
  until('the close', () => events.includes('close'))

same('a reset is told to a reader', async (pair) => {
  pair.connection.resume()
  pair.peer.resetAndDestroy()
  await closed(pair)
})

same('a reset is told to a connection that nobody reads', async (pair) => {
  pair.peer.resetAndDestroy()
  await closed(pair)
})

same('the end comes after the data, and the close after both ends', async (pair) => {
  pair.connection.on('data', (data) => pair.events.push(String(data)))
  pair.peer.end('the question')
  await until('the end', () => pair.events.includes('end'))
  pair.connection.end()
  await closed(pair)
})

same('nothing can be written after the end', async (pair) => {
  pair.connection.end()
  pair.connection.write('more', (error) => pair.events.push(String(error)))
  await closed(pair)
})

/** SO_KEEPALIVE, TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT and TCP_NODELAY, as the system has them. */
function optionsOf(connection: Connection): number[] {
  const { DynamicLibrary } = process.getBuiltinModule('node:ffi')
  const get = new DynamicLibrary(null).getFunction('getsockopt', {
    arguments: ['int32', 'int32', 'int32', 'buffer', 'buffer'],
    return: 'int32',
  })
  const file = 'fd' in connection ? (connection.fd as number) : fdOf(connection as Socket)
  return [9, 4, 5, 6, 1].map((option, i) => {
    const value = Buffer.alloc(4)
    get(file, i === 0 ? 1 : 6, option, value, Buffer.from([4, 0, 0, 0]))
    return value.readInt32LE()
  })
}

same('a silent peer is probed as often', async ({ connection }) => {
  keepAlive(connection.setNoDelay(true))
  return optionsOf(connection)
})

t.test('a thread opens one ring', NEEDS_RING, async (t) => {
  t.equal(openRing(), openRing())
})

t.test('options that are set while it connects take effect', NEEDS_RING, async (t) => {
  const { port } = await listening(t)
  for (const transport of [nodeTransport, openRing()!]) {
    const connection = transport.connect({ host: '127.0.0.1', port })
    keepAlive(connection.setNoDelay(false))
    await once(connection, 'connect')
    t.strictSame(optionsOf(connection), [1, 60, 1, 10, 0], transport.name)
    connection.destroy()
  }
})

t.test('a write completes after `connect`', NEEDS_RING, async (t) => {
  const { port } = await listening(t)
  for (const transport of [nodeTransport, openRing()!]) {
    const connection = transport.connect({ host: '127.0.0.1', port })
    const events = hear(connection)
    connection.write('text', () => events.push('written'))
    await until('both', () => events.length === 2)
    t.strictSame(events, ['connect', 'written'])
    connection.destroy()
  }
})

same('bytes are counted that still wait to be written', async ({ connection, peer }) => {
  peer.pause()
  const piece = 'x'.repeat(1_000_000)
  for (let count = 0; count < 20; count++) connection.write(piece)
  await until('the peer to be full', () => connection.writableNeedDrain)
  return connection.bytesWritten
})
