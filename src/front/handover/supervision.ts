/** The messages between the keeper of `aries front --supervise` and its children, which may be of a later release. */
import type { ListeningSocket } from '../listeners/inherited.ts'
import type { FromPredecessor, FromSuccessor, Inheritance } from './handover.ts'

/** Has the pid of the keeper. Grandchildren inherit it, but have no IPC channel. */
export const SUPERVISOR_ENV = 'ARIES_SUPERVISOR'
export const BEAT_MS = 500
/** How long a process may take to start or to apply a configuration before it counts as hanging. */
export const BUSY_MS_MAX = 120_000

/** A bare handle of Node. Unlike a server, it accepts no clients in the process that receives it. */
export interface SocketHandle {
  readonly fd: number
  close(): void
}

export type ToKeeper =
  | FromSuccessor
  /** Answered with `recovery`. */
  | { readonly type: 'recover' }
  /** Comes with its handle. */
  | { readonly type: 'socket'; readonly socket: ListeningSocket }
  /** The sockets since the last such message replace the earlier ones. */
  | { readonly type: 'sockets' }
  /** The configuration in use. The keeper does not read it. */
  | { readonly type: 'state'; readonly state: Uint8Array }
  /** The main thread responds, and each shard responds or applies a configuration. */
  | { readonly type: 'beat'; readonly draining: Inheritance['draining'] }
  | { readonly type: 'stopping' }
  | { readonly type: 'start-successor' }
  | { readonly type: 'kill-successor' }
  | { readonly type: 'to-successor'; readonly message: FromPredecessor }

export type FromKeeper =
  | FromPredecessor
  | ({ readonly type: 'recovery'; readonly state: Uint8Array | undefined } & Pick<
      Inheritance,
      'sockets' | 'draining'
    >)
  | { readonly type: 'from-successor'; readonly pid: number; readonly message: FromSuccessor }
  | {
      readonly type: 'successor-ended'
      readonly code: number | null
      readonly signal: NodeJS.Signals | null
    }
