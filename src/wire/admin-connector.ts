import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { buildConnector } from 'undici'
import { type Address, isLoopback } from '../base/address.ts'
import { tlsKeysOf } from '../base/keys.ts'
import type { Config } from '../config/schema.ts'
import { connectSecurely } from '../net/member-tls.ts'
import type { Ssh } from './ssh/ssh.ts'

export type AdminTerms = Pick<Config, 'keys'>

/** The way of a command to the admin ports through SSH. Its other end has the cluster key, and adds it to each request. */
export interface AdminTunnel {
  readonly ssh: Ssh
  /** A connection for one request. */
  open(to: Address, timeoutMs: number): Promise<Duplex>
  /** The admin address of a member that answers now. */
  findMember(): Promise<string>
}

let tunnel: AdminTunnel | undefined

export function useTunnel(used: AdminTunnel): void {
  tunnel = used
}

export function currentTunnel(): AdminTunnel | undefined {
  return tunnel
}

export function isTunnelled(): boolean {
  return tunnel !== undefined
}

/** An admin address for messages. */
export function wayTo(address: string): string {
  return tunnel ? `${address} through ssh ${tunnel.ssh.destination}` : address
}

/** The server does not have the key. */
export const UNKNOWN_KEY = 'ERR_SSL_SSL/TLS_ALERT_HANDSHAKE_FAILURE'

/**
 * Opens the connections of undici to admin ports, encrypted with the first of the keys that the server has. So a server
 * without the key gets no token, even on this machine. `isLoopbackPlain`: for a port at which gossip has seen a member.
 */
export function adminConnector(
  terms: () => AdminTerms | Promise<AdminTerms>,
  timeoutMs: number,
  { isLoopbackPlain = false } = {},
): buildConnector.connector {
  return ({ hostname: host, port }, callback) => {
    const open = async (): Promise<Socket> => {
      const to = { host, port: Number(port || 80) }
      if (tunnel) return (await tunnel.open(to, timeoutMs)) as Socket
      const keys = isLoopbackPlain && isLoopback(host) ? [] : (await terms()).keys
      return (await openTo(to, keys, AbortSignal.timeout(timeoutMs))).socket
    }
    // undici's callback runs outside the promise, so that what it throws is not taken for a failed connection.
    open().then(
      (socket) => process.nextTick(callback, null, socket),
      (error: Error) => process.nextTick(callback, error, null),
    )
  }
}

/** `key`: the one that the server has. */
export async function openTo(
  to: Address,
  keys: readonly string[],
  signal: AbortSignal,
): Promise<{ socket: Socket; key?: string }> {
  const tlsKeys = tlsKeysOf(keys)
  for (const [i, key] of tlsKeys.entries()) {
    const socket = connectSecurely(to, key)
    try {
      return { socket: await connected(socket, 'secureConnect', signal), key: keys[i]! }
    } catch (thrown) {
      // A server with a certificate shows that to a client whose key it does not have (RFC 8446 §4.2.11).
      if (socket.authorizationError) Object.assign(thrown as Error, { code: UNKNOWN_KEY })
      const { code } = thrown as NodeJS.ErrnoException
      if (code !== UNKNOWN_KEY || i === tlsKeys.length - 1) throw thrown
    }
  }
  return { socket: await connected(connect(to).setNoDelay(true), 'connect', signal) }
}

async function connected(socket: Socket, event: string, signal: AbortSignal): Promise<Socket> {
  try {
    await once(socket, event, { signal })
    return socket
  } catch (thrown) {
    socket.on('error', () => undefined).destroy()
    if (!signal.aborted) throw thrown
    throw Object.assign(new Error('the connection to the admin port timed out'), {
      code: 'UND_ERR_CONNECT_TIMEOUT',
    })
  }
}
