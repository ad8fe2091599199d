import type { AriesError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { World } from '../base/world.ts'
import type { NodeEntry } from '../config/schema.ts'
import type { Member } from '../member/member.ts'
import type { Store } from '../store/store.ts'
import type { DrainReport, NodeStatusInfo } from '../wire/rpc.ts'
import type { StoreCheck } from './ownership/one-store.ts'
import type { CodeImages } from './processes/code-images.ts'

/** The dependencies of a node. */
export interface NodeDeps {
  readonly member: Member
  readonly store: Store
  /** Undefined: the node cannot have another store than its peers, as in `aries dev` and the simulator. */
  readonly storeCheck?: StoreCheck | undefined
  readonly images: CodeImages
  readonly log: Logger
  readonly world: World
}

export interface NodeInit {
  readonly entry: NodeEntry
  /** Started by `aries dev`. */
  readonly isDev: boolean
  /** The responses that the node had cut before `aries restart`. */
  readonly cutResponses?: number
  /** Shuts this node down in order and starts it again. */
  readonly restart: () => Promise<void>
  /** Rejects if the node would not start again. */
  readonly checkRestart: () => Promise<void>
  /** Resolves when the configuration on disk is in force, or refused. */
  readonly refreshConfig: () => Promise<void>
  /** Calls `register` when the node may use the store, and waits for that. Calls `onAway` while it cannot be reached. Rejects when the node is stopped. */
  readonly entersStore: (register: () => Promise<void>, onAway: () => void) => Promise<void>
  /** Why the node still waits for the store. */
  readonly waitsFor: () => string | undefined
  /** Another process registered under this node's id: see `LeaseEvents`. */
  readonly onNodeReplaced: (error: AriesError) => void
}

/** The methods of a node that its parts call. */
export interface NodeControl {
  readonly id: string
  drain(isForRestart?: boolean): Promise<DrainReport>
  readFiles(): Promise<void>
  setFlags(flags: { draining?: boolean; cordoned?: boolean }): void
  status(): NodeStatusInfo
}
