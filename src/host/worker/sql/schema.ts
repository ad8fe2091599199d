/** Creates and changes the tables of a database, as the `schema` of its class says. */
import { DatabaseSync, type SQLOutputValue } from 'node:sqlite'
import { AriesError } from '../../../base/errors.ts'
import { messageOf } from '../../authors/author-errors.ts'
import { fileErrorOf, SQLITE_FULL } from './file-database.ts'
import { type SqlExtensions, Statements } from './statements.ts'
import { sqlError } from './values.ts'

/**
 * Entries run without the actions of foreign keys, which SQLite can only turn off between transactions. SQLite cannot change
 * a column, so entries create new tables, and dropping the old ones would delete the rows that refer to them.
 * See https://www.sqlite.org/lang_altertable.html#otheralter
 */
export const ACTIONS_OFF = 'PRAGMA foreign_keys = OFF'
/** Entries may also have set the old way of renaming tables, which leaves views and triggers alone. */
export const ACTIONS_ON = 'PRAGMA foreign_keys = ON; PRAGMA legacy_alter_table = OFF'

/** Tables whose rows refer to others, if the row or the other one may have changed. */
const REFERRING = `
  SELECT DISTINCT child.name FROM sqlite_schema child, pragma_foreign_key_list(child.name) key
  WHERE child.type = 'table'
  AND (child.name COLLATE NOCASE IN (SELECT value FROM json_each(?1))
    OR key."table" COLLATE NOCASE IN (SELECT value FROM json_each(?1)))`

/** The first row of a table that refers to one that does not exist. */
const ORPHAN = `
  SELECT CAST(row.rowid AS TEXT) rowid, row.parent, key."from", key."to"
  FROM (SELECT * FROM pragma_foreign_key_check(?1) LIMIT 1) row
  JOIN pragma_foreign_key_list(?1) key ON key.id = row.fkid ORDER BY key.seq`

/** Runs the entries from this one on, within a transaction without actions. Returns whether rows may have changed. */
export function runSchema(
  db: DatabaseSync,
  statements: Statements,
  { schema, from }: { readonly schema: readonly string[]; readonly from: number },
): boolean {
  const changed = new Set<string>()
  for (const [index, text] of schema.entries()) {
    if (index < from) continue
    try {
      statements.runEntry(text, changed)
    } catch (error) {
      if (fileErrorOf(error) || (error as { errcode?: number }).errcode === SQLITE_FULL) throw error
      throw sqlError(`schema[${index}] failed: ${messageOf(error)}`, error)
    }
  }
  if (changed.size > 0) checkReferences(db, changed)
  return changed.size > 0
}

function checkReferences(db: DatabaseSync, changed: ReadonlySet<string>): void {
  const tables = db.prepare(REFERRING).all(JSON.stringify([...changed]))
  for (const { name } of tables) {
    const orphan = orphanIn(db, name as string)
    if (orphan !== undefined) throw sqlError(`the new entries of \`schema\` would leave ${orphan}`)
  }
}

function orphanIn(db: DatabaseSync, table: string): string | undefined {
  let keys: Record<string, SQLOutputValue>[]
  try {
    keys = db.prepare(ORPHAN).all(table)
  } catch (error) {
    // The columns that it refers to are not unique.
    return `a ${messageOf(error)}`
  }
  const [first] = keys
  if (!first) return undefined
  const { rowid, parent, to } = first
  const row = rowid === null ? 'a row' : `row ${rowid}`
  const columns = keys.map(({ from }) => from).join(', ')
  const others = to === null ? '' : `(${keys.map((key) => key['to']).join(', ')})`
  return `${row} of ${table} without the row that it refers to: FOREIGN KEY (${columns}) REFERENCES ${parent}${others}`
}

/** Throws when a new worker could not create its database. */
export function checkSchema(
  schema: readonly string[],
  functions?: SqlExtensions['functions'],
): void {
  partsOfNew(schema, functions)
}

/** What a database has besides rows: tables, indexes, views, triggers, and columns, as `orders.id`. */
const PARTS = `
  SELECT name FROM sqlite_schema WHERE name NOT LIKE 'sqlite!_%' ESCAPE '!'
  UNION ALL SELECT part.name || '.' || column.name
  FROM sqlite_schema part, pragma_table_xinfo(part.name) column WHERE part.type = 'table'`

function partsOf(db: DatabaseSync): string[] {
  return db
    .prepare(PARTS)
    .all()
    .map(({ name }) => name as string)
}

/** By schema. */
const newParts = new WeakMap<readonly string[], readonly string[]>()

/** The parts of a new database, in which all entries run. */
function partsOfNew(
  schema: readonly string[],
  functions: SqlExtensions['functions'],
): readonly string[] {
  const known = newParts.get(schema)
  if (known) return known
  const db = new DatabaseSync(':memory:')
  try {
    db.exec(`${ACTIONS_OFF}; BEGIN`)
    runSchema(db, new Statements(db, { functions }), { schema, from: 0 })
    const parts = partsOf(db)
    newParts.set(schema, parts)
    return parts
  } finally {
    db.close()
  }
}

function explainEdit(part: string): string {
  return `${part} is missing in databases that ran an entry of \`schema\` before it was edited. Restore the original entry and add a new entry for the change, or delete the worker`
}

/** Throws if the databases of older code, whose schema was `before`, lack a part that new ones get. */
export function checkEdits(
  before: readonly string[],
  schema: readonly string[],
  functions: SqlExtensions['functions'],
): void {
  if (before.every((entry, i) => entry === schema[i])) return
  const parts = new Set(partsOfNew([...before, ...schema.slice(before.length)], functions))
  const missing = partsOfNew(schema, functions).find((part) => !parts.has(part))
  if (missing === undefined) return
  throw new AriesError('ARIES_E_MIGRATE_FAILED', `sql: ${explainEdit(missing)}`)
}

/** Adds to the error of a statement that an edited entry is the reason why it does not find a table or column. */
export function explainMissing(
  error: unknown,
  db: DatabaseSync,
  schema: readonly string[],
  functions: SqlExtensions['functions'],
): void {
  const { message } = error as Error
  const [, name] =
    /(?:no such (?:table|column): |has no column named )([^\s"]+)/.exec(message) ?? []
  if (name === undefined) return
  const isNamed = (part: string): boolean =>
    part.split('.').at(-1)!.toLowerCase() === name.split('.').at(-1)!.toLowerCase()
  const parts = new Set(partsOf(db))
  const missing = partsOfNew(schema, functions).find((part) => isNamed(part) && !parts.has(part))
  if (missing !== undefined) (error as Error).message += `: ${explainEdit(missing)}`
}
