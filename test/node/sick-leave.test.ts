/** What a node does about its own verdict, and about that of another node. */
import { setImmediate as turn } from 'node:timers/promises'
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { realWorld } from '../../src/base/world.ts'
import { NO_META } from '../../src/gossip/member-table.ts'
import type { MemberMeta } from '../../src/gossip/types.ts'
import { ForcedDrain } from '../../src/node/ownership/forced-drain.ts'
import { LeaseHeartbeat } from '../../src/node/ownership/lease-heartbeat.ts'
import { StoreHealth } from '../../src/node/ownership/store-health.ts'
import { Gate } from '../../src/node/placement/gate.ts'
import { Placer } from '../../src/node/placement/placer.ts'
import { SickLeave } from '../../src/node/sick-leave.ts'
import { noCommitTimes } from '../../src/sickness/commit-times.ts'
import { COMMITS } from '../../src/sickness/sampler.ts'
import { log } from '../helpers/log.ts'
import { until } from '../helpers/until.ts'
import { candidate } from '../placement/loads.ts'

/** A node that is out. Its drains move nothing, and report that no other node takes its workers. */
function sickNode() {
  const clock = new VirtualClock()
  const checkup = { sickness: 'out', hasSuspectPeer: () => false, doubtOf: () => undefined }
  const scene = {
    checkup,
    takers: ['n2'],
    open: { count: 2, classes: [] },
    drains: 0,
    resigns: 0,
    waitShare: 0,
  }
  const run = async () => {
    scene.drains++
    return { left: Array.from({ length: scene.open.count }, () => ({ isOnlyHere: true })) }
  }
  const idle = { stats: { cpu: 0 }, serving: [], claimNone: () => undefined }
  const lease = { resign: () => scene.resigns++, confirm: () => new Promise(() => {}) }
  const leave = new SickLeave(
    {
      watch: { checkup, observe: () => undefined },
      admission: {},
      drain: { run },
      hosts: idle,
      pools: idle,
      load: { speed: 1, waitShareOf: () => scene.waitShare },
      open: scene.open,
      placer: { standbyHosts: () => scene.takers.map((node) => ({ node })) },
      lease,
      storeHealth: new StoreHealth({ lease, writeTest: {}, clock } as never),
      clock,
    } as never,
    { node: 'n1', config: () => ({ pool: {} }) as never, isChangingCode: () => false },
  )
  const pass = async (seconds: number, givesUp = false): Promise<void> => {
    for (let round = 0; round < 2 * seconds; round++) {
      clock.runUntil(clock.nowMs() + 500)
      leave.onRound(givesUp)
      await turn()
    }
  }
  return { scene, leave, pass, clock }
}

const NEWS: Record<string, (node: ReturnType<typeof sickNode>) => unknown> = {
  'a worker has arrived': ({ scene }) => scene.open.count++,
  'another node takes workers again': ({ scene }) => scene.takers.push('n3'),
  'it leaves a second time': async ({ scene, pass }) => {
    scene.checkup.sickness = 'sick'
    await pass(1)
    scene.checkup.sickness = 'out'
  },
}

for (const [news, happen] of Object.entries(NEWS)) {
  t.test(`a node whose workers had to stay drains again when ${news}`, async (t) => {
    const node = sickNode()
    await node.pass(10)
    t.equal(node.scene.drains, 1)
    await happen(node)
    await node.pass(0.5)
    t.equal(node.scene.drains, 2)
  })
}

t.test('a node gives up its lease once in a pause', async (t) => {
  const { scene, pass } = sickNode()
  await pass(20, true)
  t.equal(scene.resigns, 1)
  await NEWS['it leaves a second time']!({ scene, pass } as never)
  await pass(20, true)
  t.equal(scene.resigns, 2)
})

t.test('a node without writes tests the store when a peer is probably sick', async (t) => {
  const { scene, leave, pass } = sickNode()
  await pass(2)
  t.equal(leave.condition().lacksStore, false)
  scene.checkup.hasSuspectPeer = () => true
  await pass(2)
  t.equal(leave.condition().lacksStore, true)
})

t.test('a node tests the store at once when a commit waits for it', async (t) => {
  const { leave, pass } = sickNode()
  for (const result of ['done', 'open'] as const) {
    const outcomes = [{ id: 1, unit: 1, kind: COMMITS, ms: 300, result }]
    leave.onSamples({ stats: { loop: 0 } } as never, { outcomes, commits: noCommitTimes() })
    await pass(2)
    t.equal(leave.condition().lacksStore, result === 'open')
  }
})

