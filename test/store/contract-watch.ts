import type { Test } from 'tap'
import type { Store } from '../../src/store/store.ts'
import { until } from '../helpers/until.ts'
import { LEASE_MS, newNode } from './helpers.ts'

export async function watchRules(t: Test, store: Store, other: Store): Promise<void> {
  await t.test('a watcher is told of the eviction of its node only', async (t) => {
    const [node, neighbour] = [await newNode(store), await newNode(store)]
    const onMessage: string[] = []
    const stop = store.watch(node, () => onMessage.push(node))
    const stopOther = store.watch(neighbour, () => onMessage.push(neighbour))
    await store.renew(node, 1, LEASE_MS)
    await other.evict(node, 1)
    await until('the eviction is heard of', () => onMessage.includes(node))
    t.notOk(onMessage.includes(neighbour))

    stop()
    const before = onMessage.length
    await store.register(node, LEASE_MS)
    await other.evict(node, 2)
    await other.evict(neighbour, 1)
    await until('the later eviction is heard of', () => onMessage.includes(neighbour))
    t.equal(
      onMessage.slice(before).filter((id) => id === node).length,
      0,
      'not after it was stopped',
    )
    stopOther()
  })

  await t.test('a watcher is told of an eviction just before it began', async (t) => {
    const node = await newNode(store)
    await other.evict(node, 1)
    const onMessage = new Promise<void>((resolve) => {
      const stop = store.watch(node, resolve)
      t.teardown(stop)
    })
    await t.resolves(onMessage)
  })
}
