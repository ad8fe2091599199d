/**
 * Metrics per route and per target of one shard. A request adds to the fields of plain arrays and
 * allocates nothing. Once a second the shard sends its rows to the main thread, which adds up the rows of
 * all shards on demand.
 */
import type { MetricTable } from '../../admin/metrics.ts'
import { OPTIONS, type OptionField } from '../../route/options/list.ts'
import {
  counter,
  type FieldMetric,
  fieldTable,
  gauge,
  type Histogram,
  histogramTable,
} from './field-metrics.ts'
import { BY_CODE } from './metrics.ts'

/** Most routes and targets with their own row. All others share one row. */
export const METERED_ROUTES_MAX = 256
const METERED_TARGETS_MAX = 2_048
/** Name of the shared row. */
export const OTHERS = '(others)'

/** Upper bounds of the histograms in milliseconds, each twice the one before: 0.25 ms to 33 s. */
export const BOUNDS_MS: readonly number[] = Array.from({ length: 18 }, (_, i) => 0.25 * 2 ** i)
/** The last bucket is for values above the last bound. */
const BUCKETS = BOUNDS_MS.length + 1

/** The metrics of all routes, or of all targets. A row has the numbers of one. */
interface RowKind<F extends string> {
  /** The index of each field. That of a histogram has its buckets, followed by the sum in milliseconds. */
  readonly at: Readonly<Record<F, number>>
  readonly length: number
  /** Indices of the gauges. Those of an ended shard no longer count. */
  readonly gauges: readonly number[]
  readonly table: MetricTable<TrafficSum>
}

/** `histograms`: the name of the metric and the measured time, by field. */
function rowKind<F extends string, H extends string>(
  label: 'route' | 'target',
  metrics: readonly FieldMetric<F>[],
  histograms: Readonly<Record<H, readonly [name: string, what: string]>>,
): RowKind<F | H> {
  const fields = metrics.flatMap(({ fields }) => fields.map(([field]) => field))
  const times = Object.keys(histograms) as H[]
  const at = Object.fromEntries([
    ...fields.map((field, i) => [field, i]),
    ...times.map((field, i) => [field, fields.length + i * (BUCKETS + 1)]),
  ]) as Record<F | H, number>
  const rowsOf = <T>(sum: TrafficSum, read: (row: Float64Array) => T) =>
    Array.from(sum[`${label}s`], ([id, row]) => [{ [label]: id }, read(row)] as const)
  return {
    at,
    length: fields.length + times.length * (BUCKETS + 1),
    gauges: metrics.flatMap(({ kind, fields }) =>
      kind === 'gauge' ? fields.map(([field]) => at[field]) : [],
    ),
    table: [
      ...fieldTable(metrics, [label], (sum: TrafficSum) =>
        rowsOf(sum, (row) => (field: F) => row[at[field]]!),
      ),
      ...times.flatMap((field) => {
        const [name, what] = histograms[field]
        return histogramTable({ name, what, boundsMs: BOUNDS_MS }, [label], (sum: TrafficSum) =>
          rowsOf(sum, (row) => histogramOf(row, at[field])),
        )
      }),
    ],
  }
}

const ROUTES = rowKind(
  'route',
  [
    counter(
      'aries_front_route_requests_total',
      `Answered requests of each route by status class. A route is named by its host and path. The first ${METERED_ROUTES_MAX} routes have their own values; all others share \`(others)\`.`,
      BY_CODE,
    ),
    counter(
      'aries_front_route_aborts_total',
      'Requests without a complete response: the client left (`client`), or the target aborted its response (`target`).',
      { by: { client: 'clientAborts', target: 'targetAborts' } },
    ),
    counter(
      'aries_front_route_bytes_total',
      'Bytes of request bodies (`in`) and response bodies (`out`), without tunnels and WebSockets.',
      { direction: { in: 'bytesIn', out: 'bytesOut' } },
    ),
    gauge('aries_front_route_requests_in_flight', 'Requests in flight.', 'inFlight'),
    gauge(
      'aries_front_route_requests_queued',
      'Requests that wait in the queue because every target is full.',
      'queued',
    ),
    counter('aries_front_route_retries_total', 'Attempts after the first.', 'retries'),
    counter(
      'aries_front_route_redispatches_total',
      'Attempts after the first that went to another target than the previous attempt.',
      'redispatches',
    ),
    ...OPTIONS.flatMap(({ routeCounters = [] }) => routeCounters.map((each) => counter(...each))),
  ],
  {
    queueTime: [
      'aries_front_route_queue_seconds',
      'Time that queued requests waited because every target was full',
    ],
    duration: [
      'aries_front_route_duration_seconds',
      'Time from the request head to the last byte of the response, without tunnels',
    ],
  },
)
export const ROUTE = ROUTES.at

