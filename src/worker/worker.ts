import type { AlarmRule } from '../base/alarm-rule.ts'
import { AriesError } from '../base/errors.ts'
import type { Bytes } from './bytes.ts'
import type { Workers } from './calls.ts'
import type { ANSWER_METHOD, DROPS_FAILED_ALARMS, EventScheduler } from './event-order.ts'
import type { SQL_DIALECT, Sql, SqlDialect, SqlFunctions } from './sql.ts'
import type { State } from './state.ts'
import type { WebSockets, WorkerSocket } from './web-socket.ts'

/** Static method of Aries' own classes. It runs in the new code while the old one serves, and throws to refuse the deploy. */
export const BEFORE_DEPLOY: unique symbol = Symbol('the check before a deploy')

/** A client's raw TCP connection. It ends at the front and stays open when the worker moves. */
export interface WorkerTcpSocket {
  /** Unique in the cluster. Stays the same while the client is connected. */
  readonly id: string
  /** IP address of the client. */
  readonly remoteAddress: string
  /** Port of the listener. */
  readonly localPort: number
  /** Bytes that were written but not yet received by the client. */
  readonly bufferedBytes: number
  /**
   * Queues data, which is sent when the turn is committed. The bytes are copied now. Returns false
   * when too much data is queued: wait for `tcpDrain` before writing more. Nothing is sent if the
   * turn throws, after `end`, or if the client has disconnected. Throws outside a turn.
   */
  write(data: string | Bytes): boolean
  /** Ends the sending side. The client may continue to send. */
  end(data?: string | Bytes): void
  /** Resets the connection when the turn is committed. */
  destroy(): void
}

/** The latest time that a `Date` can hold. */
const ALARM_MS_MAX = 8.64e15

/** Why a worker stops on this node. Its fields are lost. Its state is kept, unless it was deleted. */
export type StopReason = 'moved' | 'closed' | 'asleep' | 'deleted'

/**
 * `strict`: responses and messages are sent after the turn is committed, so nothing that was
 * answered is ever lost. `relaxed`: they are sent at once and the commit follows. A crash of the
 * node or the host process then loses the last moments, even if they were answered. See
 * docs/reference/worker.md.
 */
export type Durability = 'strict' | 'relaxed'

/** The alarms of a worker. `set` throws outside a turn. Without a name, it is the alarm that `setAlarm(at)` sets. */
export interface AlarmSetting {
  get(name?: string): number | null
  set(at: number | AlarmRule | null, name?: string, payload?: unknown): void
}

/** The host's functions behind `Worker.waitUntil`, `delete` and `blockConcurrencyWhile`. */
export interface WorkerLife {
  waitUntil(work: unknown): void
  delete(): void
  /** Only for an interleaving worker. */
  readonly order?: EventScheduler | undefined
}

/** Passed by the host to the constructor of a worker. */
export interface WorkerContext<S extends object = Record<string, unknown>> {
  readonly key: string
  readonly className: string
  readonly node: string
  readonly state: State<S>
  readonly webSockets: WebSockets
  readonly tcpSockets: Iterable<WorkerTcpSocket> & { readonly size: number }
  readonly workers: Workers
  readonly alarm: AlarmSetting
  /** Undefined in a context that is not from a host. */
  readonly life?: WorkerLife
  /** Only for a class with a `schema`. */
  readonly sql?: Sql | undefined
}

/**
 * A long-lived stateful object, identified by class and key. It handles one event at a time, in
 * order, unless its class has `static interleaving = true`; handling one event is a turn. All changes that a turn makes to `state` are committed as
 * one record. Responses and messages are sent after the commit. If a turn throws, nothing is
 * changed or sent.
 */
