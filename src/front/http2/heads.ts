/**
 * Converts the heads of HTTP/2 to HTTP/1.1 and back. So one parser checks the requests of both
 * versions, and the same code writes the heads for targets.
 */
import { randomBytes } from 'node:crypto'
import type {
  OutgoingHttpHeaders,
  ServerHttp2Stream,
  ServerStreamResponseOptions,
} from 'node:http2'
import { AriesError } from '../../base/errors.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import { date } from '../../net/time.ts'
import { grpcHeaders } from '../../route/grpc.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import type { Reply } from '../../route/reply.ts'
import { forwardableTrailers } from '../../wire/http1/body-reader.ts'
import { Fields } from '../../wire/http1/fields.ts'
import {
  CONNECTION,
  HOST,
  isFieldValue,
  isToken,
  KEEP_ALIVE,
  RESPONSE_TRAILER_BYTES_MAX,
  TRANSFER_ENCODING,
  UPGRADE,
} from '../../wire/http1/grammar.ts'
import { isHost } from '../../wire/http1/request-head.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import { isDate } from '../plan/field-lines.ts'
import { ParsedResponse, RESPONSE_KEPT } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'

export function responseHeaders(response: ParsedResponse, nodePairs: HeaderPairs): string[] {
  // Node refuses a status above 599. Clients are to treat one as a 5xx anyway (RFC 9110 §15).
  const out = [':status', String(response.status > 599 ? 500 : response.status)]
  response.fields.pairsInto(out, RESPONSE_KEPT, response.connection.nominated)
  if (!response.namesNode) addPairs(out, nodePairs)
  if (!response.fields.has('date')) out.push('date', date())
  if (response.sentLength >= 0 && response.status !== 204) {
    out.push('content-length', String(response.sentLength))
  }
  return out
}

/** The response to an extended CONNECT for a 101: a 200 without the headers `omitted`. */
export function tunnelHeaders(
  response: ParsedResponse,
  nodePairs: HeaderPairs,
  omitted: ReadonlySet<string>,
): string[] {
  const all = responseHeaders(response, nodePairs)
  const out = [':status', '200']
  for (let i = 2; i < all.length; i += 2) if (!omitted.has(all[i]!)) out.push(all[i]!, all[i + 1]!)
  return out
}

/** The head of a response that the engine creates itself. */
export function replyHeaders(reply: Reply, bodyBytes: number, nodePairs: HeaderPairs): string[] {
  const out = [':status', String(reply.status)]
  addPairs(out, reply.headers)
  addPairs(out, nodePairs)
  if (!reply.headers.some(isDate)) out.push('date', date())
  if (reply.status !== 204 && reply.status !== 304) out.push('content-length', String(bodyBytes))
  return out
}

/** Like `replyHeaders`, for a gRPC client, which gets the error in the head. */
export function grpcReplyHeaders(
  error: AriesError,
  type: string,
  { headers }: Reply,
  nodePairs: HeaderPairs,
): string[] {
  const out = [':status', '200']
  addPairs(out, grpcHeaders(error, type, headers))
  addPairs(out, nodePairs)
  return out
}

/** The head of a 1xx. node:http2 takes it as an object. */
export function interimHeaders(response: ParsedResponse): OutgoingHttpHeaders {
  const pairs: string[] = []
  response.fields.pairsInto(pairs, RESPONSE_KEPT, response.connection.nominated)
  return { ':status': response.status, ...toObject(pairs) }
}

/** `lines`: checked trailers, each with its CR LF. */
export function trailerHeaders(lines: string): OutgoingHttpHeaders {
  if (lines === '') return {}
  const pairs = new Fields(`${lines}\r\n`, 0, UNCOUNTED).pairs()
  return toObject(pairs.flatMap(([name, value]) => [name.toLowerCase(), value]))
}

function addPairs(out: string[], pairs: HeaderPairs): void {
  for (const [name, value] of pairs) out.push(name.toLowerCase(), value)
}

