/** A client of a `Session` in the same process, and the handler of its streams. Its numbers are those of RFC 9113. */
import assert from 'node:assert'
import type { RequestFields } from '../../../src/wire/http2/fields.ts'
import type { FrameSink } from '../../../src/wire/http2/frame-writer.ts'
import { encodeField, encodeStatus, HpackDecoder } from '../../../src/wire/http2/hpack.ts'
import { Session, type SessionLimits } from '../../../src/wire/http2/session.ts'
import type { Stream } from '../../../src/wire/http2/stream.ts'
import {
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
  resetFrame,
  TYPE,
} from '../../helpers/http2-frames.ts'

export type Line = [name: string, value: string]
/** Bytes of the client, or something that the server does. */
export type Step = Buffer | ((peer: Peer) => unknown)

export const LIMITS: SessionLimits = {
  streamsMax: 4,
  windowBytes: 65_535,
  memoryBytesMax: 100_000,
  resetsBurst: 5,
  resetsPerSecond: 2,
  listBytesMax: 20_000,
  fieldsMax: 20,
}
export const MAX = 2 ** 31 - 1
/** SETTINGS_INITIAL_WINDOW_SIZE. */
export const WINDOW = 4

const CODES =
  `NO_ERROR PROTOCOL_ERROR INTERNAL_ERROR FLOW_CONTROL_ERROR SETTINGS_TIMEOUT STREAM_CLOSED FRAME_SIZE_ERROR
REFUSED_STREAM CANCEL COMPRESSION_ERROR CONNECT_ERROR ENHANCE_YOUR_CALM`.split(/\s/)
/** By type: the flags that a server may set. It sends no PRIORITY and no PUSH_PROMISE. */
const FLAGS = [1, 5, undefined, 0, 1, undefined, 1, 0, 0, 4]

// Frames of a client.

export const hex = (digits: string) => Buffer.from(digits.replace(/\s/g, ''), 'hex')
const uint = (value: number, bytes = 4) => hex(value.toString(16).padStart(2 * bytes, '0'))
const filled = (body: string | number) =>
  typeof body === 'string' ? Buffer.from(body) : Buffer.alloc(body, 'x')

export const block = (id: number, bytes: Buffer, flags = END_STREAM) =>
  frame(TYPE.headers, flags | END_HEADERS, id, bytes)
export const head = (id: number, lines: Line[], flags?: number) => block(id, hpack(lines), flags)
export const get = (id: number, ...lines: Line[]) => head(id, [...pseudo(), ...lines])
export const post = (id: number, ...lines: Line[]) =>
  head(id, [...pseudo({ ':method': 'POST' }), ...lines], 0)
export const data = (id: number, body: string | number, flags = 0) =>
  frame(TYPE.data, flags, id, filled(body))
export const cancel = (id: number) => resetFrame(id, 8)
export const grow = (id: number, bytes: number) => frame(TYPE.window, 0, id, uint(bytes))
export const priority = (id: number) => frame(2, 0, id, hex('0000 00ff 10'))
export const goAway = (code: number) =>
  frame(TYPE.goaway, 0, 0, Buffer.concat([uint(0), uint(code), Buffer.from('why')]))
/** Identifiers and values by turns. */
export const settings = (...entries: number[]) =>
  frame(TYPE.settings, 0, 0, Buffer.concat(entries.map((each, i) => uint(each, i % 2 ? 4 : 2))))
export const ACK = frame(TYPE.settings, 1, 0)
export const PING = frame(TYPE.ping, 0, 0, Buffer.from('12345678'))
/** One read with so many frames. `id`: 1, 3, 5 and so on. */
export const times = (count: number, make: (id: number) => Buffer | Buffer[], firstId = 1) =>
  Buffer.concat(Array.from({ length: count }, (_, i) => make(firstId + 2 * i)).flat())

// Steps of the server.

export function on(id: number, act: (stream: Stream) => unknown): Step {
  return (peer) => act(peer.streams.get(id)!)
}

export function respond(id: number, status: number, isLast: boolean, ...lines: Line[]): Step {
  const fields = lines.map((line) => encodeField(...line)).join('')
  return on(id, (stream) => stream.respond(encodeStatus(status) + fields, isLast))
}

/** Writes a body and ends it. */
export function send(id: number, body: string | number, trailer?: Line): Step {
  return on(id, (stream) => {
    stream.write(filled(body))
    stream.end(trailer && encodeField(...trailer))
    stream.flush()
  })
}

export const wait = (ms: number) => (peer: Peer) => (peer.nowMs += ms)

const short = (text: string) => (text.length > 40 ? `${text.length}B` : text)

/** Its log has the frames of the server in capitals, and the events of the handler in lower case. */
export class Peer implements FrameSink {
  readonly session: Session
  readonly streams = new Map<number, Stream>()
  readonly requests: RequestFields[] = []
  /** Of request bodies, as the handlers got them. */
  readonly pieces: Buffer[] = []
  /** Of response bodies. */
  received = ''
  nowMs = 1_000_000
  /** Bytes of bodies that the socket still takes. */
  roomBytes = Number.POSITIVE_INFINITY
  /** The server's SETTINGS_INITIAL_WINDOW_SIZE. */
  windowBytes = 65_535
  isBytewise = false
  onRequest: ((stream: Stream) => void) | undefined
  readonly #log: string[] = []
  /** By stream: updates of its window, minus what `upload` has sent. */
  readonly #credit = new Map([[0, 65_535]])
  readonly #decoder = new HpackDecoder({ listBytesMax: MAX, fieldsMax: MAX })
  #block: Buffer[] = []
  #rest: Buffer = Buffer.alloc(0)

