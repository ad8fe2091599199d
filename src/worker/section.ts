/** The sections of a worker's state: entries that are stored, committed and moved separately. */
import { types } from 'node:util'
import { addExtension, Packr } from 'msgpackr'
import { AriesError } from '../base/errors.ts'
import { limitError } from '../base/limits.ts'
import { SQL_SECTIONS } from '../store/sections.ts'
import { cloneOf, hasClone, readClone, setErrorParts, withClone } from './value-clone.ts'

/** Larger sections are reported: moving a piece of them takes longer than a millisecond. */
export const SECTION_BYTES_REPORTED = 256 * 1024
/** Larger sections cause a warning. */
export const SECTION_BYTES_WARNED = 1024 * 1024
/** Larger sections are refused, and the turn that set them fails. */
export const SECTION_BYTES_MAX = 32 * 1024 * 1024

/** Prefix of the names that only Aries uses, for example for saved replies. Authors cannot see them. */
export const RESERVED = '\u0001'

export function isReserved(name: string): boolean {
  return name.startsWith(RESERVED)
}

/** Whether the section has pages of the worker's database. */
export function isOfDatabase(name: string): boolean {
  return name.startsWith(SQL_SECTIONS)
}

/** msgpackr would write these as an empty object or without their content. */
const NOT_PLAIN = new TypeError(
  'boxed values (such as `new Number(1)`), Blobs and shared memory are not data that can be stored',
)

/** Refuses functions, as structured clone does. msgpackr would silently drop them. */
class SectionPackr extends Packr {
  writeFunction(): never {
    throw new TypeError('a function is not data that can be stored')
  }
}

const packr = new SectionPackr({
  structuredClone: true,
  // Structured clone ignores `toJSON`.
  useToJSON: false,
  // Called for each object that is written as properties.
  useRecords: isPlain,
  // A value must not share memory with the section that it was read from.
  copyBuffers: true,
})

// What msgpackr writes for this type cannot be read back.
addExtension({
  Class: Float16Array,
  type: 0x16,
  write: ({ buffer, byteOffset, length }: Float16Array) =>
    new Uint16Array(buffer, byteOffset, length),
  read: ({ buffer, byteOffset, length }: Uint16Array) =>
    new Float16Array(buffer, byteOffset, length),
})

/** Built-in error classes by name. */
export const ERRORS: Readonly<Record<string, ErrorConstructor>> = {
  // Without a prototype, so that `constructor` is not found.
  __proto__: null as never,
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError,
}

type PackedError = [
  name: string,
  message: string,
  cause?: unknown,
  stack?: string | undefined,
  errors?: unknown,
]

// msgpackr loses the stack and cannot read its own AggregateErrors. Stored data of 0.2.0 lacks the last two fields.
addExtension({
  Class: Error,
  type: 0x65,
  write: (error: Error): PackedError => {
    const { name, message, cause, stack } = error
    const { errors } = error as Partial<AggregateError>
    return errors === undefined
      ? [name, message, cause, stack]
      : [name, message, cause, stack, errors]
  },
  read: ([name, message, cause, stack, errors]: PackedError) => {
    const options = cause === undefined ? {} : { cause }
    const error = new (ERRORS[name] ?? Error)(message, options)
    setErrorParts(error, { name, stack: stack ?? `${name}: ${message}`, errors })
    return error
  },
})

function isPlain(value: object): true {
  if (types.isProxy(value)) throw new TypeError('a Proxy is not data that can be stored')
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) return true
  throw NOT_PLAIN
}

/** Encodes a value. Throws for values that structured clone refuses. */
export function encodeValue(value: unknown): Uint8Array {
  let packed: Uint8Array
  try {
    packed = packr.pack(value)
  } catch (error) {
    if (error !== NOT_PLAIN) throw error
    packed = packr.pack(toPlain(value))
  }
  return isLossless(value) ? packed : withClone(packed, value)
}

/**
 * Whether msgpackr preserves the value as structured clone does. It loses the holes of arrays, the properties of
 * regular expression matches, lone surrogates, keys named "__proto__", and errors that contain themselves.
 */
function isLossless(value: unknown, seen?: Set<object>): boolean {
  if (typeof value === 'string') return value.isWellFormed()
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return true
  if (seen?.has(value) === true) return !(value instanceof Error)
  const visited = seen ?? new Set()
  visited.add(value)
  if (Array.isArray(value)) {
    if ('index' in value) return false
    for (let i = 0; i < value.length; i++) {
      const item: unknown = value[i]
      if (item === undefined ? !(i in value) : !isLossless(item, visited)) return false
    }
    return true
  }
  if (value instanceof Map) {
    for (const [key, item] of value)
      if (!isLossless(key, visited) || !isLossless(item, visited)) return false
  } else if (value instanceof Set) {
    for (const item of value) if (!isLossless(item, visited)) return false
  } else if (value instanceof Error) {
    const { name, message, cause, stack, errors } = value as Partial<AggregateError>
    return [name, message, cause, stack, errors].every((item) => isLossless(item, visited))
  } else {
    for (const key in value) {
      if (!isLossless((value as Record<string, unknown>)[key], visited)) return false
      if (key === '__proto__' || !key.isWellFormed()) return false
    }
  }
  return true
}

/** Clones the value, which turns instances of classes into plain objects. */
function toPlain(value: unknown): unknown {
  try {
    return cloneOf(value)
  } catch (error) {
    const { message } = error as Error
    const hint = message.includes('Promise') ? ' Is an `await` missing?' : ''
    throw new TypeError(`${message}${hint}`, { cause: error })
  }
}

export function decodeValue(bytes: Uint8Array): unknown {
  if (!hasClone(bytes)) return packr.unpack(bytes)
  try {
    return readClone(bytes)
  } catch {
    // Written by a newer version of Node.
    return packr.unpack(bytes)
  }
}

