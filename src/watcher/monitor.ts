/** Calls the functions that `config/deploy/postgres/monitor.sql` adds to the monitor of pg_auto_failover. */
import pg from 'pg'
import { AriesError } from '../base/errors.ts'
import type { Server } from './plan.ts'

/** A server returns when its link has not been bad for this time, or when the watcher has been away for as long. */
const QUIET = '30 s'
const OUT_MAX = '30 min'
/** It bridges the time in which the servers report again, after the monitor's link has recovered. */
const EXCUSE = '3 s'
/** The schema, a function or the trigger is missing. */
const NOT_SET_UP = ['3F000', '42883', '42704']
const LOGIN_REFUSED = '28000'
const NO_DATABASE = '3D000'

export interface KnownServer extends Omit<Server, 'link' | 'test'> {
  readonly id: string
  readonly name: string
  readonly host: string
  readonly port: number
  readonly reportAgeMs: number
}

export class Monitor {
  readonly #pool = new pg.Pool({
    host: '/run/postgresql',
    port: Number(process.env['PGPORT'] || 5432),
    user: 'postgres',
    database: 'pg_auto_failover',
    application_name: 'aries-watcher',
    ssl: false,
    max: 1,
    allowExitOnIdle: true,
    connectionTimeoutMillis: 2_000,
    // A decision that has waited is out of date.
    statement_timeout: 1_000,
  }).on('error', () => {})

  /** Both data servers, or none if the monitor has another number. Rejects with `ARIES_E_USAGE` if waiting cannot help. */
  async servers(): Promise<KnownServer[]> {
    try {
      const { rows } = await this.#pool.query<KnownServer>(
        `SELECT id, name, host, port, role, is_held AS "isHeld", is_proven AS "isProven", report_age_ms AS "reportAgeMs"
          FROM aries.servers()`,
      )
      return rows
    } catch (error) {
      const { code = '', message } = error as pg.DatabaseError
      const advice =
        (NOT_SET_UP.includes(code) && 'run set-up.sh on this machine again') ||
        (code === LOGIN_REFUSED && 'run the watcher as the user postgres') ||
        (code === NO_DATABASE && "run the watcher on the monitor's machine")
      throw advice ? new AriesError('ARIES_E_USAGE', `${message}: ${advice}`) : error
    }
  }

  /** Resolves with false if the other server cannot work alone. */
  async takeOut({ id }: KnownServer): Promise<boolean> {
    const text = 'SELECT aries.take_out($1, $2, $3) AS done'
    return (await this.#pool.query<{ done: boolean }>(text, [id, QUIET, OUT_MAX])).rows[0]!.done
  }

  async keepOut({ id }: KnownServer): Promise<void> {
    await this.#pool.query('SELECT aries.prolong($1, $2)', [id, QUIET])
  }

  async excuse({ id }: KnownServer): Promise<void> {
    await this.#pool.query('SELECT aries.excuse($1, $2)', [id, EXCUSE])
  }

  async noteProven({ id }: KnownServer): Promise<void> {
    await this.#pool.query('INSERT INTO aries.proven_links VALUES ($1) ON CONFLICT DO NOTHING', [
      id,
    ])
  }
}
