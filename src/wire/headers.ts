import type { Address } from '../base/address.ts'
import { parseLength } from './http1/fields.ts'

/**
 * Headers between front, pool and host. The front removes headers that start with `aries-` from
 * client requests, so that a client cannot pose as a member.
 */
export const HEADER = {
  /**
   * To a host: `class/key` (see `formatWorkerId`). From a pool: the worker that a task hands a
   * WebSocket on to. The other headers are those of the request to that worker.
   */
  worker: 'aries-worker',
  /** From a pool, beside `worker`: path and query of the request to that worker. */
  target: 'aries-target',
  /** To a host: the epoch that the front has cached. The host may have a newer one. */
  epoch: 'aries-epoch',
  /**
   * To a host: `node;host:port`, its own address as the front knows it. If nobody owns the worker, the host
   * claims it. Its response then has `owner`.
   */
  claim: 'aries-claim',
  /**
   * The request may have reached an earlier owner, whose answer was lost. The host refuses it if an earlier owner has
   * committed turns: the request may have been one of them.
   */
  ifNew: 'aries-if-new',
  /** To a host: name of the called method. The body holds its arguments (`Outgoing`). */
  call: 'aries-call',
  /** Sent with each call. A running host of 0.9.0 expects it, and otherwise refuses a result that is a stream. */
  streams: 'aries-streams',
  /** Both ends of a session link send it. A running member of 0.9.0 expects it, and otherwise limits messages to 4 MiB. */
  data: 'aries-data',
  /** To a host: the workers that are waiting for this call, outermost first (see `formatChain`). */
  chain: 'aries-chain',
  /** To a host, with a call: see `FirstClient`. */
  firstClient: 'aries-first-client',
  /** To a pool or host: who sent the `Idempotency-Key` (see `formatHolder`). */
  holder: 'aries-holder',
  /** To a pool or host: the address of a client behind a trusted proxy. It may have written the start of `X-Forwarded-For`. */
  client: 'aries-client',
  /** To a pool or host: the name of the task. */
  task: 'aries-task',
  /**
   * Beside `task`: the worker that the task will probably call; empty if unknown. To the front: the worker that the
   * task has called if it is a different one, or `HOLDS`.
   */
  called: 'aries-called',
  /** To a pool, host or data port: the cluster token, when the configuration has a key. */
  auth: 'aries-auth',
  /** To an admin port: the member that the request is for. */
  member: 'aries-member',
  /** To the client: the node that responded. To a host: the node of the calling worker or task. */
  node: 'aries-node',
  /** To the front: `node;host:port;epoch` of the owner, when the responding host is not the owner. */
  owner: 'aries-owner',
  /**
   * To the front: an error code. A request that got 421 with `ARIES_E_NOT_OWNER` was not applied
   * and may be sent again.
   */
  fault: 'aries-fault',
  /** To the front, when it opens a link: the number of threads. Each thread has its own link. */
  threads: 'aries-threads',
  /** To the front: the name of the link that it opens. To a pool: the name of a link that was lost. */
  link: 'aries-link',
  /** To the front: how many requests of the lost link had begun, in the order they were sent. */
  begun: 'aries-begun',
  /** To the front, from pools and optionally from upstreams: see `parseLoad` and `LACKS_TASK`. */
  load: 'aries-load',
  /**
   * To a pool or host: the latency target of the route. To the front: the milliseconds that the request has waited for its
   * turn, or for a thread of its own, behind requests with the same target. A host says nothing if there was no wait.
   */
  wait: 'aries-wait',
} as const

/** A wait is reported only if requests with the same target have caused this part of it. The judge sees other waits whole. */
export const OWN_WAIT_PART = 0.75

/** The task uses so much CPU time that it must not run beside workers. */
export const HOLDS = '!'

/**
 * The value of `HEADER.load` beside `HEADER.fault`: the pool does not know the task, or its module does not load there. So
 * the task has not begun. Fronts keep that header from clients.
 */
export const LACKS_TASK = 'lacks-task'

/** `Upgrade` protocol for a connection to a host or pool that carries many requests: see `MuxLink`. */
export const LINK_PROTOCOL = 'aries-link'

/** Where a host process listens. */
export interface HostAddress extends Address {
  readonly node: string
}

/** The address of a worker's owner. */
export interface OwnerAddress extends HostAddress {
  readonly epoch: number
}

export function formatOwner(owner: OwnerAddress): string {
  return `${owner.node};${owner.host}:${owner.port};${owner.epoch}`
}

export function parseOwner(text: string): OwnerAddress | undefined {
  const match = /^([a-z][a-z0-9-]*);(.+):(\d{1,5});(\d{1,15})$/.exec(text)
  if (!match) return undefined
  return { node: match[1]!, host: match[2]!, port: Number(match[3]), epoch: Number(match[4]) }
}

/** The load that a target reports with a response. */
export interface PoolLoad {
  /** Requests in progress when it responded, not counting this one. */
  readonly requests: number
  /** Requests that it serves at the same time. Further requests wait. */
  readonly threads: number
}

/** Parses `requests/threads`, e.g. `3/4`. Undefined when the text is not a load. */
export function parseLoad(text: string): PoolLoad | undefined {
  const slash = text.indexOf('/')
  const requests = parseLength(text.slice(0, slash))
  const threads = parseLength(text.slice(slash + 1))
  const isLoad = slash > 0 && slash <= 6 && threads > 0 && threads < 10_000 && requests >= 0
  return isLoad ? { requests, threads } : undefined
}

/**
 * The scheme of the client's request, from the front's `X-Forwarded-Proto`. If it lists several,
 * the last one counts.
 */
export function schemeOf(proto: string | undefined): 'http' | 'https' {
  return proto !== undefined && /(^|,)\s*https\s*$/i.test(proto) ? 'https' : 'http'
}
