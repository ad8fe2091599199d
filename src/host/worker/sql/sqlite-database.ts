import type { SQLInputValue, SQLOutputValue } from 'node:sqlite'
import { AriesError } from '../../../base/errors.ts'
import { limitReached } from '../../../base/limits.ts'
import type { Savepoint } from '../../../worker/event-order.ts'
import type { SqlCursor, SqlInput, SqlValue } from '../../../worker/sql.ts'
import type { SectionState } from '../../../worker/state.ts'
import { authorValue, Cursor, rowOf } from './cursor.ts'
import { fileErrorOf, SQLITE_FULL } from './file-database.ts'
import { PAGE_BYTES } from './page-patches.ts'
import {
  encodeLogs,
  hasDatabase,
  type PageSections,
  pageCountOf,
  rebuildSection,
} from './page-sections.ts'
import type { PagedDatabase } from './paged-database.ts'
import { ACTIONS_OFF, ACTIONS_ON, explainMissing, runSchema } from './schema.ts'
import { type DatabaseSource, type SharedDatabase, sharedFile } from './shared-file.ts'
import { type SqlExtensions, type Statement, Statements } from './statements.ts'
import { sqlError, sqliteValue } from './values.ts'

const USER_VERSION_AT = 60
/** How many rows of a statement can be read after its turn. */
const ROWS_MAX = 10_000

const SQLITE_LOCKED = 6
const SQLITE_RANGE = 25

export interface SqliteDatabaseInit extends SqlExtensions {
  readonly schema: readonly string[]
  readonly bytesMax: () => number
}

/** Runs the statements of a worker. See `WorkerDatabase` for transactions, and for the other parts. */
export class SqliteDatabase implements DatabaseSource {
  readonly paged: PagedDatabase
  readonly sections: PageSections
  readonly #statements: Statements
  /** How many entries of the schema have run. */
  schemaLength = 0
  /** SQLite has a transaction that the state does not have yet, or has refused. */
  isAhead = false
  /** It has only empty tables, which are not saved in the state. So reading a new worker creates no state. */
  isBlank = false
  /** Why the running turn erases: it may have deleted rows, or earlier turns have. See `Erasure`. */
  erases: 'deleted' | 'due' | undefined
  /** Set when the changes of the running turn are lost or incomplete. The turn then fails with this error. */
  failure: unknown
  readonly #init: SqliteDatabaseInit
  /** The limit that was set in SQLite. */
  #bytesMax = 0
  readonly #cursors = new Set<Cursor<object>>()
  #savepoints = 0
  #isClosed = false

  constructor(
    { paged, sections }: Pick<SqliteDatabase, 'paged' | 'sections'>,
    init: SqliteDatabaseInit,
  ) {
    this.paged = paged
    this.sections = sections
    this.#init = init
    paged.db.exec('PRAGMA secure_delete = ON')
    this.#statements = new Statements(paged.db, init)
    this.#readSchemaLength()
  }

