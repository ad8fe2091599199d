import t from 'tap'
import type { Ownership } from '../../src/node/ownership/ownership.ts'
import { changesTo, Recovery } from '../../src/node/ownership/recovery.ts'
import type { Placer } from '../../src/node/placement/placer.ts'
import type { Hosts as NodeHosts } from '../../src/node/processes/hosts.ts'
import { OpenWorkers } from '../../src/node/processes/open-workers.ts'
import { RECORD_BYTES_MAX } from '../../src/store/arguments.ts'
import { FROZEN_SECTION } from '../../src/store/sections.ts'
import type { Store } from '../../src/store/store.ts'
import type { Peers } from '../../src/wire/peers.ts'
import { FakeTarget } from '../helpers/fake-target.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { withMethods } from '../helpers/store.ts'

t.test('a move that is aborted during a recovery does not restore the old state', async (t) => {
  const n1 = await SpoiledHost.start(t)
  const id = { class: 'counter', key: 'a' }
  await n1.open(id)
  await n1.request(id, { method: 'POST' })
  const { sections } = (await n1.store.load(id))!
  for (let i = 0; i < 4; i++) await n1.request(id, { method: 'POST' })

  // Between its claim and its record it reads what there was: that takes until the move is over.
  const over = Promise.withResolvers<void>()
  const claimed = Promise.withResolvers<void>()
  const load: Store['load'] = async (of) => {
    claimed.resolve()
    await over.promise
    return n1.store.load(of)
  }
  const store = withMethods(n1.store, { load })
  const incarnation = 1
  const host = { id: 1, classVersion: async () => 1 }
  const recovery = new Recovery(
    {
      store,
      open: new OpenWorkers(),
      hosts: { hostFor: async () => host } as unknown as NodeHosts,
      ownership: { whileClosed: (_id: unknown, work: () => unknown) => work() } as Ownership,
      peers: {} as Peers,
      scheduled: { reopen: () => undefined },
      placer: { decided: () => undefined, remember: () => undefined } as unknown as Placer,
    },
    { node: 'n1', incarnation: () => incarnation, refusal: () => undefined },
  )
  let recovering: Promise<unknown> | undefined
  const fake = new FakeTarget((message, target, socket) => {
    if (message.type === 'prepare') target.say(socket, { type: 'prepared', classVersion: 0 })
    if (message.type !== 'fence') return
    const head = { ...id, version: 1, epoch: 1, seq: 1, takenAt: '' }
    recovering = recovery.recover(id, { ...head, bytes: 0, sections }, true)
    const giveUp = () => target.say(socket, { type: 'failed', why: 'as asked' })
    void claimed.promise.then(giveUp)
  })
  t.teardown(() => fake.stop())
  await t.rejects(n1.move(id, await fake.start('n2')))
  over.resolve()
  await recovering
  t.match(await n1.store.owner(id), { epoch: 2, seq: 6 }, 'written')
  t.equal((await n1.request(id)).status, 421, 'nothing is answered from the old state')
})

t.test('recovers a large state in parts', async (t) => {
  const part = (name: string) => ({ name, value: new Uint8Array(9_000_000) })
  const saved = { bytes: RECORD_BYTES_MAX + 1, sections: ['a', 'b', 'c'].map(part) }
  const told = (before: readonly string[]): unknown[] =>
    Array.from(changesTo(saved, new Set(before)), ({ set, remove }) => [
      set.map(({ name }) => name),
      remove,
    ])
  t.same(told(['a', 'old']), [
    [[FROZEN_SECTION], ['a', 'old']],
    [['a', 'b'], []],
    [['c'], [FROZEN_SECTION]],
  ])
  t.same(told([FROZEN_SECTION]).at(-1), [['c'], []], 'it was frozen before')
  t.same(Array.from(changesTo({ ...saved, bytes: 9 }, new Set(['a', 'old', FROZEN_SECTION]))), [
    { set: saved.sections, remove: ['old'] },
  ])
})
