/** A PostgreSQL as it is run in production: with fsync and a synchronous standby. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { administer, type Postgres, startPostgres } from '../test/helpers/postgres.ts'
import { until } from '../test/helpers/until.ts'

/** `pid` is the first process of the primary. */
export async function withReplicatedPostgres<T>(
  work: (primary: Postgres, pid: number) => Promise<T>,
): Promise<T> {
  const primary = await startPostgres()
  let standby: Postgres | undefined
  try {
    standby = await startPostgres({ standbyOf: primary })
    const synchronous = "ALTER SYSTEM SET synchronous_standby_names = '*'"
    await administer(primary, synchronous, 'SELECT pg_reload_conf()')
    await until('the standby is synchronous', async () => {
      const found = "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'"
      return (await administer(primary, found)).length > 0
    })
    const pid = Number.parseInt(readFileSync(join(primary.data, 'postmaster.pid'), 'utf8'), 10)
    return await work(primary, pid)
  } finally {
    await primary.stop()
    await standby?.stop()
  }
}
