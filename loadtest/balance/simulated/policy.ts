import type { Clock, Random } from '../../../src/base/world.ts'

export interface Response {
  readonly status: number
  readonly retryAfterSeconds: number | undefined
  /** The value of `aries-load`. */
  readonly load: string | undefined
}

/** One request, as a balancer sees it. */
export interface Call {
  /** Returns the server of the next attempt; undefined: the request fails. `isRefused`: the last one refused to connect. */
  pick(isRefused: boolean): number | undefined
  /** False: the balancer drops the response, and picks again. */
  answered(response: Response): boolean
  /** The response is an event stream. */
  lasts(): void
  /** The response has ended, or the client has left. */
  done(): void
}

export interface PolicyInit {
  readonly servers: number
  readonly random: Random
  readonly clock: Clock
  /** What a health check finds. */
  readonly isDown: (server: number) => boolean
}

/** Starts one balancer, and returns the function that begins a request. */
export type Policy = (init: PolicyInit) => (path: string) => Call
