/** The `NodeLock` of PostgreSQL: an advisory lock, which a node holds on the connection of its watch. */
import type pg from 'pg'
import type { NodeLock } from '../../store.ts'
import { isPooled } from './pooler.ts'
import { unlessWithheld } from './rights.ts'
import type { Row, Session } from './session.ts'

/** The first number is arbitrary. The second tells the stores in several schemas of a database apart. */
const KEY = "1634888037, 'aries_nodes'::regclass::oid::int"
const TAKE = `SELECT pg_advisory_lock_shared(${KEY})`
const TRY = `SELECT pg_try_advisory_xact_lock(${KEY}) AS is_free`
const MAY_TAKE =
  "SELECT has_function_privilege('pg_advisory_lock_shared(int, int)', 'EXECUTE') AS may"

export class AdvisoryLock implements NodeLock {
  /** A watch that has lost its connection tries again at least every two seconds. */
  readonly lapseMs = 3_000
  readonly #session: Session
  readonly #channel: string
  #isWanted = false

  /** `channel`: the one to which the watches listen. */
  constructor(session: Session, channel: string) {
    this.#session = session
    this.#channel = channel
  }

  /** Behind a pooler, the lock would belong to a connection that may end while the node runs. */
  async hold(): Promise<boolean> {
    this.#isWanted = await this.#session.use(async (client) => {
      if (await isPooled(client)) return false
      return (await unlessWithheld(client.query<Row>(MAY_TAKE)))?.rows[0]?.['may'] === true
    })
    return this.#isWanted
  }

  /** Call it with each new connection of the watch. */
  async takeOn(client: pg.Client): Promise<void> {
    if (this.#isWanted) await unlessWithheld(client.query(TAKE))
  }

  /** The notification also ends the connections of a machine that has lost its power, once that machine is back. */
  isFree(nodes: readonly string[]): Promise<boolean> {
    return this.#session.use(async (client) => {
      const text = 'SELECT pg_notify($1, node) FROM unnest($2::text[]) AS node'
      await client.query({ text, values: [this.#channel, nodes] })
      return (await unlessWithheld(client.query<Row>(TRY)))?.rows[0]?.['is_free'] === true
    })
  }
}
