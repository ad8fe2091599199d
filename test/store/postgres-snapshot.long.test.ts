import { once } from 'node:events'
import pg from 'pg'
import t, { type Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { ALARM_SECTION, encodeAlarm } from '../../src/store/sections.ts'
import type { Store } from '../../src/store/store.ts'
import { administer, adminOf, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { claimOf, LEASE_MS, newNode, ownedWorker, stateOf, turn, worker } from './helpers.ts'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
// Autovacuum would add to the counts of pages.
const SETTINGS = ['ALTER SYSTEM SET fsync = off', 'ALTER SYSTEM SET autovacuum = off']
await administer(postgres, ...SETTINGS, 'SELECT pg_reload_conf()')
const admin = await adminOf(t, postgres)

/** Begins a snapshot that is a thousand transactions old. Returns a function that ends it. */
async function holdSnapshot(t: Test): Promise<() => Promise<unknown>> {
  const backup = await adminOf(t, postgres)
  await backup.query('SET application_name = backup')
  await backup.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1')
  await admin.query(
    'DO $$ BEGIN FOR i IN 1..1000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$',
  )
  return () => backup.query('COMMIT')
}

/** Advances the clock by which the store tells how long it has known a snapshot. */
function letSnapshotAge(t: Test): void {
  const now = performance.now.bind(performance)
  performance.now = () => now() + 15_000
  t.teardown(() => {
    performance.now = now
  })
}

/** The server publishes the counts of a connection at the latest when it ends. */
async function pagesSoFar(store: Store): Promise<number> {
  await admin.query(`SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
    WHERE application_name = 'aries'`)
  await store.notes()
  const { rows } = await admin.query(`SELECT
    sum(heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit)::int AS pages
    FROM pg_statio_user_tables WHERE relname <> 'aries_meta'`)
  return rows[0].pages
}

async function pagesFor(store: Store, work: () => Promise<unknown>): Promise<number> {
  const before = await pagesSoFar(store)
  await work()
  return (await pagesSoFar(store)) - before
}

/** Workers of a new node. `commit` sets their section `n` to the number of the turn, so many times. */
async function counters(store: Store, count: number) {
  const node = await newNode(store)
  const ids = Array.from({ length: count }, () => worker())
  await Promise.all(ids.map((id) => store.claim(claimOf(id, 0, node, 1))))
  let seq = 0
  async function commit(times: number, more: Parameters<typeof turn>[3] = {}): Promise<void> {
    for (let i = 0; i < times; i++) {
      seq++
      const records = ids.map((id) => turn(id, 1, seq, { n: String(seq), ...more }))
      if ((await store.commit(node, 1, records)).includes('fenced')) throw new Error('fenced')
    }
  }
  return { node, ids, commit }
}

async function rowIdOf({ key }: WorkerId): Promise<string> {
  return (await admin.query('SELECT id FROM aries_workers WHERE key = $1', [key])).rows[0].id
}

async function fillfactor(): Promise<string> {
  const { rows } = await admin.query(
    "SELECT reloptions FROM pg_class WHERE relname = 'aries_workers'",
  )
  return rows[0].reloptions.join()
}

t.test('an old snapshot does not make steady calls read more and more pages', async (t) => {
  const store = await storeOf(t, postgres.url)
  const { node, ids, commit } = await counters(store, 20)
  const endSnapshot = await holdSnapshot(t)
  await commit(768)
  letSnapshotAge(t)
  await commit(256)
  const early = await pagesFor(store, () => commit(256))
  await commit(1_792)
  const late = await pagesFor(store, () => commit(256))
  t.ok(late < 1.5 * early, `${early} pages for the early commits, ${late} for the late ones`)

  // Now and then, deduplication makes the look-ups of a worker dearer until its row leaves its page. See ADR 59.
  await admin.query('ALTER INDEX aries_workers_class_key_key SET (deduplicate_items = off)')
  await commit(256)
  for (let i = 0; i < 2_000; i++) await store.renew(node, 1, LEASE_MS)
  const id = ids[0]!
  const calls = {
    renewal: () => store.renew(node, 1, LEASE_MS),
    'look-up': () => store.owner(id),
    'refused claim': () => store.claim(claimOf(id, 7, node, 1)),
  }
  for (const [name, call] of Object.entries(calls)) {
    const pages = await pagesFor(store, async () => {
      for (let i = 0; i < 20; i++) await call()
    })
    t.ok(pages / 20 < (name === 'refused claim' ? 40 : 13), `${pages / 20} pages for a ${name}`)
  }

  await until('the snapshot is known', () => store.oldSnapshot !== undefined)
  t.match(store.oldSnapshot, { holder: /^process \d+ \(backup\)$/, ageMs: Number })
  t.equal(await fillfactor(), 'fillfactor=10')
  await endSnapshot()
  await until('the table is as before', async () => (await fillfactor()) === 'fillfactor=80')
  t.equal(store.oldSnapshot, undefined)
})

t.test('a worker has many versions only for as long as the snapshot keeps them', async (t) => {
  const store = await storeOf(t, postgres.url)
  const [popular, usual] = [await counters(store, 1), await counters(store, 1)]
  const haveMany = () => [popular, usual].map(({ ids }) => store.hasManyVersions!(ids[0]!))
  const endSnapshot = await holdSnapshot(t)
  await usual.commit(768)
  letSnapshotAge(t)
  await usual.commit(768)
  await popular.commit(33_000)
  t.same(haveMany(), [true, false])
  await endSnapshot()
  await until('the store has seen the end', async () => {
    await usual.commit(50)
    return !haveMany().includes(true)
  })
})

t.test('workers keep their state and alarms under new ids, also through VACUUM FULL', async (t) => {
  const store = await storeOf(t, postgres.url)
  const [small, large] = [await counters(store, 2), await counters(store, 1)]
  const kept = { long: 'x'.repeat(20_000), short: 'y' }
  const many = Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`s${i}`, String(i)]))
  await small.commit(1, kept)
  await large.commit(1, {
    ...many,
    [ALARM_SECTION]: encodeAlarm({ dueMs: 5, atMs: 5, attempts: 0 }),
  })
  const rowIds = (): Promise<string[]> => Promise.all([small.ids[0]!, large.ids[0]!].map(rowIdOf))
  const first = await rowIds()
  await small.commit(600)
  t.strictSame(await rowIds(), first, 'without a snapshot, no id changes')

  await holdSnapshot(t)
  await small.commit(700)
  await large.commit(200)
  t.not((await rowIds())[0], first[0])
  t.equal((await rowIds())[1], first[1], 'a larger state waits longer')
  await admin.query('ALTER TABLE aries_workers SET (fillfactor = 70)')
  letSnapshotAge(t)
  await admin.query('VACUUM FULL aries_workers, aries_sections, aries_nodes')
  await small.commit(200)
  await large.commit(100)
  t.not((await rowIds())[1], first[1])

  for (const id of small.ids) t.strictSame(await stateOf(store, id), { ...kept, n: '1501' })
  t.has(await stateOf(store, large.ids[0]!), { ...many, n: '301' })
  t.strictSame(await store.dueAlarms(0, 10, 10), [{ id: large.ids[0], dueMs: 5 }])
  const orphans = 'SELECT FROM aries_sections WHERE worker NOT IN (SELECT id FROM aries_workers)'
  t.equal((await admin.query(orphans)).rowCount, 0)
  t.equal(await fillfactor(), 'fillfactor=70', 'the choice of the operator stays')
})

