/** Adds SQL functions to SQLite: `REGEXP`, and the functions of a class. */
import type { DatabaseSync, SQLInputValue, SQLOutputValue } from 'node:sqlite'
import type { SqlFunctions, SqlInput } from '../../../worker/sql.ts'
import { authorValue } from './cursor.ts'
import { sqliteValue } from './values.ts'

/** `text REGEXP pattern`, which SQLite only parses. */
export function addRegexp(db: DatabaseSync): void {
  const matches = (pattern: SQLOutputValue, text: SQLOutputValue): SQLInputValue => {
    if (pattern === null || text === null) return null
    return new RegExp(String(pattern), 'u').test(String(text)) ? 1n : 0n
  }
  db.function('regexp', { deterministic: true, useBigIntArguments: true }, matches)
}

/** Tables and indexes cannot use these: other programs could not open the database, and code may change. */
export function addFunctions(db: DatabaseSync, functions: SqlFunctions): void {
  for (const [name, run] of Object.entries(functions)) {
    const call = (...values: SQLOutputValue[]): SQLInputValue => {
      const result = run(...values.map(authorValue)) as SqlInput | undefined
      return sqliteValue(result ?? null, `the result of ${name}()`)
    }
    // SQLite checks the number of values by it. Functions with `...rest` take any.
    Object.defineProperty(call, 'length', { value: run.length })
    const options = { directOnly: true, useBigIntArguments: true, varargs: run.length === 0 }
    db.function(name, options, call)
  }
}
