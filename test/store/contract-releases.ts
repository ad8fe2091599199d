import type { Test } from 'tap'
import type { Store } from '../../src/store/store.ts'
import { claimOf, newNode, ownedWorker, stateOf, turn } from './helpers.ts'

/** The rules of released workers, for a store without others that are due. */
export async function releaseRules(t: Test, store: Store): Promise<void> {
  t.teardown(() => store.close())
  const owned = async () => (await store.owner((await ownedWorker(store)).id))!

  await t.test('a released worker keeps its state, and any node may claim it', async (t) => {
    const record = await owned()
    const { id, node, epoch } = record
    await store.commit(node, 1, [turn(id, epoch, 1, { a: '1' })])
    const state = await stateOf(store, id)
    await store.release([record])
    await store.release([record])
    t.has(await store.owner(id), { node: '', ownerActive: false, epoch: epoch + 1, seq: 1 })
    t.same(await store.ownedBy(node, 10), [])
    t.same(await store.commit(node, 1, [turn(id, epoch, 2, { a: 'late' })]), ['fenced'])
    t.match(await store.claim(claimOf(id, epoch, node, 1)), { reason: 'conflict' })
    const other = await newNode(store)
    t.match(await store.claim(claimOf(id, epoch + 1, other, 1)), { ok: true, seq: 1 })
    t.same(await stateOf(store, id), state)
  })

  await t.test('a late release leaves a worker that was claimed again', async (t) => {
    const record = await owned()
    const { id, node, epoch } = record
    await store.claim(claimOf(id, epoch, node, 1))
    await store.release([record, { ...record, id: { ...id, key: 'unknown' } }])
    t.has(await store.owner(id), { node, ownerActive: true, epoch: epoch + 1 })
  })

  await t.test('released workers are found by their time until they are claimed', async (t) => {
    const [late, early, never] = [await owned(), await owned(), await owned()]
    await store.release([{ ...late, wakeMs: 10_000 }, { ...early, wakeMs: 900 }, never])
    const classes = [late, early, never].map(({ id }) => id.class)
    const due = [
      { id: early.id, dueMs: 900 },
      { id: late.id, dueMs: 10_000 },
    ]
    t.same(await store.dueReleases(0, Number.MAX_SAFE_INTEGER, 10, classes), due)
    t.same(await store.dueReleases(0, 9_999, 10, classes), [due[0]])
    t.same(await store.dueReleases(900, 10_000, 10, classes), [due[1]])
    t.same(await store.dueReleases(0, 10_000, 10, ['other']), [])
    t.equal((await store.owner(early.id))?.node, '')
    await store.claim(claimOf(early.id, early.epoch + 1, early.node, 1))
    t.same(await store.dueReleases(0, 10_000, 10, classes), [due[1]])
  })
}
