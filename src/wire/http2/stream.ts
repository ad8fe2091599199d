import { isLent, owned, untilLoanEnds } from '../../base/lent-bytes.ts'
import { ChunkList } from '../http1/body-reader.ts'
import type { FrameWriter } from './frame-writer.ts'
import {
  FIRST_WINDOW_BYTES,
  FLOW_CONTROL_ERROR,
  FRAME_BYTES_MAX,
  NO_ERROR,
  PROTOCOL_ERROR,
  STREAM_CLOSED,
} from './frames.ts'
import type { ReceiveWindow, Sender, SendWindow } from './windows.ts'

/** Gets the events of one stream. */
export interface StreamHandler {
  data(piece: Buffer): void
  /** The request is complete. `trailers`: alternating names and values. */
  ended(trailers: readonly string[]): void
  /** All that waited at a `flush` is sent. */
  drained(): void
  /** `isWhole`: both sides have sent END_STREAM. If the stream is paused, the rest of the request may still follow. */
  closed(isWhole: boolean): void
}

/** What a stream needs of its connection. */
export interface StreamSession {
  readonly writer: FrameWriter
  readonly sendWindow: SendWindow
  readonly receiveWindow: ReceiveWindow
  /** The time of the last read. */
  readonly nowMs: number
  /** A DATA frame was sent, and no tiny window has cut it. */
  sent(): void
  streamReleased(stream: Stream): void
  streamClosed(stream: Stream): void
}

const NOBODY: StreamHandler = { data() {}, ended() {}, drained() {}, closed() {} }
const NO_TRAILERS: readonly string[] = []

/** A window or a frame of fewer bytes costs more than it carries. */
export const TINY_BYTES = 128

// States of the response.
const OPEN = 0
/** Its end follows the queue. */
const ENDING = 1
const ENDED = 2

/** One request with its response (RFC 9113 §5.1). After it has closed, it ignores what is written. */
export class Stream implements Sender {
  readonly id: number
  readonly beganMs: number
  handler = NOBODY
  isClosed = false
  isScheduled = false
  /** It carries a tunnel, which has no trailers (§8.5). */
  isConnect = false
  /**
   * The request is refused, so a body that ends before its length does not reset the stream: curl 7 stops an upload in
   * that way, and still wants the response. The handler gets no end of such a body.
   */
  mayEndShort = false
  /** The client has sent END_STREAM. */
  isRequestWhole: boolean
  /** Bytes of the response that wait for a window or for the socket. */
  queuedBytes = 0
  readonly #session: StreamSession

  #missingBytes: number
  /** The part of its window that the client has used. */
  #usedBytes = 0
  /** What its window has above the first one. */
  #extraBytes = 0
  /** When the last WINDOW_UPDATE was sent. */
  #updatedMs: number | undefined
  #isPaused = false
  #held: ChunkList | undefined
  #heldBytes = 0
  /** Set while the end of the request waits behind a pause. */
  #heldEnd: readonly string[] | undefined

  #response = OPEN
  #queue: Buffer[] | undefined
  #trailers = ''
  /** What the client has added to the first window. */
  #grantedBytes = 0
  #sentBytes = 0
  #owesDrain = false

  constructor(session: StreamSession, id: number, nowMs: number, length: number, isWhole: boolean) {
    this.#session = session
    this.id = id
    this.beganMs = nowMs
    this.#missingBytes = length
    this.isRequestWhole = isWhole
  }

  /** Whether the handler has written all of the response. A part may still be queued. */
  get isAnswered(): boolean {
    return this.#response !== OPEN
  }

  /** Whether END_STREAM is sent. */
  get isResponseWhole(): boolean {
    return this.#response === ENDED
  }

  /** A number that changes while the response moves, or the responses behind which it waits. */
  get progress(): number {
    return this.#sentBytes + (this.isScheduled ? this.#session.sendWindow.sentBytes : 0)
  }

  /** What the client's window for this stream still allows. Its settings can make that negative. */
  get windowBytes(): number {
    return this.#session.sendWindow.streamBytes + this.#grantedBytes - this.#sentBytes
  }

  // The request.

  /** What `Content-Length` still promises; -1 without one. */
  get missingBytes(): number {
    return this.#missingBytes
  }

  /** Nobody needs the rest of the request. If the response is complete, a new stream may take the place of this one. */
  release(): void {
    if (!this.isClosed && this.isResponseWhole) this.#session.streamReleased(this)
  }

