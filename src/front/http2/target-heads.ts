/** The heads of a target that speaks HTTP/2. They pass through HTTP/1.1 text, so the same code writes and checks both. */
import type { OutgoingHttpHeaders } from 'node:http2'
import { STATUS_CODES } from '../../base/node-http.ts'
import { Fields } from '../../wire/http1/fields.ts'
import {
  CONNECTION,
  HOST,
  isFieldValue,
  isToken,
  KEEP_ALIVE,
  TRANSFER_ENCODING,
  UPGRADE,
} from '../../wire/http1/grammar.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import { ParsedResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import { trailerPairs } from './trailers.ts'

/** `lines`: checked trailers, each with its CR LF. node:http2 takes them as an object. */
export function trailerHeaders(lines: string): OutgoingHttpHeaders {
  // A map, because a header may be called `constructor`, which each plain object already has.
  const byName = Map.groupBy(trailerPairs(lines), ([name]) => name.toLowerCase())
  return Object.fromEntries(
    Array.from(byName, ([name, pairs]) => [name, pairs.map(([, value]) => value)]),
  )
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
      if (!isToken(name) || !isFieldValue(value))
        throw new Error('the response has an invalid header line')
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
