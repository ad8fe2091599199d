/** Which store a node may use. */

import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import t from 'tap'
import type { Logger } from '../../src/base/log.ts'
import type { World } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import type { GossipDriver, KnownMember } from '../../src/gossip/types.ts'
import { enterStore } from '../../src/node/ownership/enter-store.ts'
import { findOtherStore, StoreCheck, withOtherStore } from '../../src/node/ownership/one-store.ts'
import type { Store } from '../../src/store/store.ts'
import { storeOf as plainStoreOf } from '../helpers/store.ts'

const LEASE_MS = 60_000

/** Nodes `n1`, `n2`, whose data ports begin with `ports`. */
function mapOf(cluster: string, ports = 7_200): ClusterMap {
  const nodes = [1, 2].map((i) => ({ id: `n${i}`, host: '127.0.0.1', data: ports + i }))
  return { cluster, nodes } as unknown as ClusterMap
}

/** A store in which each active node renews its lease between two reads. */
async function storeOf(test: Parameters<typeof plainStoreOf>[0]): Promise<Store> {
  const store = await plainStoreOf(test)
  const nodes = store.nodes.bind(store)
  let reads = 0
  store.nodes = async () =>
    (await nodes()).map((node) => ({ ...node, leaseUntilMs: node.leaseUntilMs + ++reads }))
  return store
}

/** Time passes as fast as it is waited for. */
function hastyWorld(): World {
  let nowMs = 0
  const after = (delayMs: number, fire: () => void) => {
    const timer = setImmediate(() => {
      nowMs += delayMs
      fire()
    })
    return { cancel: () => clearImmediate(timer) }
  }
  return { clock: { nowMs: () => nowMs, after } } as unknown as World
}

/** `n1` or `n2` comes; `heard`: incarnations of those that gossip knows. */
function enter(
  store: Store,
  map: ClusterMap,
  id: 'n1' | 'n2',
  heard: Record<string, number> = {},
  warn: (fields: object, text: string) => void = () => {},
): Promise<void> {
  const member = (node: string): KnownMember | undefined => {
    const incarnation = node === id ? 0 : heard[node]
    if (incarnation === undefined) return undefined
    return { id: node, state: 'alive', meta: { incarnation, store: 7 } } as unknown as KnownMember
  }
  const deps = {
    store,
    gossip: { selfId: id, member },
    log: { warn } as Logger,
    world: hastyWorld(),
  }
  const self = map.nodes.find((node) => node.id === id)!
  return enterStore(deps, { map, self, leaseMs: 1 })
}

t.test('nodes that start at the same time do not warn of each other', async (t) => {
  const store = await storeOf(t)
  const warnings: string[] = []
  const warn = (_: object, text: string): void => void warnings.push(text)
  // The other node registers right after the notes were read.
  const read = store.notes.bind(store)
  store.notes = async () => {
    store.notes = read
    const notes = await read()
    await enter(store, mapOf('shop'), 'n2')
    await store.register('n2', LEASE_MS)
    return notes
  }
  await enter(store, mapOf('shop'), 'n1', { n2: 1 }, warn)
  t.strictSame(warnings, [])
  await t.rejects(enter(store, mapOf('shop', 8_200), 'n1', {}, warn))
  t.match(warnings, [/^unknown nodes use the store/])
})

t.test('does not warn of a node that gossip is about to find', async (t) => {
  const store = await storeOf(t)
  await enter(store, mapOf('shop', 8_200), 'n2')
  await store.register('n2', LEASE_MS)
  const warnings: string[] = []
  let looks = 0
  const heard = {
    get n2(): number {
      return ++looks > 10 ? 1 : 0
    },
  }
  await enter(store, mapOf('shop'), 'n1', heard, (_, text) => void warnings.push(text))
  t.strictSame(warnings, [])
})

