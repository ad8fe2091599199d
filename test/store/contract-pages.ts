import type { Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import type { Store, WorkerPage } from '../../src/store/store.ts'
import { claimOf, newNode, turn, unique } from './helpers.ts'

export async function pageRules(t: Test, store: Store): Promise<void> {
  const node = await newNode(store)
  // Other tests of the run share the store, so these classes have names of their own.
  const order = unique('order')
  const orders = `${order}s`
  const made = async (name: string, keys: readonly string[]): Promise<void> => {
    await Promise.all(keys.map((key) => store.claim(claimOf({ class: name, key }, 0, node, 1))))
  }
  // In UTF-16, the last two are the other way round.
  const keys = ['a', 'a b', 'a/', 'a/1', 'a/2', 'a/é', 'a/\uFFFF', 'a/\u{10FFFF}', 'b', '\u{1F511}']
  await made(order, keys.toReversed())
  await made(orders, ['a/1', 'a/3'])

  const listed = async (page: Omit<WorkerPage, 'limit'>, limit = 3): Promise<WorkerId[]> => {
    const seen: WorkerId[] = []
    for (;;) {
      const found = await store.workers({ after: seen.at(-1), ...page, limit })
      seen.push(...found.map(({ id }) => id))
      if (found.length < limit || page.after) return seen
    }
  }
  const of = (name: string, some: readonly string[]): WorkerId[] =>
    some.map((key) => ({ class: name, key }))

  await t.test('lists the workers of a class in pages, in order of their keys', async (t) => {
    t.same(await listed({ class: order }), of(order, keys))
    t.same(await listed({ class: order }, 5), of(order, keys), 'a full last page')
    t.same(await listed({ class: unique('none') }), [])
  })

  await t.test('a prefix selects the keys that begin with it', async (t) => {
    const below = keys.filter((key) => key.startsWith('a/'))
    t.same(await listed({ class: order, prefix: 'a/' }), of(order, below))
    t.same(await listed({ class: order, prefix: 'a/\u{10FFFF}' }), of(order, ['a/\u{10FFFF}']))
    t.same(await listed({ class: order, prefix: 'A' }), [])
  })

  await t.test('without a class, all classes are listed', async (t) => {
    const last = { class: order, key: '\u{1F511}' }
    const [next] = await store.workers({ after: last, limit: 1 })
    t.same(next?.id, { class: orders, key: 'a/1' })
  })

  await t.test('a page is for workers that exist or did', async (t) => {
    const gone = { class: order, key: 'a/1a' }
    t.same((await listed({ class: order, after: gone }, 1))[0], { class: order, key: 'a/2' })
    const code = 'ARIES_E_BAD_REQUEST'
    const [first] = of(order, ['a'])
    await t.rejects(store.workers({ class: orders, after: first, limit: 1 }), { code })
    await t.rejects(store.workers({ class: order, prefix: 'b', after: first, limit: 1 }), { code })
    await t.rejects(store.workers({ prefix: 'a', limit: 1 }), { code })
    await t.rejects(store.workers({ class: order, prefix: '\0', limit: 1 }), { code })
  })

  await t.test('details are the size of the state, and its time if the store has it', async (t) => {
    const [id] = of(order, ['b']) as [WorkerId]
    await store.commit(node, 1, [turn(id, 1, 1, { name: 'value', other: '' })])
    const page = { class: order, prefix: 'b', limit: 1 }
    const [plain] = await store.workers(page)
    t.match(plain, { id, node, epoch: 1, seq: 1, ownerActive: true })
    t.notOk(plain?.details)
    const [full] = await store.workers({ ...page, details: true })
    t.equal(full?.details?.stateBytes, 'name'.length + 'value'.length + 'other'.length)
    const [empty] = await store.workers({ class: order, limit: 1, details: true })
    t.equal(empty?.details?.stateBytes, 0)
    const { changedMs } = full!.details!
    if (changedMs !== undefined) t.ok(Math.abs(Date.now() - changedMs) < 60_000)
  })
}
