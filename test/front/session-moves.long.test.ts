import type { Test } from 'tap'
import t from 'tap'
import { WebSocket } from 'ws'
import { until } from '../helpers/until.ts'
import { accepting, Client, front, ROUTES, refusal } from './room-client.ts'
import { node, StubHost, testConfig } from './stubs.ts'

/** Two hosts that accept every session, and a client at the first. */
async function connected(t: Test) {
  const [a, b] = [accepting(await StubHost.open(t, 'n1')), accepting(await StubHost.open(t, 'n2'))]
  const started = await front(t, a.owner(1))
  const client = new Client(t, started.port)
  await client.opened
  return { ...started, a, b, client }
}

t.test('a refusal that names the owner is followed', async (t) => {
  const [a, b] = [await StubHost.open(t, 'n1'), accepting(await StubHost.open(t, 'n2'))]
  a.onFrame = (frame) => {
    if (frame.type !== 'open') return
    a.send({ type: 'refuse', sid: frame.sid, status: 421, reason: 'moved', owner: b.owner(2) })
  }
  const { port } = await front(t, a.owner(1))
  await new Client(t, port).opened
  t.equal(b.of('open')[0]!.sid, a.of('open')[0]!.sid)
  await new Client(t, port).opened
  t.equal(a.of('open').length, 1, 'the second one knows')
})

t.test('a move loses and repeats no message', async (t) => {
  const [a, b] = [await StubHost.open(t, 'n1'), await StubHost.open(t, 'n2')]
  a.onFrame = (frame) => {
    if (frame.type === 'open') a.send({ type: 'accept', sid: frame.sid, protocol: '' })
  }
  const { port, front: running } = await front(t, a.owner(1))
  const client = new Client(t, port)
  await client.opened
  const { sid, worker } = a.of('open')[0]!
  for (const text of ['m1', 'm2', 'm3']) client.ws.send(text)
  await until('A has them', () => a.of('message').length === 3)
  // A has applied the first alone; its answer 2 is sent but lost with the link's last bytes.
  a.send({ type: 'ack', sid, n: 1 })
  a.send({ type: 'message', sid, n: 1, data: 'a1' })
  a.send({ type: 'moved', sids: [sid], worker, owner: b.owner(2) })
  await until('B is asked', () => b.of('message').length === 2)
  t.match(b.of('attach'), [{ sid, worker, seen: 1 }])
  t.match(b.of('message'), [
    { n: 2, data: 'm2' },
    { n: 3, data: 'm3' },
  ])
  client.ws.send('m4')
  await until('B has the new one', () => b.of('message').at(-1)?.n === 4)
  b.send({ type: 'message', sid, n: 1, data: 'a1' })
  b.send({ type: 'message', sid, n: 2, data: 'a2' })
  b.send({ type: 'ack', sid, n: 4 })
  b.send({ type: 'message', sid, n: 3, data: 'a3' })
  await until('the client has all', () => client.got.length >= 3)
  // Late frames of a host that it has left are nothing.
  a.send({ type: 'message', sid, n: 4, data: 'ghost' })
  a.send({ type: 'close', sid, code: 4000, reason: 'ghost' })
  b.send({ type: 'message', sid, n: 4, data: 'a4' })
  await until('the client has the fourth', () => client.got.length >= 4)
  t.same(client.got, ['a1', 'a2', 'a3', 'a4'])
  t.equal(client.ws.readyState, WebSocket.OPEN)
  await until('it is counted', () => running.stats().rehomed === 1)

  new Client(t, port)
  await until('a new one goes to B at once', () => b.of('open').length === 1)
})

t.test('an opening that crashes its hosts reaches two of them only', async (t) => {
  const hosts = await Promise.all(['n1', 'n2', 'n3'].map((name) => StubHost.open(t, name)))
  const { port, answering } = await front(t, hosts[0]!.owner(1))
  for (const [i, host] of hosts.entries()) {
    host.onFrame = (frame) => {
      if (frame.type !== 'open') return
      answering.owner = hosts[(i + 1) % hosts.length]!.owner(i + 2)
      host.cutLink()
    }
  }
  const { status, body } = await refusal(port)
  t.equal(status, 502)
  t.match(body, /ARIES_E_PROCESS_DIED/)
  t.same(
    hosts.map((host) => host.of('open').length),
    [1, 1, 0],
  )
})

t.test('connected clients survive a lost store, new ones get 503', async (t) => {
  const { a, b, client, port, answering } = await connected(t)
  answering.owner = 'ARIES_E_STORE'
  await a.kill()
  t.equal((await refusal(port)).status, 503)
  t.equal((await refusal(port)).status, 503)
  answering.owner = b.owner(2)
  await until('it is attached at B', () => b.of('attach').length === 1)
  t.equal(client.ws.readyState, WebSocket.OPEN)
})

t.test('connected clients take no places of requests that wait for an owner', async (t) => {
  const [a, b] = [accepting(await StubHost.open(t, 'n1')), accepting(await StubHost.open(t, 'n2'))]
  const { port, answering } = await front(t, a.owner(1), { front: { waitingMax: 1 } })
  const clients: Client[] = []
  for (let i = 0; i < 5; i++) {
    clients.push(new Client(t, port))
    await clients[i]!.opened
  }
  answering.owner = 'ARIES_E_STORE'
  await a.kill()
  await until('the owner is looked for', () => answering.suspects.length > 0)
  const next = new Client(t, port)
  answering.owner = b.owner(2)
  await until('all are attached at B', () => b.of('attach').length === clients.length)
  await next.opened
  for (const { ws } of clients) t.equal(ws.readyState, WebSocket.OPEN)
})

t.test('a session without any host is closed with 1012 when its time is up', async (t) => {
  const { a, client, port, front } = await connected(t)
  await front.setConfig(testConfig({ routes: ROUTES, front: { ownerTimeoutMs: 200 } }))
  await a.kill()
  t.equal((await client.closed).code, 1012)
  t.equal((await refusal(port)).status, 504)
})

t.test('a node that gossip finds dead loses its sessions though TCP is silent', async (t) => {
  const { b, client, answering, membership } = await connected(t)
  answering.owner = b.owner(2)
  membership.set(node('n1', { state: 'unreachable' }))
  await until('it is attached at B', () => b.of('attach').length === 1)
  t.equal(client.ws.readyState, WebSocket.OPEN)
})

t.test('the new host hears that a client left during the move', async (t) => {
  const { a, b, client } = await connected(t)
  const { sid, worker } = a.of('open')[0]!
  client.ws.close(4003, 'off')
  await until('A hears it', () => a.of('close').length === 1)
  a.send({ type: 'moved', sids: [sid], worker, owner: b.owner(2) })
  await until('B hears it too', () => b.of('close').length === 1)
  t.match(b.of('close')[0], { sid, code: 4003, reason: 'off' })
})
