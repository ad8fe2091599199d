import type pg from 'pg'
import { formatWorkerId, type WorkerId } from '../../../base/identity.ts'
import type { Logger } from '../../../base/log.ts'
import {
  checkAlarmRange,
  checkClaim,
  checkCount,
  checkId,
  checkNode,
  pageBounds,
} from '../../arguments.ts'
import { Batcher } from '../../batcher.ts'
import { toListed, toNode, toOwner } from '../../common.ts'
import { StoreMonitor } from '../../monitor.ts'
import { checkRelease, toDueRelease, wakeText } from '../../released.ts'
import { ALARM_SECTION, alarmBound, decodeAlarm } from '../../sections.ts'
import type {
  BeginLoad,
  ClaimRequest,
  ClaimResult,
  CommitRecord,
  CommitResult,
  DueAlarm,
  Incarnation,
  JobList,
  JobRecord,
  JobRoom,
  JobWrite,
  JobWriteResult,
  ListedWorker,
  LoadedWorker,
  NodeIncarnation,
  NodeRecord,
  OldSnapshot,
  OwnerRecord,
  Redundancy,
  Release,
  Store,
  StoreTrouble,
  WorkerPage,
} from '../../store.ts'
import { AdvisoryLock } from './advisory-lock.ts'
import { claimAll, prepareClaim } from './claim.ts'
import { commitRecords, prepareCommit, testWrite } from './commit.ts'
import { Connector } from './connector.ts'
import { DURABLE, waitForStandby } from './durable.ts'
import { forgetJobs, listJobs, listQueuedJobs, readJob, writeJob } from './jobs.ts'
import { Loads, prepareLoad } from './loads.ts'
import { identify, migrate } from './migrate.ts'
import { CHANGED_MS, LISTED, newestWith, OWNER, WORKER } from './records.ts'
import { releaseAll } from './release.ts'
import { Renumbering } from './renumber.ts'
import { unlessWithheld } from './rights.ts'
import { type Row, Session, type Statement, UNREACHABLE_MS_MAX } from './session.ts'
import { BEGIN } from './settings.ts'
import { SnapshotWatch } from './snapshot-watch.ts'
import { StandbyWatch } from './standby-watch.ts'
import { CONNECTIONS_KEPT } from './url.ts'

/** Channel for evictions. The payload is the id of the node. */
const CHANNEL = 'aries_nodes'
const RETRY_MS_MIN = 100
/** Less than `AdvisoryLock.lapseMs`. */
const RETRY_MS_MAX = 2_000

const EVICTED = "SELECT FROM aries_nodes WHERE id = $1 AND status = 'evicted'"

/** Implements `Store.watch` on a connection of its own, which reconnects when it is lost. */
class NodeWatch {
  readonly #connector: Connector
  readonly #lock: AdvisoryLock
  readonly #node: string
  readonly #onEvicted: () => void
  #client: pg.Client | undefined
  #timer: NodeJS.Timeout | undefined
  #retryMs = RETRY_MS_MIN
  #stopped = false

  constructor(connector: Connector, lock: AdvisoryLock, node: string, onEvicted: () => void) {
    this.#connector = connector
    this.#lock = lock
    this.#node = node
    this.#onEvicted = onEvicted
    void this.#connect()
  }

