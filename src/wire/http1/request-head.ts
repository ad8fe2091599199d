import { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import { type ConnectionOptions, connectionOptions, Fields, parseLength } from './fields.ts'
import {
  CONTENT_LENGTH,
  CR,
  EXPECT,
  FIELDS_MAX,
  HOST,
  isToken,
  LF,
  METHOD_BYTES_MAX,
  SLASH,
  SP,
  TARGET,
  TARGET_BYTES_MAX,
  TOKEN,
  TRANSFER_ENCODING,
  UPGRADE,
} from './grammar.ts'

/**
 * Finds the end of a head that arrives in pieces. Each byte is examined once. By default, every line
 * must end with CR LF, and a bare LF is rejected at once.
 */
export class HeadFinder {
  readonly #acceptsLf: boolean
  #lineStart = 0
  #searched = 0
  /** Whether a line of the head that was found last ends with a bare LF. */
  hasBareLf = false

  /** `acceptsLf`: accepts lines that end with a bare LF (RFC 9112 §2.2). */
  constructor(acceptsLf = false) {
    this.#acceptsLf = acceptsLf
  }

  /** Whether the first line is complete. */
  get hasLine(): boolean {
    return this.#lineStart > 0
  }

  /**
   * The offset after the empty line, or -1 if it has not arrived yet. `buffer` must then start with
   * the same bytes in the next call.
   */
  find(buffer: Buffer): number {
    if (this.#searched === 0) this.hasBareLf = false
    for (;;) {
      // Lines are short, so this loop is faster than `indexOf`.
      let lf = this.#searched
      while (lf < buffer.length && buffer[lf] !== LF) lf++
      if (lf === buffer.length) {
        this.#searched = lf
        return -1
      }
      const isBare = lf === 0 || buffer[lf - 1] !== CR
      if (isBare) {
        if (!this.#acceptsLf) throw bad('a line of the head ends with a bare LF')
        this.hasBareLf = true
      }
      const empty = lf - this.#lineStart === (isBare ? 0 : 1)
      this.#lineStart = empty ? 0 : lf + 1
      this.#searched = this.#lineStart
      if (empty) return lf + 1
    }
  }
}

/**
 * Ends all lines of a head with CR LF. A head with both line ends needs `mayMix`: a proxy before this server may have
 * taken a bare LF for a part of a value, and so have seen other headers and another end of the request.
 */
export function withCrLf(head: string, mayMix: boolean): string {
  if (!mayMix && head.includes('\r\n')) {
    throw bad('some lines of the head end with CR LF and others with LF (front.mixedLineEnds)')
  }
  return head.replace(/\r?\n/g, '\r\n')
}

function bad(why: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

/**
 * A validated request head. Anything that two parsers could interpret differently is rejected (RFC
 * 9112 §3, §5, §6; RFC 9110 §7.2).
 */
export class ParsedRequest {
  readonly method: string
  /** Path and query as sent, in origin-form, with bytes above ASCII percent-encoded. For CONNECT: host and port. */
  target: string
  /** `target` up to the first `?`. */
  path: string
  readonly minorVersion: 0 | 1
  /** The protocol, if the client offers exactly one and `Connection` names `Upgrade`. */
  upgrade: string | undefined
  readonly fields: Fields
  readonly connection: ConnectionOptions
  /**
   * Host of the request: of an absolute-form target, else of the Host line. '' in HTTP/1.0 without
   * one.
   */
  readonly host: string
  /** Whether the Host line differs from `host` and must not be forwarded. */
  readonly hostReplaced: boolean
  /** Value of `Content-Length`, or -1 without one. */
  contentLength: number
  chunked: boolean
  hasBody: boolean
  readonly expectContinue: boolean
  /** Whether the client may send another request on this connection. */
  readonly keepAlive: boolean

  /**
   * `text`: the whole head in latin1, including its empty line. Throws the error to respond with.
   */
  constructor(
    text: string,
    fieldsMax = FIELDS_MAX,
    acceptsConnect = false,
    targetBytesMax = TARGET_BYTES_MAX,
  ) {
    let at = 0
    while (TOKEN[text.charCodeAt(at)] === 1) at++
    if (at === 0 || at > METHOD_BYTES_MAX || text.charCodeAt(at) !== SP) throw bad('bad method')
    this.method = text.slice(0, at)
    const targetStart = ++at
    while (TARGET[text.charCodeAt(at)] === 1) at++
    const isAscii = !(text.charCodeAt(at) >= 0x80)
    if (!isAscii) while (TARGET[text.charCodeAt(at)] === 1 || text.charCodeAt(at) >= 0x80) at++
    const target = text.slice(targetStart, at)
    this.target = isAscii ? target : target.replace(/[\x80-\xff]/g, percentEncoded)
    if (this.target.length > targetBytesMax) throw targetTooLong(targetBytesMax)
    if (at === targetStart || text.charCodeAt(at) !== SP) throw bad('bad request target')
    if (text.startsWith('HTTP/1.1\r\n', at + 1)) this.minorVersion = 1
    else if (text.startsWith('HTTP/1.0\r\n', at + 1)) this.minorVersion = 0
    else throw bad('bad request line: it must end with HTTP/1.1 or HTTP/1.0')
    this.fields = new Fields(text, at + 11, fieldsMax)
    if (this.method === 'CONNECT' && !acceptsConnect)
      throw bad('the method CONNECT is not supported here')
    const isPath = text.charCodeAt(targetStart) === SLASH && this.method !== 'CONNECT'
    let authority: string | undefined
    if (!isPath) ({ target: this.target, authority } = parseTarget(this.method, this.target))
    const query = this.target.indexOf('?')
    this.path = query < 0 ? this.target : this.target.slice(0, query)
    const framing = parseFraming(this.fields, this.minorVersion)
    this.hostReplaced = authority !== undefined && authority !== framing.host
    this.host = authority ?? framing.host
    this.contentLength = framing.contentLength
    this.chunked = framing.chunked
    this.hasBody = this.chunked || this.contentLength > 0
    this.connection = connectionOptions(this.fields)
    this.expectContinue = framing.expectContinue && this.minorVersion === 1 && this.hasBody
    const offer = this.connection.upgrade && this.minorVersion === 1 ? framing.upgrade : undefined
    this.upgrade = offer !== undefined && isProtocol(offer) ? offer : undefined
    const isPersistent = this.minorVersion === 1 || this.connection.keepAlive
    this.keepAlive = isPersistent && !this.connection.close
    const isBodiless = this.method === 'TRACE' || this.method === 'CONNECT'
    if (isBodiless && this.hasBody) throw bad(`a ${this.method} request must not have a body`)
  }
}

/** `protocol-name ["/" protocol-version]` (RFC 9110 §7.8). */
function isProtocol(upgrade: string): boolean {
  const parts = upgrade.split('/')
  return parts.length <= 2 && parts.every(isToken)
}

function percentEncoded(byte: string): string {
  return `%${byte.charCodeAt(0).toString(16).toUpperCase()}`
}

function targetTooLong(bytesMax: number): AriesError {
  return limitError(
    'front.uriBytesMax',
    'ARIES_E_URI_TOO_LONG',
    `the request target is longer than ${bytesMax} bytes (front.uriBytesMax)`,
  )
}

/** Throws the error to respond with when the first `bytes` of a request hold no complete line. */
export function checkFirstLine(bytes: number, targetBytesMax = TARGET_BYTES_MAX): void {
  if (bytes > targetBytesMax + METHOD_BYTES_MAX + 16) throw targetTooLong(targetBytesMax)
}

/** `limit`: the name of the setting of `bytesMax`. */
export function headTooLarge(bytesMax: number, limit: string): AriesError {
  return limitError(
    limit,
    'ARIES_E_HEAD_TOO_LARGE',
    `the request head (request line and headers) is larger than ${bytesMax} bytes (${limit})`,
  )
}

export function headTooSlow(timeoutMs: number, limit: string): AriesError {
  return limitError(
    limit,
    'ARIES_E_REQUEST_TIMEOUT',
    `the request head did not arrive within ${limit} (${timeoutMs} ms)`,
  )
}

const AUTHORITY = /[^:]:[1-9]\d{0,4}$/
const ABSOLUTE = /^https?:\/\/([^/?]*)(.*)$/i

function parseTarget(
  method: string,
  raw: string,
): { target: string; authority: string | undefined } {
  if (method === 'CONNECT') {
    if (!AUTHORITY.test(raw) || !isHost(raw)) throw bad('CONNECT must name a host and a port')
    return { target: raw, authority: raw }
  }
  if (raw === '*' && method === 'OPTIONS') return { target: raw, authority: undefined }
  const match = ABSOLUTE.exec(raw)
  if (!match) throw bad('bad request target')
  const authority = match[1]!
  if (!isHost(authority)) throw bad('bad host in the request target')
  const rest = match[2]!
  if (rest === '') return { target: method === 'OPTIONS' ? '*' : '/', authority }
  return { target: rest.startsWith('?') ? `/${rest}` : rest, authority }
}

/** Other codings, followed by `chunked` once, at the end. */
const CODED = /^(?!chunked)[\w-]+(?:[ \t]*,[ \t]*(?!chunked)[\w-]+)*[ \t]*,[ \t]*chunked$/i

/**
 * If `chunked` comes last, the end of the body is known and the coding is merely unsupported (RFC
 * 9112 §6.1). Otherwise the length of the body is unknown (§6.3).
 */
function codingFault(value: string): AriesError {
  return value.length < 256 && CODED.test(value)
    ? new AriesError('ARIES_E_CODING_UNKNOWN', 'the only supported transfer coding is "chunked"')
    : bad('Transfer-Encoding is not exactly "chunked"')
}

function parseFraming(fields: Fields, minorVersion: 0 | 1) {
  let hosts = 0
  let lengths = 0
  let codings = 0
  const framing = {
    host: '',
    contentLength: -1,
    chunked: false,
    expectContinue: false,
    upgrade: undefined as string | undefined,
  }
  for (let i = 0; i < fields.count; i++) {
    const kind = fields.kind(i)
    if (kind === HOST) {
      hosts++
      framing.host = fields.value(i)
    } else if (kind === CONTENT_LENGTH) {
      lengths++
      framing.contentLength = parseLength(fields.value(i))
      if (framing.contentLength < 0) throw bad('Content-Length is not a decimal number')
    } else if (kind === TRANSFER_ENCODING) {
      codings++
      framing.chunked = fields.value(i).toLowerCase() === 'chunked'
      if (!framing.chunked) throw codingFault(fields.value(i))
    } else if (kind === EXPECT) {
      framing.expectContinue = fields.value(i).toLowerCase() === '100-continue'
    } else if (kind === UPGRADE) {
      framing.upgrade = framing.upgrade === undefined ? fields.value(i) : ','
    }
  }
  if (lengths > 1) throw bad('more than one Content-Length')
  if (codings > 1) throw bad('more than one Transfer-Encoding')
  if (codings > 0 && lengths > 0)
    throw bad('the request has both Content-Length and Transfer-Encoding')
  if (codings > 0 && minorVersion === 0) throw bad('Transfer-Encoding in HTTP/1.0')
  if (hosts > 1) throw bad('more than one Host')
  if (hosts === 0 && minorVersion === 1) throw bad('no Host')
  if (hosts === 1 && !isHost(framing.host)) throw bad('bad Host')
  return framing
}

const HOST_VALUE = /^(?:\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9._~!$&'()*+;=-]+)(?::[0-9]{0,5})?$/

/**
 * `uri-host [":" port]` (RFC 9110 §7.2), not empty. Without commas, which two merged Host lines
 * have, and without `%`, which allows spellings of a name that no route matches.
 */
export function isHost(value: string): boolean {
  if (value === lastHost) return true
  if (!HOST_VALUE.test(value)) return false
  lastHost = value
  return true
}

/** Cached, because most requests have the same host as the previous one. */
let lastHost: string | undefined

/** A host in lower case, without its port and trailing dot. */
export function bareHost(host: string): string {
  return host.replace(/\.?(?::\d*)?$/, '').toLowerCase()
}
