/** Words the result of a comparison, and says whether it passes. */
import type { Comparison, Row } from './compare.ts'
import type { Exceptions } from './exceptions.ts'
import type { Gap } from './pairs.ts'

/** The message of an error, and where it was thrown. */
const ERROR_LINES_MAX = 4

export interface Report {
  readonly lines: string[]
  readonly passes: boolean
}

export function reportOf(
  { rows, gaps }: Comparison,
  { excused = {}, showsAll = false }: Pick<Exceptions, 'excused'> & { showsAll?: boolean },
): Report {
  const excuseOf = ({ kind, title }: Gap): string | undefined =>
    kind === 'not compared' ? excused[title] : undefined
  const having = (verdict: Row['verdict']): Row[] => rows.filter((row) => row.verdict === verdict)
  const worse = having('worse')
  const open = gaps.filter((gap) => gap.kind !== 'left out' && excuseOf(gap) === undefined)
  const lines = [
    ...(showsAll ? rows.filter((row) => row.verdict !== 'worse') : []).map(describeRow),
    ...gaps.map((gap) => describeGap(gap, excuseOf(gap))),
    ...worse.map(describeRow),
    `Scores: ${rows.length}. Equal on every seed: ${having('equal').length}. Suspected and cleared: ${having('cleared').length}. Worse beyond chance: ${worse.length}.`,
  ]
  if (open.length > 0) {
    const count = new Set(open.map(({ title }) => title)).size
    lines.push(
      `Situations or areas that fail or were not compared: ${count}. See docs/internals/simulator.md#scores-beside-the-last-release.`,
    )
  }
  return { lines, passes: worse.length + open.length === 0 }
}

function describeRow({ title, score, kind, seeds, release, checkout, verdict }: Row): string {
  const format = (value: number): string =>
    kind === 'shares' ? `${(100 * value).toFixed(2)} %` : value.toFixed(2)
  return `${verdict}: ${title}: ${score}: from ${format(release)} to ${format(checkout)} on ${seeds} seeds`
}

function describeGap({ kind, title, text }: Gap, excuse: string | undefined): string {
  if (excuse !== undefined) return `excused: ${title}: ${excuse}`
  return `${kind}: ${title}: ${text.split('\n').slice(0, ERROR_LINES_MAX).join('\n')}`
}
