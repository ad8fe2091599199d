import { connect } from 'node:net'
import type { Address } from '../base/address.ts'
import { afterRunning } from './time.ts'

/** Other errors come from the other machine, or say nothing about the way there. */
const NO_WAY = new Set(['ENETUNREACH', 'EHOSTUNREACH', 'ENETDOWN'])

/** Whether the kernel there accepts or refuses a connection, which it also does for a busy process. */
export function isMachineUp({ host, port }: Address, timeoutMs: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const socket = connect({ host, port }, () => resolve(true)).unref()
  socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => NO_WAY.has(code) || resolve(true))
  const cancel = afterRunning(timeoutMs, () => resolve(false))
  return promise.finally(() => {
    cancel()
    socket.destroy()
  })
}
