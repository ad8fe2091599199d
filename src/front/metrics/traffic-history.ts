import {
  type Counts,
  countedSince,
  nameOfRow,
  type TrafficCounts,
  type TrafficInfo,
  type TrafficSeries,
  UNROUTED,
} from '../../admin/traffic-info.ts'
import type { RouteTraffic } from '../../wire/rpc.ts'
import { BOUNDS_MS, histogramOf, ROUTE, TARGET, TrafficSum } from './metrics.ts'

export const READING_MS = 5_000
/** The readings of an interval of the history, and its intervals: 15 seconds and 15 minutes. */
const INTERVAL_READINGS = 3
const INTERVALS = 60
/** The readings that are kept: a minute. Present figures are those since the third last: 10 to 15 seconds. */
const READINGS = 13
const PRESENT_READINGS = 3
/** A route fails if most of its requests do, and so many. One with few requests is judged by up to a minute. */
const FAILED_MIN = 3
const JUDGED_MIN = 10
/** Most targets that `info` returns. */
const TARGETS_MAX = 200
const SLOW_MS = 1_000
/**
 * The trial of a configuration compares a route with at least this many of its latest requests. Fewer requests could not
 * show that a rise is no chance. With many more, a quiet route would be compared with another time of the day.
 */
const LATEST_REQUESTS_MIN = 100
const ALL = ''
const RESPONSES = [ROUTE.begun, ROUTE['2xx'], ROUTE['3xx'], ROUTE['4xx'], ROUTE['5xx']]

type Rows = ReadonlyMap<string, Float64Array>

/** The counters of a meter row from which rates are computed. */
interface Rates {
  readonly requests: number
  readonly errors: number
  readonly gaveUp: number
  readonly buckets: Float64Array
}

type Point = readonly [requests: number, errors: number, gaveUp: number, p99Ms: number]

const IDLE: Point = [0, 0, 0, 0]

interface Reading {
  readonly sum: TrafficSum
  /** When the shards have counted it. */
  readonly countedMs: number
}

/** The rates between two readings. Rows without requests are left out. */
type Interval = Readonly<Record<'routes' | 'targets', ReadonlyMap<string, Point>>>

/** The traffic of a front, for its status and the page: now, and in the last 15 minutes. */
export class TrafficHistory {
  readonly #shards: { traffic(): TrafficSum; readonly countedMs: number }
  /** The oldest first, like the intervals. */
  #readings: readonly Reading[]
  #intervals: readonly Interval[] = []
  #count = 0
  /** By route: the last two readings that lie `LATEST_REQUESTS_MIN` apart. */
  #marks = new Map<string, { readonly older?: Counts | undefined; readonly newer?: Counts }>()
  /** Until the next report of a shard. */
  #known: (Reading & Interval) | undefined

  constructor(shards: { traffic(): TrafficSum; readonly countedMs: number }) {
    this.#shards = shards
    this.#readings = [{ sum: new TrafficSum(), countedMs: shards.countedMs }]
  }

