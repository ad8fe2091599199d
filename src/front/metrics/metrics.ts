/**
 * The totals of a shard, and their sum for `/metrics`. Counters start at 0 with the shard. A shard sends all its
 * values once a second, not differences: so lost or late messages do not matter, and the last counters of a crashed
 * shard stay in the total.
 */

import type { MetricTable } from '../../admin/metrics.ts'
import { ROUTE_KINDS, type RouteKind } from '../../admin/request-detail.ts'
import { OPTIONS } from '../../route/options/list.ts'
import { counter, type FieldMetric, fieldTable, gauge, histogramTable } from './field-metrics.ts'

/** The metrics of single numbers. Bytes of a session or a raw connection are added at its end. */
const METRICS = [
  counter('aries_front_retries_total', 'Attempts after the first.', 'retries'),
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
  gauge('aries_front_connections', 'Open client connections by protocol.', {
    protocol: { http: 'connections', websocket: 'sessions', tcp: 'tcpConnections' },
  }),
  counter('aries_front_connections_total', 'Accepted client connections by protocol.', {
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
  gauge('aries_front_owners', 'Owners in the cache.', 'owners'),
  counter('aries_front_resolves_total', 'Owner lookups at a node.', 'resolves'),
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

const STATUS_CLASSES = ['1xx', '2xx', '3xx', '4xx', '5xx'] as const
type StatusClass = (typeof STATUS_CLASSES)[number]

/** A field for each status class. */
export const BY_CODE = {
  code: { '1xx': '1xx', '2xx': '2xx', '3xx': '3xx', '4xx': '4xx', '5xx': '5xx' },
} as const

/** Upper bounds of the latency histogram in milliseconds. One more bucket holds everything above. */
const LATENCY_BOUNDS_MS = [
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

const FIELDS = METRICS.flatMap(({ kind, fields }) =>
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

/** Counts one answered request. */
export function countAnswer({ requests }: ShardStats, kind: RouteKind, status: number): void {
  const statusClass = STATUS_CLASSES[Math.min(5, Math.floor(status / 100)) - 1]
  if (statusClass !== undefined) requests[kind][statusClass] += 1
}

/** Counts one answered request and its duration. */
export function countRequest(stats: ShardStats, kind: RouteKind, status: number, ms: number): void {
  countAnswer(stats, kind, status)
  let bucket = 0
  while (bucket < LATENCY_BOUNDS_MS.length && ms > LATENCY_BOUNDS_MS[bucket]!) bucket += 1
  stats.latency.counts[bucket]! += 1
  stats.latency.sumMs += ms
}
