/**
 * The metrics of a front, and their sum over its shards: totals, and a row for each route and target. Counters start at
 * 0 with the shard. A shard sends all its values once a second, not differences: so lost or late messages do not
 * matter, and the last counters of a crashed shard stay in the sum.
 */

import type { MetricTable } from '../../admin/metrics.ts'
import { ROUTE_KINDS, type RouteKind } from '../../admin/request-detail.ts'
import { nameOfRow, UNROUTED } from '../../admin/traffic-info.ts'
import { OPTIONS } from '../../route/options/list.ts'
import {
  counter,
  type FieldMetric,
  fieldTable,
  gauge,
  type Histogram,
  histogramTable,
} from './field-metrics.ts'

/** The metrics of single numbers. Bytes of a session or a raw connection are added at its end. */
const METRICS = [
  counter('aries_front_retries_total', 'Attempts after the first.', 'retries'),
  counter(
    'aries_front_responses_cut_total',
    'Responses that the front or a replaced process cut off: the target failed, time ran out, or the front stopped. The log has the causes.',
    'responsesCut',
  ),
  counter(
    'aries_front_requests_refused_total',
    'Requests refused before a target was chosen: `rate` (429, `rateLimits`), `lag` (503, `front.shedLagMs`).',
    { why: { rate: 'rateLimited', lag: 'shed' } },
  ),
  ...OPTIONS.flatMap(({ counters = [] }) => counters.map((each) => counter(...each))),
  gauge('aries_front_requests_in_flight', 'Requests in flight.', 'inFlight'),
  gauge(
    'aries_front_requests_queued',
    'Requests that wait because every target is full.',
    'queued',
  ),
  gauge(
    'aries_front_requests_waiting',
    'Requests that wait for their worker to have an owner.',
    'waiting',
  ),
  gauge('aries_front_connections', 'Open client connections.', {
    protocol: { http: 'connections', websocket: 'sessions', tcp: 'tcpConnections' },
  }),
  counter('aries_front_connections_total', 'Accepted client connections.', {
    protocol: {
      http: 'connectionsTotal',
      websocket: 'sessionsTotal',
      tcp: 'tcpConnectionsTotal',
    },
  }),
  counter(
    'aries_front_tls_failures_total',
    'Failed TLS handshakes: another protocol, no common version, or a timeout.',
    'tlsFailures',
  ),
  counter(
    'aries_front_proxy_failures_total',
    'Connections from trusted proxies without a complete PROXY header.',
    'proxyFailures',
  ),
  counter(
    'aries_front_sni_failures_total',
    'TLS clients of a TCP listener that sent an unknown server name or no ClientHello.',
    'sniFailures',
  ),
  counter(
    'aries_front_sessions_rehomed_total',
    'Sessions that continued at another host because their worker moved.',
    'rehomed',
  ),
  counter('aries_front_bytes_total', 'Bytes from clients (`in`) and to clients (`out`).', {
    direction: { in: 'bytesIn', out: 'bytesOut' },
  }),
  gauge('aries_front_owners', 'Workers whose owner the front has cached.', 'owners'),
  counter('aries_front_resolves_total', 'Lookups of the owner of a worker.', 'resolves'),
  gauge(
    'aries_front_ring_shards',
    "Running shards that use io_uring. The others use Node's sockets.",
    'ringShards',
  ),
]

/** Counted by the main thread. */
const MAIN_THREAD_METRICS = [
  gauge('aries_front_shards', 'Running shards.', 'shards'),
  counter('aries_front_shard_restarts_total', 'Shards restarted after a crash.', 'restarts'),
]

type FieldOf<M> = M extends readonly FieldMetric<infer F>[] ? F : never

export const STATUS_CLASSES = ['1xx', '2xx', '3xx', '4xx', '5xx'] as const
type StatusClass = (typeof STATUS_CLASSES)[number]

/** A field for each status class. */
const BY_CODE = {
  code: { '1xx': '1xx', '2xx': '2xx', '3xx': '3xx', '4xx': '4xx', '5xx': '5xx' },
} as const

/** Upper bounds of the latency histogram in milliseconds. One more bucket holds everything above. */
export const LATENCY_BOUNDS_MS = [
  1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000,
] as const

export interface ShardStats extends Record<FieldOf<typeof METRICS>, number> {
  readonly requests: Readonly<Record<RouteKind, Record<StatusClass, number>>>
  /** Time from the routed head to the end of the exchange. */
  readonly latency: { readonly counts: number[]; sumMs: number }
}

export type FrontStats = ShardStats & Readonly<Record<FieldOf<typeof MAIN_THREAD_METRICS>, number>>

export const TOTAL_METRICS: MetricTable<FrontStats> = [
  ...fieldTable(
    [
      counter(
        'aries_front_requests_total',
        'Answered requests by kind of route and status class.',
        BY_CODE,
      ),
    ],
    ['route'],
    ({ requests }: FrontStats) =>
      ROUTE_KINDS.map((route) => [{ route }, (code) => requests[route][code]]),
  ),
  ...histogramTable(
    {
      name: 'aries_front_request_duration_seconds',
      what: 'Time of requests from the routed head to the last byte',
      boundsMs: LATENCY_BOUNDS_MS,
    },
    [],
    ({ latency }: FrontStats) => [[{}, latency]],
  ),
  ...fieldTable([...METRICS, ...MAIN_THREAD_METRICS], [], (stats: FrontStats) => [
    [{}, (field) => stats[field]],
  ]),
]

