import t from 'tap'
import { ServerTest } from '../../src/watcher/server-test.ts'
import { administer, SERVER_TLS, startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'

const OPTIONS = { timeout: 120_000 }
t.setTimeout(0)

await t.test('a write that waits for ever is given up, also in the server', OPTIONS, async (t) => {
  const postgres = await startPostgres({ tls: SERVER_TLS })
  const { hostname, port } = new URL(postgres.url)
  process.env['HOME'] = t.testdir({ '.pgpass': '*:*:*:pgautofailover_replicator:secret\n' })
  await administer(
    postgres,
    "CREATE ROLE aries_watcher LOGIN PASSWORD 'secret'",
    'ALTER ROLE aries_watcher SET synchronous_commit = on',
    "ALTER SYSTEM SET synchronous_standby_names = 'missing'",
    'SELECT pg_reload_conf()',
  )
  const test = new ServerTest(hostname, Number(port))
  t.teardown(async () => {
    test.stop()
    await postgres.stop()
  })
  const waiting = async (): Promise<number[]> => {
    test.next(true)
    const text = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    return (await administer<{ pid: number }>(postgres, text)).map(({ pid }) => pid)
  }
  await until('a write waits', async () => (await waiting()).length > 0, 30_000)
  const [first] = await waiting()
  const isReplaced = async (): Promise<boolean> => {
    const pids = await waiting()
    return pids.length === 1 && pids[0] !== first
  }
  await until('only the next write waits', isReplaced, 60_000)
  t.match(test.failure, /timeout/)

  await administer(
    postgres,
    'ALTER SYSTEM RESET synchronous_standby_names',
    'SELECT pg_reload_conf()',
  )
  const sessions = "SELECT FROM pg_stat_activity WHERE usename = 'aries_watcher'"
  const hasEnded = async (): Promise<boolean> => (await administer(postgres, sessions)).length === 0
  await until('the session of a watcher that no longer tests has ended', hasEnded, 30_000)
})
