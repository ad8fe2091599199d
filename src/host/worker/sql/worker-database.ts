/**
 * The database of a worker, as its turns use it. A turn that writes is a transaction. When the turn is accepted, the
 * pages that it changed become part of the state's changes, which are committed as one record.
 *
 * The state has the whole database, in sections. SQLite works on a copy. The first statement creates it, and it is thrown
 * away when it has a transaction that the state does not accept. These are the parts:
 *
 * - `WorkerDatabase` belongs to one instance of the worker.
 * - `SqliteDatabase` is the copy. It belongs to the `WorkerDatabase`. That of a large database belongs to the state, as its
 *   `source`: the sections are then not in memory, but rebuilt from the copy.
 * - `PagedDatabase` is the connection to SQLite, which finds the changed pages. There is one for databases in memory, and
 *   one for those in files.
 * - `PageSections` writes the changed pages into the sections.
 * - `Erasure` removes deleted rows from the sections.
 * - `DatabaseDraft` is the file of a large database before SQLite opens it.
 */
import { performance } from 'node:perf_hooks'
import type { DatabaseSyncOptions } from 'node:sqlite'
import { setImmediate } from 'node:timers'
import type { Savepoint } from '../../../worker/event-order.ts'
import { isOfDatabase } from '../../../worker/section.ts'
import {
  SQL_DIALECT,
  type Sql,
  type SqlCursor,
  type SqlInput,
  TRANSACTIONS,
  type Transactions,
} from '../../../worker/sql.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { WorkerClass } from '../../../worker/worker.ts'
import { ArrivingSections, LARGE_BYTES } from './arriving-sections.ts'
import { copyGroups, DatabaseDraft, draftOf } from './database-draft.ts'
import { Erasure } from './erasure.ts'
import { fileErrorOf } from './file-database.ts'
import { MemoryDatabase, openInMemory } from './memory-database.ts'
import { hasDatabase } from './page-sections.ts'
import { SqliteDatabase, type SqliteDatabaseInit } from './sqlite-database.ts'
import { sqlError } from './values.ts'

/** Each file takes four descriptors and some memory. Above this, the one that was used least recently is closed. */
const FILES_MAX = 1_000
const openDatabases = new Set<WorkerDatabase>()
/** Limit for small databases that one turn has used. It is much faster to reuse their memory than to get more. */
const SINGLE_USE_MAX = 32
const singleUseDatabases = new Set<WorkerDatabase>()

/** The databases of new workers, with the tables of a schema. */
const emptyDatabases = new WeakMap<readonly string[], Uint8Array>()

/** While a file is rebuilt, the event loop handles other events after each slice. */
const SLICE_MS = 2

/** Undefined: the class has no `schema`. */
export type DatabaseOpener = typeof openDatabase

export function openDatabase(
  state: SectionState,
  workerClass: WorkerClass,
  bytesMax: () => number,
): WorkerDatabase | undefined {
  const { schema, sqlFunctions: functions = {} } = workerClass
  if (!schema) return undefined
  const dialect = workerClass[SQL_DIALECT]
  return new WorkerDatabase({ state, schema, bytesMax, dialect, functions })
}

interface WorkerDatabaseInit extends SqliteDatabaseInit {
  readonly state: SectionState
}

export class WorkerDatabase {
  readonly sql: Sql
  readonly #init: WorkerDatabaseInit
  readonly #erasure = new Erasure()
  #sqlite: SqliteDatabase | undefined
  #isInUse = false
  #uses = 0
  #isClosed = false

