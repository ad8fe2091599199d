/** What statements of authors may do, by the actions that SQLite reports when it compiles them. */
import { constants } from 'node:sqlite'

const READS: ReadonlySet<number> = new Set([
  constants.SQLITE_FUNCTION,
  constants.SQLITE_READ,
  constants.SQLITE_RECURSIVE,
  constants.SQLITE_SELECT,
])
const TEMPORARY: ReadonlySet<number> = new Set([
  constants.SQLITE_CREATE_TEMP_INDEX,
  constants.SQLITE_CREATE_TEMP_TABLE,
  constants.SQLITE_CREATE_TEMP_TRIGGER,
  constants.SQLITE_CREATE_TEMP_VIEW,
])

/** What entries of a `schema` may also set. The actions of foreign keys are off anyway. */
const PRAGMAS_OF_ENTRIES: ReadonlySet<string> = new Set(['foreign_keys', 'legacy_alter_table'])

const ALWAYS_ON: ReadonlySet<string> = new Set(['foreign_keys', 'secure_delete'])

/** `read`: allowed without a value. `read-with-value`: also with one. `write`: may change the database. */
const PRAGMAS: Readonly<Record<string, 'read' | 'read-with-value' | 'write'>> = {
  application_id: 'write',
  data_version: 'read',
  defer_foreign_keys: 'write',
  encoding: 'read',
  foreign_key_check: 'read-with-value',
  foreign_key_list: 'read-with-value',
  foreign_keys: 'read',
  freelist_count: 'read',
  incremental_vacuum: 'write',
  index_info: 'read-with-value',
  index_list: 'read-with-value',
  index_xinfo: 'read-with-value',
  integrity_check: 'read-with-value',
  legacy_alter_table: 'read',
  optimize: 'write',
  page_count: 'read',
  page_size: 'read',
  quick_check: 'read-with-value',
  secure_delete: 'read',
  table_info: 'read-with-value',
  table_list: 'read-with-value',
  table_xinfo: 'read-with-value',
  user_version: 'read',
}

/** What SQLite is about to do. For a pragma, its name and value. */
export type Action = readonly [action: number, name: string | null, value: string | null]

/** Why the action is refused. Undefined: it is allowed. */
export function refusal([action, name, value]: Action, isEntry: boolean): string | undefined {
  if (action === constants.SQLITE_TRANSACTION) {
    return 'BEGIN, COMMIT and ROLLBACK are not allowed: each turn is one transaction. Use SAVEPOINT instead'
  }
  if (action === constants.SQLITE_ATTACH || action === constants.SQLITE_DETACH) {
    return 'ATTACH, DETACH and VACUUM are not allowed: they use other files'
  }
  if (TEMPORARY.has(action)) {
    return 'temporary tables, indexes, views and triggers are not allowed: they do not move with the worker'
  }
  return action === constants.SQLITE_PRAGMA ? refusedPragma(name!, value, isEntry) : undefined
}

function refusedPragma(name: string, value: string | null, isEntry: boolean): string | undefined {
  const pragma = name.toLowerCase()
  if (isEntry && PRAGMAS_OF_ENTRIES.has(pragma)) return undefined
  const allowed = Object.hasOwn(PRAGMAS, pragma) && PRAGMAS[pragma]
  if (!allowed) return `PRAGMA ${name} is not allowed`
  if (allowed !== 'read' || value === null) return undefined
  if (ALWAYS_ON.has(pragma) && /^(?:on|true|yes|1)$/i.test(value)) return undefined
  if (pragma !== 'foreign_keys') return `PRAGMA ${name} is not allowed with a value`
  return 'PRAGMA foreign_keys = OFF is not allowed: only entries of `schema` run without them. To postpone the checks of foreign keys, use PRAGMA defer_foreign_keys'
}

export function mayWrite([action, name]: Action): boolean {
  if (action !== constants.SQLITE_PRAGMA) return !READS.has(action)
  return PRAGMAS[name!.toLowerCase()] === 'write'
}

/** Whether the action removes data, or frees its room. `DROP` also deletes rows of the schema. */
export function mayDelete([action, name]: Action): boolean {
  if (action === constants.SQLITE_PRAGMA) return name!.toLowerCase() === 'incremental_vacuum'
  return action === constants.SQLITE_DELETE || action === constants.SQLITE_ALTER_TABLE
}

/** The table whose rows, or the rows that they refer to, the action of this statement may change. */
export function changedTable([action, name, value]: Action, text: string): string | undefined {
  // A new column can refer to a row by its default value.
  if (action === constants.SQLITE_ALTER_TABLE)
    return /\breferences\b/i.test(text) ? value! : undefined
  if (action === constants.SQLITE_CREATE_TABLE) return /\bselect\b/i.test(text) ? name! : undefined
  const isChange = [
    constants.SQLITE_INSERT,
    constants.SQLITE_UPDATE,
    constants.SQLITE_DELETE,
  ].includes(action)
  return isChange && !name!.startsWith('sqlite_') ? name! : undefined
}

/** Whether the action changes tables, so that statements that were compiled before may be outdated. */
export function changesSchema([action, name]: Action): boolean {
  if (action === constants.SQLITE_DELETE) return false
  // `ROLLBACK TO` also undoes changes of tables.
  if (action === constants.SQLITE_SAVEPOINT) return name === 'ROLLBACK'
  const isCreateOrDrop =
    action >= constants.SQLITE_CREATE_INDEX && action <= constants.SQLITE_DROP_VIEW
  return (
    isCreateOrDrop ||
    [
      constants.SQLITE_ALTER_TABLE,
      constants.SQLITE_CREATE_VTABLE,
      constants.SQLITE_DROP_VTABLE,
    ].includes(action)
  )
}
