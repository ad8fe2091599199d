import { setTimeout as sleep } from 'node:timers/promises'
import { pino } from 'pino'
import t, { type Test } from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import type { Config } from '../../src/config/schema.ts'
import { NO_META } from '../../src/gossip/member-table.ts'
import type { MemberState, Membership } from '../../src/gossip/types.ts'
import { AlarmScan, type AlarmScanDeps } from '../../src/node/ownership/alarm-scan.ts'
import { Ownership, type OwnershipDeps } from '../../src/node/ownership/ownership.ts'
import { Takeover, type TakeoverDeps } from '../../src/node/ownership/takeover.ts'
import { OpenWorkers } from '../../src/node/processes/open-workers.ts'
import type { Store } from '../../src/store/store.ts'
import type { Peers } from '../../src/wire/peers.ts'
import { log } from '../helpers/log.ts'
import { storeOf, withMethods } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'

interface Scene {
  readonly ownership: Ownership
  readonly store: Store
  /** Evictions and owners that the store was asked for. */
  readonly asked: string[]
  readonly told: string[]
  /** Warnings in the log. */
  readonly warned: string[]
  /** Of n2, as gossip tells it. */
  readonly meta: { incarnation: number }
  readonly member: { state: MemberState }
  /** Of n1. */
  readonly lease: { incarnation: number; trouble: string | undefined; isPaused: boolean }
  /** Whether the store answers questions about owners. */
  readonly link: { isCut: boolean }
}

const UNREGISTERED = new AriesError('ARIES_E_NOT_REGISTERED', 'n2 is not registered')

/**
 * An `Ownership` of node n1 on a real store. It opens workers on n1, and n2 is dead. `answer`: of n2
 * when it is asked to open a worker.
 */
async function ownershipOf(t: Test, answer = UNREGISTERED): Promise<Scene> {
  const store = await storeOf(t)
  const asked: string[] = []
  const told: string[] = []
  const warned: string[] = []
  const link = { isCut: false }
  const write = (line: string): unknown => warned.push((JSON.parse(line) as { msg: string }).msg)
  const counting = withMethods(store, {
    evict: (node, incarnation, by) => {
      asked.push(`${node} ${incarnation}`)
      return store.evict(node, incarnation, by)
    },
    owner: (id) => {
      asked.push('owner')
      return link.isCut ? new Promise(() => {}) : store.owner(id)
    },
  })
  const lease: Scene['lease'] = {
    incarnation: await store.register('n1', 600_000),
    trouble: undefined,
    isPaused: false,
  }
  const meta = { incarnation: 0 }
  const member = { id: 'n2', role: 'node', state: 'unreachable' as MemberState, meta }
  const cause = Object.assign(new Error('nobody'), { code: 'ECONNREFUSED' })
  const nobody = new AriesError('ARIES_E_NODE_UNREACHABLE', 'nobody', { cause })
  const host = {
    id: 1,
    port: 1,
    isSilent: false,
    classVersion: () => 1,
    expect: () => {},
    open: () => {},
  }
  const placer = {
    prepare: () => {},
    failover: () => ({ chosen: 'n1', candidates: [] }),
    place: () => ({ chosen: 'n1', candidates: [] }),
    remember: () => {},
  }
  const ownership = new Ownership(
    {
      store: counting,
      membership: {
        members: () => [],
        selfId: 'n1',
        member: (node: string) => (node === 'n2' ? member : undefined),
      } as unknown as Membership,
      peers: {
        call: async () => Promise.reject(nobody),
        open: async () => Promise.reject(answer),
      } as unknown as Peers,
      hosts: { hostFor: () => host, byId: () => undefined },
      placer,
      open: new OpenWorkers(),
      log: pino({ level: 'warn' }, { write }),
      world: realWorld,
    } as unknown as OwnershipDeps,
    {
      node: 'n1',
      address: '127.0.0.1',
      lease,
      refusal: () => undefined,
      hostWithNewerCode: async () => undefined,
      classes: () => new Map([['counter', {}]]) as unknown as Config['classes'],
      onNodeEvicted: (node) => told.push(node),
    },
  )
  return { ownership, asked, told, warned, store, meta, member, lease, link }
}

