import { type Server, Socket } from 'node:net'
import type { Connection, ServerAddress, Transport } from './connection.ts'
import { onread, ReadAfterErrorSocket } from './sockets.ts'

/** Node's own sockets. */
export const nodeTransport: Transport = {
  name: 'node',
  accept(server, accepted, failed) {
    server.on('connection', accepted)
    server.on('error', failed)
    return {
      get fd() {
        return fdOf(server)
      },
      // Clients in the queue of the system were not accepted, so there is nothing to wait for.
      close: async () => void server.close(),
    }
  },
  readFor() {},
  connect,
  adopt: (fd) => new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }),
}

function connect(place: ServerAddress): Connection {
  const socket: Socket = new ReadAfterErrorSocket({
    allowHalfOpen: true,
    onread: onread(() => socket),
  })
  return connectTo(socket.setNoDelay(true), place)
}

export function connectTo(
  socket: Socket,
  { host, port, lookup, socketPath }: ServerAddress,
): Socket {
  return socketPath === undefined
    ? socket.connect({ host, port, lookup })
    : socket.connect(socketPath)
}

/** The file descriptor of a listening server or an open socket. */
export function fdOf(from: Server | Socket): number {
  // Node has no public API for it. `node:cluster` shares its sockets in the same way.
  const { _handle: handle } = from as { _handle?: { readonly fd: number } | null }
  if (handle === null || handle === undefined)
    throw new Error('cannot send gossip, because the UDP socket is not open')
  return handle.fd
}
