/**
 * Tells this machine's connection tracking of connections that began elsewhere. A stateful firewall drops their packets if
 * it has an entry with old sequence numbers, and a strict one also if it has none.
 */

import { isIPv6 } from 'node:net'
import { systemText } from '../../../base/system-files.ts'
import { systemError } from '../../../net/connection.ts'
import { type Endpoints, familyOf, ipBytes, libc, RAW, withSocket } from './libc.ts'
import { attribute, NETLINK, netlinkRequest } from './netlink.ts'

// linux/netfilter/nfnetlink_conntrack.h
const SOCKET: [number, number, number] = [NETLINK, RAW, 12]
const [NEW, DELETE] = [0x100, 0x102]
const CREATE = 0x400
const NESTED = 0x8000
const [ORIGINAL, REPLY, STATUS, PROTOCOL_INFO, TIMEOUT] = [1, 2, 3, 4, 7]
const [IPS, PROTOCOL] = [1, 2]
const [NUMBER, FROM_PORT, TO_PORT] = [1, 2, 3]
const [OF_TCP, STATE, ORIGINAL_FLAGS, REPLY_FLAGS] = [1, 1, 4, 5]
const TCP = 6
const ESTABLISHED = 3
const REPLIED_ASSURED_CONFIRMED = 0xe
/** The windows are not checked, because their scales were in the handshake. */
const LIBERAL = 0x8
const ORIGINAL_DESTINATION = 80
const ENOENT = 2

/** Whether any rule of this machine tracks connections. Then it has entries, at least for the other fronts. */
export function isTracking(): boolean {
  return Number(systemText('/proc/sys/net/netfilter/nf_conntrack_count')) > 0
}

/** Whether `admit` works. A kernel may track connections and lack the module nf_conntrack_netlink. */
export function canAdmit(): boolean {
  const none = { address: '0.0.0.0', port: 0, client: '0.0.0.0', clientPort: 0 }
  return (
    !isTracking() ||
    withSocket(SOCKET, (fd) => netlinkRequest(fd, DELETE, 0, keyOf(none))) === -ENOENT
  )
}

/** Replaces their entries by established ones. `seconds`: how long one lasts if no packet follows. */
export function admit(connections: readonly Endpoints[], seconds: number): void {
  if (!isTracking()) return
  const flags = [ORIGINAL_FLAGS, REPLY_FLAGS].map((side) => attribute(side, [LIBERAL, LIBERAL]))
  const state = [
    attribute(STATUS, bigEndian(REPLIED_ASSURED_CONFIRMED, 4)),
    attribute(TIMEOUT, bigEndian(seconds, 4)),
    nested(PROTOCOL_INFO, nested(OF_TCP, attribute(STATE, [ESTABLISHED]), ...flags)),
  ]
  withSocket(SOCKET, (fd) => {
    for (const ends of connections) {
      const key = keyOf(ends)
      const reply = tuple(REPLY, [ends.address, ends.port], [ends.client, ends.clientPort])
      netlinkRequest(fd, DELETE, 0, key)
      const status = netlinkRequest(fd, NEW, CREATE, [...key, reply, ...state])
      if (status < 0) throw systemError('conntrack', status)
    }
  })
}

/** Whether a rule has changed the destination of the socket's packets. No other machine knows of that. */
export function isTranslated(fd: number, { address, port }: Endpoints): boolean {
  const [level, ipAt] = isIPv6(address) ? [41, 8] : [0, 4]
  const ip = ipBytes(address)
  try {
    const original = libc().getBytes(fd, [level, ORIGINAL_DESTINATION], 28)
    return (
      original.readUInt16BE(2) !== port || !ip.equals(original.subarray(ipAt, ipAt + ip.length))
    )
  } catch {
    // It has no entry.
    return false
  }
}

function keyOf({ address, port, client, clientPort }: Endpoints): Buffer[] {
  const head = Buffer.of(familyOf(ipBytes(address)), 0, 0, 0)
  return [head, tuple(ORIGINAL, [client, clientPort], [address, port])]
}

type End = readonly [ip: string, port: number]

function tuple(type: number, [from, fromPort]: End, [to, toPort]: End): Buffer {
  const [fromType, toType] = isIPv6(from) ? [3, 4] : [1, 2]
  const ports = [
    attribute(FROM_PORT, bigEndian(fromPort, 2)),
    attribute(TO_PORT, bigEndian(toPort, 2)),
  ]
  return nested(
    type,
    nested(IPS, attribute(fromType, ipBytes(from)), attribute(toType, ipBytes(to))),
    nested(PROTOCOL, attribute(NUMBER, [TCP]), ...ports),
  )
}

function nested(type: number, ...parts: Buffer[]): Buffer {
  return attribute(NESTED | type, Buffer.concat(parts))
}

function bigEndian(value: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  bytes.writeUIntBE(value, 0, length)
  return bytes
}
