/** Notices that a store which has had a synchronous standby acknowledges writes without one. */
import pg from 'pg'
import type { Logger } from '../../../base/log.ts'
import type { Row, Session } from './session.ts'

/** The note is `present`, or since when the standby is missing. Operators delete it by this name. */
const NOTE = 'synchronous-standby'
const PRESENT = 'present'

/** Every user may read these settings. While a standby is named but away, no write is acknowledged at all. */
const LOOK = {
  text: `SELECT current_setting('synchronous_standby_names') <> ''
      AND current_setting('synchronous_commit') <> 'local' AS has_standby,
    (SELECT value FROM aries_meta WHERE name = '${NOTE}') AS note,
    (extract(epoch FROM clock_timestamp()) * 1000)::bigint AS now_ms`,
}

/** The note must not wait for a standby that is named but dead. A living one gets it before any later write. */
const IS_LOCAL = "(SELECT set_config('synchronous_commit', 'local', true)) IS NOT NULL"
const ADD = `INSERT INTO aries_meta SELECT '${NOTE}', $1 WHERE ${IS_LOCAL} ON CONFLICT DO NOTHING`
const CHANGE = `UPDATE aries_meta SET value = $1 WHERE name = '${NOTE}' AND value = $2 AND ${IS_LOCAL}`

export class StandbyWatch {
  /** See `Store.standbyMissingSinceMs`. */
  missingSinceMs: number | undefined
  readonly #session: Session
  readonly #log: Logger
  #lastNote: string | null = null
  #isChecking = false

  constructor(deps: { session: Session; log: Logger }) {
    this.#session = deps.session
    this.#log = deps.log
  }

  /** Never rejects. While the store does not answer, the last result stays. */
  async check(): Promise<void> {
    if (this.#isChecking) return
    this.#isChecking = true
    try {
      await this.#session.use((client) => this.#check(client))
    } catch (error) {
      this.#log.debug({ err: error }, 'could not look for the synchronous standby')
    }
    this.#isChecking = false
  }

  async #check(client: pg.ClientBase): Promise<void> {
    const row = (await client.query<Row>(LOOK)).rows[0]!
    const note = row['note'] as string | null
    // While the note cannot be written, the time stays in memory.
    if (note !== this.#lastNote) this.missingSinceMs = undefined
    this.#lastNote = note
    if (row['has_standby']) {
      this.missingSinceMs = undefined
      if (note === null) await this.#write(client, ADD, [PRESENT])
      else if (note !== PRESENT) await this.#write(client, CHANGE, [PRESENT, note])
    } else if (note !== null && /^\d{1,15}$/.test(note)) this.missingSinceMs = Number(note)
    else if (note !== null) {
      this.missingSinceMs ??= Number(row['now_ms'])
      await this.#write(client, CHANGE, [String(this.missingSinceMs), note])
    }
  }

  /** A server that is read-only or full is asked again at the next check, and the connection stays in use. */
  async #write(client: pg.ClientBase, text: string, values: string[]): Promise<void> {
    try {
      await client.query({ text, values })
    } catch (error) {
      if (!(error instanceof pg.DatabaseError)) throw error
      this.#log.debug(
        { reason: error.message },
        'could not note the state of the synchronous standby',
      )
    }
  }
}
