/** D1: each database is the SQL database of a worker. */
import { constants } from 'node:sqlite'
import type { Workers } from '../../worker/calls.ts'
import {
  SQL_DIALECT,
  type SqlDialect,
  type SqlInput,
  type SqlValue,
  transactionsOf,
} from '../../worker/sql.ts'
import { BEFORE_DEPLOY, type WorkerClass } from '../../worker/worker.ts'
import { toText } from '../http/arguments.ts'
import { currentContext } from '../http/event-context.ts'
import { dialect } from '../storage/sql-dialect.ts'
import { explained } from '../storage/sql-errors.ts'
import { type DatabaseSettings, STORE_CLASSES } from '../wrangler/stores.ts'
import { bytesOf } from './bytes.ts'
import {
  checkMigrations,
  type MigrationCalls,
  migrate,
  migratedIn,
  TOGETHER,
} from './d1-migrations.ts'
import { StoreWorker } from './store-worker.ts'

interface Query {
  readonly text: string
  readonly values: readonly SqlInput[]
  /** A list among the values is no bytes. The statement fails with this when it runs. */
  readonly refusal?: Error | undefined
}

interface Answer {
  readonly columns: readonly string[]
  readonly rows: readonly (readonly SqlValue[])[]
  readonly meta: object
}

type Outcome = { readonly answers: readonly Answer[] } | { readonly error: string }

interface DatabaseCalls {
  query(queries: readonly Query[]): Promise<Outcome>
}

/** The dialect of Durable Objects, on which Cloudflare's D1 is based, too. */
const ownDialect: SqlDialect = {
  ...dialect,
  refusal(action, name, value) {
    const { SQLITE_SAVEPOINT, SQLITE_TRANSACTION } = constants
    if (action !== SQLITE_SAVEPOINT && action !== SQLITE_TRANSACTION) {
      return dialect.refusal(action, name, value)
    }
    if (value === TOGETHER) return undefined
    return 'SQL cannot begin or end a transaction here; `batch` runs statements as one transaction'
  },
}

/** `databases`: by the key of their worker. */
export function databaseWorker(databases: Readonly<Record<string, DatabaseSettings>>): WorkerClass {
  return class extends StoreWorker implements DatabaseCalls, MigrationCalls {
    static override readonly schema: readonly string[] = []
    static readonly [SQL_DIALECT] = ownDialect
    #migrationFailure: string | undefined

    static async [BEFORE_DEPLOY](workers: Workers): Promise<string[]> {
      const migrated: string[] = []
      for (const [key, settings] of Object.entries(databases)) {
        if (await checkMigrations(workers, key, settings)) migrated.push(key)
      }
      return migrated
    }

    /** As at Cloudflare, the database serves on if a migration fails. A start of nodes has no old code to go back to. */
    override start(): void {
      const settings = databases[this.key]
      this.#migrationFailure = settings && migrate(this.sql, settings)
      if (this.#migrationFailure !== undefined) console.error(this.#migrationFailure)
    }

    async migrated(table: string): Promise<readonly string[]> {
      return migratedIn(this.sql, table)
    }

    async tryMigrations(settings: DatabaseSettings): Promise<string | undefined> {
      const why = migrate(this.sql, settings)
      transactionsOf(this.sql).undo()
      return why
    }

    async query(queries: readonly Query[]): Promise<Outcome> {
      return this.#together(() => queries.map((query) => this.#run(query)))
    }

    /** Returns errors as results, so that they are not logged as failures of the worker. */
    #together(run: () => readonly Answer[]): Outcome {
      this.sql.exec(`SAVEPOINT ${TOGETHER}`)
      try {
        return { answers: explained(run) }
      } catch (error) {
        this.sql.exec(`ROLLBACK TO ${TOGETHER}`)
        const why = error instanceof Error ? error.message : String(error)
        return { error: this.#migrationFailure ? `${why} (${this.#migrationFailure})` : why }
      } finally {
        this.sql.exec(`RELEASE ${TOGETHER}`)
      }
    }

    #run({ text, values }: Query): Answer {
      const beganMs = performance.now()
      const before = this.#totals()
      const cursor = this.sql.exec(text, ...values)
      const rows = Array.from(cursor.raw(), (row) => row.map(asNumber))
      const after = this.#totals()
      const changes = after.changes - before.changes
      const size = this.sql.exec<{ bytes: number }>(
        'SELECT page_count * page_size AS bytes FROM pragma_page_count(), pragma_page_size()',
      )
      const meta = {
        served_by: this.node,
        duration: performance.now() - beganMs,
        changes,
        last_row_id: after.id,
        changed_db: changes > 0,
        size_after: Number(size.one().bytes),
        rows_read: rows.length,
        rows_written: changes,
      }
      return { columns: cursor.columnNames, rows, meta }
    }

    #totals(): { readonly changes: number; readonly id: number } {
      const totals = this.sql.exec<{ changes: bigint; id: bigint }>(
        'SELECT total_changes() AS changes, last_insert_rowid() AS id',
      )
      const { changes, id } = totals.one()
      return { changes: Number(changes), id: Number(id) }
    }
  }
}

/** `env.DB` */
export class D1Database {
  readonly #key: string

