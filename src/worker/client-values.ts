/**
 * Arguments and results of the calls of clients: JSON that keeps more types. What JSON would change is written as an
 * array that begins with U+0001 and the name of its type. Objects with `toJSON`, functions and cycles are treated as
 * JSON does: what a client sends cannot be larger in memory than it was on its way.
 */

const MARK = '\u0001'
/** How the mark is written in JSON. */
const MARK_IN_JSON = '\\u0001'

export function pack(value: unknown): string {
  return JSON.stringify(value, replacer)
}

/** Throws for text that `pack` does not write. */
export function unpack(text: string): unknown {
  const value: unknown = JSON.parse(text)
  return isMarked(text) ? revive(value) : value
}

/** Whether JSON alone would read the text in another way. */
function isMarked(text: string): boolean {
  return text.includes(MARK_IN_JSON)
}

/** `value`: after `toJSON`, which dates and buffers have. */
function replacer(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const raw = this[key]
  if (raw === undefined) return Array.isArray(this) ? [MARK] : undefined
  if (typeof raw === 'bigint') return [MARK, 'BigInt', raw.toString(16)]
  if (typeof raw === 'number') {
    const isJson = Number.isFinite(raw) && !Object.is(raw, -0)
    return isJson ? raw : [MARK, 'Number', Object.is(raw, -0) ? '-0' : String(raw)]
  }
  if (typeof raw !== 'object' || raw === null) return value
  if (raw instanceof Date) return [MARK, 'Date', raw.getTime()]
  if (raw instanceof Map) return [MARK, 'Map', ...[...raw].flat()]
  if (raw instanceof Set) return [MARK, 'Set', ...raw]
  if (raw instanceof RegExp) return [MARK, 'RegExp', raw.source, raw.flags]
  // The stack may tell paths of the server.
  if (raw instanceof Error) return [MARK, 'Error', raw.name, raw.message, Object.assign({}, raw)]
  if (raw instanceof ArrayBuffer) return [MARK, 'ArrayBuffer', toBase64(new Uint8Array(raw))]
  if (ArrayBuffer.isView(raw)) return [MARK, (raw as DataView)[Symbol.toStringTag], toBase64(raw)]
  return Array.isArray(value) && value[0] === MARK ? [MARK, 'Array', ...value] : value
}

function revive(value: unknown): unknown {
  if (Array.isArray(value)) return value[0] === MARK ? reviveMarked(value) : value.map(revive)
  if (typeof value !== 'object' || value === null) return value
  const object = value as Record<string, unknown>
  for (const key of Object.keys(object)) object[key] = revive(object[key])
  return object
}

function reviveMarked([, type, ...rest]: readonly unknown[]): unknown {
  const parts = rest.map(revive)
  const [first, second, data] = parts as [text: string, more: string, data: object]
  switch (type) {
    case undefined:
      return undefined
    case 'Array':
      return parts
    case 'Number':
      return Number(first)
    case 'BigInt':
      return first.startsWith('-') ? -BigInt(`0x${first.slice(1)}`) : BigInt(`0x${first}`)
    case 'Date':
      return new Date(first)
    case 'Map':
      return new Map(parts.flatMap((key, i) => (i % 2 === 0 ? [[key, parts[i + 1]]] : [])))
    case 'Set':
      return new Set(parts)
    case 'RegExp':
      return new RegExp(first, second)
    case 'Error':
      return Object.assign(new Error(second), { name: first }, data)
    default:
      return bytesFrom(String(type), first)
  }
}

// Node's own way is many times faster. Not all browsers have `Uint8Array.fromBase64` yet.
const { Buffer } = globalThis as { Buffer?: BufferConstructor }

function toBase64({ buffer, byteOffset, byteLength }: ArrayBufferView): string {
  if (Buffer) return Buffer.from(buffer, byteOffset, byteLength).toString('base64')
  let text = ''
  for (const byte of new Uint8Array(buffer, byteOffset, byteLength)) {
    text += String.fromCharCode(byte)
  }
  return btoa(text)
}

function bytesFrom(type: string, text: string): unknown {
  if (
    !/^(ArrayBuffer|DataView|(Big)?(Ui|I)nt\d+Array|Uint8ClampedArray|Float\d+Array)$/.test(type)
  ) {
    throw new TypeError(
      `a value from the other side of the connection has the unknown type ${type}; check that the client and the server use the same version of Aries`,
    )
  }
  const bytes = Buffer
    ? new Uint8Array(Buffer.from(text, 'base64'))
    : Uint8Array.from(atob(text), (one) => one.charCodeAt(0))
  if (type === 'ArrayBuffer') return bytes.buffer
  const View = globalThis[type as 'DataView']
  return new View(bytes.buffer)
}
