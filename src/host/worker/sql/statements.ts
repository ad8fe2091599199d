/** The cache of compiled statements of one database. Compiling takes longer than running a short statement. */
import {
  constants,
  type DatabaseSync,
  type SQLInputValue,
  type SQLOutputValue,
  type StatementSync,
} from 'node:sqlite'
import type { SqlDialect, SqlFunctions } from '../../../worker/sql.ts'
import { addFunctions, addRegexp } from './functions.ts'
import { type Action, changedTable, changesSchema, mayDelete, mayWrite, refusal } from './rules.ts'
import { sqlError } from './values.ts'

/** The cache is limited, because each text is different if authors write values into it. */
const CACHE_MAX = 100
/** Longer texts are not cached, and are compiled piece by piece: SQLite reads all, but compiles one statement. */
const PIECE_LENGTH = 4_096

/** What remains of a text that has no further statement: spaces, semicolons and comments. */
const NO_STATEMENT = /^(?:[\s;]|--[^\n]*(?:\n|$)|\/\*(?:[^*]|\*(?!\/))*\*\/)*$/

/** Number of values for each text. Shared by all databases, because counting them takes long. */
const valueCounts = new Map<string, number>()
const TEXTS_MAX = 1_000
/** Longer texts are rare, and often have values within them. */
const TEXT_LENGTH_MAX = 2_000

export interface Statement {
  /** Returns rows as arrays if it is the last statement of its text. The rows of the others are not read. */
  readonly native: StatementSync
  readonly columnNames: readonly string[]
  /** False: it certainly changes nothing. */
  readonly writes: boolean
  readonly deletes: boolean
  readonly changesSchema: boolean
  /** How many values it needs. */
  readonly valueCount: number
  /** The text of the statements after it. Empty: there are none. */
  readonly rest: string
  /** Number of schema changes before it was compiled. */
  readonly schemaChanges: number
  isInUse: boolean
}

/** What a class adds to SQLite. */
export interface SqlExtensions {
  readonly dialect?: SqlDialect | undefined
  readonly functions?: SqlFunctions | undefined
}

export class Statements {
  readonly #db: DatabaseSync
  readonly #dialect: SqlDialect | undefined
  #countChanges: StatementSync | undefined
  /** Oldest first. An LRU order would take longer than compiling some statements again. */
  readonly #cache = new Map<string, Statement>()
  #schemaChanges = 0
  /** The actions of the statement that is being compiled. Undefined for Aries' own statements. */
  #actions: Action[] | undefined
  #refusal: string | undefined
  /** Tables whose rows the running entry of the schema may change. */
  #changedTables: Set<string> | undefined

