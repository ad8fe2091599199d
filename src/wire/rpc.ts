/**
 * Calls on the data port, from nodes and fronts to nodes: `POST /rpc/<name>` with JSON in both
 * directions. A failed call returns an `ErrorBody` and its status.
 */

import type { WorkerId } from '../base/identity.ts'
import type { LimitCount } from '../base/limits.ts'
import type { JoinedNode } from '../gossip/types.ts'
import type { Decision } from '../placement/types.ts'
import type { ClaimInfo, CopiesQuestion, CopyInfo, CopyList } from './copies.ts'
import type { ChangedNotes, KnownNotes, NoteChange } from './front-notes.ts'
import type { JobInfo, JobUsage } from './job.ts'
import type { PrintedLine, PrintedQuery } from './printed.ts'
import type { RunInfo, RunOrder } from './runs.ts'
import type { Aborted, ClassEvidence } from './slow-turns.ts'
import type { NodeReport, TrialOrder } from './trial.ts'

/** What workers are sorted by. */
export type Figures = Omit<WorkerInfo, 'node' | 'generation' | 'memoryBytes' | 'epoch'>
type Compare = (a: Figures, b: Figures) => number

/**
 * Sort orders for workers, which are shown and sent in parts. `load`: the heaviest users first.
 * `name`: by class, then by key, in UTF-16 order. The others: by that figure, largest first.
 */
export const COMPARE = {
  load: (a, b) =>
    b.cpuShare - a.cpuShare ||
    b.requestsPerSecond - a.requestsPerSecond ||
    b.sessions - a.sessions ||
    b.stateBytes - a.stateBytes ||
    byName(a, b),
  name: byName,
  cpu: by((worker) => worker.cpuShare),
  state: by((worker) => worker.stateBytes),
  requests: by((worker) => worker.requestsPerSecond),
  io: by((worker) => worker.ioBytesPerSecond),
  queue: by((worker) => worker.queued),
  sessions: by((worker) => worker.sessions),
  age: by((worker) => worker.ageMs),
} satisfies Record<string, Compare>

export type WorkerOrder = keyof typeof COMPARE

export const WORKER_ORDERS = Object.keys(COMPARE) as readonly WorkerOrder[]

function by(figure: (worker: Figures) => number): Compare {
  return (a, b) => figure(b) - figure(a) || byName(a, b)
}

function byName(a: Pick<Figures, 'class' | 'key'>, b: Pick<Figures, 'class' | 'key'>): number {
  if (a.class !== b.class) return a.class < b.class ? -1 : 1
  return a.key < b.key ? -1 : a.key > b.key ? 1 : 0
}

/** Whether the worker sorts after `id` by name. */
export function isAfter(worker: Figures, id: Pick<Figures, 'class' | 'key'>): boolean {
  return byName(worker, id) > 0
}

/** The first `count` items in order. The remaining items are never fully sorted. */
export function firstOf<T>(
  items: Iterable<T>,
  count: number,
  compare: (a: T, b: T) => number,
): T[] {
  let kept: T[] = []
  let last: T | undefined
  for (const item of items) {
    if (last !== undefined && compare(item, last) >= 0) continue
    if (kept.push(item) < 2 * count) continue
    kept = kept.sort(compare).slice(0, count)
    last = kept.at(-1)
  }
  return kept.sort(compare).slice(0, count)
}

