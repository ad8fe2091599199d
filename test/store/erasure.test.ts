/** What was deleted cannot be read in the files of an SQLite store. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import type { CommitRecord } from '../../src/store/store.ts'
import { until } from '../helpers/until.ts'
import { LEASE_MS, turn } from './helpers.ts'

const log = createLogger({ role: 'node', id: 'test' }, 'silent')

/** A store with workers, of which every second is deleted after some turns. `secrets`: theirs, in the files. */
async function afterDeletions(t: Test, workers: number, repeatsMax: number) {
  const dir = t.testdir()
  const store = await openStore({ log }, `sqlite:${join(dir, 'aries.db')}`)
  t.teardown(() => store.close())
  const incarnation = await store.register('n1', LEASE_MS)
  const ids = Array.from({ length: workers }, (_, i) => ({
    class: 'patient',
    key: `${i % 2 === 0 ? 'secret' : 'public'}-${i}.`,
  }))
  const by = { node: 'n1', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 } as const
  await Promise.all(ids.map((id) => store.claim({ id, ...by })))
  const commit = async (records: CommitRecord[]): Promise<void> => {
    t.notOk((await store.commit('n1', incarnation, records)).includes('fenced'))
  }
  for (let seq = 1; seq <= 5; seq++) {
    const repeats = (i: number): number => 1 + (((i + 1) * seq * 7_919) % repeatsMax)
    await commit(
      ids.map((id, i) => turn(id, 1, seq, { [`entry${seq % 3}`]: id.key.repeat(repeats(i)) })),
    )
  }
  const deleted = ids.filter(({ key }) => key.startsWith('secret'))
  await commit(deleted.map((id) => ({ id, epoch: 1, seq: 6, set: [], remove: [], ends: true })))
  const secrets = (): string[] => {
    const texts = readdirSync(dir).map((name) => readFileSync(join(dir, name), 'latin1'))
    return [...new Set(texts.join().match(/secret-\d+/g))]
  }
  return { store, secrets, kept: ids[1]! }
}

t.test('a deleted worker leaves the file and the log while the node runs', async (t) => {
  const { secrets } = await afterDeletions(t, 2, 5_000)
  await until('nothing is left', () => secrets().length === 0, 15_000)
})

t.test('no piece of a deleted worker is left when the last node has stopped', async (t) => {
  const { store, secrets, kept } = await afterDeletions(t, 1_000, 70)
  await store.leave('n1', 1)
  await store.close()
  t.same(secrets(), [])
  const again = await openStore({ log }, store.description)
  t.teardown(() => again.close())
  t.equal((await again.load(kept))?.sections.length, 3)
})
