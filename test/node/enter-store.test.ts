import { join } from 'node:path'
import t, { type Test } from 'tap'
import { createLogger, type Logger } from '../../src/base/log.ts'
import type { World } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import type { Member } from '../../src/gossip/types.ts'
import { enterStore } from '../../src/node/ownership/enter-store.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import type { Store } from '../../src/store/store.ts'

const LEASE_MS = 60_000
const log = createLogger({ role: 'node', id: 'test' }, 'silent')

async function storeOf(t: Test): Promise<Store> {
  const store = await openStore({ log }, `sqlite:${join(t.testdir(), 'aries.db')}`)
  t.teardown(() => store.close())
  return store
}

/** Nodes `n1`, `n2`, whose data ports begin with `ports`. */
function mapOf(cluster: string, ports = 7_200): ClusterMap {
  const nodes = [1, 2].map((i) => ({ id: `n${i}`, host: '127.0.0.1', data: ports + i }))
  return { cluster, nodes } as unknown as ClusterMap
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
  const member = (node: string): Member | undefined => {
    const incarnation = node === id ? 0 : heard[node]
    if (incarnation === undefined) return undefined
    return { id: node, state: 'alive', meta: { incarnation, store: 7 } } as unknown as Member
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

t.test('a new store belongs to the first cluster that uses it', async (t) => {
  const store = await storeOf(t)
  await enter(store, mapOf('shop'), 'n1')
  await store.register('n1', LEASE_MS)
  await t.rejects(enter(store, mapOf('staging'), 'n1'), {
    code: 'ARIES_E_STORE_OTHER',
    message: /belongs to the cluster "shop", and this cluster is "staging".*aries adopt-store/,
  })
  await enter(store, mapOf('shop'), 'n2')
  await enter(store, mapOf('shop'), 'n1')
  t.pass('who comes back is known by its place, before its lease is over')
})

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
  await enter(store, mapOf('shop'), 'n1', {}, warn)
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
