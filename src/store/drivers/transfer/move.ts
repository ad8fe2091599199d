/**
 * Moves a store from SQLite to PostgreSQL. The database is closed to all other users until its last transaction, and the
 * file is sealed before that one, so the two never accept writes at once. Each call continues where another has ended.
 */
import { statSync } from 'node:fs'
import { DatabaseSync, type SQLOutputValue } from 'node:sqlite'
import type { ClientBase } from 'pg'
import { AriesError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { DURABLE, waitForStandby } from '../postgres/durable.ts'
import { ARRIVING, migrate } from '../postgres/migrate.ts'
import type { Session } from '../postgres/session.ts'
import { BEGIN } from '../postgres/settings.ts'
import { postgresDescription } from '../postgres/url.ts'
import { ARRIVED, BYTES_MAX, MOVED, OWN_NOTES, ROWS_MAX, TABLES, withSession } from './tables.ts'

type Values = SQLOutputValue[]

const BUSY_MS = 5_000
/** An arbitrary id for an advisory lock. */
const MOVE_LOCK = 4_127_431_538
/** The state of a worker changes only together with its row. */
const WORKERS = `SELECT id, class, key,
  concat_ws(' ', length(class), class, length(key), key, incarnation, epoch, seq) AS summary FROM aries_workers`
const HAS_DATA = `SELECT FROM aries_meta WHERE name = 'cluster'
  UNION SELECT FROM aries_nodes UNION SELECT FROM aries_jobs UNION (SELECT FROM aries_workers LIMIT 1)`

/** Triggers also bind the processes that have the file open. Deleting the note makes the file a store again. */
const SEAL = TABLES.flatMap((table) =>
  ['INSERT', 'UPDATE', ...(table === 'aries_meta' ? [] : ['DELETE'])].map(
    (write) => `CREATE TRIGGER IF NOT EXISTS ${table}_${write} BEFORE ${write} ON ${table}
      WHEN EXISTS (SELECT 1 FROM aries_meta WHERE name = '${MOVED}')
      BEGIN SELECT RAISE(ABORT, 'this file is only a backup, because the store has moved to PostgreSQL'); END;`,
  ),
).join('')

export function isSealed(file: string): boolean {
  using db = new DatabaseSync(file, { readOnly: true, timeout: BUSY_MS })
  return noteIn(db, MOVED) !== undefined
}

/**
 * `copy` brings the database up to date, while nodes use the file. `finish` also seals the file, and opens the database.
 * Throws `ARIES_E_STORE_OTHER` if the database has other data.
 */
export async function moveStore(
  log: Logger,
  { file, url }: { readonly file: string; readonly url: string },
  step: 'copy' | 'finish',
): Promise<void> {
  const { ino } = statSync(file)
  using db = new DatabaseSync(file, { timeout: BUSY_MS })
  const check = (client: ClientBase) => migrate(client, log, { mayBeArriving: true })
  await withSession({ log, check }, url, async (session) => {
    const move = new Move(db, session, `${noteIn(db, 'cluster')} ${ino}`)
    if (await move.reserve(postgresDescription(url))) await move[step]()
  })
}

class Move {
  readonly #db: DatabaseSync
  readonly #session: Session
  /** Names the cluster and its file. */
  readonly #source: string

  constructor(db: DatabaseSync, session: Session, source: string) {
    this.#db = db
    this.#session = session
    this.#source = source
  }

  /** Closes the database to others. False: this move has already ended. */
  reserve(description: string): Promise<boolean> {
    return this.#transaction(async (client, notes) => {
      // A server that cannot commit must show that before the seal.
      await waitForStandby(client)
      const arriving = notes.get(ARRIVING)
      if (arriving === this.#source) return true
      if (this.#hasArrived(notes)) return false
      const isOfOtherCluster = arriving && arriving.split(' ')[0] !== this.#source.split(' ')[0]
      if (isOfOtherCluster || (!arriving && (await run(client, HAS_DATA)).length > 0))
        throw new AriesError(
          'ARIES_E_STORE_OTHER',
          `${description} already has the data of a cluster; name an empty database`,
        )
      // What is there is a copy of an earlier file of this cluster.
      await client.query('TRUNCATE aries_workers, aries_sections')
      await run(client, 'DELETE FROM aries_meta WHERE name = $1', ARRIVING)
      await insert(client, 'aries_meta', [[ARRIVING, this.#source]])
      return true
    })
  }

  async copy(): Promise<void> {
    for (let afterId: number | undefined = 0; afterId !== undefined;) {
      const fromId: number = afterId
      afterId = await this.#whileArriving((client) => this.#copyWorkers(client, fromId))
    }
  }

  async finish(): Promise<void> {
    const db = this.#db
    // If anything fails before the seal, this lock just ends, and the file is still the store.
    db.exec('PRAGMA synchronous = FULL; BEGIN IMMEDIATE')
    await this.copy()
    await this.#whileArriving(async (client) => {
      await run(client, `DELETE FROM aries_meta WHERE name NOT IN ('schema', 'id')`)
      await insert(client, 'aries_meta', [[ARRIVED, this.#source]])
      await insert(client, 'aries_meta', this.#rows(`aries_meta WHERE name NOT IN ${OWN_NOTES}`))
      for (const table of ['aries_nodes', 'aries_jobs'])
        await insert(client, table, this.#rows(table))
      await run(
        client,
        "SELECT setval(pg_get_serial_sequence('aries_workers', 'id'), max(id)) FROM aries_workers",
      )
      if (noteIn(db, MOVED) !== undefined) return
      db.exec(`INSERT INTO aries_meta VALUES ('${MOVED}', datetime()); ${SEAL} COMMIT`)
    })
  }

  /** Makes the next workers the same in both stores. Resolves with the last id, or with undefined after the last worker. */
  async #copyWorkers(client: ClientBase, afterId: number): Promise<number | undefined> {
    const db = this.#db
    // A worker and its sections must be of one moment.
    db.exec('SAVEPOINT reading')
    try {
      const own = db.prepare(`${WORKERS} WHERE id > ? ORDER BY id LIMIT ?`).all(afterId, ROWS_MAX)
      const lastId = own.at(-1)?.['id'] as number | undefined
      const range = [afterId, lastId ?? Number.MAX_SAFE_INTEGER]
      const copied = await run(client, `${WORKERS} WHERE id > $1 AND id <= $2`, ...range)
      const stale = new Map(copied.map(({ id, summary }) => [id, summary]))
      const changed = own.filter(
        ({ id, summary }) => stale.get(id) !== summary || !stale.delete(id),
      )
      if (stale.size + changed.length === 0) return lastId
      const column = (name: string): Values => changed.map((row) => row[name]!)
      // A worker that was deleted and created again has another id.
      await run(
        client,
        `WITH gone AS (DELETE FROM aries_workers WHERE id = ANY ($1::bigint[] || ARRAY(
           SELECT id FROM unnest($2::text[], $3::text[]) AS named (class, key)
             JOIN aries_workers USING (class, key))) RETURNING id)
         DELETE FROM aries_sections WHERE worker = ANY (ARRAY(SELECT id FROM gone))`,
        [...stale.keys()],
        column('class'),
        column('key'),
      )
      const ids = `(${column('id').join()})`
      await insert(client, 'aries_workers', this.#rows(`aries_workers WHERE id IN ${ids}`))
      await insert(client, 'aries_sections', this.#rows(`aries_sections WHERE worker IN ${ids}`))
      return lastId
    } finally {
      db.exec('RELEASE reading')
    }
  }

  *#rows(from: string): Iterable<Values> {
    const statement = this.#db.prepare(`SELECT * FROM ${from}`)
    for (const row of statement.iterate()) yield Object.values(row)
  }

  #hasArrived(notes: ReadonlyMap<string, string>): boolean {
    return notes.get(ARRIVED) === this.#source && noteIn(this.#db, MOVED) !== undefined
  }

  /** Skips `work` if the move has ended, by another process or by a commit whose answer was lost. */
  #whileArriving<T>(work: (client: ClientBase) => Promise<T>): Promise<T | undefined> {
    return this.#transaction(async (client, notes) => {
      if (notes.get(ARRIVING) === this.#source) return work(client)
      if (this.#hasArrived(notes)) return undefined
      throw new AriesError('ARIES_E_STORE', 'the database was changed during the move; try again')
    })
  }

  /** One at a time in all processes. The session may repeat `work`. */
  #transaction<T>(
    work: (client: ClientBase, notes: ReadonlyMap<string, string>) => Promise<T>,
  ): Promise<T> {
    return this.#session.use(async (client) => {
      await client.query(BEGIN)
      await run(client, `SELECT pg_advisory_xact_lock(${MOVE_LOCK}), ${DURABLE}`)
      const notes = await run(
        client,
        'SELECT * FROM aries_meta WHERE name IN ($1, $2)',
        ARRIVING,
        ARRIVED,
      )
      const result = await work(client, new Map(notes.map(({ name, value }) => [name, value])))
      await client.query('COMMIT')
      return result
    })
  }
}

function noteIn(db: DatabaseSync, name: string): SQLOutputValue | undefined {
  return db.prepare('SELECT value FROM aries_meta WHERE name = ?').get(name)?.['value']
}

async function run(client: ClientBase, text: string, ...values: unknown[]) {
  return (await client.query({ text, values })).rows
}

async function insert(client: ClientBase, table: string, rows: Iterable<Values>): Promise<void> {
  let [tuples, values, bytes] = [[] as string[], [] as Values, 0]
  const flush = async (): Promise<void> => {
    const text = `INSERT INTO ${table} OVERRIDING SYSTEM VALUE VALUES ${tuples.join()}`
    if (tuples.length > 0) await client.query({ text, values })
    ;[tuples, values, bytes] = [[], [], 0]
  }
  for (const row of rows) {
    tuples.push(`(${row.map((value) => `$${values.push(value)}`).join()})`)
    for (const value of row) bytes += (value as Partial<Uint8Array>).length ?? 0
    if (tuples.length >= ROWS_MAX || bytes >= BYTES_MAX) await flush()
  }
  await flush()
}
