import type { Field } from './fields.ts'
import {
  ACK,
  CONTINUATION,
  ConnectionError,
  DATA,
  ENABLE_CONNECT_PROTOCOL,
  ENABLE_PUSH,
  END_HEADERS,
  END_STREAM,
  ENHANCE_YOUR_CALM,
  FLOW_CONTROL_ERROR,
  FRAME_BYTES_MAX,
  FRAME_HEAD_BYTES,
  FRAME_SIZE_ERROR,
  GOAWAY,
  HAS_PRIORITY,
  HEADER_TABLE_SIZE,
  HEADERS,
  INITIAL_WINDOW_SIZE,
  MAX_FRAME_SIZE,
  PADDED,
  PING,
  PREFACE,
  PRIORITY,
  PROTOCOL_ERROR,
  PUSH_PROMISE,
  RST_STREAM,
  SETTINGS,
  UINT31_MAX,
  WINDOW_UPDATE,
} from './frames.ts'
import { HpackDecoder } from './hpack.ts'

/** The settings of a client that concern the server. */
export interface ClientSettings {
  readonly setsTableSize: boolean
  /** The values of `INITIAL_WINDOW_SIZE`, in their order. */
  readonly windows: readonly number[]
}

/** Gets the frames of a client. */
export interface FrameHandler {
  /** It wants no further frames. */
  readonly isOver: boolean
  /** `fields`: undefined if they are above a limit. */
  onHeaders(id: number, fields: Field[] | undefined, isLast: boolean): void
  /** A frame that arrives in parts is passed on in parts. `flowBytes`: the piece with the padding. */
  onData(id: number, piece: Buffer, flowBytes: number, isLast: boolean): void
  onReset(id: number): void
  onWindowUpdate(id: number, bytes: number): void
  onSettings(settings: ClientSettings): void
  onSettingsAck(): void
  onPing(payload: string): void
  onGoAway(code: number): void
  /** A valid frame that means nothing to the server. */
  onIgnored(): void
}

export interface HeadLimits {
  /** Of a decoded head, as RFC 9113 §6.5.2 counts it. */
  readonly listBytesMax: number
  readonly fieldsMax: number
}

/** CONTINUATION frames of one block, unless the largest head needs more. nghttp2 allows as many. */
const CONTINUATIONS_MAX = 8
/** Entries of one SETTINGS frame. The same as in nghttp2. */
const SETTINGS_MAX = 32
const SETTING_BYTES = 6
const PRIORITY_BYTES = 5
/** A piece is copied if it is less than this part of its read, which it would keep in memory. */
const SHARED_PART_MIN = 1 / 4

/** A header block whose END_HEADERS has not arrived. */
interface OpenBlock {
  readonly id: number
  readonly isLast: boolean
  readonly pieces: Buffer[]
}

function need(isTrue: boolean, what: string, code = PROTOCOL_ERROR): void {
  if (!isTrue) throw new ConnectionError(code, what)
}

function needSize(isTrue: boolean): void {
  need(isTrue, 'a frame has the wrong size', FRAME_SIZE_ERROR)
}

