/** Compiles the settings of a forwarding route: limits and header edits. */

import { AriesError } from '../../base/errors.ts'
import type { RouteTermsConfig } from '../../config/schema/routes.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { hasEncodedSlash } from '../../config/text/path-spelling.ts'
import { compileHeadEdit, type HeadEdit, joinEdits, type ResponseEdit } from './head-edits.ts'
import type { BodyLimit, RequestHead } from './request.ts'
import { RouteCompression, wholeIfCompressed } from './route-compression.ts'

const TIME_LIMITS = [
  'bodyIdleTimeoutMs',
  'streamIdleTimeoutMs',
  'responseTimeoutMs',
  'requestTimeoutMs',
  'tunnelIdleTimeoutMs',
] as const
export type TimeLimit = (typeof TIME_LIMITS)[number]

/** Timeouts of one exchange. */
export interface ForwardTimes extends Readonly<Record<TimeLimit, number>> {
  /** See `connectTimeoutOf`. */
  readonly connectTimeoutMs: number | undefined
  /** Names of the settings that the route overrides. The others come from `front`. */
  readonly own: readonly string[]
  /** `requestTimeoutMs` comes from the client (`grpc-timeout`). */
  readonly byClient?: true
}

/** The route settings that the engine needs, compiled once per route. */
export interface ForwardTerms {
  readonly times: ForwardTimes
  readonly bodyLimit: BodyLimit
  readonly request: HeadEdit | undefined
  readonly response: ResponseEdit | undefined
  readonly compression: RouteCompression | undefined
  readonly replacesError: ErrorChoice | undefined
  readonly attemptsMax: number
  /** Translate gRPC-Web to gRPC for the targets. */
  readonly grpcWeb: boolean
  /** Bytes of a request body to buffer before a target is chosen. Undefined: none. */
  readonly requestBuffers: number | undefined
  /** Returns the error for a request head that the route does not accept. */
  readonly checkHead: ((head: RequestHead) => AriesError | undefined) | undefined
}

export function timesOf(
  front: ConfigFile['front'],
  limits: RouteTermsConfig['limits'] = {},
): ForwardTimes {
  const times = TIME_LIMITS.map((name) => [name, limits[name] ?? front[name]])
  return {
    ...(Object.fromEntries(times) as Record<TimeLimit, number>),
    connectTimeoutMs: limits.connectTimeoutMs ?? front.connectTimeoutMs,
    own: Object.keys(limits),
  }
}

/** Within a data centre, connecting takes about 1 ms. */
const CONNECT_TIMEOUT_MS = 1_000
/** Enough for a far server, and for the system to repeat a lost first packet four times. */
const LAST_CONNECT_TIMEOUT_MS = 20_000

/**
 * How long to wait for a connection. `setting`: `connectTimeoutMs`. `isLast`: no other server can take the request, so
 * giving up early gains nothing. `leftMs`: the time that the request has left.
 */
export function connectTimeoutOf(
  setting: number | undefined,
  isLast = false,
  leftMs = LAST_CONNECT_TIMEOUT_MS,
): number {
  const patienceMs = isLast ? Math.min(Math.round(leftMs), LAST_CONNECT_TIMEOUT_MS) : 0
  return setting ?? Math.max(CONNECT_TIMEOUT_MS, patienceMs)
}

/** Applies the deadline of the client when it is earlier than the request timeout. */
export function timesWithin(times: ForwardTimes, deadlineMs: number | undefined): ForwardTimes {
  if (deadlineMs === undefined || deadlineMs >= times.requestTimeoutMs) return times
  return { ...times, requestTimeoutMs: deadlineMs, byClient: true }
}

/** The name and value of the limit, for a message. */
export function limitText(times: ForwardTimes, limit: TimeLimit): string {
  if (times.byClient && limit === 'requestTimeoutMs') return `its grpc-timeout (${times[limit]} ms)`
  const setting = times.own.includes(limit) ? `limits.${limit} of the route` : `front.${limit}`
  return `${setting} (${times[limit]} ms)`
}

/** Whether an error page replaces a response with that status. */
type ErrorChoice = (status: number, request: RequestHead) => boolean

/** The route's edits of responses from targets. */
interface TermParts {
  readonly editResponse: ResponseEdit | undefined
  readonly replacesError: ErrorChoice | undefined
}

/** Undefined when the route has no settings of its own. `bodyLimit`: that of the targets. */
export function compileTerms(
  config: RouteTermsConfig & {
    readonly retry?: { readonly attemptsMax: number } | undefined
    readonly encodedSlashes?: 'keep' | 'refuse' | undefined
    readonly grpcWeb?: boolean | undefined
    readonly requestBuffers?: number | undefined
  },
  front: ConfigFile['front'],
  bodyLimit: BodyLimit | undefined,
  { editResponse, replacesError }: TermParts,
): ForwardTerms | undefined {
  const { limits, requestHeaders, retry, compress, grpcWeb = false, requestBuffers } = config
  const checkHead = headCheck(limits, config.encodedSlashes === 'refuse')
  const edits = [requestHeaders, editResponse, replacesError, compress, requestBuffers]
  if (!limits && !retry && !checkHead && !grpcWeb && edits.every((each) => each === undefined))
    return undefined
  return {
    times: timesOf(front, limits),
    bodyLimit: bodyLimitOf(front, limits, bodyLimit),
    request: joinEdits(
      requestHeaders && compileHeadEdit(requestHeaders),
      compress && wholeIfCompressed,
    ),
    response: editResponse,
    compression: compress && new RouteCompression(compress),
    replacesError,
    grpcWeb,
    requestBuffers,
    attemptsMax: retry?.attemptsMax ?? Number.POSITIVE_INFINITY,
    checkHead,
  }
}

function bodyLimitOf(
  front: ConfigFile['front'],
  limits: RouteTermsConfig['limits'],
  ofTarget: BodyLimit | undefined,
): BodyLimit {
  const own: BodyLimit =
    limits?.bodyBytesMax === undefined
      ? { bytesMax: front.bodyBytesMax, setting: 'front.bodyBytesMax' }
      : { bytesMax: limits.bodyBytesMax, setting: 'limits.bodyBytesMax of the route' }
  return ofTarget !== undefined && ofTarget.bytesMax < own.bytesMax ? ofTarget : own
}

function headCheck(
  limits: RouteTermsConfig['limits'],
  refusesSlashes: boolean,
): ForwardTerms['checkHead'] {
  const { headBytesMax, uriBytesMax } = limits ?? {}
  if (headBytesMax === undefined && uriBytesMax === undefined && !refusesSlashes) return undefined
  return (head) => {
    if (refusesSlashes && hasEncodedSlash(head.path)) {
      return new AriesError(
        'ARIES_E_BAD_REQUEST',
        'the path has %2F or %5C, which its route refuses (encodedSlashes)',
      )
    }
    if (uriBytesMax !== undefined && head.target.length > uriBytesMax) {
      return new AriesError(
        'ARIES_E_URI_TOO_LONG',
        `the request target is longer than limits.uriBytesMax of the route (${uriBytesMax} bytes)`,
      )
    }
    if (headBytesMax !== undefined && head.bytes > headBytesMax) {
      return new AriesError(
        'ARIES_E_HEAD_TOO_LARGE',
        `the head is larger than limits.headBytesMax of the route (${headBytesMax} bytes)`,
      )
    }
    return undefined
  }
}
