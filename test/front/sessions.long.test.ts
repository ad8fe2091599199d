import type { IncomingMessage } from 'node:http'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { WebSocket } from 'ws'
import { until } from '../helpers/until.ts'
import { dial } from './forward/harness.ts'
import { accepting, Client, front, refusal } from './room-client.ts'
import { KeptConnection } from './start.ts'
import { StubHost } from './stubs.ts'

t.test('a session opens when the worker has accepted it, not before', async (t) => {
  const host = await StubHost.open(t, 'n1')
  const { port } = await front(t, host.owner(1))
  const headers = { 'x-own': 'yes', 'aries-worker': 'forged', 'x-forwarded-proto': 'https' }
  const client = new Client(t, port, '/room/a%20b?x=1', { headers })
  await until('the host hears of it', () => host.of('open').length === 1)
  t.equal(client.ws.readyState, WebSocket.CONNECTING)
  t.match(host.of('hello'), [{ front: 'f1', shard: 0, boot: Number }])
  t.equal(host.frames[0]?.type, 'hello')
  const open = host.of('open')[0]!
  t.match(open, { worker: 'room/a%20b', url: '/room/a%20b?x=1' })
  const seen = new Map(open.headers)
  t.equal(seen.get('x-own'), 'yes')
  t.equal(seen.get('x-forwarded-for'), '127.0.0.1')
  t.equal(seen.get('x-forwarded-proto'), 'http', 'whatever the client says')
  t.notOk(seen.get('aries-worker'))
  host.send({ type: 'accept', sid: open.sid, protocol: '' })
  await client.opened
})

t.test('the worker chooses the subprotocol', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type === 'open') host.send({ type: 'accept', sid: frame.sid, protocol: 'chat.2' })
  }
  const { port } = await front(t, host.owner(1))
  const ws = new WebSocket(`ws://127.0.0.1:${port}/room/a`, ['chat.1', 'chat.2'])
  t.teardown(() => ws.terminate())
  await new Promise((done) => ws.once('open', done))
  t.equal(ws.protocol, 'chat.2')
})

t.test('the first subprotocol of the client is used if the worker chooses none', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const ws = new globalThis.WebSocket(`ws://127.0.0.1:${port}/room/a`, ['chat.1', 'chat.2'])
  t.teardown(() => ws.close())
  await new Promise((resolve, reject) => {
    ws.onopen = resolve
    ws.onerror = reject
  })
  t.equal(ws.protocol, 'chat.1')
})

t.test('numbers messages in both directions, and keeps text and binary apart', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port, front: running } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
  client.ws.send('hello')
  client.ws.send(Buffer.from([1, 2]))
  client.ws.send('')
  await until('all came', () => host.of('message').length === 3)
  const { sid } = host.of('open')[0]!
  t.match(host.of('message'), [
    { sid, n: 1, data: 'hello' },
    { sid, n: 2, data: Buffer.from([1, 2]) },
    { sid, n: 3, data: '' },
  ])
  host.send({ type: 'message', sid, n: 1, data: 'one' })
  host.send({ type: 'message', sid, n: 1, data: 'one again' })
  host.send({ type: 'message', sid, n: 2, data: Buffer.from([255]) })
  await until('both came', () => client.got.length === 2)
  t.same(client.got, ['one', 'binary ff'])
  await until('they are acknowledged', () => host.of('ack').at(-1)?.n === 2)
  await until('it is counted', () => running.stats().sessions === 1)
})

t.test('many sessions of a shard share one link', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const clients = Array.from({ length: 20 }, (_, i) => new Client(t, port, `/room/${i}`))
  await Promise.all(clients.map(({ opened }) => opened))
  t.equal(host.of('hello').length, 1)
  t.equal(new Set(host.of('open').map(({ sid }) => sid)).size, 20)
})

t.test('close codes pass both ways', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const leaver = new Client(t, port)
  await leaver.opened
  leaver.ws.send('bye')
  leaver.ws.close(4001, 'gone home')
  await until('the host hears it', () => host.of('close').length === 1)
  t.match(host.of('close')[0], { code: 4001, reason: 'gone home' })
  t.ok(host.frames.findIndex((f) => f.type === 'message') < host.frames.length - 1)
  const dropped = new Client(t, port)
  await dropped.opened
  dropped.ws.terminate()
  await until('the host hears it', () => host.of('close').length === 2)
  t.equal(host.of('close')[1]!.code, 1006)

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
  t.equal(host.of('close').length, 2, 'a host is not told what it said')
})

t.test('a host is told of a closed client after its last message', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type === 'open') host.send({ type: 'accept', sid: frame.sid, protocol: '' })
  }
  const { port, front: running } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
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

