import type { PoolClient, QueryResult } from 'pg'
import type { WorkerId } from '../../../base/identity.ts'
import { Batcher } from '../../batcher.ts'
import type { BeginLoad, LoadedWorker, Section } from '../../store.ts'
import { newestWith, WORKER } from './records.ts'
import type { Row, Session } from './session.ts'
import { CONNECTIONS_KEPT } from './url.ts'

/** Limits concurrent work. `pg.Pool` would open a connection for each waiting query, and wait for that one. */
class ConcurrencyLimit {
  readonly #waiting: (() => void)[] = []
  #free: number

  constructor(count: number) {
    this.#free = count
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      return await work()
    } finally {
      const next = this.#waiting.shift()
      if (next) next()
      else this.#free++
    }
  }
}

/** Limits of one combined read: number of workers, and total bytes of their states. */
const BATCH_MAX = 100
const BATCH_BYTES_MAX = 4 * 1024 * 1024
/** Large reads at a time. Half of the open connections, so that commits can continue. */
const LARGE_MAX = CONNECTIONS_KEPT / 2

/**
 * Reads the smallest states first, up to the byte limit. For the others it only returns that they
 * do not fit, which PostgreSQL knows without reading their values.
 */
const LOAD_BATCH = {
  name: 'aries-load-together',
  text: `SELECT w.n, w.epoch, w.seq, w.version, w.fits, s.name, s.value
    FROM (
      SELECT i.n, w.id, w.epoch, w.seq, w.version,
        sum(b.bytes) OVER (ORDER BY b.bytes, i.n) <= ${BATCH_BYTES_MAX} AS fits
      FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS i (class, key, n)
        CROSS JOIN ${WORKER}
        CROSS JOIN LATERAL (SELECT coalesce(sum(octet_length(value)), 0)::bigint AS bytes
          FROM aries_sections WHERE worker = w.id) b
    ) w
      LEFT JOIN LATERAL (SELECT * FROM aries_sections WHERE worker = w.id AND w.fits) s ON true
    ORDER BY w.n, s.name`,
}
const HEAD = {
  name: 'aries-load-worker',
  text: `SELECT id, epoch, seq, version FROM aries_workers WHERE class = $1 AND ${newestWith('key', '$2')}`,
}
/** The next sections of a state, and at least one. PostgreSQL knows the size of a value without reading it. */
const SLICE = {
  name: 'aries-load-slice',
  text: `SELECT name, value FROM (
      SELECT name, value, sum(octet_length(value)) OVER (ORDER BY name) - octet_length(value) AS before
      FROM (SELECT * FROM aries_sections WHERE worker = $1 AND name > $2 ORDER BY name LIMIT 1000) s
    ) s WHERE before < ${BATCH_BYTES_MAX} ORDER BY name`,
}

/** Reads states, small ones together: after the death of a node, all its workers open at once. */
export class Loads {
  readonly #session: Session
  readonly #batches: Batcher<WorkerId, LoadedWorker | 'large' | undefined>
  readonly #large = new ConcurrencyLimit(LARGE_MAX)

  constructor(session: Session) {
    this.#session = session
    this.#batches = new Batcher((ids) => this.#loadBatch(ids), BATCH_MAX)
  }

  async load(id: WorkerId, begin?: BeginLoad): Promise<LoadedWorker | undefined> {
    const loaded = await this.#batches.add(id)
    if (loaded !== 'large') return loaded
    return this.#large.run(() => this.#session.useLong((client) => loadLarge(client, id, begin)))
  }

  close(): Promise<void> {
    return this.#batches.close()
  }

  async #loadBatch(ids: readonly WorkerId[]): Promise<(LoadedWorker | 'large' | undefined)[]> {
    const values = [ids.map((id) => id.class), ids.map(({ key }) => key)]
    const rows: Row[][] = ids.map(() => [])
    for (const row of await this.#session.query(LOAD_BATCH, values)) {
      rows[Number(row['n']) - 1]!.push(row)
    }
    return rows.map((each) => {
      return each[0]?.['fits'] === false ? 'large' : toLoaded(each)
    })
  }
}

/** See `prepare` in `store.ts`. */
export async function prepareLoad(client: PoolClient): Promise<void> {
  await client.query({ ...LOAD_BATCH, values: [[], []] })
  await client.query({ ...HEAD, values: ['', ''] })
  await client.query({ ...SLICE, values: [0, ''] })
}

/** Reads a state in slices, within a transaction that sees one turn of the worker. */
async function loadLarge(
  client: PoolClient,
  id: WorkerId,
  begin: BeginLoad | undefined,
): Promise<LoadedWorker | undefined> {
  await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY')
  const worker = (await client.query<Row>({ ...HEAD, values: [id.class, id.key] })).rows[0]
  const sections: Section[] = []
  const sink = worker && (await begin?.())
  for (let after: string | undefined = ''; worker && after !== undefined;) {
    const { rows }: QueryResult<Row> = await client.query({
      ...SLICE,
      values: [worker['id'], after],
    })
    for (const { name, value } of rows as unknown as Section[]) {
      if (sink) sink.set(name, value)
      else sections.push({ name, value })
    }
    after = rows.at(-1)?.['name'] as string | undefined
  }
  await client.query('COMMIT')
  return worker && { ...headOf(worker), sections }
}

function headOf(row: Row): Omit<LoadedWorker, 'sections'> {
  const [epoch, seq, version] = ['epoch', 'seq', 'version'].map((name) => Number(row[name]))
  return { epoch: epoch!, seq: seq!, version: version! }
}

/** `rows` has one row for each section. A worker without sections has one row without a name. */
function toLoaded(rows: readonly Row[]): LoadedWorker | undefined {
  const [first] = rows
  if (first === undefined) return undefined
  const sections = rows
    .filter((row) => row['name'] !== null)
    .map((row) => ({ name: String(row['name']), value: row['value'] as Uint8Array }))
  return { ...headOf(first), sections }
}