export abstract class Worker<S extends object = Record<string, unknown>> {
  /** How many replies are saved by `Idempotency-Key`, and for how long. See `IdempotencyLimits`. */
  static readonly idempotency: IdempotencyLimits = {}
  /** Whether responses wait for the commit. */
  static readonly durability: Durability = 'strict'
  /**
   * Version of the data in `state`: an integer from 1. Raise it together with `migrate` when older
   * code cannot read the new state. Older code then never opens it.
   */
  static readonly version: number = 1
  /**
   * Upgrades a state that version `from` of the class wrote to `version`. Runs like a turn: if it
   * throws, none of its changes are kept. It is called before any other code of the class, also
   * before a worker moves to a host with newer code. It must have no other side effects.
   */
  static readonly migrate?: Migrate
  /**
   * A list of SQL statements that create the tables of `sql`. Each entry runs once for each worker, in
   * order. To change the tables, add entries: older code never opens a database that has run more of
   * them.
   */
  static readonly schema?: readonly string[] | undefined
  /** Functions that statements of `sql` can call: `SELECT slug(title) FROM posts`. */
  static readonly sqlFunctions?: SqlFunctions

  readonly key: string
  readonly className: string
  /** The node that currently runs the worker. */
  readonly node: string
  readonly state: State<S>
  /** The open WebSockets. */
  readonly webSockets: WebSockets
  /** The open TCP connections. */
  readonly tcpSockets: Iterable<WorkerTcpSocket> & { readonly size: number }
  /** Other workers, for `fetch` and method calls. */
  readonly workers: Workers
  /** The SQLite database of a class with a `schema`. It moves with the worker, as `state` does. */
  readonly sql: Sql
  readonly #alarm: AlarmSetting
  readonly #life: WorkerLife | undefined

  constructor(context: WorkerContext<S>) {
    this.key = context.key
    this.className = context.className
    this.node = context.node
    this.state = context.state
    this.webSockets = context.webSockets
    this.tcpSockets = context.tcpSockets
    this.workers = context.workers
    this.#alarm = context.alarm
    this.#life = context.life
    this.sql = context.sql ?? noSql
  }

  /**
   * Schedules a call of `alarm` at the given time (milliseconds since 1970) or soon after. Replaces
   * the previous alarm; `null` removes it. Takes effect at the end of the turn, like a change of
   * `state`. Throws outside a turn.
   *
   * With a name first, it schedules one of up to 100 further alarms, which `alarm` receives with its
   * name and payload (up to 2 KB). Instead of a time, it can have a rule by which it repeats.
   */
  setAlarm(
    ...alarm:
      | [at: number | Date | null]
      | [name: string, at: number | Date | AlarmRule | null, payload?: unknown]
  ): void {
    const isNamed = typeof alarm[0] === 'string' && alarm.length > 1
    const at = isNamed ? alarm[1] : alarm[0]
    if (at !== null && !this.alarm) {
      throw new AriesError(
        'ARIES_E_WORKER_FAILED',
        `${this.className} has no method "alarm"; add that method before you set an alarm`,
      )
    }
    const isRule = isNamed && typeof at === 'object' && at !== null && !(at instanceof Date)
    const when = isRule ? (at as AlarmRule) : timeOf(at)
    if (isNamed) this.#alarm.set(when, alarm[0] as string, alarm[2])
    else this.#alarm.set(when)
  }

  /** Milliseconds since 1970, or `null` when none is set. With a name: the next time of that alarm. */
  getAlarm(name?: string): number | null {
    return this.#alarm.get(name)
  }

  /**
   * Keeps the worker awake until the promise settles. Moves, deploys and drains wait for it too, up
   * to `requestTimeoutMs` and at most a minute. The work cannot change `state`, unless the class has
   * `static interleaving = true`: it calls a method of this worker instead.
   */
  waitUntil(promise: Promise<unknown>): void {
    this.#life?.waitUntil(promise)
  }

  /**
   * Begins no other event until the work is done. Running events may continue, except those that wait
   * for another worker. If they call this method too, that work waits. If the work fails, the
   * worker begins anew with its stored state, and its running and waiting events fail too. Only a
   * class with `static interleaving = true` needs it: others handle one event at a time.
   */
  blockConcurrencyWhile<T>(work: () => Promise<T>): Promise<T> {
    const { order } = this.#life ?? {}
    return order ? order.block(work) : work()
  }

  /**
   * Deletes the worker with its state and its alarm when the turn is committed, and closes its
   * connections. The next event begins a new worker. Throws outside a turn. The types accept
   * anything, so that a class can have a method of its own with this name.
   */
  // biome-ignore lint/suspicious/noExplicitAny: see above
  delete(..._own: any): any {
    this.#life?.delete()
  }

