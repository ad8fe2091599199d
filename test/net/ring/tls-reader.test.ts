import { connect as connectClear } from 'node:net'
import { connect, TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { asSocket } from '../../../src/net/connection.ts'
import { reset } from '../../../src/net/reset.ts'
import type { Ring, RingInit } from '../../../src/net/ring/ring.ts'
import { until } from '../../helpers/until.ts'
import { catchExceptions, NEEDS_RING, serve } from './harness.ts'
import { SERVER } from './tls.ts'

interface Served {
  readonly ring: Ring
  /** Resolves with both ends of a new connection. */
  open(): Promise<{ client: Client; own: TLSSocket }>
}

/** Node's handle of a connection. */
interface Queue {
  /** Bytes that the system has not taken. */
  readonly writeQueueSize: number
}

class Client {
  readonly socket: TLSSocket
  text = ''
  hasEnded = false
  error: string | undefined

  constructor(t: Test, port: number) {
    // A socket of its own below TLS can be reset.
    const socket = connectClear({ port, host: '127.0.0.1', allowHalfOpen: true })
    this.socket = connect({ socket, rejectUnauthorized: false })
    this.socket.on('data', (data) => {
      this.text += data.toString('latin1')
    })
    this.socket.on('end', () => {
      this.hasEnded = true
    })
    this.socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      this.error = code
    })
    t.teardown(() => this.socket.destroy())
  }
}

/** Serves TLS on a ring. `take` gets each connection after its handshake. */
async function start(
  t: Test,
  take: (own: TLSSocket) => void,
  init: Partial<RingInit> = {},
): Promise<Served> {
  const own: TLSSocket[] = []
  const { port, ring, transport } = await serve(
    t,
    (connection) =>
      asSocket(connection, (socket) => {
        const secured = new TLSSocket(socket, SERVER)
        secured.on('error', () => {})
        secured.once('secure', () => {
          transport.readFor(secured)
          own.push(secured)
          take(secured)
        })
        t.teardown(() => secured.destroy())
      }),
    init,
  )
  return {
    ring,
    async open() {
      const before = own.length
      const client = new Client(t, port)
      await until('the handshake', () => own.length > before)
      return { client, own: own.at(-1)! }
    },
  }
}

const echo = (own: TLSSocket): void => void own.on('data', (data) => own.write(data))

t.test('the ring receives the decrypted data of TLS', NEEDS_RING, async (t) => {
  const { ring, open } = await start(t, echo)
  const { client, own } = await open()
  const before = ring.stats.completions
  for (let round = 1; round <= 20; round++) {
    client.socket.write('0123456789')
    await until('the echo', () => client.text.length === round * 10)
  }
  t.equal(ring.stats.completions - before, 20)
  t.equal(own.bytesRead, 200)
  t.equal(own.remotePort, client.socket.localPort)
})

t.test('much data arrives whole, also with few buffers', NEEDS_RING, async (t) => {
  const { open } = await start(t, echo, { receiveBuffers: 2 })
  const all = await Promise.all(Array.from({ length: 3 }, () => open()))
  const text = 'abcdefgh'.repeat(30_000)
  for (const { client } of all) client.socket.write(text)
  await until('the echoes', () => all.every(({ client }) => client.text.length === text.length))
  t.ok(all.every(({ client }) => client.text === text))
})

t.test('a client has to wait while nobody reads', NEEDS_RING, async (t) => {
  let bytes = 0
  const { open } = await start(t, (own) => {
    own.on('data', (data) => {
      bytes += data.length
    })
  })
  const { client, own } = await open()
  own.pause()
  client.socket.write(Buffer.alloc(15_000_000))
  const { _handle: handle } = client.socket as unknown as { _handle: { _parent: Queue } }
  const waiting = (): number => handle._parent.writeQueueSize
  let last = 0
  await until('the system to take no more', async () => {
    const before = last
    last = waiting()
    await new Promise((resolve) => setTimeout(resolve, 50))
    return last > 0 && last === before
  })
  t.equal(bytes, 0)
  own.resume()
  await until('the rest', () => bytes === 15_000_000)
})

t.test('a reset of the client is an error, also with data in flight', NEEDS_RING, async (t) => {
  const errors: (string | undefined)[] = []
  const { open } = await start(t, (own) => {
    own.on('error', ({ code }: NodeJS.ErrnoException) => errors.push(code)).resume()
  })
  const idle = await open()
  reset(idle.client.socket)
  await until('the close', () => idle.own.closed)
  t.strictSame(errors, ['ECONNRESET'])
  const busy = await open()
  busy.own.write('x'.repeat(10_000_000))
  busy.client.socket.pause()
  reset(busy.client.socket)
  await until('the other close', () => busy.own.closed)
  t.match(errors[1], /ECONNRESET|EPIPE/)
})

t.test('clients learn at once that their connection is closed', NEEDS_RING, async (t) => {
  const { open } = await start(t, (own) => void own.resume())
  const closed = await open()
  closed.own.destroy()
  await until('the end', () => closed.client.hasEnded)
  t.equal(closed.client.error, undefined)
  const broken = await open()
  reset(broken.own)
  await until('the reset', () => broken.client.socket.closed)
  t.equal(broken.client.error, 'ECONNRESET')
})

t.test('a connection may close while its data is read', NEEDS_RING, async (t) => {
  const { open } = await start(t, (own) => {
    own.on('data', (data) => (String(data) === 'bye' ? own.destroy() : own.write(data)))
  })
  // Each next one could be taken for the one before.
  for (let round = 0; round < 5; round++) {
    const [leaves, stays] = [await open(), await open()]
    leaves.client.socket.write('bye')
    await until('the end', () => leaves.client.hasEnded)
    const next = await open()
    for (const { client } of [stays, next]) client.socket.write(`round ${round}`)
    await until('the echoes', () =>
      [stays, next].every(({ client }) => client.text === `round ${round}`),
    )
  }
})

t.test('an exception reaches the process, and the others go on', NEEDS_RING, async (t) => {
  const thrown = catchExceptions(t)
  const { open } = await start(t, (socket) => {
    socket.on('data', (data) => {
      if (String(data) === 'throw') throw new Error('thrown')
      socket.write(data)
    })
  })
  const [one, other] = [await open(), await open()]
  one.client.socket.write('throw')
  other.client.socket.write('text')
  await until('both', () => thrown.length === 1 && other.client.text === 'text')
  one.client.socket.write('text')
  await until('the one that threw', () => one.client.text === 'text')
})
