/** Serializes arguments and results. Functions, streams and the like become placeholders, and then stubs. */
import { types } from 'node:util'
import { ERRORS } from '../../worker/section.ts'
import { isOpenTo, type ReachableObject, RpcTarget } from './members.ts'
import { dispose, disposeSafely, type Remote, ServiceStub, Stub, stubOf } from './stub.ts'
import { targetOf } from './stub-target.ts'

/** Creates references to local objects for the other side, and stubs for its references. */
export interface StubTable {
  /** Returns a reference to the object. `release` is called when the other side does not need it any more. */
  exportObject(root: ReachableObject, release: () => void): unknown
  importObject(ref: unknown): Remote
  /** Opens a stream directly, without calls for its chunks. */
  readonly read?: (ref: unknown) => Promise<ReadableStream>
}

export interface PackedValue {
  readonly value: unknown
  /** Placeholders in `value`, in the order of `parts`. */
  readonly standIns?: readonly object[]
  readonly parts?: readonly Part[]
}

type Part = readonly [kind: string, data: unknown]

/** A kind of values that are not plain data. */
export interface Kind<T extends object, D> {
  readonly has: (value: object) => boolean
  /** `isOwned`: the sender passes ownership, as for results. */
  readonly pack: (value: T, table: StubTable, isOwned: boolean) => D | Promise<D>
  readonly unpack: (data: D, table: StubTable) => unknown
}

const kinds = new Map<string, Kind<object, unknown>>()

export function registerKind<T extends object, D>(name: string, kind: Kind<T, D>): void {
  kinds.set(name, kind as unknown as Kind<object, unknown>)
}

registerKind<object, unknown>('stub', {
  has: (value) => {
    const isLive = typeof value === 'function' || value instanceof RpcTarget || types.isProxy(value)
    return isLive && !(value instanceof ServiceStub)
  },
  pack: (value, table, isOwned) => {
    const isStub = value instanceof Stub
    const isOpen = isStub || !targetOf(value) ? isOpenTo(value) : undefined
    if (isOpen === undefined) throw noData(value)
    // Duplicated, because the sender may dispose its own stub.
    const dup: unknown = !isOwned || isStub ? Reflect.get(value, 'dup') : undefined
    const object = typeof dup === 'function' ? (Reflect.apply(dup, value, []) as object) : value
    if (isStub && isOwned) dispose(value)
    return table.exportObject({ object, isOpen }, () => disposeSafely(object))
  },
  unpack: (ref, table) => stubOf(table.importObject(ref)),
})

interface ErrorParts {
  readonly name: string
  readonly message: string
  readonly stack: string | undefined
  readonly isDom: boolean
  readonly own: readonly (readonly [name: string, value: PackedValue])[]
}

/** Errors that are being packed, to detect cycles of causes. */
const errorsInProgress = new Set<Error>()

/** Errors, including their own properties, which structured clone drops. */
registerKind<Error, ErrorParts>('error', {
  has: (value) => value instanceof Error,
  pack: (error, table) => {
    const isDom = error instanceof DOMException
    const names = isDom ? [] : Object.keys(error)
    if (Object.hasOwn(error, 'cause')) names.push('cause')
    if (errorsInProgress.has(error)) throw noData(error)
    errorsInProgress.add(error)
    const own = names.flatMap((name) => {
      try {
        return [[name, pack(Reflect.get(error, name), table)] as const]
      } catch {
        return []
      }
    })
    errorsInProgress.delete(error)
    const { name, message, stack } = error
    return { name, message, stack, isDom, own }
  },
  unpack: ({ name, message, stack, isDom, own }, table) => {
    if (isDom) return new DOMException(message, name)
    const error = new (ERRORS[name] ?? Error)(message)
    const hidden = { name, stack }
    for (const [property, value] of Object.entries(hidden)) {
      if (Reflect.get(error, property) === value) continue
      Object.defineProperty(error, property, { value, writable: true, configurable: true })
    }
    for (const [property, value] of own) Reflect.set(error, property, unpack(value, table))
    return error
  },
})