/** Uses a map, because a header may be called `constructor`, which each plain object already has. */
function toObject(pairs: readonly string[]): Record<string, string[]> {
  const out = new Map<string, string[]>()
  for (let i = 0; i < pairs.length; i += 2) {
    const name = pairs[i]!
    const values = out.get(name)
    if (values === undefined) out.set(name, [pairs[i + 1]!])
    else values.push(pairs[i + 1]!)
  }
  return Object.fromEntries(out)
}

/** Kinds of HTTP/1.1 headers that HTTP/2 does not allow. */
const OF_HTTP1: ReadonlySet<number> = new Set([CONNECTION, KEEP_ALIVE, TRANSFER_ENCODING, UPGRADE])

/** No limit: lines were counted on arrival, and the front's own lines do not count. */
const UNCOUNTED = 0x3fffffff

/** The head for an HTTP/2 target: names and values alternate. Parameters as in `ClientRequest.textFor`. */
export function requestHeaders(
  head: ClientRequest,
  target: Target,
  askContinue: boolean,
): string[] {
  const text = head.textFor(target, askContinue)
  const lineEnd = text.indexOf('\r\n')
  const [method = '', path = ''] = text.slice(0, lineEnd).split(' ')
  const fields = new Fields(text, lineEnd + 2, UNCOUNTED)
  let authority = ''
  const lines: string[] = []
  for (let i = 0; i < fields.count; i++) {
    const kind = fields.kind(i)
    if (kind === HOST) authority = fields.value(i)
    else if (!OF_HTTP1.has(kind)) lines.push(fields.name(i).toLowerCase(), fields.value(i))
  }
  // gRPC servers refuse requests without `te: trailers`.
  const te = head.translation === undefined ? head.fields.get('te') : 'trailers'
  if (te?.toLowerCase().includes('trailers') === true) {
    lines.push('te', 'trailers')
  }
  const scheme = target.secure === true ? 'https' : 'http'
  return [':method', method, ':scheme', scheme, ':authority', authority, ':path', path, ...lines]
}

