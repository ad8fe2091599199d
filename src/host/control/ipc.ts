/**
 * Messages between the node's control loop and its host processes. They use the IPC channel of
 * `child_process.fork` (`serialization: 'advanced'`). A host exits when the channel closes, so it
 * never outlives its node.
 */

import type { CommandCall, CommandParams } from '../../admin/operations.ts'
import type { ErrorBody } from '../../base/errors.ts'
import type { WorkerId } from '../../base/identity.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { PortRange } from '../../base/listen.ts'
import type { ClassConfig, ConfigFile } from '../../config/schema.ts'
import type { StoreTrouble } from '../../store/store.ts'
import type { HostAddress, OwnerAddress } from '../../wire/headers.ts'
import type { PrintedMessage } from '../../wire/printed.ts'
import type { MoveReport, WorkerInfo } from '../../wire/rpc.ts'
import type { CallSettings } from '../calls/caller.ts'
import type { ResolvedMessage, ResolveMessage } from '../calls/ipc-requests.ts'
import type { LastTurn } from '../worker/state-reader.ts'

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
  /** Version of Aries that the node runs. Undefined: older than 0.3.0. */
  readonly version: string | undefined
}

/** Messages to hosts and pools. */
export type ToChild =
  /** A connection that waited for this process; it comes as a handle. */
  | { readonly type: 'connection' }
  /** The tokens changed. Answered when the process uses the new ones. */
  | { readonly type: 'tokens'; readonly call: number; readonly tokens: MemberCredentials }
  /** Gossip reports the node as dead or alive again. Calls that wait for a dead node fail. */
  | { readonly type: 'node'; readonly node: string; readonly dead: boolean }
  | ResolvedMessage

/** Messages from hosts and pools. */
export type FromChild =
  | { readonly type: 'ready'; readonly port: number }
  | ResolveMessage
  | PrintedMessage

export interface HostSetup extends ChildSetup {
  readonly incarnation: number
  /** Id of this process. Claims are made for it; see `HostId` in `src/store/store.ts`. */
  readonly host: number
  /** Absolute: `sqlite:/…/aries.db` or `postgres://…`. */
  readonly store: string
  readonly classes: readonly (readonly [name: string, config: ClassConfig])[]
  readonly limits: ConfigFile['host']
  /** For tasks that run beside workers. */
  readonly pool: ConfigFile['pool']
  readonly move: ConfigFile['move']
  /** Several workers may run in the process, and the node asks which of them blocks it. */
  readonly isShared?: boolean
}

