/** Copies a store in PostgreSQL into a new SQLite file, for backups. */
import { rmSync } from 'node:fs'
import type { DatabaseSync } from 'node:sqlite'
import type { ClientBase } from 'pg'
import type { Logger } from '../../../base/log.ts'
import { migrate } from '../postgres/migrate.ts'
import { openDatabase } from '../sqlite/database.ts'
import { BYTES_MAX, OWN_NOTES, ROWS_MAX, TABLES, withSession } from './tables.ts'

/** Without old versions of rows, which the file does not get. */
const SIZE = `SELECT (SELECT coalesce(sum(octet_length(value) + octet_length(name) + 16), 0) FROM aries_sections)
  + (SELECT coalesce(sum(3 * octet_length(class || key) + 64), 0) FROM aries_workers) AS bytes`

/** The file has the state of one moment. `checkRoom` may throw. */
export function dumpStore(
  log: Logger,
  { url, file }: { readonly url: string; readonly file: string },
  checkRoom: (bytes: number) => void,
): Promise<void> {
  return withSession({ log, check: (client) => migrate(client, log) }, url, (session) =>
    session.use(async (client) => {
      await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY')
      checkRoom(Number((await client.query(SIZE)).rows[0].bytes))
      rmSync(file, { force: true })
      using db = openDatabase(file, 'rwc')
      db.exec('PRAGMA journal_mode = OFF; BEGIN')
      for (const table of TABLES) await copyTable(client, db, table)
      await client.query('COMMIT')
      // No node runs with this file, and the cluster that gets it may have fewer.
      db.exec("UPDATE aries_nodes SET status = 'left' WHERE status = 'active'; COMMIT")
    }),
  )
}

async function copyTable(client: ClientBase, db: DatabaseSync, table: string): Promise<void> {
  const hasValues = table === 'aries_sections'
  const from = `FROM ${table} ${table === 'aries_meta' ? `WHERE name NOT IN ${OWN_NOTES}` : ''}
    ${hasValues ? 'ORDER BY worker, name' : ''}`
  // The sizes come first, so that no answer has many large values.
  await client.query(`DECLARE contents CURSOR FOR SELECT * ${from};
    DECLARE sizes CURSOR FOR SELECT ${hasValues ? 'octet_length(value)' : 0} AS bytes ${from}`)
  const sizes: number[] = []
  for (;;) {
    const { rows: more } = await client.query(`FETCH ${ROWS_MAX - sizes.length} FROM sizes`)
    sizes.push(...more.map(({ bytes }) => bytes))
    let count = 0
    for (let bytes = 0; bytes < BYTES_MAX && sizes.length > 0; count++) bytes += sizes.shift()!
    if (count === 0) break
    const { rows, fields } = await client.query(`FETCH ${count} FROM contents`)
    const insert = db.prepare(`INSERT INTO ${table} VALUES (${fields.map(() => '?').join()})`)
    for (const row of rows) insert.run(...Object.values<never>(row))
  }
  await client.query('CLOSE contents; CLOSE sizes')
}
