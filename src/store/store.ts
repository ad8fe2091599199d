/**
 * The store keeps owner records and committed state. It alone decides which node owns a worker.
 * Gossip only reports which nodes are probably alive. Stale owners are harmless, because only the
 * store can raise an epoch.
 *
 * Every implementation keeps these rules, each in one transaction with the write that it guards:
 * - A commit or claim by an inactive node incarnation is refused (`fenced`).
 * - A commit is refused (`fenced`) if its epoch is not the worker's current one, if the node is not
 *   the owner, or if the turn does not follow the last committed one. All later turns of that
 *   worker in the same call are refused, too.
 * - A claim names the epoch that the claimer saw, and succeeds only if that epoch is still current.
 * - A takeover needs the last owner's incarnation to have ended (evicted, left or superseded), or
 *   to be the claimer itself. A handover (the COMMIT of a move) needs only the epoch.
 * - A claim that names the version of its class is refused if a newer version wrote the state. Only
 *   the owner under the current epoch can write, so the state cannot become newer between claim and
 *   load.
 * - A release raises the epoch like a claim, and leaves the worker without an owner.
 * - The record names the host process of the claim, so that two hosts of one node can tell which of
 *   them won.
 *
 * Every call may reject with `ARIES_E_STORE`. A `commit` or `claim` that rejects may still have
 * succeeded, when only the answer was lost: check with `owner` and `load` before continuing. Only
 * a `StoreRefusal` says that nothing was written. Names (class, key, section) are Unicode text
 * without NUL; see `arguments.ts`.
 */
import type { WorkerId } from '../base/identity.ts'

/** Raised by one at each registration of the node, which voids all older incarnations. */
export type Incarnation = number
/** Number of a host process, unique within an incarnation of its node. 0: none. */
type HostId = number
/**
 * Raised by one at each change of owner. 0: the worker does not exist. A worker that is created
 * begins above the epochs of all deleted workers, so the epochs of a name never go back.
 */
export type Epoch = number

export type NodeStatus = 'active' | 'evicted' | 'left'

export interface NodeRecord {
  readonly id: string
  readonly incarnation: Incarnation
  readonly status: NodeStatus
  /** End of the lease on the store's clock, in milliseconds. An active node has stopped by then. */
  readonly leaseUntilMs: number
  /** Time left until then, by the same clock. */
  readonly leaseLeftMs: number
  /** See `Store.revoke`. */
  readonly isRevoked: boolean
}

/** A lock that running nodes share. The system frees it when their processes end, long before their leases do. */
export interface NodeLock {
  /** For how long a node that runs may be without the lock. */
  readonly lapseMs: number
  /** This process holds the lock at the latest from its `Store.watch` on. False: it cannot. */
  hold(): Promise<boolean>
  /** False if a node holds the lock, or if that is not known. It may make these nodes renew their leases at once. */
  isFree(nodes: readonly string[]): Promise<boolean>
}

/** One life of a node, which evicts another one or writes a job. */
export interface NodeIncarnation {
  readonly node: string
  readonly incarnation: Incarnation
}

export interface OwnerRecord {
  readonly id: WorkerId
  /** Empty, with incarnation 0, when the worker was released. */
  readonly node: string
  readonly incarnation: Incarnation
  /** The host process that may open the worker under this epoch, as its claimer named it. See also `released.ts`. */
  readonly host: HostId
  readonly epoch: Epoch
  /** Number of the last committed turn. */
  readonly seq: number
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
  /** True while the owner's incarnation is active. */
  readonly ownerActive: boolean
}

/** Selects workers by name. */
export interface WorkerPage {
  /** Undefined: workers of all classes. */
  readonly class?: string | undefined
  /** Only workers whose key begins with this text. Needs `class`. */
  readonly prefix?: string | undefined
  /** The last worker of the previous page. */
  readonly after?: WorkerId | undefined
  readonly limit: number
  /** Also reads `ListedWorker.details`, which visits every section of the listed workers. */
  readonly details?: boolean | undefined
}

