import type { Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { ALARM_SECTION, encodeAlarm } from '../../src/store/sections.ts'
import type { CommitRecord, Store } from '../../src/store/store.ts'
import { claimOf, newNode, ownedWorker, stateOf, turn, worker } from './helpers.ts'

function end(id: WorkerId, epoch: number, seq: number): CommitRecord {
  return { ...turn(id, epoch, seq), ends: true }
}

/**
 * The rules of deleted workers, with one store opened twice. A part of the contract, but with a store of its own or at
 * the end, because workers that are created after a deletion start at higher epochs.
 */
export async function deletionRules(t: Test, store: Store, other: Store): Promise<void> {
  t.teardown(() => Promise.all([store.close(), other.close()]))
  const owned = async (): Promise<{ node: string; id: WorkerId; epoch: number }> => {
    const { node, id } = await ownedWorker(store)
    return { node, id, epoch: (await store.owner(id))!.epoch }
  }

  await t.test('a deletion removes everything of a worker, and nothing of others', async (t) => {
    const { node, id, epoch } = await owned()
    const second = worker()
    const claim = await store.claim(claimOf(second, 0, node, 1))
    const secondEpoch = claim.ok ? claim.epoch : 0
    const alarm = encodeAlarm({ dueMs: 5, atMs: 5, attempts: 0 })
    t.same(
      await store.commit(node, 1, [
        turn(id, epoch, 1, { a: '1', [ALARM_SECTION]: alarm }),
        turn(second, secondEpoch, 1, { b: '2' }),
      ]),
      ['ok', 'ok'],
    )
    t.same(
      await store.commit(node, 1, [
        turn(id, epoch, 2, { a: '2' }),
        turn(second, secondEpoch, 2, { b: '3' }),
        end(id, epoch, 3),
        turn(id, epoch, 4, { a: 'late' }),
      ]),
      ['ok', 'ok', 'ok', 'fenced'],
    )
    t.equal(await other.owner(id), undefined)
    t.equal(await other.load(id), undefined)
    t.notOk((await other.dueAlarms(4, 5, 1_000)).some((due) => due.id.key === id.key))
    t.same(await stateOf(other, second), { b: '3' })
    t.notOk((await other.ownedBy(node, 10)).some((record) => record.id.key === id.key))
  })

  await t.test('only its owner can delete it, after the last turn', async (t) => {
    const { node, id, epoch } = await owned()
    const { node: stranger } = await ownedWorker(store)
    await store.commit(node, 1, [turn(id, epoch, 1, { a: '1' })])
    t.same(await store.commit(stranger, 1, [end(id, epoch, 2)]), ['fenced'])
    t.same(await store.commit(node, 1, [end(id, epoch + 1, 2)]), ['fenced'])
    t.same(await store.commit(node, 1, [end(id, epoch, 3)]), ['fenced'])
    t.same(await store.commit(node, 1, [turn(id, epoch, 3), end(id, epoch, 2)]), [
      'fenced',
      'fenced',
    ])
    t.same(await stateOf(store, id), { a: '1' })
    await store.evict(node, 1)
    t.same(await store.commit(node, 1, [end(id, epoch, 2)]), ['fenced'])
    t.same(await stateOf(store, id), { a: '1' })
  })

  await t.test('a worker that is created again has a higher epoch', async (t) => {
    const { node, id, epoch } = await owned()
    let last = epoch
    for (let i = 0; i < 3; i++) {
      const claim = await store.claim(claimOf(id, last, node, 1, 'handover'))
      t.ok(claim.ok)
      last++
    }
    t.same(await store.commit(node, 1, [end(id, last, 1)]), ['ok'])
    const again = await other.claim(claimOf(id, 0, node, 1))
    t.ok(again.ok && again.epoch > last && again.seq === 0, JSON.stringify(again))
    t.same(await store.commit(node, 1, [turn(id, epoch, 1, { a: 'late' })]), ['fenced'])
    t.same(await store.commit(node, 1, [turn(id, last, 1, { a: 'late' })]), ['fenced'])
    t.same(await stateOf(store, id), {})
    t.match(await store.claim(claimOf(id, last, node, 1)), { ok: false, reason: 'conflict' })
  })

  await t.test('the epoch of a name never decreases', async (t) => {
    const ids = Array.from({ length: 8 }, () => worker())
    const epochs = new Map<string, number>(ids.map(({ key }) => [key, 0]))
    const backwards: string[] = []
    let lives = 0
    const live = async (by: Store): Promise<void> => {
      const node = await newNode(by)
      for (let i = 0; i < 40; i++) {
        const id = ids[i % ids.length]!
        const claim = await by.claim(claimOf(id, 0, node, 1))
        if (!claim.ok) continue
        // Nobody else can own it until this one has deleted it.
        if (claim.epoch <= epochs.get(id.key)!) backwards.push(`${id.key} ${claim.epoch}`)
        epochs.set(id.key, claim.epoch)
        const moved = await by.claim(claimOf(id, claim.epoch, node, 1))
        const { epoch } = moved.ok ? moved : claim
        epochs.set(id.key, epoch)
        lives++
        t.same(await by.commit(node, 1, [turn(id, epoch, 1, { i: `${i}` }), end(id, epoch, 2)]), [
          'ok',
          'ok',
        ])
      }
    }
    await Promise.all([store, other, store, other].map(live))
    t.same(backwards, [])
    t.ok(lives > 40, `${lives} lives`)
  })
}
