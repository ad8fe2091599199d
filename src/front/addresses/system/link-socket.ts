/** Datagrams in plain Ethernet frames. They need no IP address of the receiver, and no open port. */
import type { Interface } from './interfaces.ts'
import { configured, libc, linkAddress, PACKET, RAW } from './libc.ts'

/** The EtherType that IEEE 802 keeps for local use. */
const TYPE = [0x88, 0xb5]
const BROADCAST = Buffer.alloc(6, 0xff)
/** Two hardware addresses, the type, and the length of the data, because short frames are padded. */
const HEAD_BYTES = 16
/** A flood must not keep the thread from its adverts. */
const READ_FRAMES_MAX = 256

export class LinkSocket {
  readonly interface: Interface
  readonly #fd: number
  readonly #buffer = Buffer.allocUnsafeSlow(2_048)

  /** Throws EPERM without CAP_NET_RAW. */
  constructor(at: Interface) {
    this.interface = at
    this.#fd = configured(libc().socket(PACKET, RAW), (fd) =>
      libc().bind(fd, linkAddress(TYPE, at.index, at.mac)),
    )
  }

  send(data: Buffer, mac: Buffer = BROADCAST): void {
    const head = Buffer.of(...mac, ...this.interface.mac, ...TYPE, data.length >> 8, data.length)
    try {
      libc().send(this.#fd, Buffer.concat([head, data]))
    } catch {
      // A frame that cannot be sent is a lost one.
    }
  }

  /** Returns what has arrived since the last call, with the hardware address of each sender. */
  read(): { data: Buffer; mac: Buffer }[] {
    const frames: Buffer[] = []
    try {
      while (frames.length < READ_FRAMES_MAX) {
        const bytes = libc().receive(this.#fd, this.#buffer)
        if (bytes < HEAD_BYTES) break
        frames.push(Buffer.from(this.#buffer.subarray(0, bytes)))
      }
    } catch {
      // The socket reports once that the interface was down.
    }
    return frames.map((frame) => ({
      data: frame.subarray(HEAD_BYTES, HEAD_BYTES + frame.readUInt16BE(HEAD_BYTES - 2)),
      mac: frame.subarray(6, 12),
    }))
  }

  close(): void {
    libc().close(this.#fd)
  }
}
