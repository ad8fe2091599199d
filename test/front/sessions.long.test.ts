import { once } from 'node:events'
import type { Test } from 'tap'
import t from 'tap'
import { askHttp2, session } from '../helpers/http2.ts'
import { dial } from '../helpers/raw-socket.ts'
import { until } from '../helpers/until.ts'
import { accepting, Client, front } from './room-client.ts'
import { StubHost } from './stubs.ts'

/** A host that accepts every session, and a client at it. */
async function connected(t: Test, acks = true) {
  const host = accepting(await StubHost.open(t, 'n1'), acks)
  const started = await front(t, host.owner(1))
  const client = new Client(t, started.port)
  await client.opened
  return { ...started, host, client }
}

t.test('many sessions of a shard share one link', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const clients = Array.from({ length: 20 }, (_, i) => new Client(t, port, `/room/${i}`))
  await Promise.all(clients.map(({ opened }) => opened))
  t.equal(host.of('hello').length, 1)
  t.equal(new Set(host.of('open').map(({ sid }) => sid)).size, 20)
})

t.test('a close code of a host reaches the client as far as it can be sent', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))

  for (const [code, expected] of [
    [4002, 4002],
    [1005, 1005],
    [1006, 1006],
    [2999, 1011],
  ] as const) {
    const client = new Client(t, port)
    await client.opened
    const { sid } = host.of('open').at(-1)!
    host.send({ type: 'close', sid, code, reason: 'é'.repeat(100) })
    t.equal((await client.closed).code, expected)
  }
  t.equal(host.of('close').length, 0, 'a host is not told what it said')
})

t.test('a host is told of a closed client after its last message', async (t) => {
  const { host, client, front: running } = await connected(t, false)
  client.ws.send('last words')
  client.ws.close(1000)
  await client.closed
  await until('the message came', () => host.of('message').length === 1)
  await until('the front has seen it leave', () => {
    const { sessions, sessionsTotal } = running.stats()
    return sessionsTotal === 1 && sessions === 0
  })
  t.equal(host.of('close').length, 0)
  const { sid } = host.of('open')[0]!
  host.send({ type: 'ack', sid, n: 1 })
  await until('now the close', () => host.of('close').length === 1)
})

t.test('a client that sends faster than the worker applies is not read', async (t) => {
  const { host, client, port } = await connected(t, false)
  const N = 5_000
  const { sid } = host.of('open')[0]!
  for (let i = 0; i < N; i++) client.ws.send('x'.repeat(1_000))
  await until('it has what it may have', () => host.of('message').length >= 1_024)
  // By the time that another client was served, what the front would still read has come too.
  const other = new Client(t, port)
  await other.opened
  t.ok(host.of('message').length < N / 4)
  host.onFrame = (frame) => {
    if (frame.type === 'message') host.send({ type: 'ack', sid, n: frame.n })
  }
  host.send({ type: 'ack', sid, n: host.of('message').at(-1)!.n })
  await until('all came', () => host.of('message').length === N)
  t.equal(host.of('message').at(-1)!.n, N)
})

t.test('disconnects a client that does not read, and informs the host', async (t) => {
  const { host, client } = await connected(t)
  client.ws.pause()
  const { sid } = host.of('open')[0]!
  const data = Buffer.alloc(1_000_000)
  for (let n = 1; n <= 70; n++) host.send({ type: 'message', sid, n, data })
  await until('the host is told', () => host.of('close').length === 1)
  t.equal(host.of('close')[0]!.code, 1013)
})

t.test('closes with 1011 after a missing message', async (t) => {
  const { host, client } = await connected(t)
  host.send({ type: 'message', sid: host.of('open').at(-1)!.sid, n: 2, data: 'no 1 before it' })
  t.equal((await client.closed).code, 1011)
})

t.test('a front that stops keeps the close code of a client that left before', async (t) => {
  const { host, client, front: running } = await connected(t, false)
  client.ws.send('last words')
  client.ws.close(4001, 'bye')
  await client.closed
  await until('the front has seen it leave', () => running.stats().sessions === 0)
  await running.stop()
  await until('the host is told', () => host.of('close').length > 0)
  t.match(host.of('close'), [{ code: 4001, reason: 'bye' }])
})

t.test('a front that stops keeps the close code of a client that is leaving', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port, front: running } = await front(t, host.owner(1))
  const client = await dial(t, port, true)
  const key = 'sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ=='
  const upgrade = `connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n${key}`
  client.write(`GET /room/lobby HTTP/1.1\r\nhost: x\r\n${upgrade}\r\n\r\n`)
  await client.has('101')
  // A close frame with 4001 and a mask of zeros. The client does not end its connection.
  client.write(Buffer.from([0x88, 0x82, 0, 0, 0, 0, 4001 >> 8, 4001 & 0xff]))
  await until('the front has answered it', () => client.ended)
  const stopped = running.stop()
  client.socket.end()
  await stopped
  await until('the host is told', () => host.of('close').length > 0)
  t.match(host.of('close'), [{ code: 4001 }])
})

t.test('a client that resets its stream as it is accepted disturbs no other session', async (t) => {
  const host = await StubHost.open(t, 'n1')
  const accept = (i: number) =>
    host.send({ type: 'accept', sid: host.of('open')[i]!.sid, protocol: '' })
  const { port } = await front(t, host.owner(1), {
    listeners: [{ http: '127.0.0.1:0', http2: true }],
  })
  const good = new Client(t, port)
  await until('the good one asks', () => host.of('open').length === 1)
  accept(0)
  const client = session(t, port)
  await Promise.all([good.opened, once(client, 'remoteSettings')])
  const head = { ':method': 'CONNECT', ':protocol': 'websocket', 'sec-websocket-version': '13' }
  const bad = client.request({ ...head, ':path': '/room/lobby' }).on('error', () => {})
  await until('the bad one asks', () => host.of('open').length === 2)
  // Less than a window, because nobody reads it yet.
  await new Promise((done) => bad.write(Buffer.alloc(60_000), done))
  bad.close()
  await askHttp2(client, { ':path': '/none' })
  accept(1)
  good.ws.send('still there')
  await until('it is heard', () => host.of('message').length === 1)
  t.equal(host.of('attach').length, 0)
})