t.test('a commit and a claim succeed although their worker gets a new id meanwhile', async (t) => {
  const store = await storeOf(t, postgres.url)
  const { node, id } = await ownedWorker(store)
  await store.commit(node, 1, [turn(id, 1, 1, { a: '1', b: '1', c: '1' })])
  const other = await adminOf(t, postgres)
  async function whileRenumbered<T>(call: () => Promise<T>): Promise<T> {
    const former = await rowIdOf(id)
    await other.query(`BEGIN;
      WITH w AS (UPDATE aries_workers SET id = DEFAULT WHERE id = ${former} RETURNING id)
      UPDATE aries_sections SET worker = w.id FROM w WHERE worker = ${former}`)
    const result = call()
    const waiting = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    await until('the call waits', async () => (await admin.query(waiting)).rowCount === 1)
    await other.query('COMMIT')
    return result
  }
  const commit = () => store.commit(node, 1, [turn(id, 1, 2, { a: '2' }, ['b'])])
  t.strictSame(await whileRenumbered(commit), ['ok'])
  t.strictSame(await stateOf(store, id), { a: '2', c: '1' })
  const claim = () => store.claim(claimOf(id, 1, node, 1, 'handover'))
  t.strictSame(await whileRenumbered(claim), { ok: true, epoch: 2, seq: 2 })
})

t.test('a commit that waits for a claim of its worker is fenced', async (t) => {
  const store = await storeOf(t, postgres.url)
  const { node, id } = await ownedWorker(store)
  const other = await adminOf(t, postgres)
  await other.query('BEGIN')
  await other.query('UPDATE aries_workers SET epoch = 2 WHERE key = $1', [id.key])
  const commit = store.commit(node, 1, [turn(id, 1, 1, { a: '1' })])
  const waiting = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
  await until('the commit waits', async () => (await admin.query(waiting)).rowCount === 1)
  await other.query('COMMIT')
  t.strictSame(await commit, ['fenced'])
  t.strictSame(await stateOf(store, id), {})
})

