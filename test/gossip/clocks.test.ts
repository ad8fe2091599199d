import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import { Gossip, type GossipInit } from '../../src/gossip/gossip.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { DEPS, LOAD, mapOf } from './helpers.ts'

const DAY_MS = 86_400_000

/** A member on a machine whose clock is wrong by `days`, which the test may change. */
async function start(t: Test, map: ClusterMap, id: string, days = 0, init?: Partial<GossipInit>) {
  const machine = { days }
  const wallMs = (): number => Date.now() + machine.days * DAY_MS
  const gossip = new Gossip(
    { ...DEPS, world: { ...realWorld, clock: { ...realWorld.clock, wallMs } } },
    { selfId: id, role: 'node', map, keys: ['secret'], preset: 'quick', boot: wallMs(), ...init },
  )
  t.teardown(() => gossip.stop())
  await gossip.start()
  return Object.assign(machine, { gossip })
}

/** Until each has the present boot and a new load of each. */
function allHearAll(...members: { gossip: Gossip }[]): Promise<unknown> {
  const workers = ++loads
  const hears = (one: Gossip, other: Gossip): boolean => {
    const { state, boot, load } = one.member(other.selfId) ?? {}
    const isPresent = state === 'alive' && boot === other.member(other.selfId)!.boot
    return isPresent && load?.workers === workers
  }
  return until('all hear all', () => {
    for (const { gossip } of members) gossip.setLoad({ ...LOAD, workers })
    return members.every((one) => members.every((other) => hears(one.gossip, other.gossip)))
  })
}

let loads = 0

for (const days of [-20_000, -2, 2, 4_000]) {
  t.test(
    `members of a machine that started ${days} days off join when its clock is right`,
    async (t) => {
      const map = mapOf(4, await freePorts(4))
      const right = [await start(t, map, 'n1'), await start(t, map, 'n2')]
      const wrong = [await start(t, map, 'n3', days), await start(t, map, 'n4', days)]
      await allHearAll(...wrong)
      t.not(wrong[0]!.gossip.member('n1')!.state, 'alive', 'not while it is wrong')
      for (const member of wrong) member.days = 0
      await allHearAll(...right, ...wrong)
    },
  )
}

t.test('a cluster that started in the future takes a member back that restarts', async (t) => {
  const map = mapOf(3, await freePorts(3))
  const all = await Promise.all(map.nodes.map(({ id }) => start(t, map, id, 2)))
  await allHearAll(...all)
  for (const member of all) member.days = 0
  await all.pop()!.gossip.stop()
  await allHearAll(...all, await start(t, map, 'n3'))
})

t.test('a member stays in the cluster when its clock jumps', async (t) => {
  const map = mapOf(3, await freePorts(3))
  const all = await Promise.all(map.nodes.map(({ id }) => start(t, map, id)))
  await allHearAll(...all)
  const { boot } = all[0]!.gossip.member('n1')!
  for (const days of [-2, 2, 0]) {
    all[0]!.days = days
    await all.pop()!.gossip.stop()
    all.push(await start(t, map, 'n3'))
    await allHearAll(...all)
    t.equal(all[1]!.gossip.member('n1')!.boot, boot)
  }
})

for (const days of [-2, 2]) {
  t.test(`a node that started ${days} days off joins again at another address`, async (t) => {
    const ports = await freePorts(3)
    const map = mapOf(1, ports, 1, { max: 4, forgetMs: 600_000 })
    const n1 = await start(t, map, 'n1')
    const join = async (gossip: number, days: number) => {
      const joining = { ...map.nodes[0]!, id: 'x1', gossip, data: 30_009, admin: 40_009 }
      const x1 = await start(t, map, 'x1', days, { joining })
      x1.days = 0
      await until('it is admitted', () => {
        n1.gossip.join({ ...joining, boot: x1.gossip.member('x1')!.boot })
        return n1.gossip.member('x1')?.gossipPort === gossip
      })
      await allHearAll(n1, x1)
      await x1.gossip.stop()
    }
    await join(ports[1]!, 0)
    await join(ports[2]!, days)
  })
}
