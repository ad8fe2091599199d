import { nameOfRoute, positionOf } from '../config/routes.ts'
import type { Route } from '../config/schema.ts'

/** The row of the requests that match no route. */
export const UNROUTED = '(no route)'
/** The row that routes or targets without their own share. */
export const OTHERS = '(others)'

/** The row of each route's traffic: its name in the metrics, with ` #2` for the second route of that name. */
export function rowsOfRoutes(
  routes: readonly Pick<Route, 'name' | 'listener' | 'host' | 'path' | 'position'>[],
): string[] {
  const positions = new Map<string, number[]>()
  return routes.map((route, order) => {
    const [name, position] = [nameOfRoute(route), positionOf(route, order)]
    const known = positions.get(name) ?? []
    if (!known.includes(position)) positions.set(name, [...known, position])
    const index = positions.get(name)!.indexOf(position)
    return index === 0 ? name : `${name} #${index + 1}`
  })
}

export function nameOfRow(row: string): string {
  return row.replace(/ #\d+$/, '')
}

/** Traffic of one front in the last 15 minutes. */
export interface TrafficInfo {
  /** All routes together. */
  readonly all: TrafficSeries
  /** By the `row` of the route, or `(no route)`. Routes without requests are missing. */
  readonly routes: Readonly<Record<string, TrafficSeries>>
  /** By node or URL of the upstream: those with the most requests. */
  readonly targets: Readonly<Record<string, TrafficSeries>>
}

/** One value for each interval of 15 seconds, oldest first, and then the present one: that of the last 10 to 15 seconds. */
export interface TrafficSeries {
  readonly requestsPerSecond: readonly number[]
  /** Responses with status 500 to 599, and requests without a whole response. */
  readonly errorsPerSecond: readonly number[]
  /** Requests whose client gave up waiting. Absent: the front runs 0.9.0. */
  readonly gaveUpPerSecond?: readonly number[]
  /** Time that 99% of the responses took at most. Null: there were none. */
  readonly p99Ms: readonly (number | null)[]
}

/** What a front has counted since its start. */
export interface TrafficCounts {
  readonly routes: Readonly<Record<string, Counts>>
  readonly targets: Readonly<Record<string, Counts>>
  /** The routes that had requests in the last 15 minutes. */
  readonly recent: readonly string[]
  /** The latest requests of each route: at least a hundred, if it has had so many. */
  readonly latest: Readonly<Record<string, Counts>>
}

export interface Counts {
  readonly requests: number
  readonly errors: number
  /** Requests that took more than a second. */
  readonly slow: number
  /** Requests whose client left before the end of the response. Only routes count them. */
  readonly abandoned?: number
}

export const NO_COUNTS: Counts = { requests: 0, errors: 0, slow: 0, abandoned: 0 }

export function addCounts(a: Counts, b: Counts, sign: 1 | -1 = 1): Counts {
  return {
    requests: a.requests + sign * b.requests,
    errors: a.errors + sign * b.errors,
    slow: a.slow + sign * b.slow,
    abandoned: (a.abandoned ?? 0) + sign * (b.abandoned ?? 0),
  }
}

/** What was counted between two readings. Counters restart at 0 when a route was removed and added again. */
export function countedSince(earlier: Counts | undefined, now: Counts): Counts {
  return !earlier || now.requests < earlier.requests ? now : addCounts(now, earlier, -1)
}
