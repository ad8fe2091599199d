/**
 * Tells the clients of a lost front that their connections are gone. Each gets a SYN-ACK with wrong numbers, and responds
 * with the right ones (RFC 5961 §4.2). This machine does not know the connection, so its kernel sends a reset that the
 * client accepts. A connection that exists here is not harmed.
 *
 * A plain ACK, as CTDB sends it, would not pass a NAT router of Linux, which checks its numbers. It lets a SYN-ACK pass,
 * in case its own state is out of date.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { admit } from './conntrack.ts'
import { type Endpoints, familyOf, ipBytes, libc, RAW, socketAddress } from './libc.ts'

const TCP = 6
const SYN_ACK = 0x12
/** A pause follows this many, so that no queue on the way overflows. */
const BURST = 200
/** How long the firewall of this machine lets the response of a client pass. */
const ADMITTED_SECONDS = 300

/** This machine must have the address. */
export async function tickle(address: string, connections: readonly Endpoints[]): Promise<void> {
  const from = ipBytes(address)
  const fd = libc().socket(familyOf(from), RAW, TCP)
  try {
    // A raw socket would get a copy of every segment.
    libc().attachFilter(fd, [[0x06, 0, 0, 0]])
    libc().bind(fd, socketAddress(from))
    for (const [i, { port, client, clientPort }] of connections.entries()) {
      if (i % BURST === 0) tryToAdmit(connections.slice(i, i + BURST))
      const to = ipBytes(client)
      try {
        libc().send(fd, segment(from, port, to, clientPort), socketAddress(to))
      } catch {
        // There is no route to that client.
      }
      if (i % BURST === BURST - 1) await sleep(1)
    }
  } finally {
    libc().close(fd)
  }
}

function tryToAdmit(connections: readonly Endpoints[]): void {
  try {
    admit(connections, ADMITTED_SECONDS)
  } catch {
    // Most firewalls let the responses pass anyway.
  }
}

export function segment(
  from: Buffer,
  fromPort: number,
  to: Buffer,
  toPort: number,
  { flags, sequence } = { flags: SYN_ACK, sequence: 0 },
): Buffer {
  const bytes = Buffer.alloc(20)
  bytes.writeUInt16BE(fromPort, 0)
  bytes.writeUInt16BE(toPort, 2)
  bytes.writeUInt32BE(sequence, 4)
  // With 0, a new entry of conntrack would take this for the response to a SYN, and believe its numbers.
  bytes.writeUInt32BE(1, 8)
  bytes.set([(bytes.length / 4) << 4, flags, 4, 0], 12)
  bytes.writeUInt16BE(checksumOf([from, to, bytes], TCP + bytes.length), 16)
  return bytes
}

/** RFC 1071. */
export function checksumOf(parts: readonly Buffer[], sum = 0): number {
  for (const part of parts) {
    for (let at = 0; at < part.length; at += 2) sum += part.readUInt16BE(at)
  }
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16)
  return ~sum & 0xffff
}
