/**
 * The frames of a link. Each starts with eight bytes: kind (8 bits), length (24 bits) and stream
 * number (32 bits). After `DATA`, that many bytes of the stream follow. In `WINDOW`, the length is
 * the number of additional bytes that the peer may send.
 */

import { Duplex } from 'node:stream'
import { owned } from '../base/lent-bytes.ts'
import type { Connection, DirectStream } from '../net/connection.ts'
import { keepAlive } from '../net/keep-alive.ts'
import { canBeRead } from '../net/member-tls.ts'
import { reset } from '../net/reset.ts'
import { limitUnsent } from '../net/ring/unsent.ts'
import { type SendState, sendState } from '../net/send-progress.ts'
import { Outbox, type StreamHandler, setHandler } from '../net/sockets.ts'
import { StreamList } from './stream-list.ts'

/** Stream numbers only increase. */
const OPEN = 1
const DATA = 2
/** The sender has finished sending. */
const END = 3
/** The stream is closed, complete or not. */
const RESET = 4
const WINDOW = 5
/** The sender accepts no more streams: neither the one with this number nor any later one. */
const CLOSE = 6
/** The sender has opened the connection to which it passes the stream. Only relays send it. */
const CONNECTED = 7

const HEADER_BYTES = 8
const STREAM_MAX = 0x7fffffff

/** Flow-control window: most bytes in flight to a peer that does not read. */
export const WINDOW_BYTES = 262_144
/** The peer may send more after so many bytes were read. */
const CREDIT_BYTES = WINDOW_BYTES / 2
/** Most bytes that a stream sends in one turn. */
const TURN_BYTES = 16_384
/** Larger writes are queued and wait for the stream's turn. */
const DIRECT_BYTES_MAX = 32_768

/** A small piece that waits would keep the whole read in memory, with the data of other streams. */
function alone(piece: Buffer): Buffer {
  if (2 * piece.length >= piece.buffer.byteLength) return piece
  const copy = Buffer.allocUnsafeSlow(piece.length)
  piece.copy(copy)
  return copy
}

type Reader = (this: Duplex, chunk: Buffer) => unknown

/**
 * One of the byte streams that share a connection. HTTP bypasses the queues of Node's streams and
 * uses `send` and `setReader`.
 */
export class MuxStream extends Duplex implements DirectStream {
  readonly id: number
  /** The peer rejected the stream without processing any of it. */
  isRefused = false
  /** The peer has closed the stream before its end. Otherwise the link was lost, or this side has closed it. */
  wasReset = false
  /** Set by an opener that waits for `connect`, which follows `confirm` of the peer. */
  connecting = false
  /** The link is closing. This stream closes after its current exchange. */
  isRetired = false
  onRetired: (() => void) | undefined
  /** The error with which the stream closes when it is refused. */
  refusal: Error | undefined
  /** The connection was lost, but the peer process still runs. */
  isProcessAlive = false
  /**
   * Number, within the link, of the last request on this stream, from 1. Undefined when other
   * requests may have overtaken it.
   */
  request: number | undefined
  readonly #link: MuxLink
  /** Bytes that the peer accepts now. */
  #window = WINDOW_BYTES
  #queue: Buffer[] = []
  #queuedBytes = 0
  #onWritten: (() => void) | undefined
  #onFinished: (() => void) | undefined
  #sentEnd = false
  #gotEnd = false
  #isConfirmed = false
  #reader: Reader | undefined
  #paused: Buffer[] = []
  #isReleasing = false
  /** Bytes that were read, but not yet returned to the peer's send window. */
  #uncreditedBytes = 0

  constructor(link: MuxLink, id: number) {
    super({ allowHalfOpen: true, highWaterMark: WINDOW_BYTES, decodeStrings: false })
    this.#link = link
    this.id = id
  }

  get remoteAddress(): string {
    return this.#link.remoteAddress
  }

