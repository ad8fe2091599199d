/** Moves to a target that fails. The simulator tries every step at which a real one can. */
import t, { type Test } from 'tap'
import { IDLE_MS_MAX } from '../../../src/host/moves/host-link.ts'
import { FakeTarget } from '../../helpers/fake-target.ts'
import { SpoiledHost } from '../../helpers/host-in-process.ts'
import { Outside } from '../../helpers/outside.ts'
import { until } from '../../helpers/until.ts'

const ABORTED = { code: 'ARIES_E_MOVE_ABORTED' }
const TURN_BUDGET_MS = 2_000
const idOf = (key: string) => ({ class: 'probe', key })
const a = idOf('a')

async function hostOf(t: Test, keys = 'a'): Promise<SpoiledHost> {
  const host = await SpoiledHost.start(t)
  for (const key of keys) await host.open(idOf(key))
  return host
}

t.test('after a failed move, a new instance continues with the changes of `stop`', async (t) => {
  const host = await hostOf(t)
  await host.request(a, { path: '/?do=set&name=remembers' })
  await t.rejects(host.move(a, await FakeTarget.taking(t, () => true).start('n2')), ABORTED)
  t.equal((await host.request(a, { path: '/?do=get&name=stopped' })).body, 'true')
  t.equal((await host.request(a, { path: '/?do=turns' })).body, '2')
  t.match(await host.store.owner(a), { node: 'n1', epoch: 2 })

  const nonsense = new FakeTarget((_, __, socket) => socket.write(Buffer.alloc(5, 0xff)))
  t.teardown(() => nonsense.stop())
  await t.rejects(host.move(a, await nonsense.start('n2')), ABORTED)
  t.equal((await host.request(a)).status, 200)
})

t.test('a required move waits for a turn beyond the budget', async (t) => {
  const [host, outside, target] = [await hostOf(t), await Outside.start(t), FakeTarget.taking(t)]
  const slow = host.request(a, { path: `/?do=hold&at=${outside.at('1')}` })
  await until('the turn runs', () => outside.awaits('1'))
  const to = await target.start('n2')
  const required = host.move(a, to, true)
  await until('the target is asked', () => target.onMessage.includes('prepare'))
  for (let i = 0; i < 5; i++) await host.request(idOf('elsewhere'))
  host.ring(TURN_BUDGET_MS)
  outside.answer('1')
  t.match([await slow, await required], [{ status: 200 }, { toEpoch: 2 }])
})

t.test('an optional move gives way to a long turn, whenever that begins', async (t) => {
  const [host, outside] = [await hostOf(t), await Outside.start(t)]
  const hold = async (name: string) => {
    const answer = host.request(a, { path: `/?do=hold&at=${outside.at(name)}` })
    await until('the turn runs', () => outside.awaits(name))
    return { answer }
  }
  let late: ReturnType<typeof hold> | undefined
  const target = new FakeTarget(async ({ type }, it, socket) => {
    if (type !== 'prepare') return
    late = hold('late')
    await late
    it.say(socket, { type: 'prepared', classVersion: 0 })
  })
  t.teardown(() => target.stop())
  const to = await target.start('n2')

  const early = await hold('early')
  t.equal(await host.moveForBalance(a, to), undefined)
  t.equal(target.connections, 0, 'the move has not begun')
  outside.answer('early')
  t.match(await early.answer, { status: 200 })

  t.equal(await host.moveForBalance(a, to), undefined)
  outside.answer('late')
  t.match(await (await late!).answer, { status: 200 })
  t.match(await host.store.owner(a), { node: 'n1', epoch: 1 })
})

t.test('a deletion ends the move', async (t) => {
  const host = await hostOf(t)
  const silent = new FakeTarget(() => undefined)
  t.teardown(() => silent.stop())
  const ended = t.rejects(host.move(a, await silent.start('n2')), {
    message: 'the worker was deleted',
  })
  await until('the target is asked', () => silent.onMessage.includes('prepare'))
  await host.request(a, { path: '/?do=delete' })
  await ended
})

t.test('a connection is used again after a move that succeeded, while it lasts', async (t) => {
  const host = await hostOf(t, 'abcdef')
  let fails = false
  const target = FakeTarget.taking(t, () => fails)
  const to = await target.start('n2')
  const connectionsAfter = async (key: string): Promise<number> => {
    await host.move(idOf(key), to)
    return target.connections
  }
  t.same([await connectionsAfter('a'), await connectionsAfter('b')], [1, 1])
  target.cut()
  t.equal(await connectionsAfter('c'), 2)
  // Closed, but nobody has heard of it yet, as on a machine that had no time for either.
  host.ring(IDLE_MS_MAX)
  t.equal(await connectionsAfter('d'), 3)
  fails = true
  await t.rejects(connectionsAfter('e'), ABORTED)
  fails = false
  t.equal(await connectionsAfter('e'), 4)
  target.stop()
  await t.rejects(connectionsAfter('f'), { code: /^ARIES_E_MOVE_/ })
  t.match(await host.store.owner(idOf('f')), { node: 'n1', epoch: 1 })
})

t.test('a worker that left frees its memory, unless a failed move may still send it', async (t) => {
  for (const failures of [0, 1]) {
    const host = await hostOf(t)
    const values: Uint8Array[] = []
    const commit = host.store.commit.bind(host.store)
    host.store.commit = (node, incarnation, records) => {
      for (const { set } of records) values.push(...set.map(({ value }) => value))
      return commit(node, incarnation, records)
    }
    await host.request(a, { path: '/?do=fill&bytes=500000' })
    let left = failures
    const to = await FakeTarget.taking(t, () => left-- > 0).start('n2')
    if (failures > 0) await t.rejects(host.move(a, to), ABORTED)
    await host.move(a, to)
    for (let i = 0; i < 50; i++) await new Promise((resolve) => setImmediate(resolve))
    const isFreed = (): boolean => values.every(({ byteLength }) => byteLength === 0)
    if (failures === 0) await until('it is given back', isFreed)
    else t.ok(values.every(({ byteLength }) => byteLength > 0))
    t.ok(values.length > 30)
  }
})