t.test('concurrent evictions of a dead node ask the store once', async (t) => {
  const { ownership, asked, told, warned, store } = await ownershipOf(t)
  const incarnation = await store.register('n2', 600_000)
  ownership.evictions.stateChanged('n2', 'suspect')
  await Promise.all(Array.from({ length: 20 }, () => ownership.evictions.evict('n2', incarnation)))
  t.same(asked, [`n2 ${incarnation}`])
  t.same(told, ['n2'], 'one cleans up')
  t.same(warned, ['evicted a dead node'])
  const counts = ownership.times.counts.map(([{ phase }, count]) => [phase, count])
  t.same(Object.fromEntries(counts), { detect: 1, evict: 1, claim: 0, open: 0 })

  const next = await store.register('n2', 600_000)
  await ownership.evictions.evict('n2', next)
  t.same(asked, [`n2 ${incarnation}`, `n2 ${next}`], 'the next incarnation is another matter')
})

t.test('does not evict a node that is heard again in time', async (t) => {
  const { ownership, asked, store, member } = await ownershipOf(t)
  const incarnation = await store.register('n2', 600_000)
  const died = ownership.evictions.hasDied({ node: 'n2', incarnation })
  member.state = 'alive'
  t.equal(await died, false)
  t.same(asked, [])
})

t.test('claims a worker of a dead node without reading its owner first', async (t) => {
  const { ownership, asked, store, meta } = await ownershipOf(t)
  const incarnation = await store.register('n2', 600_000)
  meta.incarnation = incarnation
  const by = { node: 'n2', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 } as const
  const [a, b] = [
    { class: 'counter', key: 'a' },
    { class: 'counter', key: 'b' },
  ]
  for (const id of [a, b]) await store.claim({ ...by, id })

  t.match(await ownership.resolve(a, { node: 'n2', epoch: 1 }), { node: 'n1', epoch: 2 })
  t.same(asked, [`n2 ${incarnation}`])
  t.match(await ownership.resolve(b, { node: 'n2', epoch: 1 }), { node: 'n1', epoch: 2 })
  t.same(asked, [`n2 ${incarnation}`], 'its eviction is remembered')
})

t.test('corrects an outdated epoch or incarnation from the store', async (t) => {
  const { ownership, asked, store, meta } = await ownershipOf(t)
  meta.incarnation = await store.register('n2', 600_000)
  const incarnation = await store.register('n2', 600_000)
  const id = { class: 'counter', key: 'a' }
  const by = { id, node: 'n2', incarnation, host: 1, mode: 'takeover' } as const
  for (const fromEpoch of [0, 1, 2]) await store.claim({ ...by, fromEpoch })

  t.match(await ownership.resolve(id, { node: 'n2', epoch: 1 }), { node: 'n1', epoch: 4 })
  t.same(asked, [`n2 ${meta.incarnation}`, 'owner', `n2 ${incarnation}`])
})

t.test('a healthy owner that has lost the store loses its workers', async (t) => {
  const { ownership, asked, warned, store, member } = await ownershipOf(t)
  member.state = 'alive'
  const incarnation = await store.register('n2', 600_000)
  const id = { class: 'counter', key: 'a' }
  await store.claim({ id, node: 'n2', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 })
  t.match(await ownership.resolve(id), { node: 'n1', epoch: 2 })
  t.ok(asked.includes(`n2 ${incarnation}`))
  t.same(warned, ['evicted a node that has lost the store'])
})

