/** Announces an address to the machines of its network, and asks whether one of them has it. */
import type { Interface } from './interfaces.ts'
import {
  configured,
  DATAGRAM,
  INET6,
  ipBytes,
  libc,
  linkAddress,
  PACKET,
  RAW,
  SOCKET_LEVEL,
  socketAddress,
} from './libc.ts'

/** A network full of ARP must not keep the thread from its adverts. */
const READ_FRAMES_MAX = 256

interface Protocol {
  open(): number
  readonly announcements: readonly Frame[]
  readonly probe: Frame
  /** The hardware address of the sender, if the frame says that it has the address. */
  holderIn(frame: Buffer): Buffer | undefined
}

export interface Frame {
  readonly data: Buffer
  readonly to: Buffer
}

export class Neighbours {
  readonly interface: Interface
  readonly announcements: readonly Frame[]
  readonly probe: Frame
  readonly #protocol: Protocol
  readonly #fd: number
  readonly #buffer = Buffer.allocUnsafeSlow(256)

  /** Throws EPERM without CAP_NET_RAW. */
  constructor(address: string, at: Interface) {
    const ip = ipBytes(address)
    this.interface = at
    this.#protocol = ip.length === 4 ? arp(ip, at) : neighbourDiscovery(ip, at)
    this.announcements = this.#protocol.announcements
    this.probe = this.#protocol.probe
    this.#fd = this.#protocol.open()
  }

  send({ data, to }: Frame): void {
    try {
      libc().send(this.#fd, data, to)
    } catch {
      // The interface has just gone down, or has no link-local address yet. Frames are repeated.
    }
  }

  /** The hardware addresses of the machines that have said since the last call that they have the address. */
  holders(): Buffer[] {
    const found: Buffer[] = []
    try {
      for (let i = 0; i < READ_FRAMES_MAX; i++) {
        const bytes = libc().receive(this.#fd, this.#buffer)
        if (bytes < 0) break
        const mac = this.#protocol.holderIn(this.#buffer.subarray(0, bytes))
        if (mac !== undefined) found.push(Buffer.from(mac))
      }
    } catch {
      // The socket reports once that the interface was down.
    }
    return found
  }

  close(): void {
    libc().close(this.#fd)
  }
}

const ARP_TYPE = [8, 6]
const ARP_BYTES = 28
const [LOAD_WORD, JUMP_IF_EQUAL, RETURN] = [0x20, 0x15, 0x06]

/** RFC 826 and 5227. Some devices heed only requests and some only replies, so both announce. */
function arp(ip: Buffer, { index, mac }: Interface): Protocol {
  const none = Buffer.alloc(6)
  const frame = (operation: 1 | 2, from: Buffer, toMac: Buffer): Frame => ({
    data: Buffer.concat([Buffer.from([0, 1, 8, 0, 6, 4, 0, operation]), mac, from, toMac, ip]),
    to: linkAddress(ARP_TYPE, index, Buffer.alloc(6, 0xff)),
  })
  return {
    open: () =>
      configured(libc().socket(PACKET, DATAGRAM), (fd) => {
        libc().attachFilter(fd, [
          [LOAD_WORD, 0, 0, 14],
          [JUMP_IF_EQUAL, 0, 1, ip.readUInt32BE(0)],
          [RETURN, 0, 0, ARP_BYTES],
          [RETURN, 0, 0, 0],
        ])
        libc().bind(fd, linkAddress(ARP_TYPE, index, none))
      }),
    // Linux takes a reply for an announcement only if it goes to the sender's own hardware address.
    announcements: [frame(1, ip, none), frame(2, ip, mac)],
    probe: frame(1, Buffer.alloc(4), none),
    holderIn: (bytes) => (bytes.length === ARP_BYTES ? bytes.subarray(8, 14) : undefined),
  }
}

const ICMP6 = 58
const [SOLICITATION, ADVERTISEMENT] = [135, 136]
const OVERRIDE = 0x20
const [SOURCE_MAC, TARGET_MAC] = [1, 2]
const MULTICAST_HOPS = [41, 18] as const
const MULTICAST_LOOP = [41, 19] as const
const BLOCKED_TYPES = [ICMP6, 1] as const
const BIND_TO_DEVICE = [SOCKET_LEVEL, 25] as const

/** RFC 4861. The kernel adds the checksum. */
function neighbourDiscovery(ip: Buffer, { name, index, mac }: Interface): Protocol {
  const message = (type: number, flags: number, option: number): Buffer =>
    Buffer.concat([Buffer.from([type, 0, 0, 0, flags, 0, 0, 0]), ip, Buffer.from([option, 1]), mac])
  const group = ipBytes('ff02::1:ff00:0')
  ip.copy(group, 13, 13)
  return {
    open: () =>
      configured(libc().socket(INET6, RAW, ICMP6), (fd) => {
        const blocked = Buffer.alloc(32, 0xff)
        blocked[ADVERTISEMENT >> 3] = ~(1 << (ADVERTISEMENT & 7))
        libc().setBytes(fd, BLOCKED_TYPES, blocked)
        libc().setBytes(fd, BIND_TO_DEVICE, Buffer.from(`${name}\0`))
        libc().set(fd, MULTICAST_HOPS, 255)
        libc().set(fd, MULTICAST_LOOP, 0)
      }),
    announcements: [
      {
        data: message(ADVERTISEMENT, OVERRIDE, TARGET_MAC),
        to: socketAddress(ipBytes('ff02::1'), 0, index),
      },
    ],
    probe: { data: message(SOLICITATION, 0, SOURCE_MAC), to: socketAddress(group, 0, index) },
    holderIn: (bytes) =>
      bytes.length >= 32 && bytes[24] === TARGET_MAC && ip.equals(bytes.subarray(8, 24))
        ? bytes.subarray(26, 32)
        : undefined,
  }
}