t.test('refuses another cluster of the same name', async (t) => {
  const store = await storeOf(t)
  await enter(store, mapOf('demo'), 'n1')
  await store.register('n1', LEASE_MS)
  for (const id of ['n1', 'n2'] as const) {
    await t.rejects(enter(store, mapOf('demo', 8_200), id), {
      code: 'ARIES_E_STORE_OTHER',
      message: /n1.*"demo"/,
    })
  }
  await enter(store, mapOf('demo', 8_200), 'n2', { n1: 1 })
  t.pass('nodes that have moved are heard')
  await store.leave('n1', 1)
  await enter(store, mapOf('demo', 8_200), 'n1')
})

t.test(
  'a node that returns enters at once, unless a peer runs that gossip does not hear',
  async (t) => {
    const store = await storeOf(t)
    const peer = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    await once(peer, 'listening')
    const map = mapOf('demo', (peer.address() as AddressInfo).port - 2)
    for (const id of ['n1', 'n2'] as const) await enter(store, map, id)
    for (const id of ['n1', 'n2']) await store.register(id, LEASE_MS)
    const refused = { code: 'ARIES_E_STORE_OTHER' }
    await t.rejects(enter(store, map, 'n1'), refused, 'n2 has another key')
    peer.close()
    await t.resolves(enter(store, map, 'n1'), 'n2 has crashed, or is cut off')
    await store.note('network n1', 'another container', (await store.notes()).get('network n1'))
    await t.rejects(enter(store, map, 'n1'), refused, 'a copy has the same host names')
  },
)

t.test('a lease that nobody renews counts for one lease, whatever the clock says', async (t) => {
  const store = await plainStoreOf(t)
  await enter(store, mapOf('demo'), 'n1')
  await store.register('n1', LEASE_MS)
  await store.note('network n1', 'before the reboot', (await store.notes()).get('network n1'))
  await t.rejects(enter(store, mapOf('demo', 8_200), 'n1'), { code: 'ARIES_E_STORE_OTHER' })
  await t.resolves(enter(store, mapOf('demo'), 'n1'))
})

t.test('a free lock counts only for nodes that took it, and were not seen alive', async (t) => {
  const store = await plainStoreOf(t)
  const map = mapOf('demo')
  await enter(store, map, 'n1')
  await store.register('n1', LEASE_MS)
  /** How long a node with a long lease waits. `isFree` gets the time since its start. */
  const waitMs = async (note: string, isFree: (nowMs: number) => Promise<boolean>) => {
    await store.note('network n1', note, (await store.notes()).get('network n1'))
    const world = hastyWorld()
    Object.assign(store.nodeLock!, { lapseMs: 1_000, isFree: () => isFree(world.clock.nowMs()) })
    const gossip = { selfId: 'n1', member: () => undefined }
    const log = { warn: () => {} } as unknown as Logger
    await enterStore({ store, gossip, log, world }, { map, self: map.nodes[0]!, leaseMs: 10_000 })
    return world.clock.nowMs()
  }
  const locked = 'another container with lock'
  t.equal(await waitMs(locked, async () => true), 1_000)
  t.equal(await waitMs(locked, async (nowMs) => nowMs !== 900), 2_000, 'a node has reconnected')
  t.ok((await waitMs('another container', async () => true)) > 10_000, 'a note without the lock')
  t.ok((await waitMs(locked, async (nowMs) => nowMs > 6_000)) > 10_000, 'the original restarts')
  const renews = async (nowMs: number) => nowMs > 0 || store.renew('n1', 1, 2 * LEASE_MS)
  t.ok((await waitMs(locked, renews)) > 10_000, 'a node without its lock has renewed its lease')
})

const inNewNetwork = (...command: string[]) =>
  spawnSync('unshare', ['-rnm', 'sh', '-c', 'mount -t sysfs sys /sys && "$@"', 'sh', ...command])
const skip = inNewNetwork('true').status !== 0 && 'it needs network namespaces'

t.test('a new container never has the network of one that has ended', { skip }, async (t) => {
  const module = import.meta.resolve('../../src/node/ownership/enter-store.ts')
  const code = `import('${module}').then(({ ownNetwork }) => console.log(ownNetwork()))`
  const names = Array.from({ length: 8 }, () =>
    String(inNewNetwork(process.execPath, '-e', code).stdout),
  )
  t.equal(new Set(names).size, names.length)
})

