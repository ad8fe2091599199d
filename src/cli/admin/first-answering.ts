import { setMaxListeners } from 'node:events'
import { connect } from 'node:net'
import { parseAddress } from '../../base/address.ts'

const TIMEOUT_MS = 2_000

/**
 * The first admin address if its member answers, else that of any other member that does. If none does, it is the first
 * one again, and the command reports why it fails there.
 */
export async function firstAnswering(addresses: readonly [string, ...string[]]): Promise<string> {
  return (addresses.length > 1 && (await anyAnswering(addresses))) || addresses[0]
}

/** Prefers the first address. */
export function anyAnswering(addresses: readonly string[]): Promise<string | undefined> {
  const anyOf = async (some: readonly string[]): Promise<string> => {
    const done = new AbortController()
    setMaxListeners(0, done.signal)
    try {
      return await Promise.any(some.map((address) => answers(address, done.signal)))
    } finally {
      done.abort()
    }
  }
  return anyOf(addresses.slice(0, 1))
    .catch(() => anyOf(addresses.slice(1)))
    .catch(() => undefined)
}

/** A connection proves nothing: the system also accepts it for a process that hangs. Any status does. */
function answers(address: string, signal: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ ...parseAddress(address)!, signal, timeout: TIMEOUT_MS })
    socket.write(`GET /healthz HTTP/1.1\r\nhost: ${address}\r\nconnection: close\r\n\r\n`)
    socket.once('data', () => resolve(address))
    socket
      .on('timeout', () => socket.destroy())
      .on('error', reject)
      .on('close', reject)
  })
}
