import type { TLSSocket } from 'node:tls'
import { poison } from '../base/lent-bytes.ts'

/** Two full reads with their framing. */
const BLOCK_BYTES = 136 * 1_024
/** Clients that stall hold their blocks. When all are held, writes go the usual way. */
const BLOCKS_MAX = 64

const free: Buffer[] = []
let count = 0
/** The block of a connection that has failed is never reused, because Node may still refer to it. */
const lost = new FinalizationRegistry(() => count--)

/**
 * A reused buffer that gathers one write to a TLS socket, for which Node would allocate a new one. Only the socket sees
 * it, and it is reused when the socket has reported that the write succeeded.
 */
export class WriteBlock {
  readonly #memory: Buffer
  #bytes = 0

  private constructor(memory: Buffer) {
    this.#memory = memory
  }

  /** Undefined: all are in use. */
  static take(): WriteBlock | undefined {
    if (free.length === 0 && count < BLOCKS_MAX) {
      const memory = Buffer.allocUnsafeSlow(BLOCK_BYTES)
      count++
      lost.register(memory.buffer, undefined)
      free.push(memory)
    }
    const memory = free.pop()
    return memory && new WriteBlock(memory)
  }

  /** Copies latin1 text and then the chunk. Returns false, and copies nothing, if they do not fit. */
  add(text: string, chunk?: Buffer): boolean {
    if (this.#bytes + text.length + (chunk?.length ?? 0) > BLOCK_BYTES) return false
    this.#bytes += this.#memory.write(text, this.#bytes, 'latin1')
    if (chunk) this.#bytes += chunk.copy(this.#memory, this.#bytes)
    return true
  }

  /** The block must not be used afterwards. */
  writeTo(socket: TLSSocket): void {
    const bytes = this.#memory.subarray(0, this.#bytes)
    socket.write(bytes, (error) => {
      if (error || socket.destroyed) return
      poison(bytes)
      free.push(this.#memory)
    })
  }
}