  /** The link batches frames anyway. */
  setNoDelay(): this {
    return this
  }

  /** Tells the opener that the connection behind the stream is open. */
  confirm(): void {
    if (!this.destroyed) this.#link.send(CONNECTED, this.id, 0)
  }

  /** The next write begins a request. */
  beginRequest(): void {
    const request = ++this.#link.requests
    this.request = this.#queuedBytes === 0 ? request : undefined
  }

  // Writing.

  get needsDrain(): boolean {
    return this.#queuedBytes > 0
  }

  get isBlocked(): boolean {
    return this.#queuedBytes > 0
  }

  send(data: string | Buffer): void {
    if (this.destroyed || this.#sentEnd || data.length === 0) return
    const { length } = data
    const isSmall = length <= this.#window && length <= DIRECT_BYTES_MAX
    if (isSmall && this.#queuedBytes === 0 && !this.#link.out.needsDrain) {
      this.#window -= length
      this.#link.send(DATA, this.id, length, data)
      return
    }
    this.request = undefined
    this.#queue.push(typeof data === 'string' ? Buffer.from(data, 'latin1') : owned(data))
    this.#queuedBytes += length
    if (this.#window > 0) this.#link.schedule(this)
  }

  /** For the link: sends queued data. Returns whether the stream can send more. */
  sendTurn(): boolean {
    let left = Math.min(TURN_BYTES, this.#window)
    while (left > 0 && this.#queuedBytes > 0) {
      const first = this.#queue[0]!
      const part = first.length <= left ? first : first.subarray(0, left)
      if (part === first) this.#queue.shift()
      else this.#queue[0] = first.subarray(left)
      left -= part.length
      this.#window -= part.length
      this.#queuedBytes -= part.length
      this.#link.send(DATA, this.id, part.length, part)
    }
    if (this.#queuedBytes > 0) return this.#window > 0
    this.#emptied()
    return false
  }

  /** For the link: the peer accepts more bytes. */
  addCredit(bytes: number): void {
    const wasClosed = this.#window <= 0
    this.#window += bytes
    if (wasClosed && this.#queuedBytes > 0) this.#link.schedule(this)
  }

  #emptied(): void {
    const written = this.#onWritten
    this.#onWritten = undefined
    if (written !== undefined) written()
    else if (this.#onFinished === undefined) this.emit('drain')
    this.#finish()
  }

  override _write(
    chunk: Buffer | string,
    encoding: BufferEncoding,
    callback: (error?: Error | null) => void,
  ): void {
    const isText = typeof chunk === 'string' && encoding !== 'latin1'
    this.send(isText ? Buffer.from(chunk, encoding) : chunk)
    if (this.#queuedBytes === 0) callback()
    else this.#onWritten = callback
  }

  override _final(callback: (error?: Error | null) => void): void {
    this.#onFinished = callback
    if (this.#queuedBytes === 0) this.#finish()
  }

  #finish(): void {
    const finished = this.#onFinished
    if (finished === undefined) return
    this.#onFinished = undefined
    this.#sentEnd = true
    this.#link.send(END, this.id, 0)
    finished()
  }

  // Reading.

  setReader(reader: Reader | undefined): void {
    this.#reader = reader
    if (reader !== undefined || this.#paused.length === 0) return
    for (const piece of this.#paused.splice(0)) this.push(piece)
  }

  override resume(): this {
    super.resume()
    if (this.#paused.length > 0 && !this.#isReleasing) {
      this.#isReleasing = true
      process.nextTick(() => this.#release())
    }
    return this
  }

  #release(): void {
    this.#isReleasing = false
    while (this.#paused.length > 0 && !this.isPaused() && !this.destroyed) {
      this.#consume(this.#paused.shift()!)
    }
    if (this.#paused.length > 0) return
    if (this.wasReset) this.destroy()
    else if (this.#gotEnd) this.#end()
  }

  /** For the link: see `confirm`. */
  confirmed(): void {
    this.connecting = false
    this.#isConfirmed = true
    this.emit('connect')
  }

  /** For the link. A stream that stands for a TCP connection can be read up to the reset, as that connection can. */
  receivedReset(): void {
    this.wasReset = true
    if (this.#isConfirmed && this.#paused.length > 0) this.retire()
    else this.destroy()
  }

  /** For the link: the peer rejected the stream. */
  refused(): void {
    this.isRefused = true
    this.destroy(this.refusal)
  }

  /** For the link: it accepts no more streams. */
  retire(): void {
    this.isRetired = true
    this.onRetired?.()
  }

  /** For the link: data arrived. Returns whether nothing of it is kept. */
  received(piece: Buffer): boolean {
    if (this.destroyed || this.#gotEnd) return true
    if (this.#reader !== undefined && (this.#paused.length > 0 || this.isPaused())) {
      this.#paused.push(alone(piece))
      return false
    }
    return this.#consume(piece)
  }

  /** For the link: the peer ended the stream. */
  receivedEnd(): void {
    if (this.#gotEnd) return
    this.#gotEnd = true
    if (this.#paused.length === 0) this.#end()
  }

  #end(): void {
    if (this.destroyed || this.readableEnded) return
    this.push(null)
    this.read(0)
  }

  #consume(piece: Buffer): boolean {
    this.#uncreditedBytes += piece.length
    let isFree = false
    if (this.#reader !== undefined) isFree = this.#reader.call(this, piece) === true
    // The data is in the stream's queue. `_read` credits it once the consumer asks for more.
    else if (!this.push(piece)) return false
    if (this.#uncreditedBytes >= CREDIT_BYTES) this.#credit()
    return isFree
  }

  override _read(): void {
    if (this.#uncreditedBytes >= CREDIT_BYTES) this.#credit()
  }

  #credit(): void {
    if (this.destroyed) return
    this.#link.send(WINDOW, this.id, this.#uncreditedBytes)
    this.#uncreditedBytes = 0
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    this.#queue = []
    this.#queuedBytes = 0
    this.#paused = []
    this.#onWritten?.()
    this.#link.forget(this, this.#sentEnd && this.#gotEnd)
    callback(error)
  }
}

// Many byte streams over one connection between two members. Under load, a single read and a single
// write carry the requests of many clients, at a fraction of the cost of one connection per
// request.
//
// Every stream has its own window, and streams with queued data take turns, so a slow download does
// not block the others.

const OPEN_MAX = 16_384

interface LinkHandlers {
  /** The peer opened a stream. Absent when the peer may not open streams. */
  readonly onStream?: (stream: MuxStream) => void
  /** The connection closed, and all its streams with it. */
  readonly onClose: () => void
  /**
   * Gets the streams that were open, which it must destroy when it knows what happened to their
   * requests.
   */
  readonly onLost?: (streams: readonly MuxStream[]) => void
}

export class MuxLink implements StreamHandler {
  readonly remoteAddress: string
  /** See `canBeRead`. */
  readonly canBeRead: boolean
  /** Bytes that were read since the connection opened. */
  bytes = 0
  /** Number of requests that the streams have sent. */
  requests = 0
  /** Output queue of the connection, shared by the streams. */
  readonly out: Outbox
  readonly #socket: Connection
  readonly #handlers: LinkHandlers
  readonly #streams = new StreamList<MuxStream>()
  /** Streams with queued data, in the order of their turns. */
  readonly #queue = new Set<MuxStream>()
  /** From then on, data for another machine waits here, where the streams take turns. */
  #hasHadTurns = false
  /** Number of the newest stream. */
  #last = 0
  readonly #header = Buffer.alloc(HEADER_BYTES)
  #headerBytes = 0
  /** The stream of the current `DATA` frame. */
  #receiver = 0
  /** Bytes of that frame that have not arrived yet. */
  #leftBytes = 0
  /** The write at the end of this turn of the event loop. */
  #flushing: NodeJS.Immediate | undefined
  /** The connection closes after the last open stream. */
  #isClosing = false
  #isClosed = false
  readonly #flush = (): void => {
    this.#flushing = undefined
    if (this.#isClosed) return
    while (this.out.flush() && this.#queue.size > 0) {
      for (const stream of this.#queue) {
        this.#queue.delete(stream)
        if (stream.sendTurn()) this.#queue.add(stream)
        break
      }
    }
  }

  /** `head`: bytes that were read after the handshake. */
  constructor(socket: Connection, handlers: LinkHandlers, head?: Buffer) {
    this.#socket = socket
    this.#handlers = handlers
    this.remoteAddress = socket.remoteAddress ?? ''
    this.canBeRead = canBeRead(socket)
    this.out = new Outbox(socket)
    socket.setNoDelay(true)
    keepAlive(socket)
    setHandler(socket, this)
    const early = head ?? (socket.read() as Buffer | null)
    if (early !== null && early.length > 0) this.data(early)
    socket.resume()
  }

  get size(): number {
    return this.#streams.size
  }

  /** Whether another stream can be opened. */
  get isOpen(): boolean {
    return (
      !this.#isClosing &&
      !this.#isClosed &&
      this.#last < STREAM_MAX &&
      this.#streams.size < OPEN_MAX
    )
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  open(): MuxStream {
    const stream = new MuxStream(this, ++this.#last)
    this.#streams.add(stream)
    this.send(OPEN, stream.id, 0)
    return stream
  }

  /** Accepts no more streams, and closes the connection after the last one. */
  close(): void {
    if (this.#isClosing || this.#isClosed) return
    this.send(CLOSE, this.#last + 1, 0)
    this.#isClosing = true
    for (const stream of this.#streams.all()) stream.retire()
    this.#endIfDone()
  }

  /** Closes the connection and all its streams. */
  destroy(): void {
    this.#socket.destroy()
  }

  /** Like `destroy`, and the system drops what it has not delivered: it must not arrive later. */
  reset(): void {
    reset(this.#socket)
  }

  /**
   * Resolves when the thread at the other end has answered, or the link is closed. The probe is a
   * stream without data, which servers of every release close.
   */
  probe(): Promise<void> {
    if (!this.isOpen) return Promise.resolve()
    return new Promise((resolve) => this.open().once('close', resolve).end().resume())
  }

  sendState(): Promise<SendState> {
    return sendState(this.#socket)
  }

  // For the streams.

  /** All frames of one turn of the event loop leave in one write. */
  send(kind: number, id: number, length: number, data?: string | Buffer): void {
    if (this.#isClosed) return
    // Latin1 text, so that it can be concatenated with the data.
    const header = String.fromCharCode(
      kind,
      (length >>> 16) & 0xff,
      (length >>> 8) & 0xff,
      length & 0xff,
      (id >>> 24) & 0xff,
      (id >>> 16) & 0xff,
      (id >>> 8) & 0xff,
      id & 0xff,
    )
    if (typeof data === 'string') this.out.text(header + data)
    else {
      this.out.text(header)
      if (data !== undefined) this.out.piece(data)
    }
    if (!this.#flushing) this.#flushing = setImmediate(this.#flush)
  }

  schedule(stream: MuxStream): void {
    if (!this.#hasHadTurns && 'encrypted' in this.#socket) limitUnsent(this.#socket)
    this.#hasHadTurns = true
    this.#queue.add(stream)
    if (!this.#flushing) this.#flushing = setImmediate(this.#flush)
  }

  /** `isWhole`: both sides have sent `END`. */
  forget(stream: MuxStream, isWhole: boolean): void {
    this.#queue.delete(stream)
    if (this.#streams.delete(stream) && !isWhole) this.send(RESET, stream.id, 0)
    this.#endIfDone()
  }

  #endIfDone(): void {
    if (!this.#isClosing || this.#isClosed || this.#streams.size > 0) return
    this.out.flush()
    this.#socket.end()
  }

  // Events of the socket.

  data(chunk: Buffer): boolean {
    this.bytes += chunk.length
    let isFree = true
    let at = 0
    try {
      while (at < chunk.length) {
        if (this.#leftBytes > 0) {
          const end = Math.min(chunk.length, at + this.#leftBytes)
          this.#leftBytes -= end - at
          // Data for a stream that has already ended here may still arrive.
          const stream = this.#streams.get(this.#receiver)
          if (stream?.received(chunk.subarray(at, end)) === false) isFree = false
          at = end
        } else if (this.#headerBytes === 0 && chunk.length - at >= HEADER_BYTES) {
          this.#readHeader(chunk, at)
          at += HEADER_BYTES
        } else at += this.#addToHeader(chunk, at)
      }
    } catch {
      this.#socket.destroy()
      return false
    }
    return isFree
  }

  ended(): void {
    this.#socket.destroy()
  }

  drained(): void {
    this.#flush()
  }

  finished(): void {}

  failed(): void {
    this.#socket.destroy()
  }

  closed(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#queue.clear()
    const streams = this.#streams.all()
    for (const stream of streams) this.#streams.delete(stream)
    this.#handlers.onClose()
    if (this.#handlers.onLost === undefined) for (const stream of streams) stream.destroy()
    else this.#handlers.onLost(streams)
  }

  // Reading.

  /** Returns how many bytes belong to the header, of which a part had arrived. */
  #addToHeader(chunk: Buffer, at: number): number {
    const bytes = chunk.copy(this.#header, this.#headerBytes, at)
    this.#headerBytes += bytes
    if (this.#headerBytes === HEADER_BYTES) {
      this.#headerBytes = 0
      this.#readHeader(this.#header, 0)
    }
    return bytes
  }

  /** Throws if the header is invalid. */
  #readHeader(bytes: Buffer, at: number): void {
    const kind = bytes[at]!
    const length = (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!
    const id =
      ((bytes[at + 4]! << 24) | (bytes[at + 5]! << 16) | (bytes[at + 6]! << 8) | bytes[at + 7]!) >>>
      0
    if (kind < OPEN || kind > CONNECTED || id === 0 || id > STREAM_MAX) {
      throw new RangeError(
        `protocol error between members: a frame has an invalid kind (${kind}) or stream id (${id}), so the connection is closed; if this repeats, report it as a bug`,
      )
    }
    if (kind === DATA) {
      this.#receiver = id
      this.#leftBytes = length
    } else this.#control(kind, id, length)
  }

  #control(kind: number, id: number, value: number): void {
    if (kind === OPEN) {
      this.#accept(id)
      return
    }
    if (kind === CLOSE) {
      this.#refusedFrom(id)
      return
    }
    const stream = this.#streams.get(id)
    if (stream === undefined) return
    if (kind === END) stream.receivedEnd()
    else if (kind === WINDOW) stream.addCredit(value)
    else if (kind === CONNECTED) stream.confirmed()
    else {
      this.#streams.delete(stream)
      stream.receivedReset()
    }
  }

  #refusedFrom(first: number): void {
    this.#isClosing = true
    for (const stream of this.#streams.all()) {
      if (stream.id >= first) stream.refused()
      else stream.retire()
    }
    this.#endIfDone()
  }

  #accept(id: number): void {
    // The peer has not received our `CLOSE` yet.
    if (this.#isClosing) return
    const { onStream } = this.#handlers
    if (onStream === undefined || id <= this.#last || this.#streams.size >= OPEN_MAX) {
      throw new RangeError(
        'protocol error between members: the peer may not open this stream, so the connection is closed; if this repeats, report it as a bug',
      )
    }
    this.#last = id
    const stream = new MuxStream(this, id)
    this.#streams.add(stream)
    onStream(stream)
  }
}
