/**
 * Writes to each data server by itself, whatever its role, without Aries. If two servers acknowledge writes at once, or
 * a stale standby is promoted, acknowledged rows are missing at the end.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { until } from '../../test/helpers/until.ts'
import { PASSWORDS } from './managed-store.ts'

const PAUSE_MS = { afterWrite: 50, afterRefusal: 250 }
const TIMEOUT_MS = 5_000
const TABLE = 'CREATE TABLE IF NOT EXISTS direct_writes (id int PRIMARY KEY, padding text)'
/** Too large for one packet. */
const PADDING = 'x'.repeat(1_900)

export class DirectWrites {
  readonly #pools: pg.Pool[]
  readonly #acknowledged: number[] = []
  #loops: Promise<void>[] = []
  #lastId = 0
  #isStopped = false

  constructor(hosts: readonly string[], port = 5432) {
    this.#pools = hosts.map((host) =>
      new pg.Pool({
        host,
        port,
        user: 'aries',
        password: PASSWORDS.STORE_PASSWORD,
        database: 'aries',
        ssl: { rejectUnauthorized: false },
        max: 1,
        connectionTimeoutMillis: TIMEOUT_MS,
        query_timeout: TIMEOUT_MS,
        allowExitOnIdle: true,
      }).on('error', () => {}),
    )
  }

  get count(): number {
    return this.#acknowledged.length
  }

  async start(): Promise<this> {
    await this.#atPrimary(TABLE)
    this.#loops = this.#pools.map((pool) => this.#writeTo(pool))
    return this
  }

  /** Resolves when so many further writes are acknowledged. */
  async goOn(writes = 20): Promise<void> {
    const wanted = this.count + writes
    await until('writes are acknowledged', () => this.count >= wanted)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#loops)
  }

  /** The ids of the acknowledged writes that the primary lacks. */
  async lost(): Promise<number[]> {
    const acknowledged = [...this.#acknowledged]
    // Only a primary takes this lock.
    const rows = await this.#atPrimary('SELECT id FROM direct_writes FOR KEY SHARE')
    const kept = new Set(rows.map(({ id }) => id))
    return acknowledged.filter((id) => !kept.has(id))
  }

  async #atPrimary(text: string): Promise<{ id: number }[]> {
    let rows: { id: number }[] = []
    await until(text, async () => {
      rows = (await Promise.any(this.#pools.map((pool) => pool.query<{ id: number }>(text)))).rows
      return true
    })
    return rows
  }

  async #writeTo(pool: pg.Pool): Promise<void> {
    while (!this.#isStopped) {
      const id = ++this.#lastId
      try {
        await pool.query('INSERT INTO direct_writes VALUES ($1, $2)', [id, PADDING])
        this.#acknowledged.push(id)
        await sleep(PAUSE_MS.afterWrite)
      } catch {
        await sleep(PAUSE_MS.afterRefusal)
      }
    }
  }
}
