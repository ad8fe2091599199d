import {
  copyFileSync,
  existsSync,
  mkdirSync,
  renameSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import { MIGRATIONS } from '../../src/store/drivers/sqlite/migrate.ts'
import { ALARM_SECTION } from '../../src/store/sections.ts'
import type { Store } from '../../src/store/store.ts'
import { log } from '../helpers/log.ts'
import { storeOf } from '../helpers/store.ts'
import { storeContract } from './contract.ts'
import { deletionRules } from './contract-deletions.ts'
import { releaseRules } from './contract-releases.ts'
import { LEASE_MS } from './helpers.ts'

const open = (path: string): Promise<Store> => openStore({ log }, `sqlite:${path}`)

t.test('SQLite keeps the contract', async (t) => {
  const path = join(t.testdir(), 'made', 'when missing', 'aries.db')
  await storeContract(t, { open: () => open(path) })
})

t.test('SQLite releases workers', async (t) =>
  releaseRules(t, await open(join(t.testdir(), 'aries.db'))),
)

t.test('SQLite deletes workers', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  await deletionRules(t, await open(path), await open(path))
})

t.test('refuses invalid paths as errors of the configuration', async (t) => {
  for (const path of ['', 'relative.db', './relative.db', ':memory:', '/', '/dir/', '/nul\0']) {
    await t.rejects(open(path), { code: 'ARIES_E_CONFIG' }, JSON.stringify(path))
  }
  await t.rejects(openStore({ log }, 'mysql://u:secret@h/d'), {
    code: 'ARIES_E_CONFIG',
    message: /^store: "mysql:" is not supported((?!secret).)*$/,
  })
})

t.test('refuses unusable files with the reason', async (t) => {
  const dir = t.testdir({ 'text.db': 'not a database, but long enough to be one'.repeat(100) })
  await t.rejects(open(join(dir, 'text.db')), {
    code: 'ARIES_E_STORE',
    message: /text\.db: file is not a database; stop all nodes.* docs\/guides\/storage\.md$/,
  })
  await t.rejects(open(dir), {
    code: 'ARIES_E_STORE',
    message: /unable to open database file; Aries needs write access to the file and its folder$/,
  })
  await t.rejects(open(join(dir, 'text.db', 'below.db')), {
    code: 'ARIES_E_STORE',
    message: /text\.db cannot be a folder: a file exists/,
  })
})

t.test('a file of the first version is brought up to date', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const db = new DatabaseSync(path)
  t.teardown(() => db.close())
  db.exec(`CREATE TABLE aries_meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);
    INSERT INTO aries_meta VALUES ('schema', '1'); ${MIGRATIONS[0]};
    INSERT INTO aries_workers (class, key, node, incarnation, epoch, seq)
    VALUES ('counter', 'written', 'n1', 1, 1, 3), ('counter', 'empty', 'n1', 1, 1, 0)`)
  const store = await storeOf(t, `sqlite:${path}`)
  const schema = String(MIGRATIONS.length)
  t.match(db.prepare('SELECT value FROM aries_meta').get(), { value: schema })
  t.match(await store.owner({ class: 'counter', key: 'written' }), { seq: 3, version: 1 })
  t.match(await store.owner({ class: 'counter', key: 'empty' }), { seq: 0, version: 0 })
  const plan = db
    .prepare(
      `EXPLAIN QUERY PLAN SELECT worker FROM aries_sections
       WHERE name = '${ALARM_SECTION}' AND value >= ? AND value < ? ORDER BY value`,
    )
    .all('', '')
  t.match(plan, [{ detail: /USING (COVERING )?INDEX aries_alarms/ }])
})

t.test('concurrent opens create one file', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const stores = await Promise.all(Array.from({ length: 6 }, () => open(path)))
  const incarnations = await Promise.all(stores.map((store) => store.register('n1', LEASE_MS)))
  t.same(new Set(incarnations), new Set([1, 2, 3, 4, 5, 6]))
  // SQLite keeps the log if the last two connections close at the same moment, because each still sees the other.
  await Promise.all(stores.slice(1).map((store) => store.close()))
  await stores[0]!.close()
  t.notOk(existsSync(`${path}-wal`), 'the log is merged when the last one closes')
})

t.test('a file that is moved, removed or replaced takes nothing until it is back', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const store = await storeOf(t, `sqlite:${path}`)
  t.equal(await store.register('n1', LEASE_MS), 1)
  renameSync(path, `${path}.away`)
  const gone = {
    code: 'ARIES_E_STORE',
    message: /aries\.db: the file was moved or removed while it was open/,
  }
  await t.rejects(store.register('n1', LEASE_MS), gone)
  writeFileSync(path, '')
  await t.rejects(store.register('n1', LEASE_MS), {
    code: 'ARIES_E_STORE',
    message: /was replaced/,
  })
  rmSync(path)
  renameSync(`${path}.away`, path)
  t.equal(await store.register('n1', LEASE_MS), 2, 'nothing of what was refused was done')
})

t.test('does not create a file again that is removed while it opens', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  await (await open(path)).close()
  const opening = open(path)
  // The thread that opens it has yet to start.
  renameSync(path, `${path}.away`)
  await t.rejects(opening, {
    code: 'ARIES_E_STORE',
    message: /aries\.db: the file was moved or removed while it was being opened/,
  })
  t.notOk(existsSync(path))
})

t.test('reads the lease again after it could not open the file', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const store = await storeOf(t, `sqlite:${path}`)
  await store.register('n1', LEASE_MS)
  await store.renew('n1', 1, LEASE_MS)
  // What it opens now is no file.
  renameSync(path, `${path}.away`)
  mkdirSync(path)
  t.notOk(await store.holds!('n1', 1))
  rmdirSync(path)
  renameSync(`${path}.away`, path)
  await store.renew('n1', 1, LEASE_MS)
  t.ok(await store.holds!('n1', 1))
})

t.test('reads the lease while another process holds the lock', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const store = await open(path)
  const db = new DatabaseSync(path)
  t.teardown(() => store.close())
  t.teardown(() => db.close())
  await store.register('n1', LEASE_MS)
  await store.renew('n1', 1, LEASE_MS)
  // Before the thread is up that looks.
  db.exec('BEGIN IMMEDIATE')
  t.ok(await store.holds!('n1', 1))
  db.exec('ROLLBACK')
})

t.test('does not create a file where one is expected', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const url = `sqlite:${path}`
  const refused = {
    code: 'ARIES_E_STORE_OTHER',
    message: /aries\.db does not exist .*: others run/,
  }
  await t.rejects(
    openStore({ log }, url, async () => 'others run'),
    refused,
  )
  t.notOk(existsSync(path))
  const madeMeanwhile = async (): Promise<string> => {
    await (await open(path)).close()
    return 'others run'
  }
  const store = await openStore({ log }, url, madeMeanwhile)
  const copy = `${path}.copy`
  copyFileSync(path, copy)
  const copied = await open(copy)
  t.not(copied.id, store.id, 'a copy is another store')
  await copied.close()

  await store.register('n1', LEASE_MS)
  renameSync(path, `${path}.away`)
  await t.rejects(open(path), { message: /aries\.db-wal has writes that belong to it/ })
  renameSync(`${path}.away`, path)
  await store.close()
})