export interface ListedWorker extends OwnerRecord {
  readonly details?: {
    /** Size of the state, with the names of its sections. */
    readonly stateBytes: number
    /** Time of the last turn or change of owner. Only PostgreSQL with `track_commit_timestamp` keeps it. */
    readonly changedMs?: number
  }
}

/** One named part of a worker's state, encoded: see `src/worker/state.ts`. */
export interface Section {
  readonly name: string
  readonly value: Uint8Array
}

export interface ClaimRequest {
  readonly id: WorkerId
  /** Epoch of the owner record that the claimer saw. 0 creates the worker. */
  readonly fromEpoch: Epoch
  readonly node: string
  readonly incarnation: Incarnation
  /** The host process that will open the worker. */
  readonly host: HostId
  readonly mode: 'takeover' | 'handover'
  /** The claimer's version of the class, which must not be older than the state. Undefined: not checked. */
  readonly classVersion?: number
}

/**
 * `conflict`: another epoch is current. `owner-active`: a takeover from an active owner. `fenced`:
 * the claimer's incarnation has ended. `class-older`: a newer version of the class wrote the state.
 */
export type ClaimRefusal = 'conflict' | 'owner-active' | 'fenced' | 'class-older'

export type ClaimResult =
  | { readonly ok: true; readonly epoch: Epoch; readonly seq: number }
  | {
      readonly ok: false
      readonly reason: ClaimRefusal
      /** The current record, if one exists. */
      readonly owner?: OwnerRecord
    }

/** Ends the ownership of a worker that is open nowhere. */
export interface Release extends NodeIncarnation {
  readonly id: WorkerId
  readonly epoch: Epoch
  /** When a node must have opened it again, by the wall clock. Undefined: at its next event. */
  readonly wakeMs?: number | undefined
}

/** Changes of one turn of one worker, applied atomically. */
export interface CommitRecord {
  readonly id: WorkerId
  readonly epoch: Epoch
  /** Number of the turn: one more than the last committed. */
  readonly seq: number
  /** Wins over `remove`. The values must not change until the call resolves. */
  readonly set: readonly Section[]
  readonly remove: readonly string[]
  /** Version of the class from this turn on. Undefined: unchanged. */
  readonly version?: number
  /** Deletes the worker, with all its sections. Nothing can follow under this epoch. */
  readonly ends?: true
}

export type CommitResult = 'ok' | 'fenced'

export interface LoadedWorker {
  readonly epoch: Epoch
  readonly seq: number
  /** As in `OwnerRecord`. */
  readonly version: number
  readonly sections: readonly Section[]
}

/** Collects sections. */
export interface SectionSink {
  set(name: string, value: Uint8Array): unknown
}

/** Called before a large state is read, and again after a lost connection. The sink gets its sections in order. */
export type BeginLoad = () => Promise<SectionSink>

export interface DueAlarm {
  readonly id: WorkerId
  readonly dueMs: number
}

export type JobState = 'queued' | 'running' | 'ended' | 'lost'

/** A job as the store keeps it. The store does not interpret `body`. */
export interface JobRow {
  readonly id: string
  /** Raised by one at each write. */
  readonly version: number
  readonly state: JobState
  /** Node and incarnation that run it or ran it last. Empty and 0 before its first run. */
  readonly node: string
  readonly incarnation: Incarnation
  /** JSON of at most `JOB_BODY_BYTES_MAX` bytes. `queuedJobs` reads `priority`, `cpu` and `memoryBytes` in it. */
  readonly body: string
}

export interface JobRecord extends JobRow {
  /** Milliseconds since the first write, by the store's clock. */
  readonly ageMs: number
  /** True while the incarnation in the record is active. */
  readonly nodeActive: boolean
  /** True when that incarnation was superseded, or has ended and its lease expired. */
  readonly nodeGone: boolean
}

