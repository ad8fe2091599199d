import { createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { pipeline } from 'node:stream/promises'
import { bytes, harmless, table } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { temporaryFolder } from '../../base/files.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { DatabaseDraft } from '../../host/worker/sql/database-draft.ts'
import { readSections } from '../../host/worker/sql/database-image.ts'
import { SQLITE_FULL } from '../../host/worker/sql/file-database.ts'
import { addRegexp } from '../../host/worker/sql/functions.ts'
import { PAGE_BYTES } from '../../host/worker/sql/page-patches.ts'
import { makeFolder, removeFolder } from '../../host/worker/sql/private-folder.ts'
import { CheckpointReader, encodeCheckpoint, SectionSpool } from '../../store/checkpoint.ts'
import { joinVersion, NO_STATE, SCHEMA_LENGTH_MAX } from '../../store/class-version.ts'
import { isOfDatabase } from '../../worker/section.ts'
import type { SqlValue } from '../../worker/sql.ts'
import { type AdminClient, withClient } from '../admin/client.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'

const TABLES = 'SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL'
const CELL_WIDTH_MAX = 80
const SQLITE_READONLY_ROLLBACK = 776

/** `aries sql <class>/<key> [statement]`. The statement runs here, on a copy of the committed database. */
export async function sql(
  id: WorkerId,
  statement: string | undefined,
  options: ReadOptions,
): Promise<void> {
  const { columns, rows } = await withDatabase(id, options, async (path) => {
    return run(path, statement ?? TABLES)
  })
  if (options.json) {
    printJson(rows.map((row) => Object.fromEntries(row.map((v, i) => [columns[i]!, inJson(v)]))))
  } else if (statement === undefined) {
    for (const [text] of rows) print(`${harmless(String(text))};`)
  } else print(tableOf(columns, rows))
}

/** Copies the committed database of a worker to a standard SQLite file and passes its path to `use`. */
export async function withDatabase<T>(
  id: WorkerId,
  options: ReadOptions,
  use: (path: string) => Promise<T>,
): Promise<T> {
  const reader = new CheckpointReader()
  const draft = new DatabaseDraft()
  try {
    const download = async (client: AdminClient): Promise<void> => {
      const file = await client.download('checkpoint', id)
      for await (const piece of file) reader.push(piece as Uint8Array)
    }
    await withProgress(
      async () => `copying the database of ${harmless(formatWorkerId(id))}`,
      () => withClient(options, download),
    )
    for (const { name, value } of reader.finish().sections) {
      if (isOfDatabase(name)) draft.set(name, value)
    }
    const path = draft.finish()
    if (path !== undefined) return await use(path)
    throw new AriesError('ARIES_E_BAD_REQUEST', `${formatWorkerId(id)} has no database`)
  } finally {
    draft.close()
    reader.close()
  }
}

/** Converts a SQLite file to a checkpoint without other state, and passes its path to `use`. */
export async function withCheckpointOf<T>(
  file: string,
  id: WorkerId | undefined,
  use: (path: string) => Promise<T>,
): Promise<T> {
  if (!id) {
    throw new AriesError('ARIES_E_USAGE', 'name the worker for the database: --as <class/key>')
  }
  const folder = makeFolder()
  const spool = new SectionSpool()
  try {
    const checkpoint = join(folder, 'checkpoint')
    let schemaLength: number
    try {
      const copy = join(folder, 'db')
      schemaLength = copyDatabase(file, copy)
      const version = joinVersion({ version: NO_STATE, schemaLength })
      readSections(copy, spool)
      await rm(copy)
      const saved = { epoch: 0, seq: 1, version, sections: [] }
      const pieces = encodeCheckpoint(id, saved, new Date().toISOString(), spool)
      await pipeline(pieces, createWriteStream(checkpoint))
    } catch (error) {
      throw new AriesError('ARIES_E_CHECKPOINT', `${file}: ${whyNoCopy(error)}`)
    }
    if (schemaLength === 0) {
      remark(`${file} has \`PRAGMA user_version = 0\`: all entries of \`schema\` will run on it`)
    }
    return await use(checkpoint).catch((error: unknown) => {
      if ((error as AriesError).code !== 'ARIES_E_CLASS_OLDER') throw error
      const why = `${file} has \`PRAGMA user_version = ${schemaLength}\`, but the \`schema\` of ${id.class} is shorter; deploy the class with the missing entries first`
      throw new AriesError('ARIES_E_CLASS_OLDER', why, { cause: error })
    })
  } finally {
    spool.close()
    removeFolder(folder)
  }
}

/** Copies the database with the page settings of workers. Returns how many `schema` entries have run on it. */
function copyDatabase(file: string, copy: string): number {
  using from = new DatabaseSync(file, { readOnly: true })
  if (!from.prepare('SELECT 1 FROM sqlite_schema').get()) {
    throw new Error('it has no tables; if a program has the file open, copy its `-wal` file, too')
  }
  from.prepare('VACUUM INTO ?').run(copy)
  using to = new DatabaseSync(copy)
  to.exec(`PRAGMA page_size = ${PAGE_BYTES}; PRAGMA auto_vacuum = INCREMENTAL; VACUUM`)
  const schemaLength = to.prepare('PRAGMA user_version').get()!['user_version'] as number
  if (schemaLength >= 0 && schemaLength <= SCHEMA_LENGTH_MAX) return schemaLength
  throw new Error(
    `\`PRAGMA user_version\` is ${schemaLength}; set it to the number of entries of \`schema\` that have been applied to the file`,
  )
}

function whyNoCopy(error: unknown): string {
  const { errcode, message } = error as Error & { readonly errcode?: number }
  if (errcode === SQLITE_FULL) return `the disk with ${temporaryFolder()} is full`
  if (errcode !== SQLITE_READONLY_ROLLBACK) return message
  return 'a program has ended while it changed the file; open it with `sqlite3` once, which undoes the change'
}

interface Found {
  readonly columns: readonly string[]
  readonly rows: readonly SqlValue[][]
}

function run(path: string, text: string): Found {
  const db = new DatabaseSync(path, { readOnly: true })
  try {
    addRegexp(db)
    const statement = db.prepare(text)
    if (statement.sourceSQL.length < text.trimEnd().length)
      throw new Error(
        'the SQL text continues after its first statement; give one statement at a time, with no comment after its semicolon',
      )
    statement.setReturnArrays(true)
    statement.setReadBigInts(true)
    const rows = statement.all() as unknown as SqlValue[][]
    return { columns: statement.columns().map(({ name }) => name), rows: rows.map(exactly) }
  } catch (error) {
    const { message } = error as Error
    const why = message.includes('readonly')
      ? 'this command is read-only, because only the worker can change its database'
      : message
    throw new AriesError('ARIES_E_BAD_REQUEST', `sql: ${why}`, { cause: error })
  } finally {
    db.close()
  }
}

/** Converts integers to numbers, or to texts if a number would not be exact. */
function exactly(row: readonly SqlValue[]): SqlValue[] {
  return row.map((value) => {
    if (typeof value !== 'bigint') return value
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value)
  })
}

function inJson(value: SqlValue): SqlValue {
  return value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value
}

function tableOf(columns: readonly string[], rows: Found['rows']): string {
  const isNumber = (at: number): boolean =>
    rows.length > 0 && rows.every((row) => typeof row[at] === 'number' || row[at] === null)
  return table<readonly SqlValue[]>(
    columns.map((title, at) => ({
      title: harmless(title),
      right: isNumber(at),
      widthMax: CELL_WIDTH_MAX,
      cell: (row) => textOf(row[at]!),
    })),
    rows,
  )
}

function textOf(value: SqlValue): string {
  if (value === null) return 'NULL'
  return value instanceof Uint8Array ? `<${bytes(value.length)}>` : String(value)
}
