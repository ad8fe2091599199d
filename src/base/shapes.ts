/** Validation of received messages: their type, and the type of each field. */
import { isWorkerName } from './identity.ts'

/** Total lengths of the types with a fixed length. */
const HEAD_BYTES: Readonly<Record<number, number>> = {
  [0xc0]: 1,
  [0xc2]: 1,
  [0xc3]: 1,
  [0xca]: 5,
  [0xcb]: 9,
  [0xcc]: 2,
  [0xcd]: 3,
  [0xce]: 5,
  [0xcf]: 9,
  [0xd0]: 2,
  [0xd1]: 3,
  [0xd2]: 5,
  [0xd3]: 9,
}

/** Types with a length prefix, and the size of the prefix in bytes. */
const LENGTH_BYTES: Readonly<Record<number, number>> = {
  [0xc4]: 1,
  [0xc5]: 2,
  [0xc6]: 4,
  [0xd9]: 1,
  [0xda]: 2,
  [0xdb]: 4,
}

/** The encoding of `undefined` by msgpackr, the only allowed extension. */
const UNDEFINED = [0xd4, 0, 0] as const

/**
 * Whether `bytes` are one MessagePack value with no length larger than the bytes present. Decoders allocate by
 * declared size, so five bytes from an untrusted sender could otherwise cost hundreds of megabytes.
 */
export function isMsgpack(bytes: Uint8Array, depthMax: number): boolean {
  /** The number of values that remain in each open array or map. */
  const open: number[] = []
  let at = 0
  do {
    const head = readHead(bytes, at)
    if (!head || head.next > bytes.length) return false
    at = head.next
    if (head.values > 0) {
      if (head.values > bytes.length - at || open.length >= depthMax) return false
      open.push(head.values)
      continue
    }
    while (open.length > 0 && --open[open.length - 1]! === 0) open.pop()
  } while (open.length > 0)
  return at === bytes.length
}

/** Returns the end of the value at `at`, without nested values, and the number of nested values. */
function readHead(bytes: Uint8Array, at: number): { next: number; values: number } | undefined {
  const code = bytes[at]
  if (code === undefined) return undefined
  if (code < 0x80 || code >= 0xe0) return { next: at + 1, values: 0 }
  if (code < 0x90) return { next: at + 1, values: 2 * (code & 15) }
  if (code < 0xa0) return { next: at + 1, values: code & 15 }
  if (code < 0xc0) return { next: at + 1 + (code & 31), values: 0 }
  const fixed = HEAD_BYTES[code]
  if (fixed !== undefined) return { next: at + fixed, values: 0 }
  if (code >= 0xdc) {
    const lengthBytes = code % 2 === 0 ? 2 : 4
    const length = readLength(bytes, at + 1, lengthBytes)
    const values = code >= 0xde ? 2 * length : length
    return { next: at + 1 + lengthBytes, values }
  }
  if (UNDEFINED.every((byte, i) => bytes[at + i] === byte)) {
    return { next: at + UNDEFINED.length, values: 0 }
  }
  const lengthBytes = LENGTH_BYTES[code]
  if (lengthBytes === undefined) return undefined
  const length = readLength(bytes, at + 1, lengthBytes)
  return { next: at + 1 + lengthBytes + length, values: 0 }
}

/** Missing bytes at the end count as zero; the caller detects that the value is truncated. */
function readLength(bytes: Uint8Array, at: number, lengthBytes: number): number {
  let length = 0
  for (let i = 0; i < lengthBytes; i++) length = length * 256 + (bytes[at + i] ?? 0)
  return length
}

type Check = (value: unknown) => boolean
type Fields = Readonly<Record<string, Check>>
export type Shapes = Readonly<Record<string, Fields>>

/** What the check accepts. */
type Checked<C> = C extends (value: unknown) => value is infer T ? T : unknown
type OptionalIn<F> = { [K in keyof F]: undefined extends Checked<F[K]> ? K : never }[keyof F]
type ValueOf<F> = { readonly [K in Exclude<keyof F, OptionalIn<F>>]: Checked<F[K]> } & {
  readonly [K in OptionalIn<F>]?: Checked<F[K]>
}
/** The messages that `checkShape` accepts. */
export type MessageOf<S> = { [T in keyof S]: { readonly type: T } & ValueOf<S[T]> }[keyof S]

export const text = (value: unknown): value is string => typeof value === 'string'
export const figure = (value: unknown): value is number => Number.isFinite(value)
export const flag = (value: unknown): value is boolean => typeof value === 'boolean'
/** An integer of 0 or more. */
export const count = (value: unknown): value is number =>
  Number.isSafeInteger(value) && (value as number) >= 0
export const bytes = (value: unknown): value is Uint8Array => value instanceof Uint8Array
/** `class/key`, see `formatWorkerId`. */
export const workerName = (value: unknown): value is string => text(value) && isWorkerName(value)

export const either =
  <C extends readonly Check[]>(...checks: C) =>
  (value: unknown): value is Checked<C[number]> =>
    checks.some((check) => check(value))

export const optional =
  <C extends Check>(check: C) =>
  (value: unknown): value is Checked<C> | undefined =>
    value === undefined || value === null || check(value)

export const list =
  <C extends Check>(check: C) =>
  (value: unknown): value is readonly Checked<C>[] =>
    Array.isArray(value) && value.every(check)

export const record =
  <F extends Fields>(fields: F) =>
  (value: unknown): value is ValueOf<F> =>
    typeof value === 'object' && value !== null && hasFields(value, fields)

function hasFields(value: object, fields: Fields): boolean {
  for (const name in fields) {
    // A library of the application may have added to `Object.prototype`.
    if (!Object.hasOwn(fields, name)) continue
    if (!fields[name]!((value as Record<string, unknown>)[name])) return false
  }
  return true
}

export const owner = record({ node: text, host: text, port: count, epoch: count })

/** Throws if `message` matches none of `shapes`. Additional fields are allowed. */
export function checkShape(message: { readonly type: string }, shapes: Shapes): void {
  const { type } = message
  const fields = Object.hasOwn(shapes, type) ? shapes[type] : undefined
  if (fields && hasFields(message, fields)) return
  throw new Error(
    `protocol error between processes of Aries: the type is unknown or a field is invalid, so this is not a message: ${type.slice(0, 40)}`,
  )
}
