import type { Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import type { Store } from '../../src/store/store.ts'
import {
  claimOf,
  LEASE_MS,
  newNode,
  ownedWorker,
  stateOf,
  turn,
  unique,
  worker,
} from './helpers.ts'

export async function readRules(
  t: Test,
  store: Store,
  fixture: { open(): Promise<Store> },
): Promise<void> {
  await t.test('returns undefined for unknown workers and nodes', async (t) => {
    t.equal(await store.owner(worker()), undefined)
    t.equal(await store.load(worker()), undefined)
    t.same(await store.ownedBy(unique('node'), 10), [])
  })

  await t.test('concurrent reads of owners each get their own result', async (t) => {
    const node = await newNode(store)
    const ids = Array.from({ length: 30 }, (_, i) => ({ class: 'counter', key: `${node}/${i}` }))
    const made = ids.filter((_, i) => i % 3 !== 0)
    await Promise.all(made.map((id) => store.claim(claimOf(id, 0, node, 1))))
    const owners = await Promise.all([...ids, ...ids].map((id) => store.owner(id)))
    const expected = ids.map((id, i) => (i % 3 === 0 ? undefined : id.key))
    t.same(
      owners.map((owner) => owner?.id.key),
      [...expected, ...expected],
    )
  })

  await t.test('lists the workers of a node in pages, in order of class and key', async (t) => {
    const node = await newNode(store)
    const keys = ['b', 'a', 'B', 'é', '🔑', 'aa', '￿', 'a b']
    const ids = ['room', 'counter'].flatMap((name) =>
      keys.map((key) => ({ class: name, key: `${node}/${key}` })),
    )
    await Promise.all(ids.map((id) => store.claim(claimOf(id, 0, node, 1))))
    await store.register(node, LEASE_MS)
    const newest = { class: 'zebra', key: node }
    await store.claim(claimOf(newest, 0, node, 2))
    const text = (id: WorkerId): Buffer => Buffer.from(`${id.class} ${id.key}`)
    const expected = [...ids, newest].sort((a, b) => Buffer.compare(text(a), text(b)))

    const seen: WorkerId[] = []
    for (let after: WorkerId | undefined; ; after = seen.at(-1)) {
      const page = await store.ownedBy(node, 5, after)
      t.ok(page.length <= 5)
      for (const { id, incarnation, ownerActive } of page) {
        seen.push(id)
        t.equal(ownerActive, incarnation === 2, 'only the newest incarnation is active')
      }
      if (page.length < 5) break
    }
    t.same(seen, expected)
  })

  await t.test('a large state loads whole, beside small commits', async (t) => {
    const { node, id } = await ownedWorker(store)
    const small = worker()
    await store.claim(claimOf(small, 0, node, 1))
    const big: Record<string, Uint8Array> = {}
    for (let i = 0; i < 40; i++) big[`big${i}`] = new Uint8Array(1_048_576).fill(i)
    for (let i = 0; i < 5_000; i++) big[`small${i}`] = Buffer.from(String(i))
    t.same(await store.commit(node, 1, [turn(id, 1, 1, big)]), ['ok'])
    const [loaded, result] = await Promise.all([
      store.load(id),
      store.commit(node, 1, [turn(small, 1, 1, { v: '1' })]),
    ])
    t.same(result, ['ok'])
    t.match(loaded, { epoch: 1, seq: 1 })
    t.equal(loaded?.sections.length, 5_040)
    const wrong = loaded?.sections.filter(({ name, value }) => !same(value, big[name]))
    t.same(wrong, [])
    const sink = new Map<string, Uint8Array>()
    const inPieces = await store.load(id, async () => sink)
    t.same(inPieces, { ...loaded, sections: [] })
    t.same([...sink.keys()], Object.keys(big).toSorted())
    t.ok([...sink].every(([name, value]) => same(value, big[name])))
    const isSmall = async (): Promise<never> => t.fail('it is small') as never
    t.equal((await store.load(small, isSmall))?.sections.length, 1)
  })

  await t.test('concurrent reads of states each get their own result, of any size', async (t) => {
    const node = await newNode(store)
    const sizes = [0, 10, 65_535, 65_536, 65_537, 300_000]
    const ids = Array.from({ length: 240 }, (_, i) => ({ class: 'counter', key: `${node}/${i}` }))
    const made = ids.slice(0, 200)
    await Promise.all(made.map((id) => store.claim(claimOf(id, 0, node, 1))))
    const sizeOf = (i: number): number => sizes[i % sizes.length]!
    const turns = made.flatMap((id, i) => {
      const [a, b] = [sizeOf(i) >> 1, sizeOf(i) - (sizeOf(i) >> 1)]
      const set = { a: new Uint8Array(a).fill(i), b: new Uint8Array(b).fill(i) }
      return sizeOf(i) === 0 ? [] : [turn(id, 1, 1, set)]
    })
    await store.commit(node, 1, turns)
    const loaded = await Promise.all([...ids, ids[1]!, ids[5]!].map((id) => store.load(id)))
    const seen = loaded.map((state) =>
      state?.sections.map(({ name, value }) => [name, value.length, value[0]]),
    )
    const expected = [...ids.keys(), 1, 5].map((i) => {
      if (i >= made.length) return undefined
      if (sizeOf(i) === 0) return []
      const [a, b] = [sizeOf(i) >> 1, sizeOf(i) - (sizeOf(i) >> 1)]
      return [
        ['a', a, i],
        ['b', b, i],
      ]
    })
    t.same(seen, expected)
  })

  await t.test('a load never mixes two turns', async (t) => {
    const { node, id } = await ownedWorker(store)
    let done = false
    const commits = (async () => {
      for (let seq = 1; seq <= 12; seq++) {
        const set: Record<string, Uint8Array> = {}
        for (let i = 0; i < 10; i++) set[`s${i}`] = new Uint8Array(1_048_576).fill(seq)
        await store.commit(node, 1, [turn(id, 1, seq, set)])
      }
      done = true
    })()
    while (!done) {
      const loaded = await store.load(id)
      const turns = new Set(loaded?.sections.map(({ value }) => value[1_000]))
      t.same([...turns], loaded?.seq === 0 ? [] : [loaded?.seq])
    }
    await commits
  })

  await t.test('everything survives a close and a new open', async (t) => {
    const first = await fixture.open()
    const { node, id } = await ownedWorker(first)
    await first.commit(node, 1, [turn(id, 1, 1, { v: 'kept' })])
    await first.close()
    const second = await fixture.open()
    t.teardown(() => second.close())
    t.match(await second.owner(id), { node, epoch: 1, seq: 1, ownerActive: true })
    t.same(await stateOf(second, id), { v: 'kept' })
  })

  await t.test('a close finishes started calls and refuses new ones', async (t) => {
    const closing = await fixture.open()
    const { node, id } = await ownedWorker(closing)
    const begun = closing.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
    await Promise.all([closing.close(), closing.close()])
    await closing.close()
    t.same(await begun, ['ok'])
    await t.rejects(closing.commit(node, 1, [turn(id, 1, 2)]), { code: 'ARIES_E_STORE' })
    await t.rejects(closing.owner(id), { code: 'ARIES_E_STORE' })
  })
}

function same(a: Uint8Array, b: Uint8Array | undefined): boolean {
  return b !== undefined && Buffer.compare(a, b) === 0
}
