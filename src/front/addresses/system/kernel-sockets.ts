/** The sockets at an address that only the kernel knows of, by sock_diag(7). */
import { familyOf, INET6, ipBytes, RAW, withSocket } from './libc.ts'
import { attribute, NETLINK, netlinkDump, netlinkRequest } from './netlink.ts'

const NETLINK_SOCK_DIAG = 4
const [SOCK_DIAG_BY_FAMILY, SOCK_DESTROY] = [20, 21]
const IPPROTO_TCP = 6
const INET_DIAG_REQ_BYTECODE = 1
const [INET_DIAG_BC_S_COND, INET_DIAG_BC_D_COND] = [7, 8]
const [TCP_ESTABLISHED, TCP_SYN_SENT, TCP_FIN_WAIT1, TCP_FIN_WAIT2] = [1, 2, 4, 5]
/** The states in which a program waits for its peer. */
const STATES =
  (1 << TCP_ESTABLISHED) | (1 << TCP_SYN_SENT) | (1 << TCP_FIN_WAIT1) | (1 << TCP_FIN_WAIT2)
const [TCP_SYN_RECV, TCP_LAST_ACK, TCP_CLOSING] = [3, 9, 11]
/** The states in which the kernel alone waits for an acknowledgement. */
const UNFINISHED =
  (1 << TCP_SYN_RECV) | (1 << TCP_FIN_WAIT1) | (1 << TCP_LAST_ACK) | (1 << TCP_CLOSING)
/** `inet_diag_sockid`, and its place in `inet_diag_msg`. */
const [ID_AT, ID_BYTES] = [4, 48]
const ANY_PORT = -1

/**
 * A client on the holder's own machine gets the virtual IP as its source, too. When the address has gone, no packet reaches
 * that socket, not even a reset. So this aborts it, as `ss --kill` does, where the kernel offers that.
 */
export function abortLocalClients(address: string): void {
  const ip = ipBytes(address)
  const toIp = condition(INET_DIAG_BC_D_COND, ip, Buffer.alloc(0))
  const filter = attribute(INET_DIAG_REQ_BYTECODE, condition(INET_DIAG_BC_S_COND, ip, toIp))
  try {
    withSocket([NETLINK, RAW, NETLINK_SOCK_DIAG], (fd) => {
      // Java reaches IPv4 addresses by IPv6 sockets.
      for (const family of new Set([familyOf(ip), INET6])) {
        const head = Buffer.of(family, IPPROTO_TCP, 0, 0, STATES, 0, 0, 0)
        for (const found of netlinkDump(fd, SOCK_DIAG_BY_FAMILY, [
          head,
          Buffer.alloc(ID_BYTES),
          filter,
        ])) {
          netlinkRequest(fd, SOCK_DESTROY, 0, [head, found.subarray(ID_AT, ID_AT + ID_BYTES)])
        }
      }
    })
  } catch {
    // The address has to leave all the same.
  }
}

/** Whether a handshake at the address is under way, or the last bytes of a closed connection. True if that is not known. */
export function hasUnfinishedSockets(address: string): boolean {
  const ip = ipBytes(address)
  const filter = attribute(INET_DIAG_REQ_BYTECODE, condition(INET_DIAG_BC_S_COND, ip, Buffer.of()))
  try {
    return withSocket([NETLINK, RAW, NETLINK_SOCK_DIAG], (fd) =>
      [...new Set([familyOf(ip), INET6])].some((family) => {
        const head = Buffer.of(family, IPPROTO_TCP, 0, 0, UNFINISHED, UNFINISHED >> 8, 0, 0)
        const parts = [head, Buffer.alloc(ID_BYTES), filter]
        return netlinkDump(fd, SOCK_DIAG_BY_FAMILY, parts).length > 0
      }),
    )
  } catch {
    return true
  }
}

/** An `inet_diag_bc_op` with its `inet_diag_hostcond`, followed by `rest`. A jump beyond the end rejects the socket. */
function condition(code: number, ip: Buffer, rest: Buffer): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(12), ip, rest])
  bytes.set([code, bytes.length - rest.length, bytes.length + 4, 0, familyOf(ip), 8 * ip.length])
  bytes.writeInt32LE(ANY_PORT, 8)
  return bytes
}
