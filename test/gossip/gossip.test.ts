import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import type { Gossip } from '../../src/gossip/gossip.ts'
import { placesOf } from '../../src/gossip/member-table.ts'
import { MapHandover } from '../../src/member/map-handover.ts'
import { NEEDS_LOOPBACK_RANGE } from '../helpers/platform.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { gossipOf, LOAD, mapOf, states } from './helpers.ts'

type Map = ReturnType<typeof mapOf>

function gossip(t: Test, map: Map, selfId: string, key = 'secret'): Gossip {
  return gossipOf(t, map, selfId, { keys: key === '' ? [] : [key], preset: 'quick' })
}

async function cluster(t: Test, map: Map, key = 'secret'): Promise<Gossip[]> {
  const all = map.nodes.map(({ id }) => gossip(t, map, id, key))
  await Promise.all(all.map((each) => each.start()))
  await until('all see all', () => all.every((each) => states(each) === allOf(map, 'alive')))
  return all
}

const allOf = (map: Map, state: string): string =>
  map.nodes.map(({ id }) => `${id} ${state}`).join()

t.test(
  'addresses in any spelling, and members that others know by another one',
  NEEDS_LOOPBACK_RANGE,
  async (t) => {
    const ports = await freePorts(4)
    const at = (hosts: readonly { host: string; bind?: string }[]): Map => {
      const map = mapOf(hosts.length, ports)
      return { ...map, nodes: map.nodes.map((node, i) => ({ ...node, ...hosts[i] })) }
    }
    const six = await cluster(t, at([{ host: '0:0:0:0:0:0:0:1' }, { host: '::0001' }]))
    await Promise.all(six.map((each) => each.stop()))
    // What goes out from all addresses comes from 127.0.0.1, as by NAT from that of the machine.
    const translated = [
      { host: '127.0.0.2', bind: '0.0.0.0' },
      { host: '127.0.0.3' },
      { host: '127.0.0.4', bind: '::' },
      { host: '127.0.0.5', bind: '0.0.0.0' },
    ]
    const [n1, n2, n3] = (await cluster(t, at(translated))) as [Gossip, Gossip, Gossip]
    n1.setMeta({ cordoned: true })
    await until('it is heard', () => [n2, n3].every((each) => each.member('n1')!.meta.cordoned))
    n1.setSilent(true)
    await until('it is missed', () => n2.member('n1')?.state === 'unreachable')
    n1.setSilent(false)
    await until('it is back', () => n2.member('n1')?.state === 'alive')
  },
)

t.test('a node that leaves with a change of the map is reached until it has left', async (t) => {
  const map = mapOf(3, await freePorts(3))
  const [n1, n2, n3] = (await cluster(t, map)) as [Gossip, Gossip, Gossip]
  const narrower = { ...map, epoch: 2, nodes: map.nodes.slice(0, 2) }
  n1.setMap(narrower, placesOf(map).slice(2))
  n2.setMap(narrower)
  await until('both hold the same map', () => n1.report().mapCensus.holders === 2)
  t.same(n1.report().mapCensus.others, [], 'whoever is leaving is no part of it')
  t.equal(n2.member('n3'), undefined)
  n3.setLoad(LOAD)
  n3.setMeta({ draining: true })
  await until('its news is heard', () => {
    const member = n1.member('n3')
    return member?.meta.draining === true && member.load?.cpu === LOAD.cpu
  })
  await n3.leave()
  await until('it has left', () => n1.member('n3')?.state === 'left')
  n1.setMap(narrower)
  t.equal(n1.member('n3'), undefined)
})

for (const stays of [false, true]) {
  const whose = stays ? 'a node that moves' : 'a node that the map removes'
  t.test(`${whose} is heard at its address, which the map gives to another one`, async (t) => {
    const [port1, port2, port3] = (await freePorts(3)) as [number, number, number]
    const map = mapOf(2, [port1, port2])
    const [n1, n2] = (await cluster(t, map)) as [Gossip, Gossip]
    const handover = new MapHandover({ gossip: n1, world: realWorld }, { map })
    t.teardown(() => handover.stop())
    const { nodes, ...rest } = mapOf(3, [port1, port3, port2], 2)
    const next = { ...rest, nodes: nodes.filter(({ id }) => stays || id !== 'n2') }
    handover.set(next)
    n2.setMeta({ draining: true })
    await until('its news is heard', () => n1.member('n2')?.meta.draining === true)
    t.match(n1.report(), { counts: { refused: 0 }, unreadable: [] })
    await n2.leave()
    await n2.stop()
    await Promise.all(next.nodes.slice(1).map(({ id }) => gossip(t, next, id).start()))
    await until('then the others', () => states(n1) === allOf(next, 'alive'))
  })
}

