/** Traffic of one front in the last 15 minutes. */
export interface TrafficInfo {
  /** All routes together. */
  readonly all: TrafficSeries
  /** By name of the route in the metrics. Routes without requests are missing. */
  readonly routes: Readonly<Record<string, TrafficSeries>>
  /** By node or URL of the upstream: those with the most requests. */
  readonly targets: Readonly<Record<string, TrafficSeries>>
}

/** One value for each interval of 15 seconds, oldest first. */
export interface TrafficSeries {
  readonly requestsPerSecond: readonly number[]
  /** Responses with status 500 to 599, and requests without a whole response. */
  readonly errorsPerSecond: readonly number[]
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