export type ToHost =
  | ToChild
  | { readonly type: 'setup'; readonly setup: HostSetup }
  /** The password or another part of the store's URL changed that new connections use. */
  | { readonly type: 'store'; readonly url: string }
  /** The routes changed. These classes replace the previous ones. */
  | { readonly type: 'declare'; readonly classes: HostSetup['classes'] }
  /** Load the class. Answered with its version. */
  | { readonly type: 'version'; readonly call: number; readonly class: string }
  /** Answered with the `schema` of the class. Empty: it has none. */
  | { readonly type: 'schema'; readonly call: number; readonly class: string }
  /** The node is about to claim the worker from a dead owner and open it here. */
  | { readonly type: 'expect'; readonly id: WorkerId }
  /** The node owns the worker under `epoch`: load and open it. Answered with `null`. */
  | {
      readonly type: 'open'
      readonly call: number
      readonly id: WorkerId
      readonly epoch: number
      /**
       * The last committed turn of the dead owner. A local standby with this turn makes loading
       * unnecessary. Epoch 0: the worker is new and has nothing to load.
       */
      readonly from?: LastTurn | undefined
    }
  /** Another host owns the worker under `epoch`: drop an older instance. Answered with `null`. */
  | {
      readonly type: 'forget'
      readonly call: number
      readonly id: WorkerId
      readonly epoch: number
    }
  /** Do what an operator wants with the worker. Answered with `null` when that is committed. */
  | {
      readonly type: 'command'
      readonly call: number
      readonly name: CommandCall
      readonly params: CommandParams
    }
  /** Finish the running turn, stop the worker and forget it. Answered with `null`. */
  | { readonly type: 'close'; readonly call: number; readonly id: WorkerId }
  /**
   * A move is about to bring the worker here to test new code. Answered with `null` when its
   * `start` has succeeded, otherwise with the error. After an error the worker stays paused until
   * it moves or `release` arrives.
   */
  | {
      readonly type: 'trial'
      readonly call: number
      readonly id: WorkerId
      /** That of the code that the worker runs until then. */
      readonly schema: readonly string[]
    }
  /** The test of the worker is over and the worker stays here. */
  | { readonly type: 'release'; readonly id: WorkerId }
  /** Load every class now. Answered with `null`, or the error of one that fails to load. */
  | { readonly type: 'load'; readonly call: number }
  /** Run the `BEFORE_DEPLOY` of each class. Answered with `null`, or the first error. */
  | { readonly type: 'check-deploy'; readonly call: number }
  /** Move the worker to another host. Answered with a `MoveReport`. */
  | {
      readonly type: 'move'
      readonly call: number
      readonly id: WorkerId
      readonly to: HostAddress
      /** Wait for the running turn, however long it takes. Set when the move must succeed. */
      readonly awaitsTurn: boolean
    }
  /** Answer to `reserve`. */
  | { readonly type: 'reserved'; readonly call: number; readonly refusal: string | undefined }
  /** Hosts on other nodes that can take workers now. Standbys are kept there. */
  | { readonly type: 'standby-hosts'; readonly hosts: readonly HostAddress[] }
  /**
   * The incarnation was confirmed at `atMs`, on the clock of `machineMs`. `mayClaim`: as long as that holds, the host
   * may claim new workers by itself.
   */
  | { readonly type: 'read-lease'; readonly atMs: number; readonly mayClaim?: boolean }
  /** Claim no new workers until the next `renewReadLease`. Answered with `null` when the last claim has been reported. */
  | { readonly type: 'claim-none'; readonly call: number }
  /** Record for `forMs` which author code is running; see `src/host/worker/turns/flight-recorder.ts`. */
  | { readonly type: 'record'; readonly forMs: number }
  /** For a spare host: practise the steps of a failover. Answered with `null` when done. */
  | { readonly type: 'rehearse'; readonly call: number }
  /** The incarnation is void: nothing may be acknowledged any more. */
  | { readonly type: 'fenced' }
  /** The node has a new incarnation. Sent only to a process that has never had a worker. */
  | { readonly type: 'renewed'; readonly incarnation: number }
  /**
   * Accept nothing new, finish what is running, exit with 0. `keepsSessions`: keep the workers'
   * sessions open for the next host.
   */
  | { readonly type: 'shutdown'; readonly keepsSessions?: boolean }

/** The statistics of one worker that a host reports. */
export type WorkerFigures = Omit<WorkerInfo, 'node' | 'generation' | 'memoryBytes'> & {
  /** Bytes that its turns allocated in the last minutes: its share of the heap. */
  readonly allocatedBytes: number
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
  /** Requests that are running or waiting. */
  readonly requests: number
  /** Sessions and the links that carry them. */
  readonly connections: number
  readonly ioBytesPerSecond: number
}

/** The result in an `answer` message. */
export type Answer = null | number | readonly string[] | MoveReport

/**
 * Asks the control loop whether a worker or its standby may be placed here. It checks capacity,
 * cordon and drain. Resolves with the reason for a refusal, or undefined.
 */
export type Reserve = (
  id: WorkerId,
  from: string,
  stateBytes: number,
) => Promise<string | undefined>

export type FromHost =
  | FromChild
  | { readonly type: 'answer'; readonly call: number; readonly result: Answer }
  | { readonly type: 'failed'; readonly call: number; readonly error: ErrorBody }
  /** See `Reserve`. */
  | {
      readonly type: 'reserve'
      readonly call: number
      readonly id: WorkerId
      readonly from: string
      readonly stateBytes: number
    }
  /** A move was committed or rolled back here. This node owns the worker under `epoch`. */
  | { readonly type: 'arrived'; readonly id: WorkerId; readonly epoch: number }
  /** The host has claimed these new workers by itself. This node owns them. */
  | {
      readonly type: 'claimed'
      readonly workers: readonly { readonly id: WorkerId; readonly epoch: number }[]
    }
  /**
   * The worker is no longer here. It moved (`owner`), was fenced or closed, or was dropped because
   * the result of a commit is unknown.
   */
  | {
      readonly type: 'gone'
      readonly id: WorkerId
      readonly owner: OwnerAddress | undefined
      readonly why: 'moved' | 'fenced' | 'store' | 'closed'
    }
  /** See `Store.onTrouble`. */
  | { readonly type: 'store-trouble'; readonly trouble: StoreTrouble }
  /** `unloaded`: why author modules failed to load. */
  | {
      readonly type: 'stats'
      readonly stats: HostStats
      readonly unloaded: readonly string[]
    }
