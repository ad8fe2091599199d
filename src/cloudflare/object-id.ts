/**
 * The key of an object's worker is its name, so that operators can read it. Ids contain short names, for
 * `idFromString`. Longer names are hashed, and then the id is the key.
 */
import { createHash, randomBytes } from 'node:crypto'
import { isWorkerKey } from '../base/identity.ts'

/** Layout of the 32 bytes: kind (1 byte), hash of the class name (3 bytes), name or hash (28 bytes). */
const START = 4
const REST_BYTES = 28
const HEX = /^[0-9a-f]{64}$/

/** Kinds. Smaller numbers are the length of a name in UTF-8. */
const COMPACT = 0x80
const UNIQUE = 0xfe
const HASHED = 0xff

/** The alphabet of the compact encoding, into which names of up to 41 characters fit, such as a word with a UUID. */
const CHARACTERS = '0123456789abcdefghijklmnopqrstuvwxyz-_:./@'
const COMPACT_NAME = /^[-0-9a-z_:./@]{1,41}$/

export class DurableObjectId {
  readonly name?: string
  /** A function until it is first needed. */
  #hex: string | (() => string)
  readonly #key: string

  constructor(hex: string | (() => string), name: string | undefined, key: string) {
    this.#hex = hex
    this.#key = key
    if (name !== undefined) this.name = name
  }

  /** The key of the object's worker. */
  static keyOf(id: DurableObjectId): string {
    return id.#key
  }

  toString(): string {
    if (typeof this.#hex === 'function') this.#hex = this.#hex()
    return this.#hex
  }

  equals(other: DurableObjectId): boolean {
    if (other instanceof DurableObjectId) return other.toString() === this.toString()
    throw new TypeError('equals() needs another Durable Object ID as its argument')
  }
}

export function idFromName(className: string, name: string): DurableObjectId {
  const text = Buffer.from(name)
  const isShort = text.length <= REST_BYTES && isWorkerKey(name)
  if (isShort || COMPACT_NAME.test(name)) {
    const hex = (): string =>
      isShort ? hexOf(text.length, className, text) : hexOf(COMPACT, className, compact(name))
    return new DurableObjectId(hex, name, name)
  }
  // UTF-16, because UTF-8 would encode all lone surrogates alike.
  const hash = createHash('sha256').update(name, 'utf16le').digest()
  const hex = hexOf(HASHED, className, hash)
  return new DurableObjectId(hex, name, hex)
}

export function uniqueId(className: string): DurableObjectId {
  const hex = hexOf(UNIQUE, className, randomBytes(REST_BYTES))
  return new DurableObjectId(hex, undefined, hex)
}

export function idFromString(className: string, text: string): DurableObjectId {
  const hex = String(text).toLowerCase()
  if (!HEX.test(hex)) throw new TypeError('Invalid Durable Object ID: must be 64 hex digits')
  const bytes = Buffer.from(hex, 'hex')
  const [kind = 0] = bytes
  const rest = bytes.subarray(START)
  const isNamed = kind <= REST_BYTES || kind === COMPACT
  const name = kind === COMPACT ? expand(rest) : rest.toString('utf8', 0, kind)
  const id = isNamed ? idFromName(className, name) : new DurableObjectId(hex, undefined, hex)
  const isOurs = isNamed
    ? id.toString() === hex
    : kind >= UNIQUE && hexOf(kind, className, rest) === hex
  if (isOurs) return id
  throw new TypeError('Durable Object ID is not valid for this namespace.')
}

/** The id of the object whose worker has this key. `name`: set if the key is a hash of it. */
export function idOf(className: string, key: string, name?: string): DurableObjectId {
  return HEX.test(key) ? new DurableObjectId(key, name, key) : idFromName(className, key)
}

/** Class name → its hash in ids. */
const marks = new Map<string, Buffer>()

function markOf(className: string): Buffer {
  let mark = marks.get(className)
  if (!mark) {
    mark = createHash('sha256')
      .update(className)
      .digest()
      .subarray(0, START - 1)
    marks.set(className, mark)
  }
  return mark
}

export function isHashed(key: string): boolean {
  return HEX.test(key) && key.startsWith(HASHED.toString(16))
}

function hexOf(kind: number, className: string, rest: Uint8Array): string {
  const bytes = Buffer.alloc(START + REST_BYTES)
  bytes.set(markOf(className), 1)
  bytes[0] = kind
  bytes.set(rest.subarray(0, REST_BYTES), START)
  return bytes.toString('hex')
}

/** Encodes the name as a number whose digits are its characters. A leading 1 preserves leading zeros. */
function compact(name: string): Buffer {
  let number = 1n
  for (const character of name) {
    number = number * BigInt(CHARACTERS.length) + BigInt(CHARACTERS.indexOf(character))
  }
  return Buffer.from(number.toString(16).padStart(2 * REST_BYTES, '0'), 'hex')
}

function expand(bytes: Buffer): string {
  let name = ''
  const base = BigInt(CHARACTERS.length)
  for (let rest = BigInt(`0x${bytes.toString('hex')}`); rest > 1n; rest /= base) {
    name = CHARACTERS[Number(rest % base)]! + name
  }
  return name
}
