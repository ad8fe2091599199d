import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import t, { type Test } from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import { Connector } from '../../src/store/drivers/postgres/connector.ts'
import { log } from '../helpers/log.ts'
import { publicFolder } from '../helpers/other-user.ts'
import { freePort } from '../helpers/ports.ts'
import { administer, adminOf, type Postgres, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { claimRules } from './contract-claims.ts'
import { commitRules } from './contract-commits.ts'
import { readRules } from './contract-reads.ts'
import { ownedWorker, turn } from './helpers.ts'

const program = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin']
  .map((folder) => join(folder, 'pgbouncer'))
  .find((file) => existsSync(file))
const skip = program === undefined && 'pgbouncer is not installed'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
// Commits need another level, so they show whether the settings of Aries apply.
await administer(postgres, "ALTER ROLE aries SET default_transaction_isolation = 'serializable'")

/** The same server behind PgBouncer with these lines of settings. */
async function behindPooler(t: Test, settings: string): Promise<Postgres> {
  const url = new URL(postgres.url)
  const folder = publicFolder(t, 'users', 'pgbouncer.ini')
  const port = await freePort()
  writeFileSync(join(folder, 'users'), `"${url.username}" "${url.password}"\n`)
  writeFileSync(
    join(folder, 'pgbouncer.ini'),
    `[databases]\n* = host=${url.hostname} port=${url.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1
listen_port = ${port}\nunix_socket_dir =\nauth_type = trust\nauth_file = ${folder}/users\n${settings}\n`,
  )
  const user = process.getuid?.() === 0 ? ['--user', 'nobody'] : []
  const pooler = spawn(program!, [...user, join(folder, 'pgbouncer.ini')], { stdio: 'ignore' })
  const ended = once(pooler, 'close')
  t.teardown(async () => {
    pooler.kill('SIGKILL')
    await ended
  })
  url.port = String(port)
  const pooled = { ...postgres, url: url.href }
  await until('PgBouncer answers', () => administer(pooled).then(() => true))
  return pooled
}

/** PgBouncer itself sets `application_name`, and leaves it for a client without a name. */
const STATE = `SELECT ARRAY(
    SELECT name || '=' || setting FROM pg_settings WHERE name <> 'application_name' ORDER BY name
  ) AS settings,
  ARRAY(SELECT name FROM pg_prepared_statements) AS statements,
  ARRAY(SELECT pg_listening_channels()) AS channels`

t.test('other programs behind a transaction pooler get nothing from Aries', { skip }, async (t) => {
  const pooled = await behindPooler(t, 'pool_mode = transaction\ndefault_pool_size = 1')
  const before = await administer(pooled, STATE)
  const store = await storeOf(t, pooled.url)
  const { node, id } = await ownedWorker(store)
  t.same(await store.commit(node, 1, [turn(id, 1, 1, { v: '1' })]), ['ok'])
  await store.testWrite!()
  await store.evict(node, 1)
  await new Promise<void>((resolve) => t.teardown(store.watch(node, resolve)))
  t.same(await administer(pooled, STATE), before)
})

for (const mode of ['session', 'transaction']) {
  t.test(`the store works with its settings in ${mode} mode`, { skip }, async (t) => {
    const { url } = await behindPooler(t, `pool_mode = ${mode}\nserver_round_robin = 1`)
    const [store, other] = [await storeOf(t, url), await storeOf(t, url)]
    await claimRules(t, store, other)
    await commitRules(t, store, other)
    await readRules(t, store, { open: () => openStore({ log }, url) })

    const { node, id } = await ownedWorker(store)
    const hasty = await storeOf(t, `${url}?statementTimeoutMs=2000`)
    const admin = await adminOf(t, postgres)
    await admin.query('BEGIN')
    await admin.query('UPDATE aries_workers SET host = host WHERE key = $1', [id.key])
    const commit = store.commit(node, 1, [turn(id, 1, 1)])
    await t.rejects(hasty.commit(node, 1, [turn(id, 1, 1)]), { message: /statement timeout/ })
    await admin.query('COMMIT')
    t.same(await commit, ['ok'])
  })
}

t.test('a statement that failed behind a session pooler is prepared again', { skip }, async (t) => {
  const { url } = await behindPooler(t, 'pool_mode = session')
  await storeOf(t, postgres.url)
  const admin = await adminOf(t, postgres)
  await admin.query('BEGIN; LOCK aries_workers IN SHARE MODE')
  const store = await storeOf(t, `${url}?statementTimeoutMs=1000&connections=2`)
  await admin.query('COMMIT')
  const { node, id } = await ownedWorker(store)
  const { epoch } = (await store.owner(id))!
  t.same(await store.commit(node, 1, [turn(id, epoch, 1)]), ['ok'])
})

t.test('a failed test for the mode of a pooler is repeated', { skip }, async (t) => {
  const pooled = await behindPooler(t, 'pool_mode = session\nmax_client_conn = 2')
  const connector = new Connector({ log }, pooled.url)
  const connect = async () => {
    const client = new connector.Client().on('error', () => undefined)
    await client.connect()
    t.teardown(() => client.end())
    return client
  }
  const [client, other] = [await connect(), await connect()]
  t.equal(await connector.poolingOf(client), 'transaction', 'which is safe in both modes')
  await other.end()
  await until('the mode is known', async () => (await connector.poolingOf(client)) === 'session')
})
