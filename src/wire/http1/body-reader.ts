import { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import { Fields } from './fields.ts'
import {
  CHUNK_EXTENSION_BYTES_MAX,
  CR,
  FIELD_VALUE,
  FIELDS_MAX,
  HTAB,
  LF,
  OTHER,
  RESPONSE_TRAILER_BYTES_MAX,
  SP,
  TRAILER_BYTES_MAX,
} from './grammar.ts'

const SIZE_FIRST = 0
const SIZE = 1
const EXTENSION = 2
const SIZE_LF = 3
const DATA = 4
const DATA_CR = 5
const DATA_LF = 6
const TRAILER_LINE = 7
const TRAILER = 8
const TRAILER_LF = 9
const END_LF = 10
const END = 11
/** Spaces after a size. */
const SIZE_SPACE = 12

const AFTER_CR: ReadonlySet<number> = new Set([SIZE_LF, DATA_LF, TRAILER_LF, END_LF])

/** Leading zeros count, so that the length of a size is bounded. 13 digits stay below 2^53. */
const SIZE_DIGITS_MAX = 13

/**
 * Fields that affect framing, routing or access are not accepted in a trailer (RFC 9110 §6.5.1).
 */
const FORBIDDEN_TRAILERS = new Set([
  'authorization',
  'cache-control',
  'content-encoding',
  'content-range',
  'content-type',
  'cookie',
  'set-cookie',
  'trailer',
])

function bad(why: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

function hexDigit(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30
  const lower = byte | 0x20
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1
}

/**
 * Decodes a chunked body (RFC 9112 §7.1), strictly: sizes are bare hex digits, and every line ends
 * with CR LF.
 */
export class ChunkDecoder {
  readonly #isLenient: boolean
  #acceptsLf: boolean
  #state = SIZE_FIRST
  #size = 0
  #digits = 0
  #extensionBytes = 0
  #trailer = ''
  #trailerBytes = 0

  /** Trailer lines that may be forwarded, each with its CR LF. Set when the body ends. */
  trailers = ''

  /**
   * `isLenient`: for servers that do not follow the RFC exactly. Also accepts lines that end with a
   * bare LF, spaces after a size and any number of leading zeros, drops invalid trailers, and
   * accepts an end without the last line. Trailers have the limits of responses.
   */
  constructor(isLenient = false) {
    this.#isLenient = isLenient
    this.#acceptsLf = isLenient
  }

  get ended(): boolean {
    return this.#state === END
  }

  /** The connection has closed. Returns whether the body is complete. */
  close(): boolean {
    const hasLastChunk = this.#state === TRAILER_LINE || this.#state === END_LF
    // If trailers have begun, some may be missing.
    if (this.#isLenient && hasLastChunk && this.#trailer === '') this.#state = END
    return this.ended
  }

  /** `acceptsLf`: lines of the next body may end with a bare LF. */
  reset(acceptsLf = false): void {
    this.#acceptsLf = acceptsLf || this.#isLenient
    this.#state = SIZE_FIRST
    this.#size = 0
    this.#digits = 0
    this.#extensionBytes = 0
    this.#trailer = ''
    this.#trailerBytes = 0
    this.trailers = ''
  }

  /**
   * Passes the data in `buffer` from `at` to `data`. Returns the offset after the last byte that it
   * consumed: less than the length only if the body ended. Throws `ARIES_E_BAD_REQUEST`.
   */
  decode(buffer: Buffer, at: number, data: (piece: Buffer) => void): number {
    while (at < buffer.length && this.#state !== END) {
      if (this.#state === DATA) {
        const end = Math.min(buffer.length, at + this.#size)
        this.#size -= end - at
        if (this.#size === 0) this.#state = DATA_CR
        data(buffer.subarray(at, end))
        at = end
      } else {
        this.#step(buffer[at]!)
        at++
      }
    }
    return at
  }

  #step(byte: number): void {
    if (byte === LF && !AFTER_CR.has(this.#state)) {
      if (!this.#acceptsLf) throw bad('a line of a chunk ends with a bare LF (front.mixedLineEnds)')
      this.#step(CR)
    }
    switch (this.#state) {
      case SIZE_FIRST:
      case SIZE:
        this.#sizeByte(byte)
        return
      case SIZE_SPACE:
        // The spaces are part of an extension (RFC 9112 §7.1.1).
        if (byte === 0x3b) this.#state = EXTENSION
        else if (byte === CR && this.#isLenient) this.#state = SIZE_LF
        else if (byte !== SP && byte !== HTAB) throw bad('bad chunk size')
        this.#countExtension()
        return
      case EXTENSION:
        if (byte === CR) this.#state = SIZE_LF
        else if (FIELD_VALUE[byte] !== 1) throw bad('bad byte in a chunk extension')
        else this.#countExtension()
        return
      case SIZE_LF:
        if (byte !== LF) throw bad('a chunk size does not end with CR LF')
        this.#state = this.#size === 0 ? TRAILER_LINE : DATA
        return
      case DATA_CR:
        if (byte !== CR) throw bad('chunk data does not end with CR LF')
        this.#state = DATA_LF
        return
      case DATA_LF:
        if (byte !== LF) throw bad('chunk data does not end with CR LF')
        this.#state = SIZE_FIRST
        return
      default:
        this.#trailerByte(byte)
        return
    }
  }

  #countExtension(): void {
    if (++this.#extensionBytes > CHUNK_EXTENSION_BYTES_MAX)
      throw limitError(
        'fixed.chunkExtensionBytes',
        'ARIES_E_BAD_REQUEST',
        'the body has too many chunk extensions',
      )
  }

  #sizeByte(byte: number): void {
    const digit = hexDigit(byte)
    if (digit >= 0) {
      if (this.#state === SIZE_FIRST) {
        this.#state = SIZE
        this.#size = 0
        this.#digits = 0
      }
      if (this.#isLenient && digit === 0 && this.#size === 0) this.#countExtension()
      else if (++this.#digits > SIZE_DIGITS_MAX) throw bad('a chunk size has too many digits')
      this.#size = this.#size * 16 + digit
    } else if (this.#state === SIZE && byte === CR) this.#state = SIZE_LF
    else if (this.#state === SIZE && byte === 0x3b) this.#state = EXTENSION
    else if (this.#state === SIZE && (byte === SP || byte === HTAB)) this.#state = SIZE_SPACE
    else throw bad('bad chunk size')
  }

  #trailerByte(byte: number): void {
    switch (this.#state) {
      case TRAILER_LINE:
        if (byte === CR) this.#state = END_LF
        else this.#addTrailerByte(byte)
        return
      case TRAILER:
        if (byte === CR) this.#state = TRAILER_LF
        else this.#addTrailerByte(byte)
        return
      case TRAILER_LF:
        if (byte !== LF) throw bad('a trailer line does not end with CR LF')
        this.#trailer += '\r\n'
        this.#state = TRAILER_LINE
        return
      default:
        if (byte !== LF) throw bad('a trailer section does not end with CR LF')
        this.#state = END
        if (this.#trailer !== '') this.trailers = this.#forwardable(`${this.#trailer}\r\n`)
    }
  }

  #forwardable(trailer: string): string {
    try {
      return forwardableTrailers(trailer, this.#isLenient)
    } catch (thrown) {
      if (this.#isLenient) return ''
      throw thrown
    }
  }

  #addTrailerByte(byte: number): void {
    if (FIELD_VALUE[byte] !== 1) throw bad('bad byte in a trailer')
    const bytesMax = this.#isLenient ? RESPONSE_TRAILER_BYTES_MAX : TRAILER_BYTES_MAX
    if (++this.#trailerBytes > bytesMax)
      throw limitError(
        'fixed.trailerBytes',
        'ARIES_E_BAD_REQUEST',
        'the trailer section is too large',
      )
    this.#trailer += String.fromCharCode(byte)
    this.#state = TRAILER
  }
}

/**
 * The trailer lines that may be forwarded. `text` ends with an empty line. As in heads, only
 * requests have a limit for the number of lines.
 */
export function forwardableTrailers(text: string, isResponse: boolean): string {
  const fields = new Fields(text, 0, isResponse ? Number.POSITIVE_INFINITY : FIELDS_MAX)
  let out = ''
  for (let i = 0; i < fields.count; i++) {
    if (fields.kind(i) !== OTHER || FORBIDDEN_TRAILERS.has(fields.name(i).toLowerCase())) continue
    out += `${fields.name(i)}: ${fields.value(i)}\r\n`
  }
  return out
}

/** Smaller pieces are merged. */
const SMALL_BYTES = 1_024
const MERGE_COUNT = 64

/**
 * Collects a body and merges small pieces: a Buffer of one byte takes a hundred bytes, and may keep
 * the whole buffer of its read in memory.
 */
export class ChunkList {
  readonly #list: Buffer[] = []
  /** Number of small pieces at the end of the list. */
  #small = 0

  add(piece: Buffer): void {
    this.#list.push(piece)
    this.#small = piece.length < SMALL_BYTES ? this.#small + 1 : 0
    if (this.#small < MERGE_COUNT) return
    this.#small = 0
    this.#list.push(Buffer.concat(this.#list.splice(-MERGE_COUNT)))
  }

  get list(): readonly Buffer[] {
    return this.#list
  }

  whole(): Buffer {
    return this.#list.length === 1 ? this.#list[0]! : Buffer.concat(this.#list)
  }
}

const LENGTH = 0
const CHUNKED = 1
const UNTIL_CLOSE = 2

export class BodyReader {
  readonly #isLenient: boolean
  #mode = LENGTH
  #left = 0
  #decoder: ChunkDecoder | undefined
  ended = true
  /** See `ChunkDecoder`. */
  trailers = ''

  /** `isLenient`: see `ChunkDecoder`. */
  constructor(isLenient = false) {
    this.#isLenient = isLenient
  }

  /** `bytes`: not positive when there is no body. */
  length(bytes: number): void {
    this.#mode = LENGTH
    this.#left = bytes
    this.ended = bytes <= 0
    this.trailers = ''
  }

  /** `acceptsLf`: see `ChunkDecoder.reset`. */
  chunked(acceptsLf = false): void {
    this.#mode = CHUNKED
    this.#decoder ??= new ChunkDecoder(this.#isLenient)
    this.#decoder.reset(acceptsLf)
    this.ended = false
    this.trailers = ''
  }

  untilClose(): void {
    this.#mode = UNTIL_CLOSE
    this.ended = false
    this.trailers = ''
  }

  close(): boolean {
    if (this.#mode === UNTIL_CLOSE) this.ended = true
    else if (this.#mode === CHUNKED) this.ended = this.#decoder!.close()
    return this.ended
  }

  /** Passes the data in `buffer` from `at` to `data`, and returns the offset after it. */
  read(buffer: Buffer, at: number, data: (piece: Buffer) => void): number {
    if (this.ended) return at
    if (this.#mode === CHUNKED) {
      const next = this.#decoder!.decode(buffer, at, data)
      this.ended = this.#decoder!.ended
      this.trailers = this.#decoder!.trailers
      return next
    }
    const end = this.#mode === LENGTH ? Math.min(buffer.length, at + this.#left) : buffer.length
    this.#left -= end - at
    if (this.#mode === LENGTH && this.#left === 0) this.ended = true
    if (end > at) data(at === 0 && end === buffer.length ? buffer : buffer.subarray(at, end))
    return end
  }
}
