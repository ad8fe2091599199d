/** The results of the benchmark `availability`. */
import type { AvailabilityRow } from '../../../loadtest/bench-availability.ts'
import { markdownTable } from '../../reference/pages/markdown.ts'
import { originsOf, Results, whole } from './published.ts'

/** The 0.001 % of a year that 99.999 % leave. */
const BUDGET_MS = 365 * 86_400 * 1_000 * 0.000_01
/** Shorter waits also happen without an event. */
const NOTICED_MS = 250
const SYSTEMS = { lan: 'Aries, `lan`', local: 'Aries, `local`', haproxy: 'HAProxy with keepalived' }

function cellOf(rows: readonly AvailabilityRow[]): string {
  if (rows.length === 0) return '–'
  if (rows.some(({ endedBy }) => endedBy === 'repair')) return '**down until repaired**'
  const counts = (['failed', 'closed', 'hung'] as const).flatMap((key) => {
    const sum = rows.reduce((total, row) => total + row[key], 0)
    return sum > 0 ? [`${sum} ${key}`] : []
  })
  // The outage of a client that hangs is only its own time limit.
  const told = rows.filter(({ hung }) => hung === 0)
  if (told.length === 0) return counts.join(', ')
  const ms = Math.max(...told.map(({ outageMs }) => outageMs))
  const outage = `${(ms / 1_000).toFixed(1)} s (${whole(Math.floor(BUDGET_MS / ms))}×)`
  return [...counts, ms < NOTICED_MS ? 'no outage' : outage].join(', ')
}

/** The rows of a sick machine have other figures, and a table of their own. */
function isOutage({ part }: { readonly part: string }): boolean {
  return part !== 'sickness'
}

function valuesOf(rows: readonly AvailabilityRow[], key: 'event' | 'traffic'): string[] {
  return [...new Set(rows.map((row) => row[key]))]
}

export function availabilityParts(folder: string): Record<string, string[]> {
  const reports = new Results<AvailabilityRow>(folder, 'availability').reports.filter(({ rows }) =>
    rows.some(isOutage),
  )
  const newestWith = ({ part, system }: AvailabilityRow) =>
    reports.findLast(({ rows }) => rows.some((row) => row.part === part && row.system === system))
  const all = reports.flatMap((report) =>
    report.rows.filter((row) => isOutage(row) && newestWith(row) === report),
  )
  const machines = Object.entries(SYSTEMS).flatMap(([system, title]) => {
    const rows = all.filter((row) => row.part === 'machines' && row.system === system)
    const events = valuesOf(rows, 'event')
    const lines = valuesOf(rows, 'traffic').map((traffic) => [
      traffic,
      ...events.map((event) =>
        cellOf(rows.filter((row) => row.traffic === traffic && row.event === event)),
      ),
    ])
    return rows.length === 0 ? [] : markdownTable([title, ...events], lines)
  })
  const others = all.filter(({ part }) => part !== 'machines')
  const networks = valuesOf(others, 'event').map((event) => [
    event,
    ...Object.keys(SYSTEMS).map((system) =>
      cellOf(others.filter((row) => row.event === event && row.system === system)),
    ),
  ])
  return {
    availability: machines,
    networks: [markdownTable(['failure', ...Object.values(SYSTEMS)], networks)],
    origins: [originsOf(reports)],
  }
}
