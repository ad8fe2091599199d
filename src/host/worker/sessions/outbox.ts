import type { Frame, SessionId } from '../../../wire/sessions/session-frames.ts'
import type { CarriedNumbers, OutMessage } from './carried.ts'

/** A connection to a front. Its sessions share it. */
export interface Link {
  /** See `hello` in `src/wire/sessions/session-frames.ts`. */
  readonly takesPings?: boolean
  /** Whether the front has too much to read for this data. */
  isFullFor(data: string | Uint8Array): boolean
  /** Calls `callback` when the front has read enough. */
  wait(callback: () => void): void
  send(frame: Frame): void
  acknowledge(sid: SessionId, n: number): void
}

interface Sender {
  readonly id: SessionId
  /** Undefined: messages wait. */
  readonly link: Link | undefined
}

/** Overhead of a message in addition to its bytes. */
export const MESSAGE_BYTES = 128
/** The host sends at most this much unacknowledged data over a link. The rest waits. */
const IN_FLIGHT_BYTES_MAX = 2 * 1024 * 1024

/**
 * Flow control of a session. Messages are numbered from 1 when their turn is committed, and kept until the client has
 * received them, because another link may have to send them again.
 */
export class Outbox {
  /** Since the session began. */
  acknowledgedBytes = 0
  readonly #session: Sender
  #messages: OutMessage[] = []
  #messageBytes = 0
  /** Number of the newest message, and of the newest one that the link has sent. */
  #last = 0
  #lastSent = 0
  /** Unacknowledged bytes that the link has sent. */
  #inFlightBytes = 0
  /** Bytes that uncommitted turns have sent, and the largest amount of one of them. */
  #uncommittedBytes = 0
  #largestUncommittedBytes = 0
  /** The largest output of one turn that is still unacknowledged: its last message number and its size. */
  #largestOutputEnd = 0
  #largestOutputBytes = 0
  /** Waits for the last message. */
  #closeFrame: readonly [code: number, reason: string] | undefined

  constructor(session: Sender) {
    this.#session = session
  }

  get last(): number {
    return this.#last
  }

  get messages(): readonly OutMessage[] {
    return this.#messages
  }

  /** Everything that the client has not received yet. */
  get bytes(): number {
    return this.#uncommittedBytes + this.#messageBytes
  }

  /** The same with its overhead, without the output of the largest turn: a client is not slow because of that. */
  get behindBytes(): number {
    const bytes = this.bytes + this.#messages.length * MESSAGE_BYTES
    return bytes - Math.max(this.#largestOutputBytes, this.#largestUncommittedBytes)
  }

  /** The part of `behindBytes` that the client could have received. */
  get committedBehindBytes(): number {
    return this.#messageBytes + this.#messages.length * MESSAGE_BYTES - this.#largestOutputBytes
  }

  get hasCloseFrame(): boolean {
    return this.#closeFrame !== undefined
  }

  /** A running turn has sent more, `turnBytes` in all. */
  addUncommitted(bytes: number, turnBytes: number): void {
    this.#uncommittedBytes += bytes
    if (turnBytes > this.#largestUncommittedBytes) this.#largestUncommittedBytes = turnBytes
  }

  /** The turn that sent these bytes is committed or undone. */
  removeUncommitted(bytes: number): void {
    this.#uncommittedBytes -= bytes
    if (this.#uncommittedBytes === 0) this.#largestUncommittedBytes = 0
  }

  /** Sends the messages of a committed turn. `bytes`: their size. */
  add(messages: readonly (string | Uint8Array)[], bytes: number): void {
    for (const data of messages) this.#messages.push({ n: ++this.#last, data })
    this.#messageBytes += bytes
    const outputBytes = bytes + messages.length * MESSAGE_BYTES
    if (outputBytes > this.#largestOutputBytes) {
      this.#largestOutputBytes = outputBytes
      this.#largestOutputEnd = this.#last
    }
    this.#send()
  }

  /** The client has received every message up to `n`. Returns whether that is news. */
  acknowledge(n: number): boolean {
    let count = 0
    while (count < this.#messages.length && this.#messages[count]!.n <= n) {
      const { length } = this.#messages[count]!.data
      this.#messageBytes -= length
      this.#inFlightBytes -= length
      this.acknowledgedBytes += length + MESSAGE_BYTES
      count++
    }
    if (count === 0) return false
    this.#messages.splice(0, count)
    if (n >= this.#largestOutputEnd) this.#largestOutputBytes = 0
    this.#send()
    return true
  }

  /** Sends the close frame after all waiting messages. */
  close(code: number, reason: string): void {
    this.#closeFrame = [code, reason]
    this.#send()
  }

  /** Sends what a new front has not seen. It acknowledges the rest itself when the client has received it. */
  sendAfter(seen: number): void {
    this.#lastSent = Math.max(seen, this.#last - this.#messages.length)
    this.#inFlightBytes = 0
    for (const { n, data } of this.#messages) if (n <= seen) this.#inFlightBytes += data.length
    this.#send()
  }

  restore({ outSeq, outbox }: CarriedNumbers): void {
    this.#messages = [...outbox]
    for (const { data } of outbox) this.#messageBytes += data.length
    this.#last = outSeq
    this.#lastSent = outSeq - outbox.length
  }

  /** The client has received all messages that were restored. */
  clear(): void {
    this.#messages = []
    this.#messageBytes = 0
    this.#lastSent = this.#last
  }

  /** Sends waiting messages as far as the limits of the client and of its link allow. */
  readonly #send = (): void => {
    const { id: sid, link } = this.#session
    if (!link) return
    const bytesMax = this.#closeFrame ? Number.POSITIVE_INFINITY : IN_FLIGHT_BYTES_MAX
    while (this.#lastSent < this.#last && this.#inFlightBytes < bytesMax) {
      const { n, data } = this.#messages[this.#messages.length + this.#lastSent - this.#last]!
      if (link.isFullFor(data)) {
        link.wait(this.#send)
        return
      }
      this.#lastSent = n
      this.#inFlightBytes += data.length
      link.send({ type: 'message', sid, n, data })
    }
    if (!this.#closeFrame) return
    const [code, reason] = this.#closeFrame
    this.#closeFrame = undefined
    link.send({ type: 'close', sid, code, reason })
  }
}
