import type { SQLInputValue } from 'node:sqlite'

/** A value in a row. Integers beyond 2^53 are `bigint`, because numbers would not be exact. */
export type SqlValue = string | number | bigint | null | Uint8Array<ArrayBuffer>

/** A value that a statement receives. `true` is stored as 1, `false` as 0. */
export type SqlInput = SqlValue | boolean | ArrayBuffer | ArrayBufferView

/** Rows that are read one after the other. Ends with the turn. */
export interface SqlCursor<Row extends object> extends IterableIterator<Row> {
  readonly columnNames: readonly string[]
  /** The remaining rows. */
  toArray(): Row[]
  /** The only row. Throws if there is none, or another one. */
  one(): Row
  /** The remaining rows, each as an array of its values. */
  raw(): IterableIterator<SqlValue[]>
}

/** The database of a worker, within turns. Its changes are committed together with those of `state`. */
export interface Sql {
  /** Runs a statement and returns its rows. Each `${value}` is bound, never part of the text. */
  <Row extends object = Record<string, SqlValue>>(
    text: TemplateStringsArray,
    ...values: SqlInput[]
  ): Row[]
  /** Runs a statement with a value for each `?` in it. The text may have several statements. */
  exec<Row extends object = Record<string, SqlValue>>(
    text: string,
    ...values: SqlInput[]
  ): SqlCursor<Row>
}

/** Functions for statements, by name. SQLite ignores the case of the names. */
export type SqlFunctions = Readonly<
  // biome-ignore lint/suspicious/noExplicitAny: authors know the types of their columns
  Record<string, (...values: any[]) => SqlInput | undefined>
>

/** Static member of classes with an SQL dialect of their own. */
export const SQL_DIALECT: unique symbol = Symbol('the dialect of a class')

/** Then strings may be in double quotes, integers are `bigint`, and cursors can be read after an `await`. */
export interface SqlDialect {
  /** Why a statement may not do this; see `setAuthorizer` of `node:sqlite`. Empty: SQLite says it. */
  refusal(action: number, name: string | null, value: string | null): string | undefined
  /** Converts a bound value to one that SQLite accepts. */
  toSqlite(value: unknown): SQLInputValue
}

export const TRANSACTIONS: unique symbol = Symbol('the transactions of a turn')

/** For Aries' own classes, whose turns may consist of several transactions. */
export interface Transactions {
  /** Ends the transaction, so SQLite checks what it has deferred. The turn still counts as a whole. */
  readonly commit: () => void
  /** Undoes all transactions of the turn. */
  readonly undo: () => void
}

export function transactionsOf(sql: Sql): Transactions {
  return Reflect.get(sql, TRANSACTIONS) as Transactions
}

/** The cursor of classes with a dialect. */
export interface CountingCursor<Row extends object> extends SqlCursor<Row> {
  /** Rows that SQLite has returned so far. It is one ahead of the reader. */
  readonly rowsRead: number
  /** Rows that the statement has changed. */
  readonly rowsWritten: number
  /** False: the remaining rows are probably not needed, so they are not buffered during an `await`. */
  isNeeded: boolean
}