const TARGETS = rowKind(
  'target',
  [
    counter(
      'aries_front_target_attempts_total',
      `Attempts to send a request or a raw connection to each target. A target is a node or an upstream. The first ${METERED_TARGETS_MAX} targets have their own values; all others share \`(others)\`.`,
      'attempts',
    ),
    counter(
      'aries_front_target_responses_total',
      'Responses of each target by status class, including responses that were dropped to try another target.',
      BY_CODE,
    ),
    counter(
      'aries_front_target_connect_errors_total',
      'Attempts without a connection: refused, timed out, or no free connection.',
      'connectErrors',
    ),
    counter(
      'aries_front_target_response_errors_total',
      'Attempts without a complete response: aborted, timed out, or not HTTP.',
      'responseErrors',
    ),
    counter(
      'aries_front_target_bytes_total',
      'Bytes sent to each target (`out`) and received from it (`in`): bodies and raw connections.',
      { direction: { out: 'bytesSent', in: 'bytesReceived' } },
    ),
    gauge(
      'aries_front_target_requests_in_flight',
      'Requests, tunnels and raw connections in flight at each target.',
      'inFlight',
    ),
    gauge(
      'aries_front_target_connections',
      'Open connections to each target, including idle ones. `aries_front_target_connect_seconds_count` has the total so far.',
      'connections',
    ),
  ],
  {
    connectTime: ['aries_front_target_connect_seconds', 'Time to open a connection, including TLS'],
    responseTime: [
      'aries_front_target_response_seconds',
      'Time from sending the request to receiving the response head',
    ],
  },
)
export const TARGET = TARGETS.at

export const TRAFFIC_METRICS: MetricTable<TrafficSum> = [...ROUTES.table, ...TARGETS.table]

export class RouteMeter {
  readonly values = new Float64Array(ROUTES.length)

  /** A request has matched the route. */
  began(): void {
    this.values[ROUTE.inFlight]! += 1
  }

  /** The request is over. `status`: 499 when the client left, 0 when the response was aborted. */
  ended(status: number, bytesIn: number, bytesOut: number, ms: number): void {
    const { values } = this
    values[ROUTE.inFlight]! -= 1
    values[ROUTE.bytesIn]! += bytesIn
    values[ROUTE.bytesOut]! += bytesOut
    if (status === 499) values[ROUTE.clientAborts]! += 1
    else if (status === 0) values[ROUTE.targetAborts]! += 1
    else countClass(values, ROUTE['1xx'], status)
    // The duration of a tunnel says nothing about the route.
    if (status !== 101) observe(values, ROUTE.duration, ms)
  }

  /** The request waits because every target is full. */
  queued(): void {
    this.values[ROUTE.queued]! += 1
  }

  unqueued(ms: number): void {
    this.values[ROUTE.queued]! -= 1
    observe(this.values, ROUTE.queueTime, ms)
  }

  retried(): void {
    this.values[ROUTE.retries]! += 1
  }

  redispatched(): void {
    this.values[ROUTE.redispatches]! += 1
  }

  /** Counts for an option of the route, if it has that field in its `routeCounters`. */
  count(field: OptionField): void {
    if (field in ROUTE) this.values[ROUTE[field]]! += 1
  }
}

export class TargetMeter {
  readonly values = new Float64Array(TARGETS.length)

  /** An attempt to send a request or a raw connection begins. `attemptEnded` always follows. */
  attemptStarted(): void {
    this.values[TARGET.attempts]! += 1
    this.values[TARGET.inFlight]! += 1
  }

  attemptEnded(): void {
    this.values[TARGET.inFlight]! -= 1
  }

  /** A response head arrived, `ms` after the request was sent. */
  answered(status: number, ms: number): void {
    countClass(this.values, TARGET['1xx'], status)
    observe(this.values, TARGET.responseTime, ms)
  }

  /** An attempt got no connection. */
  connectFailed(): void {
    this.values[TARGET.connectErrors]! += 1
  }

  /** An attempt was at least partly sent and got no complete response. */
  unanswered(): void {
    this.values[TARGET.responseErrors]! += 1
  }

  /** Bytes of request bodies and of raw connections. */
  sent(bytes: number): void {
    this.values[TARGET.bytesSent]! += bytes
  }

  received(bytes: number): void {
    this.values[TARGET.bytesReceived]! += bytes
  }

  /** A connection is being opened. `closed` always follows. */
  opening(): void {
    this.values[TARGET.connections]! += 1
  }