t.test('a worker answers with a response of its own instead of a WebSocket', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type !== 'open') return
    const status = Number(/(\d+)$/.exec(frame.worker)![1])
    const headers = [
      ['location', '/login?é'],
      ['set-cookie', 'a=1'],
      ['set-cookie', 'b=2'],
    ] as const
    const answer = { status, headers, body: Buffer.from('who are you?') }
    host.send({ type: 'refuse', sid: frame.sid, status, reason: 'no', answer })
  }
  const { port } = await front(t, host.owner(1))
  for (const status of [200, 302, 401, 421, 503]) {
    const response = await new Promise<IncomingMessage>((resolve) => {
      const ws = new WebSocket(`ws://127.0.0.1:${port}/room/${status}`)
      ws.on('error', () => {})
      ws.on('unexpected-response', (_request, answered) => resolve(answered))
    })
    t.equal(response.statusCode, status)
    t.match(response.headers, { 'set-cookie': ['a=1', 'b=2'], 'aries-node': 'n1' })
    t.equal(response.headers.location, '/login?é')
    t.equal(String(await buffer(response)), 'who are you?')
  }
  t.equal(host.of('open').length, 5, 'none was tried again')
})

t.test('a refusal is an HTTP status, and bad handshakes never reach a host', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type !== 'open') return
    const { sid } = frame
    const status = Number(/(\d+)$/.exec(frame.worker)![1])
    host.send({ type: 'refuse', sid, status, reason: 'not today' })
  }
  const { port } = await front(t, host.owner(1))
  for (const status of [400, 403, 503]) {
    const refused = await refusal(port, `/room/${status}`)
    t.equal(refused.status, status)
    t.match(JSON.parse(refused.body), { error: { message: 'not today' } })
  }
  const opens = host.of('open').length
  const raw = new KeptConnection(t, port)
  raw.write('GET /room/x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
  t.equal((await raw.answer()).status, 400)
  const old = await dial(t, port)
  old.write(
    'GET /room/x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 7\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n',
  )
  await old.has('ARIES_E_WEBSOCKET_VERSION')
  t.match(old.text, /^HTTP\/1\.1 426 [\s\S]*\r\nsec-websocket-version: 13, 8\r\n/)
  t.match(old.text, /\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n/)
  t.equal(host.of('open').length, opens)
})

t.test('a client that sends faster than the worker applies is not read', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type === 'open') host.send({ type: 'accept', sid: frame.sid, protocol: '' })
  }
  const { port } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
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
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
  client.ws.pause()
  const { sid } = host.of('open')[0]!
  const data = Buffer.alloc(1_000_000)
  for (let n = 1; n <= 70; n++) host.send({ type: 'message', sid, n, data })
  await until('the host is told', () => host.of('close').length === 1)
  t.equal(host.of('close')[0]!.code, 1013)
})

t.test('closes with 1009 after a large message, and 1011 after a missing one', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1), { host: { messageBytesMax: 1_000 } })
  const loud = new Client(t, port)
  await loud.opened
  loud.ws.send('x'.repeat(1_001))
  t.equal((await loud.closed).code, 1009)
  await until('the host is told', () => host.of('close').length === 1)
  t.equal(host.of('close')[0]!.code, 1009)
  const cheated = new Client(t, port)
  await cheated.opened
  host.send({ type: 'message', sid: host.of('open').at(-1)!.sid, n: 2, data: 'no 1 before it' })
  t.equal((await cheated.closed).code, 1011)
})

t.test('closes with 1008 after a message in too many frames', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
  const send = (frames: number): void => {
    for (let i = 1; i <= frames; i++) client.ws.send('x', { fin: i === frames })
  }
  send(1_024)
  await until('it came', () => host.of('message').length === 1)
  t.equal(host.of('message')[0]!.data, 'x'.repeat(1_024))
  send(1_025)
  t.equal((await client.closed).code, 1008)
  t.equal(host.of('message').length, 1)
})

t.test('a front that stops keeps the close code of a client that left before', async (t) => {
  const host = await StubHost.open(t, 'n1')
  host.onFrame = (frame) => {
    if (frame.type === 'open') host.send({ type: 'accept', sid: frame.sid, protocol: '' })
  }
  const { port, front: running } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
  client.ws.send('last words')
  client.ws.close(4001, 'bye')
  await client.closed
  await until('the front has seen it leave', () => running.stats().sessions === 0)
  await running.stop()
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
  t.match(host.of('close'), [{ code: 4001 }])
})

t.test('a front that stops closes with 1001 and tells the hosts', async (t) => {
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port, front: running } = await front(t, host.owner(1))
  const client = new Client(t, port)
  await client.opened
  const stopped = running.stop()
  t.equal((await client.closed).code, 1001)
  await stopped
  t.equal(host.of('close')[0]!.code, 1001)
})
