import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import t from 'tap'
import type { RingConnection } from '../../../src/net/ring/ring-connection.ts'
import { until } from '../../helpers/until.ts'
import { Client, echo, NEEDS_RING, serve } from './harness.ts'

/** A client of another thread: it says when it is connected, and what it got. */
const CLIENT = `
const { parentPort, workerData } = require('node:worker_threads')
parentPort.once('message', (isConnected) => {
  const socket = require('node:net').connect(workerData, '127.0.0.1', () => {
    Atomics.store(isConnected, 0, 1)
    Atomics.notify(isConnected, 0)
    socket.write('hello')
  })
  socket.once('data', (data) => parentPort.postMessage(String(data)))
})`

/** All clients write at the same time, again and again. */
async function talk(clients: readonly Client[], rounds: number): Promise<void> {
  for (let round = 1; round <= rounds; round++) {
    for (const { socket } of clients) socket.write('0123456789')
    const isDone = ({ text }: Client): boolean => text.length === round * 10
    await until('all echoes', () => clients.every(isDone))
  }
}

async function clientsOf(t: Parameters<typeof serve>[0], port: number): Promise<Client[]> {
  const clients = Array.from({ length: 200 }, () => new Client(t, port))
  await Promise.all(clients.map(({ socket }) => once(socket, 'connect')))
  return clients
}

t.test('handles more operations than the queues hold', NEEDS_RING, async (t) => {
  const { port, ring } = await serve(t, echo, { entries: 8, completions: 16 })
  await talk(await clientsOf(t, port), 5)
  t.ok(ring.stats.full > 0, `the queue of submissions was full ${ring.stats.full} times`)
  t.ok(ring.stats.overflows > 0, `that of completions overflowed ${ring.stats.overflows} times`)
})

t.test('handles more data than there are buffers', NEEDS_RING, async (t) => {
  const { port, ring } = await serve(t, echo, { receiveBuffers: 2, sendBytes: 4_096 })
  await talk(await clientsOf(t, port), 5)
  t.ok(ring.stats.withoutBuffer > 0, `${ring.stats.withoutBuffer} reads had to wait`)
})

t.test('asks once for the data of each client, however many send', NEEDS_RING, async (t) => {
  const { port, ring } = await serve(t, echo, { receiveBuffers: 2 })
  await talk(await clientsOf(t, port), 1)
  t.ok(ring.stats.withoutBuffer <= 200, `the kernel refused ${ring.stats.withoutBuffer} reads`)
})

t.test('peers that do not read take no buffers from the others', NEEDS_RING, async (t) => {
  const big = 'x'.repeat(5_000_000)
  const { port, accepted } = await serve(
    t,
    (connection) => {
      connection.setReader((data) => connection.send(String(data) === 'all' ? big : data))
    },
    { sendBytes: 65_536 },
  )
  const slow = Array.from({ length: 10 }, () => new Client(t, port))
  for (const { socket } of slow) {
    socket.write('all')
    socket.pause()
  }
  await until('all to be blocked', () => {
    return accepted.length === slow.length && accepted.every(({ isBlocked }) => isBlocked)
  })
  await talk([new Client(t, port)], 5)
  for (const { socket } of slow) socket.resume()
  await until('all of it', () => slow.every(({ text }) => text.length === big.length))
})

t.test('text and buffers of all sizes arrive in order', NEEDS_RING, async (t) => {
  const { port } = await serve(
    t,
    (connection) => {
      connection.setReader(() => {
        for (const piece of pieces) connection.send(piece)
      })
    },
    { sendBytes: 8_192 },
  )
  const sizes = [3, 100_000, 1, 20_000, 16_384, 16_385, 500, 300_000, 70_000, 9]
  const pieces = Array.from({ length: 60 }, (_, i) => {
    const text = `${i}-`.repeat(sizes[i % sizes.length]!).slice(0, sizes[i % sizes.length])
    return i % 3 === 0 ? text : Buffer.from(text)
  })
  const whole = pieces.map((piece) => piece.toString('latin1')).join('')
  const clients = [new Client(t, port), new Client(t, port)]
  for (const { socket } of clients) socket.write('go')
  clients[0]!.socket.pause()
  await until('the fast client to have all', () => clients[1]!.text.length >= whole.length)
  clients[0]!.socket.resume()
  await until('the slow one, too', () => clients[0]!.text.length >= whole.length)
  for (const { text } of clients) t.ok(text === whole)
})

