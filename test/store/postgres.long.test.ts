import pg from 'pg'
import t from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { MIGRATIONS } from '../../src/store/drivers/postgres/migrate.ts'
import type { Store } from '../../src/store/store.ts'
import { administer, adminOf, startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { storeContract } from './contract.ts'
import { deletionRules } from './contract-deletions.ts'
import { releaseRules } from './contract-releases.ts'
import { claimOf, LEASE_MS, ownedWorker, stateOf, turn, worker } from './helpers.ts'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const written: string[] = []
const log = createLogger({ role: 'node', id: 'test' }, 'trace', {
  write: (line) => void written.push(line),
})
const open = (url = postgres.url): Promise<Store> => openStore({ log }, url)
const { password } = new URL(postgres.url)

t.test('concurrent opens create one schema', async (t) => {
  const stores = await Promise.all(Array.from({ length: 5 }, () => open()))
  const incarnations = await Promise.all(stores.map((store) => store.register('n1', LEASE_MS)))
  t.same(new Set(incarnations), new Set([1, 2, 3, 4, 5]))
  await Promise.all(stores.map((store) => store.close()))
})

t.test('PostgreSQL keeps the contract', (t) => storeContract(t, { open: () => open() }))

t.test('claims of the same workers in opposite orders never wait in a circle', async (t) => {
  const [a, b] = [await open(), await open()]
  t.teardown(() => Promise.all([a.close(), b.close()]))
  const { node } = await ownedWorker(a)
  const ids = Array.from({ length: 9 }, () => worker())
  await Promise.all(ids.map((id) => a.claim(claimOf(id, 0, node, 1))))
  const admin = await adminOf(t, postgres)
  await admin.query('BEGIN')
  const middle = [ids[4]?.key]
  await admin.query({ text: 'SELECT FROM aries_workers WHERE key = $1 FOR UPDATE', values: middle })
  const claims = [
    ...ids.map((id) => a.claim(claimOf(id, 1, node, 1))),
    ...ids.toReversed().map((id) => b.claim(claimOf(id, 1, node, 1))),
  ]
  await waiters(2)
  await admin.query('ROLLBACK')
  t.equal((await Promise.all(claims)).filter(({ ok }) => ok).length, ids.length)
  // The server counts when a session reports, which is at the latest when it ends.
  await Promise.all([a.close(), b.close()])
  const { rows } = await admin.query(
    'SELECT sum(deadlocks)::int AS deadlocks FROM pg_stat_database',
  )
  t.same(rows, [{ deadlocks: 0 }])
})

t.test('errors and log lines never contain the password', async (t) => {
  const url = new URL(postgres.url)
  url.password = 'wrong-secret'
  await t.rejects(open(url.href), {
    code: 'ARIES_E_STORE',
    message: /password authentication failed/,
  })
  url.pathname = '/no-such-database'
  url.password = password
  await t.rejects(open(url.href), { code: 'ARIES_E_STORE', message: /does not exist/ })
  const cutOff = ['/', '?', '#'].flatMap((letter) => [
    `postgres://u:1${letter}${password}@host/db`,
    `postgres://u:${password}@1${letter}x@host/db`,
  ])
  const wrong = [`postgres://u:${password}@host:port/db`, `postgres://u:${password}@[/db`]
  for (const bad of [...wrong, ...cutOff, `postgres://u:${password}%FF@host/db`]) {
    const error: Error = await open(bad).then(
      () => new Error('opened'),
      (thrown) => thrown,
    )
    t.match(error, { code: 'ARIES_E_CONFIG', message: /in user and password write @ .* as %40/ })
    t.notMatch(`${error.stack}`, password)
  }
  const admin = await adminOf(t, postgres)
  await admin.query('CREATE ROLE "of@all" LOGIN SUPERUSER PASSWORD \'100%:a@b\'')
  const { host } = new URL(postgres.url)
  for (const written of ['100%25%3Aa%40b', '100%:a@b']) {
    await (await open(`postgres://of@all:${written}@${host}/postgres`)).close()
  }
  const store = await open()
  t.match(store.description, /^postgres:\/\/aries@127\.0\.0\.1:\d+\/postgres$/)
  await store.close()
  t.not(written.length, 0)
  t.notMatch(written.join(''), password)
  t.notMatch(written.join(''), 'wrong-secret')
})

t.test('an eviction waits for the commit that holds the node, and voids the next', async (t) => {
  const store = await open()
  t.teardown(() => store.close())
  const { node, id } = await ownedWorker(store)
  const admin = await adminOf(t, postgres)
  await admin.query('BEGIN')
  await admin.query({
    text: 'SELECT FROM aries_workers WHERE key = $1 FOR UPDATE',
    values: [id.key],
  })
  const commit = store.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
  await waiters(1)
  const evict = store.evict(node, 1)
  await waiters(2)
  t.equal(await store.renew(node, 1, LEASE_MS), true, 'a renewal waits for neither')
  await admin.query('ROLLBACK')
  t.same(await commit, ['ok'])
  t.equal(await evict, true)
  t.same(await store.commit(node, 1, [turn(id, 1, 2, { v: '2' })]), ['fenced'])
  t.same(await stateOf(store, id), { v: '1' })
})

t.test('an eviction waits for no commit of the evictor, and neither for the disk', async (t) => {
  const store = await open()
  t.teardown(() => store.close())
  const { node: dead } = await ownedWorker(store)
  const { node, id } = await ownedWorker(store)
  const admin = await adminOf(t, postgres)
  // Whoever waits for the disk waits for this standby too, which there is not.
  const needNobody = async (): Promise<void> => {
    await admin.query('ALTER SYSTEM RESET synchronous_standby_names')
    await admin.query('SELECT pg_reload_conf()')
  }
  t.teardown(needNobody)
  await admin.query("ALTER SYSTEM SET synchronous_standby_names = 'nobody'")
  await admin.query('SELECT pg_reload_conf()')
  let commit: Promise<unknown> | undefined
  let seq = 0
  await until('a commit waits', async () => {
    // Commits wait from the moment when the checkpointer has read the setting.
    commit ??= store.commit(node, 1, [turn(id, 1, ++seq)]).finally(() => {
      commit = undefined
    })
    // The server's own processes, such as autovacuum, may wait as well.
    const waiting = `SELECT FROM pg_stat_activity
      WHERE wait_event = 'SyncRep' AND backend_type = 'client backend'`
    return (await admin.query(waiting)).rowCount! > 0
  })
  t.equal(await store.evict(dead, 1, { node, incarnation: 1 }), true)
  const waiting = commit
  await needNobody()
  t.same(await waiting, ['ok'])
})

t.test('notices an eviction while its listening connection is lost', async (t) => {
  const store = await open()
  t.teardown(() => store.close())
  const { node } = await ownedWorker(store)
  let onMessage = 0
  t.teardown(store.watch(node, () => onMessage++))
  const admin = await adminOf(t, postgres)
  const listening = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE application_name = 'aries-watch' AND query LIKE '%status = ''evicted''%'`
  await until('it listens', async () => (await admin.query(listening)).rowCount === 1)
  await store.evict(node, 1)
  await until('the eviction is heard of', () => onMessage > 0)
})

t.test('a database of the first version is brought up to date', async (t) => {
  const admin = await adminOf(t, postgres)
  await admin.query('CREATE DATABASE first')
  const url = new URL(postgres.url)
  url.pathname = '/first'
  const first = new pg.Client({ connectionString: url.href })
  await first.connect()
  await first.query(`CREATE TABLE aries_meta (name text PRIMARY KEY, value text NOT NULL);
    INSERT INTO aries_meta VALUES ('schema', '1'); ${MIGRATIONS[0]};
    INSERT INTO aries_workers (class, key, node, incarnation, epoch, seq)
    VALUES ('counter', 'written', 'n1', 1, 1, 3), ('counter', 'empty', 'n1', 1, 1, 0)`)
  await first.end()
  const store = await open(url.href)
  t.match(await store.owner({ class: 'counter', key: 'written' }), { seq: 3, version: 1 })
  t.match(await store.owner({ class: 'counter', key: 'empty' }), { seq: 0, version: 0 })
  await store.close()
})

t.test('commits and claims are durable although synchronous_commit is off', async (t) => {
  const store = await open()
  t.teardown(() => store.close())
  const { id, node, incarnation } = await ownedWorker(store)
  const admin = await adminOf(t, postgres)
  await admin.query('ALTER SYSTEM SET wal_writer_delay = 10000')
  await admin.query('ALTER SYSTEM SET synchronous_commit = off')
  await admin.query('SELECT pg_reload_conf()')
  await until('it holds for open connections', async () => {
    const { rows } = await admin.query('SHOW synchronous_commit')
    return rows[0].synchronous_commit === 'off'
  })
  for (let seq = 1; seq <= 20; seq++) {
    t.same(await store.commit(node, incarnation, [turn(id, 1, seq)]), ['ok'])
  }
  await postgres.restart('immediate')
  t.equal((await store.owner(id))?.seq, 20)
  // A lost claim would count as a store that went back, which ends the sessions of all nodes.
  for (const [claimed, from] of [
    [id, 1],
    [worker(), 0],
  ] as const) {
    const result = await store.claim(claimOf(claimed, from, node, incarnation))
    await postgres.restart('immediate')
    t.equal((await store.owner(claimed))?.epoch, result.ok && result.epoch)
  }
})

t.test('PostgreSQL can keep the time of changes', async (t) => {
  const admin = await adminOf(t, postgres)
  await admin.query('ALTER SYSTEM SET track_commit_timestamp = on')
  const before = await open()
  const old = await ownedWorker(before)
  await before.close()
  await postgres.restart()
  const store = await open()
  t.teardown(() => store.close())
  const { id } = await ownedWorker(store)
  const changed = async ({ class: name, key }: typeof id): Promise<number | undefined> =>
    (await store.workers({ class: name, prefix: key, limit: 1, details: true }))[0]?.details
      ?.changedMs
  t.ok(Math.abs(Date.now() - (await changed(id))!) < 60_000)
  t.equal(await changed(old.id), undefined, 'it was not kept before')
})

t.test('PostgreSQL releases workers', async (t) => releaseRules(t, await open()))

t.test('PostgreSQL deletes workers', async (t) => deletionRules(t, await open(), await open()))

t.test('a schema newer than the code is refused', async (t) => {
  const admin = await adminOf(t, postgres)
  await admin.query("UPDATE aries_meta SET value = '99'")
  await t.rejects(open(), { code: 'ARIES_E_STORE_NEWER', message: /\b99\b/ })
})

/** Resolves when so many statements of the stores wait for a lock. */
function waiters(count: number): Promise<void> {
  const waiting = `SELECT FROM pg_stat_activity
    WHERE application_name = 'aries' AND wait_event_type = 'Lock'`
  return until(`${count} statements wait for a lock`, async () => {
    return (await administer(postgres, waiting)).length === count
  })
}
