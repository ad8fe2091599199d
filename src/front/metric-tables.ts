import { ENDED_KINDS, MOVED_KINDS } from '../admin/address-info.ts'
import type { CertificateEnd } from '../admin/api.ts'
import type { MetricRow, MetricTable } from '../admin/metrics.ts'
import type { UpstreamInfo } from '../admin/upstream-info.ts'
import type { AddressInfo } from '../wire/rpc.ts'
import type { VirtualAddresses } from './addresses/virtual-addresses.ts'
import type { Front } from './front.ts'
import { TOTAL_METRICS, TRAFFIC_METRICS } from './metrics/metrics.ts'

type Table = MetricTable<Front>

const SERVING_METRICS: Table = [
  ...of(TOTAL_METRICS, (front) => front.replaced.addToStats(front.stats())),
  ...of(TRAFFIC_METRICS, (front) => front.replaced.addToTraffic(front.traffic())),
  [
    {
      name: 'aries_front_unrouted_requests_total',
      help: 'Requests that matched no route.',
      kind: 'counter',
    },
    ({ history }) => history.unrouted,
  ],
  ofUpstreams(
    'gauge',
    'aries_front_upstream_up',
    '1 while an upstream is healthy, by its checks and its responses.',
    ({ why }) => (why === undefined ? 1 : 0),
  ),
  ofUpstreams(
    'gauge',
    'aries_front_upstream_draining',
    '1 while an upstream takes no new clients (`aries drain-upstream`).',
    ({ state }) => (state === 'draining' ? 1 : 0),
  ),
  ofUpstreams(
    'counter',
    'aries_front_upstream_outs_total',
    'Times that an upstream became unhealthy.',
    ({ outs }) => outs,
  ),
  ofUpstreams(
    'counter',
    'aries_front_upstream_out_seconds_total',
    'Time that an upstream has been unhealthy.',
    ({ outMs }) => outMs / 1_000,
  ),
  [
    {
      name: 'aries_front_upstream_weight',
      help: 'Configured share of an upstream in a route, relative to the others of its priority. 0: no new clients.',
      kind: 'gauge',
      labels: ['route', 'upstream', 'priority'],
    },
    ({ states }) =>
      states.weights().map(({ route, url, priority, weight }) => {
        return [{ route, upstream: url, priority: String(priority) }, weight]
      }),
  ],
  certificateTime('after', 'When each certificate in use expires', ({ untilMs }) => untilMs),
  certificateTime('before', 'When each certificate in use became valid', ({ fromMs }) => fromMs),
  [
    {
      name: 'aries_front_certificate_failures',
      help: 'Failed attempts in a row to obtain a certificate by ACME.',
      kind: 'gauge',
      labels: ['domain'],
    },
    (front) => front.acmeFailures().map(({ domain, times }) => [{ domain }, times]),
  ],
  [
    {
      name: 'aries_front_traced_requests_total',
      help: 'Requests to export as spans (`front.trace.export`): `exported`, or `dropped` because there were too many or the collector did not accept them.',
      kind: 'counter',
      labels: ['outcome'],
    },
    ({ spans }) => Object.entries(spans.counts).map(([outcome, count]) => [{ outcome }, count]),
  ],
]

const ADDRESS_METRICS: MetricTable<VirtualAddresses> = [
  ofAddresses('held', '1 while this front holds the virtual IP.', ({ holder }, self) =>
    Number(holder === self),
  ),
  ofAddresses(
    'able',
    '1 while this front could hold the virtual IP, and is not drained. `aries status` says why not.',
    ({ isAble }) => Number(isAble),
  ),
  ofAddresses(
    'since_seconds',
    'When the holder of the virtual IP last changed, in seconds since 1970.',
    ({ sinceMs }) => sinceMs / 1_000,
  ),
  ofAddresses(
    'connections',
    'Connections of this front at the address.',
    ({ connections }) => connections,
  ),
  [
    {
      name: 'aries_front_address_takeovers_total',
      help: 'Virtual IPs that this front has taken because they had no holder.',
      kind: 'counter',
    },
    ({ counts }) => counts.takeovers,
  ],
  [
    {
      name: 'aries_front_address_failed_moves_total',
      help: 'Planned moves of an address from this front that have failed.',
      kind: 'counter',
    },
    ({ counts }) => counts.failedMoves,
  ],
  [
    {
      name: 'aries_front_address_moved_connections_total',
      help: 'Connections that have left this front with their address.',
      kind: 'counter',
      labels: ['kind'],
    },
    ({ counts }) => MOVED_KINDS.map((kind) => [{ kind }, counts.moved[kind] ?? 0]),
  ],
  [
    {
      name: 'aries_front_address_ended_connections_total',
      help: 'Connections that have ended in a planned move of their address, because they cannot move.',
      kind: 'counter',
      labels: ['kind'],
    },
    ({ counts }) => ENDED_KINDS.map((kind) => [{ kind }, counts.ended[kind] ?? 0]),
  ],
]

interface Figures {
  readonly front: Front
  readonly addresses: VirtualAddresses | undefined
}

/** The Prometheus metrics of a front, besides those of its process. */
export const FRONT_METRICS: MetricTable<Figures> = [
  ...SERVING_METRICS.map(([row, read]) => [row, ({ front }: Figures) => read(front)] as const),
  ...ADDRESS_METRICS.map(
    ([row, read]) => [row, ({ addresses }: Figures) => (addresses ? read(addresses) : [])] as const,
  ),
]

function ofAddresses(
  name: string,
  help: string,
  read: (info: AddressInfo, self: string) => number,
): MetricTable<VirtualAddresses>[number] {
  return [
    { name: `aries_front_address_${name}`, help, kind: 'gauge', labels: ['address'] },
    (addresses) =>
      addresses.info().map((info) => [{ address: info.address }, read(info, addresses.front)]),
  ]
}

function of<S>(table: MetricTable<S>, source: (front: Front) => S): Table {
  return table.map(([row, read]) => [row, (front) => read(source(front))])
}

/** A metric of the state of each upstream. `TRAFFIC_METRICS` has their traffic. */
function ofUpstreams(
  kind: MetricRow['kind'],
  name: string,
  help: string,
  read: (info: UpstreamInfo) => number,
): Table[number] {
  return [
    { name, help, kind, labels: ['upstream'] },
    ({ states }) => states.list().map((info) => [{ upstream: info.url }, read(info)]),
  ]
}

function certificateTime(
  end: 'after' | 'before',
  help: string,
  timeOf: (end: CertificateEnd) => number,
): Table[number] {
  return [
    {
      name: `aries_front_certificate_not_${end}_seconds`,
      help: `${help}, in seconds since 1970.`,
      kind: 'gauge',
      labels: ['file', 'subject'],
    },
    ({ certificates }) =>
      certificates.ends().map((each) => {
        return [{ file: each.file, subject: each.subject }, timeOf(each) / 1_000]
      }),
  ]
}