/**
 * Prefix of a section with a rank. msgpackr writes the same bytes before an object that has references to it, and
 * stored data has this form. The numbers of such objects are small; ranks have the highest bit set.
 */
const RANK_MARK = [0xd6, 0x69] as const
const RANK_BYTES = 6
const RANK_BIT = 0x80
const RANK_MAX = 2 ** 31 - 1

/** Entries of a state are sorted by rank, then by name. Most have no prefix, which means rank 0. */
export function rankOf(section: Uint8Array): number {
  if (section[0] !== RANK_MARK[0] || section[1] !== RANK_MARK[1]) return 0
  const [, , first, second, third, fourth] = section as unknown as readonly number[]
  if (first! < RANK_BIT) return 0
  return (first! - RANK_BIT) * 2 ** 24 + second! * 2 ** 16 + third! * 2 ** 8 + fourth!
}

export function decodeSection(section: Uint8Array): unknown {
  return decodeValue(rankOf(section) === 0 ? section : section.subarray(RANK_BYTES))
}

/** Throws `ARIES_E_WORKER_FAILED` if the value cannot be cloned, and `ARIES_E_STATE_TOO_LARGE`. */
export function encodeSection(name: string, value: unknown, rank = 0): Uint8Array {
  let packed: Uint8Array
  try {
    packed = encodeValue(value)
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new AriesError('ARIES_E_WORKER_FAILED', `state "${name}" cannot be stored: ${why}`)
  }
  if (packed.length > SECTION_BYTES_MAX) {
    throw limitError(
      'fixed.stateEntryBytes',
      'ARIES_E_STATE_TOO_LARGE',
      `state "${name}" has ${packed.length} bytes; the limit for one entry is ${SECTION_BYTES_MAX}`,
    )
  }
  return withRank(packed, rank)
}

/** Copies an encoded value, with its rank. */
export function withRank(packed: Uint8Array, rank: number): Uint8Array {
  // An exact copy: the packer returns a slice, which would keep its whole buffer alive.
  if (rank === 0) return new Uint8Array(packed)
  const section = new Uint8Array(RANK_BYTES + packed.length)
  section.set(RANK_MARK)
  new DataView(section.buffer).setUint32(RANK_MARK.length, RANK_BIT * 2 ** 24 + rank)
  section.set(packed, RANK_BYTES)
  return section
}

/** Position of an author's entry in the order of `rankOf`. */
export interface EntryPosition {
  readonly rank: number
  readonly name: string
}

/** The position of a new entry behind `last`. Entries that are added in the order of their names need no rank. */
export function positionAfter(last: EntryPosition | undefined, name: string): EntryPosition {
  if (!last) return { rank: 0, name }
  return { rank: name >= last.name ? last.rank : Math.min(last.rank + 1, RANK_MAX), name }
}

function compare(a: EntryPosition, b: EntryPosition): number {
  return a.rank - b.rank || (a.name < b.name ? -1 : 1)
}

/** The encoded sections of a state, with their total size. */
export class SectionMap extends Map<string, Uint8Array> {
  /** Encoded size, including names. */
  bytes = 0
  /** The part of the worker's database in it. */
  databaseBytes = 0
  /** Number of sections that Aries uses itself. */
  reservedCount = 0
  /** The highest position of an author's entry, or a later one. */
  last: EntryPosition | undefined
  #isSorted = true

  addAll(sections: Iterable<readonly [string, Uint8Array]>): this {
    for (const [name, value] of sections) this.set(name, value)
    return this
  }

  /** Size of a value. Undefined: there is no such section. */
  bytesOf(name: string): number | undefined {
    return super.get(name)?.length
  }

  /** Sorts the author's entries if they were added in another order, as from a store. */
  sort(): void {
    if (this.#isSorted) return
    const positions: EntryPosition[] = []
    for (const name of this.keys()) {
      if (!isReserved(name)) positions.push({ rank: rankOf(super.get(name)!), name })
    }
    for (const { name } of positions.sort(compare)) {
      const value = super.get(name)!
      super.delete(name)
      super.set(name, value)
    }
    this.#isSorted = true
  }

  override set(name: string, value: Uint8Array): this {
    const before = super.get(name)
    const rank = rankOf(value)
    if ((!before || rankOf(before) !== rank) && !isReserved(name)) {
      // A changed rank means that the entry was removed and added again.
      if (before) this.delete(name)
      this.#updateLast({ rank, name })
    }
    this.#count(name, value.length)
    return super.set(name, value)
  }

  /** Adds a section of size `bytes` whose value is represented by a placeholder. */
  protected setPlaceholder(name: string, placeholder: Uint8Array, bytes: number): void {
    this.#count(name, bytes)
    super.set(name, placeholder)
  }

  override delete(name: string): boolean {
    this.#count(name, undefined)
    const isDeleted = super.delete(name)
    if (this.size === this.reservedCount) {
      this.last = undefined
      this.#isSorted = true
    }
    return isDeleted
  }

  #updateLast(position: EntryPosition): void {
    if (this.last && compare(position, this.last) < 0) this.#isSorted = false
    else this.last = position
  }

  /** Updates the totals. `bytes`: the new size of the value; undefined if the section is removed. */
  #count(name: string, bytes: number | undefined): void {
    const before = this.bytesOf(name)
    const isNew = before === undefined
    const growth = (bytes ?? -name.length) - (before ?? -name.length)
    this.bytes += growth
    if (!isReserved(name)) return
    if (isOfDatabase(name)) this.databaseBytes += growth
    if (isNew !== (bytes === undefined)) this.reservedCount += isNew ? 1 : -1
  }
}
