import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { buildConnector } from 'undici'
import { type Address, isLoopback } from '../base/address.ts'
import { tlsKeysOf } from '../base/keys.ts'
import type { Config } from '../config/schema.ts'
import { connectSecurely } from '../net/member-tls.ts'

export type AdminTerms = Pick<Config, 'keys'>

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
      const keys = isLoopbackPlain && isLoopback(host) ? [] : (await terms()).keys
      return openTo({ host, port: Number(port || 80) }, keys, AbortSignal.timeout(timeoutMs))
    }
    // undici's callback runs outside the promise, so that what it throws is not taken for a failed connection.
    open().then(
      (socket) => process.nextTick(callback, null, socket),
      (error: Error) => process.nextTick(callback, error, null),
    )
  }
}

async function openTo(to: Address, keys: readonly string[], signal: AbortSignal): Promise<Socket> {
  const tlsKeys = tlsKeysOf(keys)
  for (const [i, key] of tlsKeys.entries()) {
    const socket = connectSecurely(to, key)
    try {
      return await connected(socket, 'secureConnect', signal)
    } catch (thrown) {
      // A server with a certificate shows that to a client whose key it does not have (RFC 8446 §4.2.11).
      if (socket.authorizationError) Object.assign(thrown as Error, { code: UNKNOWN_KEY })
      const { code } = thrown as NodeJS.ErrnoException
      if (code !== UNKNOWN_KEY || i === tlsKeys.length - 1) throw thrown
    }
  }
  return connected(connect(to).setNoDelay(true), 'connect', signal)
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
