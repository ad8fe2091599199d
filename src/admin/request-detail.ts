import type { ErrorCode } from '../base/errors.ts'

export const ROUTE_KINDS = ['task', 'worker', 'upstreams', 'none'] as const
/** Kind of the route that a request matched. `none`: no route matched, or the request is not valid HTTP. */
export type RouteKind = (typeof ROUTE_KINDS)[number]

/** `kind` is that of a compiled route, which includes routes that the front answers itself. */
export function routeKindOf(kind: string): RouteKind {
  return ROUTE_KINDS.find((one) => one === kind) ?? 'none'
}

/** A recorded request, as in `GET /api/requests`. Times are in milliseconds. */
export interface RequestDetail {
  /** Its `X-Request-Id`, else its trace id, else a generated id. */
  readonly id: string
  readonly traceId?: string
  readonly front: string
  readonly shard: number
  /** When it arrived, in milliseconds since 1970. */
  readonly atMs: number
  readonly method: string
  /** Without the query. */
  readonly path: string
  readonly http: '1.0' | '1.1' | '2.0'
  readonly scheme: 'http' | 'https'
  /** Address of the client. */
  readonly remote: string
  /** Host and path of the route that it matched. */
  readonly route?: string
  readonly kind?: RouteKind
  /** Status sent to the client. 499: the client disconnected first. 0: the response was cut off. */
  readonly status: number
  readonly error?: ErrorCode
  /** Message of the error, or why the response was cut off. */
  readonly why?: string
  /** Target of the last attempt. Set when attempts were not recorded. */
  readonly target?: string
  readonly bytesIn: number
  readonly bytesOut: number
  /** Total duration. */
  readonly ms: number
  /** Of its route. The capacity is the part of its front in the last overload; 0: not known. */
  readonly latencyTarget?: { readonly targetMs: number; readonly capacityPerSecond: number }
  readonly attempts: readonly AttemptDetail[]
  /** Candidates of a choice that led to no attempt. */
  readonly unchosen?: readonly TargetCost[]
  /** Ids of its span and of the caller's span. Set when the request was exported as spans. */
  readonly spanId?: string
  readonly parentId?: string
}

export type AttemptWhy = 'first' | 'retry' | 'hedge'

/** One attempt. Its times count from the arrival of the request. */
export interface AttemptDetail {
  readonly why: AttemptWhy
  readonly target: string
  /** `ip`: the address that the host name resolved to. */
  readonly address: { readonly host: string; readonly ip?: string; readonly port: number }
  /** What decided the choice: cost, stickiness, or the location of the worker. */
  readonly by?: 'cost' | 'sticky' | 'owner'
  readonly candidates?: readonly TargetCost[]
  /** Time in the queue before the choice. */
  readonly waitedMs?: number
  readonly chosenMs: number
  readonly connectedMs?: number
  /** Whether the connection was reused. */
  readonly reused?: boolean
  /** When the whole request body was sent. */
  readonly sentMs?: number
  readonly headMs?: number
  readonly endMs?: number
  readonly status?: number
  readonly failure?: string
  /** Its span and the requested URL. Set when the attempt was exported as a span. */
  readonly spanId?: string
  readonly url?: string
}

/** A candidate of a choice. */
export interface TargetCost {
  readonly id: string
  /** Cost of one more request there. Comparable only within the same choice. */
  readonly cost: number
  /** Requests in flight from this shard to the target. */
  readonly inFlight: number
  /** Whether it was in the random sample whose costs were compared. */
  readonly compared: boolean
  /** Why it was excluded. */
  readonly excluded?: 'tried' | 'ill' | 'full' | 'drains'
}
