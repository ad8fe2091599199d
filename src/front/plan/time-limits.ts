/** The time limits of an exchange: those of the front, of its route and of its client. */

import { limitReached } from '../../base/limits.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { type Terms, TIME_LIMITS, type TimeLimit } from '../../route/step.ts'

/** Timeouts of one exchange. */
export interface ForwardTimes extends Readonly<Record<TimeLimit, number>> {
  /** See `connectTimeoutOf`. */
  readonly connectTimeoutMs: number | undefined
  /** Names of the settings that the route overrides. The others come from `front`. */
  readonly own: readonly string[]
  /** `requestTimeoutMs` comes from the client (`grpc-timeout`). */
  readonly byClient?: true
}

export function timesOf(front: ConfigFile['front'], limits: Terms['limits'] = {}): ForwardTimes {
  const times = TIME_LIMITS.map((name) => [
    name,
    (limits[name] ?? front[name]) || Number.POSITIVE_INFINITY,
  ])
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

/** The setting from which a time limit comes. */
function settingOf(times: ForwardTimes, limit: TimeLimit): string {
  return times.own.includes(limit) ? `routes[].limits.${limit}` : `front.${limit}`
}

/** Counts that `what` did not happen in time, and returns the message. A client's own deadline is not counted. */
export function reportTimeout(times: ForwardTimes, limit: TimeLimit, what: string): string {
  if (times.byClient && limit === 'requestTimeoutMs')
    return `${what} within its grpc-timeout (${times[limit]} ms)`
  limitReached(settingOf(times, limit), `${what} within ${times[limit]} ms`)
  const setting = times.own.includes(limit) ? `limits.${limit} of the route` : `front.${limit}`
  return `${what} within ${setting} (${times[limit]} ms)`
}
