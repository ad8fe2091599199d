/** What Aries does with the sockets of Node. */

import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { duplexPair } from 'node:stream'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import t, { type Test } from 'tap'
import { reset } from '../../src/net/reset.ts'
import { heldBytes, SendProgress } from '../../src/net/send-progress.ts'
import { removeHandler, type StreamHandler, setHandler } from '../../src/net/sockets.ts'
import { afterRunning, Deadlines, type Timed } from '../../src/net/time.ts'
import { pair as certificate } from '../helpers/tls.ts'
import { until } from '../helpers/until.ts'
import { pair } from '../host/http/pair.ts'

const EVENTS = ['data', 'end', 'drain', 'finish', 'error', 'close'] as const

function note(onMessage: string[], name: string): StreamHandler {
  return {
    data: (chunk) => onMessage.push(`${name} data ${chunk}`),
    ended: () => onMessage.push(`${name} ended`),
    drained: () => onMessage.push(`${name} drained`),
    finished: () => onMessage.push(`${name} finished`),
    failed: ({ message }) => onMessage.push(`${name} failed ${message}`),
    closed: () => onMessage.push(`${name} closed`),
  }
}

t.test(
  'a stream that is handed on has the same listeners, and only its last handler hears',
  async (t) => {
    const { client, served } = await pair(t, (port) => connect(port, '127.0.0.1'))
    const [one, other] = duplexPair()
    for (const [from, to, kind] of [
      [client, served, 'a socket'],
      [one, other, 'another stream'],
    ] as const) {
      const onMessage: string[] = []
      setHandler(to, note(onMessage, 'first'))
      const listeners = EVENTS.map((event) => to.listenerCount(event))
      to.resume()
      from.resume()
      from.write('a')
      await until(`${kind}: the first hears`, () => onMessage.includes('first data a'))
      setHandler(to, note(onMessage, 'second'))
      t.same(
        EVENTS.map((event) => to.listenerCount(event)),
        listeners,
        `${kind}: no listener more`,
      )
      onMessage.length = 0
      from.end('b')
      await until(`${kind}: the end`, () => onMessage.includes('second ended'))
      to.end()
      await until(`${kind}: its own end`, () => onMessage.includes('second finished'))
      await until(`${kind}: it is closed`, () => onMessage.includes('second closed'))
      t.same(onMessage, ['second data b', 'second ended', 'second finished', 'second closed'], kind)
    }
  },
)

t.test('a handler gets the error that broke its stream', async (t) => {
  const { served } = await pair(t, (port) => connect(port, '127.0.0.1'))
  const onMessage: string[] = []
  setHandler(served, note(onMessage, 'handler'))
  served.destroy(new Error('broken'))
  await until('it is closed', () => onMessage.includes('handler closed'))
  t.same(onMessage, ['handler failed broken', 'handler closed'])
})

t.test('a removed handler leaves the stream unchanged', async (t) => {
  const { client, served } = await pair(t, (port) => connect(port, '127.0.0.1'))
  const before = EVENTS.map((event) => served.listenerCount(event))
  const onMessage: string[] = []
  setHandler(served, note(onMessage, 'handler'))
  removeHandler(served)
  t.same(
    EVENTS.map((event) => served.listenerCount(event)),
    before,
  )
  const chunks: string[] = []
  served.on('data', (chunk) => chunks.push(String(chunk)))
  client.write('x')
  await until('data comes', () => chunks.length > 0)
  t.same([chunks, onMessage], [['x'], []])
})

/** A connection to reset; the other side reads, writes and keeps its half open. */
async function connection(t: Test) {
  const dial = (port: number) => connect({ port, host: '127.0.0.1', allowHalfOpen: true })
  const { client: own, served: other } = await pair(t, dial)
  const errors: (string | undefined)[] = []
  for (const socket of [own, other]) {
    socket.on('error', ({ code }: NodeJS.ErrnoException) => errors.push(code)).resume()
  }
  const hears = () =>
    until('the other side hears of it', () => {
      other.write('anyone?')
      return other.destroyed
    })
  return { own, errors, hears }
}

t.test('the other side gets an error, not an end', async (t) => {
  const { own, errors, hears } = await connection(t)
  reset(own)
  await hears()
  t.match(errors, [/ECONNRESET|EPIPE/])
})

t.test('a connection closes at every step of its end', async (t) => {
  const steps = {
    'in the same turn': () => {},
    'after promises': () => Promise.resolve(),
    'a turn later': () => new Promise(setImmediate),
    'when it has ended': (own: Socket) => once(own, 'finish'),
  }
  for (const [step, wait] of Object.entries(steps)) {
    const { own, errors, hears } = await connection(t)
    own.end('bye')
    await wait(own)
    reset(own)
    await hears()
    t.notMatch(errors, ['EINVAL'], step)
  }
})

