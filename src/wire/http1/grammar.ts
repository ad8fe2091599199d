/** HTTP/1 limits that are not configurable. */
import { PROXY_CLAIM_NAMES } from '../../route/headers.ts'

/** Longest request target, in bytes: the largest value of `front.uriBytesMax`. */
export const TARGET_BYTES_MAX = 65_536
/** Most header lines in one head or trailer section of a request. Same as Envoy's default. */
export const FIELDS_MAX = 100
/** Most empty lines before one request. */
export const EMPTY_LINES_MAX = 32
/** Longest method name. */
export const METHOD_BYTES_MAX = 32
/** Most bytes of chunk extensions in one body. Extensions are ignored, so few are needed. */
export const CHUNK_EXTENSION_BYTES_MAX = 4_096
/** Most bytes of one trailer section of a request. */
export const TRAILER_BYTES_MAX = 8_192
/** The same of a response. Clients of HTTP/2 accept little more. */
export const RESPONSE_TRAILER_BYTES_MAX = 131_072
/** Most bytes of pipelined input that wait for the previous request. */
export const PIPELINE_BYTES_MAX = 65_536
/** Input is still read for this long after the last response, so that no reset overtakes it. */
export const LINGER_MS = 3_000
/**
 * Lookup tables of RFC 9110 and RFC 9112. A head is checked byte by byte, and every byte that they
 * do not allow is rejected.
 */

function table(chars: (code: number) => boolean): Uint8Array {
  return Uint8Array.from({ length: 256 }, (_, code) => (chars(code) ? 1 : 0))
}

const TOKEN_CHARS = /[!#$%&'*+.^_`|~0-9A-Za-z-]/

/** tchar (RFC 9110 §5.6.2). */
export const TOKEN = table((code) => TOKEN_CHARS.test(String.fromCharCode(code)) && code < 0x80)
/** field-vchar, SP and HTAB (RFC 9110 §5.5); no CTL, no NUL, no DEL. */
export const FIELD_VALUE = table((code) => code === 9 || (code >= 0x20 && code !== 0x7f))
/**
 * Request target: visible ASCII without `#`. This is wider than RFC 3986, because browsers do not
 * follow it in queries. None of these characters can affect framing.
 */
export const TARGET = table((code) => code > 0x20 && code < 0x7f && code !== 0x23)

export const SP = 0x20
export const HTAB = 0x09
export const CR = 0x0d
export const LF = 0x0a
export const COLON = 0x3a
export const SLASH = 0x2f

/** OWS between the parts of a line (RFC 9110 §5.6.3). */
export const BLANK = table((code) => code === SP || code === HTAB)

/** Kinds of header lines that the parser must recognise. All others are `OTHER` and are forwarded. */
export const OTHER = 0
export const HOST = 1
export const CONTENT_LENGTH = 2
export const TRANSFER_ENCODING = 3
export const CONNECTION = 4
/** Hop-by-hop fields: Proxy-Connection, TE, HTTP2-Settings, Proxy-Authenticate, Proxy-Authorization. */
export const HOP_BY_HOP = 5
export const KEEP_ALIVE = 6
export const UPGRADE = 7
export const EXPECT = 8
/** `aries-…`: headers between front and node. */
export const ARIES = 9
export const ARIES_OWNER = 10
export const ARIES_FAULT = 11
/** `Forwarded`, `X-Forwarded-…` and `PROXY_CLAIM_NAMES`: claims that the client makes about itself. */
export const FORWARDED = 12
const MAX_FORWARDS = 13
export const ARIES_NODE = 14
export const ARIES_LOAD = 15
export const ARIES_CALLED = 16
export const ARIES_WAIT = 17
/** A line that was removed. */
export const REMOVED = 18
/** A line that the configuration adds. It is forwarded even if the client's `Connection` names it. */
export const ADDED = 19
const KINDS = 20

/** Builds a table for `Fields.copy`: 1 for each kind that `keep` accepts. */
export function kindTable(keep: (kind: number) => boolean): Uint8Array {
  const kept = (kind: number): boolean => kind === ADDED || (kind !== REMOVED && keep(kind))
  return Uint8Array.from({ length: KINDS }, (_, kind) => (kept(kind) ? 1 : 0))
}

export const NAMES: readonly (readonly [string, number])[] = [
  ['host', HOST],
  ['content-length', CONTENT_LENGTH],
  ['transfer-encoding', TRANSFER_ENCODING],
  ['connection', CONNECTION],
  ['keep-alive', KEEP_ALIVE],
  ['proxy-connection', HOP_BY_HOP],
  ['te', HOP_BY_HOP],
  ['http2-settings', HOP_BY_HOP],
  ['proxy-authenticate', HOP_BY_HOP],
  ['proxy-authorization', HOP_BY_HOP],
  ['upgrade', UPGRADE],
  ['expect', EXPECT],
  ['aries-node', ARIES_NODE],
  ['aries-owner', ARIES_OWNER],
  ['aries-fault', ARIES_FAULT],
  ['aries-load', ARIES_LOAD],
  ['aries-called', ARIES_CALLED],
  ['aries-wait', ARIES_WAIT],
  ['forwarded', FORWARDED],
  ...PROXY_CLAIM_NAMES.map((name) => [name, FORWARDED] as const),
  ['max-forwards', MAX_FORWARDS],
]

export function isFieldValue(value: string): boolean {
  for (let i = 0; i < value.length; i++) {
    if (FIELD_VALUE[value.charCodeAt(i)] !== 1) return false
  }
  return true
}

export function isToken(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    if (TOKEN[text.charCodeAt(i)] !== 1) return false
  }
  return text.length > 0
}
