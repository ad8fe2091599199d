/**
 * All phases of a request, in their order. A route is compiled to a list of steps, one for each of its options
 * (`options/list.ts`). In each phase, the steps that have its function are called in the order of that list.
 */
import type { HeaderFields, HeaderPairs } from './headers.ts'
import type { Reply } from './reply.ts'
import type { RequestHead } from './request.ts'

export interface Step {
  /** What the step changes about the way in which the front forwards. A later step overrides an earlier one. */
  readonly terms?: Terms
  /** Request headers that only the step may set, in lower case. Those of clients are removed on all routes. */
  readonly guardedHeaders?: readonly string[]

  // The request has matched the route. The first refusal ends it.

  /** Refuses a client before anything else is done for it, also for a preflight request. */
  screen?(request: RequestHead): Verdict | undefined
  /** Answers a browser that asks whether it may use `method`. Only `reply` of later steps follows. */
  preflight?(request: RequestHead, method: string): Reply
  /** Checks that cost little. The front has shed load before, and refuses unknown methods afterwards. */
  admit?(request: RequestHead): Verdict | undefined
  /** Logins, and what depends on them. `answerHeaders`: those of the verdicts so far. */
  authorize?(
    request: RequestHead,
    answerHeaders: HeaderPairs,
  ): Verdict | Promise<Verdict> | undefined

  // The request goes to a target.

  /** Edits the head, also of a WebSocket to a worker. */
  request?(request: RequestHead): void
  /** Asks the exchange for further attempts. No target is chosen yet. */
  forward?(exchange: StepExchange, request: RequestHead): void
  /** Binds requests to some of the route's upstreams. Called once for the route; only the first step counts. */
  affinity?(upstreams: Upstreams): Affinity

  // A target responds.

  /** Edits the head, also of a 101. */
  response?(response: ResponseHead, request: RequestHead): void
  /** May drop the response. `reply`: one of the front takes its status and headers. `repeat`: asks the target again. */
  review?(response: ResponseHead, request: RequestHead): 'reply' | 'repeat' | undefined
  /** May convert the body, and edits the head for that. Filters form a chain. `sink`: undefined without a body. */
  body?(
    response: ResponseHead,
    request: RequestHead,
    sink: BodySink | undefined,
  ): BodyFilter | undefined

  // Or the front responds itself: with an error, a refusal, a redirect or a fixed response.

  /** Replaces the content. */
  page?(reply: Reply, request: RequestHead): Reply
  /** Edits the headers. */
  reply?(reply: Reply, request: RequestHead): Reply
}

/** The result of a check. Without a refusal, the request passes. */
export interface Verdict {
  readonly refusal?: Reply | undefined
  /** The client may not use the route. One with a resumable WebSocket is told so in a close frame. */
  readonly isDenied?: boolean
  /** Headers to add to the response to a request that passes all checks. */
  readonly answerHeaders?: HeaderPairs | undefined
}

/** Request priorities, highest first. */
export const PRIORITIES = ['high', 'normal', 'low'] as const
export type Priority = (typeof PRIORITIES)[number]

export const TIME_LIMITS = [
  'bodyIdleTimeoutMs',
  'streamIdleTimeoutMs',
  'responseTimeoutMs',
  'requestTimeoutMs',
  'tunnelIdleTimeoutMs',
] as const
export type TimeLimit = (typeof TIME_LIMITS)[number]

/** What is absent has its default, or the value of `front` or `balance`. */
export interface Terms {
  readonly limits?: Limits<TimeLimit | 'connectTimeoutMs' | 'bodyBytesMax'>
  readonly priority?: Priority
  readonly latencyTargetMs?: number
  /** For requests that wait while every upstream is full. */
  readonly queue?: Limits<'max' | 'timeoutMs'>
  readonly attemptsMax?: number
  readonly statusRetriesMax?: number
  /** Response statuses after which another upstream is tried. */
  readonly retriedStatuses?: readonly number[]
  /** Bytes of a request body to buffer before a target is chosen. */
  readonly bufferBytes?: number
}

type Limits<Name extends string> = { readonly [K in Name]?: number | undefined }