export interface JobWrite {
  /** Its `version` is the one that this write replaces. 0 creates the job. */
  readonly row: JobRow
  /** The writer. The write is refused (`fenced`) unless it is active. */
  readonly by: NodeIncarnation
  /** Create the job only while fewer jobs than this are queued. */
  readonly queueMax?: number
}

/** `conflict`: another version is current, or the id exists. `full`: the queue is full. */
export type JobWriteResult = 'ok' | 'conflict' | 'fenced' | 'full'

/** `running` and `live` (queued or running): oldest first. `past` (ended or lost): newest first. */
export type JobList = 'running' | 'live' | 'past'

export interface JobRoom {
  readonly cpu: number
  readonly memoryBytes: number
}

/** Records of jobs: see `src/node/jobs/`. Each write is a compare-and-set, fenced like a commit. */
export interface JobStore {
  job(id: string): Promise<JobRecord | undefined>
  jobs(which: JobList, limit: number): Promise<JobRecord[]>
  /** The next jobs that need at most `room`: the highest priority first, then the oldest. */
  queuedJobs(room: JobRoom, limit: number): Promise<JobRecord[]>
  writeJob(write: JobWrite): Promise<JobWriteResult>
  /** Deletes past jobs beyond the newest `keep`, and those older than `keepMs`. Each schedule has `RUNS_KEPT` of its own. */
  forgetJobs(keep: number, keepMs: number): Promise<void>
}

/** `went-back`: the store lacks a claim or a commit that it has confirmed. `refused`: one got a `StoreRefusal`. */
export type StoreTrouble = 'went-back' | 'refused'

/** A snapshot that keeps the server from removing old versions of rows, such as that of a backup. */
export interface OldSnapshot {
  /** In words, such as `process 4711 (pg_dump)`. */
  readonly holder: string
  /** How many transactions have begun since. */
  readonly transactions: number
  /** Undefined: the server does not show it to this user. */
  readonly ageMs: number | undefined
}

export interface Redundancy {
  /** It has had a synchronous standby, or has a monitor. */
  readonly lacksStandby: boolean
  readonly monitor: 'present' | 'away' | 'unknown'
}

export interface Store extends JobStore {
  /** For logs and `aries status`. Never contains a password. */
  readonly description: string
  /** A number that is the same for all processes, and another one for a copy of the store. 0: not connected yet. */
  readonly id: number

  // The following exist only for database servers.
  /** Up to a few seconds late. Only a process that has registered a node keeps it current. */
  readonly oldSnapshot?: OldSnapshot | undefined
  /** Since when a store that has had a synchronous standby has none, by the server's wall clock. As current as `oldSnapshot`. */
  readonly standbyMissingSinceMs?: number | undefined
  /** As current as `oldSnapshot`. */
  readonly redundancy?: Redundancy | undefined
  /**
   * Whether an old snapshot keeps so many of this process's commits for the worker that further ones can be slow. False with
   * only one connection, where a transaction of their own would delay the other workers even more.
   */
  hasManyVersions?(id: WorkerId): boolean
  /** How long a call waits for a server that restarts or fails over. */
  readonly restartMs?: number
  /** The connections that the server has left, and those of a host that may have `connectionsMax` by default. Undefined: this user may not know. */
  connectionRoom?(connectionsMax: number): Promise<{ free: number; perHost: number } | undefined>
  /** Resolves when the server has answered. Rejects with `ARIES_E_STORE`. */
  connect?(): Promise<void>
  /** Uses the user, the password and the certificates of this URL for connections from now on. */
  setUrl?(url: string): void
  /** Calls `moved` when `id` has changed: the host name leads to another server now. */
  onMoved?(moved: () => void): void
  /** Connects anew, to notice that the host name leads to another server. */
  checkMoved?(): Promise<void>
  /** Calls `report` when this process has found that the server has restarted, or that another one is the primary. */
  onFailover?(report: () => void): void
  /** Looks for the primary now, so that the next call does not wait for a dead one. */
  findPrimary?(): void

