/** The compression of header fields (RFC 7541). All text is latin1. */
import { CONNECTION_SPECIFIC, Field } from './fields.ts'
import { COMPRESSION_ERROR, ConnectionError } from './frames.ts'
import { decodeHuffman, encodeHuffman } from './huffman.ts'

/** Appendix A. The first entry has the index 1. */
const STATIC: readonly Field[] = `
:authority|:method=GET|:method=POST|:path=/|:path=/index.html|:scheme=http|:scheme=https|:status=200|:status=204
:status=206|:status=304|:status=400|:status=404|:status=500|accept-charset|accept-encoding=gzip, deflate|accept-language
accept-ranges|accept|access-control-allow-origin|age|allow|authorization|cache-control|content-disposition|content-encoding
content-language|content-length|content-location|content-range|content-type|cookie|date|etag|expect|expires|from|host
if-match|if-modified-since|if-none-match|if-range|if-unmodified-since|last-modified|link|location|max-forwards
proxy-authenticate|proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|strict-transport-security
transfer-encoding|user-agent|vary|via|www-authenticate`
  .trim()
  .split(/[|\n]/)
  .map((entry) => entry.split('='))
  .map(([name = '', value = '']) => new Field(name, value))

/** The default size of the client's table, which the server never changes. */
const TABLE_BYTES_MAX = 4_096
/** An integer has at most four bytes after its prefix, which is far more than any length or index needs. */
const SHIFT_MAX = 21

function bad(why: string): ConnectionError {
  return new ConnectionError(COMPRESSION_ERROR, `invalid HPACK header block: ${why}`)
}

/** Decodes the header blocks of one connection, in time that is linear in their length. */
export class HpackDecoder {
  /** The oldest entry is the first. */
  readonly table: Field[] = []
  tableBytes = 0
  readonly #listBytesMax: number
  readonly #fieldsMax: number
  #tableBytesMax = TABLE_BYTES_MAX
  /** Position in the block that is being decoded. */
  #at = 0

  constructor(limits: { readonly listBytesMax: number; readonly fieldsMax: number }) {
    this.#listBytesMax = limits.listBytesMax
    this.#fieldsMax = limits.fieldsMax
  }