  /** The connection is open after `ms`. */
  opened(ms: number): void {
    observe(this.values, TARGET.connectTime, ms)
  }

  closed(): void {
    this.values[TARGET.connections]! -= 1
  }
}

/** All rows of one kind in one array, in the order of `names`. */
interface MeterRows {
  readonly names: readonly string[]
  readonly values: Float64Array
}

/** The metrics that a shard reports for its routes and targets. */
export interface Traffic {
  readonly routes: MeterRows
  readonly targets: MeterRows
}

export class Meters {
  readonly #routes = new Map<string, RouteMeter>()
  readonly #targets = new Map<string, TargetMeter>()

  /** `name`: that of a `CompiledRoute`. Routes with the same name share a meter. */
  route(name: string): RouteMeter {
    return meterFor(this.#routes, name, METERED_ROUTES_MAX, () => new RouteMeter())
  }

  /** `id`: that of a `Target`. */
  target(id: string): TargetMeter {
    return (
      this.#targets.get(id) ??
      meterFor(this.#targets, id, METERED_TARGETS_MAX, () => new TargetMeter())
    )
  }

  /** Drops the meters of routes that are no longer configured. */
  keepRoutes(names: ReadonlySet<string>): void {
    for (const name of this.#routes.keys()) {
      if (!names.has(name) && name !== OTHERS) this.#routes.delete(name)
    }
  }

  forgetTarget(id: string): void {
    this.#targets.delete(id)
  }

  rows(): Traffic {
    return {
      routes: rowsOf(this.#routes, ROUTES.length),
      targets: rowsOf(this.#targets, TARGETS.length),
    }
  }
}

/** Adds up the metrics of running shards and the counters of ended ones. */
export class TrafficSum {
  readonly routes = new Map<string, Float64Array>()
  readonly targets = new Map<string, Float64Array>()

  /** `ended`: the shard has ended, so its gauges are left out. */
  add({ routes, targets }: Traffic, ended = false): void {
    addRows(this.routes, routes, ROUTES, ended)
    addRows(this.targets, targets, TARGETS, ended)
  }

  /** Adds the rows of `ended` that exist here. The others are no longer configured. */
  addEnded(ended: TrafficSum): void {
    for (const [into, from] of [
      [this.routes, ended.routes],
      [this.targets, ended.targets],
    ] as const) {
      for (const [name, values] of into) addValues(values, from.get(name) ?? NOTHING)
    }
  }
}

const NOTHING = new Float64Array(0)

/** Returns the histogram that begins at the field `at`. */
export function histogramOf(
  values: Float64Array,
  at: number,
): Histogram & { counts: Float64Array } {
  return { counts: values.subarray(at, at + BUCKETS), sumMs: values[at + BUCKETS]! }
}

/** `first`: index of the field for 1xx. */
function countClass(values: Float64Array, first: number, status: number): void {
  const statusClass = Math.min(5, Math.trunc(status / 100))
  if (statusClass > 0) values[first + statusClass - 1]! += 1
}

function observe(values: Float64Array, at: number, ms: number): void {
  values[at + bucketOf(ms)]! += 1
  values[at + BUCKETS]! += ms
}

/** The bounds are 2^i/4 milliseconds, so counting leading zeros gives the bucket. */
export function bucketOf(ms: number): number {
  if (ms <= 0.25) return 0
  return Math.min(BUCKETS - 1, 32 - Math.clz32(Math.ceil(ms * 4) - 1))
}

function meterFor<M>(meters: Map<string, M>, name: string, most: number, create: () => M): M {
  const key = meters.has(name) || meters.size < most ? name : OTHERS
  let meter = meters.get(key)
  if (meter === undefined) {
    meter = create()
    meters.set(key, meter)
  }
  return meter
}

function rowsOf(
  meters: ReadonlyMap<string, { readonly values: Float64Array }>,
  fields: number,
): MeterRows {
  const values = new Float64Array(meters.size * fields)
  let at = 0
  for (const meter of meters.values()) {
    values.set(meter.values, at)
    at += fields
  }
  return { names: [...meters.keys()], values }
}

function addRows(
  into: Map<string, Float64Array>,
  { names, values }: MeterRows,
  { length, gauges }: RowKind<string>,
  ended: boolean,
): void {
  for (const [i, name] of names.entries()) {
    const row = values.slice(i * length, (i + 1) * length)
    if (ended) for (const gauge of gauges) row[gauge] = 0
    const sum = into.get(name)
    if (sum === undefined) into.set(name, row)
    else addValues(sum, row)
  }
}

function addValues(into: Float64Array, from: Float64Array): void {
  for (let i = 0; i < from.length; i++) into[i]! += from[i]!
}