t.test('a node that only fronts reach loses its workers when it has lost the store', async (t) => {
  const silence = new AriesError('ARIES_E_NODE_UNREACHABLE', 'n2 does not answer')
  const { ownership, warned, store, member } = await ownershipOf(t, silence)
  member.state = 'alive'
  const incarnation = await store.register('n2', 600_000)
  const id = { class: 'counter', key: 'a' }
  await store.claim({ id, node: 'n2', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 })
  const announce = (boot: number, held: number): void => {
    const meta = { ...NO_META, incarnation: held }
    ownership.evictions.incarnationAnnounced({ id: 'n2', boot, state: 'alive', meta })
  }

  announce(1, incarnation)
  announce(2, 0)
  announce(2, 0)
  await sleep(600)
  const owner = { node: 'n2', incarnation }
  t.equal(await ownership.evictions.hasDied(owner), false, 'another process does not speak for it')

  announce(1, incarnation)
  announce(1, 0)
  t.equal(await ownership.evictions.hasDied(owner), false, 'its hosts may not know yet')
  t.match(await ownership.resolve(id), { node: 'n1', epoch: 2 })
  t.same(warned, ['evicted a node that has lost the store'])

  const next = { node: 'n2', incarnation: await store.register('n2', 600_000) }
  t.equal(await ownership.evictions.hasDied(next), false, 'it has registered again')
})

t.test('the workers of a sick node are taken over also if it has registered again', async (t) => {
  const { ownership, told, store } = await ownershipOf(t)
  for (const incarnation of [await store.register('n2', 600_000), 0]) {
    const meta = { ...NO_META, incarnation }
    ownership.evictions.incarnationAnnounced({ id: 'n2', boot: 1, state: 'alive', meta })
  }
  await store.register('n2', 600_000)
  await ownership.evictions.evictResigned('n2')
  t.same(told, ['n2'])
})

t.test('a node that loses the store sends waiting requests to other nodes', async (t) => {
  const { ownership, lease, link } = await ownershipOf(t)
  const { incarnation } = lease
  const id = { class: 'counter', key: 'a' }
  link.isCut = true
  const waiting = [ownership.resolve(id), ownership.activate({ ...id, key: 'b' })]
  Object.assign(lease, { incarnation: 0, trouble: 'no answer for 5000 ms' })
  ownership.onLeaseLost()
  const ended = await Promise.allSettled(waiting)
  t.match(ended, [
    { reason: { code: 'ARIES_E_STORE' } },
    { reason: { code: 'ARIES_E_NOT_REGISTERED' } },
  ])

  link.isCut = false
  Object.assign(lease, { incarnation, trouble: undefined })
  t.match(await ownership.resolve(id), { node: 'n1', epoch: 1 }, 'it finds owners again')
})

t.test('a node that stops before the takeover begins asks its store no more', async (t) => {
  const begins = Promise.withResolvers<void>()
  const asked: string[] = []
  const takeover = new Takeover({
    staysAwake: () => false,
    world: { clock: { after: (_delayMs: number, run: () => void) => begins.promise.then(run) } },
    store: {
      ownedBy: async (node: string) => {
        asked.push(node)
        return []
      },
    },
    log: { info: () => {} },
  } as unknown as TakeoverDeps)
  const running = takeover.run('n2')
  takeover.stop()
  begins.resolve()
  await running
  t.strictSame(asked, [])
})

const MIDNIGHT_MS = 1_000

/** A scan for alarms whose timers fire at once. Returns its clock. */
function startScan(t: Test, deps: object): { waitedMs: number } {
  const clock = {
    waitedMs: 0,
    nowMs: (): number => clock.waitedMs,
    wallMs: () => 100_000,
    after: (delayMs: number, run: () => void) => {
      clock.waitedMs += delayMs
      const next = setImmediate(run)
      return { cancel: () => clearImmediate(next) }
    },
  }
  const all = { ...deps, log, world: { random: { next: () => 0.5 }, clock } }
  const scan = new AlarmScan(all as unknown as AlarmScanDeps, {
    mayScan: () => true,
    classes: () => ['gone', 'report'],
  })
  t.teardown(() => scan.stop())
  scan.start()
  return clock
}

