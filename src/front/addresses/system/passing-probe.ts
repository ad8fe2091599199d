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
/** The source port of probes. It is that of the discard service, so no client has it. */
export const PROBE_PORT = 9
const TIMEOUT_MS = 1_000
const POLL_MS = 5
const REPEAT_POLLS = 20
const TCP = 6
const [SYN, RESET, SYN_ACK] = [0x02, 0x04, 0x12]
const [LOAD_WORD, LOAD_HALF, LOAD_BYTE, JUMP_IF_EQUAL, RETURN] = [0x20, 0x28, 0x30, 0x15, 0x06]
const LAYOUTS = {
  4: { type: [0x08, 0x00], hopsAt: 8, sourceAt: 12, tcpAt: 20 },
  6: { type: [0x86, 0xdd], hopsAt: 7, sourceAt: 8, tcpAt: 40 },
}

export interface Path {
  readonly address: string
  readonly at: Interface
  /** Of the other front. */
  readonly mac: string
}

/** A field that a packet must have. */
type Field = readonly [load: number, at: number, value: number]

interface Probe {
  readonly packets: readonly Buffer[]
  readonly answer: readonly Field[]
  /** They are sent at the end. */
  readonly lastPackets: readonly Buffer[]
}

/** Whether a packet with a foreign source comes back with all its hops used. */
export function probePassing(path: Path): Promise<boolean> {
  const version = versionOf(path)
  const [from, to] = [ipBytes(PROBE_SOURCE[version]), ipBytes(path.address)]
  const { hopsAt, sourceAt } = LAYOUTS[version]
  return isAnswered(path, {
    packets: [packetOf(from, to, PROBE_PORT, SYN)],
    answer: [[LOAD_BYTE, hopsAt, 1], ...fieldsOf(sourceAt, from, to)],
    lastPackets: [],
  })
}

/** Whether the other front accepts a connection at the address, which its machine does not have, on any of the ports. */
export function probeServing(path: Path, ownIp: string, ports: readonly number[]) {
  const [from, to] = [ipBytes(ownIp), ipBytes(path.address)]
  const { sourceAt, tcpAt } = LAYOUTS[versionOf(path)]
  return isAnswered(path, {
    packets: ports.map((port) => packetOf(from, to, port, SYN)),
    answer: [
      ...fieldsOf(sourceAt, to, from),
      [LOAD_HALF, tcpAt + 2, PROBE_PORT],
      [LOAD_BYTE, tcpAt + 13, SYN_ACK],
    ],
    lastPackets: ports.map((port) => packetOf(from, to, port, RESET)),
  })
}

async function isAnswered(path: Path, { packets, answer, lastPackets }: Probe): Promise<boolean> {
  const mac = Buffer.from(path.mac.replaceAll(':', ''), 'hex')
  const peer = linkAddress(LAYOUTS[versionOf(path)].type, path.at.index, mac)
  const fd = libc().socket(PACKET, DATAGRAM)
  try {
    libc().attachFilter(fd, filterOf(answer))
    libc().bind(fd, peer)
    let hasAnswer = false
    for (let polls = 0; !hasAnswer && polls < TIMEOUT_MS / POLL_MS; polls++) {
      if (polls % REPEAT_POLLS === 0) for (const packet of packets) libc().send(fd, packet, peer)
      await sleep(POLL_MS)
      hasAnswer = libc().receive(fd, Buffer.allocUnsafeSlow(1)) > 0
    }
    for (const packet of lastPackets) libc().send(fd, packet, peer)
    return hasAnswer
  } finally {
    libc().close(fd)
  }
}

function versionOf({ address }: Path): 4 | 6 {
  return isIPv4(address) ? 4 : 6
}

function packetOf(from: Buffer, to: Buffer, port: number, flags: number): Buffer {
  // A reset counts only if it follows the SYN.
  const tcp = segment(from, PROBE_PORT, to, port, { flags, sequence: flags === RESET ? 1 : 0 })
  if (to.length === 16)
    return Buffer.of(0x60, 0, 0, 0, 0, tcp.length, TCP, PROBE_HOPS, ...from, ...to, ...tcp)
  const start = [0x45, 0, 0, 20 + tcp.length, 0, 0, 0, 0, PROBE_HOPS, TCP, 0, 0]
  const head = Buffer.of(...start, ...from, ...to)
  head.writeUInt16BE(checksumOf([head]), 10)
  return Buffer.concat([head, tcp])
}

/** The source and the destination of a packet. */
function fieldsOf(sourceAt: number, from: Buffer, to: Buffer): Field[] {
  const both = Buffer.concat([from, to])
  return Array.from({ length: both.length / 4 }, (_, i) => {
    return [LOAD_WORD, sourceAt + 4 * i, both.readUInt32BE(4 * i)]
  })
}

/** Takes the packets that have all these fields. */
function filterOf(fields: readonly Field[]): Instruction[] {
  const checks = fields.flatMap(([load, at, value], i): Instruction[] => [
    [load, 0, 0, at],
    [JUMP_IF_EQUAL, 0, 2 * (fields.length - i) - 1, value],
  ])
  return [...checks, [RETURN, 0, 0, 1], [RETURN, 0, 0, 0]]
}
