import { AriesError } from '../../base/errors.ts'
import {
  type ConnectionOptions,
  connectionOptions,
  Fields,
  kindOf,
  parseLength,
} from '../../wire/http1/fields.ts'
import {
  ARIES_CALLED,
  ARIES_FAULT,
  ARIES_LOAD,
  ARIES_NODE,
  ARIES_OWNER,
  ARIES_WAIT,
  CONNECTION,
  CONTENT_LENGTH,
  CR,
  FIELD_VALUE,
  HOP_BY_HOP,
  HTAB,
  isToken,
  KEEP_ALIVE,
  kindTable,
  SP,
  TRANSFER_ENCODING,
  UPGRADE,
} from '../../wire/http1/grammar.ts'

const RESPONSE_DROPPED = new Set([
  CONTENT_LENGTH,
  TRANSFER_ENCODING,
  CONNECTION,
  HOP_BY_HOP,
  KEEP_ALIVE,
  UPGRADE,
  ARIES_OWNER,
  ARIES_FAULT,
  ARIES_LOAD,
  ARIES_CALLED,
  ARIES_WAIT,
])
/** Headers of a target's response that are copied. Framing headers are written anew. */
export const RESPONSE_KEPT = kindTable((kind) => !RESPONSE_DROPPED.has(kind))

/**
 * Some servers send invalid heads. A head with only one possible meaning is rewritten in the correct form. If two
 * parsers could see two different bodies, it is refused, as in a request.
 */
const STATUS_LINE = /^HTTP\/(\d)\.(\d{1,2}) +([1-9]\d\d)(?: (.*))?$/
/** Control bytes, which are replaced by a space (RFC 9110 §5.5). */
const CONTROLS = /[^\t\x20-\x7e\x80-\xff]/g
/** Names that a parser might take for a header that frames the body. */
const FRAMING = /length|encoding/i

/** Parses the head of a response. Throws when it is ambiguous or invalid. */
export function readResponse(text: string): ParsedResponse {
  try {
    return new ParsedResponse(text)
  } catch {
    return new ParsedResponse(repairedHead(text))
  }
}

/** Rewrites `text`, which ends with an empty line, as a strict head with the same meaning. */
function repairedHead(text: string): string {
  const [first = '', ...lines] = text.split(/\r?\n/).slice(0, -2)
  const status = STATUS_LINE.exec(first)
  if (status === null) throw bad('bad status line')
  const [, major = '', minor = '', code = '', reason = ''] = status
  const lengths = new Set<string>()
  const codings: string[] = []
  const options: string[] = []
  let out = ''
  for (const [name, value] of fieldsOf(lines)) {
    const kind = kindOf(name)
    if (kind === CONTENT_LENGTH) for (const length of itemsOf(value)) lengths.add(length)
    else if (kind === TRANSFER_ENCODING) codings.push(...itemsOf(value.toLowerCase()))
    else if (kind === CONNECTION) {
      options.push(...itemsOf(value).map((option) => trimmed(option.split(';', 1)[0]!)))
    } else out += `${name}: ${value.replace(CONTROLS, ' ')}\r\n`
  }
  if (lengths.size > 1) throw bad('more than one Content-Length')
  // `chunked` is never applied twice (RFC 9112 §7.1), and `identity` always meant no coding.
  const applied = codings.filter((coding) => coding !== 'identity' && coding !== '')
  if (applied.some((coding) => coding !== 'chunked')) throw bad('unknown Transfer-Encoding')
  const isOld = major === '0' || (major === '1' && Number(minor) === 0)
  const isChunked = applied.length > 0
  if (isChunked) out += 'Transfer-Encoding: chunked\r\n'
  else for (const length of lengths) out += `Content-Length: ${length}\r\n`
  // `chunked` overrides a length (RFC 9112 §6.3). The server may have meant something else, so the
  // connection is not used again.
  if (isChunked && (isOld || codings.length > 1 || lengths.size > 0)) options.push('close')
  const named = options.filter(isToken)
  if (named.length > 0) out += `Connection: ${named.join(', ')}\r\n`
  const version = isOld && !isChunked ? '1.0' : '1.1'
  return `HTTP/${version} ${code} ${reason.replace(CONTROLS, ' ')}\r\n${out}\r\n`
}

/** Joins folded lines, removes spaces before colons, and drops lines that are not fields. */
function fieldsOf(lines: readonly string[]): [name: string, value: string][] {
  const fields: [string, string][] = []
  for (const line of lines) {
    if (line.includes('\r')) throw bad('a bare CR in the head')
    if (isBlank(line.charCodeAt(0))) {
      const last = fields.at(-1)
      if (last === undefined) throw bad('the first line is folded')
      last[1] = trimmed(`${last[1]} ${trimmed(line)}`)
      continue
    }
    const colon = line.indexOf(':')
    const name = trimmed(colon < 0 ? line : line.slice(0, colon))
    const isField = colon > 0 && isToken(name)
    if (!isField && FRAMING.test(name))
      throw bad('a malformed header line that may concern the length of the body')
    fields.push([isField ? name : '', trimmed(line.slice(colon + 1))])
  }
  return fields.filter(([name]) => name !== '')
}

function itemsOf(list: string): string[] {
  return list.split(',').map(trimmed)
}

/** Removes spaces and tabs at both ends. `trim` would also remove bytes that other parsers keep. */
function trimmed(text: string): string {
  let start = 0
  let end = text.length
  while (start < end && isBlank(text.charCodeAt(start))) start++
  while (end > start && isBlank(text.charCodeAt(end - 1))) end--
  return text.slice(start, end)
}