/** The head of a target's response. */
export interface ResponseHead {
  readonly status: number
  readonly fields: HeaderFields
  /** -1 when there is none. */
  readonly contentLength: number
  /** HTTP/2: the response ends with this head. */
  readonly ended: boolean
  /** The code of the error, if Aries has made the response in place of an application. */
  readonly fault?: string | undefined
  /** Call it when a filter changes the length of the body. */
  recode(): void
}

/** Converts a response body on its way to the client. */
export interface BodyFilter {
  /** It takes no more data until it calls `filterDrained`. */
  readonly isFull?: boolean
  write(piece: Buffer): void
  /** All data of one read has been written. */
  flush?(): void
  /** The client reads again. */
  resume?(): void
  /** `trailers`: lines, each with its CR LF. */
  end(trailers: string): void
  /** The exchange has ended before the filter. No calls to the sink may follow. */
  destroy?(): void
}

/** Takes the output of a filter. */
export interface BodySink {
  filteredData(piece: Buffer): void
  /** Sends data that the filter has made outside of `write`. Returns false when the client must read first. */
  filteredFlush(): boolean
  filteredEnd(trailers: string): void
  filterDrained(): void
  /** Cuts the client's connection. */
  abort(why: string): void
}

/** What a step can ask of the exchange, each once. */
export interface StepExchange {
  /** Starts a second attempt if the first is late. The first response wins. Ignored while the body is incomplete. */
  race(rule: RaceRule): void
  /** Sends a copy of the complete request to another server, and drops its response. */
  copy(rule: CopyRule): void
}

/** A request whose response may be late. */
export interface LateListener {
  late(): void
}

/** Decides when to start a second attempt. */
export interface RaceRule {
  /** Calls `late` once, when the response is late and the wait was not cancelled. */
  wait(request: LateListener): void
  cancel(request: LateListener): void
  /** A second attempt begins. */
  began(): void
  /** The response arrived after `ms`. `bySecond`: from the second attempt. */
  answered(ms: number, bySecond: boolean): void
}

/** Decides where copies go. */
export interface CopyRule {
  /** Returns the server for the next copy; undefined when too many copies are in flight. */
  begin(): Server | undefined
  /** A copy could not be made, because the body is too large. */
  dropped(): void
  /** Called once for each copy that was begun. */
  ended(answered: boolean): void
}

/** A server from `StepContext.servers`. */
export interface Server {
  readonly id: string
}

/** Chooses among the upstreams of a route before their costs do. */
export interface Affinity {
  /** Returns what binds the request; undefined: nothing. Called once, before the request is sent. */
  keyOf(request: RequestHead): string | undefined
  /** Returns `Upstreams.chooser.admit` for the slot that `key` leads to; undefined: the request is not bound. */
  choose(
    key: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number | undefined
  /** Binds the client to `slot` by the response from there. `key`: what bound the request. */
  bind?(answer: HeaderFields, slot: number, key: string | undefined, request: RequestHead): void
}

/** The servers of a route's upstreams. Each has a slot in the arrays of the shard. */
export interface Upstreams {
  /** Another array after each change. */
  readonly members: readonly UpstreamMember[]
  /** Those that may get a new client. */
  eligible(tried: ReadonlySet<number> | undefined, nowMs: number): readonly UpstreamMember[]
  /** Whether `slot` is a backup, and a server that it stands in for takes clients. */
  isNeedlessBackup(slot: number, tried: ReadonlySet<number> | undefined, nowMs: number): boolean
  readonly chooser: {
    readonly tunnels: Int32Array
    readonly loads: { readonly inFlight: Int32Array }
    isHealthy(slot: number): boolean
    /** Returns `slot`, or a negative number if it is full. `tunnel`: the request asks for an upgrade. */
    admit(slot: number, nowMs: number, tunnel: boolean): number
  }
}

export interface UpstreamMember {
  /** The name to hash, and then those that the server has in other configurations, whose cookies stay valid. */
  readonly stickyNames: readonly string[]
  readonly slot: number
  readonly weight: number
  readonly upstream: {
    readonly id: string
    /** `copy`: see `ListedCopy`. */
    readonly address: { readonly url: string; readonly copy?: { readonly seat: string } }
    isDrained(nowMs: number): boolean
  }
}
