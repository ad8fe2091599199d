import { text } from 'node:stream/consumers'
import { connect } from 'node:tls'
import t, { type Test } from 'tap'
import { Pour } from '../contract/front/pour.ts'
import { dial } from '../helpers/raw-socket.ts'
import { pairFiles } from '../helpers/tls.ts'
import { until } from '../helpers/until.ts'
import { startFront } from './start.ts'
import { node, StubHost, StubMembership, serveData, testConfig } from './stubs.ts'

const SID_OF = (host: StubHost): string => host.of('open')[0]!.sid

/** A front with a TCP listener that leads to a worker on `host`. */
async function setting(t: Test, front = {}, key = 'k', more = {}) {
  const host = await StubHost.open(t, 'n1')
  const data = await serveData(t, () => host.owner(1))
  const membership = new StubMembership([node('n1', { dataPort: data.port })])
  const config = testConfig({
    listeners: [{ tcp: '127.0.0.1:0', worker: '/w/lines.ts', key, ...more }],
    routes: [{ path: '/', task: '/w/hello.ts' }],
    front,
  })
  const started = await startFront(t, membership, config)
  const open = () => dial(t, started.port, true)
  return { host, open, front: started.front, port: started.port }
}

t.test('makes the key from the connection, and numbers the data both ways', async (t) => {
  const { host, open, port, front } = await setting(t, {}, 'at :port of :address')
  const client = await open()
  const { socket } = client
  socket.write('early')
  await until('it is asked for', () => host.of('open').length === 1)
  const [asked] = host.of('open')
  t.match(asked, {
    worker: `lines/${encodeURIComponent(`at ${port} of 127.0.0.1`)}`,
    tcp: { remoteAddress: '127.0.0.1', localPort: port },
  })
  t.equal(host.of('message').length, 0, 'nothing is read before it is accepted')
  const { sid } = asked!
  host.send({ type: 'accept', sid, protocol: '' })
  await until('its bytes come', () => host.of('message').length === 1)
  t.same(host.of('message')[0]!.data, Buffer.from('early'))
  host.send({ type: 'message', sid, n: 1, data: Buffer.from('one') })
  host.send({ type: 'message', sid, n: 1, data: Buffer.from('one') })
  host.send({ type: 'message', sid, n: 2, data: Buffer.from('two') })
  await until('it hears each once', () => client.text === 'onetwo')
  await until('what it took is acknowledged', () => host.of('ack').some(({ n }) => n === 2))
  socket.end()
  await until('its end comes', () => host.of('message').length === 2)
  t.match(host.of('message')[1], { n: 2, data: Buffer.alloc(0) })
  host.send({ type: 'ack', sid, n: 2 })
  host.send({ type: 'message', sid, n: 3, data: Buffer.alloc(0) })
  await until('both have ended', () => client.closed)
  await until('the host is told', () => host.of('close').length === 1)
  t.equal(host.of('close')[0]!.code, 1000)
  await until('it is counted', () => {
    const { sessions, sessionsTotal, bytesIn, bytesOut } = front.stats()
    return sessions === 0 && sessionsTotal === 1 && bytesIn === 5 && bytesOut === 6
  })
})

t.test('holds back a client or a host when the other side is slow', async (t) => {
  const { host, open } = await setting(t)
  const { socket } = await open()
  await until('it is asked for', () => host.of('open').length === 1)
  host.send({ type: 'accept', sid: SID_OF(host), protocol: '' })
  await new Pour(socket).isHeldBack(t)
  socket.pause()
  const piece = Buffer.alloc(1_000_000)
  for (let n = 1; n <= 7; n++) host.send({ type: 'message', sid: SID_OF(host), n, data: piece })
  await until('the first is acknowledged', () => host.of('ack').length > 0)
  // By the time that another client is known, the front has sent what it could.
  await open()
  await until('it is asked for', () => host.of('open').length === 2)
  t.notOk(
    host.of('ack').some(({ n }) => n === 7),
    'what it did not take is not acknowledged',
  )
  socket.resume()
  await until('it takes the rest', () => host.of('ack').some(({ n }) => n === 7))
})

t.test('resets refused, excess, idle and abandoned connections', async (t) => {
  const { host, open, front } = await setting(t, { connectionsMax: 1, tunnelIdleTimeoutMs: 200 })
  const refused = await open()
  await until('it is asked for', () => host.of('open').length === 1)
  const second = await open()
  await until('one is enough', () => second.reset)
  host.send({ type: 'refuse', sid: SID_OF(host), status: 400, reason: 'none' })
  await until('it is refused', () => refused.reset)
  const idle = await open()
  await until('it is asked for', () => host.of('open').length === 2)
  host.send({ type: 'accept', sid: host.of('open')[1]!.sid, protocol: '' })
  await until('it was idle too long', () => idle.reset)
  await until('the host is told', () => host.of('close').some(({ code }) => code === 1006))
  const last = await open()
  await until('it is asked for', () => host.of('open').length === 3)
  await front.stop()
  await last.gone()
  t.ok(last.reset)
})

t.test('terminates TLS for a worker', async (t) => {
  const { host, port } = await setting(t, {}, ':address', {
    tls: { certificates: [pairFiles('shop')] },
  })
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false })
  socket.write('early')
  await until('it is asked for', () => host.of('open').length === 1)
  t.match(host.of('open'), [{ worker: 'lines/127.0.0.1' }])
  const sid = SID_OF(host)
  host.send({ type: 'accept', sid, protocol: '' })
  await until('its bytes come', () => host.of('message').length === 1)
  t.same(host.of('message')[0]!.data, Buffer.from('early'))
  host.send({ type: 'message', sid, n: 1, data: Buffer.from('one') })
  host.send({ type: 'message', sid, n: 2, data: Buffer.alloc(0) })
  t.equal(await text(socket), 'one')
})
