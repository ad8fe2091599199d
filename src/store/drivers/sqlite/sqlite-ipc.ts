/** Messages between the store and the thread that makes the SQLite calls. */
import type { ErrorCode } from '../../../base/errors.ts'
import type { Changes } from '../../arguments.ts'
import type { Incarnation } from '../../store.ts'
import type { OpenMode } from './database.ts'

/** Start parameters of the thread. */
export interface ThreadInit {
  readonly path: string
  readonly mode: OpenMode
  /** How often to look for evictions; see `EvictionWatch`. */
  readonly pollMs?: number | undefined
  /** A module that runs in the thread as well. */
  readonly beside?: string | undefined
}

/** A method of `Reads` or `Writes` that the thread calls, and its arguments. */
export interface Call {
  readonly name: string
  readonly args: unknown[]
}

export function run(methods: object, { name, args }: Call): unknown {
  return (methods as Record<string, (...args: unknown[]) => unknown>)[name]!(...args)
}

/** A commit is a transaction of its own. */
export interface Commit extends Changes {
  readonly node: string
  readonly incarnation: Incarnation
}

/** Calls that the thread runs together and answers with one message. All writes of a batch share one transaction. */
export type Batch =
  { readonly reads: readonly Call[] } | { readonly writes: readonly Call[] } | Commit

export type ToThread =
  | { readonly batch: Batch; readonly number: number }
  /** Nodes whose evictions the thread reports from now on. */
  | { readonly watch: readonly string[] }
  | { readonly close: true }

export type FromThread =
  /** The database is open; the value is the store's `id`. */
  | { readonly open: number }
  /** The database could not be opened, and the thread ends. */
  | { readonly failed: string; readonly code: ErrorCode }
  /** An incarnation of that node was evicted. */
  | { readonly evicted: string }
  /** Of the batch with this number. A commit gets a boolean for each change: whether it was applied. */
  | { readonly number: number; readonly replies: readonly unknown[] }
  /** `isUndone`: it is certain that the batch has written nothing. */
  | {
      readonly number: number
      readonly code: ErrorCode
      readonly message: string
      readonly isUndone: boolean
    }