  abstract fetch(request: Request): Response | Promise<Response>

  /** Called when the worker opens on a node: on first use, after a failover, after a move. */
  start?(): void | Promise<void>
  /**
   * Called before the worker leaves the node or goes to sleep. When it wakes up, `start` of a new
   * instance is called. After a move or a deletion the state can no longer be changed here.
   */
  stop?(reason: StopReason): void | Promise<void>
  /**
   * Called at the time set with `setAlarm`; `at` is that time. The alarm is removed when the turn
   * is committed, unless the turn set a new one. If the turn throws, `alarm` is retried until it succeeds:
   * after 1 s, then 2 s, and at last every 10 minutes. A named alarm also passes its name and its payload.
   * `failures`: how often this alarm has failed before, if it has.
   */
  alarm?(at: number, name?: string, payload?: unknown, failures?: number): void | Promise<void>
  /** A client asks for a WebSocket. Return a `Response` to answer with that instead of opening it. */
  webSocketOpen?(
    ws: WorkerSocket,
    request: Request,
    // biome-ignore lint/suspicious/noConfusingVoidType: authors may write it in this way
  ): void | Response | Promise<void | Response>
  webSocketMessage?(ws: WorkerSocket, message: string | Uint8Array): void | Promise<void>
  /** The client disconnected. */
  webSocketClose?(ws: WorkerSocket, code: number, reason: string): void | Promise<void>
  /** A client connected to a TCP listener. Throw or destroy the socket to reject it. */
  tcpOpen?(socket: WorkerTcpSocket): void | Promise<void>
  /** Bytes from the client, in order. Chunk boundaries have no meaning. */
  tcpData?(socket: WorkerTcpSocket, bytes: Uint8Array): void | Promise<void>
  /** The client sends no more data, but can still receive. Without this method the socket is ended automatically. */
  tcpEnd?(socket: WorkerTcpSocket): void | Promise<void>
  /** The data that made `write` return false has been sent. Writing can continue. */
  tcpDrain?(socket: WorkerTcpSocket): void | Promise<void>
  /** The connection is closed. `failed` is true if it was reset instead of ended. */
  tcpClose?(socket: WorkerTcpSocket, failed: boolean): void | Promise<void>
}

/** Value of `sql` in classes without a `schema`. Any use throws. */
const noSql: Sql = Object.assign(needsSchema, { exec: needsSchema })

function needsSchema(): never {
  throw new AriesError(
    'ARIES_E_WORKER_FAILED',
    '`sql` needs a `static schema`: a list of statements, declared in the worker class',
  )
}

function timeOf(at: unknown): number | null {
  const atMs = at === null ? null : Math.ceil(Number(at))
  if (atMs === null || (atMs >= 0 && atMs <= ALARM_MS_MAX)) return atMs
  throw new AriesError(
    'ARIES_E_WORKER_FAILED',
    `an alarm must be a time (a Date, or milliseconds since 1970), not ${String(at)}`,
  )
}

/** How many replies a worker saves by `Idempotency-Key`, and for how long. */
export interface IdempotencyLimits {
  /** 1,000 by default. Above it the oldest reply is removed. */
  readonly keysMax?: number
  /** Milliseconds. A day by default. */
  readonly ageMs?: number
}

/** Changes the state of a worker that is not open yet. See `Worker.migrate`. */
type Migrate = (
  // biome-ignore lint/suspicious/noExplicitAny: newer code has no type for the state of older code
  state: State<any>,
  from: number,
) => void | Promise<void>

/** The type of the default export of a worker's module. */
export interface WorkerClass {
  // biome-ignore lint/suspicious/noExplicitAny: each class has its own type of state
  new (context: WorkerContext<any>): Worker<any>
  readonly idempotency?: IdempotencyLimits
  readonly durability?: Durability
  readonly version?: number
  readonly migrate?: Migrate
  readonly schema?: readonly string[] | undefined
  readonly sqlFunctions?: SqlFunctions
  readonly [SQL_DIALECT]?: SqlDialect
  readonly [ANSWER_METHOD]?: string
  readonly [DROPS_FAILED_ALARMS]?: boolean
  readonly [BEFORE_DEPLOY]?: (workers: Workers) => Promise<readonly string[]>
}
