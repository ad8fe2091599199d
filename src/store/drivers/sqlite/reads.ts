import type { DatabaseSync, SQLOutputValue, StatementSync } from 'node:sqlite'
import type { WorkerId } from '../../../base/identity.ts'
import { toListed, toNode, toOwner } from '../../common.ts'
import { toDueRelease, wakeText } from '../../released.ts'
import { ALARM_SECTION, alarmBound, decodeAlarm } from '../../sections.ts'
import type {
  DueAlarm,
  Incarnation,
  JobList,
  JobRecord,
  JobRoom,
  JobState,
  ListedWorker,
  NodeRecord,
  OwnerRecord,
} from '../../store.ts'
import type { OpenFile } from './database.ts'
import { type LoadedSlice, Loads, type Slice } from './loads.ts'

const OWNER = `SELECT w.id, w.class, w.key, w.node, w.incarnation, w.host, w.epoch, w.seq,
    w.version,
    n.status IS 'active' AND n.incarnation = w.incarnation AS active
  FROM aries_workers w LEFT JOIN aries_nodes n ON n.id = w.node`

/** The size is summed only for the workers of the page. */
const PAGE = `SELECT o.*, CASE WHEN ? THEN (
      SELECT coalesce(sum(length(name) + length(value)), 0) FROM aries_sections WHERE worker = o.id
    ) END AS bytes
  FROM (
    ${OWNER} WHERE (w.class, w.key) >= (?, ?) AND (w.class, w.key) < (?, ?)
      AND (w.class, w.key) <> (?, ?)
    ORDER BY w.class, w.key LIMIT ?
  ) o ORDER BY o.class, o.key`

/** Takes the current time as its first two parameters. */
const JOB = `SELECT j.*, ? - j.made_ms AS age,
    n.status IS 'active' AND n.incarnation = j.incarnation AS active,
    n.incarnation IS NOT j.incarnation OR (n.status <> 'active' AND abs(n.lease_until_ms) < ?) AS gone
  FROM aries_jobs j LEFT JOIN aries_nodes n ON n.id = j.node`

/** The read calls of the store, on its thread. The caller repeats them while the file is locked. */
export class Reads {
  readonly #file: OpenFile
  readonly #loads: Loads
  readonly #nodes: StatementSync
  readonly #notes: StatementSync
  readonly #active: StatementSync
  readonly #owner: StatementSync
  readonly #ownedBy: StatementSync
  readonly #workers: StatementSync
  readonly #alarms: StatementSync
  readonly #releases: StatementSync
  readonly #job: StatementSync
  readonly #jobs: Readonly<Record<JobList, StatementSync>>
  readonly #queuedJobs: StatementSync