export interface WorkerInfo extends WorkerId {
  readonly node: string
  readonly epoch: number
  readonly seq: number
  /** Encoded size of the state. */
  readonly stateBytes: number
  /** The part of it that is on disk and not in memory: a large database. */
  readonly diskBytes?: number
  /**
   * The state, plus the worker's share of the other memory of its host process. The share is
   * estimated from the recent allocations of its turns, because V8 does not attribute objects to
   * workers. For a worker with its own process: the memory of that process.
   */
  readonly memoryBytes: number
  readonly sections: number
  readonly requestsPerSecond: number
  /** Fraction of one core: its turns, and its share of the work for all turns. */
  readonly cpuShare: number
  /** Its host process, and the fraction of that event loop that it fills. Only with several `host.processes`. */
  readonly host?: number
  readonly loopShare?: number
  /** Requests, responses and messages, in both directions. */
  readonly ioBytesPerSecond: number
  /** Generation of the code that it runs. Each deploy increments it. */
  readonly generation: number
  /** Time since it was opened on this node. */
  readonly ageMs: number
  readonly sessions: number
  readonly queued: number
  /** Node that holds an up-to-date replica of the state; undefined when there is none. */
  readonly standby?: string
  /** It accepts no requests: see `aries freeze`. */
  readonly frozen?: true
  /** It has only replies by `Idempotency-Key`, as after a deletion. It starts at its next event. */
  readonly vacant?: true
  /** It was running in a shared host process that crashed, and gets its own for a while. */
  readonly quarantined?: true
  /** It is idle and has no instance in memory. The next request or message wakes it. */
  readonly asleep: boolean
  /** It sleeps only in the store. `node` is its last one. */
  readonly released?: true
  /** Why it cannot move now; undefined when it can move. */
  readonly cannotMove?: string
  /** Why rebalancing leaves it where it is: a move would restart its application, take its state from a running response, or wait for a long event. */
  readonly staysFor?: 'application' | 'response' | 'event'
  /** With `staysFor`: a full node may move it all the same. `later`: once its responses have had `finishTimeoutMs`. */
  readonly yields?: 'now' | 'later'
  /** A turn, an event or work of `waitUntil` has run for half a second. */
  readonly hasLongWork?: true
  /** The peers it exchanges the most messages with: other workers, tasks and fronts. */
  readonly traffic?: readonly WorkerTraffic[]
}

/** Traffic with another worker, all tasks of a node, or all fronts of a machine. */
export interface WorkerTraffic {
  /** The other worker, see `formatWorkerId`. */
  readonly with?: string
  /** The node of that worker or of those tasks. Absent when only the address is known. */
  readonly node?: string
  readonly address?: string
  readonly messagesPerSecond: number
  readonly bytesPerSecond: number
}

/** Most workers in one response. */
export const WORKERS_LIMIT_MAX = 10_000

/** Longest filter text, in characters. */
export const CONTAINS_MAX = 200

/** Selects workers: the first `limit` in the given order. */
export interface WorkersQuery {
  readonly order: WorkerOrder
  readonly limit: number
  /** Only workers whose `class/key` contains this text, ignoring case. */
  readonly contains?: string
  /** Only with the order `name`: the workers after this one. */
  readonly after?: WorkerId
}

export interface MovePhase {
  readonly name: 'prepare' | 'copy' | 'fence' | 'commit' | 'switch'
  readonly ms: number
}

export interface MoveReport extends WorkerId {
  readonly from: string
  readonly to: string
  readonly fromEpoch: number
  readonly toEpoch: number
  readonly bytes: number
  readonly sessions: number
  /** Requests that waited at the source and that the target answered. */
  readonly carried: number
  readonly phases: readonly MovePhase[]
  /** From closing the mailbox at the source to opening it at the target, measured by the source. */
  readonly stallMs: number
  /** Part of the stall spent on the store: finishing the last turns, and the COMMIT. */
  readonly commitMs: number
  /** It moved between two hosts of its node that run the same code. */
  readonly isForBalance?: true
}

/** Content type of a worker's checkpoint. */
export const CHECKPOINT_TYPE = 'application/x-aries-checkpoint'

export interface RecoverReport extends WorkerId {
  /** From the checkpoint: its last turn, and the version of the class that wrote it. */
  readonly seq: number
  readonly version: number
  /** The new epoch. */
  readonly epoch: number
  /**
   * The node that had it open and did not respond. Until it learns of the recovery, it may still
   * answer reads with old state.
   */
  readonly untold?: string
}

/** A worker with its history: `aries explain` and `GET /api/workers/{class}/{key}`. */
export interface WorkerDetail extends WorkerInfo {
  /** The latest placement decision, made by any node. */
  readonly decision?: Decision
  /** Earlier decisions, newest first. */
  readonly earlier?: readonly Decision[]
  readonly lastMove?: MoveReport
}

export interface StayedWorker {
  readonly worker: string
  readonly why: string
  /** No other node can take it now: `aries restart` restarts its node in place. */
  readonly isOnlyHere?: boolean
}

export interface ForcedDrainReport {
  readonly node: string
  /** The node has closed its workers itself. Otherwise it has not responded, and its lease has run out. */
  readonly isConfirmed: boolean
  /** Workers that no other node takes. They do not serve until a node does. */
  readonly left: readonly StayedWorker[]
  readonly ms: number
}

