/** gRPC: the errors that the front reports to clients itself, and the deadlines that clients set. */
import type { AriesError, ErrorCode } from '../base/errors.ts'
import type { HeaderPairs } from './headers.ts'
import type { RequestHead } from './request.ts'

/** Status codes of gRPC (its `statuscodes.md`). */
const UNKNOWN = 2
const INVALID_ARGUMENT = 3
const DEADLINE_EXCEEDED = 4
const PERMISSION_DENIED = 7
const RESOURCE_EXHAUSTED = 8
const UNIMPLEMENTED = 12
const INTERNAL = 13
const UNAVAILABLE = 14
const UNAUTHENTICATED = 16

/** Error codes that need a more precise status than the HTTP status gives. */
const BY_CODE: Partial<Record<ErrorCode, number>> = {
  // Not UNAVAILABLE, because clients repeat such requests.
  ARIES_E_OUTCOME_UNKNOWN: UNKNOWN,
  ARIES_E_TIMEOUT: DEADLINE_EXCEEDED,
  ARIES_E_REQUEST_TIMEOUT: DEADLINE_EXCEEDED,
  ARIES_E_CERTIFICATE_REQUIRED: UNAUTHENTICATED,
  ARIES_E_LOGIN_REQUIRED: UNAUTHENTICATED,
  ARIES_E_CLAIM_MISSING: PERMISSION_DENIED,
  ARIES_E_ADDRESS_REFUSED: PERMISSION_DENIED,
  ARIES_E_RATE_LIMITED: RESOURCE_EXHAUSTED,
  ARIES_E_BODY_TOO_LARGE: RESOURCE_EXHAUSTED,
  ARIES_E_NO_ROUTE: UNIMPLEMENTED,
  ARIES_E_METHOD_NOT_ALLOWED: UNIMPLEMENTED,
}

/** Characters that gRPC encodes in the header `grpc-message`. */
const ENCODED = /[^ -$&-~]+/g
const TIMEOUT = /^(\d{1,8})([HMSmun])$/
const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
}

/**
 * The headers of a `Trailers-Only` response, which has the status 200 and no body. `type`: that of gRPC or gRPC-Web.
 * `others`: the headers that the error has for other clients.
 */
export function grpcHeaders(error: AriesError, type: string, others: HeaderPairs): HeaderPairs {
  return [
    ['content-type', type],
    ['grpc-status', String(grpcStatus(error))],
    ['grpc-message', error.message.toWellFormed().replace(ENCODED, encodeURIComponent)],
    ...others.filter(([name]) => name.toLowerCase() !== 'content-type'),
  ]
}

function grpcStatus({ code, status }: AriesError): number {
  const own = BY_CODE[code]
  if (own !== undefined) return own
  if (status >= 502) return UNAVAILABLE
  return status >= 500 ? INTERNAL : INVALID_ARGUMENT
}

/** The HTTP status that says as much about the server as a `grpc-status`. Most errors may be those of the call. */
export function httpStatusOf(status: string): number {
  const code = Number(status)
  if (code === 0) return 200
  if (code === UNAVAILABLE) return 503
  return code === INTERNAL ? 500 : 400
}

/** `trailers`: lines, each with its CR LF. */
export function statusInTrailers(trailers: string): string | undefined {
  return /^grpc-status:[ \t]*(\d+)/im.exec(trailers)?.[1]
}

/** Milliseconds of a `grpc-timeout`; undefined when it is missing or invalid. */
export function grpcTimeoutMs(value: string | undefined): number | undefined {
  const match = value === undefined ? null : TIMEOUT.exec(value)
  return match === null ? undefined : Number(match[1]) * UNIT_MS[match[2]!]!
}

/** The content type of gRPC-Web. Captures `-text` and the format. */
export const WEB_TYPE = /^application\/grpc-web(-text)?(\+[\w.-]+)?/i
export const WEB_TEXT_TYPE = 'application/grpc-web-text'
/** An entry of `Accept` with the weight 0. */
const REFUSED = /;\s*q=0(?:\.0*)?\s*(?:;|$)/i

/** The type of the responses to a request. Undefined if it is not one of gRPC-Web. */
export function webTypeFor({ fields }: Pick<RequestHead, 'fields'>): string | undefined {
  const [found, text, format = ''] = WEB_TYPE.exec(fields.get('content-type') ?? '') ?? []
  if (found === undefined) return undefined
  const accepted = (fields.list('accept') ?? '')
    .split(',')
    .filter((each) => !REFUSED.test(each))
    .flatMap((each) => WEB_TYPE.exec(each.trim())?.slice(1, 2) ?? [])
    .map((suffix) => suffix !== undefined)
  // The response is encoded like the request, unless the client only accepts the other encoding.
  const isSentAsText = text !== undefined
  const isText = accepted.includes(isSentAsText) ? isSentAsText : (accepted[0] ?? isSentAsText)
  return `${isText ? WEB_TEXT_TYPE : 'application/grpc-web'}${format}`
}
