/** Keeps packets away from sockets. */
import { type Instruction, ipBytes, libc, SOCKET_LEVEL } from './libc.ts'

const [LOAD_WORD, LOAD_BYTE, AND, JUMP_IF_EQUAL, RETURN] = [0x20, 0x30, 0x54, 0x15, 0x06]
/** Offsets count from the TCP header, and from this one on from the IP header. */
const IP_HEADER = -0x100000
const FLAGS_AT = 13
const [SYN, ACK] = [0x02, 0x10]
const PASS: Instruction = [RETURN, 0, 0, -1]
const DROP: Instruction = [RETURN, 0, 0, 0]

/**
 * The new clients of these addresses send their SYN again after a second. Handshakes that have begun are completed. No
 * addresses: all clients pass again.
 */
export function dropSyns(listener: number, addresses: readonly string[]): void {
  if (addresses.length === 0) {
    removeFilter(listener)
    return
  }
  libc().attachFilter(listener, [
    [LOAD_BYTE, 0, 0, FLAGS_AT],
    [AND, 0, 0, SYN | ACK],
    [JUMP_IF_EQUAL, 1, 0, SYN],
    PASS,
    ...addresses.flatMap((address) => dropIfTo(ipBytes(address))),
    PASS,
  ])
}

/** No packet reaches the socket until `removeFilter`. Its peer sends them again. */
export function dropAll(fd: number): void {
  libc().attachFilter(fd, [DROP])
}

export function removeFilter(fd: number): void {
  try {
    libc().set(fd, [SOCKET_LEVEL, 27], 0)
  } catch {
    // It had no filter.
  }
}

function dropIfTo(ip: Buffer): Instruction[] {
  const [version, destinationAt] = ip.length === 4 ? [0x40, 16] : [0x60, 24]
  const steps: Instruction[] = [
    [LOAD_BYTE, 0, 0, IP_HEADER],
    [AND, 0, 0, 0xf0],
    [JUMP_IF_EQUAL, 0, 0, version],
  ]
  for (let at = 0; at < ip.length; at += 4) {
    steps.push([LOAD_WORD, 0, 0, IP_HEADER + destinationAt + at])
    steps.push([JUMP_IF_EQUAL, 0, 0, ip.readUInt32BE(at)])
  }
  // A comparison that fails jumps behind the drop.
  const jumping = steps.map(([code, , , value], i): Instruction => {
    return [code, 0, code === JUMP_IF_EQUAL ? steps.length - i : 0, value]
  })
  return [...jumping, DROP]
}