  /** Call it every `READING_MS`. Returns whether an interval has ended. */
  read(): boolean {
    const now = { sum: this.#shards.traffic(), countedMs: this.#shards.countedMs }
    const start = this.#readingBefore(INTERVAL_READINGS)
    this.#readings = [...this.#readings, now].slice(-READINGS)
    this.#known = undefined
    // Only routes are judged by older readings, and there may be thousands of targets.
    this.#readings.at(-1 - INTERVAL_READINGS - 1)?.sum.targets.clear()
    if (++this.#count % INTERVAL_READINGS !== 0) return false
    this.#intervals = [...this.#intervals, between(start, now)].slice(-INTERVALS)
    this.#marks = new Map(
      Array.from(now.sum.byName().routes, ([name, row]) => {
        const [marks, counts] = [this.#marks.get(name) ?? {}, routeCounts(row)]
        const isDue = countedSince(marks.newer, counts).requests >= LATEST_REQUESTS_MIN
        return [name, isDue ? { older: marks.newer, newer: counts } : marks]
      }),
    )
    return true
  }

  /** The counters of each route's name, a minute ago. */
  get minuteAgo(): TrafficSum['routes'] {
    return this.#readings[0]!.sum.byName().routes
  }

  /** By row. Idle routes are left out. */
  routes(): Record<string, RouteTraffic> {
    const present = this.#present
    const start = this.#readingBefore(PRESENT_READINGS)
    const entries = [...present.sum.routes].flatMap(([name, row]) => {
      const [requestsPerSecond, errorsPerSecond, gaveUpPerSecond] = present.routes.get(name) ?? IDLE
      const [inFlight, failing] = [
        row[ROUTE.inFlight]!,
        this.#failing(name, row) ?? this.#stalled(name, row),
      ]
      if (requestsPerSecond + inFlight === 0 && !failing) return []
      const responds = hasResponded(row, start.sum.routes.get(name))
      const rates = { requestsPerSecond, errorsPerSecond, gaveUpPerSecond, inFlight, responds }
      return [[name, { ...rates, ...(failing && { failing }) }] as const]
    })
    return Object.fromEntries(entries)
  }

  info(): TrafficInfo {
    const present = this.#present
    const intervals = [...this.#intervals, present]
    const series = (kind: keyof Interval, names: Iterable<string>): [string, TrafficSeries][] =>
      [...names].flatMap((name) => {
        const points = intervals.map((each) => each[kind].get(name) ?? IDLE)
        return points.some((point) => point !== IDLE) ? [[name, seriesOf(points)]] : []
      })
    const targets = series('targets', present.sum.targets.keys())
    const requestsOf = ([, each]: [string, TrafficSeries]): number => sum(each.requestsPerSecond)
    if (targets.length > TARGETS_MAX) targets.sort((a, b) => requestsOf(b) - requestsOf(a))
    return {
      all: series('routes', [ALL])[0]?.[1] ?? seriesOf([]),
      routes: Object.fromEntries(series('routes', present.sum.routes.keys())),
      targets: Object.fromEntries(targets.slice(0, TARGETS_MAX)),
    }
  }

  counts(): TrafficCounts {
    const { routes, targets } = this.#shards.traffic().byName()
    const all = (rows: Rows, read: (row: Float64Array, name: string) => Counts) =>
      Object.fromEntries(Array.from(rows, ([name, row]) => [name, read(row, name)]))
    const used = [...this.#intervals, this.#present].flatMap((each) => [...each.routes.keys()])
    return {
      routes: all(routes, routeCounts),
      targets: all(targets, (row, name) => countsOf(targetRates(row, name))),
      recent: [...new Set(used.map(nameOfRow))].filter((name) => routes.has(name)),
      latest: all(routes, (row, name) =>
        countedSince(this.#marks.get(name)?.older, routeCounts(row)),
      ),
    }
  }

  /** Undefined: the target has had no response in the last seconds. */
  p99MsOf(target: string): number | undefined {
    return this.#present.targets.get(target)?.[3] || undefined
  }

  /** The requests that have matched no route since the start. */
  get unrouted(): number {
    const row = this.#present.sum.routes.get(UNROUTED)
    return row ? routeRates(row).requests : 0
  }

  get #present(): Reading & Interval {
    const { countedMs } = this.#shards
    if (this.#known?.countedMs === countedMs) return this.#known
    const now = { sum: this.#shards.traffic(), countedMs }
    this.#known = { ...now, ...between(this.#readingBefore(PRESENT_READINGS), now) }
    return this.#known
  }

  #readingBefore(count: number): Reading {
    return this.#readings.at(-count) ?? this.#readings[0]!
  }

  /** Patient clients, such as browsers, give up late. Until then their requests pile up at a route that is usually quick. */
  #stalled(name: string, row: Float64Array): RouteTraffic['failing'] {
    const start = this.#readingBefore(PRESENT_READINGS)
    const before = start.sum.routes.get(name)
    const waiting = row[ROUTE.inFlight]! - (before?.[ROUTE.inFlight] ?? 0)
    if (before === undefined || waiting < JUDGED_MIN || hasResponded(row, before)) return
    const medianMs = quantile(histogramOf(before, ROUTE.duration).counts, 0.5)
    if (medianMs === 0 || medianMs > SLOW_MS) return
    const withinMs = Math.round(this.#present.countedMs - start.countedMs)
    return { requests: waiting, errors: 0, gaveUp: 0, withinMs }
  }

  #failing(name: string, row: Float64Array): RouteTraffic['failing'] {
    if (row[ROUTE['5xx']]! + row[ROUTE.targetAborts]! + row[ROUTE.gaveUp]! < FAILED_MIN) return
    for (let count = PRESENT_READINGS; ; count++) {
      const start = this.#readingBefore(count)
      const { requests, errors, gaveUp } = routeRates(gained(row, start.sum.routes.get(name)))
      if (requests < JUDGED_MIN && count < this.#readings.length) continue
      const failed = errors + gaveUp
      if (failed < FAILED_MIN || failed <= requests / 2) return
      const withinMs = Math.round(this.#present.countedMs - start.countedMs)
      return { requests, errors, gaveUp, withinMs }
    }
  }
}

function between(start: Reading, end: Reading): Interval {
  const seconds = Math.max(1, (end.countedMs - start.countedMs) / 1_000)
  const gains = (kind: keyof Interval): Map<string, Float64Array> =>
    new Map(
      Array.from(end.sum[kind], ([name, row]) => [name, gained(row, start.sum[kind].get(name))]),
    )
  const points = (
    rows: Rows,
    read: (row: Float64Array, name: string) => Rates,
  ): Map<string, Point> => {
    const found = new Map<string, Point>()
    for (const [name, row] of rows) {
      const { requests, errors, gaveUp, buckets } = read(row, name)
      const p99Ms = rounded(quantile(buckets, 0.99))
      const rate = (count: number): number => rounded(count / seconds)
      if (requests + errors + gaveUp + p99Ms > 0)
        found.set(name, [rate(requests), rate(errors), rate(gaveUp), p99Ms])
    }
    return found
  }
  return {
    routes: points(withAll(gains('routes')), routeRates),
    targets: points(gains('targets'), targetRates),
  }
}

/** What the counters of a row have gained. They restart at 0 when a route was removed and added again. */
function gained(row: Float64Array, before: Float64Array | undefined): Float64Array {
  // The last value is the sum of a histogram.
  if (before === undefined || row.at(-1)! < before.at(-1)!) return row
  const gains = row.slice()
  for (let i = 0; i < gains.length; i++) gains[i] = Math.max(0, gains[i]! - before[i]!)
  return gains
}

/** A stream or a tunnel counts when it begins. What the front answers itself only ends. */
function hasResponded(row: Float64Array, before: Float64Array | undefined): boolean {
  return RESPONSES.some((field) => row[field]! !== (before?.[field] ?? 0))
}

function seriesOf(points: readonly Point[]): TrafficSeries {
  return {
    requestsPerSecond: points.map((point) => point[0]),
    errorsPerSecond: points.map((point) => point[1]),
    gaveUpPerSecond: points.map((point) => point[2]),
    p99Ms: points.map((point) => point[3] || null),
  }
}

function sum(values: Iterable<number>): number {
  let total = 0
  for (const value of values) total += value
  return total
}

function countsOf({ requests, errors, buckets }: Rates): Counts {
  const slow = buckets.subarray(BOUNDS_MS.findIndex((ms) => ms >= SLOW_MS) + 1)
  return { requests, errors, slow: sum(slow) }
}

function routeCounts(row: Float64Array): Counts {
  return { ...countsOf(routeRates(row)), abandoned: row[ROUTE.clientAborts]! }
}

function routeRates(row: Float64Array): Rates {
  const aborted = row[ROUTE.targetAborts]!
  const answered = sum(row.subarray(ROUTE['1xx'], ROUTE['5xx'] + 1))
  return {
    requests: answered + aborted + row[ROUTE.clientAborts]!,
    errors: row[ROUTE['5xx']]! + aborted,
    gaveUp: row[ROUTE.gaveUp]!,
    buckets: histogramOf(row, ROUTE.duration).counts,
  }
}

function targetRates(row: Float64Array, name: string): Rates {
  const isRaw = name.startsWith('tcp://')
  return {
    requests: row[TARGET.attempts]!,
    errors: row[TARGET['5xx']]! + row[TARGET.connectErrors]! + row[TARGET.responseErrors]!,
    gaveUp: row[TARGET.gaveUp]!,
    // The server of a TCP listener has no responses, so its time to connect counts.
    buckets: isRaw
      ? histogramOf(row, TARGET.connectTime).counts
      : histogramOf(row, TARGET.responseTime).counts,
  }
}

/** Adds the row `ALL`, which has the sums of all routes. */
function withAll(routes: Rows): Rows {
  const [first, ...others] = routes.values()
  if (first === undefined) return routes
  const all = first.slice()
  for (const row of others) for (let i = 0; i < all.length; i++) all[i]! += row[i]!
  return new Map([...routes, [ALL, all]])
}

/** Interpolates within the bucket, as Prometheus does. 0: there were no responses. */
export function quantile(buckets: Float64Array, part: number): number {
  const count = sum(buckets)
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
