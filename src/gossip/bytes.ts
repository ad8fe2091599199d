import { isAddress } from '../base/address.ts'
import { isClassName } from '../base/identity.ts'

/** Thrown only by `Reader`, and caught only by `decode`. */
class Malformed extends Error {}

/** Returns what `read` reads. Undefined: the bytes are invalid. */
export function decode<T>(bytes: Buffer, read: (reader: Reader) => T): T | undefined {
  try {
    return read(new Reader(bytes))
  } catch (thrown) {
    if (thrown instanceof Malformed) return undefined
    throw thrown
  }
}

const ID_BYTES_MAX = 32
const NAME_BYTES_MAX = 63
const VARINT_BYTES_MAX = 8
const ADDRESS_BYTES_MAX = 45

/** Recently read strings, by a hash of their bytes: the same few occur in every packet. */
const TEXTS = 1_024
const texts: { bytes: Uint8Array; text: string }[] = Array.from({ length: TEXTS }, () => ({
  bytes: new Uint8Array(0),
  text: '',
}))

/**
 * Reads fields from untrusted bytes. Throws on input that is too short, too long or out of range.
 */
export class Reader {
  readonly #bytes: Buffer
  #at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get left(): number {
    return this.#bytes.length - this.#at
  }

  get at(): number {
    return this.#at
  }

  u8(): number {
    if (this.#at >= this.#bytes.length) throw new Malformed()
    return this.#bytes[this.#at++]!
  }

  u16(): number {
    const at = this.#take(2)
    return (this.#bytes[at]! << 8) | this.#bytes[at + 1]!
  }

  u32(): number {
    return this.#bytes.readUInt32BE(this.#take(4))
  }

  u48(): number {
    return this.#bytes.readUIntBE(this.#take(6), 6)
  }

  /** A number in base 128, least significant group first; at most 2^53 − 1. */
  varint(): number {
    return this.varints('value').value
  }

  varints<Name extends string>(...names: readonly Name[]): Record<Name, number> {
    const bytes = this.#bytes
    const values: Partial<Record<Name, number>> = {}
    for (const name of names) {
      const end = this.#at + VARINT_BYTES_MAX
      let value = 0
      let byte = 0x80
      for (let scale = 1; byte >= 0x80; scale *= 128) {
        if (this.#at >= bytes.length || this.#at === end) throw new Malformed()
        byte = bytes[this.#at++]!
        value += (byte & 0x7f) * scale
      }
      if (!Number.isSafeInteger(value)) throw new Malformed()
      values[name] = value
    }
    return values as Record<Name, number>
  }

  /** An id as in the map: a lowercase letter, then lowercase letters, digits or hyphens. */
  id(): string {
    const length = this.u8()
    if (length === 0 || length > ID_BYTES_MAX) throw new Malformed()
    const start = this.#take(length)
    for (let i = start; i < start + length; i++) {
      const code = this.#bytes[i]!
      const letter = code >= 0x61 && code <= 0x7a
      const other = (code >= 0x30 && code <= 0x39) || code === 0x2d
      if (!letter && !(other && i > start)) throw new Malformed()
    }
    return this.#text(start, length, 'latin1')
  }

  /** The name of a worker class; see `isClassName`. */
  name(): string {
    const length = this.atMost(this.u8(), NAME_BYTES_MAX)
    const name = this.#text(this.#take(length), length, 'latin1')
    this.ensure(isClassName(name))
    return name
  }

  /**
   * An IP address as text. A name would make this member look it up. Running members of 0.9.0, which
   * get it too, expect no capitals and no zone.
   */
  address(): string {
    const length = this.atMost(this.u8(), ADDRESS_BYTES_MAX)
    const address = this.#text(this.#take(length), length, 'latin1')
    this.ensure(isAddress(address) && !/[A-Z%]/.test(address))
    return address
  }

  hex(bytes: number): string {
    return this.#text(this.#take(bytes), bytes, 'hex')
  }

  utf8(bytes: number): string {
    const start = this.#take(bytes)
    return this.#bytes.toString('utf8', start, start + bytes)
  }

  skip(bytes: number): void {
    this.#take(bytes)
  }

  atMost(value: number, max: number): number {
    this.ensure(value <= max)
    return value
  }

  ensure(holds: boolean): void {
    if (!holds) throw new Malformed()
  }

  #text(start: number, length: number, encoding: 'latin1' | 'hex'): string {
    const bytes = this.#bytes
    let hash = encoding === 'hex' ? 7 : 0
    for (let i = start; i < start + length; i++) hash = Math.imul(hash, 31) + bytes[i]!
    const slot = texts[(hash ^ (hash >>> 10)) & (TEXTS - 1)]!
    const { bytes: kept, text } = slot
    // A hex string has twice the length of its bytes, so the two encodings are never confused.
    let same = kept.length === length && text.length === (encoding === 'hex' ? 2 : 1) * length
    for (let i = 0; same && i < length; i++) same = kept[i] === bytes[start + i]
    if (same) return text
    slot.bytes = Uint8Array.prototype.slice.call(bytes, start, start + length)
    slot.text = bytes.toString(encoding, start, start + length)
    return slot.text
  }

  #take(count: number): number {
    const start = this.#at
    if (start + count > this.#bytes.length) throw new Malformed()
    this.#at = start + count
    return start
  }
}

/** Writes fields into a buffer of fixed size. `fits` undoes what does not fit. */
export class Writer {
  readonly #bytes: Buffer
  #at = 0
  #limit: number

  constructor(bytesMax: number) {
    this.#bytes = Buffer.allocUnsafe(bytesMax)
    this.#limit = bytesMax
  }

  get at(): number {
    return this.#at
  }

  begin(bytesMax: number): void {
    this.#at = 0
    this.#limit = Math.min(bytesMax, this.#bytes.length)
  }

  /** Runs `write`. If its output does not fit, undoes it and returns false. */
  fits<T>(value: T, write: (writer: Writer, value: T) => void): boolean {
    const start = this.#at
    write(this, value)
    if (this.#at <= this.#limit) return true
    this.#at = start
    return false
  }

  u8(value: number): void {
    this.#bytes[this.#at++] = value
  }

  /** Overwrites a byte that was written before. */
  setU8(at: number, value: number): void {
    this.#bytes[at] = value
  }

  u16(value: number): void {
    this.#bytes[this.#at++] = value >>> 8
    this.#bytes[this.#at++] = value
  }

  u32(value: number): void {
    this.#bytes[this.#at++] = value >>> 24
    this.#bytes[this.#at++] = value >>> 16
    this.#bytes[this.#at++] = value >>> 8
    this.#bytes[this.#at++] = value
  }

  u48(value: number): void {
    this.u16(Math.floor(value / 2 ** 32))
    this.u32(value)
  }

  /** Writes the nearest whole numbers that are not negative, in base 128. */
  varints(...values: readonly number[]): void {
    for (const value of values) {
      let rest = value > 0 ? Math.min(Math.round(value), Number.MAX_SAFE_INTEGER) : 0
      // Bitwise operators only work up to 31 bits.
      for (; rest > 0x7fffffff; rest = Math.floor(rest / 128)) {
        this.#bytes[this.#at++] = (rest % 128) | 0x80
      }
      for (; rest >= 128; rest >>>= 7) this.#bytes[this.#at++] = rest | 0x80
      this.#bytes[this.#at++] = rest
    }
  }

  /** An id, a name or an address. */
  text(value: string): void {
    this.u8(value.length)
    for (let i = 0; i < value.length; i++) this.#bytes[this.#at++] = value.charCodeAt(i)
  }

  hex(value: string): void {
    for (let i = 0; i < value.length; i += 2) {
      this.#bytes[this.#at++] = Number.parseInt(value.slice(i, i + 2), 16)
    }
  }

  /** Writes `byte` until there are `bytesMin`. */
  pad(byte: number, bytesMin: number): void {
    if (this.#at >= bytesMin) return
    this.#bytes.fill(byte, this.#at, bytesMin)
    this.#at = bytesMin
  }

  /** Returns a copy of the written bytes. */
  bytes(): Buffer {
    return Buffer.from(this.#bytes.subarray(0, Math.min(this.#at, this.#limit)))
  }
}
