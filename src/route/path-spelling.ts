/**
 * Equivalent spellings of a path. Several texts denote the same path (RFC 3986 §6.2.2), and some
 * servers treat even more as equal. No spelling may bypass a route. Pure.
 */
import { AriesError } from '../base/errors.ts'

const NONE: readonly string[] = []

/** The spellings of one path that patterns compare. Most paths have only one: see `spellingOf`. */
export class Spelling {
  /** The path sent to the target: as the client wrote it, wherever that is safe. */
  readonly sent: string
  /** The path with unreserved characters decoded and dot segments removed. */
  readonly path: string
  /** Set if the path is rejected on every route. */
  readonly fault: AriesError | undefined = undefined
  /** Other readings by servers: merged slashes, and no segment parameters (`/admin;x`). */
  readonly closed: readonly string[] = NONE
  /** `closed`, and the same paths with `%2F` and `%5C` decoded to slashes. */
  readonly all: readonly string[] = NONE
  #suspected: readonly string[] | undefined

  constructor(written: string) {
    if (!/[\\;]|\/[/.]|%(?:2[ef]|5c)/i.test(written)) {
      this.sent = written
      this.path = decodeUnreserved(written)
      return
    }
    // Browsers and some servers treat a backslash as a slash, others do not.
    const encoded = written.replaceAll('\\', '%5C')
    // Some servers do not resolve `..`, so an unresolved path could bypass a route.
    this.sent = DOUBLE_DOT.test(encoded) ? (withoutDots(encoded) ?? encoded) : encoded
    const decoded = decodeUnreserved(this.sent)
    this.path = withoutDots(decoded) ?? decoded
    this.fault = pathFault(this.path)
    const readings = readingsOf(this.path)
    if (readings !== undefined) {
      this.closed = readings.closed
      this.all = readings.all
    }
  }

  /**
   * All interpretations by known servers, including lenient ones: invalid UTF-8 as Latin-1 or as
   * overlong encodings, `%u0061`, a stray `%`, an encoded `;`. Only for routes that reject
   * requests; other routes would match requests that belong to another route.
   */
  get suspected(): readonly string[] {
    this.#suspected ??= this.#suspect()
    return this.#suspected
  }

  #suspect(): readonly string[] {
    const asWritten = decodeUnreserved(this.sent)
    const others = asWritten === this.path ? [] : [asWritten]
    if (!isOneText(asWritten)) {
      const lenient = decodeUnreserved(decodeLeniently(asWritten))
      const opened = lenient.replace(ENCODED_SLASHES, '/')
      others.push(lenient, withoutDots(opened) ?? opened)
    }
    if (others.length === 0) return this.all
    return [...this.all, ...others, ...others.flatMap((each) => readingsOf(each)?.all ?? NONE)]
  }
}

/** Matches the few paths that may have several spellings. */
export const RESPELLED = /[%;\\]|\/[/.]/

/** Returns undefined for a path with only one spelling, which is the usual case. */
export function spellingOf(path: string): Spelling | undefined {
  return RESPELLED.test(path) ? new Spelling(path) : undefined
}

/** Undefined if there is no other reading. Unreserved characters in `path` must be decoded. */
function readingsOf(path: string): Pick<Spelling, 'closed' | 'all'> | undefined {
  if (!/\/\/|;|%2f|%5c/i.test(path)) return undefined
  const closed = [path, path.replace(/;[^/]*/g, '')].map(mergeSlashes)
  const opened = closed.map((each) => mergeSlashes(each.replace(ENCODED_SLASHES, '/')))
  return { closed, all: [...closed, ...opened] }
}

const ENCODED_SLASHES = /%2f|%5c/gi

export function hasEncodedSlash(path: string): boolean {
  return path.search(ENCODED_SLASHES) >= 0
}

/**
 * Decodes percent-encoded unreserved characters, which gives an equivalent path (RFC 3986
 * §6.2.2.2). Text after a stray `%` stays encoded; otherwise it could form an encoded character
 * that the client did not send.
 */
function decodeUnreserved(path: string): string {
  return path.replace(ENCODED_UNRESERVED, (encoded) => decodeURIComponent(encoded))
}

const ENCODED_UNRESERVED = /(?<!%[0-9a-f]?)%(?:2[de]|3\d|4[1-9a-f]|5[0-9af]|6[1-9a-f]|7[0-9ae])/gi