t.test(
  'a full event loop excuses a node, unless it waits for a core or all turns block',
  async (t) => {
    const isExcused = (waitShare: number, doMostWorkersBlock: boolean): boolean => {
      const { scene, leave } = sickNode()
      scene.waitShare = waitShare
      const samples = { outcomes: [], commits: noCommitTimes(), doMostWorkersBlock }
      leave.onSamples({ stats: { loop: 1, cpu: 0.03 } } as never, samples)
      return leave.condition().isExcused
    }
    t.same([isExcused(0, false), isExcused(0.9, false), isExcused(0, true)], [true, false, false])
  },
)

/** Nodes n1, n2 and so on, as n1 sees them. */
function membershipOf(...metas: Partial<MemberMeta>[]) {
  const members = metas.map((meta, i) => ({
    ...candidate(`n${i + 1}`, {}),
    role: 'node',
    state: 'alive',
    meta: { ...NO_META, hostPorts: [1], incarnation: 1, ...meta },
  }))
  const member = (id: string) => members.find((each) => each.id === id)
  return { selfId: 'n1', members: () => members, member }
}

function placerOf(...metas: Partial<MemberMeta>[]): Placer {
  const deps = { membership: membershipOf(...metas), unreportedWorkers: { count: () => 0 } }
  const gate = new Gate({
    ...deps,
    doubtOf: () => undefined,
    onlyWarns: () => false,
    clock: realWorld.clock,
  } as never)
  return new Placer({ ...deps, gate } as never, {
    node: 'n1',
    candidates: () => 3,
    mayStandBy: () => true,
  })
}

t.test('a node that returns gets a few workers, but no standbys', async (t) => {
  const placer = placerOf({}, { sickness: 'returning' }, {})
  t.equal(placer.exclusion('n2'), undefined)
  t.same(
    placer.standbyHosts().map(({ node }) => node),
    ['n3'],
  )
})

t.test('an operator can force a node out while the only other one is in its pause', async (t) => {
  const drain = new ForcedDrain(
    {
      store: { revoke: () => Promise.reject(new Error('the lease is revoked')) },
      lease: { incarnation: 1 },
      placer: placerOf({ sickness: 'out' }, {}),
      log,
      world: realWorld,
    } as never,
    'n1',
  )
  await t.rejects(drain.run('n2'), /the lease is revoked/)
})

t.test('a late node confirms its reads with the store, because it may be evicted', async (t) => {
  const counts = { confirms: 0, readLeases: 0 }
  const heartbeat = new LeaseHeartbeat({
    lease: { incarnation: 1, confirm: async () => counts.confirms++ },
    hosts: { renewReadLease: () => counts.readLeases++ },
    gossip: membershipOf({ isLate: true }, {}),
    world: realWorld,
  } as never)
  heartbeat.start()
  await until('it has beaten twice', () => counts.confirms + counts.readLeases >= 2)
  heartbeat.stop()
  t.equal(counts.readLeases, 0)
})

t.test('a long turn excuses a node, unless its machine has held the host up', async (t) => {
  const usual = { busyMs: 900, doMostWorkersBlock: false, waitShare: 0, gapMs: 500, secondsAgo: 1 }
  const isExcused = async (unusual: Partial<typeof usual>): Promise<boolean> => {
    const { waitShare, gapMs, secondsAgo, ...turns } = { ...usual, ...unusual }
    const { scene, leave, pass, clock } = sickNode()
    scene.waitShare = waitShare
    await pass(1)
    clock.runUntil(clock.nowMs() + gapMs)
    if (secondsAgo > 0) leave.onRound(false)
    await pass(secondsAgo)
    const samples = { outcomes: [], commits: noCommitTimes(), ...turns }
    leave.onSamples({ stats: { loop: 0.7, cpu: 0.15 } } as never, samples)
    return leave.condition().isExcused
  }
  t.ok(await isExcused({ busyMs: 512 }))
  t.notOk(await isExcused({ busyMs: 511 }), 'shorter turns make no work late')
  t.notOk(await isExcused({ waitShare: 0.4 }), 'the host has mostly waited for a core')
  t.notOk(await isExcused({ doMostWorkersBlock: true }), 'all turns wait, as for a disk')
  t.notOk(await isExcused({ busyMs: 600, gapMs: 600 }), 'the machine has stood still')
  t.notOk(await isExcused({ gapMs: 900, secondsAgo: 0 }), 'the round after the stop is overdue')
  t.ok(await isExcused({ gapMs: 600 }), 'a slightly late round does not explain the turn')
  t.ok(await isExcused({ gapMs: 900, secondsAgo: 3 }), 'the stop is long over')
})
