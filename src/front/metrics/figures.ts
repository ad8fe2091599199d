/** Converts the metrics of a replaced process to named numbers and back. The two processes may run different releases. */
import type { Figures, NamedValues } from '../../admin/replaced-report.ts'
import { ROUTE_KINDS } from '../../admin/request-detail.ts'
import {
  emptyStats,
  FIELDS,
  type MeterRows,
  ROUTES,
  type ShardStats,
  STATUS_CLASSES,
  TARGETS,
  type Traffic,
  type TrafficSum,
} from './metrics.ts'

/** The gauges that count work. The others, such as a capacity, have no sum over processes. */
const WORK = new Set(['inFlight', 'queued', 'waiting', 'connections', 'sessions', 'tcpConnections'])

export interface Reading {
  readonly stats: ShardStats
  readonly traffic: TrafficSum
}

interface Column {
  readonly name: string
  readonly isGauge: boolean
}

interface Total extends Column {
  /** The object that has the number, and its key there. */
  readonly place: (stats: ShardStats) => readonly [object, string | number]
}

const TOTALS: readonly Total[] = [
  // `cut-reports.ts` reports the cuts, because a running process of 0.9.0 sends and expects them there.
  ...FIELDS.filter(({ field }) => field !== 'responsesCut').map(
    ({ field, isGauge }): Total => ({ name: field, isGauge, place: (stats) => [stats, field] }),
  ),
  ...ROUTE_KINDS.flatMap((kind) =>
    STATUS_CLASSES.map((code) => counter(`${kind}.${code}`, (s) => [s.requests[kind], code])),
  ),
  ...emptyStats().latency.counts.map((_, i) =>
    counter(`latency.${i}`, (s) => [s.latency.counts, i]),
  ),
  counter('latency.sumMs', (s) => [s.latency, 'sumMs']),
]
const COLUMNS = { routes: columnsOf(ROUTES), targets: columnsOf(TARGETS) }

function counter(name: string, place: Total['place']): Total {
  return { name, isGauge: false, place }
}

function columnsOf({ at, length, gauges }: typeof ROUTES | typeof TARGETS): Column[] {
  const starts = Object.entries<number>(at)
  return Array.from({ length }, (_, i) => {
    const [field, start] = starts.findLast(([, index]) => index <= i)!
    return { name: i === start ? field : `${field}.${i - start}`, isGauge: gauges.includes(i) }
  })
}

/** What the counters have gained since `before`, and the gauges of running work. Zeros are left out. */
export function figuresOf(now: Reading, before: Reading): Figures {
  const totalsOf = ({ stats }: Reading): number[] =>
    TOTALS.map(({ place }) => Reflect.get(...place(stats)))
  const rows = (kind: keyof typeof COLUMNS): Figures['routes'] =>
    [...now.traffic[kind]].flatMap(([name, row]) => {
      const values = namedValues(COLUMNS[kind], row, before.traffic[kind].get(name))
      return Object.keys(values).length > 0 ? [[name, values] as const] : []
    })
  return {
    totals: namedValues(TOTALS, totalsOf(now), totalsOf(before)),
    routes: rows('routes'),
    targets: rows('targets'),
  }
}

function namedValues(
  columns: readonly Column[],
  now: ArrayLike<number>,
  before: ArrayLike<number> = [],
): NamedValues {
  const entries = columns.map(({ name, isGauge }, i) => {
    if (isGauge) return [name, WORK.has(name) ? now[i]! : 0] as const
    return [name, now[i]! - (before[i] ?? 0)] as const
  })
  return Object.fromEntries(entries.filter(([, value]) => value > 0))
}

/** The counters of `figures`, or only its gauges. Unknown names are ignored. */
export function valuesOf(
  figures: Figures,
  wanted: 'counters' | 'gauges',
): { stats: ShardStats; traffic: Traffic } {
  const read = (values: NamedValues, { name, isGauge }: Column): number =>
    isGauge === (wanted === 'gauges') ? (values[name] ?? 0) : 0
  const stats = emptyStats()
  for (const total of TOTALS) Reflect.set(...total.place(stats), read(figures.totals, total))
  const rows = (kind: keyof typeof COLUMNS): MeterRows => ({
    names: figures[kind].map(([name]) => name),
    values: Float64Array.from(
      figures[kind].flatMap(([, values]) => COLUMNS[kind].map((column) => read(values, column))),
    ),
  })
  return { stats, traffic: { routes: rows('routes'), targets: rows('targets') } }
}
