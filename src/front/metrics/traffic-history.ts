import {
  type Counts,
  countedSince,
  type TrafficCounts,
  type TrafficInfo,
  type TrafficSeries,
} from '../../admin/traffic-info.ts'
import { BOUNDS_MS, histogramOf, ROUTE, TARGET, type TrafficSum } from './metrics.ts'

export const INTERVAL_MS = 15_000
/** 15 minutes. */
const INTERVALS = 60
/** Minimum age of the current interval before it is shown, because shards report only once a second. */
const SHOWN_MS = 5_000
/** Most targets that `info` returns. */
const TARGETS_MAX = 200
const SLOW_MS = 1_000
/**
 * The trial of a configuration compares a route with at least this many of its latest requests. Fewer requests could not
 * show that a rise is no chance. With many more, a quiet route would be compared with another time of the day.
 */
const LATEST_REQUESTS_MIN = 100
const ALL = ''

/** The counters of a meter row from which rates are computed. */
interface Rates {
  readonly requests: number
  readonly errors: number
  readonly buckets: Float64Array
}

type Read = (row: Float64Array) => Rates

/** Requests, errors and p99 of an interval. */
const FIELDS = 3

interface Series {
  /** The counters at the end of the last interval. */
  before: Rates
  /** The newest interval is at the end. */
  readonly values: Float32Array
}

const NOTHING: Rates = { requests: 0, errors: 0, buckets: new Float64Array(BOUNDS_MS.length + 1) }

/**
 * The traffic of the last 15 minutes, for the page of the admin port. Every 15 seconds it records the sums of all
 * shards. Its size depends only on the numbers of routes and targets.
 */
