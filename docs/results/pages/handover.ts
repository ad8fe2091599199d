/** The figures of the benchmark `handover`. */
import type { FailureRow, PlannedRow } from '../../../loadtest/bench-handover.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { cellOf, originsOf, Results, whole } from './published.ts'

const seconds = (ms: number): string => (ms / 1_000).toFixed(2)

export function handoverParts(folder: string): string[] {
  const planned = new Results<PlannedRow>(folder, 'handover').newest(
    'moves',
    (row) => 'moves' in row,
  ).report
  const failed = new Results<FailureRow>(folder, 'handover').newest(
    'failures',
    (row) => 'failure' in row,
  ).report
  const moves = planned.rows
    .filter((row) => 'moves' in row)
    .map((row) => [
      `${row.system}: ${whole(row.connections)} × ${row.clients}`,
      ...[row.moves, row.closed, row.lost].map(whole),
      ...[row.p50Ms, row.p99Ms].map((ms) => `${seconds(ms)} s`),
    ])
  const failures = failed.rows
    .filter((row) => 'failure' in row)
    .map((row) => [
      `${row.system}: ${row.failure}`,
      cellOf(row, 'servedMs', seconds, 's'),
      cellOf(row, 'toldMs', seconds, 's'),
    ])
  return [
    figuresTable([
      [
        'planned changes',
        'moves',
        'closed',
        'messages lost',
        'longest gap of a client, p50',
        'p99',
      ],
      ...moves,
    ]),
    figuresTable([
      ['failures', 'a new connection is served after', 'a silent client is told after'],
      ...failures,
    ]),
    originsOf([planned, failed]),
  ]
}
