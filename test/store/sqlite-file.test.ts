/** What reaches the file of SQLite, and when. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { Batcher } from '../../src/store/batcher.ts'
import { inTransaction, openDatabase } from '../../src/store/drivers/sqlite/database.ts'
import { WriteWatch } from '../../src/store/drivers/sqlite/eviction-watch.ts'
import type { CommitRecord } from '../../src/store/store.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { LEASE_MS, turn } from './helpers.ts'

/** A store with workers, of which every second is deleted after some turns. `secrets`: theirs, in the files. */
async function afterDeletions(t: Test, workers: number, repeatsMax: number) {
  const dir = t.testdir()
  const store = await storeOf(t, `sqlite:${join(dir, 'aries.db')}`)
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
  await until('nothing is left', () => secrets().length === 0)
})

t.test('no piece of a deleted worker is left when the last node has stopped', async (t) => {
  const { store, secrets, kept } = await afterDeletions(t, 1_000, 70)
  await store.leave('n1', 1)
  await store.close()
  t.same(secrets(), [])
  const again = await storeOf(t, store.description)
  t.equal((await again.load(kept))?.sections.length, 3)
})

t.test('only some transactions wait for the disk', async (t) => {
  const db = openDatabase(join(t.testdir(), 'aries.db'), 'rwc')
  t.teardown(() => db.close())
  /** 1: NORMAL, 2: FULL; https://www.sqlite.org/pragma.html#pragma_synchronous. */
  const level = (): unknown => db.prepare('PRAGMA synchronous').get()?.['synchronous']
  t.equal(inTransaction(db, level), 2)
  t.equal(inTransaction(db, level, false), 1)
  t.equal(inTransaction(db, level), 2)
  const fails = (): void => {
    throw new Error('as asked')
  }
  t.throws(() => inTransaction(db, fails, false), /as asked/)
  t.equal(inTransaction(db, level), 2)
})

t.test('every write of another process is noticed, and silence too', async (t) => {
  const path = join(t.testdir({}), 'aries.db')
  const db = openDatabase(path, 'rwc')
  t.teardown(() => db.close())
  const watch = new WriteWatch(path)
  db.exec('CREATE TABLE noted (n)')
  t.ok(watch.mayHaveWrites())
  await until('nobody writes', () => !watch.mayHaveWrites())
  for (let n = 0; n < 20; n++) {
    // Asked between the writes, too, which may follow each other within one tick of the file system.
    watch.mayHaveWrites()
    db.exec(`INSERT INTO noted VALUES (${n})`)
    t.ok(watch.mayHaveWrites(), `write ${n}`)
    await sleep(n * 5)
  }
  await until('nobody writes', () => !watch.mayHaveWrites())
})

interface Run {
  readonly jobs: readonly number[]
  resolve(results: readonly string[]): void
  reject(error: Error): void
}

/** A group whose runs the test ends itself. */
function manual(jobsMax: number): { group: Batcher<number, string>; runs: Run[] } {
  const runs: Run[] = []
  const run = (jobs: readonly number[]): Promise<readonly string[]> =>
    new Promise((resolve, reject) => runs.push({ jobs, resolve, reject }))
  return { group: new Batcher(run, jobsMax), runs }
}

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))
const done = (run: Run | undefined): void => run?.resolve(run.jobs.map((job) => `did ${job}`))

t.test('a run that fails fails its own jobs only', async (t) => {
  const { group, runs } = manual(100)
  const failing = Promise.allSettled([group.add(1), group.add(2)])
  await tick()
  const next = group.add(3)
  runs[0]?.reject(new Error('disk full'))
  t.match(await failing, [
    { status: 'rejected', reason: { message: 'disk full' } },
    { status: 'rejected', reason: { message: 'disk full' } },
  ])
  done(runs[1])
  t.equal(await next, 'did 3')
})

t.test('a close waits for accepted jobs and refuses new ones', async (t) => {
  const { group, runs } = manual(100)
  const taken = group.add(1)
  let closed = false
  const closing = group.close().then(() => {
    closed = true
  })
  await t.rejects(group.add(2), { code: 'ARIES_E_STORE' })
  await tick()
  t.notOk(closed)
  done(runs[0])
  await closing
  t.equal(await taken, 'did 1')
  await manual(1).group.close()
})
