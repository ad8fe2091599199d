/**
 * Each update of a section is compared with all its old versions, for the primary key. While a snapshot keeps those, a
 * worker that commits often therefore gets a new `id` now and then, under which its sections have no old versions. No
 * process of any release keeps an `id` beyond one transaction. See ADR 59.
 */
import pg from 'pg'
import { formatWorkerId, type WorkerId } from '../../../base/identity.ts'
import type { Logger } from '../../../base/log.ts'
import type { Change } from '../../arguments.ts'
import type { NodeIncarnation } from '../../store.ts'
import { activeNode, IS_UNCHANGED, WORKER } from './records.ts'
import type { Row } from './session.ts'
import type { SnapshotWatch } from './snapshot-watch.ts'

/** Transactions of this process between two looks for an old snapshot. */
const CHECK_COMMITS = 250
/**
 * A worker is renumbered after so many commits if it has at most so many sections. Each section is written again, so a
 * larger state waits until its old versions cost more than that.
 */
const STEPS = [
  { commits: 128, sectionsMax: 32 },
  { commits: 256, sectionsMax: 128 },
  { commits: 512, sectionsMax: 512 },
  { commits: 1_024, sectionsMax: 2_048 },
  { commits: 2_048, sectionsMax: 8_192 },
] as const
/** Limit of one statement, because a commit waits for it. */
const SECTIONS_MAX = STEPS[4].sectionsMax
/** Beyond this many workers the counts begin again. Those that commit often still reach a step. */
const COUNTED_MAX = 50_000
/** With so many old versions of its row, the check of a worker's name takes longer than a usual transaction. */
const MANY_VERSIONS = 32_768

/**
 * Fenced and locked like a commit. It does not wait for the disk: the state is the same with and without it, and the next
 * commit makes it durable.
 */
const RENUMBER = {
  name: 'aries-renumber',
  text: `WITH active AS (${activeNode('$1', '$2')} FOR KEY SHARE), held AS MATERIALIZED (
    SELECT i.item, w.id, w.ctid, w.xmin
    FROM (
        SELECT * FROM unnest($3::text[], $4::text[], $5::bigint[], $6::int[])
          WITH ORDINALITY AS t (class, key, epoch, sections_max, item)
        ORDER BY class, key
      ) i, ${WORKER}
    WHERE EXISTS (SELECT FROM active) AND w.epoch = i.epoch AND w.node = $1 AND w.incarnation = $2
      AND NOT EXISTS (SELECT FROM aries_sections WHERE worker = w.id OFFSET i.sections_max)
  ), done AS (
    UPDATE aries_workers w SET id = DEFAULT FROM held h WHERE ${IS_UNCHANGED}
    RETURNING h.item, h.id AS former_id, w.id
  ), moved AS (
    UPDATE aries_sections s SET worker = d.id FROM done d WHERE s.worker = d.former_id
  )
  SELECT item, set_config('synchronous_commit', 'off', true) FROM done`,
}

/** Of one worker, since it was last renumbered. */
interface Count {
  commits: number
  /** Index of the next of `STEPS`. */
  step: number
}

/** Counts the commits of each worker while a snapshot keeps old versions. */
export class Renumbering {
  readonly #snapshots: SnapshotWatch
  readonly #log: Logger
  readonly #counts = new Map<string, Count>()
  /** The commits of each busy worker since the snapshot has become old. A new id does not help against those versions. */
  readonly #versions = new Map<string, number>()
  #commits = 0
  #hasBusyWorker = false

  constructor(deps: { snapshots: SnapshotWatch; log: Logger }) {
    this.#snapshots = deps.snapshots
    this.#log = deps.log
  }

  /** See `Store.hasManyVersions`. */
  hasManyVersions(id: WorkerId): boolean {
    return this.#versions.size > 0 && (this.#versions.get(formatWorkerId(id)) ?? 0) >= MANY_VERSIONS
  }

  /** Call before each commit of `changes`. Rejects only when the connection is lost. */
  async beforeCommit(
    client: pg.ClientBase,
    { node, incarnation }: NodeIncarnation,
    changes: readonly Change[],
  ): Promise<void> {
    if (++this.#commits % CHECK_COMMITS === 0) {
      void this.#snapshots.check(this.#hasBusyWorker ? 'lower' : 'keep')
    }
    const { size } = this.#versions
    if (size > (this.#snapshots.old ? COUNTED_MAX : 0)) this.#versions.clear()
    if (!this.#snapshots.keepsVersions) {
      if (this.#counts.size > 0) this.#counts.clear()
      this.#hasBusyWorker = false
      return
    }
    const due = this.#count(changes)
    if (due.length === 0) return
    this.#hasBusyWorker = true
    const values = [
      node,
      incarnation,
      due.map(({ change }) => change.id.class),
      due.map(({ change }) => change.id.key),
      due.map(({ change }) => change.epoch),
      due.map(({ sectionsMax }) => sectionsMax),
    ]
    try {
      for (const { item } of (await client.query<Row>({ ...RENUMBER, values })).rows) {
        this.#counts.delete(formatWorkerId(due[Number(item) - 1]!.change.id))
      }
    } catch (error) {
      if (!(error instanceof pg.DatabaseError)) throw error
      this.#log.warn(
        { reason: error.message },
        'could not give busy workers new row ids in PostgreSQL, so commits can be slower while a backup or another long transaction runs; no data is lost',
      )
    }
  }

  /** Returns the workers that have reached a step. */
  #count(changes: readonly Change[]): { change: Change; sectionsMax: number }[] {
    if (this.#counts.size > COUNTED_MAX) this.#counts.clear()
    const due = []
    let room: number = SECTIONS_MAX
    for (const change of changes) {
      const name = formatWorkerId(change.id)
      let count = this.#counts.get(name)
      if (count === undefined) {
        count = { commits: 0, step: 0 }
        this.#counts.set(name, count)
      }
      const { commits, sectionsMax } = STEPS[count.step]!
      if (++count.commits < commits || sectionsMax > room) continue
      room -= sectionsMax
      due.push({ change, sectionsMax })
      const sinceLastStep = commits - (STEPS[count.step - 1]?.commits ?? 0)
      this.#versions.set(name, (this.#versions.get(name) ?? 0) + sinceLastStep)
      if (++count.step === STEPS.length) this.#counts.delete(name)
    }
    return due
  }
}
