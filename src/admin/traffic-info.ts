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
}

export interface Counts {
  readonly requests: number
  readonly errors: number
  /** Requests that took more than a second. */
  readonly slow: number
}
