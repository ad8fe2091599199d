/** The requirements for the front beside the measured figures. */
import { NAMES } from './contenders.ts'

interface Figures {
  readonly case: string
  readonly proxy: string
  readonly cpuUs: number
  readonly perSecond: number
  readonly timesHaproxy?: number
}

interface Demand {
  readonly text: string
  readonly case: string
  readonly than: string
  readonly figure: 'cpuUs' | 'perSecond'
  /** The highest allowed ratio of Aries on Node's sockets to the other proxy. For `perSecond`, the lowest. Absent: any. */
  readonly bound?: number
  /** The same on io_uring. */
  readonly boundOnRing?: number
}

const OF_HAPROXY = { text: 'CPU of HAProxy', than: 'haproxy', figure: 'cpuUs' } as const

const OF_NGINX = { text: 'CPU of nginx', than: 'nginx', figure: 'cpuUs' } as const

const DEMANDS: readonly Demand[] = [
  { ...OF_HAPROXY, case: 'small', bound: 1.4, boundOnRing: 0.9 },
  { ...OF_HAPROXY, case: 'small, 256 clients', bound: 1.4, boundOnRing: 0.9 },
  { ...OF_HAPROXY, case: '64 KiB', boundOnRing: 1.2 },
  {
    text: 'CPU of http-proxy with agent',
    case: 'small',
    than: 'http-proxy with agent',
    figure: 'cpuUs',
    bound: 0.25,
  },
  {
    text: 'requests/s of nginx',
    case: 'small',
    than: 'nginx',
    figure: 'perSecond',
    bound: 0.6,
    boundOnRing: 1.1,
  },
  { ...OF_HAPROXY, case: 'new connection', bound: 1.5, boundOnRing: 1 },
  { ...OF_HAPROXY, case: 'TLS', bound: 1.53, boundOnRing: 1.3 },
  { ...OF_HAPROXY, case: 'new TLS connection', boundOnRing: 1.2 },
  { ...OF_HAPROXY, case: 'h2', bound: 1.92, boundOnRing: 1.4 },
  { ...OF_HAPROXY, case: 'h2, 1 stream', boundOnRing: 1.4 },
  { ...OF_HAPROXY, case: 'h2, 10 streams', boundOnRing: 1.1 },
  { ...OF_HAPROXY, case: 'h2, browser', boundOnRing: 1.4 },
  { ...OF_HAPROXY, case: 'WebSocket echo', bound: 1.2, boundOnRing: 0.9 },
  { ...OF_HAPROXY, case: 'TCP', bound: 1.2, boundOnRing: 0.9 },
  { ...OF_NGINX, case: 'file, 304', boundOnRing: 1 },
  { ...OF_NGINX, case: 'file, 7 KB', boundOnRing: 1.2 },
  { ...OF_NGINX, case: 'file, 1 MiB', boundOnRing: 1.2 },
]

/** Returns a line for each requirement whose two figures were measured. */
export function verdicts(rows: readonly Figures[]): string {
  const find = (of: string, name: string | undefined): Figures | undefined =>
    rows.find((row) => row.case === of && row.proxy === name)
  return DEMANDS.flatMap((demand) => {
    const bounds = [
      [NAMES.ring, demand.boundOnRing],
      [NAMES.node, demand.bound],
    ] as const
    return bounds.flatMap(([name, bound]) => {
      const ours = find(demand.case, name)
      const theirs = find(demand.case, demand.than)
      if (ours === undefined || theirs === undefined || bound === undefined) return []
      const inTable = demand.than === OF_HAPROXY.than ? ours.timesHaproxy : undefined
      const ratio = inTable ?? ours[demand.figure] / theirs[demand.figure]
      const isLeast = demand.figure === 'perSecond'
      const reached = isLeast ? ratio >= bound : ratio <= bound
      const asked = `${isLeast ? '≥' : '≤'} ${bound} × ${demand.text}`
      return [
        `${demand.case}, ${name}: asked ${asked}, measured ${ratio.toFixed(2)}: ${reached ? 'reached' : 'missed'}`,
      ]
    })
  }).join('\n')
}
