/** Notices that a store which has had a synchronous standby acknowledges writes without one, or that its watcher is gone. */
import pg from 'pg'
import type { Logger } from '../../../base/log.ts'
import type { Redundancy } from '../../store.ts'
import { unlessWithheld } from './rights.ts'
import type { Row, Session } from './session.ts'

/** The note is `present`, or since when the standby is missing. Operators delete it by this name. */
export const STANDBY_NOTE = 'synchronous-standby'
/** Exists once a watcher has been seen, because the watcher is optional. Operators delete it by this name. */
export const WATCHER_NOTE = 'watcher'
const PRESENT = 'present'

/** Every user may read these settings. While a standby is named but away, no write is acknowledged at all. */
const LOOK = {
  text: `SELECT current_setting('synchronous_standby_names') <> ''
      AND current_setting('synchronous_commit') <> 'local' AS has_standby,
    (SELECT value FROM aries_meta WHERE name = '${STANDBY_NOTE}') AS note,
    to_regrole('aries_watcher') IS NOT NULL AS has_watcher_role,
    (extract(epoch FROM clock_timestamp()) * 1000)::bigint AS now_ms`,
}

/** The server ends the watcher's session when that is idle, which it is while the monitor does not answer. */
const LOOK_FOR_WATCHER = {
  text: `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'aries_watcher') AS is_there,
    EXISTS (SELECT FROM aries_meta WHERE name = '${WATCHER_NOTE}') AS was_there`,
}

/** The note must not wait for a standby that is named but dead. A living one gets it before any later write. */
const IS_LOCAL = "(SELECT set_config('synchronous_commit', 'local', true)) IS NOT NULL"
const ADD = `INSERT INTO aries_meta SELECT $1, $2 WHERE ${IS_LOCAL} ON CONFLICT DO NOTHING`
const CHANGE = `UPDATE aries_meta SET value = $1 WHERE name = '${STANDBY_NOTE}' AND value = $2 AND ${IS_LOCAL}`

export class StandbyWatch {
  redundancy: Redundancy | undefined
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
      if (note === null) await this.#write(client, ADD, [STANDBY_NOTE, PRESENT])
      else if (note !== PRESENT) await this.#write(client, CHANGE, [PRESENT, note])
    } else if (note !== null && /^\d{1,15}$/.test(note)) this.missingSinceMs = Number(note)
    else if (note !== null) {
      this.missingSinceMs ??= Number(row['now_ms'])
      await this.#write(client, CHANGE, [String(this.missingSinceMs), note])
    }
    const monitor = row['has_watcher_role'] ? await this.#monitor(client) : 'unknown'
    const lacksStandby = !row['has_standby'] && (note !== null || monitor !== 'unknown')
    this.redundancy = { lacksStandby, monitor }
  }

  async #monitor(client: pg.ClientBase): Promise<Redundancy['monitor']> {
    const result = await unlessWithheld(client.query<Row>(LOOK_FOR_WATCHER))
    const { is_there: isThere, was_there: wasThere } = result?.rows[0] ?? {}
    if (isThere && !wasThere) await this.#write(client, ADD, [WATCHER_NOTE, PRESENT])
    return isThere ? 'present' : wasThere ? 'away' : 'unknown'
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
