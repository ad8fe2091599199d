import type { SQLOutputValue } from 'node:sqlite'
import type { CountingCursor, SqlValue } from '../../../worker/sql.ts'

type Values = SqlValue[]

/** The rows of a running statement. The first one is read at once, so that a statement without rows has ended. */
export class Cursor<Row extends object> implements CountingCursor<Row> {
  readonly columnNames: readonly string[]
  rowsRead = 0
  rowsWritten = 0
  isNeeded = true
  #rows: Iterator<Values>
  #onEnd: (() => void) | undefined
  #next: IteratorResult<Values, unknown>
  /** The statement has ended, and the remaining rows are in memory. */
  #isBuffered = false
  /** Why the row after the last one cannot be read. */
  #error: unknown
  /** Why its rows cannot be read any more. */
  #interruptedBy: string | undefined

  constructor(rows: Iterator<Values>, columnNames: readonly string[]) {
    this.columnNames = columnNames
    this.#rows = rows
    this.#next = this.#advance()
    if (this.#error !== undefined) throw this.#error
  }

  /** Calls `callback` when the statement does not run any more, perhaps at once. */
  onEnd(callback: () => void): void {
    if (this.#next.done) callback()
    else this.#onEnd = callback
  }

  /** Ends the statement. To read the rest of its rows throws an error with the reason. */
  interrupt(why: string): void {
    if (this.#next.done || this.#isBuffered) return
    this.#interruptedBy = why
    this.return()
  }

  /** Reads up to `rowsMax` further rows into memory, and ends the statement. */
  bufferRows(rowsMax: number): void {
    if (this.#next.done || this.#isBuffered) return
    const rows: Values[] = []
    while (!this.#next.done && rows.length < rowsMax) {
      rows.push(this.#next.value)
      this.#next = this.#advance()
    }
    if (!this.#next.done) {
      const why = `the SQL cursor is closed, because more than ${rowsMax} rows were left when the event waited; read them with toArray() before the next \`await\``
      this.#error = new Error(why)
      this.return()
    }
    this.#isBuffered = true
    this.#onEnd = undefined
    this.#rows = rows.values()
    this.#next = this.#advance()
  }

  next(): IteratorResult<Row, undefined> {
    const values = this.#read()
    return values ? { done: false, value: rowOf(this.columnNames, values) } : DONE
  }

  /** The rest is not needed, for example after a `break`. */
  return(): IteratorResult<Row, undefined> {
    if (!this.#next.done) {
      this.#next = DONE
      this.#rows.return?.()
      this.#onEnd?.()
    }
    return DONE
  }

  [Symbol.iterator](): this {
    return this
  }

  toArray(): Row[] {
    return [...this]
  }

  one(): Row {
    const { value } = this.next()
    if (this.#error !== undefined) this.#read()
    if (value && this.#next.done) return value
    this.return()
    throw new Error(`the statement returned ${value ? 'more than one row' : 'no row'}, not one row`)
  }

  *raw(): Generator<SqlValue[], undefined> {
    for (let values = this.#read(); values; values = this.#read()) yield values
  }

  #read(): Values | undefined {
    if (this.#interruptedBy !== undefined) throw new Error(this.#interruptedBy)
    if (this.#next.done) {
      const error = this.#error
      this.#error = undefined
      if (error !== undefined) throw error
      return undefined
    }
    const { value } = this.#next
    this.#next = this.#advance()
    return value
  }

  #advance(): IteratorResult<Values, unknown> {
    try {
      const next = this.#rows.next()
      if (this.#isBuffered) return next
      if (next.done) this.#onEnd?.()
      else this.rowsRead++
      return next
    } catch (error) {
      // SQLite has the row, but it cannot be read.
      this.#rows.return?.()
      this.#onEnd?.()
      this.#error = error
      return DONE
    }
  }
}

const DONE = { done: true, value: undefined } as const
const ORDINARY = { enumerable: true, writable: true, configurable: true }

export function rowOf<Row extends object>(columnNames: readonly string[], values: Values): Row {
  const row: Record<string, SqlValue> = {}
  for (let i = 0; i < values.length; i++) {
    const name = columnNames[i]!
    const value = values[i]!
    // To set this property would change the prototype.
    if (name === '__proto__') Object.defineProperty(row, name, { ...ORDINARY, value })
    else row[name] = value
  }
  return row as Row
}

/** A value as authors get it: integers are numbers, as far as these are exact. */
export function authorValue(value: SQLOutputValue): SqlValue {
  if (typeof value !== 'bigint') return value as SqlValue
  const number = Number(value)
  return Number.isSafeInteger(number) ? number : value
}
