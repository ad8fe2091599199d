import type { Duplex } from 'node:stream'
import { type Connection, isDirect } from './connection.ts'
import { batchOf } from './write-batch.ts'

/**
 * Resets a connection, so that the peer does not mistake it for a normal end. While the system
 * sends the end of the stream, a reset of Node's sockets fails with EINVAL and leaves the socket
 * open forever (`uv_tcp_close_reset` of libuv). All data has been sent by then, so closing is
 * enough.
 */
export function reset(socket: Duplex): void {
  batchOf(socket)?.flush()
  const isEnding = socket.writableEnded && !socket.writableFinished && socket.writableLength === 0
  const tcp = belowTls(socket)
  const mayReset = isDirect(tcp) || !isEnding
  if (mayReset && !tcp.destroyed && canReset(tcp)) tcp.resetAndDestroy()
  else socket.destroy()
}

/** The connection that carries an encrypted one. Node has no public API for it. */
export function belowTls(socket: Duplex): Duplex {
  return (socket as Duplex & { _parent?: Duplex | null })._parent ?? socket
}

function canReset(socket: Duplex): socket is Connection {
  if (isDirect(socket)) return 'resetAndDestroy' in socket
  // Node throws when any other socket is reset.
  const { _handle: handle } = socket as Duplex & { _handle?: { reset?: unknown } | null }
  return typeof handle?.reset === 'function'
}
