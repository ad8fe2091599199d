/** Requests to the kernel by netlink(7). */
import { libc } from './libc.ts'

export const NETLINK = 16
const REQUEST_WITH_ANSWER = 0x5
const HEAD_BYTES = 16

/** Returns 0, or the negative number of the error. */
export function netlinkRequest(
  fd: number,
  type: number,
  flags: number,
  parts: readonly Buffer[],
): number {
  const message = Buffer.concat([Buffer.alloc(HEAD_BYTES), ...parts])
  message.writeUInt32LE(message.length, 0)
  message.writeUInt16LE(type, 4)
  message.writeUInt16LE(REQUEST_WITH_ANSWER | flags, 6)
  const response = Buffer.allocUnsafeSlow(HEAD_BYTES + 4).fill(0)
  // The kernel has responded when `send` returns.
  libc().send(fd, message)
  libc().receive(fd, response)
  return response.readInt32LE(HEAD_BYTES)
}

export function attribute(type: number, value: ArrayLike<number>): Buffer {
  const bytes = Buffer.allocUnsafe(4 + 4 * Math.ceil(value.length / 4)).fill(0)
  bytes.writeUInt16LE(4 + value.length, 0)
  bytes.writeUInt16LE(type, 2)
  bytes.set(value, 4)
  return bytes
}
