const CLOSE = 8

/** Follows the frames that the server of a WebSocket sends (RFC 6455 §5.2), so that another one can be put between two. */
export class FrameEnds {
  /** A Close frame has begun. */
  hasClosed = false
  /** The bytes of the current head that have passed, and how many it has. */
  #headAt = 0
  #headBytes = 0
  /** What is left of the frame. Within a head, its length so far. */
  #restBytes = 0

  get isBetween(): boolean {
    return this.#headAt === 0 && this.#restBytes === 0
  }

  /** Returns how many bytes have passed: all, or with `stops` those up to the end of the current frame. */
  pass(chunk: Buffer, stops: boolean): number {
    let at = 0
    while (at < chunk.length && !(stops && this.isBetween)) {
      if (this.#headAt > 0 || this.#restBytes === 0) this.#passHead(chunk[at++]!)
      else {
        const bytes = Math.min(this.#restBytes, chunk.length - at)
        this.#restBytes -= bytes
        at += bytes
      }
    }
    return at
  }

  #passHead(byte: number): void {
    const at = this.#headAt++
    if (at === 0) this.hasClosed ||= (byte & 15) === CLOSE
    else if (at === 1) {
      const length = byte & 127
      this.#headBytes = length < 126 ? 2 : length === 126 ? 4 : 10
      this.#restBytes = length < 126 ? length : 0
    } else this.#restBytes = this.#restBytes * 256 + byte
    if (this.#headAt === this.#headBytes) this.#headAt = 0
  }
}
