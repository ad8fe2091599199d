import t, { type Test } from 'tap'
import type { ClusterMap } from '../../src/config/schema.ts'
import { gossipNotes } from '../../src/gossip/notes.ts'
import { ThreadedGossip } from '../../src/gossip/thread/threaded-gossip.ts'
import type { MemberChange } from '../../src/gossip/types.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { DEPS, gossipOf, LOAD, mapOf, states } from './helpers.ts'

function threaded(t: Test, map: ClusterMap, selfId: string): ThreadedGossip {
  const gossip = new ThreadedGossip(DEPS, {
    selfId,
    role: 'node',
    map,
    keys: [],
    preset: 'lan',
  })
  t.teardown(() => gossip.stop())
  return gossip
}

t.test('gossip in a thread behaves as in the main loop', async (t) => {
  const map = mapOf(3, await freePorts(3))
  const n1 = threaded(t, map, 'n1')
  const n2 = gossipOf(t, map, 'n2')
  t.equal(states(n1), 'n1 alive,n2 unreachable,n3 unreachable', 'before the start')
  n1.setMeta({ poolPort: 4_711 })
  n1.setLoad(LOAD)
  const changes: MemberChange[] = []
  n1.onChange((change) => changes.push(change))
  await Promise.all([n1.start(), n2.start()])
  await until('they see each other', () =>
    [n1, n2].every((each) => states(each) === 'n1 alive,n2 alive,n3 unreachable'),
  )
  t.match(n2.member('n1'), { meta: { poolPort: 4_711 }, load: LOAD }, 'what was told before')
  const [came] = changes.filter(({ member }) => member.id === 'n2')
  t.match(came, { member: { state: 'alive' }, before: 'unreachable' })

  n2.setLoad({ ...LOAD, cpu: 3 })
  n2.setMeta({ hostPorts: [1, 2] })
  await until('loads and metas come through', () => {
    const member = n1.member('n2')
    return member?.load?.cpu === 3 && member.meta.hostPorts.length === 2
  })
  const age = n1.member('n2')!.loadAgeMs
  t.ok(age >= 0 && age < 10_000, `${age} ms old`)
  await until('it grows older', () => n1.member('n2')!.loadAgeMs > age)

  n1.setMeta({ draining: true })
  t.equal(n1.member('n1')?.meta.draining, true, 'of itself it knows at once')
  await until('the others hear it', () => n2.member('n1')?.meta.draining === true)
  t.throws(() => n1.setMeta({ hostPorts: Array.from({ length: 65 }, (_, i) => i) }), RangeError)
  t.throws(() => n1.setMap({ ...map, cluster: 'prod' }), { code: 'ARIES_E_CONFIG' })

  const narrower = { ...map, epoch: 2, nodes: map.nodes.slice(0, 2) }
  n1.setMap(narrower)
  await until('a removed member is told once, and forgotten', () => n1.member('n3') === undefined)
  t.match(changes.at(-1), { member: { id: 'n3', state: 'left' } })
  t.ok(n1.report().counts.sent > 0 && n1.report().counts.received > 0)

  await n1.leave()
  t.equal(n2.member('n1')?.state, 'left')
  await n1.stop()
})

t.test('a failed start reports the reason and leaves nothing behind', async (t) => {
  const map = mapOf(2, await freePorts(2))
  const n1 = gossipOf(t, map, 'n1')
  await n1.start()
  const taken = threaded(t, map, 'n1')
  await t.rejects(taken.start(), { code: 'ARIES_E_PORT_IN_USE' })
  await taken.stop()
  t.throws(() => threaded(t, map, 'n9'), { code: 'ARIES_E_CONFIG' })
})

t.test('reports a member with another key until it has the right one', async (t) => {
  const map = mapOf(2, await freePorts(2))
  const n1 = threaded(t, map, 'n1')
  const n2 = threaded(t, map, 'n2')
  n1.setKeys(['the new key'])
  n2.setKeys(['the old key'])
  await Promise.all([n1.start(), n2.start()])
  const notes = (): string => gossipNotes(n1.report(), map).join()
  t.equal(notes(), '')
  await until('it is noticed', () => notes().startsWith('cannot read datagrams from n2'))
  n2.setKeys(['the new key'])
  await until('and over', () => notes() === '' && n1.member('n2')?.state === 'alive')
})
