/** Finds the snapshot that keeps PostgreSQL from removing old versions of rows. See ADR 59. */
import pg from 'pg'
import type { Logger } from '../../../base/log.ts'
import type { OldSnapshot } from '../../store.ts'
import { isWithheld, NO_PRIVILEGE } from './rights.ts'
import type { Row, Session } from './session.ts'

/** A younger snapshot keeps too few versions to slow anything down. */
const TRANSACTIONS_MIN = 500
/** An idle standby with `hot_standby_feedback` always holds a snapshot, which it renews every 10 s. */
const OLD_MS_MIN = 15_000

/** Percent of a page of `aries_workers` that arriving rows may fill. The rest is for new versions of these rows. */
const FILLFACTOR = { usual: 80, low: 10 }

/**
 * Every user may see the transaction ids and application names of all sessions, but only some may see their times. A
 * snapshot in another database does not matter, but an open transaction there does. A standby has no database. Of sessions
 * with the same age, the one that has written is the cause. A `VACUUM`, its parallel workers and a lost slot show an `xmin`, but
 * keep no versions. Only some users may see the leader of a worker, but all may see that both have a lock which excludes all others.
 */
const OLDEST = {
  name: 'aries-oldest-snapshot',
  text: `WITH locks AS (
      SELECT pid, database, relation FROM pg_locks
      WHERE locktype = 'relation' AND mode = 'ShareUpdateExclusiveLock' AND granted
        AND EXISTS (SELECT FROM pg_stat_progress_vacuum)
    ), vacuums AS (
      SELECT pid FROM pg_stat_progress_vacuum
      UNION ALL
      SELECT worker.pid FROM pg_stat_progress_vacuum JOIN locks leader USING (pid)
        JOIN locks worker USING (database, relation)
    )
    SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS next_xid, o.*,
      c.reloptions, age(c.xmin) > coalesce(o.age, 0) AS is_set_before
    FROM pg_class c LEFT JOIN (
      SELECT greatest(age(backend_xid),
          CASE WHEN datid IS NULL OR datname = current_database() THEN age(backend_xmin) END) AS age,
        age(backend_xid) AS written_age,
        CASE WHEN datid IS NULL THEN 'the standby of process ' ELSE 'process ' END || pid
          || coalesce(' (' || nullif(application_name, '') || ')', '') AS holder,
        (extract(epoch FROM clock_timestamp() - xact_start) * 1000)::bigint AS age_ms
      FROM pg_stat_activity
      WHERE pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM vacuums)
      UNION ALL
      SELECT age(xmin), NULL, 'the replication slot ' || slot_name, NULL FROM pg_replication_slots
      WHERE wal_status IS DISTINCT FROM 'lost'
      UNION ALL
      SELECT age(transaction), age(transaction), 'the prepared transaction ' || gid,
        (extract(epoch FROM clock_timestamp() - prepared) * 1000)::bigint
      FROM pg_prepared_xacts
      ORDER BY age DESC NULLS LAST, written_age DESC NULLS LAST, age_ms DESC NULLS LAST LIMIT 1
    ) o ON true
    WHERE c.oid = 'aries_workers'::regclass`,
}

/**
 * A new version that leaves its page is compared with all old versions of its worker, for the unique index of the names.
 * With a low fillfactor, few workers share a page, so most new versions stay in theirs. A fillfactor that the operator
 * has chosen is left alone.
 */
export class SnapshotWatch {
  /** Whether a snapshot has been held through the last two checks, and through many transactions. */
  keepsVersions = false
  /** Such a snapshot, if it is also many seconds old. */
  old: OldSnapshot | undefined
  readonly #session: Session
  readonly #log: Logger
  /** The first transaction after the last check. */
  #nextXid = 0
  /** The first check that has found the oldest snapshot of now. */
  #firstSeen = { atMs: 0, nextXid: 0 }
  #isChecking = false
  #mayLook = true
  #mayAlter = true

  constructor(deps: { session: Session; log: Logger }) {
    this.#session = deps.session
    this.#log = deps.log
  }

  /**
   * `lower` sets the low fillfactor while there is an old snapshot, and `restore` the usual one after that snapshot has
   * ended. Never rejects.
   */
  async check(fillfactor: 'lower' | 'restore' | 'keep'): Promise<void> {
    if (this.#isChecking || !this.#mayLook) return
    this.#isChecking = true
    try {
      const row = await this.#session.use((client) => this.#look(client))
      this.#read(row)
      const has = (percent: number): boolean =>
        (row['reloptions'] as string[] | null)?.includes(`fillfactor=${percent}`) === true
      if (this.old) {
        if (fillfactor === 'lower' && has(FILLFACTOR.usual)) await this.#set(FILLFACTOR.low)
      } else if (fillfactor === 'restore' && has(FILLFACTOR.low) && row['is_set_before']) {
        await this.#set(FILLFACTOR.usual)
      }
    } catch (error) {
      this.keepsVersions = false
      this.old = undefined
      this.#log.debug({ err: error }, 'could not look for an old snapshot')
    }
    this.#isChecking = false
  }

  /** An operator can take the right to read these views away. Each error would then cost a connection. */
  async #look(client: pg.ClientBase): Promise<Row> {
    try {
      return (await client.query<Row>({ ...OLDEST, values: [] })).rows[0]!
    } catch (error) {
      if (isWithheld(error)) {
        this.#mayLook = false
        this.#log.warn(
          { reason: error.message },
          'the PostgreSQL user of Aries has no permission to detect long transactions, so commits can be slow during a backup; let it use the view or function that the field `reason` names, and restart this node',
        )
      }
      throw error
    }
  }

  #read(row: Row): void {
    const [nextXid, transactions] = [Number(row['next_xid']), Number(row['age'])]
    const oldestXid = nextXid - transactions
    this.keepsVersions = transactions >= TRANSACTIONS_MIN && oldestXid <= this.#nextXid
    this.#nextXid = nextXid
    const nowMs = performance.now()
    if (transactions === 0 || oldestXid > this.#firstSeen.nextXid)
      this.#firstSeen = { atMs: nowMs, nextXid }
    const ageMs = (row['age_ms'] as number | null) ?? undefined
    const isOld =
      this.keepsVersions && Math.max(ageMs ?? 0, nowMs - this.#firstSeen.atMs) >= OLD_MS_MIN
    this.old = isOld ? { holder: String(row['holder']), transactions, ageMs } : undefined
  }

  /** The lock of this statement holds up no reader and no writer. During a `VACUUM`, the next check tries again. */
  async #set(fillfactor: number): Promise<void> {
    if (!this.#mayAlter) return
    await this.#session.use(async (client) => {
      try {
        await client.query(`SET LOCAL lock_timeout = 10; SET LOCAL synchronous_commit = off;
          ALTER TABLE aries_workers SET (fillfactor = ${fillfactor})`)
        this.#log.info({ fillfactor, snapshot: this.old }, 'set the fillfactor of aries_workers')
      } catch (error) {
        if (!(error instanceof pg.DatabaseError)) throw error
        this.#mayAlter = error.code !== NO_PRIVILEGE
        const level = this.#mayAlter ? 'debug' : 'warn'
        this.#log[level](
          { reason: error.message },
          'could not set the fillfactor of aries_workers, so commits can be slower while a backup or another long transaction runs; make the PostgreSQL user of Aries the owner of that table, and restart this node',
        )
      }
    })
  }
}
