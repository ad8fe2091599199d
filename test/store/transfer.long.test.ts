/** The move of a store from SQLite to PostgreSQL when it is cut off, and the copy back for backups. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { dumpStore } from '../../src/store/drivers/transfer/dump.ts'
import { moveStore } from '../../src/store/drivers/transfer/move.ts'
import type { Store } from '../../src/store/store.ts'
import { administer, startPostgres } from '../helpers/postgres.ts'

const WORKERS = 10_000

t.setTimeout(120_000)
const log = createLogger({ role: 'node', id: 'n1' }, 'silent')
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const { url } = postgres
const folder = t.testdir()
const file = join(folder, 'aries.db')
const old = await openStore({ log }, `sqlite:${file}`)
t.teardown(() => old.close())
await old.note('cluster', 'shop', undefined)
const by = { node: 'n1', incarnation: await old.register('n1', 60_000) }

/** Without `value`, it deletes the worker. */
async function write(store: Store, key: string, value?: Uint8Array): Promise<void> {
  const id = { class: 'Cart', key }
  const fromEpoch = (await store.owner(id))?.epoch ?? 0
  const claim = await store.claim({ ...by, id, fromEpoch, host: 1, mode: 'takeover' })
  if (!claim.ok) throw new Error(claim.reason)
  const change = value ? { set: [{ name: 'v', value }] } : { set: [], ends: true as const }
  const record = { id, epoch: claim.epoch, seq: claim.seq + 1, remove: [], ...change }
  await store.commit(by.node, by.incarnation, [record])
}

function contentsOf(path: string): string {
  using db = new DatabaseSync(path)
  const queries = [
    "* FROM aries_meta WHERE name <> 'moved' ORDER BY name",
    'id, incarnation FROM aries_nodes',
    '* FROM aries_jobs',
    '* FROM aries_workers ORDER BY id',
    'worker, name, hex(value) FROM aries_sections',
  ]
  return JSON.stringify(queries.map((query) => db.prepare(`SELECT ${query}`).all()))
}

const move = (step: 'copy' | 'finish') => moveStore(log, { file, url }, step)

await Promise.all(
  Array.from({ length: WORKERS }, (_, i) => write(old, `${i}`, randomBytes(i % 50))),
)
for (const key of ['large', 'größer "{,}\\', 'last']) await write(old, key, randomBytes(3_000_000))
await old.writeJob({ by, row: { ...by, id: 'job', version: 0, state: 'queued', body: '{}' } })

t.test('at most one store accepts writes, and a later call finishes the move', async (t) => {
  const isClosed = (): Promise<unknown> => t.rejects(openStore({ log }, url), /still on the way/)
  await move('copy')
  await isClosed()
  for (const key of ['last', '7', '8']) await write(old, key)
  for (const key of ['8', 'last', '9', 'new']) await write(old, key, randomBytes(10))

  await administer(postgres, 'ALTER TABLE aries_jobs ADD CONSTRAINT broken CHECK (false)')
  await t.rejects(move('finish'), /broken/)
  await isClosed()
  await t.resolves(write(old, 'later', randomBytes(10)), 'after a failure, the file is the store')

  await administer(
    postgres,
    'ALTER TABLE aries_jobs DROP CONSTRAINT broken',
    "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''cut off''; END'",
    'CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON aries_jobs INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail()',
  )
  await t.rejects(move('finish'), /cut off/)
  await isClosed()
  await t.rejects(write(old, '1', randomBytes(10)), /only a backup/, 'the seal binds an open file')

  await administer(postgres, 'DROP TRIGGER at_commit ON aries_jobs')
  const beganMs = performance.now()
  await move('finish')
  t.comment(`the last step took ${Math.round(performance.now() - beganMs)} ms`)
  const dump = join(folder, 'dump.db')
  await dumpStore(log, { url, file: dump }, () => undefined)
  t.ok(contentsOf(dump) === contentsOf(file), 'all rows have gone there and back')

  const moved = await openStore({ log }, url)
  t.teardown(() => moved.close())
  await write(moved, 'first', randomBytes(10))
  await move('finish')
  t.ok(await moved.owner({ class: 'Cart', key: 'first' }), 'a repetition changes nothing')

  using db = new DatabaseSync(file)
  db.exec("DELETE FROM aries_meta WHERE name = 'moved'")
  await t.resolves(write(old, '1', randomBytes(10)), 'without its note, the file is a store again')
  await t.rejects(move('copy'), { code: 'ARIES_E_STORE_OTHER' })
})
