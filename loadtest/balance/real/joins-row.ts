/** The situation `joins`, which has no rivals: its row of `--json` and its table. */
import { spreadOf } from '../../rounds.ts'
import type { JoinsResult } from '../joins.ts'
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
      const ends = spreadOf(phases.map(of))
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