  async stop(): Promise<void> {
    this.#stopped = true
    clearTimeout(this.#timer)
    await this.#client?.end().catch(() => undefined)
  }

  /** The connection to the old server has been ended. The new one is up, so a long pause would only hide evictions. */
  reconnect(): void {
    this.#retryMs = RETRY_MS_MIN
    this.#reconnectLater()
  }

  async #connect(): Promise<void> {
    const { Client, options } = this.#connector
    const client = new Client({
      application_name: 'aries-watch',
      query_timeout: options.statementTimeoutMs,
    })
    this.#client = client
    client.on('notification', ({ payload }) => {
      if (payload === this.#node && !this.#stopped) this.#onEvicted()
    })
    client.on('error', () => undefined)
    const retry = (): void => {
      if (this.#client === client) this.#reconnectLater()
    }
    client.once('end', retry)
    try {
      await client.connect()
      // Other programs would get the notifications. The node then learns of an eviction when it renews its lease.
      const isShared = (await this.#connector.poolingOf(client)) === 'transaction'
      if (!isShared) await client.query(`LISTEN ${CHANNEL}`)
      await this.#lock.takeOn(client)
      this.#retryMs = RETRY_MS_MIN
      // Catches evictions that happened while the connection was down.
      const { rowCount } = await client.query({ text: EVICTED, values: [this.#node] })
      if (rowCount && !this.#stopped) this.#onEvicted()
    } catch {
      await client.end().catch(() => undefined)
      retry()
    }
  }

  #reconnectLater(): void {
    if (this.#stopped) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => void this.#connect(), this.#retryMs)
    this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS_MAX)
  }
}

const CLAIMS_MAX = 1_000
const OWNERS_MAX = 1_000
const SERVER_CHECK_MS = 5_000

const NOW_MS = '(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
/** Waits for running commits and claims of the node, and blocks new ones. */
const LOCKED = 'SELECT id FROM aries_nodes WHERE id = $1 FOR UPDATE'

const REGISTER = {
  text: `INSERT INTO aries_nodes AS n VALUES ($1, 1, 'active', ${NOW_MS} + $2::bigint)
    ON CONFLICT (id) DO UPDATE SET incarnation = n.incarnation + 1, status = 'active',
      lease_until_ms = excluded.lease_until_ms
    RETURNING incarnation, ${DURABLE} AS durable`,
}
const RENEWED = `UPDATE aries_nodes SET lease_until_ms = ${NOW_MS} + $3::bigint
  WHERE incarnation = $2 AND status = 'active' AND lease_until_ms >= 0`
const RENEW = { text: `${RENEWED} AND id = $1 RETURNING id` }
/** Visits no old versions of the row, but may miss the row if another transaction changes it meanwhile. */
const RENEW_NEWEST = {
  name: 'aries-renew',
  text: `${RENEWED} AND ctid = (SELECT ctid FROM aries_nodes WHERE ${newestWith('id', '$1')}) RETURNING id`,
}
const NODE = `*, abs(lease_until_ms) - ${NOW_MS} AS lease_left_ms`
const REVOKE = {
  text: `UPDATE aries_nodes SET lease_until_ms = -abs(lease_until_ms)
    WHERE id = $1 AND ${DURABLE} RETURNING ${NODE}`,
}
const ENDED = `UPDATE aries_nodes SET status = $3
  WHERE id = $1 AND incarnation = $2 AND status = 'active'`
/**
 * Does not wait for the disk, which would delay every failover: the first durable commit of the next owner makes the
 * end durable, too.
 */
const NOTIFY = `SELECT pg_notify('${CHANNEL}', id), set_config('synchronous_commit', 'off', true)
  FROM ended`
const END = {
  text: `WITH dead AS MATERIALIZED (${LOCKED}), ended AS (
      ${ENDED} AND EXISTS (SELECT FROM dead) RETURNING id
    ) ${NOTIFY}`,
}
/** Locked as by a commit, so that an evictor and its own commits do not wait for each other. */
const EVICTOR = `SELECT id FROM aries_nodes
  WHERE id = $4 AND incarnation = $5 AND status = 'active'`
/** Locks both rows in order of their ids, so that two nodes that evict each other do not deadlock. */
const EVICT = {
  text: `WITH dead AS MATERIALIZED (${LOCKED}), evictor AS MATERIALIZED (
      ${EVICTOR} AND EXISTS (SELECT FROM dead) FOR KEY SHARE
    ), ended AS (${ENDED} AND EXISTS (SELECT FROM evictor) RETURNING id) ${NOTIFY}`,
}
const EVICT_BY_FIRST = {
  text: `WITH evictor AS MATERIALIZED (${EVICTOR} FOR KEY SHARE), dead AS MATERIALIZED (
      SELECT id FROM aries_nodes WHERE id = $1 AND EXISTS (SELECT FROM evictor) FOR UPDATE
    ), ended AS (${ENDED} AND EXISTS (SELECT FROM dead) RETURNING id) ${NOTIFY}`,
}
const NODES = {
  text: `SELECT ${NODE} FROM aries_nodes ORDER BY id`,
}
/** The least of what the server, the user and the database allow. `least` ignores NULL. */
const FREE_CONNECTIONS = {
  text: `SELECT least(
      current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int - count(datid),
      (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user)
        - count(*) FILTER (WHERE usename = session_user),
      (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database())
        - count(*) FILTER (WHERE datname = current_database())
    ) AS free FROM pg_stat_activity`,
}
const NOTES = { text: 'SELECT name, value FROM aries_meta WHERE name = coalesce($1, name)' }
const ADD_NOTE = {
  text: `INSERT INTO aries_meta SELECT $1, $2 WHERE ${DURABLE} ON CONFLICT DO NOTHING RETURNING name`,
}
const CHANGE_NOTE = {
  text: `UPDATE aries_meta SET value = $2 WHERE name = $1 AND value = $3 AND ${DURABLE} RETURNING name`,
}
const OWNERS_OF = {
  name: 'aries-owners',
  text: `SELECT ${OWNER} FROM unnest($1::text[], $2::text[]) AS i (class, key), ${WORKER}`,
}
const OWNED_BY = {
  name: 'aries-owned-by',
  text: `SELECT ${OWNER} FROM aries_workers w WHERE w.node = $1 AND (w.class, w.key) > ($2, $3)
    ORDER BY w.class, w.key LIMIT $4`,
}
const PAGE = `FROM aries_workers w WHERE (w.class, w.key) >= ($2, $3) AND (w.class, w.key) < ($4, $5)
    AND (w.class, w.key) <> ($6, $7)
  ORDER BY w.class, w.key LIMIT $8`
const WORKERS = {
  name: 'aries-workers',
  text: `SELECT ${LISTED}, ${CHANGED_MS} AS changed_ms ${PAGE}`,
}
const WORKERS_WITHOUT_TIMES = { text: `SELECT ${LISTED}, NULL AS changed_ms ${PAGE}` }
const DUE_ALARMS = {
  name: 'aries-due-alarms',
  text: `SELECT w.class, w.key, s.value FROM aries_sections s,
      LATERAL (SELECT class, key FROM aries_workers WHERE id = s.worker LIMIT 1) w
    WHERE s.name = '${ALARM_SECTION}' AND s.value >= $1 AND s.value < $2
      AND ($4::jsonb IS NULL OR $4::jsonb ? w.class) ORDER BY s.value LIMIT $3`,
}
const DUE_RELEASES = {
  text: `SELECT class, key, node FROM aries_workers
    WHERE node > $1 AND node <= $2 AND $3::jsonb ? class ORDER BY node LIMIT $4`,
}

/** The store for clusters of several machines. Needs PostgreSQL 15 or newer. */
export class PostgresStore implements Store {
  readonly description: string
  readonly nodeLock: AdvisoryLock
  readonly #log: Logger
  readonly #session: Session
  readonly #connector: Connector
  readonly #watches = new Set<NodeWatch>()
  readonly #claims: Batcher<ClaimRequest, ClaimResult>
  /** Grouped, because all workers of a dead node are requested at once. */
  readonly #owners: Batcher<WorkerId, OwnerRecord | undefined>
  readonly #loads: Loads
  readonly #snapshots: SnapshotWatch
  readonly #renumbering: Renumbering
  readonly #standby: StandbyWatch
  #checkTimer: NodeJS.Timeout | undefined
  readonly #monitor = new StoreMonitor(this)
  /** 0 before the first connection. */
  id = 0
  #onMoved: () => void = () => undefined
  #onFailover: () => void = () => undefined
  #closed: Promise<void> | undefined

  /** `description`: the URL without secrets. Calls connect when they need to. Throws an `Error` for an invalid URL. */
  constructor(
    deps: { log: Logger; connectionsMax?: number | undefined },
    init: { url: string; description: string },
  ) {
    const { description } = init
    this.#log = deps.log
    this.description = description
    this.#connector = new Connector(deps, init.url)
    const check = (client: pg.ClientBase): Promise<void> => this.#check(client)
    const serverChanged = (): void => {
      this.#monitor.check()
      for (const watch of this.#watches) watch.reconnect()
      this.#onFailover()
    }
    const session = new Session(
      { ...deps, connector: this.#connector },
      { description, check, serverChanged },
    )
    this.#session = session
    this.nodeLock = new AdvisoryLock(session, CHANNEL)
    this.#claims = new Batcher((requests) => claimAll(session, requests), CLAIMS_MAX)
    this.#owners = new Batcher((ids) => readOwners(session, ids), OWNERS_MAX)
    this.#loads = new Loads(session)
    this.#snapshots = new SnapshotWatch({ session, log: deps.log })
    this.#renumbering = new Renumbering({ snapshots: this.#snapshots, log: deps.log })
    this.#standby = new StandbyWatch({ session, log: deps.log })
  }

  get standbyMissingSinceMs(): number | undefined {
    return this.#standby.missingSinceMs
  }

  get redundancy(): Redundancy | undefined {
    return this.#standby.redundancy
  }

  get oldSnapshot(): OldSnapshot | undefined {
    return this.#snapshots.old
  }

  async connect(): Promise<void> {
    // A single connection first, which shows whether the server can be used at all.
    await this.#session.use(prepare)
    const count = Math.min(CONNECTIONS_KEPT, this.#session.connections)
    await Promise.all(Array.from({ length: count }, () => this.#session.use(prepare)))
    this.#log.debug({ store: this.description }, 'store open')
  }

  async connectionRoom(
    connectionsMax: number,
  ): Promise<{ free: number; perHost: number } | undefined> {
    const result = await this.#session.use((client) =>
      unlessWithheld(client.query<Row>(FREE_CONNECTIONS)),
    )
    const perHost = this.#connector.connections(connectionsMax)
    return result && { free: Number(result.rows[0]!['free']), perHost }
  }

  setUrl(url: string): void {
    this.#connector.setUrl(url)
  }

  onMoved(moved: () => void): void {
    this.#onMoved = moved
  }

  onFailover(report: () => void): void {
    this.#onFailover = report
  }

  findPrimary(): void {
    this.#session.findPrimary()
  }

  async checkMoved(): Promise<void> {
    const client = new this.#connector.Client({ application_name: 'aries' })
    client.on('error', () => undefined)
    try {
      await client.connect()
      await this.#check(client)
    } finally {
      await client.end().catch(() => undefined)
    }
  }

  /** Reads the id of the store at each connection, because the host name may lead elsewhere. */
  async #check(client: pg.ClientBase): Promise<void> {
    const before = this.id
    const id = before === 0 ? await migrate(client, this.#log) : await identify(client)
    if (id === this.id) return
    const isMoved = this.id !== 0
    this.id = id
    if (isMoved) {
      this.#log.warn(
        { store: this.description },
        'the store has moved to another server, so this process opens new connections',
      )
      this.#session.renew()
    }
    this.#onMoved()
  }

  onTrouble(report: (trouble: StoreTrouble) => void): void {
    this.#monitor.start(report)
  }

  testWrite(): Promise<void> {
    return this.#session.use(testWrite)
  }

  async notes(only?: string): Promise<ReadonlyMap<string, string>> {
    const rows = await this.#session.query(NOTES, [only ?? null])
    return new Map(rows.map((row) => [String(row['name']), String(row['value'])]))
  }

  async note(name: string, text: string, before: string | undefined): Promise<boolean> {
    const rows =
      before === undefined
        ? await this.#session.query(ADD_NOTE, [name, text])
        : await this.#session.query(CHANGE_NOTE, [name, text, before])
    if (rows.length === 1) return true
    // The note in the way may be from an earlier attempt, which the caller then takes for its success.
    await this.#session.use(waitForStandby)
    return false
  }

  async register(node: string, leaseMs: number): Promise<Incarnation> {
    checkNode(node)
    checkCount('leaseMs', leaseMs)
    this.#monitor.forget()
    this.#checkTimer ??= setInterval(() => {
      // Hosts check only while they commit, so the node tidies up after them.
      void this.#snapshots.check('restore')
      void this.#standby.check()
    }, SERVER_CHECK_MS).unref()
    const incarnation = await this.#session.use(async (client) => {
      await client.query(BEGIN)
      await client.query({ text: LOCKED, values: [node] })
      const { rows } = await client.query<Row>({ ...REGISTER, values: [node, leaseMs] })
      await client.query('COMMIT')
      return Number(rows[0]?.['incarnation'])
    })
    // A node that has just started must not hide a missing standby.
    void this.#standby.check()
    return incarnation
  }

  async renew(node: string, incarnation: Incarnation, leaseMs: number): Promise<boolean> {
    checkNode(node)
    checkCount('incarnation', incarnation)
    checkCount('leaseMs', leaseMs)
    const values = [node, incarnation, leaseMs]
    if ((await this.#session.query(RENEW_NEWEST, values)).length === 1) return true
    return (await this.#session.query(RENEW, values)).length === 1
  }

  async revoke(node: string): Promise<NodeRecord | undefined> {
    checkNode(node)
    return (await this.#session.query(REVOKE, [node])).map(toNode)[0]
  }

  async leave(node: string, incarnation: Incarnation): Promise<void> {
    await this.#end(END, node, incarnation, 'left')
  }

  async evict(node: string, incarnation: Incarnation, by?: NodeIncarnation): Promise<boolean> {
    if (by === undefined) return this.#end(END, node, incarnation, 'evicted')
    const statement = by.node < node ? EVICT_BY_FIRST : EVICT
    return this.#end(statement, node, incarnation, 'evicted', by.node, by.incarnation)
  }

  async nodes(): Promise<NodeRecord[]> {
    return (await this.#session.query(NODES, [])).map(toNode)
  }

  watch(node: string, onEvicted: () => void): () => void {
    const watch = new NodeWatch(this.#connector, this.nodeLock, node, onEvicted)
    this.#watches.add(watch)
    return () => {
      this.#watches.delete(watch)
      void watch.stop()
    }
  }

  async owner(id: WorkerId): Promise<OwnerRecord | undefined> {
    checkId(id)
    return this.#owners.add(id)
  }

  async ownedBy(node: string, limit: number, after?: WorkerId): Promise<OwnerRecord[]> {
    checkNode(node)
    checkCount('limit', limit)
    if (after !== undefined) checkId(after)
    const values = [node, after?.class ?? '', after?.key ?? '', limit]
    return (await this.#session.query(OWNED_BY, values)).map(toOwner)
  }

  async workers(page: WorkerPage): Promise<ListedWorker[]> {
    const values = [page.details === true, ...pageBounds(page), page.limit]
    const { rows } = await this.#session.use(
      async (client) =>
        (await unlessWithheld(client.query<Row>({ ...WORKERS, values }))) ??
        client.query<Row>({ ...WORKERS_WITHOUT_TIMES, values }),
    )
    return rows.map(toListed)
  }

  async claim(request: ClaimRequest): Promise<ClaimResult> {
    checkClaim(request)
    return this.#monitor.claimed(request.id, this.#claims.add(request))
  }

  async release(releases: readonly Release[]): Promise<void> {
    for (const release of releases) checkRelease(release)
    await releaseAll(this.#session, releases)
  }

  async dueReleases(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes: readonly string[],
  ): Promise<DueAlarm[]> {
    checkAlarmRange(afterMs, beforeMs, limit)
    const values = [wakeText(afterMs), wakeText(beforeMs), JSON.stringify(classes), limit]
    return (await this.#session.query(DUE_RELEASES, values)).map(toDueRelease)
  }

  async commit(
    node: string,
    incarnation: Incarnation,
    records: readonly CommitRecord[],
  ): Promise<CommitResult[]> {
    checkNode(node)
    checkCount('incarnation', incarnation)
    const deps = { session: this.#session, renumbering: this.#renumbering }
    return this.#monitor.committed(records, commitRecords(deps, { node, incarnation }, records))
  }

  readonly restartMs = UNREACHABLE_MS_MAX

  hasManyVersions(id: WorkerId): boolean {
    return this.#session.connections > 1 && this.#renumbering.hasManyVersions(id)
  }

  async load(id: WorkerId, begin?: BeginLoad): Promise<LoadedWorker | undefined> {
    checkId(id)
    return this.#loads.load(id, begin)
  }

  async dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): Promise<DueAlarm[]> {
    checkAlarmRange(afterMs, beforeMs, limit)
    const values = [
      alarmBound(afterMs + 1),
      alarmBound(beforeMs + 1),
      limit,
      classes ? JSON.stringify(classes) : null,
    ]
    return (await this.#session.query(DUE_ALARMS, values)).map((row) => ({
      id: { class: String(row['class']), key: String(row['key']) },
      dueMs: decodeAlarm(row['value'] as Uint8Array).dueMs,
    }))
  }

  job(id: string): Promise<JobRecord | undefined> {
    return readJob(this.#session, id)
  }

  jobs(which: JobList, limit: number): Promise<JobRecord[]> {
    return listJobs(this.#session, which, limit)
  }

  queuedJobs(room: JobRoom, limit: number): Promise<JobRecord[]> {
    return listQueuedJobs(this.#session, room, limit)
  }

  writeJob(write: JobWrite): Promise<JobWriteResult> {
    return writeJob(this.#session, write)
  }

  forgetJobs(keep: number, keepMs: number): Promise<void> {
    return forgetJobs(this.#session, keep, keepMs)
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    this.#monitor.stop()
    clearInterval(this.#checkTimer)
    const groups = [this.#claims, this.#owners, this.#loads]
    await Promise.all(groups.map((group) => group.close()))
    await Promise.all(Array.from(this.#watches, (watch) => watch.stop()))
    await this.#session.close()
  }

  async #end(
    statement: Statement,
    node: string,
    incarnation: Incarnation,
    ...values: readonly unknown[]
  ): Promise<boolean> {
    checkNode(node)
    checkCount('incarnation', incarnation)
    return (await this.#session.query(statement, [node, incarnation, ...values])).length === 1
  }
}

async function readOwners(
  session: Session,
  ids: readonly WorkerId[],
): Promise<(OwnerRecord | undefined)[]> {
  const values = [ids.map((id) => id.class), ids.map(({ key }) => key)]
  const owners = (await session.query(OWNERS_OF, values)).map(toOwner)
  const byName = new Map(owners.map((owner) => [formatWorkerId(owner.id), owner]))
  return ids.map((id) => byName.get(formatWorkerId(id)))
}

/** Has the server plan the statements of a failover, so that its first worker does not wait for that. */
async function prepare(client: pg.PoolClient): Promise<void> {
  await client.query({ ...OWNERS_OF, values: [[], []] })
  await prepareLoad(client)
  // The server may be read-only at the moment, which is not a reason to fail.
  await prepareClaim(client).catch(() => undefined)
  await prepareCommit(client).catch(() => undefined)
}
