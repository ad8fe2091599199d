import type { LookupFunction, Server, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { getSystemErrorName } from 'node:util'

/**
 * What forwarding needs of a `net.Socket`. Node's sockets have it, with or without TLS, and so have
 * the connections of io_uring.
 */
export interface Connection extends Duplex {
  readonly remoteAddress?: string | undefined
  readonly remotePort?: number | undefined
  readonly localAddress?: string | undefined
  readonly localPort?: number | undefined
  readonly bytesRead: number
  readonly bytesWritten: number
  readonly connecting: boolean
  setNoDelay(on?: boolean): this
  setKeepAlive(on?: boolean, initialDelayMs?: number): this
  setTimeout(ms: number, onTimeout?: () => void): this
  /** Keeps the event loop running while the connection is open. This is the default. */
  ref(): this
  unref(): this
  /** Resets the connection, so that the peer does not mistake the data for complete. */
  resetAndDestroy(): this
  /** Closes it when everything is written. */
  destroySoon(): void
  /** See `asSocket`. Absent if the connection is a `net.Socket`. */
  release?(callback: (socket: Socket) => void): void
  /** Like `release`, but passes the open file, and what was received and not consumed. */
  releaseFile?(callback: (fd: number, unread: readonly Buffer[]) => void): void
}

/** A part of an open file. */
export interface FileData {
  readonly fd: number
  readonly start: number
  readonly length: number
  /** Called when the stream no longer needs the file, whether the data was sent or not. */
  readonly done: () => void
  /** Called when the file has become shorter. The stream then resets its connection. */
  readonly truncated: () => void
}

/** A stream with methods that bypass its queues, such as a stream of a link. */
export interface DirectStream extends Duplex {
  /** A string is latin1. A buffer may be lent. */
  send(data: string | Buffer): void
  /**
   * Sends a part of a file without reading it. Returns false, and does nothing, if that would have
   * to wait for the disk.
   */
  sendFile?(data: FileData): boolean
  /** Whether the writer should wait for `drain`. */
  readonly needsDrain: boolean
  /** Whether the peer must read before all data can be sent. */
  readonly isBlocked: boolean
  /** Passes received data to `reader` instead of emitting `data` events. Undefined restores the events. */
  setReader(reader: ((this: Duplex, chunk: Buffer) => unknown) | undefined): void
}

export function isDirect(stream: Duplex): stream is DirectStream {
  return 'setReader' in stream
}

/**
 * Passes a `net.Socket` for the connection to `callback`, for libraries that need one. No data may
 * be waiting to be sent. If it is another object than `connection`, that one is closed.
 */
export function asSocket(connection: Connection, callback: (socket: Socket) => void): void {
  if (connection.release === undefined) callback(connection as Socket)
  else connection.release(callback)
}

/** Empties the queue of a stream. Listeners of `data` would get it, too. */
export function takeQueued(stream: Duplex): Buffer[] {
  const queued: Buffer[] = []
  while (stream.readableLength > 0 && !stream.destroyed) queued.push(stream.read() as Buffer)
  return queued
}

/** The address of a server. */
export interface ServerAddress {
  readonly host: string
  readonly port: number
  /** Resolves the host. Undefined: the resolver of the system. */
  readonly lookup?: LookupFunction | undefined
  /** Path of a Unix socket. */
  readonly socketPath?: string | undefined
}

/** A listening socket. */
export interface Listener {
  /** File descriptor, for another process to inherit. */
  readonly fd: number
  /** Accepts no more. Open connections stay. Resolves when the last client that was accepted is announced. */
  close(): Promise<void>
}

/** Accepts and opens the connections of a thread. */
export interface Transport {
  readonly name: 'node' | 'io_uring'
  /**
   * Accepts the clients of `server`, which has just begun to listen. Connections have
   * `allowHalfOpen`. Calls `failed` when a client could not be accepted, for example because no
   * file descriptor was free, and continues.
   */
  accept(
    server: Server,
    accepted: (connection: Connection) => void,
    failed: (error: Error) => void,
  ): Listener
  /**
   * Receives the data of an encrypted socket of Node from now on, if that costs less. Its handshake must be over. Not for
   * HTTP/2 to an upstream, because `node:http2` reads from the handle itself.
   */
  readFor(socket: TLSSocket): void
  /** The connection has `allowHalfOpen`, and emits `connect` when it is open. */
  connect(place: ServerAddress): Connection
  /** `fd`: a connected socket. The connection has `allowHalfOpen`, and reads nothing before the next turn. */
  adopt(fd: number): Connection
}

/** An error with the message and code that Node gives to a failed system call. */
export function systemError(call: string, status: number): Error {
  const code = getSystemErrorName(status)
  return Object.assign(new Error(`${call} ${code}`), { code, errno: status, syscall: call })
}
