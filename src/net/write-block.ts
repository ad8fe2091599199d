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
 * A reused buffer that gathers lent bytes until they are sent. With a new buffer for each piece, large bodies cause one full
 * garbage collection after the other. Only the connection sees it, and frees it when the system has taken the data.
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

  /** Like `add`. Returns the copy, which is valid until `free`. */
  keep(chunk: Buffer): Buffer | undefined {
    const start = this.#bytes
    return this.add('', chunk) ? this.#memory.subarray(start, this.#bytes) : undefined
  }

  /** The block must not be used afterwards. */
  writeTo(socket: TLSSocket): void {
    socket.write(this.#memory.subarray(0, this.#bytes), (error) => {
      if (!error && !socket.destroyed) this.free()
    })
  }

  free(): void {
    poison(this.#memory.subarray(0, this.#bytes))
    free.push(this.#memory)
  }
}
