/** Runs the migrations of a D1 database, and tries them before a deploy. */
import { constants, DatabaseSync } from 'node:sqlite'
import { AriesError } from '../../base/errors.ts'
import type { Workers } from '../../worker/calls.ts'
import { type Sql, transactionsOf } from '../../worker/sql.ts'
import { dialect } from '../storage/sql-dialect.ts'
import type { Migration } from '../wrangler/d1-migrations.ts'
import { type DatabaseSettings, STORE_CLASSES } from '../wrangler/stores.ts'

/** Savepoint around statements that are undone if one fails. Projects cannot create savepoints. */
export const TOGETHER = 'aries_together'

/** The limit for a turn ends a trial earlier. */
const TRIAL_MS_MAX = 600_000

export interface MigrationCalls {
  /** The names of the migrations that have run. */
  migrated(table: string): Promise<readonly string[]>
  /** Runs the migrations and undoes them. Resolves with the reason if one fails. */
  tryMigrations(settings: DatabaseSettings): Promise<string | undefined>
}

export function migratedIn(sql: Sql, table: string): string[] {
  const found = sql.exec('SELECT 1 FROM sqlite_schema WHERE name = ? COLLATE NOCASE', table)
  if (found.toArray().length === 0) return []
  const rows = sql.exec<{ name: string }>(`SELECT name FROM ${quoted(table)}`)
  return Array.from(rows, ({ name }) => name)
}

/**
 * Runs the migrations that have not run, up to one that fails, and returns the reason for that. Call it first in a turn.
 * Each has its own transaction, at whose end SQLite checks deferred foreign keys and resets `defer_foreign_keys`.
 */
export function migrate(sql: Sql, { table, migrations }: DatabaseSettings): string | undefined {
  const pending = without(migrations, migratedIn(sql, table))
  const { commit, undo } = transactionsOf(sql)
  for (const [i, { name, text }] of pending.entries()) {
    try {
      sql.exec(`SAVEPOINT ${TOGETHER}; ${creationOf(table)}`)
      // A file may have only comments, and its last statement has to run even if it returns rows.
      sql.exec(`${text}\n;SELECT 1`).toArray()
      sql.exec(`INSERT INTO ${quoted(table)} (name) VALUES (?)`, name)
      commit()
    } catch (error) {
      if (error instanceof AriesError && error.code === 'ARIES_E_DATABASE_FILE') throw error
      // A savepoint would not do: some errors end the whole transaction.
      undo()
      return migrate(sql, { table, migrations: pending.slice(0, i) }) ?? failureOf(name, error)
    }
  }
  return undefined
}

/** Throws if a migration fails in the database as it is now. Changes nothing. Returns whether any is pending. */
export async function checkMigrations(
  workers: Workers,
  key: string,
  settings: DatabaseSettings,
): Promise<boolean> {
  const { table, migrations } = settings
  if (migrations.length === 0) return false
  const [first] = await workers.list(STORE_CLASSES.database, { prefix: key, limit: 1 })
  const database = workers.get<MigrationCalls>(STORE_CLASSES.database, key)
  // A database that the running code cannot open must not keep out the deploy that repairs it.
  const done = first === key ? await database.call.migrated(table).catch(() => undefined) : []
  const pending = done ? without(migrations, done) : []
  if (pending.length === 0) return false
  const { call } = database.with({ timeoutMs: TRIAL_MS_MAX })
  const why =
    first === key ? await call.tryMigrations({ table, migrations: pending }) : tryInBlank(settings)
  if (why !== undefined) throw new AriesError('ARIES_E_MIGRATE_FAILED', `D1 ${key}: ${why}`)
  return true
}

/** For a new database, whose class the running code may not have. */
function tryInBlank({ table, migrations }: DatabaseSettings): string | undefined {
  const db = new DatabaseSync(':memory:', { enableDoubleQuotedStringLiterals: true })
  let name = ''
  try {
    for (const migration of migrations) {
      name = migration.name
      db.exec(`BEGIN; ${creationOf(table)}`)
      db.setAuthorizer((action, first, second) => {
        const isAllowed = dialect.refusal(action, first, second) === undefined
        return isAllowed ? constants.SQLITE_OK : constants.SQLITE_DENY
      })
      db.exec(migration.text)
      db.setAuthorizer(null)
      db.exec('COMMIT')
    }
    return undefined
  } catch (error) {
    return failureOf(name, error)
  } finally {
    db.close()
  }
}

function without(migrations: readonly Migration[], names: readonly string[]): Migration[] {
  const done = new Set(names)
  return migrations.filter(({ name }) => !done.has(name))
}

/** The table of wrangler. */
function creationOf(table: string): string {
  return `CREATE TABLE IF NOT EXISTS ${quoted(table)} (id INTEGER PRIMARY KEY AUTOINCREMENT,
    name TEXT UNIQUE, applied_at TIMESTAMP DEFAULT CURRENT_TIMESTAMP NOT NULL)`
}

function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}

function failureOf(name: string, error: unknown): string {
  return `the migration ${name} failed: ${(error as Error).message}`
}