t.test('an encrypted connection too; a Unix socket is closed', async (t) => {
  const server = createServer()
  const encrypted = createTlsServer(certificate('shop'), (socket) =>
    reset(socket.on('error', () => {})),
  )
  server.on('connection', (socket) => encrypted.emit('connection', socket))
  const { client } = await pair(t, (port) => connect(port, '127.0.0.1'), server)
  const errors: (string | undefined)[] = []
  const secure = connectTls({ socket: client, rejectUnauthorized: false })
  secure.on('error', ({ code }: NodeJS.ErrnoException) => errors.push(code)).resume()
  await until('the client hears of it', () => secure.destroyed)
  t.match(errors, [/ECONNRESET/])

  const folder = mkdtempSync(join(tmpdir(), 'aries-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 's')
  const local = createServer((socket) => reset(socket)).listen(path)
  t.teardown(() => local.close())
  await once(connect(path).resume(), 'close')
})

const IPV4 = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000005 00:00000000 00000000     0        0 4100 1 00000000e67b25fb 100 0 0 10 0
   1: 0100007F:1F90 0100007F:D431 01 002A0B40:00000000 04:00000A2E 00000000  1000        3 4101 3 000000008f3a11c2 20 4 30 10 -1
10002: 0100007F:D431 0100007F:1F90 01 00000000:0001F000 00:00000000 00000000  1000        0 4102 1 00000000b1a2c3d4 20 4 30 10 -1
`
const IPV6 = `  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0000000000000000FFFF00000100007F:1F90 0000000000000000FFFF00000100007F:D432 04 00000011:00000000 01:00000014 00000000     0        0 4294967295 2 00000000a0b1c2d3 20 4 30 10 -1
`

t.test('reads unacknowledged bytes from the tables of the system', async (t) => {
  t.strictSame(
    [...heldBytes(IPV4 + IPV6)],
    [
      [4101, 0x2a0b40],
      [4_294_967_295, 17],
    ],
  )
  t.strictSame([...heldBytes('')], [], 'without tables')
})

t.test(
  'notices a slow peer before the system accepts more data for it',
  { skip: process.platform !== 'linux' && 'needs /proc/net/tcp' },
  async (t) => {
    // Dual-stack, so the address of the peer is an IPv4 one in IPv6.
    const server = createServer().listen(0, '::')
    await once(server, 'listening')
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1').pause()
    const [socket] = (await once(server, 'connection')) as [Socket]
    t.teardown(() => {
      client.destroy()
      socket.destroy()
      server.close()
    })
    const progress = new SendProgress(socket)
    const moved = async (): Promise<boolean> => {
      let answer: boolean | undefined
      await until('an answer', () => {
        answer = progress.hasProgressed()
        return answer !== undefined
      })
      return answer!
    }
    const handle = (socket as unknown as { _handle: { writeQueueSize: number } })._handle

    socket.write(Buffer.alloc(64_000_000))
    await until('a peer that receives nothing', async () => !(await moved()))
    const waitingBytes = handle.writeQueueSize
    t.ok(waitingBytes > 0, 'the system accepts no more')

    await until('progress', async () => {
      client.read()
      return moved()
    })
    t.equal(handle.writeQueueSize, waitingBytes, 'it has not accepted more')
    await until('a peer that receives nothing again', async () => !(await moved()))
  },
)

/** A busy process: nothing else runs meanwhile. */
function block(ms: number): void {
  const endMs = performance.now() + ms
  while (performance.now() < endMs);
}

t.test('time in which the process was blocked does not count', async (t) => {
  const ended: string[] = []
  afterRunning(300, () => ended.push('expired'))
  const cancel = afterRunning(300, () => ended.push('second'))
  block(1_000)
  setTimeout(() => ended.push('answered'), 0)
  await until('both have expired', () => ended.length === 3)
  t.equal(ended[0], 'answered', 'what was there is read first')
  cancel()
  afterRunning(100, () => ended.push('cancelled'))()
  afterRunning(300, () => ended.push('last'))
  await until('time has gone on', () => ended.includes('last'))
  t.equal(ended.length, 4, 'each expires once, and not when it is cancelled')
})

t.test('deadlines have no clock while nothing has a timeout', async (t) => {
  const deadlines = new Deadlines(20)
  const runFor = async (ms: number): Promise<void> => {
    const timed: Timed & { isOver: boolean } = {
      deadlineMs: deadlines.after(ms),
      isOver: false,
      expired() {
        this.isOver = true
        deadlines.delete(this)
      },
    }
    deadlines.add(timed)
    await until('it expires', () => timed.isOver)
  }
  await runFor(50)
  const beforeMs = deadlines.nowMs
  await new Promise((resolve) => setTimeout(resolve, 200))
  t.equal(deadlines.nowMs, beforeMs)
  await runFor(50)
  t.ok(deadlines.nowMs >= beforeMs + 50)
  deadlines.stop()
})
