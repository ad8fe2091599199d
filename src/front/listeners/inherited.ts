/** Listening sockets that a front inherits from the process that it replaces. */
import { once } from 'node:events'
import type { Server } from 'node:net'

/** Connections may wait in its queue. */
export interface ListeningSocket {
  /** `listenerKey` of its listener. */
  readonly listener: string
  readonly port: number
  /** File descriptor in the process that has the socket. */
  readonly fd: number
}

/** Accepts the clients of the listening socket `fd`. */
export async function listenAt(server: Server, fd: number): Promise<Server> {
  await once(server.listen({ fd }), 'listening')
  return server
}