export class TrafficHistory {
  readonly #routes = new Map<string, Series>()
  readonly #targets = new Map<string, Series>()
  /** By route: the last two readings that lie `LATEST_REQUESTS_MIN` apart. */
  #marks = new Map<string, { readonly older?: Counts | undefined; readonly newer?: Counts }>()
  /** Intervals that have ended. */
  #count = 0
  #sinceMs: number

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  /** Ends an interval. */
  record(sum: TrafficSum, nowMs: number): void {
    const seconds = (nowMs - this.#sinceMs) / 1_000
    this.#sinceMs = nowMs
    this.#count = Math.min(INTERVALS, this.#count + 1)
    add(this.#routes, withAll(sum.routes), routeRates, seconds)
    add(this.#targets, sum.targets, targetRates, seconds)
    this.#marks = new Map(
      Array.from(sum.routes, ([name, row]) => {
        const [marks, now] = [this.#marks.get(name) ?? {}, routeCounts(row)]
        const isDue = countedSince(marks.newer, now).requests >= LATEST_REQUESTS_MIN
        return [name, isDue ? { older: marks.newer, newer: now } : marks]
      }),
    )
  }

  info(sum: TrafficSum, nowMs: number): TrafficInfo {
    const ms = nowMs - this.#sinceMs
    const seconds = ms < SHOWN_MS ? undefined : ms / 1_000
    const routes = this.#series(this.#routes, withAll(sum.routes), routeRates, seconds)
    const targets = this.#series(this.#targets, sum.targets, targetRates, seconds)
    const { [ALL]: all = EMPTY, ...others } = Object.fromEntries(routes)
    return { all, routes: others, targets: Object.fromEntries(targets.slice(0, TARGETS_MAX)) }
  }

  counts(sum: TrafficSum): TrafficCounts {
    const all = (
      rows: ReadonlyMap<string, Float64Array>,
      read: (row: Float64Array, name: string) => Counts,
    ): Record<string, Counts> =>
      Object.fromEntries(Array.from(rows, ([name, row]) => [name, read(row, name)]))
    return {
      routes: all(sum.routes, routeCounts),
      targets: all(sum.targets, (row) => countsOf(targetRates(row))),
      recent: this.#series(this.#routes, sum.routes, routeRates, 1).map(([name]) => name),
      latest: all(sum.routes, (row, name) =>
        countedSince(this.#marks.get(name)?.older, routeCounts(row)),
      ),
    }
  }

  /** The 99th percentile of a target in the last interval in which it had responses. */
  p99MsOf(target: string, sum: TrafficSum): number | undefined {
    const row = sum.targets.get(target)
    if (row === undefined) return undefined
    const { before = NOTHING, values = NO_VALUES } = this.#targets.get(target) ?? {}
    const ms = [...values, ...pointOf(targetRates(row), before, 1)].findLast(
      (value, i) => i % FIELDS === 2 && value > 0,
    )
    return ms && rounded(ms)
  }

  /** Sorted by requests, most first. `seconds`: length of the current interval; undefined to leave it out. */
  #series(
    known: ReadonlyMap<string, Series>,
    rows: ReadonlyMap<string, Float64Array>,
    read: Read,
    seconds: number | undefined,
  ): [string, TrafficSeries][] {
    const found: { name: string; series: TrafficSeries; requests: number }[] = []
    for (const [name, row] of rows) {
      const { before = NOTHING, values = NO_VALUES } = known.get(name) ?? {}
      const all = [...values.subarray(-FIELDS * this.#count || values.length)]
      if (seconds !== undefined) all.push(...pointOf(read(row), before, seconds))
      const of = (field: number): number[] => all.filter((_, i) => i % FIELDS === field)
      const requestsPerSecond = of(0).map(rounded)
      const requests = requestsPerSecond.reduce((a, b) => a + b, 0)
      if (requests === 0) continue
      const errorsPerSecond = of(1).map(rounded)
      const p99Ms = of(2).map((ms) => (ms === 0 ? null : rounded(ms)))
      found.push({ name, series: { requestsPerSecond, errorsPerSecond, p99Ms }, requests })
    }
    found.sort((a, b) => b.requests - a.requests)
    return found.map(({ name, series }) => [name, series])
  }
}

const NO_VALUES = new Float32Array(FIELDS * INTERVALS)
const EMPTY: TrafficSeries = { requestsPerSecond: [], errorsPerSecond: [], p99Ms: [] }

/** Adds an interval to each series. Those of removed routes and targets are dropped. */
function add(
  into: Map<string, Series>,
  rows: ReadonlyMap<string, Float64Array>,
  read: Read,
  seconds: number,
): void {
  for (const name of into.keys()) if (!rows.has(name)) into.delete(name)
  for (const [name, row] of rows) {
    const now = read(row)
    const series = into.get(name) ?? { before: NOTHING, values: NO_VALUES.slice() }
    series.values.copyWithin(0, FIELDS)
    series.values.set(pointOf(now, series.before, seconds), FIELDS * (INTERVALS - 1))
    series.before = now
    into.set(name, series)
  }
}

function countsOf({ requests, errors, buckets }: Rates): Counts {
  const slow = buckets.subarray(BOUNDS_MS.findIndex((ms) => ms >= SLOW_MS) + 1)
  return { requests, errors, slow: slow.reduce((a, b) => a + b, 0) }
}

function routeCounts(row: Float64Array): Counts {
  return { ...countsOf(routeRates(row)), abandoned: row[ROUTE.clientAborts]! }
}

function pointOf(now: Rates, before: Rates, seconds: number): [number, number, number] {
  // Counters restart at 0 when a route was removed and added again.
  const from = now.requests < before.requests ? NOTHING : before
  const buckets = now.buckets.map((count, i) => Math.max(0, count - from.buckets[i]!))
  const errors = Math.max(0, now.errors - from.errors)
  return [(now.requests - from.requests) / seconds, errors / seconds, quantile(buckets, 0.99)]
}

function routeRates(row: Float64Array): Rates {
  const aborted = row[ROUTE.targetAborts]!
  const answered = row.subarray(ROUTE['1xx'], ROUTE['5xx'] + 1).reduce((a, b) => a + b, 0)
  return {
    requests: answered + aborted + row[ROUTE.clientAborts]!,
    errors: row[ROUTE['5xx']]! + aborted,
    buckets: histogramOf(row, ROUTE.duration).counts.slice(),
  }
}

function targetRates(row: Float64Array): Rates {
  const { counts } = histogramOf(row, TARGET.responseTime)
  return {
    requests: row[TARGET.attempts]!,
    errors: row[TARGET['5xx']]! + row[TARGET.connectErrors]! + row[TARGET.responseErrors]!,
    // The server of a TCP listener has no responses, so its time to connect counts.
    buckets: (counts.some((count) => count > 0)
      ? counts
      : histogramOf(row, TARGET.connectTime).counts
    ).slice(),
  }
}

/** Adds the row `ALL`, which has the sums of all routes. */
function withAll(routes: ReadonlyMap<string, Float64Array>): ReadonlyMap<string, Float64Array> {
  const [first, ...others] = routes.values()
  if (first === undefined) return routes
  const all = first.slice()
  for (const row of others) for (let i = 0; i < all.length; i++) all[i]! += row[i]!
  return new Map([...routes, [ALL, all]])
}

/** Interpolates within the bucket, as Prometheus does. 0: there were no responses. */
export function quantile(buckets: Float64Array, part: number): number {
  const count = buckets.reduce((a, b) => a + b, 0)
  let left = part * count
  if (count === 0) return 0
  for (const [i, bound] of BOUNDS_MS.entries()) {
    const below = BOUNDS_MS[i - 1] ?? 0
    if (left <= buckets[i]!) return below + ((bound - below) * left) / buckets[i]!
    left -= buckets[i]!
  }
  return BOUNDS_MS.at(-1)!
}

/** Three digits are enough, and keep the answer short. */
function rounded(value: number): number {
  return Number(value.toPrecision(3))
}