export interface DrainReport {
  readonly node: string
  readonly moved: number
  readonly left: readonly StayedWorker[]
  /** Ids of the jobs that still run there. */
  readonly jobs: readonly string[]
  /** Commands that no other node serves. They still run there, and will be down while the node is stopped. */
  readonly commands?: readonly string[]
  /** Long responses that still run there. Only a running node of 0.9.0 without `finishTimeoutMs` leaves some. */
  readonly responses?: number
  /** Responses that were cut during the drain. Absent: none. */
  readonly cut?: number
  /** They were cut although the drain has waited for them. */
  readonly hasTimedOut?: true
  /** A process has not answered by the end of `finishTimeoutMs`, so its responses may still run. */
  readonly isBlocked?: true
  /** The node was put back into use meanwhile. */
  readonly isCancelled?: true
  readonly ms: number
}

/** Selects the running responses of a process. Event streams of a GET never count, because their clients reconnect. */
export interface ResponseQuery {
  /** Only those whose requests arrived at least this long ago. */
  readonly ageMsMin: number
  /** Not the answers to calls of this node's tasks and workers, which would count a response twice. */
  readonly exceptCallsOf?: string
  readonly endsEventStreams?: boolean
  /** Their clients get an error. */
  readonly cuts?: boolean
}

/** The responses of a node that deploys, moves and stops concern. */
export interface ResponsesInfo {
  readonly node: string
  /** Since the node started. The count goes on through `aries restart`. */
  readonly cut: number
  /** Those that still run in processes with old code, and the time that such a process gets. */
  readonly finishing: number
  readonly finishTimeoutMs: number
  /** The time until the last of those processes is ended. Absent: none runs. */
  readonly leftMs?: number
  readonly aborted: Aborted
}

/** Start of a node's status note while a command waits for running work. */
export const WAITING = 'it waits for running work'

/** Start of a node's status note during a deploy. */
export const DEPLOYING = 'new code is being deployed'

/**
 * The calls that are no operation of `admin/operations.ts`. Name → parameters and result. The names are part of the
 * protocol, which members of neighbouring releases share.
 */
export interface Rpc {
  /** This node's records of the worker. The newest record of all nodes counts. */
  recall: {
    params: WorkerId & { readonly released?: boolean }
    result: {
      /** Set only by the node that has it open or, with `released`, has released it. */
      readonly info?: WorkerInfo
      readonly decision?: Decision
      readonly earlier?: readonly Decision[]
      readonly lastMove?: MoveReport
    }
  }
  /**
   * What workers and tasks printed on this node. `after`: the `next` of an earlier answer. Absent:
   * the newest lines. `missed`: lines after that number are no longer kept.
   */
  printed: {
    params: PrintedQuery & { readonly after?: number }
    result: {
      readonly lines: readonly PrintedLine[]
      readonly next: number
      readonly missed: boolean
    }
  }
  /** Why no node would accept the worker if this one were asked for it now; empty when one would. */
  untaken: { params: WorkerId; result: { readonly why?: string } }
  /** How the application of a worker that has just moved to this node loads; empty when it has loaded, or there is none. */
  applicationload: {
    params: WorkerId
    result: { readonly isLoading?: boolean; readonly error?: string }
  }
  /**
   * Any node: admit a member that is not in the map. `boot` is its boot number in gossip. That of a
   * front has the same port for `data` and `admin`. Returns the others that joined.
   */
  join: {
    params: JoinedNode & { readonly cluster: string }
    result: { readonly joined?: readonly JoinedNode[] }
  }
  /** Any node: the notes of the fronts in the store. */
  frontnotes: { params: { readonly known: KnownNotes }; result: { readonly changed: ChangedNotes } }
  /** Any node: change a note of the fronts. False: the store has another text than `before`. */
  frontnote: { params: NoteChange; result: { readonly written: boolean } }
  /** An operator moves the worker to this node, which must not release it. */
  keep: { params: WorkerId; result: Record<string, never> }
  /** Any other node: takes the workers of `node` without its help. */
  forcedrain: { params: { readonly node: string }; result: ForcedDrainReport }
  /** Another node has revoked the lease of this node. */
  revoked: { params: Record<string, never>; result: Record<string, never> }
  /** Liveness check before a node is evicted. */
  ping: {
    params: Record<string, never>
    result: StoreReport
  }
  /** Another node owns the worker under `epoch`: close any instance with an older epoch. */
  forget: { params: WorkerId & { readonly epoch: number }; result: Record<string, never> }
  /**
   * The target of a move: the port of the host process that will run the worker. `shared`: the
   * worker needs none to itself, but the process may have to start first.
   */
  berth: {
    /** `isAhead`: the worker runs code that its node has not accepted, and may need that code. */
    params: WorkerId & { readonly shared?: boolean; readonly isAhead?: boolean }
    result: { readonly port: number }
  }
  /** The chosen node: start the queued jobs that fit, including this one if there is room. */
  jobhint: { params: { readonly id: string }; result: { readonly started: boolean } }
  /** The chosen node: start this run. */
  startrun: { params: RunOrder; result: Record<string, never> }
  /** Any node: the jobs of the cluster. `past` includes the jobs that have ended. */
  jobs: { params: { readonly past: boolean; readonly limit: number }; result: readonly JobInfo[] }
  /** The node itself: resource usage of its jobs, by id. */
  jobusage: { params: Record<string, never>; result: readonly JobUsage[] }
  /** A node in a trial: the order of its leader. No report: the node takes no part in that trial. */
  trialround: { params: TrialOrder; result: { readonly report?: NodeReport } }
  /** Any node: the copies of its commands. */
  copies: { params: CopiesQuestion; result: CopyList }
  /** Any node: what its rollback or undo has found. */
  hanging: { params: Record<string, never>; result: readonly ClassEvidence[] }
  /** Any node: the tasks that share a thread there, if their code has this fingerprint. */
  sharedtasks: { params: { readonly fingerprint: number }; result: readonly string[] }
  /** The node's own view, for `aries status`. */
  status: { params: Record<string, never>; result: NodeStatusInfo }
}