t.test('a lost replication slot is no old snapshot', async (t) => {
  const { rows } =
    await admin.query(`SELECT pg_current_wal_flush_lsn() AS position, txid_current()::int AS xid
    FROM pg_create_physical_replication_slot('gone', true)`)
  t.teardown(() => admin.query("SELECT pg_drop_replication_slot('gone')"))
  const slotHas = async (condition: string): Promise<boolean> =>
    (await admin.query(`SELECT FROM pg_replication_slots WHERE ${condition}`)).rowCount === 1
  // This client sends the one message of `hot_standby_feedback` that gives the slot its xmin.
  const standby = new pg.Client(`${postgres.url}?replication=true`).on('error', () => undefined)
  await standby.connect()
  standby.query(`START_REPLICATION SLOT gone PHYSICAL ${rows[0].position}`).catch(() => undefined)
  await once(standby.connection, 'replicationStart')
  const feedback = Buffer.alloc(30)
  feedback.write('d\0\0\0\x1dh')
  feedback.writeUInt32BE(rows[0].xid, 14)
  standby.connection.stream.write(feedback)
  await until('the slot holds a snapshot', () => slotHas('xmin IS NOT NULL'))
  standby.connection.stream.destroy()
  await administer(
    postgres,
    'ALTER SYSTEM SET max_slot_wal_keep_size = 0',
    'SELECT pg_reload_conf()',
  )
  await until('the slot is lost', async () => {
    await admin.query("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal(); CHECKPOINT")
    return slotHas("wal_status = 'lost'")
  })

  const { ids, commit } = await counters(await storeOf(t, postgres.url), 1)
  const first = await rowIdOf(ids[0]!)
  await commit(1_500)
  t.equal(await rowIdOf(ids[0]!), first)
})

t.test('a parallel VACUUM is no old snapshot, also for a user with few rights', async (t) => {
  await admin.query("CREATE ROLE shop LOGIN PASSWORD 'shop'")
  await admin.query('CREATE DATABASE shop OWNER shop')
  const url = new URL('/shop', postgres.url)
  const [other, vacuum] = [
    await adminOf(t, { ...postgres, url: url.href }),
    await adminOf(t, { ...postgres, url: url.href }),
  ]
  await other.query(`CREATE TABLE orders AS
      SELECT n, md5(n::text) AS a, md5(n || 'b') AS b FROM generate_series(1, 50000) n;
    CREATE INDEX ON orders (a); CREATE INDEX ON orders (b)`)
  await other.query('VACUUM orders')
  await other.query('DELETE FROM orders WHERE n < 10')
  // The delay stands for a large table.
  await vacuum.query('SET vacuum_cost_delay = 100; SET vacuum_cost_limit = 1')
  const vacuumed = vacuum.query('VACUUM (INDEX_CLEANUP on) orders').catch(() => undefined)
  const hasWorker = async (): Promise<boolean> =>
    (
      await other.query(`SELECT FROM pg_stat_activity JOIN pg_locks USING (pid)
        WHERE backend_type = 'parallel worker' AND relation = 'orders'::regclass`)
    ).rowCount === 1
  await until('the VACUUM has a worker', hasWorker)

  url.username = url.password = 'shop'
  const { ids, commit } = await counters(await storeOf(t, url.href), 1)
  const rowId = async (): Promise<string> =>
    (await other.query('SELECT id FROM aries_workers WHERE key = $1', [ids[0]!.key])).rows[0].id
  const first = await rowId()
  await commit(1_500)
  t.equal(await rowId(), first)
  t.ok(await hasWorker(), 'the VACUUM has run all the time')
  await other.query('SELECT pg_cancel_backend(pid) FROM pg_stat_progress_vacuum')
  await vacuumed
})

t.test('a user who may not see snapshots asks for them only once', async (t) => {
  await admin.query("CREATE ROLE plain LOGIN PASSWORD 'plain'")
  await admin.query('CREATE DATABASE plain OWNER plain')
  const url = new URL('/plain', postgres.url)
  await administer({ ...postgres, url: url.href }, 'REVOKE SELECT ON pg_stat_activity FROM PUBLIC')
  url.username = url.password = 'plain'
  const store = await storeOf(t, url.href)
  await (await counters(store, 1)).commit(1_000)
  await store.close()
  const sessions = "SELECT FROM pg_stat_activity WHERE datname = 'plain'"
  await until('the counts are published', async () => (await admin.query(sessions)).rowCount === 0)
  const { rows } = await admin.query(
    "SELECT xact_rollback::int FROM pg_stat_database WHERE datname = 'plain'",
  )
  t.equal(rows[0].xact_rollback, 1, 'each error costs a connection and a line in the log')
})

t.test('a user who may only change the rows of the tables can use the store', async (t) => {
  const url = new URL('/plain', postgres.url)
  await administer(
    { ...postgres, url: url.href },
    "CREATE ROLE least LOGIN PASSWORD 'least'",
    'GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO least',
    'REVOKE SELECT ON pg_roles, pg_database, pg_replication_slots, pg_prepared_xacts FROM PUBLIC',
    `REVOKE EXECUTE ON FUNCTION pg_is_in_recovery, pg_postmaster_start_time, pg_xact_commit_timestamp,
      pg_current_wal_lsn, pg_current_snapshot FROM PUBLIC`,
  )
  url.username = url.password = 'least'
  const store = await storeOf(t, url.href.replace(url.host, `${url.host},${url.host}`))
  const { ids, commit } = await counters(store, 1)
  await commit(300)
  t.strictSame(await stateOf(store, ids[0]!), { n: '300' })
  t.equal(await store.connectionRoom!(4), undefined)
  t.equal((await store.workers({ limit: 10, details: true })).length, 2)
})
