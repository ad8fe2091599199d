/** A value for V8's structured clone, with the parts of errors that V8 drops: custom names and inner errors. */
import { types } from 'node:util'
import { DefaultDeserializer, serialize } from 'node:v8'

type ClonedParts = readonly [
  value: unknown,
  errors: readonly (readonly [error: Error, name: string, errors: unknown])[],
]

export function cloneOf(value: unknown): unknown {
  return restoreErrors(structuredClone(withErrors(value)))
}

const CLONE_FOLLOWS = [0xd6, 0x62] as const
const HEAD_BYTES = 6

/**
 * Appends V8's structured clone of the value, which must be one that structured clone accepts. The bytes in between are
 * a msgpackr string table (its type `b`), so a Node that cannot read the clone can still read the packed value.
 */
export function withClone(packed: Uint8Array, value: unknown): Uint8Array {
  const clone = serialize(withErrors(value))
  const head = Buffer.from([...CLONE_FOLLOWS, 0, 0, 0, 0])
  head.writeUInt32BE(4 + packed.length, 2)
  // An empty string, and the header of a string with a 32-bit length.
  const separator = Buffer.from([0xa0, 0xdb, 0, 0, 0, 0])
  separator.writeUInt32BE(clone.length, 2)
  return Buffer.concat([head, packed, separator, clone])
}

export function hasClone(bytes: Uint8Array): boolean {
  return bytes[0] === CLONE_FOLLOWS[0] && bytes[1] === CLONE_FOLLOWS[1]
}

/** Throws if it was written by a newer version of Node. */
export function readClone(bytes: Uint8Array): unknown {
  const { buffer, byteOffset, length } = bytes
  const packedBytes = new DataView(buffer, byteOffset, length).getUint32(2) - 4
  const reader = new CloneReader(bytes.subarray(2 * HEAD_BYTES + packedBytes))
  reader.readHeader()
  return restoreErrors(reader.readValue() as ClonedParts)
}

function withErrors(value: unknown): ClonedParts {
  const errors = errorsIn(value)
  return [value, errors.map((one) => [one, one.name, (one as Partial<AggregateError>).errors])]
}

function restoreErrors([value, all]: ClonedParts): unknown {
  for (const [error, name, errors] of all) setErrorParts(error, { name, errors })
  return value
}

// Documented, but missing in Node's type definitions.
const { _readHostObject: readView } = DefaultDeserializer.prototype as unknown as {
  _readHostObject(this: DefaultDeserializer): Uint8Array | DataView<ArrayBuffer>
}

class CloneReader extends DefaultDeserializer {
  /** Copies the bytes, which would otherwise share memory with the input. */
  _readHostObject(): ArrayBufferView {
    const view = readView.call(this)
    if (!(view instanceof DataView)) return Uint8Array.prototype.slice.call(view)
    const { buffer, byteOffset, byteLength } = view
    return new DataView(buffer.slice(byteOffset, byteOffset + byteLength))
  }
}

interface ErrorParts {
  readonly name: string
  readonly stack?: string
  readonly errors: unknown
}

/** Sets the properties of an error that its constructor does not accept. */
export function setErrorParts(error: Error, { errors, ...own }: ErrorParts): void {
  const isAggregate = Array.isArray(errors)
  if (isAggregate) Object.setPrototypeOf(error, AggregateError.prototype)
  for (const [property, value] of Object.entries(isAggregate ? { ...own, errors } : own)) {
    if (error[property as 'name'] === value) continue
    Object.defineProperty(error, property, { value, writable: true, configurable: true })
  }
}

/** All errors within the value, also those within other errors. */
export function errorsIn(value: unknown): Error[] {
  const errors: Error[] = []
  const seen = new Set<object>()
  const visit = (one: unknown): void => {
    if (typeof one !== 'object' || one === null || ArrayBuffer.isView(one) || seen.has(one)) return
    seen.add(one)
    if (types.isNativeError(one)) {
      errors.push(one)
      visit(one.cause)
      visit((one as Partial<AggregateError>).errors)
    } else if (one instanceof Map) {
      for (const [key, inner] of one) {
        visit(key)
        visit(inner)
      }
    } else if (one instanceof Set) one.forEach(visit)
    else Object.values(one).forEach(visit)
  }
  visit(value)
  return errors
}