/** A process of a node. */
export interface ProcessInfo {
  /** `spare`: an idle host process that replaces one that dies. `relay`: runs the node's copies and jobs. `keeper`: runs the jobs of a node of 0.9.0. */
  readonly role: 'pool' | 'host' | 'spare' | 'keeper' | 'relay'
  readonly pid: number
  /** 0 while it is not listening. */
  readonly port: number
  /** Generation of the code that it loaded. Each deploy increments it. */
  readonly generation: number
  readonly restarts: number
  /** Set when the process is reserved for this one worker. */
  readonly worker?: string
  /** A spare that has just started and is still warming up: a failover to it takes slightly longer. */
  readonly rehearsing?: true
  /** Set if the process only finishes its responses. Without `leftMs`, it has no time limit. */
  readonly finishing?: { readonly responses: number; readonly leftMs?: number }
  /** Of a shared host, with several `host.processes`. */
  readonly host?: HostInfo
}

export interface HostInfo {
  /** Counted from 1 since the start of the node. */
  readonly id: number
  /** Utilisation of its event loop, 0 to 1. */
  readonly loop: number
  readonly heapBytes: number
  readonly heapBytesMax: number
  readonly memoryBytes: number
  readonly workers: number
}

/** What a node has seen of the store by its own renewals. */
export interface StoreReport {
  /** 0: the node has no lease. */
  readonly incarnation: number
  /** Its renewals have been in time for a whole lease. */
  readonly isStoreUp: boolean
  /** Time since the store last confirmed its lease. */
  readonly storeAgeMs: number
  /** One of its recent renewals failed or was late. */
  readonly wasStoreSlow: boolean
}

