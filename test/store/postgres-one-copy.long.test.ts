import t from 'tap'
import { Connector } from '../../src/store/drivers/postgres/connector.ts'
import { Session } from '../../src/store/drivers/postgres/session.ts'
import { StandbyWatch } from '../../src/store/drivers/postgres/standby-watch.ts'
import { log } from '../helpers/log.ts'
import { administer, type Postgres, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'

const primary = await startPostgres()
t.teardown(() => primary.stop())
await administer(
  primary,
  "CREATE ROLE plain LOGIN PASSWORD 'plain'",
  'GRANT CREATE ON SCHEMA public TO plain',
)
const standby = await startPostgres({ standbyOf: primary })
t.teardown(() => standby.stop())

/** For a user without any further right. No timeout ends a write that waits for a standby. */
function urlOf({ url }: Postgres): string {
  return `postgres://plain:plain@${new URL(url).host}/postgres?statementTimeoutMs=600000`
}

async function set(server: Postgres, name: string, value: string): Promise<void> {
  await administer(server, `ALTER SYSTEM SET ${name} = '${value}'`, 'SELECT pg_reload_conf()')
  await until(`${name} is set`, async () => {
    const [row] = await administer<{ value: string }>(
      server,
      `SELECT reset_val AS value FROM pg_settings WHERE name = '${name}'`,
    )
    return row?.value === value
  })
}

/** What a process that has just started finds in so many checks. */
async function look(server: Postgres, checks = 1): Promise<(number | undefined)[]> {
  const connector = new Connector({ log }, urlOf(server))
  const init = { description: 'test', check: async () => undefined, serverChanged: () => undefined }
  const session = new Session({ log, connector }, init)
  const watch = new StandbyWatch({ session, log })
  const found = []
  for (let i = 0; i < checks; i++) {
    await watch.check()
    found.push(watch.missingSinceMs)
  }
  await session.close()
  return found
}

t.test('a store that has had a synchronous standby', async (t) => {
  await storeOf(t, urlOf(primary))
  t.strictSame(await look(primary), [undefined], 'one that never had a standby says nothing')

  await set(primary, 'synchronous_standby_names', 'dead')
  // The checkpointer reads the setting before it does this, and commits wait from then on.
  await administer(primary, 'CHECKPOINT')
  t.strictSame(await look(primary), [undefined], 'the note does not wait for a dead standby')

  await set(primary, 'synchronous_standby_names', '')
  await set(primary, 'default_transaction_read_only', 'on')
  const [first, second] = await look(primary, 2)
  t.type(first, 'number', 'a read-only server has a time, too')
  t.equal(second, first)
  await set(primary, 'default_transaction_read_only', 'off')
  const [sinceMs] = await look(primary)
  t.type(sinceMs, 'number')
  t.strictSame(await look(primary), [sinceMs], 'the time survives a restart')

  await set(primary, 'synchronous_standby_names', '*')
  t.strictSame(await look(primary), [undefined], 'the standby is back')
  await set(primary, 'synchronous_commit', 'local')
  const [laterMs] = await look(primary)
  t.ok(laterMs! > sinceMs!, 'a standby for which no commit waits is missing')

  await until('the note is replicated', async () => {
    return (
      (await administer(standby, `SELECT FROM aries_meta WHERE value = '${laterMs}'`)).length > 0
    )
  })
  await administer(standby, 'SELECT pg_promote()')
  t.strictSame(await look(standby), [laterMs], 'the time survives a failover')
})
