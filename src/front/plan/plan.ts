/**
 * The interface between the engine, which handles bytes, and the routes, which choose targets.
 *
 * The engine parses a head and asks a `Planner`, which returns a `Plan`. A plan to forward has a
 * `Picker`, which names a target for each attempt and gets the result. The picker does all
 * balancing, owner lookup and waiting; the engine does none.
 */

import type { Duplex } from 'node:stream'
import type { AriesError } from '../../base/errors.ts'
import type { Connection } from '../../net/connection.ts'
import type { HeaderFields, HeaderPairs } from '../../route/headers.ts'
import type { Reply } from '../../route/reply.ts'
import type { RequestHead } from '../../route/request.ts'
import type { ResponseHead } from '../../route/step.ts'
import type { Work } from '../../sickness/sampler.ts'
import type { Recording } from './recording.ts'
import type { RouteSteps } from './route-steps.ts'
import type { Target } from './target.ts'

/** A failed attempt. It was not applied if nothing was sent, or if the target says so (421, a refusal). */
export interface AttemptFailure {
  readonly target: Target
  readonly phase: 'connect' | 'sending' | 'waiting' | 'not-owner' | 'refused'
  readonly error: AriesError
  /** Value of the `aries-owner` header of a 421. */
  readonly owner?: string
  /** The client caused the failure, so it does not count against the target. */
  readonly byClient?: boolean
  /** The target failed, but not because of this request. */
  readonly blameless?: boolean
}

export interface AttemptOutcome {
  readonly target: Target
  readonly status: number
  /** Time from the end of the request to the response head. */
  readonly waitedMs: number
  /** Values of the headers `aries-owner`, `aries-fault` and so on, which the engine removes. */
  readonly owner?: string | undefined
  readonly fault?: string | undefined
  readonly load?: string | undefined
  readonly called?: string | undefined
  readonly wait?: string | undefined
  /** `Retry-After` of a 429 or 503. */
  readonly retryAfter?: string | undefined
  /** `grpc-status` of a 200 to a gRPC call. Empty: it may come in the trailers. */
  readonly grpcStatus?: string | undefined
}

/** Why to drop a response and try another target: the request was not begun, or it failed. */
export type Refusal = 'not-begun' | 'failed'

export interface PickerOwner {
  /** The backend closes the connections to the last target of `picker`: see `closeWhenDown`. */
  onServerDown(picker: Picker, target: Target): void
  /** See `CopyClient`. Absent: the client is no request. */
  readonly isEndless?: boolean
  readonly movedBytes?: number
  dismiss?(): void
}

export interface Picker {
  setOwner?(owner: PickerOwner): void
  /** Called before `pick` if the request is recorded. The picker then records its choices. */
  record?(recording: Recording): void
  /**
   * True when the target applies the request only once, however often it is sent (a worker, and the
   * request has an `Idempotency-Key`). Then any method is safe to repeat.
   */
  readonly repeatable?: boolean
  /**
   * Returns the target of the next attempt. `failure`: why the last attempt failed. May wait (for a
   * failover). When there is no target, throws the `AriesError` to answer the client with.
   */
  pick(failure?: AttemptFailure): Target | Promise<Target>
  /** Whether `pick` waits for a free slot, and not for a failover or a start. Absent: it never does. */
  readonly awaitsSlot?: boolean
  /** What the last attempt is, when nodes are compared. Undefined: it says nothing about a node. */
  work?(): Work | undefined
  /** Whether another upstream could take the request if the last one cannot be reached. Absent: none. */
  hasOther?(): boolean
  /** See `PoolWaiter`. */
  readonly queueTimeoutMs?: number
  /**
   * Whether to drop the response with that head and send the request elsewhere; then
   * `pick` is called next. Not called when the body is no longer available. `mayRepeat`: it is safe
   * to send the request again even if it was applied.
   */
  refused?(answer: AttemptOutcome, mayRepeat: boolean): Refusal | undefined
  readonly retried?: RetriedStatuses
  /** A response head arrived. Called once per answered request, before the body is passed on. */
  answered(outcome: AttemptOutcome): void
  /** The response has no known end, so it is no longer in flight. Called at most once, after `answered`. */
  lasts?(): void
  /** The response is complete. `trailers`: lines, each with its CR LF. */
  ended?(trailers: string): void
  /** The connection has broken before a response. Returns whether the request is known to crash its targets. */
  lost?(error: AriesError): boolean
  /** The target has broken its response off. */
  broken?(): void
  /** Edits the response that was `answered`, so that the client returns to its target. */
  bind?(answer: HeaderFields): void
  /**
   * Returns a picker for a second attempt beside the last one, whose `pick` names another target at
   * once. Undefined: there is no other target, or no budget for it.
   */
  second?(): Picker | undefined
  /** Called instead of `done` when the exchange continues with the other picker. */
  resign?(failure?: AttemptFailure): void
  /**
   * The exchange is over, successful or not: nothing is in flight for this request any more. Called
   * exactly once. `ms`: its duration. `failure`: the last attempt failed, and no other was requested.
   * `status`: of the response, or of the error that took its place; 0: there was neither.
   */
  done(failure: AttemptFailure | undefined, ms: number, status: number): void
}