t.test('a node that was refused does not enter between two leases of the others', async (t) => {
  const store = await storeOf(t)
  await enter(store, mapOf('demo'), 'n2')
  await store.register('n2', LEASE_MS)
  const world = hastyWorld()
  const nodes = store.nodes.bind(store)
  store.nodes = async () => (world.clock.nowMs() < 1_000 ? [] : nodes())
  const gossip = { selfId: 'n1', member: () => undefined }
  const map = mapOf('demo')
  const terms = { map, self: map.nodes[0]!, leaseMs: 1, wasRefused: true }
  const log = { warn: () => {} } as unknown as Logger
  await t.rejects(enterStore({ store, gossip, log, world }, terms), { code: 'ARIES_E_STORE_OTHER' })
})

t.test('takes a store without a name only if all its nodes are known', async (t) => {
  const store = await storeOf(t)
  for (const id of ['n1', 'n2', 'n3']) await store.register(id, LEASE_MS)
  const map = mapOf('shop')
  const refused = { code: 'ARIES_E_STORE_OTHER', message: /n1, n3\b/ }
  await t.rejects(enter(store, map, 'n1', { n2: 1 }), refused)
  await t.rejects(enter(store, map, 'n1', { n2: 1, n3: 8 }), refused, 'it is another n3')
  t.equal((await store.notes()).get('cluster'), undefined)
  await store.register('n1', 1)
  await enter(store, map, 'n1', { n2: 1, n3: 1 })
  t.equal((await store.notes()).get('cluster'), 'shop', 'who is gone is waited for')
})

/** Nodes `n1`, `n2` … in the order of their start: the store of each, undefined: it is not there. */
function members(...stores: readonly (number | undefined)[]): KnownMember[] {
  return stores.map((store, i) => {
    const state = store === undefined ? 'unreachable' : 'alive'
    return { id: `n${i + 1}`, role: 'node', state, boot: i, meta: { incarnation: 1, store } }
  }) as unknown as KnownMember[]
}

/** Those that have to go. */
function strays(nodes: readonly KnownMember[]): string[] {
  return nodes
    .filter(({ id, state }) => state === 'alive' && withOtherStore(nodes, id).length > 0)
    .map(({ id }) => id)
}

t.test('chooses one of two stores', async (t) => {
  t.same(strays(members(7, 7, 7)), [])
  t.same(strays(members(7, 8)), ['n2'], 'that of who was there first')
  t.same(strays(members(8, 7, 7)), ['n1'], 'that of most')
  t.same(strays(members(8, 7, undefined, undefined)), ['n2'], 'most of the map, not of those seen')
  t.same(strays(members(7, 8, 9)), ['n2', 'n3'])
  const [first, ...others] = members(7, 8)
  const idle = { ...first!, meta: { ...first!.meta, incarnation: 0 } }
  t.same(withOtherStore([idle, ...others], 'n2'), [], 'who owns nothing turns nobody away')
  t.same(withOtherStore([idle, ...others], 'n1'), ['n2'], 'and gives way to a node that serves')
})

/** The check of the last node, whose store is 8. */
function checkOf(nodes: () => KnownMember[], world = hastyWorld(), isEmpty = true): StoreCheck {
  const gossip = { selfId: `n${nodes().length}`, members: nodes }
  const registered = async () => (isEmpty ? [] : [{ id: 'n1' }])
  const store = { id: 8, description: 'postgres://db/other', nodes: registered } as Store
  return new StoreCheck({ gossip, store, world })
}

/** Nodes that run without a lease, in the order of their start. Undefined: the node has not reached its store. */
function withoutLeases(...stores: readonly (number | undefined)[]): () => KnownMember[] {
  return () =>
    members(...stores).map((node) => ({
      ...node,
      state: 'alive',
      meta: { ...node.meta, incarnation: 0 },
    }))
}

