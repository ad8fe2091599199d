/** Finds out whether two fronts can pass each other the packets of clients. Both must have their table. */
import { isIPv4 } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Interface } from './interfaces.ts'
import { DATAGRAM, type Instruction, ipBytes, libc, linkAddress, PACKET } from './libc.ts'
import { checksumOf, segment } from './tickle.ts'

/** Addresses for documentation (RFC 5737 and 3849). Like that of a client, each is foreign to the sender of a probe. */
export const PROBE_SOURCE = { 4: '192.0.2.75', 6: '2001:db8::75' } as const
/** Each pass takes one. A probe goes there and back twice, so that both fronts have passed it when it ends. */
export const PROBE_HOPS = 4
/** That of the discard service, at both ends. */
export const PROBE_PORT = 9
const TIMEOUT_MS = 1_000
const POLL_MS = 5
const REPEAT_POLLS = 20
const TCP = 6
/** A firewall may drop any other packet of an unknown connection. */
const SYN = 0x02
const [LOAD_WORD, LOAD_BYTE, JUMP_IF_EQUAL, RETURN] = [0x20, 0x30, 0x15, 0x06]
const LAYOUTS = {
  4: { type: [0x08, 0x00], hopsAt: 8, sourceAt: 12 },
  6: { type: [0x86, 0xdd], hopsAt: 7, sourceAt: 8 },
}

export interface Path {
  readonly address: string
  readonly at: Interface
  /** Of the other front. */
  readonly mac: string
}

/** Whether a packet with a foreign source comes back with all its hops used. */
export function probePassing(path: Path): Promise<boolean> {
  return comesBack(path, PROBE_SOURCE[isIPv4(path.address) ? 4 : 6], 1)
}

/** Whether the other machine receives at the address without having it. Its table sends back what gets that far. */
export function probeDelivery(path: Path, ownIp: string): Promise<boolean> {
  return comesBack(path, ownIp, PROBE_HOPS - 1)
}

async function comesBack({ address, at, mac }: Path, source: string, hopsLeft: number) {
  const to = ipBytes(address)
  const { type, hopsAt, sourceAt } = LAYOUTS[to.length === 4 ? 4 : 6]
  const packet = packetOf(ipBytes(source), to)
  const peer = linkAddress(type, at.index, Buffer.from(mac.replaceAll(':', ''), 'hex'))
  const ends = Array.from({ length: to.length / 2 }, (_, i) => sourceAt + 4 * i)
  const fd = libc().socket(PACKET, DATAGRAM)
  try {
    libc().attachFilter(
      fd,
      filterOf([
        [LOAD_BYTE, hopsAt, hopsLeft],
        ...ends.map((offset) => [LOAD_WORD, offset, packet.readUInt32BE(offset)] as const),
      ]),
    )
    libc().bind(fd, peer)
    for (let polls = 0; polls < TIMEOUT_MS / POLL_MS; polls++) {
      if (polls % REPEAT_POLLS === 0) libc().send(fd, packet, peer)
      await sleep(POLL_MS)
      if (libc().receive(fd, Buffer.allocUnsafeSlow(1)) > 0) return true
    }
    return false
  } finally {
    libc().close(fd)
  }
}

function packetOf(from: Buffer, to: Buffer): Buffer {
  const tcp = segment(from, PROBE_PORT, to, PROBE_PORT, SYN)
  if (to.length === 16)
    return Buffer.of(0x60, 0, 0, 0, 0, tcp.length, TCP, PROBE_HOPS, ...from, ...to, ...tcp)
  const head = Buffer.of(
    0x45,
    0,
    0,
    20 + tcp.length,
    0,
    0,
    0,
    0,
    PROBE_HOPS,
    TCP,
    0,
    0,
    ...from,
    ...to,
  )
  head.writeUInt16BE(checksumOf([head]), 10)
  return Buffer.concat([head, tcp])
}

/** Takes the packets that have all these values. */
function filterOf(values: (readonly [load: number, at: number, value: number])[]): Instruction[] {
  const checks = values.flatMap(([load, at, value], i): Instruction[] => [
    [load, 0, 0, at],
    [JUMP_IF_EQUAL, 0, 2 * (values.length - i) - 1, value],
  ])
  return [...checks, [RETURN, 0, 0, 1], [RETURN, 0, 0, 0]]
}
