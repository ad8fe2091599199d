/** Messages between the main thread of a pool and its task threads. */

import type { MessagePort } from 'node:worker_threads'
import type { ErrorBody } from '../../base/errors.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { PrintedMessage } from '../../wire/printed.ts'
import type { CallerInit } from '../calls/caller.ts'
import type {
  ListedMessage,
  ListMessage,
  ResolvedMessage,
  ResolveMessage,
} from '../calls/ipc-requests.ts'

// Messages about the calls of tasks to workers.

/** Thread → main thread. Sent once, over the thread's own channel, to open a port for calls. */
export interface CallsOpened {
  readonly calls: MessagePort
}

export type FromThread = ResolveMessage | ListMessage

export type ToThread =
  /** What the calls need. `dead`: the nodes that gossip found dead. */
  | {
      readonly type: 'begin'
      readonly init: CallerInit
      readonly tokens: MemberCredentials
      readonly dead: readonly string[]
    }
  | { readonly type: 'tokens'; readonly tokens: MemberCredentials }
  /** Gossip reports the node as dead or alive again. */
  | { readonly type: 'node'; readonly node: string; readonly dead: boolean }
  | ResolvedMessage
  | ListedMessage

/** A declared task. Its number identifies it on the board. */
export interface DeclaredTask {
  readonly name: string
  readonly file: string
  readonly number: number
}

/** The setup that every task thread gets at its start. */
export interface ThreadSetup {
  readonly node: string
  readonly limits: ConfigFile['pool']
  readonly board: SharedArrayBuffer
}

export interface SharedThreadSetup extends ThreadSetup {
  /** The thread's row on the board. */
  readonly row: number
  /** See `ThreadRequests`. */
  readonly requests: SharedArrayBuffer
  readonly threads: number
  readonly tasks: readonly DeclaredTask[]
  /** Names of the tasks that may share the thread. */
  readonly sharing: readonly string[]
  readonly tokens: MemberCredentials
  /** Name of the thread, used to name its links. */
  readonly name: string
  readonly lostLinks: readonly LostLink[]
}

/** A link of a thread that has ended: its name, and how many of its requests had begun. */
export type LostLink = readonly [link: string, begun: number]

export type ToSharedThread =
  | { readonly type: 'tasks'; readonly tasks: readonly DeclaredTask[] }
  | { readonly type: 'sharing'; readonly sharing: readonly string[] }
  | { readonly type: 'tokens'; readonly tokens: MemberCredentials }
  | { readonly type: 'lost-links'; readonly links: readonly LostLink[] }
  /** A request that this thread passed on is over. `error`: the task sent no response. */
  | { readonly type: 'ended'; readonly run: number; readonly error?: ErrorBody }
  /** The task no longer has to run alone. This thread must run the request. */
  | { readonly type: 'returned'; readonly run: number }
  /** Load the modules of all tasks. Answered with `loaded`. */
  | { readonly type: 'load' }
  /** Accept no new requests, finish what is running, exit. */
  | { readonly type: 'close' }

/** The module of a task has loaded after an earlier failure. */
export interface LoadsNow {
  readonly type: 'loads'
  readonly file: string
}

/** An entry for the log, which belongs to the main thread. */
export interface TaskNote {
  readonly type: 'note'
  readonly message: string
  readonly task?: string | undefined
  readonly requestId?: string | undefined
  readonly stack?: string | undefined
  /** The module failed to load. This is logged once, not for every request. */
  readonly isUnloaded?: boolean
}

/** Messages that every task thread sends. */
export type FromTaskThread = CallsOpened | PrintedMessage | TaskNote | LoadsNow

export type FromSharedThread =
  | FromTaskThread
  /** The task must run alone. `port` carries the request and its response; see `relay.ts`. */
  | {
      readonly type: 'alone'
      readonly run: number
      readonly task: DeclaredTask
      readonly requestId: string | undefined
      readonly port: MessagePort
    }
  /** Answer to `load`. */
  | { readonly type: 'loaded' }
  /** The client of this request has disconnected. */
  | { readonly type: 'client-gone'; readonly run: number }
  /** The task blocked the event loop of the thread for this long. */
  | { readonly type: 'blocked'; readonly task: string; readonly ms: number }

/** A call of the thread that runs one task at a time. */
export interface AloneCall {
  readonly setup: ThreadSetup
  readonly task: DeclaredTask
  readonly port: MessagePort
  /** Numbers that the thread updates while it runs; see `AlonePulse`. */
  readonly pulse: SharedArrayBuffer
}
