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

export function networkParts(folder: string): string[] {
  const { reports } = new Results<AvailabilityRow>(folder, 'availability')
  const newestWith = ({ part, system }: AvailabilityRow) =>
    reports.findLast(({ rows }) => rows.some((row) => row.part === part && row.system === system))
  const all = reports.flatMap((report) => report.rows.filter((row) => newestWith(row) === report))
  const lines = [...new Set(all.map(({ event }) => event))].map((event) => [
    event,
    ...Object.keys(SYSTEMS).map((system) =>
      cellOf(all.filter((row) => row.event === event && row.system === system)),
    ),
  ])
  return [markdownTable(['failure', ...Object.values(SYSTEMS)], lines), originsOf(reports)]
}
