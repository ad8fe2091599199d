/**
 * Lets the small writes to TLS sockets of one turn of the event loop leave together at its end, as those of io_uring
 * do. Node would make a system call for each at once, between the work for other requests, and wake the peer each time.
 */
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'

/** One TLS record. Larger data would leave the processor's cache while it waits. */
const BATCHED_BYTES_MAX = 16_384

const BATCH: unique symbol = Symbol('batch')

type Batched = Duplex & { [BATCH]?: WriteBatch }

let waiting: WriteBatch[] = []

function flushAll(): void {
  const all = waiting
  waiting = []
  for (const batch of all) batch.flush()
}

/** Corks a socket until the turn ends. So all of its writers keep their order, and `end` and backpressure work as usual. */
export class WriteBatch {
  readonly #socket: TLSSocket
  #isCorked = false

  constructor(socket: TLSSocket) {
    this.#socket = socket
  }

  /** Call it before a write of that size. */
  beforeWrite(bytes: number): void {
    if (this.#isCorked || bytes > BATCHED_BYTES_MAX) return
    this.#isCorked = true
    this.#socket.cork()
    if (waiting.push(this) === 1) setImmediate(flushAll)
  }

  flush(): void {
    if (!this.#isCorked) return
    this.#isCorked = false
    this.#socket.uncork()
  }
}

/** Every `DirectWriter` that is created for the socket from now on batches its writes. */
export function batchWrites(socket: TLSSocket): void {
  const batched: Batched = socket
  batched[BATCH] = new WriteBatch(socket)
  batched.destroy = flushAndDestroy
}

export function batchOf(stream: Duplex): WriteBatch | undefined {
  return (stream as Batched)[BATCH]
}

/** Node drops corked data. Without a batch, the peer would have got it. */
function flushAndDestroy(this: Batched, error?: Error): Batched {
  this[BATCH]!.flush()
  return (Object.getPrototypeOf(this) as Duplex).destroy.call(this, error)
}