t.test('a node that starts waits until it has heard which store the others use', async (t) => {
  const world = hastyWorld()
  const nodes = (): KnownMember[] => members(world.clock.nowMs() < 500 ? undefined : 7, 8)
  await t.rejects(checkOf(nodes, world).confirm(), { code: 'ARIES_E_STORE_OTHER', message: /n1$/ })
})

t.test('a node does not wait for a silent peer if another one confirms its store', async (t) => {
  const world = hastyWorld()
  await checkOf(() => members(undefined, 8, 8), world).confirm()
  t.equal(world.clock.nowMs(), 0)
})

t.test('a node does not start with another store than most, whose store is away', async (t) => {
  await t.rejects(checkOf(withoutLeases(7, 7, 8)).confirm(), { message: /n1, n2$/ })
})

t.test('a node does not begin an empty store that earlier nodes would overrule', async (t) => {
  const refused = { code: 'ARIES_E_STORE_OTHER', message: /is empty, and n1/ }
  await t.rejects(checkOf(withoutLeases(7, 8)).confirm(), refused)
  await t.rejects(checkOf(withoutLeases(undefined, undefined, 8)).confirm(), refused)
  await t.resolves(checkOf(withoutLeases(7, 8), hastyWorld(), false).confirm(), 'a used store')
  await t.resolves(checkOf(withoutLeases(7, 8, 8)).confirm(), 'the store of most')
  await t.resolves(checkOf(withoutLeases(undefined, 8)).confirm(), 'one node cannot connect')
})

t.test('a node that started alone stops using its store when it hears of the others', async (t) => {
  let nodes = members(undefined, undefined, 8)
  const check = checkOf(() => nodes)
  await check.confirm()
  t.equal(check.note, undefined)
  nodes = members(7, 7, 8)
  t.match(check.note, 'not the store of n1, n2')
  await t.rejects(check.confirm(), { code: 'ARIES_E_STORE_OTHER' })
})

/** Node `n3` beside `n1` and `n2`, which use the store 7. Its own moves to the store 8. */
function movedStore(lookAgain: () => Promise<void>): {
  found: Promise<Error>
  setOthers: (store: number) => void
  waitedMs: () => number
} {
  let nowMs = 60_000
  let own = 7
  let nodes = members(7, 7, 7)
  const listeners: (() => void)[] = []
  let moved = (): void => undefined
  const setOthers = (store: number): void => {
    nodes = members(store, store, own)
    for (const changed of listeners) changed()
  }
  const gossip = {
    selfId: 'n3',
    members: () => nodes,
    onChange: (listener: () => void) => listeners.push(listener),
    setMeta: ({ store }: { store: number }) => {
      own = store
      setOthers(nodes[0]?.meta.store ?? 0)
    },
  } as unknown as GossipDriver
  const store = {
    description: 'postgres://db/aries',
    get id() {
      return own
    },
    onMoved: (listener: () => void) => {
      moved = listener
    },
    checkMoved: lookAgain,
  } as unknown as Store
  const after = (delayMs: number, fire: () => void): unknown => {
    nowMs += delayMs
    return setImmediate(fire)
  }
  const world = { clock: { nowMs: () => nowMs, after } } as unknown as World
  const found = findOtherStore({ gossip, store, world }, { leaseMs: 5_000 })
  nowMs += 60_000
  const fromMs = nowMs
  own = 8
  moved()
  return { found, setOthers, waitedMs: () => nowMs - fromMs }
}

t.test('a node stays if the others follow its store', async (t) => {
  let looks = 0
  const { found, setOthers } = movedStore(async () => void looks++)
  setOthers(8)
  const first = await Promise.race([found, new Promise((resolve) => setTimeout(resolve, 50))])
  t.equal(first, undefined)
  t.ok(looks > 0, 'it has looked where its own store is')
})

t.test('ends when the others use another store for longer than a lease', async (t) => {
  const { found, waitedMs } = movedStore(async () => undefined)
  t.match(await found, { code: 'ARIES_E_STORE_OTHER', message: /n1, n2/ })
  t.ok(waitedMs() > 5_000)
})
