/**
 * The header lines of a head, as offsets into its text: a value is only copied when it is
 * requested, and lines that are forwarded unchanged are copied in runs.
 */
import { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import {
  ADDED,
  ARIES,
  BLANK,
  COLON,
  CONNECTION,
  CR,
  FIELD_VALUE,
  FIELDS_MAX,
  FORWARDED,
  HOP_BY_HOP,
  isToken,
  LF,
  NAMES,
  OTHER,
  REMOVED,
  TOKEN,
} from './grammar.ts'

/** Numbers per line: kind, start and end of the name, start and end of the value. */
const STRIDE = 5

export class Fields {
  /** The parsed text and its number of lines: they can be read without building `text`. */
  readonly #parsed: string
  readonly #parsedCount: number
  #text: string
  /** Lines that are not in `#text` yet. */
  #added = ''
  readonly #offsets: number[] = []
  /** Offset after the last header line, where the empty line starts. */
  end: number
  count = 0

  /**
   * Parses the lines of `text` from `at` to the empty line at its end. Throws
   * `ARIES_E_BAD_REQUEST`, or `ARIES_E_HEAD_TOO_LARGE` for more than `countMax` lines.
   */
  constructor(text: string, at: number, countMax = FIELDS_MAX) {
    this.#parsed = text
    this.#text = text
    this.end = text.length - 2
    const codes = text.length > CODES.length ? Buffer.from(text, 'latin1') : CODES
    if (codes === CODES) CODES.latin1Write(text, 0)
    let count = 0
    while (at < this.end) {
      if (++count > countMax) {
        throw limitError(
          'fixed.headerLines',
          'ARIES_E_HEAD_TOO_LARGE',
          `the HTTP message has more than ${countMax} header lines (a fixed limit)`,
        )
      }
      const nameStart = at
      while (TOKEN[codes[at]!] === 1) at++
      if (at === nameStart || codes[at] !== COLON) throw badLine(text, at)
      const nameEnd = at++
      while (BLANK[codes[at]!] === 1) at++
      const valueStart = at
      while (FIELD_VALUE[codes[at]!] === 1) at++
      if (codes[at] !== CR || codes[at + 1] !== LF) throw badLine(text, at)
      let valueEnd = at
      while (valueEnd > valueStart && BLANK[codes[valueEnd - 1]!] === 1) valueEnd--
      const kind = fieldKind(codes, nameStart, nameEnd)
      this.#offsets.push(kind, nameStart, nameEnd, valueStart, valueEnd)
      at += 2
    }
    this.count = count
    this.#parsedCount = count
  }

  get text(): string {
    if (this.#added !== '') {
      this.#text = `${this.#text.slice(0, -2)}${this.#added}\r\n`
      this.#added = ''
    }
    return this.#text
  }

  /** The text to which the offsets of the line refer. */
  #textOf(index: number): string {
    return index < this.#parsedCount ? this.#parsed : this.text
  }

  kind(index: number): number {
    return this.#offsets[index * STRIDE]!
  }

  start(index: number): number {
    return index < this.count ? this.#offsets[index * STRIDE + 1]! : this.end
  }

  name(index: number): string {
    const offsets = this.#offsets
    return this.#textOf(index).slice(offsets[index * STRIDE + 1], offsets[index * STRIDE + 2])
  }

  value(index: number): string {
    const offsets = this.#offsets
    return this.#textOf(index).slice(offsets[index * STRIDE + 3], offsets[index * STRIDE + 4])
  }

  /** Whether there is a line with `name` (lowercase) and, if given, exactly `value`. */
  has(name: string, value?: string): boolean {
    for (let i = 0; i < this.count; i++) {
      if (this.#isNamed(i, name) && (value === undefined || this.value(i) === value)) return true
    }
    return false
  }

  /** Whether the value of a line with `name` (lowercase) passes the test. */
  some(name: string, test: (value: string) => boolean): boolean {
    for (let i = 0; i < this.count; i++)
      if (this.#isNamed(i, name) && test(this.value(i))) return true
    return false
  }

  /** First value of `name` (lowercase). */
  get(name: string): string | undefined {
    for (let i = 0; i < this.count; i++) if (this.#isNamed(i, name)) return this.value(i)
    return undefined
  }

  /** All values of `name` (lowercase) as one list; undefined when there is none. */
  list(name: string, separator = ', '): string | undefined {
    let list: string | undefined
    for (let i = 0; i < this.count; i++) {
      if (!this.#isNamed(i, name)) continue
      list = list === undefined ? this.value(i) : `${list}${separator}${this.value(i)}`
    }
    return list
  }

  /** Alternating names (as sent) and values. */
  flat(): string[] {
    const flat: string[] = []
    const offsets = this.#offsets
    for (let at = 0; at < offsets.length; at += STRIDE) {
      flat.push(this.text.slice(offsets[at + 1], offsets[at + 2]))
      flat.push(this.text.slice(offsets[at + 3], offsets[at + 4]))
    }
    return flat
  }

  pairs(): [string, string][] {
    const pairs: [string, string][] = []
    for (let i = 0; i < this.count; i++) {
      if (this.kind(i) !== REMOVED) pairs.push([this.name(i), this.value(i)])
    }
    return pairs
  }

  /** Appends a line. The caller must have validated the name and the value. */
  add(name: string, value: string): void {
    const nameEnd = this.end + name.length
    this.#offsets.push(ADDED, this.end, nameEnd, nameEnd + 2, nameEnd + 2 + value.length)
    const line = `${name}: ${value}\r\n`
    this.#added += line
    this.end += line.length
    this.count++
  }

  /**
   * Removes every line with `name` (lowercase), also if spelled with `_`, which a server may treat
   * as the same name. Removed lines are neither found nor copied.
   */
  remove(name: string): void {
    for (let i = 0; i < this.count; i++) {
      const start = this.#offsets[i * STRIDE + 1]!
      const length = this.#offsets[i * STRIDE + 2]! - start
      if (length !== name.length || !resemblesAt(this.#textOf(i), start, name)) continue
      this.#offsets[i * STRIDE] = REMOVED
      this.#offsets[i * STRIDE + 2] = start
    }
  }

  /** The lines whose kind is 1 in `keep`, unchanged, except those that `Connection` names. */
  copy(keep: Uint8Array, nominated: readonly string[]): string {
    let out = ''
    let runStart = -1
    for (let i = 0; i < this.count; i++) {
      const kind = this.#offsets[i * STRIDE]!
      if (
        keep[kind] === 1 &&
        !(nominated.length > 0 && kind === OTHER && this.#isOneOf(i, nominated))
      ) {
        if (runStart < 0) runStart = this.#offsets[i * STRIDE + 1]!
      } else if (runStart >= 0) {
        out += this.text.slice(runStart, this.#offsets[i * STRIDE + 1]!)
        runStart = -1
      }
    }
    return runStart < 0 ? out : out + this.text.slice(runStart, this.end)
  }

  /** Like `copy`, with each line as `encode` writes it. */
  encode(
    keep: Uint8Array,
    nominated: readonly string[],
    encode: (name: string, value: string) => string,
  ): string {
    let out = ''
    for (let i = 0; i < this.count; i++) {
      const kind = this.#offsets[i * STRIDE]!
      if (
        keep[kind] !== 1 ||
        (nominated.length > 0 && kind === OTHER && this.#isOneOf(i, nominated))
      )
        continue
      out += encode(this.name(i), this.value(i))
    }
    return out
  }

  #isOneOf(index: number, names: readonly string[]): boolean {
    return names.some((name) => this.#isNamed(index, name))
  }

  #isNamed(index: number, name: string): boolean {
    const start = this.#offsets[index * STRIDE + 1]!
    if (this.#offsets[index * STRIDE + 2]! - start !== name.length) return false
    return matchesAt(this.#textOf(index), start, name)
  }
}

/** The options in the `Connection` lines of a head. */
export interface ConnectionOptions {
  close: boolean
  keepAlive: boolean
  upgrade: boolean
  /** Other names, in lowercase: header lines that must not be forwarded. */
  readonly nominated: readonly string[]
}

const NONE: readonly string[] = []

/** Parses all `Connection` lines. Throws `ARIES_E_BAD_REQUEST` when one is not a list of tokens. */
export function connectionOptions(fields: Fields): ConnectionOptions {
  const options = {
    close: false,
    keepAlive: false,
    upgrade: false,
    nominated: NONE,
  }
  let nominated: string[] | undefined
  for (let i = 0; i < fields.count; i++) {
    if (fields.kind(i) !== CONNECTION) continue
    for (const part of fields.value(i).toLowerCase().split(',')) {
      const token = part.trim()
      if (token === '') continue
      if (token === 'close') options.close = true
      else if (token === 'keep-alive') options.keepAlive = true
      else if (token === 'upgrade') options.upgrade = true
      else if (!isToken(token)) {
        throw new AriesError('ARIES_E_BAD_REQUEST', 'the Connection header is not a list of tokens')
      } else if (nominated === undefined) nominated = [token]
      else nominated.push(token)
    }
  }
  if (nominated !== undefined) options.nominated = nominated
  return options
}

/** Parses the value of `Content-Length`. Returns -1 unless it is exactly one decimal number. */
export function parseLength(value: string): number {
  if (value.length === 0 || value.length > 15) return -1
  let length = 0
  for (let i = 0; i < value.length; i++) {
    const digit = value.charCodeAt(i) - 0x30
    if (digit < 0 || digit > 9) return -1
    length = length * 10 + digit
  }
  return length
}

function badLine(text: string, at: number): AriesError {
  const code = text.charCodeAt(at).toString(16).padStart(2, '0')
  return new AriesError(
    'ARIES_E_BAD_REQUEST',
    `byte 0x${code} at position ${at} of the HTTP head is not allowed`,
  )
}

/** Header fields that apply to one connection and are not forwarded (RFC 9110, 7.6.1). */
export const HOP_BY_HOP_NAMES: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
])

/**
 * Whether a header is hop-by-hop or internal to Aries. User code must not read such headers in a
 * request (one may hold the cluster token) or set them in a response. `name` is in lowercase.
 */
export function isInnerHeader(name: string): boolean {
  return HOP_BY_HOP_NAMES.has(name) || name.startsWith('aries-')
}

interface KnownName {
  readonly name: Uint8Array
  readonly kind: number
}

const knownName = (name: string, kind: number): KnownName => ({ name: Buffer.from(name), kind })

const NAMES_BY_LENGTH: (readonly KnownName[] | undefined)[] = []
for (const [name, kind] of NAMES) {
  const others = NAMES_BY_LENGTH[name.length] ?? []
  NAMES_BY_LENGTH[name.length] = [...others, knownName(name, kind)]
}
const NAME_LENGTH_MAX = NAMES_BY_LENGTH.length - 1
const ARIES_PREFIX = knownName('aries-', ARIES)
const FORWARDED_PREFIX = knownName('x-forwarded-', FORWARDED)

/**
 * The bytes of a head while it is parsed: reading them takes half as long as reading characters.
 * `latin1Write` is missing in Node's types.
 */
const CODES = Buffer.allocUnsafeSlow(32_768) as Buffer & {
  latin1Write(text: string, at: number): number
}

/** Whether `text` contains `lower` (lowercase) at `at`, ignoring the case of ASCII letters. */
export function matchesAt(text: string, at: number, lower: string): boolean {
  for (let i = 0; i < lower.length; i++) {
    const code = text.charCodeAt(at + i)
    const want = lower.charCodeAt(i)
    if (code !== want && (code < 0x41 || code > 0x5a || code + 32 !== want)) return false
  }
  return true
}

/**
 * Like `matchesAt`, but also accepts `_` for `-`, as servers that use CGI names (RFC 3875 §4.1.18).
 */
function resemblesAt(text: string, at: number, lower: string): boolean {
  for (let i = 0; i < lower.length; i++) {
    const code = text.charCodeAt(at + i)
    const want = lower.charCodeAt(i)
    if (code === want || (code === 0x5f && want === 0x2d)) continue
    if (code < 0x41 || code > 0x5a || code + 32 !== want) return false
  }
  return true
}

export function kindOf(name: string): number {
  return fieldKind(Buffer.from(name, 'latin1'), 0, name.length)
}

/**
 * The kind of a header name. One that matches a known name only with `_` for `-` is `HOP_BY_HOP`:
 * it is neither interpreted nor forwarded.
 */
function fieldKind(codes: Uint8Array, start: number, end: number): number {
  const length = end - start
  const first = codes[start]! | 0x20
  const candidates = length <= NAME_LENGTH_MAX ? NAMES_BY_LENGTH[length] : undefined
  if (candidates !== undefined) {
    for (let i = 0; i < candidates.length; i++) {
      const candidate = candidates[i]!
      if (candidate.name[0] !== first) continue
      const kind = kindIf(codes, start, candidate)
      if (kind !== OTHER) return kind
    }
  }
  if (first === 0x61 && length >= 6) return kindIf(codes, start, ARIES_PREFIX)
  if (first === 0x78 && length > 12) return kindIf(codes, start, FORWARDED_PREFIX)
  return OTHER
}

function kindIf(codes: Uint8Array, at: number, { name, kind }: KnownName): number {
  let isExact = true
  for (let i = 0; i < name.length; i++) {
    const code = codes[at + i]!
    const want = name[i]!
    if (code === want || (code >= 0x41 && code <= 0x5a && code + 32 === want)) continue
    if (code !== 0x5f || want !== 0x2d) return OTHER
    isExact = false
  }
  return isExact ? kind : HOP_BY_HOP
}