/** Packs a value. Throws a `DataCloneError` for values that can neither be copied nor referenced. */
export function pack(value: unknown, table: StubTable, isOwned = false): PackedValue {
  const found = new Map<object, string>()
  search(value, found, new Set())
  if (found.size === 0) return { value }
  const standIns = new Map(Array.from(found.keys(), (one) => [one, {}]))
  const parts = Array.from(found, ([one, kind]): Part => {
    return [kind, kinds.get(kind)!.pack(one, table, isOwned)]
  })
  return { value: replaced(value, standIns, new Map()), standIns: [...standIns.values()], parts }
}

/** Awaits asynchronous parts, such as the contents of blobs. */
export async function awaitParts<T extends PackedValue>(packed: T): Promise<T> {
  const { parts } = packed
  if (!parts) return packed
  const read = parts.map(async ([kind, data]): Promise<Part> => [kind, await data])
  return { ...packed, parts: await Promise.all(read) }
}

/** Unpacks a value and adds its stubs to `stubs`. */
export function unpack(
  { value, standIns, parts }: PackedValue,
  table: StubTable,
  stubs: object[] = [],
): unknown {
  if (!standIns || !parts) return value
  const things = parts.map(([kind, data]) => kinds.get(kind)!.unpack(data, table))
  stubs.push(...things.filter((thing) => thing instanceof Stub))
  return replaced(value, new Map(standIns.map((one, i) => [one, things[i]])), new Map())
}

/** Finds the parts of the value that are not plain data, with their kinds. */
function search(value: unknown, found: Map<object, string>, seen: Set<object>): void {
  if (typeof value === 'symbol') throw noData(value)
  if ((typeof value !== 'object' && typeof value !== 'function') || value === null) return
  if (seen.has(value)) return
  seen.add(value)
  const inner = innerOf(value)
  if (inner) {
    for (const one of inner) {
      // A fast path for the most frequent types.
      if (typeof one !== 'string' && typeof one !== 'number') search(one, found, seen)
    }
  } else if (!isData(value)) found.set(value, kindOf(value))
}

function kindOf(value: object): string {
  for (const [name, { has }] of kinds) if (has(value)) return name
  throw noData(value)
}

/** The values in a container. Undefined if it is not a container. */
function innerOf(value: object): Iterable<unknown> | undefined {
  if (typeof value === 'function' || types.isProxy(value)) return undefined
  if (Array.isArray(value) || value instanceof Set) return value
  if (value instanceof Map) return [...value.keys(), ...value.values()]
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null ? Object.values(value) : undefined
}

function isData(value: object): boolean {
  return (
    ArrayBuffer.isView(value) ||
    types.isAnyArrayBuffer(value) ||
    types.isDate(value) ||
    types.isRegExp(value) ||
    types.isBoxedPrimitive(value)
  )
}

/** Copies the containers and replaces the values in `others`. */
function replaced(
  value: unknown,
  replacements: ReadonlyMap<unknown, unknown>,
  copies: Map<object, object>,
): unknown {
  if (replacements.has(value)) return replacements.get(value)
  if (typeof value !== 'object' || value === null) return value
  const copied = copies.get(value)
  if (copied) return copied
  const copyOf = (one: unknown): unknown => replaced(one, replacements, copies)
  const register = <T extends object>(copy: T): T => {
    copies.set(value, copy)
    return copy
  }
  if (Array.isArray(value)) {
    const copy: unknown[] = register([])
    copy.length = value.length
    value.forEach((one, i) => {
      copy[i] = copyOf(one)
    })
    return copy
  }
  if (value instanceof Map) {
    const copy = register(new Map())
    for (const [key, one] of value) copy.set(copyOf(key), copyOf(one))
    return copy
  }
  if (value instanceof Set) {
    const copy = register(new Set())
    for (const one of value) copy.add(copyOf(one))
    return copy
  }
  if (!innerOf(value)) return value
  const copy = register({})
  for (const [name, one] of Object.entries(value)) {
    const described = { value: copyOf(one), enumerable: true, writable: true, configurable: true }
    Object.defineProperty(copy, name, described)
  }
  return copy
}

function noData(value: object | symbol): DOMException {
  const type = typeof value === 'symbol' ? 'Symbol' : value.constructor?.name
  const message = `Could not serialize object of type "${type ?? 'Object'}". This type does not support serialization.`
  return new DOMException(message, 'DataCloneError')
}