function uint31(bytes: Buffer, at: number): number {
  return (
    ((bytes[at]! & 127) << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!
  )
}

/** Cuts what a client sends into frames, and checks all that needs no state of a stream (RFC 9113 §3.4, §4, §6). */
export class FrameReader {
  /** Counts the heads that are complete. The preface with its SETTINGS is one. */
  heads = 0
  readonly #handler: FrameHandler
  readonly #decoder: HpackDecoder
  readonly #piecesMax: number
  #prefaceBytes = 0
  /** The beginning of a frame. */
  #rest: Buffer | undefined
  #block: OpenBlock | undefined
  // The DATA frame that is arriving.
  #dataId = 0
  #dataBytesLeft = 0
  #paddingBytesLeft = 0
  #isLastData = false

  constructor(handler: FrameHandler, limits: HeadLimits) {
    this.#handler = handler
    this.#decoder = new HpackDecoder(limits)
    this.#piecesMax =
      1 + Math.max(CONTINUATIONS_MAX, Math.ceil(limits.listBytesMax / FRAME_BYTES_MAX))
  }

  /** Whether the preface or a header block has begun to arrive, and is not complete. */
  get isInHead(): boolean {
    if (this.heads === 0) return this.#prefaceBytes > 0
    return this.#block !== undefined || this.#rest?.[3] === HEADERS
  }

  /** Keeps parts of `chunk`. Throws a `ConnectionError`. */
  read(chunk: Buffer): void {
    const bytes = this.#rest === undefined ? chunk : Buffer.concat([this.#rest, chunk])
    this.#rest = undefined
    let at = this.#prefaceBytes < PREFACE.length ? this.#preface(bytes) : 0
    while (at < bytes.length && !this.#handler.isOver) {
      const isInData = this.#dataBytesLeft + this.#paddingBytesLeft > 0
      const next = isInData ? this.#data(bytes, at) : this.#frame(bytes, at)
      if (next === at) {
        this.#rest = Buffer.from(bytes.subarray(at))
        return
      }
      at = next
    }
  }

  #preface(bytes: Buffer): number {
    const part = bytes.toString('latin1', 0, PREFACE.length - this.#prefaceBytes)
    need(PREFACE.startsWith(part, this.#prefaceBytes), 'the HTTP/2 connection preface is wrong')
    this.#prefaceBytes += part.length
    return part.length
  }

  /** Returns the position after what it has read: `at` if the frame needs more bytes. */
  #frame(bytes: Buffer, at: number): number {
    const start = at + FRAME_HEAD_BYTES
    if (start > bytes.length) return at
    const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!
    const type = bytes[at + 3]!
    const flags = bytes[at + 4]!
    const id = uint31(bytes, at + 5)
    const block = this.#block
    need(length <= FRAME_BYTES_MAX, 'a frame is too large', FRAME_SIZE_ERROR)
    need(
      this.heads > 0 || (type === SETTINGS && (flags & ACK) === 0),
      'the preface has no SETTINGS',
    )
    if (block === undefined) need(type !== CONTINUATION, 'CONTINUATION without HEADERS')
    else need(type === CONTINUATION && id === block.id, 'a frame interrupts a header block')
    const end = start + length
    if (type === DATA) return this.#beginData(bytes, start, end, flags, id)
    if (end > bytes.length) return at
    if (type === HEADERS) this.#headers(bytes, start, end, flags, id)
    else if (block !== undefined) this.#continue(block, bytes.subarray(start, end), flags)
    else this.#control(type, flags, id, bytes.subarray(start, end))
    return end
  }

  #beginData(bytes: Buffer, start: number, end: number, flags: number, id: number): number {
    need(id !== 0, 'a DATA frame on stream 0')
    const isPadded = (flags & PADDED) !== 0
    if (isPadded) needSize(end > start)
    if (isPadded && start === bytes.length) return start - FRAME_HEAD_BYTES
    const paddingBytes = isPadded ? bytes[start]! : 0
    const at = isPadded ? start + 1 : start
    need(at + paddingBytes <= end, 'the padding is longer than its frame')
    // An empty piece would look like an empty frame.
    if (at === bytes.length && at + paddingBytes < end) return start - FRAME_HEAD_BYTES
    this.#dataId = id
    this.#dataBytesLeft = end - at - paddingBytes
    this.#paddingBytesLeft = paddingBytes
    this.#isLastData = (flags & END_STREAM) !== 0
    return this.#piece(bytes, at, at - start + paddingBytes)
  }

  #data(bytes: Buffer, at: number): number {
    if (this.#dataBytesLeft > 0) return this.#piece(bytes, at, 0)
    const skipped = Math.min(this.#paddingBytesLeft, bytes.length - at)
    this.#paddingBytesLeft -= skipped
    return at + skipped
  }

  #piece(bytes: Buffer, at: number, paddingBytes: number): number {
    const length = Math.min(this.#dataBytesLeft, bytes.length - at)
    this.#dataBytesLeft -= length
    const part = bytes.subarray(at, at + length)
    const piece = length < bytes.length * SHARED_PART_MIN ? Buffer.from(part) : part
    const isLast = this.#isLastData && this.#dataBytesLeft === 0
    this.#handler.onData(this.#dataId, piece, length + paddingBytes, isLast)
    return at + length
  }

  #headers(bytes: Buffer, start: number, end: number, flags: number, id: number): void {
    need(id % 2 === 1, 'a HEADERS frame with an even stream id')
    const isPadded = (flags & PADDED) !== 0
    const priorityAt = isPadded ? start + 1 : start
    const from = (flags & HAS_PRIORITY) === 0 ? priorityAt : priorityAt + PRIORITY_BYTES
    needSize(from <= end)
    const to = isPadded ? end - bytes[start]! : end
    need(from <= to, 'the padding is longer than its frame')
    if (from > priorityAt) need(uint31(bytes, priorityAt) !== id, 'a stream depends on itself')
    const isLast = (flags & END_STREAM) !== 0
    if ((flags & END_HEADERS) !== 0) this.#decode(id, bytes, from, to, isLast)
    else this.#block = { id, isLast, pieces: [Buffer.from(bytes.subarray(from, to))] }
  }

  #continue({ id, isLast, pieces }: OpenBlock, piece: Buffer, flags: number): void {
    pieces.push(Buffer.from(piece))
    need(pieces.length <= this.#piecesMax, 'too many CONTINUATION frames', ENHANCE_YOUR_CALM)
    if ((flags & END_HEADERS) === 0) return
    this.#block = undefined
    const whole = Buffer.concat(pieces)
    this.#decode(id, whole, 0, whole.length, isLast)
  }

  #decode(id: number, bytes: Buffer, start: number, end: number, isLast: boolean): void {
    this.heads++
    this.#handler.onHeaders(id, this.#decoder.decode(bytes, start, end), isLast)
  }

  #control(type: number, flags: number, id: number, payload: Buffer): void {
    const handler = this.#handler
    const { length } = payload
    if (type === SETTINGS || type === PING || type === GOAWAY) {
      need(id === 0, 'a SETTINGS, PING or GOAWAY frame has a stream id')
    } else if (type === RST_STREAM || type === PRIORITY)
      need(id !== 0, 'an RST_STREAM or PRIORITY frame on stream 0')
    switch (type) {
      case WINDOW_UPDATE:
        needSize(length === 4)
        handler.onWindowUpdate(id, uint31(payload, 0))
        break
      case RST_STREAM:
        needSize(length === 4)
        handler.onReset(id)
        break
      case SETTINGS:
        needSize((flags & ACK) === 0 ? length % SETTING_BYTES === 0 : length === 0)
        if (this.heads === 0) this.heads++
        if ((flags & ACK) === 0) handler.onSettings(readSettings(payload))
        else handler.onSettingsAck()
        break
      case PING:
        needSize(length === 8)
        if ((flags & ACK) === 0) handler.onPing(payload.toString('latin1'))
        else handler.onIgnored()
        break
      case GOAWAY:
        needSize(length >= 8)
        handler.onGoAway(payload.readUInt32BE(4))
        break
      case PRIORITY:
        needSize(length === PRIORITY_BYTES)
        need(uint31(payload, 0) !== id, 'a stream depends on itself')
        handler.onIgnored()
        break
      default:
        need(type !== PUSH_PROMISE, 'a client must not push')
        handler.onIgnored()
    }
  }
}

/** §6.5.2. */
function readSettings(payload: Buffer): ClientSettings {
  need(payload.length <= SETTINGS_MAX * SETTING_BYTES, 'too many settings', ENHANCE_YOUR_CALM)
  const windows: number[] = []
  let setsTableSize = false
  for (let at = 0; at < payload.length; at += SETTING_BYTES) {
    const setting = payload.readUInt16BE(at)
    const value = payload.readUInt32BE(at + 2)
    if (setting === HEADER_TABLE_SIZE) setsTableSize = true
    else if (setting === ENABLE_PUSH || setting === ENABLE_CONNECT_PROTOCOL) {
      need(value <= 1, 'a SETTINGS_ENABLE_* value is neither 0 nor 1')
    } else if (setting === MAX_FRAME_SIZE) {
      need(value >= FRAME_BYTES_MAX && value < 2 ** 24, 'SETTINGS_MAX_FRAME_SIZE is out of range')
    } else if (setting === INITIAL_WINDOW_SIZE) {
      need(value <= UINT31_MAX, 'SETTINGS_INITIAL_WINDOW_SIZE is too large', FLOW_CONTROL_ERROR)
      windows.push(value)
    }
  }
  return { setsTableSize, windows }
}