t.test('workers that cannot be opened hide no others that are due with them', async (t) => {
  const due = Array.from({ length: 900 }, (_, i) => ({
    id: { class: i < 500 ? 'gone' : 'report', key: String(i) },
    dueMs: MIDNIGHT_MS,
  }))
  due.push({ id: { class: 'report', key: 'later' }, dueMs: MIDNIGHT_MS + 1 })
  const opened = new Set<string>()
  startScan(t, {
    open: { has: (id: WorkerId) => opened.has(formatWorkerId(id)) },
    store: {
      dueAlarms: async (afterMs: number, beforeMs: number, limit: number) =>
        due.filter(({ dueMs }) => dueMs > afterMs && dueMs <= beforeMs).slice(0, limit),
    },
    ownership: {
      resolve: async (id: WorkerId) => {
        if (id.class === 'gone') throw new Error('no route has it')
        opened.add(formatWorkerId(id))
      },
    },
  })
  await until('all others are open', () => opened.size === 401)
})

t.test('beside an old snapshot, only one scan in a minute covers old alarms', async (t) => {
  const begins: number[] = []
  const backdated = { id: { class: 'report', key: 'a' }, dueMs: MIDNIGHT_MS }
  let attempts = 0
  startScan(t, {
    open: { has: () => false },
    store: {
      oldSnapshot: {},
      dueAlarms: async (afterMs: number) =>
        begins.push(afterMs) > 1 && attempts < 2 && afterMs < MIDNIGHT_MS ? [backdated] : [],
    },
    ownership: { resolve: async () => attempts++ },
  })
  await until('a minute has passed', () => begins.length >= 64)
  const recent = Array<number>(59).fill(40_000)
  t.strictSame(begins.slice(0, 64), [0, ...recent, 0, MIDNIGHT_MS - 1, MIDNIGHT_MS - 1, 40_000])
})

t.test('opens all workers with overdue alarms without a pause', async (t) => {
  const due = Array.from({ length: 2_000 }, (_, i) => ({
    id: { class: 'report', key: String(i) },
    dueMs: MIDNIGHT_MS + i,
  }))
  const opened = new Set<string>()
  /** Until the last worker was opened. */
  let untilAllMs = Number.POSITIVE_INFINITY
  const clock = startScan(t, {
    open: { has: ({ key }: WorkerId) => opened.has(key) },
    store: {
      dueAlarms: async (afterMs: number, _: number, limit: number) =>
        due.filter(({ id, dueMs }) => dueMs > afterMs && !opened.has(id.key)).slice(0, limit),
    },
    ownership: {
      resolve: async ({ key }: WorkerId) => {
        opened.add(key)
        if (opened.size === due.length) untilAllMs = clock.waitedMs
      },
    },
  })
  await until('all are open', () => opened.size === due.length)
  t.ok(untilAllMs < 3_000, `it waited for ${untilAllMs} ms`)
})

t.test('alarms of removed and broken classes do not delay others', async (t) => {
  const due = Array.from({ length: 16_000 }, (_, i) => ({
    id: { class: i % 2 ? 'removed' : 'gone', key: String(i) },
    dueMs: MIDNIGHT_MS + i,
  }))
  due.push({ id: { class: 'report', key: 'last' }, dueMs: 50_000 })
  const tried: string[] = []
  startScan(t, {
    open: { has: () => false },
    store: {
      dueAlarms: async (afterMs: number, _: number, limit: number, classes?: string[]) =>
        due
          .filter(({ id, dueMs }) => dueMs > afterMs && classes?.includes(id.class) !== false)
          .slice(0, limit),
    },
    ownership: {
      resolve: async (id: WorkerId) => {
        tried.push(id.class)
        if (id.class !== 'report') throw new Error('its module does not load')
      },
    },
  })
  await until('the last one opens', () => tried.includes('report'))
  t.ok(tried.indexOf('report') <= 600, 'after three pages at most')
  t.notOk(tried.includes('removed'))
})
