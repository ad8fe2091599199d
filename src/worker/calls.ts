/** Calls to other workers, as authors of workers and tasks see them. */

/** `this.workers` of a worker, `ctx.workers` of a task. */
export interface Workers {
  /** Returns a handle without sending anything. Throws for an invalid class name or key. */
  get<W extends object = object>(className: string, key: string): WorkerHandle<W>
  /** Returns committed keys, a page at a time, ordered by their UTF-8 bytes. The last page has fewer than `limit`. */
  list(className: string, options?: ListOptions): Promise<string[]>
}

/** Selects a page of keys. */
export interface ListOptions {
  /** Only keys that begin with this text. */
  readonly prefix?: string | undefined
  /** The last key of the previous page. Without it, or with an empty text: the first page. */
  readonly after?: string | undefined
  /** Maximum number of keys: 1 to 1000, by default 100. */
  readonly limit?: number | undefined
}

export interface CallOptions {
  /** Idempotency key. Calls with the same key take effect once, also from different callers. One that is made from a client's key is only for that client. */
  readonly key?: string
  /** How long to wait for the response, in milliseconds. The default is `calls.timeoutMs`. */
  readonly timeoutMs?: number
  /** Aborts the call, or the stream that it returned. A worker that has begun the call finishes it. */
  readonly signal?: AbortSignal
}

/** Another worker, on any node. Each call runs as one turn there. See docs/reference/worker.md. */
export interface WorkerHandle<W extends object = object> {
  readonly className: string
  readonly key: string
  /** The worker's public methods. Arguments and results are copied by structured clone. */
  readonly call: WorkerCalls<W>
  /**
   * Calls the worker's `fetch`. The URL may be just a path. A task gets a streamed body as it
   * arrives, and can hand a WebSocket on: `return ctx.workers.get('room', key).fetch(request)`. In a
   * worker, the whole response is buffered in memory, unless its events interleave.
   */
  fetch(input: Request | URL | string, init?: RequestInit): Promise<Response>
  /** A handle for the same worker that uses these options. */
  with(options: CallOptions): WorkerHandle<W>
}

/** The methods that the author defined on the class. Each returns a promise. */
export type WorkerCalls<W extends object> = {
  readonly [M in MethodOf<W>]: W[M] extends (...args: infer A) => infer R
    ? (...args: A) => Promise<Received<Awaited<R>>>
    : never
}

/** A generator arrives as a stream, as do other async iterables. */
type Received<R> = R extends AsyncIterable<infer V> ? ReadableStream<V> : R

type MethodOf<W extends object> = {
  [M in Exclude<keyof W, MethodOfWorker | Inherited<W>>]: W[M] extends (...args: never[]) => unknown
    ? M
    : never
}[Exclude<keyof W, MethodOfWorker | Inherited<W>>]

/** What a class can replace by methods for callers. The inherited `delete` returns `any`, and no other does. */
type Inherited<W extends object> =
  | (W extends { waitUntil(promise: Promise<unknown>): void } ? 'waitUntil' : never)
  | (W extends { delete(): infer R } ? (0 extends 1 & R ? 'delete' : never) : never)

/** The methods that `Worker` declares. They are not for callers. */
type MethodOfWorker =
  | 'fetch'
  | 'start'
  | 'stop'
  | 'alarm'
  | 'setAlarm'
  | 'getAlarm'
  | 'webSocketOpen'
  | 'webSocketMessage'
  | 'webSocketClose'
  | 'tcpOpen'
  | 'tcpData'
  | 'tcpEnd'
  | 'tcpDrain'
  | 'tcpClose'
