/** What the main thread of a pool and its task threads know of each other. */

import type { MessagePort } from 'node:worker_threads'
import type { MemberCredentials } from '../../base/keys.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { ServedToPool } from '../control/control-loop.ts'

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
  /** See `PoolSetup`. */
  readonly expectsCalls?: boolean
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

/** An entry for the log, which belongs to the main thread. */
export interface TaskNote {
  readonly message: string
  readonly task?: string | undefined
  readonly requestId?: string | undefined
  readonly stack?: string | undefined
  /** The module failed to load. This is logged once, not for every request. */
  readonly isUnloaded?: boolean
}

/** What the main thread serves to every task thread. */
export interface ServedToThread extends Pick<ServedToPool, 'printed' | 'limit' | 'turns'> {
  /** The thread makes its first call to a worker. It gets `ServedToCaller` over that port. */
  calls(params: { readonly calls: MessagePort }): void
  note(note: TaskNote): void
  /** The module of a task has loaded after an earlier failure. */
  loads(params: { readonly file: string }): void
}

/** The main thread passes these on to the control loop. */
export type ServedToCaller = Pick<ServedToPool, 'resolve' | 'list'>

/** A request whose task must run alone. `port` carries the request and its response; see `relay.ts`. */
export interface ExclusiveRequest {
  readonly run: number
  readonly task: DeclaredTask
  readonly requestId: string | undefined
  /** See `HEADER.wait`. */
  readonly latencyTarget: string | undefined
  readonly port: MessagePort
}

export interface ServedToSharedThread extends ServedToThread {
  alone(request: ExclusiveRequest): void
  /** The client of this request has disconnected. */
  'client-gone'(params: { readonly run: number }): void
  /** The task blocked the event loop of the thread for this long. */
  blocked(params: { readonly task: string; readonly ms: number }): void
}

/** A call of the thread that runs one task at a time. */
export interface ExclusiveCall {
  readonly setup: ThreadSetup
  readonly task: DeclaredTask
  readonly port: MessagePort
  /** Numbers that the thread updates while it runs; see `RunHeartbeat`. */
  readonly pulse: SharedArrayBuffer
  /** See `HEADER.wait`. */
  readonly waitMs: number
}
