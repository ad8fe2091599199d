/** What a host and a front say to each other about sessions. */
import t from 'tap'
import { FakeTarget } from '../helpers/fake-target.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { LinkClient } from '../helpers/session-client.ts'
import { until } from '../helpers/until.ts'

const probe = { class: 'probe', key: 'p' }
const PATIENCE_MS = 10_000

t.test('waits for a slow client, and disconnects one that takes nothing', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(probe)
  const [slow, fast] = [await LinkClient.connect(host.port), await LinkClient.connect(host.port)]
  t.teardown(() => {
    slow.close()
    fast.close()
  })
  fast.onFrame = (frame) => {
    if (frame.type === 'message') fast.send({ type: 'ack', sid: 'fast', n: frame.n })
  }
  for (const [link, sid] of [
    [slow, 'slow'],
    [fast, 'fast'],
  ] as const) {
    link.open(sid, 'probe/p')
    await link.next('accept', sid)
  }
  let told = 0
  const telling = (async () => {
    for (; told < 60; told++) await host.request(probe, { path: '/?do=tell&bytes=1000000' })
  })()
  const waits = (): boolean => host.waits(PATIENCE_MS)
  await until('the worker waits', waits)
  let taken = 0
  slow.onFrame = ({ type }) => {
    if (type === 'message' && taken < 12) slow.send({ type: 'ack', sid: 'slow', n: ++taken })
  }
  slow.send({ type: 'ack', sid: 'slow', n: ++taken })
  await until('it has taken some', () => slow.all('message').length > 12)
  host.ring(PATIENCE_MS)
  t.equal(slow.all('close').length, 0)
  await until('the worker waits again', waits)
  t.ok(told < 60)
  host.ring(PATIENCE_MS)
  t.match(await slow.next('close'), { code: 1013 })
  await telling
  await until('the other one has all', () => fast.all('message').length === 60)
})

t.test('a front that attaches to a session gets all its messages', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open({ class: 'probe', key: 'a' })
  const [first, second] = await Promise.all(
    ['f1', 'f2'].map((front) => LinkClient.connect(host.port, { front, shard: 0, boot: 1 })),
  )
  t.teardown(() => first!.close())
  t.teardown(() => second!.close())
  const attach = (sid: string): void => {
    second!.send({ type: 'attach', sid, worker: 'probe/a', seen: 0 })
  }
  const [heard, closed] = ['heard', 'closed']
  first!.open(heard!, 'probe/a')
  await first!.next('accept', heard)
  first!.send({ type: 'message', sid: heard!, n: 1, data: 'hello' })
  await first!.next('message', heard)
  first!.send({ type: 'detach', sid: heard! })
  attach(heard!)
  t.match(await second!.next('message', heard), { n: 1, data: '1:hello' })
  // The other one may be late.
  first!.send({ type: 'detach', sid: heard! })
  second!.send({ type: 'message', sid: heard!, n: 2, data: 'again' })
  const told = (): unknown[] => second!.all('message', heard).map(({ data }) => data)
  await until('it is answered', () => told().length === 2)
  t.same(told(), ['1:hello', '2:again'])

  first!.open(closed!, 'probe/a')
  await first!.next('accept', closed)
  first!.send(
    { type: 'detach', sid: closed! },
    { type: 'message', sid: closed!, n: 1, data: 'close' },
  )
  const id = { class: 'probe', key: 'a' }
  await until('the worker has closed it', async () => {
    return (await host.request(id, { path: '/?do=get&name=closed' })).body === '4000'
  })
  attach(closed!)
  t.match(await second!.next('close', closed), { code: 4000, reason: 'as asked' })
})

t.test('a broadcast crosses a link once, and moves once', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(probe)
  const front = await LinkClient.connect(host.port)
  t.teardown(() => front.close())
  for (let i = 0; i < 60; i++) front.open(`s${i}`, 'probe/p')
  await until('all are in', () => front.all('accept').length === 60)
  for (const [i, kind] of ['text', 'binary', 'binary&news'].entries()) {
    const before = front.bytes
    front.setReading(false)
    await host.request(probe, { path: `/?do=tell&bytes=1000000&${kind}` })
    front.setReading(true)
    const large = () => front.all('message').filter(({ data }) => data.length === 1_000_000)
    await until('all have it', () => large().length === (i + 1) * 60)
    t.ok(front.bytes - before < 1_100_000, kind)
  }
  const { bytes } = await host.move(probe, await FakeTarget.taking(t).start('n2'))
  t.ok(bytes < 3_300_000)
})

t.test('a link that breaks the protocol is cut, and the host lives on', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(probe)
  const [gap, noise] = [await LinkClient.connect(host.port), await LinkClient.connect(host.port)]
  gap.send({ type: 'attach', sid: 'unknown', worker: 'probe/p', seen: 0 })
  t.match(await gap.next('refuse'), { status: 421 })
  gap.open('s', 'probe/p')
  await gap.next('accept')
  gap.send({ type: 'message', sid: 's', n: 5, data: 'gap' })
  noise.raw(Buffer.from([0xff, 0xff, 0xff, 0xff]))
  await until('both are closed', () => gap.closed && noise.closed)
  t.equal((await host.request(probe)).status, 200)
})
