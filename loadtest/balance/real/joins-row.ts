/** The situation `joins`, which has no rivals: its row of `--json`, its table and its plot. */
import type { JoinsResult } from '../joins.ts'
import type { Panel } from './plot.ts'
import type { Result } from './results.ts'

export const JOINS = 'joins'

export interface JoinsRow {
  readonly name: typeof JOINS
  readonly settings: { readonly rounds: number; readonly seed: number; readonly quick?: true }
  readonly rounds: readonly JoinsResult[]
}

export type Row = Result | JoinsRow

export function isJoins(row: Row): row is JoinsRow {
  return row.name === JOINS
}

export function isResult(row: Row): row is Result {
  return !isJoins(row)
}

/** The titles, and then a row for each phase with the range of its rounds. */
export function joinsTable({ rounds }: JoinsRow): string[][] {
  const rows = rounds[0]!.phases.map(({ name }, i) => {
    const phases = rounds.map((round) => round.phases[i]!)
    const range = (of: (phase: (typeof phases)[number]) => number, digits = 0): string => {
      const ends = [Math.min(...phases.map(of)), Math.max(...phases.map(of))]
      const texts = ends.map((end) => (Number.isFinite(end) ? end.toFixed(digits) : 'never'))
      return [...new Set(texts)].join('–')
    }
    return [
      name,
      range(({ fullestToMean }) => fullestToMean.before, 2),
      range(({ fullestToMean }) => fullestToMean.most, 2),
      range(({ fullestToMean }) => fullestToMean.end, 2),
      range(({ evenAfterS }) => evenAfterS ?? Number.POSITIVE_INFINITY, 1),
      range(({ moves }) => moves),
      range(({ movesBack }) => movesBack),
      range(({ p50Ms }) => p50Ms),
      range(({ p99Ms }) => p99Ms),
      range(({ failed }) => failed),
    ]
  })
  const fullest = ['fullest × mean: before', 'at most', 'at the end']
  return [
    ['phase', ...fullest, 'even after s', 'moves', 'back', 'p50 ms', 'p99 ms', 'failed'],
    ...rows,
  ]
}

/** Of the first round. */
export function joinsPanel({ rounds }: JoinsRow): Panel {
  const { phases, series } = rounds[0]!
  const nodes = new Set(phases.flatMap((phase) => phase.nodes))
  const percent = (work: Readonly<Record<string, number>>, node: string): number =>
    (100 * (work[node] ?? 0)) / Object.values(work).reduce((sum, cores) => sum + cores, 0)
  return {
    title: JOINS,
    subtitle: phases.map(({ name }) => name).join('; '),
    fromSeconds: 0,
    toSeconds: series.length,
    shades: phases.slice(1).map(({ beganS, readyS }) => [beganS, Math.max(readyS, beganS + 1)]),
    latenciesMs: [
      { style: 'aries', points: series.map(({ second, p99Ms }) => [second + 0.5, p99Ms]) },
    ],
    shares: {
      label: 'work',
      height: 84,
      percent: [...nodes].map((node) => ({
        style: 'node',
        points: series.map(({ second, work }) => [second + 1, percent(work, node)]),
      })),
    },
  }
}