  /** Holds the body back, up to one window. */
  pause(): void {
    this.#isPaused = true
  }

  /** Passes on what was held, before it returns. */
  resume(): void {
    this.#isPaused = false
    const pieces = this.#held?.list
    const trailers = this.#heldEnd
    // The handler may call this again. That call must not pass the end before the pieces.
    this.#heldEnd = undefined
    this.#dropHeld()
    for (const piece of pieces ?? []) this.#pass(piece)
    if (trailers !== undefined) this.#passEnd(trailers)
    if (this.isClosed) return
    this.#returnWindow()
    this.#session.receiveWindow.refill()
  }

  /** For the session. Returns the error with which the stream must be reset, or `NO_ERROR`. */
  receiveData(piece: Buffer, flowBytes: number, isLast: boolean): number {
    if (this.isRequestWhole) return STREAM_CLOSED
    this.#usedBytes += flowBytes
    if (this.#usedBytes > this.#receiveBytes) return FLOW_CONTROL_ERROR
    if (this.#missingBytes >= 0) {
      this.#missingBytes -= piece.length
      if (this.#missingBytes < 0 || (isLast && this.#isTooShort)) return PROTOCOL_ERROR
    }
    if (piece.length > 0) this.#pass(piece)
    if (this.isClosed) return NO_ERROR
    if (isLast) return this.receiveEnd(NO_TRAILERS)
    this.#returnWindow()
    return NO_ERROR
  }

  /** Like `receiveData`. */
  receiveEnd(trailers: readonly string[]): number {
    if (this.#isTooShort) return PROTOCOL_ERROR
    this.isRequestWhole = true
    if (this.#missingBytes <= 0) this.#passEnd(trailers)
    if (this.#response === ENDED) this.close(true)
    return NO_ERROR
  }

  get #isTooShort(): boolean {
    return this.#missingBytes > 0 && !this.mayEndShort
  }

  /** Whether a reset has closed the stream. Its handler then gets nothing more. */
  get #isBroken(): boolean {
    return this.handler === NOBODY
  }

  #pass(piece: Buffer): void {
    if (this.#isBroken) return
    if (!this.#isPaused) {
      if (!this.isClosed) this.#session.receiveWindow.taken(piece.length, this.#session.nowMs)
      this.handler.data(piece)
      return
    }
    this.#held ??= new ChunkList()
    this.#held.add(piece)
    if (this.isClosed) return
    this.#heldBytes += piece.length
    this.#session.receiveWindow.heldBytes += piece.length
  }

  #passEnd(trailers: readonly string[]): void {
    this.#heldEnd = this.#isPaused ? trailers : undefined
    if (this.#isPaused) return
    this.#widen(-this.#extraBytes)
    this.handler.ended(trailers)
  }

  #dropHeld(): void {
    this.#held = undefined
    this.#uncountHeld()
  }

  #uncountHeld(): void {
    this.#session.receiveWindow.heldBytes -= this.#heldBytes
    this.#heldBytes = 0
  }

  /** The size of the window for the request body. */
  get #receiveBytes(): number {
    return this.#session.receiveWindow.streamBytes + this.#extraBytes
  }

