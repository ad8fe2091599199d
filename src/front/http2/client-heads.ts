/**
 * The heads of an HTTP/2 client. Its requests become HTTP/1.1 text, so one parser checks the requests of both versions.
 * Its responses become header blocks.
 */
import { randomBytes } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { date } from '../../net/time.ts'
import { grpcHeaders } from '../../route/grpc.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import type { Reply } from '../../route/reply.ts'
import { isHost } from '../../wire/http1/request-head.ts'
import type { RequestFields } from '../../wire/http2/fields.ts'
import { encodeField, encodeNeverIndexed, encodeStatus } from '../../wire/http2/hpack.ts'
import { isDate } from '../plan/field-lines.ts'
import { type ParsedResponse, RESPONSE_KEPT } from '../plan/response-head.ts'
import { trailerPairs } from './trailers.ts'

function bad(why: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', why)
}

/** In lower case, and without a port that is empty or the default of the scheme (RFC 3986 §6.2.3). */
function normalHost(host: string, scheme: string): string {
  const defaultPort = scheme === 'https' ? /:(?:443)?$/ : /:(?:80)?$/
  return (isHost(host) ? host.replace(defaultPort, '') : host).toLowerCase()
}

export function hasWebSocketKey({ lines }: RequestFields): boolean {
  return /^sec-websocket-key:/m.test(lines)
}

/** The text for `ClientRequest`. `isWhole`: no body follows. Throws the `AriesError` to answer with. */
export function requestText(request: RequestFields, isWhole: boolean): string {
  const { method, scheme, authority, path, protocol, host, cookie, contentLength } = request
  if (request.invalid !== '') throw bad(request.invalid)
  const isToPlace = method === 'CONNECT' && protocol === ''
  if (!isToPlace && scheme !== 'https' && scheme !== 'http') throw bad('bad :scheme')
  if (
    host !== '' &&
    authority !== '' &&
    normalHost(host, scheme) !== normalHost(authority, scheme)
  ) {
    throw bad('the Host header differs from :authority')
  }
  const requestedHost = authority === '' ? host : authority
  if (!isHost(requestedHost)) throw bad('bad :authority')
  let lines = `HTTP/1.1\r\nHost: ${requestedHost}\r\n${request.lines}`
  if (cookie !== '') lines += `Cookie: ${cookie}\r\n`
  if (method !== 'CONNECT') {
    const end = isWhole || contentLength >= 0 ? '\r\n' : 'Transfer-Encoding: chunked\r\n\r\n'
    return `${method} ${path} ${lines}${end}`
  }
  if (contentLength >= 0) throw bad('a CONNECT request must not have Content-Length')
  if (isToPlace) return `CONNECT ${requestedHost} ${lines}\r\n`
  if (protocol.toLowerCase() !== 'websocket') {
    throw new AriesError(
      'ARIES_E_METHOD_UNKNOWN',
      'an HTTP/2 CONNECT request with `:protocol` is supported only for `websocket`',
    )
  }
  lines += 'Connection: Upgrade\r\nUpgrade: websocket\r\n'
  if (!hasWebSocketKey(request))
    lines += `Sec-WebSocket-Key: ${randomBytes(16).toString('base64')}\r\n`
  return `GET ${path} ${lines}\r\n`
}

function encodePairs(pairs: HeaderPairs): string {
  let block = ''
  for (const [name, value] of pairs) block += encodeField(name, value)
  return block
}

function encodeKept({ fields, connection, neverIndexed }: ParsedResponse): string {
  if (!neverIndexed?.length) return fields.encode(RESPONSE_KEPT, connection.nominated, encodeField)
  const marked = new Set(neverIndexed)
  return fields.encode(RESPONSE_KEPT, connection.nominated, (name, value) =>
    marked.has(name) ? encodeNeverIndexed(name, value) : encodeField(name, value),
  )
}

export function interimBlock(response: ParsedResponse): string {
  return encodeStatus(response.status) + encodeKept(response)
}

export function responseBlock(
  response: ParsedResponse,
  status: number,
  nodePairs: HeaderPairs,
): string {
  let block = encodeStatus(status) + encodeKept(response)
  if (!response.namesNode) block += encodePairs(nodePairs)
  if (!response.fields.has('date')) block += encodeField('date', date())
  if (response.sentLength < 0 || status === 204) return block
  return block + encodeField('content-length', String(response.sentLength))
}

/** The head of a response that the engine creates itself. */
export function replyBlock(
  status: number,
  headers: HeaderPairs,
  bodyBytes: number,
  nodePairs: HeaderPairs,
): string {
  let block = encodeStatus(status) + encodePairs(headers) + encodePairs(nodePairs)
  if (!headers.some(isDate)) block += encodeField('date', date())
  if (status === 204 || status === 304) return block
  return block + encodeField('content-length', String(bodyBytes))
}

/** Like `replyBlock`, for a gRPC client, which gets the error in the head. */
export function grpcReplyBlock(
  error: AriesError,
  type: string,
  { headers }: Reply,
  nodePairs: HeaderPairs,
): string {
  return encodeStatus(200) + encodePairs(grpcHeaders(error, type, headers)) + encodePairs(nodePairs)
}

/** `lines`: checked trailers, each with its CR LF. */
export function trailerBlock(lines: string): string {
  return lines === '' ? '' : encodePairs(trailerPairs(lines))
}
