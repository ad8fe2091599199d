import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { connect as connectTls, TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { reset } from '../../src/net/reset.ts'
import { handleOf } from '../../src/net/send-progress.ts'
import { DirectWriter } from '../../src/net/sockets.ts'
import { batchWrites } from '../../src/net/write-batch.ts'
import { until } from '../helpers/until.ts'
import { pair } from '../host/http/pair.ts'
import { SERVER } from './ring/tls.ts'

/** A connection on which nothing is being written. `sentBytes`: what the server has passed to the system since. */
async function connection(t: Test) {
  const raw = await pair(t, (port) => connect(port, '127.0.0.1'), createServer())
  const socket = new TLSSocket(raw.served, SERVER).on('error', () => {})
  const client = connectTls({ socket: raw.client, rejectUnauthorized: false })
  const got = { text: '', error: undefined as string | undefined }
  client.on('data', (chunk) => (got.text += chunk))
  client.on('error', ({ code }: NodeJS.ErrnoException) => (got.error = code))
  const closed = new Promise((resolve) => client.once('close', resolve))
  await new Promise((resolve) => socket.write('.', resolve))
  await until('the first byte has arrived', () => got.text === '.')
  got.text = ''
  batchWrites(socket)
  const handle = handleOf(socket)
  const before = handle.bytesWritten!
  const sentBytes = (): number => handle.bytesWritten! - before
  return { socket, client, got, closed, sentBytes, writer: new DirectWriter(socket) }
}

t.test('small writes to all sockets wait for the end of the turn, and no longer', async (t) => {
  const all = [await connection(t), await connection(t)]
  for (const { writer, socket } of all) {
    writer.write('a')
    socket.write('b')
    writer.write(Buffer.from('c'))
    t.notOk(writer.isDone)
  }
  await Promise.resolve()
  for (const { sentBytes } of all) t.equal(sentBytes(), 0)
  await nextTurn()
  for (const { sentBytes } of all) t.ok(sentBytes() > 0)
  await until('all has arrived in order', () => all.every(({ got }) => got.text === 'abc'))
})

t.test('a large write leaves at once', async (t) => {
  const { writer, sentBytes } = await connection(t)
  writer.write('x'.repeat(20_000))
  t.ok(sentBytes() > 20_000)
})

for (const how of ['end', 'destroy'] as const) {
  t.test(`\`${how}\` in the same turn sends the data first`, async (t) => {
    const { writer, socket, got, closed } = await connection(t)
    writer.write('last')
    socket[how]()
    await closed
    t.equal(got.text, 'last')
  })
}

t.test('a reset in the same turn follows the data', async (t) => {
  const { writer, socket, client, got, closed, sentBytes } = await connection(t)
  writer.write('part')
  reset(socket)
  t.ok(sentBytes() > 0)
  // Node may take a reset that arrives together with data for an end. A write shows it in any case.
  client.write('more')
  await closed
  t.match(got.error, /ECONNRESET|EPIPE/)
})

t.test('a peer that does not read holds the writer up, and then gets all', async (t) => {
  const { writer, socket, client, got, sentBytes } = await connection(t)
  client.pause()
  let written = ''
  const isFull = (): boolean => handleOf(socket).writeQueueSize! > 0 && writer.needsDrain
  for (let n = 0; !isFull(); await nextTurn()) {
    while (!writer.needsDrain) {
      const text = String(n++).padStart(8_000)
      writer.write(text)
      written += text
    }
  }
  t.ok(written.length - sentBytes() < 4 * socket.writableHighWaterMark)
  const drained = once(socket, 'drain')
  client.resume()
  await drained
  await until('all has arrived', () => got.text.length === written.length)
  t.ok(got.text === written)
})
