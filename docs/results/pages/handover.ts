/** The figures of the benchmark `handover`. */
import type { FailureRow, PlannedRow, StepRow } from '../../../loadtest/bench-handover.ts'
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
    (row) => 'servedMs' in row,
  ).report
  const moves = planned.rows
    .filter((row) => 'moves' in row)
    .map((row) => [
      `${row.system}: ${whole(row.connections)} × ${row.clients}`,
      ...[row.moves, row.closed, row.lost].map(whole),
      ...[row.p50Ms, row.p99Ms].map((ms) => `${seconds(ms)} s`),
    ])
  const failures = failed.rows
    .filter((row) => 'servedMs' in row)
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

/** For each setting and failure, the worst step of a move. */
export function brokenMoveParts(folder: string): string[] {
  const isStep = (row: StepRow): boolean => 'step' in row
  const { report } = new Results<StepRow>(folder, 'handover').newest('steps', isStep)
  const groups = Map.groupBy(report.rows.filter(isStep), (row) => `${row.system}: ${row.failure}`)
  const rows = Array.from(groups, ([name, steps]) => {
    const worst = (key: 'unservedMs' | 'twoHoldersMs'): string =>
      `${seconds(Math.max(...steps.map((step) => step[key])))} s`
    return [name, whole(steps.length), worst('unservedMs'), worst('twoHoldersMs')]
  })
  return [
    figuresTable([['during a move', 'steps', 'new clients unserved', 'two holders'], ...rows]),
    originsOf([report]),
  ]
}