/** The head of a response. `ended`: nothing follows it. Throws when HTTP/2 does not allow the head. */
export function parseResponse(
  raw: readonly string[],
  ended: boolean,
  isHead: boolean,
): ParsedResponse {
  let status = 0
  let hasLength = false
  let lines = ''
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i]!
    const value = raw[i + 1]!
    if (name === ':status') status = Number(value)
    else {
      if (!isToken(name) || !isFieldValue(value)) throw new Error('invalid header line')
      if (name === 'content-length') hasLength = true
      lines += `${name}: ${value}\r\n`
    }
  }
  const bodiless = isHead || status < 200 || status === 204 || status === 304
  if (!bodiless && !hasLength) {
    lines += ended ? 'Content-Length: 0\r\n' : 'Transfer-Encoding: chunked\r\n'
  }
  const line = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n`
  return new ParsedResponse(`${line}${lines}\r\n`, ended)
}

/** Converts trailers (names and values alternate) to lines to pass on. Throws `ARIES_E_BAD_REQUEST`. */
export function trailerLines(raw: readonly string[], isResponse: boolean): string {
  let text = ''
  for (let i = 0; i < raw.length; i += 2) {
    if (isToken(raw[i]!) && isFieldValue(raw[i + 1]!)) text += `${raw[i]}: ${raw[i + 1]}\r\n`
  }
  if (isResponse && text.length > RESPONSE_TRAILER_BYTES_MAX) {
    throw bad('the trailer section is too large')
  }
  return text === '' ? '' : forwardableTrailers(`${text}\r\n`, isResponse)
}

/** Sends the head of a response, unless the stream was reset. */
export function respond(
  stream: ServerHttp2Stream,
  headers: string[],
  options?: ServerStreamResponseOptions,
): void {
  if (stream.destroyed || stream.closed) return
  const all = { ...options, sendDate: false }
  stream.respond(headers, all)
}

/** Headers that make an HTTP/2 message malformed (RFC 9113 §8.2.2). */
const CONNECTION_SPECIFIC: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
])

export interface RequestText {
  /** Text for `ClientRequest`. */
  readonly text: string
  /** The stream becomes a tunnel: the text asks for an upgrade (RFC 8441), or is a CONNECT. */
  readonly connect: boolean
  /** The client has sent `Sec-WebSocket-Key`, although HTTP/2 needs none. */
  readonly hasKey: boolean
}

function bad(why: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

/** In lower case, and without a port that is empty or the default of the scheme (RFC 3986 §6.2.3). */
function normalHost(host: string, scheme: string): string {
  const defaultPort = scheme === 'https' ? /:(?:443)?$/ : /:(?:80)?$/
  return (isHost(host) ? host.replace(defaultPort, '') : host).toLowerCase()
}

/**
 * The head of a request as HTTP/1.1 text. `raw`: names and values alternate. `ended`: no body
 * follows. Throws the `AriesError` to answer with when the head is invalid or ambiguous.
 */
export function requestText(raw: readonly string[], ended: boolean): RequestText {
  let method = ''
  let scheme = ''
  let authority = ''
  let path = ''
  let protocol = ''
  let host: string | undefined
  let cookie = ''
  let hasLength = false
  let hasKey = false
  let lines = ''
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i]!
    const value = raw[i + 1]!
    if (!isFieldValue(value)) throw bad(`bad byte in the value of ${JSON.stringify(name)}`)
    if (name.charCodeAt(0) === 0x3a) {
      if (name === ':method') method = value
      else if (name === ':scheme') scheme = value
      else if (name === ':authority') authority = value
      else if (name === ':path') path = value
      else if (name === ':protocol') protocol = value
      else throw bad('unknown pseudo-header')
    } else if (name === 'cookie') {
      // A client may split its cookies into several lines (RFC 9113 §8.2.3). HTTP/1.1 needs a
      // single one.
      cookie += cookie === '' ? value : `; ${value}`
    } else if (name === 'host') {
      if (host !== undefined) throw bad('more than one Host')
      host = value
    } else {
      if (!isToken(name)) throw bad('bad header name')
      if (CONNECTION_SPECIFIC.has(name)) throw bad(`${name} in HTTP/2`)
      if (name === 'te' && value.toLowerCase() !== 'trailers') throw bad('bad TE in HTTP/2')
      if (name === 'content-length') hasLength = true
      else if (name === 'sec-websocket-key') hasKey = true
      lines += `${name}: ${value}\r\n`
    }
  }
  const toPlace = method === 'CONNECT' && protocol === ''
  if (toPlace) {
    if (scheme !== '' || path !== '') throw bad('CONNECT with :scheme or :path')
  } else if (scheme !== 'http' && scheme !== 'https') throw bad('bad :scheme')
  else if (path.charCodeAt(0) !== 0x2f && !(path === '*' && method === 'OPTIONS')) {
    throw bad('bad :path')
  }
  if (
    host !== undefined &&
    authority !== '' &&
    normalHost(host, scheme) !== normalHost(authority, scheme)
  ) {
    throw bad('Host is not :authority')
  }
  const requestedHost = authority === '' ? (host ?? '') : authority
  if (!isHost(requestedHost)) throw bad('bad :authority')
  lines = `Host: ${requestedHost}\r\n${lines}`
  if (cookie !== '') lines += `Cookie: ${cookie}\r\n`
  const connect = method === 'CONNECT'
  if (connect && hasLength) throw bad('Content-Length in a CONNECT')
  if (toPlace) path = requestedHost
  else if (connect) {
    if (protocol.toLowerCase() !== 'websocket') {
      throw new AriesError('ARIES_E_METHOD_UNKNOWN', 'only WebSocket is served by extended CONNECT')
    }
    method = 'GET'
    lines += 'Connection: Upgrade\r\nUpgrade: websocket\r\n'
    if (!hasKey) lines += `Sec-WebSocket-Key: ${randomBytes(16).toString('base64')}\r\n`
  } else if (protocol !== '') throw bad(':protocol without CONNECT')
  else if (!ended && !hasLength) lines += 'Transfer-Encoding: chunked\r\n'
  return { text: `${method} ${path} HTTP/1.1\r\n${lines}\r\n`, connect, hasKey }
}
