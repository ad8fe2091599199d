import { once } from 'node:events'
import type { Server as HttpServer } from 'node:http'
import { type AddressInfo, connect, type ListenOptions, type Server } from 'node:net'
import { type Address, formatAddress } from './address.ts'
import { AriesError } from './errors.ts'

/** Starts to listen. Rejects with `ARIES_E_PORT_IN_USE`, which names the address and its purpose. */
export async function listenOn(
  server: Server,
  options: ListenOptions & { readonly host: string; readonly port: number },
  purpose: string,
): Promise<void> {
  await once(server.listen(options), 'listening').catch((error: NodeJS.ErrnoException) => {
    throw listenError(error, formatAddress(options.host, options.port), purpose)
  })
}

export type PortRange = readonly [number, number]

export interface ListenPlace {
  readonly host: string
  /** Undefined: any free port. */
  readonly ports?: PortRange | undefined
}

/** Like `listenOn`, on the first free port of the range. Resolves with that port. */
export async function listenWithin(
  server: Server,
  { host, ports: [first, last] = [0, 0] }: ListenPlace,
  purpose: string,
): Promise<number> {
  for (let port = first; ; port++) {
    try {
      await listenOn(server, { host, port }, purpose)
      return (server.address() as AddressInfo).port
    } catch (error) {
      if ((error as AriesError).code !== 'ARIES_E_PORT_IN_USE' || port >= last) throw error
    }
  }
}

/** Explains why a connection to the address fails. Returns undefined if something listens there. */
export function connectProblem(
  { host, port }: Address,
  timeoutMs: number,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs })
    const end = (why: string | undefined): void => {
      socket.destroy()
      resolve(why)
    }
    socket.once('connect', () => end(undefined))
    socket.once('timeout', () => end('it does not respond'))
    socket.once('error', () => end('nothing listens there'))
  })
}

/** Closes a server for calls between members, with all its connections, idle or not. */
export async function closeNow(server: HttpServer): Promise<void> {
  const closed = new Promise<void>((resolve) => server.close(() => resolve()))
  server.closeAllConnections()
  await closed
}

export const LOW_PORT_REASON =
  'this user may not use so low a port; use one from 1024 on, or give the process the capability CAP_NET_BIND_SERVICE'

function listenError(error: NodeJS.ErrnoException, address: string, purpose: string): AriesError {
  const why: Record<string, string> = {
    EADDRINUSE: 'another process already listens there',
    EADDRNOTAVAIL: 'this machine does not have that address',
    EACCES: LOW_PORT_REASON,
  }
  const reason = why[error.code ?? ''] ?? error.message
  return new AriesError(
    error.code === 'EADDRINUSE' ? 'ARIES_E_PORT_IN_USE' : 'ARIES_E_CONFIG',
    `cannot listen on ${address} (${purpose}): ${reason}`,
    { cause: error },
  )
}
