import { type Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import {
  type Connection,
  type Listener,
  type ServerAddress,
  systemError,
  type Transport,
} from '../connection.ts'
import { connectTo, fdOf } from '../node-transport.ts'
import { whyNoRing } from './probe.ts'
import { MORE, Ring, type RingUser } from './ring.ts'
import { RingConnection } from './ring-connection.ts'
import { ACCEPT, RingResources } from './ring-resources.ts'
import { readFor } from './tls-reader.ts'

/** Pause after a failure, such as too many open files. Clients wait in the queue of the system. */
const RETRY_MS = 100

/**
 * Connections over io_uring. Node's sockets listen and connect, because they handle all kinds of
 * addresses and errors. Then the ring takes over their file descriptors.
 */
export class RingTransport implements Transport {
  readonly name = 'io_uring'
  readonly #ring: Ring

  constructor(ring: Ring) {
    this.#ring = ring
  }

  accept(
    server: Server,
    accepted: (connection: Connection) => void,
    failed: (error: Error) => void,
  ): Listener {
    return new RingListener(this.#ring, takeFile(this.#ring, server), { accepted, failed })
  }

  readFor(socket: TLSSocket): void {
    readFor(this.#ring, socket)
  }

  adopt(fd: number): Connection {
    const connection = new RingConnection(this.#ring, { readsAfterWriteError: false })
    connection.open(fd)
    return connection
  }

  connect(place: ServerAddress): Connection {
    const connection = new RingConnection(this.#ring, { readsAfterWriteError: true })
    const socket = connectTo(new Socket().setNoDelay(true), place)
    const abandon = (): void => void socket.destroy()
    connection.once('close', abandon)
    socket.once('error', (error) => connection.destroy(error))
    socket.once('connect', () => {
      // `abandon` closes the socket of a destroyed connection.
      if (connection.destroyed) return
      let file: number
      try {
        file = takeFile(this.#ring, socket)
      } catch (error) {
        // Too many files are open, for example.
        connection.destroy(error as Error)
        return
      }
      connection.off('close', abandon)
      connection.open(file)
      connection.read(0)
    })
    return connection
  }
}

/** A ring ends only with its thread. So shards that follow each other in one thread use the same. */
let threadTransport: Transport | undefined

/** Returns the transport of this thread. The first call opens its ring. */
export function openRing(resources?: SharedArrayBuffer): Transport | undefined {
  threadTransport ??= newTransport(resources)
  return threadTransport
}

function newTransport(resources: SharedArrayBuffer | undefined): Transport | undefined {
  if (whyNoRing() !== undefined) return undefined
  try {
    const ring = new Ring(new RingResources(resources))
    // Node's sockets write at once, so what was written before a crash arrives.
    process.once('exit', () => ring.flush())
    return new RingTransport(ring)
  } catch {
    // For example, there was not enough memory for it.
    return undefined
  }
}

/** Takes the open file of a socket away from Node. */
function takeFile({ native }: Ring, from: Server | Socket): number {
  const file = native.dup(fdOf(from))
  if (file < 0) throw systemError('dup', -native.errno())
  if (from instanceof Socket) from.destroy()
  else from.close()
  return file
}

interface Handlers {
  readonly accepted: (connection: Connection) => void
  readonly failed: (error: Error) => void
}

class RingListener implements Listener, RingUser {
  readonly fd: number
  readonly #ring: Ring
  readonly #id: number
  readonly #handlers: Handlers
  #operations = 0
  #isClosed = false
  readonly #closed = Promise.withResolvers<void>()
  #hasFailed = false
  #retryTimer: NodeJS.Timeout | undefined

  constructor(ring: Ring, file: number, handlers: Handlers) {
    this.#ring = ring
    this.fd = file
    this.#handlers = handlers
    this.#id = ring.add(this)
    ring.retainLoop()
    ring.resources.addListener(file)
    // The clients inherit it.
    ring.native.setOption(file, 'keepAlive', 1)
    ring.native.setOption(file, 'noDelay', 1)
    this.#accept()
  }

  close(): Promise<void> {
    if (this.#isClosed) return this.#closed.promise
    this.#isClosed = true
    clearTimeout(this.#retryTimer)
    this.#operations += 2
    this.#ring.cancel(this.#id, ACCEPT)
    this.#ring.close(this.#id, this.fd)
    // At once, because another socket may be about to listen at the port.
    this.#ring.submit()
    return this.#closed.promise
  }

  completed(operation: number, result: number, flags: number): void {
    if ((flags & MORE) === 0) this.#operations--
    try {
      if (operation === ACCEPT) this.#accepted(result, flags)
    } finally {
      if (this.#isClosed && this.#operations === 0) {
        this.#ring.remove(this.#id)
        this.#ring.releaseLoop()
        this.#closed.resolve()
      }
    }
  }

  #accept(): void {
    this.#operations++
    this.#ring.accept(this.#id, this.fd)
  }

  #accepted(result: number, flags: number): void {
    const isLast = (flags & MORE) === 0
    if (result < 0) {
      if (this.#isClosed) return
      if (!this.#hasFailed) this.#handlers.failed(systemError('accept', result))
      this.#hasFailed = true
      this.#retryTimer = setTimeout(() => this.#accept(), RETRY_MS)
      return
    }
    this.#hasFailed = false
    if (isLast && !this.#isClosed) this.#accept()
    const connection = new RingConnection(this.#ring, { readsAfterWriteError: false })
    connection.open(result)
    this.#handlers.accepted(connection)
    // As with Node's sockets, errors are reported even without a reader.
    if (!connection.destroyed) connection.read(0)
  }
}