  #widen(bytes: number): void {
    this.#extraBytes += bytes
    this.#session.receiveWindow.extraBytes += bytes
  }

  #returnWindow(): void {
    const { writer, receiveWindow, nowMs } = this.#session
    // A client that began before it had our SETTINGS may wait for an update at the end of the default window.
    const knownBytes = this.#updatedMs === undefined ? FIRST_WINDOW_BYTES : this.#receiveBytes
    if (this.#isPaused || this.isRequestWhole || 2 * this.#usedBytes < knownBytes) return
    const elapsedMs = nowMs - (this.#updatedMs ?? this.beganMs)
    const shareBytes = receiveWindow.shareOf(this.#extraBytes, elapsedMs)
    // A window can only shrink by returning less than was used.
    const growthBytes = Math.max(shareBytes - this.#extraBytes, -(this.#usedBytes >> 1))
    this.#widen(growthBytes)
    writer.windowUpdate(this.id, this.#usedBytes + growthBytes)
    this.#usedBytes = 0
    this.#updatedMs = nowMs
  }

  // The response.

  /** Sends the head of a 1xx or of the response. `fields`: encoded by HPACK. `isLast`: nothing follows it. */
  respond(fields: string, isLast: boolean): void {
    if (this.isClosed || this.#response !== OPEN) return
    this.#session.writer.headers(this.id, fields, isLast)
    if (isLast) this.#endSent()
  }

  /** Queues a piece of the body until the next `flush`, and keeps it until it is sent. */
  write(piece: Buffer): void {
    if (this.isClosed || this.#response !== OPEN || piece.length === 0) return
    if (this.#queue === undefined) this.#queue = [piece]
    else this.#queue.push(piece)
    this.queuedBytes += piece.length
    this.#session.sendWindow.queuedBytes += piece.length
    if (isLent(piece)) untilLoanEnds(this)
  }

  onLoanEnds(): void {
    this.#queue = this.#queue?.map(owned)
  }

  /** Queues the end, like `write`. `trailers`: encoded by HPACK. */
  end(trailers = ''): void {
    if (this.#response !== OPEN) return
    this.#response = ENDING
    this.#trailers = trailers
  }

  /** Sends what the windows and the socket allow. Returns false if something has to wait: `drained` follows. */
  flush(): boolean {
    if (this.isClosed) return true
    if (this.queuedBytes > 0) {
      this.schedule()
      this.#session.sendWindow.run()
    } else if (this.#response === ENDING) this.#sendEnd()
    if (this.queuedBytes > 0) this.#owesDrain = true
    return this.queuedBytes === 0
  }

  /** Ends the stream at once, without what is queued. */
  reset(code: number): void {
    if (this.isClosed) return
    this.#session.writer.reset(this.id, code)
    this.close(false)
  }

  /** For the session: the client has sent WINDOW_UPDATE. */
  grant(bytes: number): void {
    this.#grantedBytes += bytes
    this.schedule()
  }

  /** For the session: the window may have opened. */
  schedule(): void {
    if (this.queuedBytes > 0 && this.windowBytes > 0) this.#session.sendWindow.add(this)
  }

  sendFrame(): void {
    const session = this.#session
    const { sendWindow, writer } = session
    const bytes = Math.min(this.queuedBytes, FRAME_BYTES_MAX, this.windowBytes, sendWindow.bytes)
    if (bytes <= 0) return
    this.queuedBytes -= bytes
    this.#sentBytes += bytes
    sendWindow.queuedBytes -= bytes
    sendWindow.sentBytes += bytes
    sendWindow.bytes -= bytes
    const isEmpty = this.queuedBytes === 0
    const isLast = isEmpty && this.#response === ENDING && this.#trailers === ''
    writer.beginData(this.id, bytes, isLast)
    this.#dequeue(bytes)
    if (isEmpty || bytes >= TINY_BYTES) session.sent()
    if (!isEmpty) this.schedule()
    else if (isLast) this.#endSent()
    else if (this.#response === ENDING) this.#sendEnd()
    if (!isEmpty || !this.#owesDrain) return
    this.#owesDrain = false
    this.handler.drained()
  }

  #dequeue(bytes: number): void {
    const { sink } = this.#session.writer
    const queue = this.#queue!
    let count = 0
    for (let left = bytes; left > 0;) {
      const piece = queue[count]!
      if (piece.length <= left) count++
      else queue[count] = piece.subarray(left)
      sink.piece(piece.length <= left ? piece : piece.subarray(0, left))
      left -= piece.length
    }
    if (count === queue.length) this.#queue = undefined
    else if (count > 0) queue.splice(0, count)
  }

  #sendEnd(): void {
    const { writer } = this.#session
    if (this.#trailers === '') writer.beginData(this.id, 0, true)
    else writer.headers(this.id, this.#trailers, true)
    this.#endSent()
  }

  #endSent(): void {
    this.#response = ENDED
    if (this.isRequestWhole) this.close(true)
  }

  /** For the session. Sends nothing. */
  close(isWhole: boolean): void {
    if (this.isClosed) return
    this.isClosed = true
    const { handler } = this
    const session = this.#session
    this.#widen(-this.#extraBytes)
    if (isWhole) this.#uncountHeld()
    else {
      this.handler = NOBODY
      this.#dropHeld()
      session.sendWindow.remove(this)
      session.sendWindow.queuedBytes -= this.queuedBytes
      this.queuedBytes = 0
      this.#queue = undefined
    }
    session.streamClosed(this)
    handler.closed(isWhole)
  }
}
