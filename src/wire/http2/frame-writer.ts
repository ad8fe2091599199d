import {
  ACK,
  CONTINUATION,
  DATA,
  END_HEADERS,
  END_STREAM,
  FRAME_BYTES_MAX,
  GOAWAY,
  HEADERS,
  PING,
  RST_STREAM,
  SETTINGS,
  WINDOW_UPDATE,
} from './frames.ts'
import { EMPTY_TABLE } from './hpack.ts'

/** Takes the bytes for a client. */
export interface FrameSink {
  /** Latin1 text. */
  text(text: string): void
  piece(piece: Buffer): void
  /** Bodies must wait until `Session.drained` is called. Other frames do not wait. */
  readonly isFull: boolean
}

const char = String.fromCharCode

function uint32(value: number): string {
  return char(value >>> 24, (value >> 16) & 255, (value >> 8) & 255, value & 255)
}

function head(length: number, type: number, flags: number, id: number): string {
  return char(
    0,
    length >> 8,
    length & 255,
    type,
    flags,
    id >> 24,
    (id >> 16) & 255,
    (id >> 8) & 255,
    id & 255,
  )
}

/** Writes the frames of a server (RFC 9113 §6). */
export class FrameWriter {
  readonly sink: FrameSink
  /** The next header block must answer the client's size of the table (RFC 7541 §4.2). */
  owesTableSize = false

  constructor(sink: FrameSink) {
    this.sink = sink
  }

  /** `fields`: encoded by HPACK. */
  headers(id: number, fields: string, isLast: boolean): void {
    let block = this.owesTableSize ? EMPTY_TABLE + fields : fields
    this.owesTableSize = false
    let type = HEADERS
    let flags = isLast ? END_STREAM : 0
    while (block.length > FRAME_BYTES_MAX) {
      this.#frame(type, flags, id, block.slice(0, FRAME_BYTES_MAX))
      block = block.slice(FRAME_BYTES_MAX)
      type = CONTINUATION
      flags = 0
    }
    this.#frame(type, flags | END_HEADERS, id, block)
  }

  /** The caller writes the `bytes` of the payload next. */
  beginData(id: number, bytes: number, isLast: boolean): void {
    this.sink.text(head(bytes, DATA, isLast ? END_STREAM : 0, id))
  }

  reset(id: number, code: number): void {
    this.#frame(RST_STREAM, 0, id, uint32(code))
  }

  windowUpdate(id: number, bytes: number): void {
    this.#frame(WINDOW_UPDATE, 0, id, uint32(bytes))
  }

  settings(entries: readonly (readonly [setting: number, value: number])[]): void {
    const payload = entries.map(([setting, value]) => char(0, setting) + uint32(value))
    this.#frame(SETTINGS, 0, 0, payload.join(''))
  }

  settingsAck(): void {
    this.#frame(SETTINGS, ACK, 0, '')
  }

  ping(): void {
    this.#frame(PING, 0, 0, '\0'.repeat(8))
  }

  pingAck(payload: string): void {
    this.#frame(PING, ACK, 0, payload)
  }

  goAway(lastId: number, code: number, why = ''): void {
    this.#frame(GOAWAY, 0, 0, uint32(lastId) + uint32(code) + why)
  }

  #frame(type: number, flags: number, id: number, payload: string): void {
    this.sink.text(head(payload.length, type, flags, id) + payload)
  }
}