export const FIELDS = METRICS.flatMap(({ kind, fields }) =>
  fields.map(([field]) => ({ field, isGauge: kind === 'gauge' })),
)

export function emptyStats(): ShardStats {
  const classes = () => ({ '1xx': 0, '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0 })
  const numbers = Object.fromEntries(FIELDS.map(({ field }) => [field, 0]))
  return {
    ...(numbers as Record<FieldOf<typeof METRICS>, number>),
    requests: { task: classes(), worker: classes(), upstreams: classes(), none: classes() },
    latency: { counts: Array.from({ length: LATENCY_BOUNDS_MS.length + 1 }, () => 0), sumMs: 0 },
  }
}

/** Adds `from` to `into`. `ended`: the shard has ended, so its gauges are left out. */
export function addStats(into: ShardStats, from: ShardStats, ended = false): void {
  for (const kind of ROUTE_KINDS) {
    for (const status of STATUS_CLASSES) into.requests[kind][status] += from.requests[kind][status]
  }
  for (const [i, count] of from.latency.counts.entries()) into.latency.counts[i]! += count
  into.latency.sumMs += from.latency.sumMs
  for (const { field, isGauge } of FIELDS) if (!isGauge || !ended) into[field] += from[field]
}

// Routes and targets.

/** Most routes and targets with their own row. All others share one row. */
export const METERED_ROUTES_MAX = 256
export const METERED_TARGETS_MAX = 2_048

/** Upper bounds of the histograms in milliseconds, each twice the one before: 0.25 ms to 33 s. */
export const BOUNDS_MS: readonly number[] = Array.from({ length: 18 }, (_, i) => 0.25 * 2 ** i)
/** The last bucket is for values above the last bound. */
export const BUCKETS = BOUNDS_MS.length + 1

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

export const ROUTES = rowKind(
  'route',
  [
    counter(
      'aries_front_route_requests_total',
      `Answered requests by status class. A route is named by its host and path. Routes beyond the first ${METERED_ROUTES_MAX} share \`(others)\`.`,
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
      'Requests that wait because every target is full, or for `latencyTargetMs`.',
      'queued',
    ),
    counter(
      'aries_front_route_responses_begun_total',
      'Responses and tunnels that a target has begun. The other metrics count them at their end.',
      'begun',
    ),
    counter(
      'aries_front_route_left_waiting_total',
      'Requests whose client left before the head of the response.',
      'leftWaiting',
    ),
    counter(
      'aries_front_route_gave_up_total',
      'Those of them whose client gave up waiting, and has neither navigated away nor ended a long poll.',
      'gaveUp',
    ),
    counter(
      'aries_front_route_latency_refusals_total',
      'Requests refused because they would have missed `latencyTargetMs`.',
      'refusedAsLate',
    ),
    gauge(
      'aries_front_route_capacity',
      'Responses a second in the last overload of a route with `latencyTargetMs`. 0: not known.',
      'capacity',
    ),
    gauge(
      'aries_front_route_latency_target_unmet',
      '1 if responses take longer than `latencyTargetMs` even without a queue.',
      'tooSlow',
    ),
    counter('aries_front_route_retries_total', 'Attempts after the first.', 'retries'),
    counter(
      'aries_front_route_redispatches_total',
      'Retries that went to another target.',
      'redispatches',
    ),
    ...OPTIONS.flatMap(({ routeCounters = [] }) => routeCounters.map((each) => counter(...each))),
  ],
  {
    queueTime: ['aries_front_route_queue_seconds', 'Time that queued requests waited in the front'],
    duration: [
      'aries_front_route_duration_seconds',
      'Time from the request head to the last byte of the response, without tunnels',
    ],
  },
)
export const ROUTE = ROUTES.at

export const TARGETS = rowKind(
  'target',
  [
    counter(
      'aries_front_target_attempts_total',
      `Attempts to send a request or raw connection to a node or upstream. Targets beyond the first ${METERED_TARGETS_MAX} share \`(others)\`.`,
      'attempts',
    ),
    counter(
      'aries_front_target_responses_total',
      'Responses by status class, including those that were dropped for a retry.',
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
      'aries_front_target_gave_up_total',
      'Attempts whose client gave up waiting for the target.',
      'gaveUp',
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

/** All rows of one kind in one array, in the order of `names`. */
export interface MeterRows {
  readonly names: readonly string[]
  readonly values: Float64Array
}

/** The metrics that a shard reports for its routes and targets. */
export interface Traffic {
  readonly routes: MeterRows
  readonly targets: MeterRows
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

  /** The rows that the metrics have: one for all routes with the same name, and none for requests without a route. */
  byName(): TrafficSum {
    const sum = new TrafficSum()
    for (const [row, values] of this.routes) {
      const same = sum.routes.get(nameOfRow(row))
      if (same !== undefined) addValues(same, values)
      else if (row !== UNROUTED) sum.routes.set(nameOfRow(row), values.slice())
    }
    for (const [id, values] of this.targets) sum.targets.set(id, values.slice())
    return sum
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