t.test(
  'a member that the map has elsewhere is reached where it is until it begins there',
  async (t) => {
    const [port1, port2, before, after] = (await freePorts(4)) as [number, number, number, number]
    const map = mapOf(3, [port1, port2, before])
    const [n1, n2, n3] = (await cluster(t, map)) as [Gossip, Gossip, Gossip]
    const handovers = [n1, n2, n3].map(
      (each) => new MapHandover({ gossip: each, world: realWorld }, { map }),
    )
    t.teardown(() => {
      for (const each of handovers) each.stop()
    })
    const others = [n1, n2]
    const areAt = (port: number, boot: number): boolean =>
      others.every((each) => {
        const member = each.member('n3')!
        return member.state === 'alive' && member.gossipPort === port && member.boot > boot
      })

    const moved = mapOf(3, [port1, port2, after], 2)
    for (const each of handovers) each.set(moved)
    n3.setMeta({ cordoned: true })
    await until('it is still heard', () => others.every((each) => each.member('n3')!.meta.cordoned))
    t.ok(areAt(before, 0))
    const { boot } = n3.member('n3')!
    await n3.leave()
    await n3.stop()
    const second = gossip(t, moved, 'n3')
    await second.start()
    await until('it is heard at its new place', () => areAt(after, boot))

    const back = mapOf(3, [port1, port2, before], 3)
    for (const each of handovers.slice(0, 2)) each.set(back)
    t.ok(areAt(after, boot))
    const last = second.member('n3')!.boot
    await second.stop()
    await gossip(t, back, 'n3').start()
    await until('also one that did not take its leave', () => areAt(before, last))
  },
)

t.test('a member that the map has elsewhere may be silent for a moment', async (t) => {
  const [port1, port2, port3, other] = (await freePorts(4)) as [number, number, number, number]
  const map = mapOf(3, [port1, port2, port3])
  const all = await cluster(t, map)
  const { clock } = realWorld
  const after: typeof clock.after = (ms, fire) => clock.after(ms / 5, fire)
  const hasty = { ...realWorld, clock: { ...clock, after } }
  for (const each of all) {
    const handover = new MapHandover({ gossip: each, world: hasty }, { map })
    t.teardown(() => handover.stop())
    handover.set(mapOf(3, [port1, port2, other], 2))
  }
  const n3 = all.pop()!
  const is = (state: string, version: number): boolean =>
    all.every((each) => {
      const member = each.member('n3')!
      return member.state === state && member.version > version
    })
  n3.setSilent(true)
  await until('it is unreachable', () => is('unreachable', -1))
  n3.setSilent(false)
  await until('it is back', () => is('alive', -1))
  const { version } = n3.member('n3')!
  n3.setMeta({ cordoned: true })
  await until('it is heard as before', () => is('alive', version))
  t.ok(all.every((each) => each.member('n3')!.gossipPort === port3))
})

t.test('members tell each other texts and their sickness, and probe each other', async (t) => {
  const [n1, n2] = (await cluster(t, mapOf(2, await freePorts(2)))) as [Gossip, Gossip]
  const heard: unknown[] = []
  n2.onNotice = (notice) => heard.push(notice)
  n1.tell([
    ['n2', 'x'.repeat(2_000)],
    ['n9', 'nobody'],
    ['n2', 'größer'],
  ])
  await until('n2 has heard it', () => heard.length > 0)
  t.same(heard, [['n1', 'größer']], 'a text that does not fit is not sent')
  const cases = [
    { hostPorts: [7400, 0, 7400], sickness: 'out', isLate: undefined },
    { hostPorts: [], sickness: 'returning', isLate: true },
    { hostPorts: [7401, 0], sickness: undefined, isLate: true },
    { hostPorts: [7401, 0], sickness: 'sick', isLate: undefined },
    { hostPorts: [7401, 0], sickness: undefined, isLate: undefined },
  ] as const
  for (const meta of cases) {
    n1.setMeta(meta)
    await until(`n1 is ${meta.sickness}`, () => n2.member('n1')!.meta.sickness === meta.sickness)
    const { hostPorts, sickness, isLate } = n2.member('n1')!.meta
    t.same({ hostPorts, sickness, isLate }, meta)
  }
  await until('a probe comes back', async () => Number.isFinite(await n1.probe('n2')))
  await n2.stop()
  t.equal(await n1.probe('n2'), Number.POSITIVE_INFINITY)
})
