/** The sockets at an address that only the kernel knows of, by sock_diag(7). */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { familyOf, INET6, ipBytes, RAW, withSocket } from './libc.ts'
import { attribute, NETLINK, netlinkDump, netlinkRequest } from './netlink.ts'

const NETLINK_SOCK_DIAG = 4
const SOCKET: [number, number, number] = [NETLINK, RAW, NETLINK_SOCK_DIAG]
const [SOCK_DIAG_BY_FAMILY, SOCK_DESTROY] = [20, 21]
const IPPROTO_TCP = 6
const INET_DIAG_REQ_BYTECODE = 1
const [INET_DIAG_BC_S_COND, INET_DIAG_BC_D_COND] = [7, 8]
const [TCP_ESTABLISHED, TCP_SYN_SENT, TCP_FIN_WAIT1, TCP_FIN_WAIT2] = [1, 2, 4, 5]
/** The states in which a program waits for its peer. */
const STATES =
  (1 << TCP_ESTABLISHED) | (1 << TCP_SYN_SENT) | (1 << TCP_FIN_WAIT1) | (1 << TCP_FIN_WAIT2)
const [TCP_SYN_RECV, TCP_TIME_WAIT, TCP_LAST_ACK, TCP_CLOSING] = [3, 6, 9, 11]
/** The states in which the kernel alone waits for an acknowledgement. */
const UNFINISHED =
  (1 << TCP_SYN_RECV) | (1 << TCP_FIN_WAIT1) | (1 << TCP_LAST_ACK) | (1 << TCP_CLOSING)
/** `inet_diag_sockid`, and its place in `inet_diag_msg`. */
const [ID_AT, ID_BYTES] = [4, 48]
/** `idiag_timer`, and its value for a socket that no program has any more. */
const [TIMER_AT, TIME_WAIT_TIMER] = [2, 3]
const ANY_PORT = -1
const DESTROYED_AT_ONCE = 500

/**
 * A client on the holder's own machine gets the virtual IP as its source, too. When the address has gone, no packet reaches
 * that socket, not even a reset. So this aborts it, as `ss --kill` does, where the kernel offers that.
 */
export function abortLocalClients(address: string): void {
  const ip = ipBytes(address)
  try {
    destroy(socketsAt(ip, STATES, condition(INET_DIAG_BC_D_COND, ip, Buffer.of())))
  } catch {
    // The address has to leave all the same.
  }
}

/** Whether a handshake at the address is under way, or the last bytes of a closed connection. True if that is not known. */
export function hasUnfinishedSockets(address: string): boolean {
  try {
    return socketsAt(ipBytes(address), UNFINISHED).length > 0
  } catch {
    return true
  }
}

/**
 * Removes what the kernel keeps of the closed connections at the address, where the kernel offers that. Their clients may
 * have connected to another front from the same ports since, and those packets would not be passed on.
 */
export async function forgetClosedSockets(address: string): Promise<void> {
  try {
    const all = socketsAt(ipBytes(address), (1 << TCP_TIME_WAIT) | (1 << TCP_FIN_WAIT2))
    const closed = all.filter((found) => found[TIMER_AT] === TIME_WAIT_TIMER)
    for (; closed.length > 0; await nextTurn()) destroy(closed.splice(-DESTROYED_AT_ONCE))
  } catch {
    // The kernel removes them within a minute.
  }
}

/** The `inet_diag_msg` of each socket at the address. `also`: a further condition. */
function socketsAt(ip: Buffer, states: number, also: Buffer = Buffer.of()): Buffer[] {
  const filter = attribute(INET_DIAG_REQ_BYTECODE, condition(INET_DIAG_BC_S_COND, ip, also))
  return withSocket(SOCKET, (fd) =>
    // Java, and a listener at [::], have IPv6 sockets at IPv4 addresses.
    [...new Set([familyOf(ip), INET6])].flatMap((family) =>
      netlinkDump(fd, SOCK_DIAG_BY_FAMILY, [
        headOf(family, states),
        Buffer.alloc(ID_BYTES),
        filter,
      ]),
    ),
  )
}

function destroy(sockets: readonly Buffer[]): void {
  withSocket(SOCKET, (fd) => {
    for (const found of sockets) {
      const id = found.subarray(ID_AT, ID_AT + ID_BYTES)
      netlinkRequest(fd, SOCK_DESTROY, 0, [headOf(found[0]!, STATES), id])
    }
  })
}

function headOf(family: number, states: number): Buffer {
  return Buffer.of(family, IPPROTO_TCP, 0, 0, states, states >> 8, 0, 0)
}

/** An `inet_diag_bc_op` with its `inet_diag_hostcond`, followed by `rest`. A jump beyond the end rejects the socket. */
function condition(code: number, ip: Buffer, rest: Buffer): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(12), ip, rest])
  bytes.set([code, bytes.length - rest.length, bytes.length + 4, 0, familyOf(ip), 8 * ip.length])
  bytes.writeInt32LE(ANY_PORT, 8)
  return bytes
}