function isBlank(code: number): boolean {
  return code === SP || code === HTAB
}

/** The connection to the target turns it into `ARIES_E_BAD_GATEWAY`. */
function bad(why: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

/** No limit for the number of lines: the operator's own servers only need the limit for the size of the head. */
const FIELDS_MAX = Number.POSITIVE_INFINITY

/** The head of a target's response, checked as strictly as a request. */
export class ParsedResponse {
  /** Names of headers that HTTP/2 must not index, because the target has said so. */
  neverIndexed: readonly string[] | undefined
  readonly status: number
  readonly reason: string
  readonly fields: Fields
  readonly connection: ConnectionOptions
  /** -1 when there is none. */
  readonly contentLength: number
  readonly chunked: boolean
  /** A 1xx: the response follows. */
  readonly interim: boolean
  /** Whether the status forbids a body and its framing headers (RFC 9110 §8.6). */
  readonly bodiless: boolean
  /** Length of the body that the client gets; -1 when it is not known yet. */
  sentLength: number
  /** The front changes the coding of the body. */
  isRecoded = false
  readonly owner: string | undefined = undefined
  readonly fault: string | undefined = undefined
  readonly load: string | undefined = undefined
  readonly called: string | undefined = undefined
  readonly wait: string | undefined = undefined
  readonly namesNode: boolean = false
  readonly isHttp10: boolean
  /** Whether the target accepts another request on the connection. */
  readonly keepAlive: boolean
  /** `timeout` of `Keep-Alive` in milliseconds; -1 when there is none. */
  readonly keepAliveMs: number = -1
  /** HTTP/2: the response ends with this head. */
  readonly ended: boolean
  /** The head is shared by several requests and must not be edited. */
  isShared = false
  #lines: string | undefined

  /** `text`: the whole head in latin1, with its empty line. Throws when it is not strict HTTP/1. */
  constructor(text: string, ended = false) {
    this.ended = ended
    const minorVersion = text.startsWith('HTTP/1.1 ') ? 1 : text.startsWith('HTTP/1.0 ') ? 0 : -1
    if (minorVersion < 0) throw bad('bad status line')
    this.isHttp10 = minorVersion === 0
    const digits = text.slice(9, 12)
    this.status = digits.length === 3 ? parseLength(digits) : -1
    if (this.status < 100 || this.status > 999) throw bad('bad status')
    let at = 12
    if (text.charCodeAt(at) === SP) at++
    else if (text.charCodeAt(at) !== CR) throw bad('bad status line')
    const reasonStart = at
    while (FIELD_VALUE[text.charCodeAt(at)] === 1) at++
    if (text.charCodeAt(at) !== CR) throw bad('bad reason')
    this.reason = text.slice(reasonStart, at)
    this.fields = new Fields(text, at + 2, FIELDS_MAX)
    this.connection = connectionOptions(this.fields)
    this.keepAlive = !this.connection.close && (minorVersion === 1 || this.connection.keepAlive)
    let lengths = 0
    let codings = 0
    let contentLength = -1
    for (let i = 0; i < this.fields.count; i++) {
      const kind = this.fields.kind(i)
      if (kind === CONTENT_LENGTH) {
        lengths++
        contentLength = parseLength(this.fields.value(i))
        if (contentLength < 0) throw bad('Content-Length is not a decimal number')
      } else if (kind === TRANSFER_ENCODING) {
        codings++
        if (this.fields.value(i).toLowerCase() !== 'chunked') throw bad('unknown Transfer-Encoding')
      } else if (kind === ARIES_OWNER) this.owner = this.fields.value(i)
      else if (kind === ARIES_FAULT) this.fault = this.fields.value(i)
      else if (kind === ARIES_LOAD) this.load = this.fields.value(i)
      else if (kind === ARIES_CALLED) this.called = this.fields.value(i)
      else if (kind === ARIES_WAIT) this.wait = this.fields.value(i)
      else if (kind === ARIES_NODE) this.namesNode = true
      else if (kind === KEEP_ALIVE) this.keepAliveMs = keepAliveTimeoutMs(this.fields.value(i))
    }
    if (lengths > 1) throw bad('more than one Content-Length')
    if (codings > 1) throw bad('more than one Transfer-Encoding')
    if (codings > 0 && lengths > 0) throw bad('Content-Length beside Transfer-Encoding')
    if (codings > 0 && minorVersion === 0) throw bad('Transfer-Encoding in HTTP/1.0')
    this.interim = this.status < 200
    this.bodiless = this.interim || this.status === 204 || this.status === 304
    this.contentLength = contentLength
    this.sentLength = contentLength
    this.chunked = codings > 0
  }

  /** The status line and the headers that any client gets, as HTTP/1 text. */
  get lines(): string {
    if (this.#lines !== undefined) return this.#lines
    const { status, reason, fields, connection } = this
    const lines = `HTTP/1.1 ${status} ${reason}\r\n${fields.copy(RESPONSE_KEPT, connection.nominated)}`
    if (this.isShared) this.#lines = lines
    return lines
  }

  /** Call it when the front changes the coding of the body, so that its length is unknown. */
  recode(): void {
    this.isRecoded = true
    this.sentLength = -1
  }
}

const TIMEOUT = /(?:^|[,\s])timeout=(\d{1,6})/i

function keepAliveTimeoutMs(value: string): number {
  const match = TIMEOUT.exec(value)
  return match ? Number(match[1]) * 1_000 : -1
}
