import type { Duplex } from 'node:stream'
import { handleOf } from '../send-progress.ts'
import { loadNative } from './native.ts'

const UNSENT_BYTES_MAX = 65_536

/**
 * Keeps the system's queue of a connection short, so that new data does not wait behind megabytes when the network is
 * slower than the writer. Data in flight does not count, so the rate stays. Does nothing outside Linux, or without FFI.
 */
export function limitUnsent(socket: Duplex): void {
  const { fd = -1 } = handleOf(socket)
  if (process.platform !== 'linux' || fd < 0) return
  try {
    loadNative().setOption(fd, 'unsentBytes', UNSENT_BYTES_MAX)
  } catch {
    // The queue keeps its usual length.
  }
}
