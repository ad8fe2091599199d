/** The stored data of workers, as nodes report it to operators. Reading it opens no worker. */
import type { AlarmRule } from '../base/alarm-rule.ts'
import type { WorkerId } from '../base/identity.ts'

export interface StoredQuery {
  /** Absent: workers of all classes. */
  readonly class?: string
  /** Only workers whose key begins with this text. Needs `class`. */
  readonly prefix?: string
  /** The last worker of the previous page. */
  readonly after?: WorkerId
  readonly limit: number
}

export interface StoredWorker extends WorkerId {
  /** The node that owns it, or owned it last. Empty: the worker is dormant. */
  readonly node: string
  /** False: that node is gone, or there is none. The next request gives the worker a new owner. */
  readonly ownerActive: boolean
  readonly epoch: number
  /** Number of the last committed turn. */
  readonly seq: number
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
  readonly stateBytes: number
  /**
   * Time of the last committed turn or change of owner, in milliseconds since 1970. Null: the store
   * does not keep it. Only PostgreSQL with `track_commit_timestamp` does.
   */
  readonly changedMs: number | null
}

/** Workers in the order of their classes and keys. */
export interface StoredWorkers {
  readonly workers: readonly StoredWorker[]
  /** The `after` of the next page. Null: this is the last one. */
  readonly next: string | null
}

export interface StateQuery {
  /** Only this entry, with more of its text. */
  readonly entry?: string
  /** The last entry of the previous page. */
  readonly after?: string
  /** A larger state is not read. */
  readonly bytesMax: number
}

export interface StateEntry {
  readonly name: string
  readonly bytes: number
  /**
   * The value. Plain data is JSON; other types are named, as in `Map { "a" => 1 }`. Null: it is too
   * large to be shown.
   */
  readonly text: string | null
  /** The text is only the beginning of the value. */
  readonly isCut: boolean
}

/** The committed state of a worker. */
export interface StoredState extends WorkerId {
  readonly epoch: number
  /** Number of the last committed turn. */
  readonly seq: number
  /** Version of the class that wrote the state. */
  readonly version: number
  /** When its alarm is due, in milliseconds since 1970. Null: none is set. */
  readonly alarmMs: number | null
  /** Present if the worker also has a database, which `aries sql` reads. */
  readonly hasDatabase?: true
  readonly entries: readonly StateEntry[]
  /** The `after` of the next page. Null: there are no more entries. */
  readonly next: string | null
}

/** A schedule of the configuration. */
export interface ScheduleInfo extends WorkerId {
  readonly name: string
  readonly rule: AlarmRule
  /**
   * The next run, in milliseconds since 1970. Null: the worker does not have the alarm yet, or its state is too large
   * to be read for this.
   */
  readonly nextMs: number | null
  /** Failed attempts of the current run. */
  readonly attempts: number
}
