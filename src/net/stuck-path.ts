import type { Duplex } from 'node:stream'
import { isLoopback } from '../base/address.ts'
import type { Connection } from './connection.ts'
import { reset } from './reset.ts'
import { sendState } from './send-progress.ts'

const INTERVAL_MS = 10_000
/** Linux has waited at least 12 s by then. It gives up by itself after 15, and a quarter of an hour. */
const RETRANSMISSIONS_MAX = 6

/**
 * Resets a connection between members when the system repeats a packet again and again in vain.
 * Keep-alive does not find that, because it only probes connections without data in flight. A peer
 * that reads nothing causes no repetitions. Only Linux tells their number.
 */
export function resetWhenStuck(stream: Duplex): void {
  // Streams of links have no socket of their own.
  if (!('bytesRead' in stream)) return
  const socket = stream as Connection
  if (socket.remoteAddress === undefined || isLoopback(socket.remoteAddress)) return
  let readBytes = -1
  /** The peer is known to have so many. */
  let deliveredBytes = 0
  const check = async (): Promise<void> => {
    // To ask the system is expensive, so only silent connections with new data do.
    const isSilent = socket.bytesRead === readBytes
    readBytes = socket.bytesRead
    const { bytesWritten } = socket
    if (!isSilent || bytesWritten === deliveredBytes) return
    const state = await sendState(socket)
    if (state.receivedBytes === state.writtenBytes) deliveredBytes = bytesWritten
    if (state.retransmissions >= RETRANSMISSIONS_MAX) reset(socket)
  }
  const interval = setInterval(() => void check(), INTERVAL_MS).unref()
  socket.once('close', () => clearInterval(interval))
}