  // A store in memory lacks the following two.
  /** Watches the claims and commits of this process from now on. Those before a `register` do not count. */
  onTrouble?(report: (trouble: StoreTrouble) => void): void
  /** Writes data that needs room, and keeps none of it. Rejects when the store does not take it. */
  testWrite?(): Promise<void>

  /** Texts beside the state: the cluster and the addresses of its nodes. See `src/node/ownership/enter-store.ts`. `only`: the name of the one that is needed. */
  notes(only?: string): Promise<ReadonlyMap<string, string>>
  /** Replaces the note `before` (undefined: none). False when the current note is another one. */
  note(name: string, text: string, before: string | undefined): Promise<boolean>

  /** A store in memory has none. */
  readonly nodeLock?: NodeLock

  /** Creates a new active incarnation of the node, and voids older ones. */
  register(node: string, leaseMs: number): Promise<Incarnation>
  /** Extends the lease. False when the incarnation is revoked or no longer active: the node must then stop. */
  renew(node: string, incarnation: Incarnation, leaseMs: number): Promise<boolean>
  /**
   * Whether the incarnation is active, checked without a write. For stores in which one large
   * commit can block all other writes for long. Undefined when only a write gives a reliable
   * answer. Works only after the caller has called `renew`.
   */
  holds?(node: string, incarnation: Incarnation): Promise<boolean>
  /**
   * Refuses all further renewals of the node's current incarnation, which stays active and keeps its workers. The sign of
   * the stored end of the lease marks that. Undefined: the node has never registered.
   */
  revoke(node: string): Promise<NodeRecord | undefined>
  /** Ends the incarnation as planned. Idempotent. */
  leave(node: string, incarnation: Incarnation): Promise<void>
  /**
   * Ends an incarnation that other nodes found dead. True when this call ended it. `by` is the node
   * that found it dead, and must be active itself: a node that was isolated and evicted cannot
   * evict others when it returns. Undefined: an operator evicts the node without this check.
   */
  evict(node: string, incarnation: Incarnation, by?: NodeIncarnation): Promise<boolean>
  nodes(): Promise<NodeRecord[]>
  /**
   * Calls `onEvicted` after an eviction of the node, also an earlier one, and possibly more than once. `renew` gives
   * the current state. Returns a function that stops the watch.
   */
  watch(node: string, onEvicted: () => void): () => void

  owner(id: WorkerId): Promise<OwnerRecord | undefined>
  /** Workers that the node owns (any incarnation), ordered by class and key, after `after`. */
  ownedBy(node: string, limit: number, after?: WorkerId): Promise<OwnerRecord[]>
  /** Workers, open or not, ordered by class and key. Throws `ARIES_E_BAD_REQUEST` when `after` is not among them. */
  workers(page: WorkerPage): Promise<ListedWorker[]>
  /** Valid for all nodes at once. The first commit under it makes it durable. */
  claim(request: ClaimRequest): Promise<ClaimResult>
  /** Skips the workers that have another owner or epoch by now, so it may be repeated. */
  release(releases: readonly Release[]): Promise<void>
  /** Like `dueAlarms`, for the `wakeMs` of released workers. */
  dueReleases(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes: readonly string[],
  ): Promise<DueAlarm[]>
  /**
   * One transaction, with one result for each record, in order. Durable when it resolves. Calls may
   * overtake each other, so the next turns of a worker must wait for it. Without records it tests
   * whether the store accepts writes.
   */
  commit(
    node: string,
    incarnation: Incarnation,
    records: readonly CommitRecord[],
  ): Promise<CommitResult[]>
  /** The state after one turn. With `begin`, a large one is not returned in `sections`. */
  load(id: WorkerId, begin?: BeginLoad): Promise<LoadedWorker | undefined>
  /** Workers whose alarm is due after `afterMs` and until `beforeMs`, earliest first. Wall clock. `classes`: only theirs. */
  dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): Promise<DueAlarm[]>

  /** Finishes running calls and refuses new ones. Idempotent. */
  close(): Promise<void>
}