  constructor(init: WorkerDatabaseInit) {
    this.#init = init
    const all = (text: TemplateStringsArray, ...values: SqlInput[]): object[] => {
      if (Array.isArray(text?.raw)) return this.#openForTurn().all(text.join('?'), values)
      throw sqlError(
        '`sql` was called as an ordinary function; write sql`…`, or sql.exec(text, ...values) if the text is not a template',
      )
    }
    const exec = (text: string, ...values: SqlInput[]): SqlCursor<object> => {
      return this.#openForTurn().exec(text, values)
    }
    this.sql = Object.assign(all, { exec }) as Sql
    if (init.dialect) Object.assign(all, { [TRANSACTIONS]: this.#transactions() })
  }

  #transactions(): Transactions {
    const commit = (): void => {
      const sqlite = this.#openForTurn()
      sqlite.commit()
      // A file is read one transaction at a time.
      sqlite.paged.findChanges()
    }
    return { commit, undo: () => this.rollBack() }
  }

  /** Whether a statement that only reads needs no change of the schema before. */
  get isReady(): boolean {
    return this.#sqlite?.schemaLength === this.#init.schema.length
  }

  /** Whether the running turn may have changed it. */
  get isTouched(): boolean {
    return this.#sqlite?.isTouched === true
  }

  /** Writes the file of a large database again, if it was thrown away. Undefined: there is nothing to wait for. */
  prepare(): Promise<void> | undefined {
    const { source } = this.#init.state
    const isLost = source instanceof SqliteDatabase && source.isAhead
    return isLost ? this.#rebuildFile(source) : undefined
  }

  async #rebuildFile(lost: SqliteDatabase): Promise<void> {
    const { state } = this.#init
    const draft = new DatabaseDraft()
    try {
      let untilMs = performance.now() + SLICE_MS
      for (const _ of copyGroups(state, draft)) {
        if (performance.now() < untilMs) continue
        await new Promise((resolve) => void setImmediate(resolve))
        // The turn was given up.
        if (this.#isClosed)
          throw new Error('the database was closed, because its worker has been closed')
        untilMs = performance.now() + SLICE_MS
      }
      state.evict([], draft)
      lost.close()
    } catch {
      // The first statement finds the same error.
      draft.close()
    }
  }

  /** Receives a state from the store, without keeping a large database in memory. */
  newSections(): Map<string, Uint8Array> {
    return new ArrivingSections()
  }

  /** Runs new entries of the schema, within a turn, if the worker already has a database. */
  upgrade(): void {
    if (hasDatabase(this.#init.state)) this.#openForTurn()
  }

  /** The time until `erase` is due. Undefined: the state has no deleted rows. */
  get eraseInMs(): number | undefined {
    return this.#erasure.dueInMs(this.#init.state)
  }

  /** The running turn erases rows that earlier ones have deleted, if that is due. It runs no entries of the schema. */
  erase(): void {
    if (this.eraseInMs === 0) this.#use().erases ??= 'due'
  }

  /** Writes the changes of the turn into the state. `accepted` or `rollBack` must follow. */
  commit(): void {
    this.endStatements()
    const sqlite = this.#sqlite
    sqlite?.throwIfFailed()
    if (!sqlite?.isTouched) return
    sqlite.commit()
    try {
      this.#saveChanges(sqlite)
    } catch (error) {
      throw fileErrorOf(error) ?? error
    }
  }

  #saveChanges(sqlite: SqliteDatabase): void {
    const { paged, sections, erases } = sqlite
    const changes = paged.findChanges()
    const page = (no: number): Uint8Array => paged.page(no)
    if (changes) sections.write({ ...changes, pageBefore: (no) => paged.pageBefore(no), page })
    sqlite.erases = undefined
    if (erases) this.#erasure.run(sections, page, erases === 'deleted')
    if (changes && paged.isOutgrown) this.#moveToFile(sqlite)
  }

  /** The state has the changes of the turn already. */
  #moveToFile(small: SqliteDatabase): void {
    this.#sqlite = this.#openFile(draftOf(this.#init.state))
    this.#sqlite.isAhead = true
    small.close()
  }

  /** The turn is over. From now on the file of a large database stands for its sections. */
  accepted(): void {
    this.endStatements()
    const sqlite = this.#sqlite
    if (!sqlite) return
    if (sqlite.isAhead) sqlite.paged.checkpoint()
    sqlite.isAhead = false
    const { state } = this.#init
    const finished = sqlite.sections.takeFinished()
    if (state.source) state.evict(finished, sqlite)
    else if (state.databaseBytes >= LARGE_BYTES) {
      state.evict(Array.from(state.sections.keys()).filter(isOfDatabase), sqlite)
    }
  }

  /** The turn has failed. */
  rollBack(): void {
    const sqlite = this.#sqlite
    const isTouched = sqlite?.isTouched
    this.endStatements()
    if (!sqlite || !isTouched) return
    sqlite.failure = undefined
    sqlite.erases = undefined
    if (sqlite.isAhead) this.#erasure.restart()
    if (sqlite.isAhead || sqlite.isBlank) this.discard()
    else sqlite.rollBack()
  }

  /** Within a turn. */
  savepoint(): Savepoint {
    if (this.#sqlite?.paged.db.isTransaction) return this.#sqlite.savepoint()
    return {
      undo: () => {
        if (this.#sqlite?.failure === undefined) this.rollBack()
      },
      keep: () => this.#sqlite?.throwIfFailed(),
    }
  }

  /** Ends statements whose rows were not read to the end, because their turn is over. */
  endStatements(): void {
    this.#isInUse = false
    this.#sqlite?.endStatements()
  }

  /** Throws the copy away until the next statement. The file of a large database is kept until then. */
  discard(): void {
    this.endStatements()
    openDatabases.delete(this)
    singleUseDatabases.delete(this)
    if (this.#sqlite !== this.#init.state.source) this.#sqlite?.close()
    this.#sqlite = undefined
  }

  /** The state is about to get other sections. */
  forget(): void {
    this.discard()
    this.#erasure.restart()
  }

  /** The worker has left, or has a new instance. The file of a large database stays until its `source` is closed. */
  close(): void {
    const { source } = this.#init.state
    if (source && this.#sqlite === source) this.rollBack()
    this.#isClosed = true
    this.discard()
  }

  /** The open database. */
  #use(): SqliteDatabase {
    // The state is asked first, because a response that is refused there has to be cut.
    const { access } = this.#init.state
    if (this.#isClosed || access === 'none') {
      throw sqlError(
        'the database can only be used in a turn: code that runs after the response, such as a timer, or after the worker has moved, must call a method of its worker',
      )
    }
    this.#sqlite ??= this.#open()
    const sqlite = this.#sqlite
    sqlite.throwIfFailed()
    if (!this.#isInUse) {
      this.#isInUse = true
      this.#uses++
      WorkerDatabase.#noteUse(this)
    }
    return sqlite
  }

  /** The open database, with the tables of the schema. */
  #openForTurn(): SqliteDatabase {
    const { schema } = this.#init
    const sqlite = this.#use()
    sqlite.setLimit()
    if (sqlite.schemaLength < schema.length) {
      sqlite.runNewEntries(schema)
      const { isBlank, paged } = sqlite
      if (isBlank && paged instanceof MemoryDatabase) {
        emptyDatabases.set(schema, new Uint8Array(paged.image))
      }
    }
    return sqlite
  }

  #open(): SqliteDatabase {
    const { state, schema } = this.#init
    const { source } = state
    if (source instanceof SqliteDatabase && !source.isAhead) return source.continueIn(state)
    try {
      const empty = emptyDatabases.get(schema)
      const small = source ? undefined : openInMemory(state, this.#options, empty)
      if (small) {
        const sqlite = new SqliteDatabase(small, this.#init)
        sqlite.isBlank = empty !== undefined && !hasDatabase(state)
        return sqlite
      }
      const draft = source instanceof DatabaseDraft ? source : draftOf(state)
      const sqlite = this.#openFile(draft)
      if (source) state.evict([], sqlite)
      if (source !== draft) source?.close()
      return sqlite
    } catch (error) {
      throw fileErrorOf(error) ?? error
    }
  }

  #openFile(draft: DatabaseDraft): SqliteDatabase {
    return new SqliteDatabase(draft.open(this.#init.state, this.#options), this.#init)
  }

  get #options(): DatabaseSyncOptions {
    return this.#init.dialect ? { enableDoubleQuotedStringLiterals: true } : {}
  }

  /** Closes the file that was used least recently when there are too many. */
  static #noteUse(database: WorkerDatabase): void {
    const isSingleUse = database.#uses === 1 && database.#sqlite!.paged instanceof MemoryDatabase
    const [databases, max] = isSingleUse
      ? [singleUseDatabases, SINGLE_USE_MAX]
      : [openDatabases, FILES_MAX]
    singleUseDatabases.delete(database)
    databases.delete(database)
    databases.add(database)
    if (databases.size <= max) return
    for (const each of databases) {
      if (each.#isInUse || each.#sqlite === each.#init.state.source) continue
      each.discard()
      return
    }
  }
}