/**
 * Returns the canonical spelling: characters that are literal in a path are decoded (`%40`), the
 * others have uppercase digits (`%C3%A9`).
 */
export function canonicalPath(path: string): string {
  if (!/%(?:2[^0]|[3-7]|.?[a-f])/.test(path)) return path
  return path.replace(/%[\da-f]{2}/gi, (encoded) => {
    const character = String.fromCharCode(Number.parseInt(encoded.slice(1), 16))
    return /[!-~]/.test(character) && !/[%/\\?#;]/.test(character)
      ? character
      : encoded.toUpperCase()
  })
}

/** Encodes a path from a file as clients send it: `/café` becomes `/caf%C3%A9`. */
export function encodePath(written: string): string {
  const encoded = written
    .toWellFormed()
    .replace(/[^!-~]+/g, encodeURIComponent)
    .replace(/%(?![\da-f]{2})/gi, '%25')
  return decodeUnreserved(encoded)
}

/** Merges repeated slashes, as many servers do. */
export function mergeSlashes(path: string): string {
  return path.replace(/\/{2,}/g, '/')
}

const DOUBLE_DOT = /\/(?:\.|%2e){2}(?:\/|$)/i
const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:\/|$)/i

/**
 * Resolves the segments `.` and `..` (RFC 3986 §5.2.4). Like nginx, it treats several slashes
 * before a `..` as one. Returns undefined if the path leads above the root.
 */
function withoutDots(path: string): string | undefined {
  if (!DOT_SEGMENT.test(path)) return path
  const out: string[] = []
  const segments = path.split('/').slice(1)
  for (const [i, segment] of segments.entries()) {
    const dots = /^(?:\.|%2e){1,2}$/i.test(segment) ? segment.replace(/%2e/gi, '.').length : 0
    if (dots === 0) out.push(segment)
    else {
      while (dots === 2 && out.at(-1) === '') out.pop()
      if (dots === 2 && out.pop() === undefined) return undefined
      if (i === segments.length - 1) out.push('')
    }
  }
  return `/${out.join('/')}`
}

/**
 * Returns an error if servers disagree about the path of `target`: it has a segment `.` or `..`
 * next to an encoded slash or with parameters (`..;`, which Tomcat treats as `..`), or one that
 * leads above the root.
 */
export function pathFault(target: string): AriesError | undefined {
  if (!/^[^?]*(?:\\|(?:\/|%2f|%5c)\.\.?(?:[/;?]|%2f|%5c|$))/i.test(target)) return undefined
  const why =
    'the path is refused: a segment "." or ".." leads above "/", or is next to %2F, %5C or ";"'
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

/** Whether all servers decode the path to the same text. */
function isOneText(path: string): boolean {
  if (!/%(?:[89a-f]|3b|u|(?![\da-f]{2}))/i.test(path)) return true
  if (/%(?:3b|u)/i.test(path)) return false
  try {
    decodeURIComponent(path)
    return true
  } catch {
    return false
  }
}

/** Decodes the path like the most lenient servers. */
function decodeLeniently(path: string): string {
  return path
    .replace(/%u([\da-f]{4})/gi, (_, digits: string) => encodeCode(Number.parseInt(digits, 16)))
    .replace(/(?:%[89a-f][\da-f])+/gi, (run) => {
      const bytes = Buffer.from(run.replaceAll('%', ''), 'hex')
      let out = ''
      for (let at = 0; at < bytes.length;) {
        const [code, length] = codeAt(bytes, at)
        out += encodeCode(code)
        at += length
      }
      return out
    })
    .replace(/%(?![\da-f]{2})/gi, '%25')
    .replace(/%3b/gi, ';')
}

/** Returns the character at `at` and its length in bytes: UTF-8 of any length, otherwise Latin-1. */
function codeAt(bytes: Buffer, at: number): [code: number, length: number] {
  const first = bytes[at]!
  const length = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2
  let code = first & (0x7f >> length)
  for (let i = 1; i < length; i++) {
    const next = bytes[at + i]
    if (first < 0xc0 || next === undefined || next >> 6 !== 2) return [first, 1]
    code = (code << 6) | (next & 0x3f)
  }
  return code > 0x10ffff ? [first, 1] : [code, length]
}

function encodeCode(code: number): string {
  return encodeURIComponent(String.fromCodePoint(code).toWellFormed())
}