  /**
   * Returns undefined if the list is above a limit. The table is then still that of the client. After a
   * `ConnectionError`, it is not.
   */
  decode(block: Buffer, start: number, end: number): Field[] | undefined {
    const fields: Field[] = []
    let count = 0
    let listBytes = 0
    this.#at = start
    while (this.#at < end && block[this.#at]! >> 5 === 1)
      this.#resize(this.#integer(block, end, 31))
    while (this.#at < end) {
      const field = this.#field(block, end)
      listBytes += field.bytes
      if (++count <= this.#fieldsMax) fields.push(field)
    }
    return count > this.#fieldsMax || listBytes > this.#listBytesMax ? undefined : fields
  }

  /** §6. */
  #field(block: Buffer, end: number): Field {
    const first = block[this.#at]!
    if (first >= 128) return this.#entry(this.#integer(block, end, 127))
    if (first >> 5 === 1) throw bad('the size of the table changes after a field')
    const isStored = first >= 64
    const index = this.#integer(block, end, isStored ? 63 : 15)
    const named = index === 0 ? undefined : this.#entry(index)
    const name = named?.name ?? this.#string(block, end)
    const field = new Field(name, this.#string(block, end), named?.nameKind)
    if (isStored) {
      this.table.push(field)
      this.tableBytes += field.bytes
      this.#evict()
    } else field.isNeverIndexed = first >= NEVER_STORED
    return field
  }

  /** §2.3.3. */
  #entry(index: number): Field {
    const { table } = this
    if (index === 0 || index > STATIC.length + table.length) throw bad('an index is in no table')
    return index <= STATIC.length
      ? STATIC[index - 1]!
      : table[STATIC.length + table.length - index]!
  }

  /** §5.1. `mask`: the bits of the prefix. */
  #integer(block: Buffer, end: number, mask: number): number {
    let value = block[this.#at++]! & mask
    if (value < mask) return value
    for (let shift = 0; shift <= SHIFT_MAX && this.#at < end; shift += 7) {
      const byte = block[this.#at++]!
      value += (byte & 127) << shift
      if (byte < 128) return value
    }
    throw bad('an integer is too long or has no end')
  }

  /** §5.2. */
  #string(block: Buffer, end: number): string {
    if (this.#at >= end) throw bad('a string is missing')
    const isCoded = block[this.#at]! >= 128
    const length = this.#integer(block, end, 127)
    const start = this.#at
    this.#at += length
    if (this.#at > end) throw bad('a string is longer than its block')
    return isCoded
      ? decodeHuffman(block, start, this.#at)
      : block.toString('latin1', start, this.#at)
  }

  #resize(bytesMax: number): void {
    if (bytesMax > TABLE_BYTES_MAX) throw bad('the table is larger than allowed')
    this.#tableBytesMax = bytesMax
    this.#evict()
  }

  #evict(): void {
    while (this.tableBytes > this.#tableBytesMax) this.tableBytes -= this.table.shift()!.bytes
  }
}

// The encoder uses only the static table. So it has no state, and the length of a block gives no secret away (§7.1).

const char = String.fromCharCode

/** The first bits of a field that no later hop may store either (§6.2.3). */
const NEVER_STORED = 16
/** Says that the table has no room (§6.3). */
export const EMPTY_TABLE = char(32)

function integer(value: number, mask: number, firstBits = 0): string {
  if (value < mask) return char(firstBits | value)
  let out = char(firstBits | mask)
  for (value -= mask; value >= 128; value >>= 7) out += char(128 | (value & 127))
  return out + char(value)
}

const NAMES: ReadonlyMap<string, string> = new Map(
  STATIC.map(({ name }, at) => [
    name,
    integer(at + 1, 15, name === 'set-cookie' ? NEVER_STORED : 0),
  ]),
)
const STATUSES: ReadonlyMap<number, string> = new Map(
  STATIC.flatMap(({ name, value }, at) =>
    name === ':status' ? [[Number(value), char(129 + at)]] : [],
  ),
)

export function encodeStatus(status: number): string {
  return STATUSES.get(status) ?? encodeField(':status', String(status))
}

/** Names as they are written → their encoding. Most responses have the same few. */
const encodedNames = new Map<string, string>()
const ENCODED_NAMES_MAX = 512
const KEPT_NAME_BYTES_MAX = 64
/** Only longer values are worth the Huffman code: nghttp2 closes the connection at a longer string. */
const PLAIN_BYTES_MAX = 65_536

/** Returns nothing for a header that HTTP/2 does not allow. */
export function encodeField(name: string, value: string): string {
  const start = encodedNames.get(name) ?? encodeName(name)
  if (start === '') return ''
  return (
    start + (value.length > PLAIN_BYTES_MAX ? shortest(value) : integer(value.length, 127) + value)
  )
}

export function encodeNeverIndexed(name: string, value: string): string {
  const field = encodeField(name, value)
  return field && char(field.charCodeAt(0) | NEVER_STORED) + field.slice(1)
}

function shortest(value: string): string {
  const coded = encodeHuffman(value)
  if (coded.length >= value.length) return integer(value.length, 127) + value
  return integer(coded.length, 127, 128) + coded.toString('latin1')
}

function encodeName(name: string): string {
  const lower = name.toLowerCase()
  const literal = CONNECTION_SPECIFIC.has(lower) ? '' : `\0${integer(lower.length, 127)}${lower}`
  const encoded = literal && (NAMES.get(lower) ?? literal)
  if (encodedNames.size >= ENCODED_NAMES_MAX) encodedNames.clear()
  if (name.length <= KEPT_NAME_BYTES_MAX) encodedNames.set(copyOf(name), copyOf(encoded))
  return encoded
}

/** A part of a string keeps the whole in memory, and a joined one is walked at each use. */
function copyOf(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1')
}
