/** Requests to the kernel by netlink(7). */
import { libc } from './libc.ts'

export const NETLINK = 16
const REQUEST_WITH_ANSWER = 0x5
const [NLM_F_REQUEST, NLM_F_DUMP] = [0x1, 0x300]
const HEAD_BYTES = 16
/** The kernel sends a dump in datagrams of at most this size. */
const DUMP_BYTES = 32_768

function messageOf(type: number, flags: number, parts: readonly Buffer[]): Buffer {
  const message = Buffer.concat([Buffer.alloc(HEAD_BYTES), ...parts])
  message.writeUInt32LE(message.length, 0)
  message.writeUInt16LE(type, 4)
  message.writeUInt16LE(flags, 6)
  return message
}

/** Returns 0, or the negative number of the error. */
export function netlinkRequest(
  fd: number,
  type: number,
  flags: number,
  parts: readonly Buffer[],
): number {
  const message = messageOf(type, REQUEST_WITH_ANSWER | flags, parts)
  const response = Buffer.allocUnsafeSlow(HEAD_BYTES + 4).fill(0)
  // The kernel has responded when `send` returns.
  libc().send(fd, message)
  libc().receive(fd, response)
  return response.readInt32LE(HEAD_BYTES)
}

/** Returns the bodies of the responses that have the type of the request. */
export function netlinkDump(fd: number, type: number, parts: readonly Buffer[]): Buffer[] {
  const bodies: Buffer[] = []
  libc().send(fd, messageOf(type, NLM_F_REQUEST | NLM_F_DUMP, parts))
  for (;;) {
    // Each read makes the kernel queue the next datagram.
    const datagram = Buffer.allocUnsafeSlow(DUMP_BYTES)
    const bytes = libc().receive(fd, datagram)
    if (bytes <= 0) return bodies
    for (let at = 0; at < bytes;) {
      const end = at + datagram.readUInt32LE(at)
      if (datagram.readUInt16LE(at + 4) === type)
        bodies.push(datagram.subarray(at + HEAD_BYTES, end))
      at = 4 * Math.ceil(end / 4)
    }
  }
}

export function attribute(type: number, value: ArrayLike<number>): Buffer {
  const bytes = Buffer.allocUnsafe(4 + 4 * Math.ceil(value.length / 4)).fill(0)
  bytes.writeUInt16LE(4 + value.length, 0)
  bytes.writeUInt16LE(type, 2)
  bytes.set(value, 4)
  return bytes
}

export function words(type: number, ...values: number[]): Buffer {
  return attribute(type, new Uint8Array(Uint32Array.from(values).buffer))
}