export interface NodeStatusInfo {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly version: string
  readonly pid: number
  readonly uptimeMs: number
  readonly ready: boolean
  /** Why it is not ready, and other problems: a rejected configuration, a lost store. */
  readonly notes: readonly string[]
  /** Problems with the code of a node. They may quote its errors, so `/readyz` does not show them. */
  readonly codeWarnings?: readonly string[]
  /** A front that has just started: it serves, but is not ready yet. That is no problem, so it has no note. */
  readonly isWarmingUp?: boolean
  readonly mapEpoch: number
  /** The pushed release that it serves. Null: it serves none. Absent: it runs 0.9.0. */
  readonly release?: string | null
  /** Recent rate of requests to tasks and copies, and of worker turns; absent for a front. */
  readonly requestsPerSecond?: number
  /** Requests in flight at its copies. Placement does not price them, so its load lacks them. */
  readonly copyRequests?: number
  /** Jobs that run there, without `runs`; absent for a front. */
  readonly runningJobs?: number
  /** Its scheduled runs, and those of `aries run --`. */
  readonly runs?: readonly RunInfo[]
  /** Failed and skipped runs of the whole cluster. */
  readonly scheduleWarnings?: readonly string[]
  /** Of a node: the median time of its commits in the last seconds. Absent: it had none. */
  readonly commitMs?: number
  /** Of a node: a snapshot that has kept PostgreSQL from removing old versions of rows for at least 15 s. */
  readonly oldSnapshot?: {
    readonly holder: string
    readonly transactions: number
    readonly ageMs?: number | undefined
  }
  /** Of a node: since when PostgreSQL, which has had a synchronous standby, has none, in milliseconds since 1970. */
  readonly storeStandbyMissingSinceMs?: number
  /** Of a node: why the cluster may not survive the loss of a machine. Empty: it would. Absent under `aries dev`. */
  readonly risks?: readonly Risk[]
  /** Of a node that the store does not answer: for how long, and whether its workers still answer reads. */
  readonly storeOutage?: {
    readonly ageMs: number
    readonly workers: 'reading' | 'paused' | 'closed'
  }
  readonly processes: readonly ProcessInfo[]
  /** The copies of a node's commands. Absent: it has none. */
  readonly copies?: readonly CopyInfo[]
  /** Why those with a `count` are here. */
  readonly claims?: readonly ClaimInfo[] | undefined
  /** What carries the connections of a front. */
  readonly sockets?: 'node' | 'io_uring'
  /** How the connections that it opens to other members travel. `local`: all members are on loopback. */
  readonly links?: 'encrypted' | 'plain' | 'local'
  /** The certificate by which it gets the cluster key expires then, in milliseconds since 1970. Absent: it has none. */
  readonly certificateUntilMs?: number
  /** Of a front that shares virtual addresses: each of them, and whether the front is drained. */
  readonly addresses?: readonly AddressInfo[]
  readonly isDrained?: boolean
  /** The limits that have refused or ended work since the member started. Absent: none has. */
  readonly limits?: readonly ReachedLimit[]
  /** Of a front: the traffic of the last 10 to 15 seconds, by the `row` of the route. Idle routes are left out. */
  readonly traffic?: Readonly<Record<string, RouteTraffic>>
  /** Of a front. Absent: no route has a latency target. */
  readonly latencyTargets?: readonly LatencyTargetInfo[]
  /** Only `aries restart` has drained the member, so a repeated `aries restart` puts it back into use. */
  readonly isDrainedForRestart?: boolean
  /** Of a front that stops: the responses that it waits for, and the time until it cuts them. */
  readonly stopping?: {
    readonly acceptsClients: boolean
    readonly responses: number
    readonly leftMs?: number | undefined
  }
  /** Of a front: its replaced processes that still have connections. */
  readonly replaced?: readonly ReplacedFrontInfo[]
}

export interface Risk {
  readonly cause: 'machines' | 'pin' | 'room' | 'standby' | 'monitor' | 'unknown'
  readonly words: string
}

export interface RouteTraffic {
  readonly requestsPerSecond: number
  /** Responses with status 500 to 599, and responses that were cut. */
  readonly errorsPerSecond: number
  readonly gaveUpPerSecond: number
  readonly inFlight: number
  /** A response has begun or ended in that time. */
  readonly responds: boolean
  /** Most of its latest requests have failed, or their clients have given up waiting. With neither: none has been answered. */
  readonly failing?: {
    readonly requests: number
    readonly errors: number
    readonly gaveUp: number
    readonly withinMs: number
  }
}

export interface ReplacedFrontInfo {
  readonly pid: number
  readonly responses: number
  /** The time until the process cuts its connections. */
  readonly leftMs: number
  readonly memoryBytes: number
}

export interface ReachedLimit extends LimitCount {
  /** The time since it was last reached. */
  readonly ageMs: number
}

/** A virtual address, as one front sees it. */
export interface AddressInfo {
  readonly address: string
  /** Null: it hears of none. */
  readonly holder: string | null
  /** Since when it has this holder or none, in milliseconds since 1970. */
  readonly sinceMs: number
  /** Those that this front has at the address. */
  readonly connections: number
  /** This front could hold it. */
  readonly isAble: boolean
  /** Why this front does not take it, or only if no other can. Null: it holds it, or stands by. */
  readonly whyNot: string | null
}

/** A route with `latencyTargetMs` at one front. */
export interface LatencyTargetInfo {
  readonly route: string
  readonly targetMs: number
  /** The responses a second in the last overload. 0: not known. */
  readonly capacityPerSecond: number
  /** Requests that wait in the front now, and the mean wait of those that waited in the last minute. */
  readonly waiting: number
  readonly waitMs: number
  /** Since the front started. */
  readonly refused: number
}