  constructor(key: string) {
    this.#key = key
  }

  prepare(text: string): D1Statement {
    return new D1Statement(this.#run, { text: toText(text), values: [] })
  }

  async batch(statements: readonly D1Statement[]): Promise<object[]> {
    if (statements.length === 0) throw failure('D1_ERROR', 'No SQL statements detected.')
    return (await this.#run(statements.map((each) => D1Statement.queryOf(each)))).map(resultOf)
  }

  /** Runs one statement per line, as at Cloudflare. */
  async exec(text: string): Promise<{ readonly count: number; readonly duration: number }> {
    const beganMs = performance.now()
    const lines = text.split('\n').filter((line) => !/^\s*(?:--|$)/.test(line))
    await this.#run(lines.map((line) => ({ text: line, values: [] })))
    return { count: lines.length, duration: performance.now() - beganMs }
  }

  /** Sessions have no effect, because there are no replicas. */
  withSession(): object {
    return {
      prepare: (text: string) => this.prepare(text),
      batch: (statements: readonly D1Statement[]) => this.batch(statements),
      getBookmark: () => null,
    }
  }

  async dump(): Promise<never> {
    throw new Error('D1_ERROR: dump() is not supported; use `aries checkpoint --sqlite`')
  }

  readonly #run = async (queries: readonly Query[]): Promise<readonly Answer[]> => {
    for (const { refusal } of queries) if (refusal) throw refusal
    const { workers } = currentContext()
    const database = workers.get<DatabaseCalls>(STORE_CLASSES.database, this.#key)
    const outcome = await database.call.query(queries)
    if ('answers' in outcome) return outcome.answers
    throw failure('D1_ERROR', outcome.error)
  }
}

type Run = (queries: readonly Query[]) => Promise<readonly Answer[]>

class D1Statement {
  readonly #run: Run
  readonly #query: Query

  constructor(run: Run, query: Query) {
    this.#run = run
    this.#query = query
  }

  static queryOf(statement: D1Statement): Query {
    return statement.#query
  }

  bind(...values: readonly unknown[]): D1Statement {
    const { text } = this.#query
    const bound = values.map(checked)
    const refusal = bound.find((value) => value instanceof Error)
    if (refusal) return new D1Statement(this.#run, { text, values: [], refusal })
    return new D1Statement(this.#run, { text, values: bound as SqlInput[] })
  }

  async first(column?: string): Promise<unknown> {
    const { columns, rows } = await this.#answer()
    const [row] = rows
    if (!row) return null
    if (column === undefined) return objectOf(columns, row)
    const at = columns.lastIndexOf(toText(column))
    if (at >= 0) return plain(row[at]!)
    throw failure('D1_COLUMN_NOTFOUND', `Column not found (${column})`)
  }

  async all(): Promise<object> {
    return resultOf(await this.#answer())
  }

  run(): Promise<object> {
    return this.all()
  }

  async raw(options?: { readonly columnNames?: boolean }): Promise<unknown[][]> {
    const { columns, rows } = await this.#answer()
    const values = rows.map((row) => row.map(plain))
    return options?.columnNames ? [[...columns], ...values] : values
  }

  async #answer(): Promise<Answer> {
    return (await this.#run([this.#query]))[0]!
  }
}

function resultOf({ columns, rows, meta }: Answer): object {
  return { success: true, meta, results: rows.map((row) => objectOf(columns, row)) }
}

function objectOf(columns: readonly string[], row: readonly SqlValue[]): object {
  return Object.fromEntries(columns.map((name, i) => [name, plain(row[i]!)]))
}

/** The dialect returns integers as `bigint`. */
function asNumber<T>(value: T): Exclude<T, bigint> | number {
  return typeof value === 'bigint' ? Number(value) : (value as Exclude<T, bigint>)
}

/** D1 returns bytes as an array of numbers. */
function plain(value: SqlValue): unknown {
  return value instanceof Uint8Array ? Array.from(value) : value
}

/** With a cause, from which projects may read the reason. */
function failure(name: string, why: string): Error {
  return new Error(`${name}: ${why}`, { cause: new Error(why) })
}

/** D1 gets values as JSON, and bytes as a list of numbers. */
function checked(value: unknown): SqlInput | Error {
  if (value === null || typeof value === 'string') return value
  if (typeof value === 'number') return Number.isFinite(value) ? value : null
  if (typeof value === 'boolean') return Number(value)
  if (Array.isArray(value) || ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
    const isList = Array.isArray(value) || Reflect.get(value, 'BYTES_PER_ELEMENT') > 1
    // A copy, because the caller may change its buffer before the statement runs.
    if (!isList) return bytesOf(value as ArrayBuffer).slice()
    const items = Array.from(value as ArrayLike<unknown>)
    return items.every(isByte) ? Uint8Array.from(items) : typeFailure(value)
  }
  throw typeFailure(value)
}

function typeFailure(value: unknown): Error {
  const why = `Type '${typeof value}' not supported for value '${toText(value)}'`
  return failure('D1_TYPE_ERROR', why)
}

function isByte(item: unknown): item is number {
  return typeof item === 'number' && Number.isInteger(item) && item >= 0 && item < 256
}