  constructor(db: DatabaseSync, { dialect, functions = {} }: SqlExtensions = {}) {
    this.#db = db
    this.#dialect = dialect
    if (!dialect) {
      addRegexp(db)
      addFunctions(db, functions)
    }
    // SQLite also asks when it compiles a known statement again, and within other statements.
    db.setAuthorizer((action, name, value) => {
      if (!this.#actions) return constants.SQLITE_OK
      const why = this.#dialect
        ? this.#dialect.refusal(action, name, value)
        : refusal([action, name, value], this.#changedTables !== undefined)
      if (why === undefined) {
        this.#actions.push([action, name, value])
        return constants.SQLITE_OK
      }
      this.#refusal = why
      return constants.SQLITE_DENY
    })
  }

  /** Runs an entry of the schema. Adds the tables to `changed` whose rows it may have changed. */
  runEntry(text: string, changed: Set<string>): void {
    this.#changedTables = changed
    try {
      for (let rest = text; rest !== '';) {
        const statement = this.#compile(rest)
        statement.native.all()
        rest = statement.rest
      }
    } finally {
      this.#changedTables = undefined
      this.clear()
    }
  }

  /** Returns the first statement of the text, compiled. Call `release` when it has ended. */
  acquire(text: string): Statement {
    const cached = text.length > PIECE_LENGTH ? undefined : this.#cache.get(text)
    // A statement that has failed is never released.
    if (!cached || cached.isInUse) return this.#compile(text)
    cached.isInUse = true
    return cached
  }

  release(text: string, statement: Statement): void {
    statement.isInUse = false
    if (statement.changesSchema) this.clear()
    if (text.length > PIECE_LENGTH || statement.schemaChanges !== this.#schemaChanges) return
    if (this.#cache.get(text) === statement) return
    this.#cache.set(text, statement)
    if (this.#cache.size <= CACHE_MAX) return
    const [oldest] = this.#cache.keys()
    this.#cache.delete(oldest!)
  }

  /** Runs the statement to its end. Integers of its rows may be big ones. */
  all({ native, writes }: Statement, values: readonly SQLInputValue[]): SQLOutputValue[][] {
    const run = (): SQLOutputValue[][] => native.all(...values) as unknown as SQLOutputValue[][]
    const isExact = writes || this.#dialect !== undefined
    native.setReadBigInts(isExact)
    try {
      return run()
    } catch (error) {
      if (isExact || (error as NodeJS.ErrnoException).code !== 'ERR_OUT_OF_RANGE') throw error
      // Few rows have integers that are no exact numbers, and most are read faster without them.
      native.setReadBigInts(true)
      return run()
    }
  }

  /** How many rows were changed since the database was opened. */
  get changes(): number {
    this.#countChanges ??= this.#db.prepare('SELECT total_changes() AS count')
    return this.#countChanges.get()!['count'] as number
  }

  /** Tables may have changed, and with them the columns of statements. */
  clear(): void {
    this.#schemaChanges++
    this.#cache.clear()
  }

  #compile(text: string): Statement {
    for (let length = PIECE_LENGTH; length < text.length; length *= 2) {
      const statement = this.#compileIn(text, length)
      if (statement) return statement
    }
    return this.#compileIn(text, text.length)!
  }

  /** Undefined: the first statement may be longer than this. */
  #compileIn(text: string, length: number): Statement | undefined {
    const actions: Action[] = []
    this.#actions = actions
    this.#refusal = undefined
    try {
      const native = this.#db.prepare(text.slice(0, length))
      const { sourceSQL } = native
      if (length < text.length && sourceSQL.length === length) return undefined
      const after = text.slice(sourceSQL.length)
      const rest = NO_STATEMENT.test(after) ? '' : after
      const isLast = rest === ''
      const isRead = isLast && !this.#changedTables
      if (isRead) native.setReturnArrays(true)
      // Integers that cannot be read as numbers would be an error.
      if (!isRead || this.#dialect) native.setReadBigInts(true)
      for (const action of this.#changedTables ? actions : []) {
        const table = changedTable(action, sourceSQL)
        if (table !== undefined) this.#changedTables!.add(table)
      }
      return {
        native,
        columnNames: isLast ? native.columns().map(({ name }) => name) : [],
        // SQLite reports nothing for VACUUM.
        writes: actions.length === 0 || actions.some(mayWrite),
        deletes: actions.some(mayDelete),
        changesSchema: actions.some(changesSchema),
        valueCount: this.#valuesOf(sourceSQL),
        rest,
        schemaChanges: this.#schemaChanges,
        isInUse: true,
      }
    } catch (error) {
      if (this.#refusal) throw sqlError(this.#refusal, error)
      if (length < text.length) return undefined
      throw error
    } finally {
      this.#actions = undefined
    }
  }

  /** Without a value, SQLite would use NULL. */
  #valuesOf(text: string): number {
    if (!text.includes('?')) return 0
    const cached = valueCounts.get(text)
    if (cached !== undefined) return cached
    const count = this.#countValues(text)
    if (valueCounts.size === TEXTS_MAX) valueCounts.clear()
    if (text.length <= TEXT_LENGTH_MAX) valueCounts.set(text, count)
    return count
  }

  #countValues(text: string): number {
    if (/^\s*EXPLAIN/i.test(text)) return 0
    const program = this.#db.prepare(`EXPLAIN ${text}`).all()
    const used = program.filter(({ opcode }) => opcode === 'Variable')
    return Math.max(0, ...used.map(({ p1 }) => p1 as number))
  }
}