  /** `openAgain` opens a connection for reads of large states. */
  constructor(db: DatabaseSync, file: OpenFile, openAgain: () => DatabaseSync) {
    this.#file = file
    this.#loads = new Loads(db, openAgain)
    this.#nodes = db.prepare(
      'SELECT *, abs(lease_until_ms) - ? AS lease_left_ms FROM aries_nodes ORDER BY id',
    )
    this.#notes = db.prepare('SELECT name, value FROM aries_meta WHERE name = coalesce(?, name)')
    this.#active = db.prepare(
      "SELECT 1 FROM aries_nodes WHERE id = ? AND incarnation = ? AND status = 'active'",
    )
    this.#owner = db.prepare(`${OWNER} WHERE w.class = ? AND w.key = ?`)
    this.#ownedBy = db.prepare(
      `${OWNER} WHERE w.node = ? AND (w.class, w.key) > (?, ?) ORDER BY w.class, w.key LIMIT ?`,
    )
    this.#workers = db.prepare(PAGE)
    this.#alarms = db.prepare(
      `SELECT w.class, w.key, s.value FROM aries_sections s JOIN aries_workers w ON w.id = s.worker
       WHERE s.name = '${ALARM_SECTION}' AND s.value >= ? AND s.value < ?
         AND (? IS NULL OR w.class IN (SELECT value FROM json_each(?))) ORDER BY s.value LIMIT ?`,
    )
    this.#releases = db.prepare(
      `SELECT class, key, node FROM aries_workers INDEXED BY aries_workers_node
       WHERE node > ? AND node <= ? AND class IN (SELECT value FROM json_each(?)) ORDER BY node LIMIT ?`,
    )
    this.#job = db.prepare(`${JOB} WHERE j.id = ?`)
    const list = (states: string, order: string): StatementSync =>
      db.prepare(`${JOB} WHERE j.state IN (${states}) ORDER BY ${order}, j.id LIMIT ?`)
    this.#jobs = {
      running: list("'running'", 'j.made_ms'),
      live: list("'queued', 'running'", 'j.made_ms'),
      past: list("'ended', 'lost'", 'j.made_ms DESC'),
    }
    // Only the chosen rows are joined and leave the database.
    this.#queuedJobs = db.prepare(`${JOB} WHERE j.id IN (
        SELECT id FROM aries_jobs WHERE state = 'queued' AND body ->> 'cpu' <= ?
          AND body ->> 'memoryBytes' <= ?
        ORDER BY body ->> 'priority' DESC, made_ms, id LIMIT ?)
      ORDER BY j.body ->> 'priority' DESC, j.made_ms, j.id`)
  }

  close(): void {
    this.#loads.close()
  }

  nodes(): NodeRecord[] {
    return this.#nodes.all(Date.now()).map(toNode)
  }

  notes(only?: string): ReadonlyMap<string, string> {
    return new Map(
      this.#notes.all(only ?? null).map((row) => [String(row['name']), String(row['value'])]),
    )
  }

  isActive(node: string, incarnation: Incarnation): boolean {
    return this.#active.get(node, incarnation) !== undefined
  }

  holds(node: string, incarnation: Incarnation): boolean {
    // A file that was replaced no longer shows which nodes are active.
    this.#file.check()
    const record = this.nodes().find(({ id }) => id === node)
    return record?.incarnation === incarnation && record.status === 'active' && !record.isRevoked
  }

  owner(id: WorkerId): OwnerRecord | undefined {
    const row = this.#owner.get(id.class, id.key)
    return row === undefined ? undefined : toOwner(row)
  }

  ownedBy(node: string, limit: number, after = { class: '', key: '' }): OwnerRecord[] {
    return this.#ownedBy.all(node, after.class, after.key, limit).map(toOwner)
  }

  /** `bounds`: see `pageBounds`. */
  workers(bounds: readonly string[], limit: number, details: boolean): ListedWorker[] {
    return this.#workers.all(details ? 1 : 0, ...bounds, limit).map(toListed)
  }

  dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): DueAlarm[] {
    const names = classes ? JSON.stringify(classes) : null
    const rows = this.#alarms.all(
      alarmBound(afterMs + 1),
      alarmBound(beforeMs + 1),
      names,
      names,
      limit,
    )
    return rows.map((row) => ({
      id: { class: row['class'] as string, key: row['key'] as string },
      dueMs: decodeAlarm(row['value'] as Uint8Array).dueMs,
    }))
  }

  dueReleases(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes: readonly string[],
  ): DueAlarm[] {
    return this.#releases
      .all(wakeText(afterMs), wakeText(beforeMs), JSON.stringify(classes), limit)
      .map(toDueRelease)
  }

  job(id: string): JobRecord | undefined {
    const nowMs = Date.now()
    const row = this.#job.get(nowMs, nowMs, id)
    return row && toJob(row)
  }

  jobs(which: JobList, limit: number): JobRecord[] {
    const nowMs = Date.now()
    return this.#jobs[which].all(nowMs, nowMs, limit).map(toJob)
  }

  queuedJobs({ cpu, memoryBytes }: JobRoom, limit: number): JobRecord[] {
    const nowMs = Date.now()
    return this.#queuedJobs.all(nowMs, nowMs, cpu, memoryBytes, limit).map(toJob)
  }

  load(slice: Slice): LoadedSlice | undefined {
    return this.#loads.load(slice)
  }

  endLoad(snapshot: number): void {
    this.#loads.end(snapshot)
  }
}

function toJob(row: Record<string, SQLOutputValue>): JobRecord {
  return {
    id: row['id'] as string,
    version: Number(row['version']),
    state: row['state'] as JobState,
    node: row['node'] as string,
    incarnation: Number(row['incarnation']),
    body: row['body'] as string,
    ageMs: Number(row['age']),
    nodeActive: row['active'] === 1,
    nodeGone: row['gone'] === 1,
  }
}
