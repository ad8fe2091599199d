/**
 * What the control loop of a node and its hosts and pools know of each other. Each end of their IPC channel is a `Port`.
 * The methods of a host are in `host.ts`, those of a pool in `tasks/pool.ts`, those of the node in `control-loop.ts`.
 */

import type { MemberCredentials } from '../../base/keys.ts'
import type { PortRange } from '../../base/listen.ts'
import type { ClassConfig, ConfigFile } from '../../config/schema.ts'
import type { CommitTimes } from '../../sickness/commit-times.ts'
import type { Outcome } from '../../sickness/sampler.ts'
import type { ResponseQuery, WorkerInfo } from '../../wire/rpc.ts'
import type { CallSettings } from '../calls/caller.ts'

/** Descriptor of a file that the process writes to, and that the node reads after it has ended. */
export const RECORD_FILE = 5
/** Descriptor of the pipe by which the node asks which worker blocks the process: see `blocked-thread.ts`. */
export const BLOCKED_PIPE = 6
/** Key (`Symbol.for`) of a global function that returns the worker whose code is running. */
export const RUNNING_WORKER = 'aries.running-worker'

/** What hosts and pools are told at their start. */
export interface ChildSetup {
  readonly node: string
  /** Address to listen on. */
  readonly bind: string
  /** Undefined: the system chooses the port. */
  readonly ports?: PortRange | undefined
  /** For `aries-auth`. The process sends the first and accepts all. Empty: no token is required. */
  readonly tokens: MemberCredentials
  readonly calls: CallSettings
  readonly logLevel: string
  /** Version of Aries that the node runs. */
  readonly version: string
}

/** What both hosts and pools serve. */
export interface ChildMethods {
  /** Returns the number of those responses. */
  responses(query: ResponseQuery): number | Promise<number>
  /** A connection that waited for this process. `handle` is undefined if the client has left meanwhile. */
  connection(params: object, handle: unknown): void
  tokens(params: { readonly tokens: MemberCredentials }): void
  /** Gossip reports the node as dead or alive again. Calls that wait for a dead node fail. */
  node(params: { readonly node: string; readonly dead: boolean }): void
}

export interface HostSetup extends ChildSetup {
  readonly incarnation: number
  /** The process runs a single worker. */
  readonly isIsolated?: boolean
  /** Id of this process. Claims are made for it; see `HostId` in `src/store/store.ts`. */
  readonly host: number
  /** Absolute: `sqlite:/…/aries.db` or `postgres://…`. */
  readonly store: string
  /** Most connections to a database server, unless its URL sets them. */
  readonly storeConnections?: number
  readonly classes: readonly (readonly [name: string, config: ClassConfig])[]
  readonly limits: ConfigFile['host']
  /** For tasks that run beside workers. */
  readonly pool: ConfigFile['pool']
  readonly move: ConfigFile['move']
  readonly finishTimeoutMs: number
}

export interface PoolSetup extends ChildSetup {
  readonly tasks: readonly (readonly [name: string, file: string])[]
  readonly limits: ConfigFile['pool']
  /** The tasks of an earlier pool have called workers. */
  readonly expectsCalls?: boolean
  /** The tasks that share a thread in the pool which this pool is to replace. */
  readonly sharedBefore?: readonly string[]
}

/** The statistics of one worker that a host reports. */
export type WorkerFigures = Omit<WorkerInfo, 'node' | 'generation' | 'memoryBytes'> & {
  /** Bytes that its turns allocated in the last minutes: its share of the heap. */
  readonly allocatedBytes: number
  /** The estimate of its heap that came with its move. */
  readonly broughtBytes?: number
}

export interface HostStats {
  /**
   * Workers whose figures have changed. The number per report is limited, and the rest follow in
   * later reports. An idle worker is not reported again. `gone` removes a worker's figures.
   */
  readonly changed: readonly WorkerFigures[]
  readonly awake: number
  readonly asleep: number
  /** How often a sleeping worker was woken since the host started. */
  readonly wakes: number
  /** Cores used since the last report. */
  readonly cpu: number
  /** Event loop utilization since the last report, 0 to 1. */
  readonly loop: number
  readonly memoryBytes: number
  /** Heap that the workers use; see `HeapUse`. */
  readonly heapBytes: number
  /** See `LiveHeap`. */
  readonly liveHeapBytes: number
  /** How fast that grows, and the memory of buffers and states; see `Growth`. */
  readonly heapBytesPerSecond: number
  readonly externalBytesPerSecond: number
  readonly collections: number
  /** Requests that are running or waiting. */
  readonly requests: number
  /** Requests from other processes whose responses have not ended. */
  readonly responses: number
  /** Sessions and the links that carry them. */
  readonly connections: number
  readonly ioBytesPerSecond: number
}

/** What a host has measured since its last report. */
export interface HostSamples {
  readonly outcomes: readonly Outcome[]
  readonly commits: CommitTimes
  /** See `Blocking.take`. */
  readonly doMostWorkersBlock?: boolean
  /** How long the event loop was busy. A turn that blocks it also delays the report, so all its time is in one report. */
  readonly busyMs?: number
}

export interface PoolStats {
  /** Cores used since the last report. */
  readonly cpu: number
  readonly memoryBytes: number
  /** Tasks that are running or waiting. */
  readonly requests: number
  readonly connections: number
  /** Tasks completed or failed per second since the last report. */
  readonly requestsPerSecond: number
  /** Totals since the start. */
  readonly completed: number
  readonly failed: number
}
