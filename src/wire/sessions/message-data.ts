/**
 * Batches of messages on a session link. Data for several sessions is sent once, with the list of
 * its receivers, and long data in parts. The sender decides how long the receiver caches it.
 */

export type MessageData = string | Uint8Array

export type DataFrame =
  /** A part of the data `id`. The parts of one piece of data are consecutive. */
  | {
      readonly type: 'data'
      readonly id: number
      readonly part: Uint8Array
      readonly isText: boolean
      readonly isLast: boolean
    }
  /**
   * Message `numbers[i]` of session `sids[i]` is `data[places[i]]`. A number in `data` is the `id`
   * of data that was sent before.
   */
  | {
      readonly type: 'messages'
      readonly sids: readonly string[]
      readonly numbers: readonly number[]
      readonly places: readonly number[]
      readonly data: readonly (MessageData | number)[]
    }
  /** The receiver can drop the data up to this id. */
  | { readonly type: 'forget'; readonly upTo: number }

/** Longest message of a client, whatever the configuration says. */
export const DATA_BYTES_MAX = 256 * 1024 * 1024
/** Longer data is sent in parts. */
export const PART_BYTES_MAX = 256 * 1024
/** Most data that the receiver caches between two batches. */
const CACHED_BYTES_MAX = 8 * 1024 * 1024
/** A peer that makes this end cache more than this is broken. */
const RECEIVED_BYTES_MAX = 2 * DATA_BYTES_MAX

/** The sender's record of the data that the receiver has cached. */
export class SentDataCache {
  /** Oldest first. */
  readonly #ids = new Map<MessageData, number>()
  #bytes = 0
  #last = 0
  #isUsed = false

  has(data: MessageData): boolean {
    return this.#ids.has(data)
  }

  /** Sends the data first if the receiver does not have it. */
  idOf(data: MessageData, send: (frame: DataFrame) => void): number {
    this.#isUsed = true
    const known = this.#ids.get(data)
    if (known !== undefined) return known
    const id = ++this.#last
    this.#ids.set(data, id)
    this.#bytes += data.length
    const isText = typeof data === 'string'
    const bytes = isText ? Buffer.from(data) : data
    let at = 0
    do {
      const part = bytes.subarray(at, at + PART_BYTES_MAX)
      at += PART_BYTES_MAX
      send({ type: 'data', id, part, isText, isLast: at >= bytes.length })
    } while (at < bytes.length)
    return id
  }

  /** Call it after each batch of messages. */
  trim(send: (frame: DataFrame) => void): void {
    this.#forget(CACHED_BYTES_MAX, send)
  }

  /** Drops everything if nothing was used since the last call. */
  trimUnused(send: (frame: DataFrame) => void): void {
    if (!this.#isUsed) this.#forget(0, send)
    this.#isUsed = false
  }

  #forget(bytesMax: number, send: (frame: DataFrame) => void): void {
    let upTo = 0
    for (const [data, id] of this.#ids) {
      if (this.#bytes <= bytesMax) break
      this.#ids.delete(data)
      this.#bytes -= data.length
      upTo = id
    }
    if (upTo > 0) send({ type: 'forget', upTo })
  }
}

export class ReceivedDataCache {
  readonly #complete = new Map<number, { readonly data: MessageData; readonly bytes: number }>()
  #parts: Uint8Array[] = []
  #bytes = 0

  take(frame: Exclude<DataFrame, { type: 'messages' }>): void {
    if (frame.type === 'data') this.#add(frame)
    else this.#forget(frame.upTo)
  }

  /** Throws if the data is missing. */
  get(sent: MessageData | number): MessageData {
    if (typeof sent !== 'number') return sent
    const complete = this.#complete.get(sent)
    if (!complete)
      throw new Error(
        `protocol error between a front and a host process: a session message refers to data (${sent}) that has not arrived`,
      )
    return complete.data
  }

  #add({ id, part, isText, isLast }: Extract<DataFrame, { type: 'data' }>): void {
    this.#bytes += part.length
    if (this.#bytes > RECEIVED_BYTES_MAX)
      throw new Error(
        `protocol error between a front and a host process: ${this.#bytes} bytes of data wait for their message, which is too much`,
      )
    this.#parts.push(part)
    if (!isLast) return
    // Copied, because the parts belong to a buffer with other frames.
    const bytes = Buffer.concat(this.#parts)
    this.#parts = []
    this.#complete.set(id, { data: isText ? bytes.toString() : bytes, bytes: bytes.length })
  }

  #forget(upTo: number): void {
    for (const [id, { bytes }] of this.#complete) {
      if (id > upTo) return
      this.#complete.delete(id)
      this.#bytes -= bytes
    }
  }
}