  constructor(limits: Partial<SessionLimits> = {}) {
    const handler = {
      request: (stream: Stream, fields: RequestFields) => this.#begin(stream, fields),
      changed: () => void (this.session.isOver && this.#note('over')),
    }
    this.session = new Session(this, handler, { ...LIMITS, ...limits })
  }

  /** After both prefaces and their acknowledgments. */
  static greeted(limits?: Partial<SessionLimits>): Peer {
    const peer = new Peer(limits)
    peer.run(PREFACE, settings(), ACK)
    return peer
  }

  /** Returns the log since the last call. */
  run(...steps: Step[]): string {
    for (const step of steps) {
      if (typeof step === 'function') step(this)
      else if (!this.isBytewise) this.session.receive(step, this.nowMs)
      else for (const byte of step) this.session.receive(Buffer.of(byte), this.nowMs)
    }
    assert.equal(this.#rest.length + this.#block.length, 0, 'frames and blocks are complete')
    return this.#log.splice(0).join(' | ')
  }

  /** Sends as much as the windows allow, and returns how much that was. */
  upload(id: number, bytesMax: number): number {
    for (let sent = 0; ;) {
      const windows = [this.#grant(0, 0), this.#grant(id, 0) + this.windowBytes]
      const bytes = Math.min(bytesMax - sent, 16_384, ...windows)
      if (bytes <= 0) return sent
      sent += bytes
      for (const each of [0, id]) this.#grant(each, -bytes)
      this.session.receive(data(id, bytes), this.nowMs)
    }
  }

  #grant(id: number, bytes: number): number {
    return this.#credit.set(id, (this.#credit.get(id) ?? 0) + bytes).get(id)!
  }

  #note(...words: unknown[]): void {
    this.#log.push(words.filter((word) => word !== '' && word !== false).join(' '))
  }

  #begin(stream: Stream, fields: RequestFields): void {
    const { id } = stream
    const body: Buffer[] = []
    this.streams.set(id, stream)
    this.requests.push(fields)
    this.#note('request', id)
    stream.handler = {
      data: (piece) => {
        body.push(piece)
        this.pieces.push(piece)
      },
      ended: (trailers) => this.#note('ended', id, short(body.join('')), ...trailers),
      drained: () => this.#note('drained', id),
      closed: (isWhole) => this.#note(isWhole ? 'closed' : 'cut', id),
    }
    this.onRequest?.(stream)
  }

  get isFull(): boolean {
    return this.roomBytes <= 0
  }

  text(text: string): void {
    this.#read(Buffer.from(text, 'latin1'))
  }

  piece(piece: Buffer): void {
    this.roomBytes -= piece.length
    this.#read(piece)
  }

  #read(bytes: Buffer): void {
    let rest = Buffer.concat([this.#rest, bytes])
    while (rest.length >= 9 && rest.length >= 9 + rest.readUIntBE(0, 3)) {
      const end = 9 + rest.readUIntBE(0, 3)
      this.#frame(rest[3]!, rest[4]!, rest.readUInt32BE(5), rest.subarray(9, end))
      rest = rest.subarray(end)
    }
    this.#rest = rest
  }

  #frame(type: number, flags: number, id: number, payload: Buffer): void {
    assert.ok(payload.length <= 16_384 && id <= MAX, '§4.1: the length and the reserved bit')
    assert.equal(flags | FLAGS[type]!, FLAGS[type], '§4.1, §8.4: the type and its flags')
    assert.equal(type === TYPE.continuation, this.#block.length > 0, '§4.3: blocks are contiguous')
    const end = (flags & END_STREAM) !== 0 && 'END'
    const at = (offset: number) => payload.readUInt32BE(offset)
    if (type === TYPE.data) {
      this.received += payload.toString('latin1')
      this.#note('DATA', id, payload.length, end)
    } else if (type === TYPE.headers || type === TYPE.continuation) {
      this.#block.push(payload)
      const fields = (flags & END_HEADERS) === 0 ? [] : this.#fields()
      this.#note(type === TYPE.headers ? 'HEADERS' : 'CONTINUATION', id, ...fields, end)
    } else if (type === TYPE.reset) this.#note('RST', id, CODES[at(0)])
    else if (type === TYPE.window) {
      this.#grant(id, at(0))
      this.#note('WINDOW', id, at(0))
    } else {
      assert.equal(id, 0, '§6.5, §6.7, §6.8: frames of the connection')
      if (type === TYPE.goaway) this.#note('GOAWAY', at(0), CODES[at(4)])
      else if (type === TYPE.ping) this.#note(flags === 1 ? 'PONG' : 'PING', payload)
      else this.#note(flags === 1 ? 'ACK' : 'SETTINGS', ...this.#settings(payload))
    }
  }

  #fields(): string[] {
    const bytes = Buffer.concat(this.#block.splice(0))
    const fields = this.#decoder.decode(bytes, 0, bytes.length)!
    const size = bytes[0]! >> 5 === 1 ? `table=${bytes[0]! & 31}` : ''
    return [size, ...fields.map(({ name, value }) => `${name}=${short(value)}`)]
  }

  #settings(payload: Buffer): string[] {
    return Array.from({ length: payload.length / 6 }, (_, i) => {
      const [setting, value] = [payload.readUInt16BE(6 * i), payload.readUInt32BE(6 * i + 2)]
      if (setting === WINDOW) this.windowBytes = value
      return `${setting}=${value}`
    })
  }
}

/** The log of the steps. If it is another when each byte is a read of its own, both. */
export function logOf(steps: Step[], make = () => Peer.greeted()): string {
  const [whole, bytewise] = [false, true].map((isBytewise) =>
    Object.assign(make(), { isBytewise }).run(...steps),
  )
  return whole === bytewise ? whole! : `${whole}, but byte by byte: ${bytewise}`
}