  /** SQLite keeps it in the first page, as the `user_version`. */
  #readSchemaLength(): void {
    const first = this.paged.page(1)
    this.schemaLength = new DataView(first.buffer, first.byteOffset).getUint32(USER_VERSION_AT)
  }

  /** From now on the worker has this state object. */
  continueIn(state: SectionState): this {
    this.sections.state = state
    return this
  }

  /** Whether the running turn may have changed it. */
  get isTouched(): boolean {
    return (
      this.failure !== undefined ||
      this.erases !== undefined ||
      this.isAhead ||
      this.paged.db.isTransaction
    )
  }

  setLimit(): void {
    const limit = Math.min(this.#init.bytesMax(), this.paged.bytesMax)
    if (this.#bytesMax === limit) return
    this.#bytesMax = limit
    this.paged.db.exec(`PRAGMA max_page_count = ${Math.floor(limit / PAGE_BYTES)}`)
  }

  /** Runs the entries that are new, before the first statement and in a transaction of their own. */
  runNewEntries(schema: readonly string[]): void {
    this.#checkWritable()
    const { paged } = this
    const { db } = paged
    db.exec(ACTIONS_OFF)
    paged.begin()
    try {
      const hasRows = this.#run(() => {
        const changes = runSchema(db, this.#statements, { schema, from: this.schemaLength })
        db.exec(`PRAGMA user_version = ${schema.length}`)
        paged.commit()
        return changes
      })
      this.isBlank = !hasRows && !hasDatabase(this.sections.state)
      this.isAhead = !this.isBlank
      if (hasDatabase(this.sections.state)) this.erases = 'deleted'
      paged.findChanges()
      this.schemaLength = schema.length
    } catch (error) {
      this.failure = error
      if (db.isTransaction) db.exec('ROLLBACK')
      throw error
    } finally {
      db.exec(ACTIONS_ON)
    }
  }

  /** Runs the statements of the text. Returns the rows of the last one. */
  all(text: string, values: readonly SqlInput[]): object[] {
    const { last, statement } = this.#runUpToLast(text, values)
    const rows = this.#run(() => this.#statements.all(statement, values.map(input)))
    this.#statements.release(last, statement)
    return rows.map((row) => rowOf(statement.columnNames, row.map(authorValue)))
  }

  /** Like `all`, but the rows are read when they are needed. */
  exec(text: string, values: readonly SqlInput[]): SqlCursor<object> {
    const { last, statement } = this.#runUpToLast(text, values)
    const { native, columnNames, writes } = statement
    const statements = this.#statements
    const { dialect } = this.#init
    const changes = writes && dialect ? statements.changes : 0
    const rows = this.#run(() => {
      const boundValues = values.map(dialect?.toSqlite ?? input)
      // What is not read of a statement would not be written either.
      if (writes) return statements.all(statement, boundValues).values()
      native.setReadBigInts(true)
      return native.iterate(...boundValues) as unknown as Iterator<SQLOutputValue[]>
    })
    const next = (): IteratorResult<SqlValue[]> => {
      const row = this.#run(() => rows.next())
      if (row.done) return { done: true, value: undefined }
      return {
        done: false,
        value: dialect ? (row.value as SqlValue[]) : row.value.map(authorValue),
      }
    }
    const end = (): IteratorResult<SqlValue[]> =>
      rows.return?.() ?? { done: true, value: undefined }
    const cursor: Cursor<object> = new Cursor({ next, return: end }, columnNames)
    if (writes && dialect) cursor.rowsWritten = statements.changes - changes
    this.#cursors.add(cursor)
    cursor.onEnd(() => {
      this.#cursors.delete(cursor)
      statements.release(last, statement)
    })
    return cursor
  }

  /** Runs all statements of the text but the last one. */
  #runUpToLast(
    text: string,
    { length }: readonly SqlInput[],
  ): { readonly last: string; readonly statement: Statement } {
    const statements = this.#statements
    let last = text
    for (;;) {
      const statement = this.#acquire(last)
      if (statement.writes) this.#beginTransaction()
      if (statement.deletes) this.erases = 'deleted'
      if (statement.rest === '') {
        if (length >= statement.valueCount) return { last, statement }
        throw sqlError(
          `the statement needs more values: ${statement.valueCount}, not ${length}; give a value for each \`?\``,
        )
      }
      if (statement.valueCount > 0) {
        throw sqlError(
          'if a text has several SQL statements, only the last statement can have values',
        )
      }
      this.#run(() => statement.native.all())
      statements.release(last, statement)
      last = statement.rest
    }
  }

  #acquire(text: string): Statement {
    try {
      return this.#statements.acquire(text)
    } catch (error) {
      const { schema, functions } = this.#init
      explainMissing(error, this.paged.db, schema, functions)
      throw error
    }
  }

  #beginTransaction(): void {
    this.#checkWritable()
    if (!this.paged.db.isTransaction) this.paged.begin()
  }

  #checkWritable(): void {
    if (this.sections.state.access !== 'reads') return
    throw sqlError(
      'the database cannot be changed in a read: with `readsMax` above 1, GET and HEAD requests are read-only',
    )
  }

  /** Commits the transaction of a turn. The state does not have its changes yet. */
  commit(): void {
    if (this.paged.db.isTransaction) this.#run(() => this.paged.commit())
    this.isAhead = true
    this.isBlank = false
  }

  /** The turn has failed, and has committed nothing. */
  rollBack(): void {
    if (this.paged.db.isTransaction) this.paged.db.exec('ROLLBACK')
    // The disk may be full of what the turn has left there.
    else this.paged.checkpoint(0)
    this.#readSchemaLength()
    // They may know tables that the turn has created.
    this.#statements.clear()
  }

  /** Runs a statement. Some errors make SQLite undo the whole transaction, and the next one would begin another. */
  #run<T>(statement: () => T): T {
    const { db } = this.paged
    const isWriting = db.isTransaction
    try {
      return statement()
    } catch (error) {
      const isBlockedByCursor =
        (error as { errcode?: number }).errcode === SQLITE_LOCKED && this.#cursors.size > 0
      if (isBlockedByCursor) {
        // The rows of unfinished cursors are usually no longer needed.
        this.#interruptCursors(
          'the rows cannot be read any more: a later statement has changed their table; read them with toArray() before that statement',
        )
        return this.#run(statement)
      }
      const explained = this.#explained(error)
      if (isWriting && !db.isTransaction) this.failure = explained
      throw explained
    }
  }

  #explained(error: unknown): unknown {
    const { errcode = 0 } = error as { errcode?: number }
    if (errcode === SQLITE_RANGE) {
      return sqlError(
        'more values were given than the statement has `?`; a `?` within quotes is text, and names such as `:id` get no value',
        error,
      )
    }
    const fileError = fileErrorOf(error)
    if (fileError || errcode !== SQLITE_FULL) return fileError ?? error
    const limit = this.#init.bytesMax()
    const { bytesMax } = this.paged
    const why =
      bytesMax < limit
        ? `a turn cannot write more than ${bytesMax} bytes; write the rest in another turn`
        : `the database would have more than ${limit} bytes (sqlBytesMax)`
    limitReached(bytesMax < limit ? 'fixed.turnBytes' : 'classes.*.sqlBytesMax', why)
    return new AriesError('ARIES_E_STATE_TOO_LARGE', why, { cause: error })
  }

  /** Ends statements whose rows were not read to the end, because their turn is over. */
  endStatements(): void {
    this.#interruptCursors(
      'the rows can only be read in the turn of their statement; read them with toArray() in that turn',
    )
  }

  #interruptCursors(why: string): void {
    for (const cursor of this.#cursors) {
      if (this.#init.dialect && cursor.isNeeded) cursor.bufferRows(ROWS_MAX)
      else cursor.interrupt(why)
    }
  }

  /** Within a transaction. */
  savepoint(): Savepoint {
    const { db } = this.paged
    const name = `turn_${this.#savepoints++}`
    db.exec(`SAVEPOINT ${name}`)
    const end = (how: string): void => {
      this.#savepoints--
      // Some errors have undone the whole transaction.
      if (!this.#isClosed && db.isTransaction) db.exec(`${how}RELEASE ${name}`)
    }
    return {
      undo: () => {
        this.#interruptCursors(
          'the rows cannot be read any more: the changes of their turn were rolled back',
        )
        end(`ROLLBACK TO ${name}; `)
        this.#statements.clear()
      },
      keep: () => {
        end('')
        this.throwIfFailed()
      },
    }
  }

  throwIfFailed(): void {
    if (this.failure !== undefined) throw this.failure
  }

  build(section: string): Uint8Array {
    // Another file may have its number by now.
    if (this.#isClosed)
      throw new Error('the file of the database is closed, because its worker has been closed')
    const { paged, isAhead } = this
    const pageCount = pageCountOf(isAhead ? paged.pageBefore(1) : paged.page(1))
    return rebuildSection(section, {
      pageCount,
      read: (...pages) => paged.readPages(isAhead, ...pages),
    })
  }

  share(): SharedDatabase | undefined {
    const fd = this.isAhead || this.#isClosed ? undefined : this.paged.completeFile()
    return fd === undefined
      ? undefined
      : { file: sharedFile(fd), logs: encodeLogs(this.sections.logs) }
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.paged.close()
  }
}

function input(value: SqlInput, index: number): SQLInputValue {
  return sqliteValue(value, `value ${index + 1} of the statement`)
}