export interface TicketHolder {
  onAdmitted(): void
  onRefused(error: AriesError): void
}

/** Admits one request to a route with a latency target, and learns from its result. */
export interface Ticket {
  /** Call it before the first `pick`. The holder hears nothing after `onEnd`. */
  enter(holder: TicketHolder, recording: Recording | undefined): void
  /** It waits for a target. In an overload, it is refused if its first attempt is too late. */
  onQueued(holder: TicketHolder, awaitsSlot: boolean): void
  /** False: the targets are overloaded, so a hedge or the retry of a response would harm other requests. */
  readonly hasRoom: boolean
  onAttempt(): void
  onResponse(outcome: AttemptOutcome): void
  /** The exchange is over. `status`: as in the access log. */
  onEnd(status: number): void
}

/** Translates the URLs in the headers of a response. */
export interface UrlEdit {
  edit(response: ResponseHead, head: RequestHead): void
}

/** `steps`: of the route, if there is one. */
export type Plan = { readonly steps?: RouteSteps | undefined } & PlanKinds

type PlanKinds =
  | (Reply & { readonly kind: 'reply' })
  /** Also for an upgrade to an upstream: a 101 turns the exchange into a tunnel. */
  | {
      readonly kind: 'forward'
      readonly picker: Picker
      readonly ticket?: Ticket | undefined
      /** Path and query for the target. Undefined: as the client sent them. */
      readonly rewritten?: string | undefined
      /** `Host` for the target; empty: the target's own address. Undefined: as the client sent it. */
      readonly host?: string | undefined
      /** Rewrites URLs in the response to those that the client knows. */
      readonly urls?: UrlEdit | undefined
      /** Headers to add to the response of the target. */
      readonly answerHeaders?: HeaderPairs | undefined
      /** Connects the client's WebSocket to the worker that the task chose. */
      readonly handOn?: HandOn | undefined
    }
  /** The plan is not known yet. `ready` resolves to a function that makes it, if still needed. */
  | { readonly kind: 'wait'; readonly ready: Promise<() => Plan> }
  /**
   * The front handles the upgrade itself. The engine hands over the socket, paused and without
   * listeners, and the data that was read past the head. Call `resume()` after the listeners are
   * added.
   */
  | { readonly kind: 'take'; readonly take: (socket: UpgradedSocket, head: Buffer) => void }

/** The request with which a task forwards a WebSocket to a worker. */
export interface HandedOn extends Pick<RequestHead, 'target' | 'headers'> {
  /** `formatWorkerId` of the worker. */
  readonly worker: string
}

export type HandOn = (to: HandedOn, socket: UpgradedSocket, head: Buffer) => void

/** The connection of a client that asked for an upgrade, or its HTTP/2 stream. */
export type UpgradedSocket = Duplex & Pick<Connection, 'bytesRead' | 'bytesWritten' | 'destroySoon'>

export interface Planner {
  plan(head: RequestHead): Plan
}

/** The responses after which another upstream is tried, and how often for one request. */
export interface RetriedStatuses {
  readonly statuses: ReadonlySet<number>
  readonly retriesMax: number
}
