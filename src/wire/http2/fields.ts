/** The header fields of a request, and what RFC 9113 §8 demands of them. */
import { parseLength } from '../http1/fields.ts'
import { isFieldValue, isToken } from '../http1/grammar.ts'

// Kinds of fields.
const METHOD = 0
const SCHEME = 1
const AUTHORITY = 2
const PATH = 3
const PROTOCOL = 4
const ORDINARY = 5
const COOKIE = 6
const HOST = 7
const CONTENT_LENGTH = 8
const TE = 9
/** Its name or value has a byte that no header may have. */
const INVALID = 10
/** No request may have it. */
const FORBIDDEN = 11

/** Headers of HTTP/1 that HTTP/2 does not allow (§8.2.2). */
export const CONNECTION_SPECIFIC: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
])

const KINDS: ReadonlyMap<string, number> = new Map([
  [':method', METHOD],
  [':scheme', SCHEME],
  [':authority', AUTHORITY],
  [':path', PATH],
  [':protocol', PROTOCOL],
  ['cookie', COOKIE],
  ['host', HOST],
  ['content-length', CONTENT_LENGTH],
  ['te', TE],
  ...Array.from(CONNECTION_SPECIFIC, (name) => [name, FORBIDDEN] as const),
])

/** What a part of a request line, or a host, must not be. */
const BAD_WORD = /[^\x21-\x7e\x80-\xff]|^$/

/** Bytes that each field counts in addition to its name and value (§6.5.2). */
export const FIELD_OVERHEAD_BYTES = 32

/** A name with its value. Clients repeat most fields by an index, so each is checked once, when it is decoded. */
export class Field {
  readonly name: string
  readonly value: string
  /** The value without blanks at its ends. §8.2.1 forbids them, but clients send what programs give them. */
  readonly trimmed: string
  /** The kind that the name alone gives. */
  readonly nameKind: number
  readonly kind: number
  /** As HTTP/1 writes it. */
  readonly line: string
  readonly bytes: number
  /** No later hop may put it into a table (RFC 7541 §6.2.3). */
  isNeverIndexed = false

  constructor(name: string, value: string, nameKind = kindOfName(name)) {
    this.name = name
    this.value = value
    this.nameKind = nameKind
    this.trimmed = nameKind <= PROTOCOL ? value : withoutBlanks(value)
    this.kind = kindWith(nameKind, this.trimmed)
    this.line = nameKind <= PROTOCOL ? '' : `${name}: ${this.trimmed}\r\n`
    this.bytes = name.length + value.length + FIELD_OVERHEAD_BYTES
  }
}

/** `trim` would also remove line breaks, and the byte 0xa0 of UTF-8. */
function withoutBlanks(value: string): string {
  let start = 0
  let end = value.length
  while (value[start] === ' ' || value[start] === '\t') start++
  while (end > start && (value[end - 1] === ' ' || value[end - 1] === '\t')) end--
  return value.slice(start, end)
}

function kindOfName(name: string): number {
  return KINDS.get(name) ?? (/^:|[A-Z]/.test(name) ? FORBIDDEN : isToken(name) ? ORDINARY : INVALID)
}

function kindWith(nameKind: number, value: string): number {
  if (nameKind === ORDINARY || nameKind === COOKIE) return isFieldValue(value) ? nameKind : INVALID
  if (nameKind === METHOD) return isToken(value) ? METHOD : FORBIDDEN
  if (nameKind === CONTENT_LENGTH) return parseLength(value) < 0 ? FORBIDDEN : CONTENT_LENGTH
  if (nameKind === TE) return value.toLowerCase() === 'trailers' ? TE : FORBIDDEN
  return nameKind < INVALID && BAD_WORD.test(value) ? FORBIDDEN : nameKind
}

/** The head of a request. A part that the client has not sent is empty. */
export interface RequestFields {
  method: string
  scheme: string
  authority: string
  path: string
  /** Of an extended CONNECT (RFC 8441). */
  protocol: string
  host: string
  /** A client may split its cookies into several fields (§8.2.3). Here they are one value. */
  cookie: string
  /** -1 without one. */
  contentLength: number
  /** The other headers as lines of HTTP/1, with that of the length. */
  lines: string
  /** Why the handler has to refuse the request: it has a field that is not in `lines`. */
  invalid: string
  /** The names of the fields that have this mark. */
  neverIndexed: string[] | undefined
}

/** Returns undefined for a malformed request (§8.1.1). */
export function requestFields(fields: readonly Field[]): RequestFields | undefined {
  const request: RequestFields = {
    method: '',
    scheme: '',
    authority: '',
    path: '',
    protocol: '',
    host: '',
    cookie: '',
    contentLength: -1,
    lines: '',
    invalid: '',
    neverIndexed: undefined,
  }
  for (const { name, isNeverIndexed } of fields) {
    if (!isNeverIndexed) continue
    request.neverIndexed ??= []
    request.neverIndexed.push(name)
  }
  let at = 0
  for (let seen = 0; at < fields.length && fields[at]!.kind <= PROTOCOL; at++) {
    const { kind, value } = fields[at]!
    if ((seen & (1 << kind)) !== 0) return undefined
    seen |= 1 << kind
    if (kind === METHOD) request.method = value
    else if (kind === SCHEME) request.scheme = value
    else if (kind === AUTHORITY) request.authority = value
    else if (kind === PATH) request.path = value
    else request.protocol = value
  }
  for (; at < fields.length; at++) {
    const { kind, trimmed: value, line } = fields[at]!
    if (kind === ORDINARY || kind === TE) request.lines += line
    else if (kind === COOKIE) request.cookie += request.cookie === '' ? value : `; ${value}`
    else if (kind === HOST && request.host === '') request.host = value
    else if (kind === CONTENT_LENGTH && request.contentLength < 0) {
      request.contentLength = parseLength(value)
      request.lines += line
    } else if (kind === INVALID) request.invalid ||= whyInvalid(fields[at]!)
    else return undefined
  }
  return hasItsParts(request) ? request : undefined
}

function whyInvalid({ name, nameKind }: Field): string {
  return nameKind === INVALID ? 'bad header name' : `control character in the header ${name}`
}

/** §8.3.1, §8.5 and RFC 8441 §4. */
function hasItsParts({ method, scheme, authority, path, protocol, host }: RequestFields): boolean {
  if (method === 'CONNECT' && protocol === '') return authority !== '' && scheme + path === ''
  if (method === '' || scheme === '' || (protocol !== '' && method !== 'CONNECT')) return false
  if (authority === '' && host === '') return false
  return path.startsWith('/') || (path === '*' && method === 'OPTIONS')
}

/** Alternating names and values. Returns undefined if they make the request malformed. */
export function trailerFields(fields: readonly Field[]): string[] | undefined {
  const isMalformed = fields.some(
    ({ kind }) => kind <= PROTOCOL || kind >= INVALID || kind === CONTENT_LENGTH,
  )
  if (isMalformed) return undefined
  return fields.flatMap(({ name, trimmed }) => [name, trimmed])
}