t.test('data stays as it is while garbage is collected', NEEDS_RING, async (t) => {
  const kept: Buffer[] = []
  const { port } = await serve(t, (connection: RingConnection) => {
    connection.setReader((data) => {
      kept.push(data)
      connection.send(data)
    })
  })
  const client = new Client(t, port)
  let sent = ''
  for (let round = 0; round < 200; round++) {
    const text = `${round} `.repeat(500)
    sent += text
    client.socket.write(text)
    // Memory that somebody wrongly still writes to is given to these.
    Array.from({ length: 50 }, () => Buffer.alloc(10_000, 'garbage'))
    await until('the echo', () => client.text.length === sent.length)
  }
  t.ok(client.text === sent)
  t.ok(Buffer.concat(kept).toString() === sent)
})

t.test('timers and sockets of Node run beside a busy ring', NEEDS_RING, async (t) => {
  const { port, transport } = await serve(t, echo)
  let echoes = 0
  for (let count = 0; count < 20; count++) {
    const connection = transport.connect({ host: '127.0.0.1', port }) as RingConnection
    connection.setReader((data) => {
      echoes++
      connection.send(data)
    })
    connection.send('for ever')
    t.teardown(() => connection.destroy())
  }
  await until('it is busy', () => echoes > 1_000)
  const client = new Client(t, port)
  for (let round = 1; round <= 20; round++) {
    const before = echoes
    await new Promise((resolve) => setTimeout(resolve, 1))
    client.socket.write('.')
    await until('an echo', () => client.text.length === round)
    t.ok(echoes > before)
  }
})

t.test('clients that were accepted before the close are served', NEEDS_RING, async (t) => {
  const { port, accepted, listening } = await serve(t, echo)
  const client = new Worker(CLIENT, { eval: true, workerData: port })
  t.teardown(() => client.terminate())
  await once(client, 'online')
  const isConnected = new Int32Array(new SharedArrayBuffer(4))
  client.postMessage(isConnected)
  // So nobody sees the client before.
  Atomics.wait(isConnected, 0, 0)
  t.equal(accepted.length, 0)
  await listening.close()
  t.equal(accepted.length, 1)
  t.match(await once(client, 'message'), ['hello'])
})

/** The output of a program that may open few files. */
function withFewFiles(name: string, ...args: readonly string[]): string {
  const file = `${import.meta.dirname}/${name}`
  return execFileSync(
    'sh',
    ['-c', 'ulimit -n 64; exec "$0" "$@"', process.execPath, file, ...args],
    { encoding: 'utf8', timeout: 60_000 },
  )
}

t.test('too many open files: clients wait, and are served later', NEEDS_RING, async (t) => {
  const output = withFewFiles('few-files.ts')
  t.match(output, /^accept EMFILE\n(accept EMFILE\n)*all were served\n$/)
})

t.test('too many open files: only the new connection fails', NEEDS_RING, async (t) => {
  const { port } = await serve(t, echo)
  t.equal(withFewFiles('no-file-left.ts', `${port}`), 'dup EMFILE\nconnected\n')
})

t.test('all busy uploads are read, also with fewer buffers than uploads', NEEDS_RING, async (t) => {
  const { port, accepted } = await serve(t, (connection) => connection.setReader(() => {}), {
    receiveBuffers: 2,
  })
  // In a process of its own, so that there is always more to read.
  const program = `
    const piece = Buffer.alloc(262_144)
    for (let i = 0; i < 12; i++) {
      const socket = require('node:net').connect(${port}, '127.0.0.1').on('error', () => {})
      const pour = () => { while (socket.write(piece)); }
      socket.on('drain', pour).on('connect', pour)
    }`
  const clients = spawn(process.execPath, ['-e', program], { stdio: 'ignore' })
  t.teardown(() => clients.kill('SIGKILL'))
  const read = (): number[] => accepted.map(({ bytesRead }) => bytesRead)
  await until('the clients', () => accepted.length === 12)
  await until('200 MB', () => read().reduce((sum, bytes) => sum + bytes, 0) > 200_000_000)
  t.ok(Math.min(...read()) > 2_000_000, read().join(' '))
})
