/** The results of the benchmark `year`. */

import { spreadOf, withSpread } from '../../../loadtest/rounds.ts'
import {
  cellOf,
  type Play,
  PROGRAM_NAMES,
  plannedFailuresOf,
  tableOf,
  titleOf,
} from '../../../loadtest/year/year.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { originsOf, type Published, Results } from './published.ts'

/** The newest run that has all rows and columns. */
export function wholeYear(folder: string): Published<Play> {
  const report = new Results<Play>(folder, 'year').reports.findLast(
    ({ command }) => !/--(events|programs|cases|quick)/.test(command),
  )
  if (report) return report
  throw new Error(
    'docs/figures/year*.json lack a whole run. Run: npm run bench -- year --json docs/figures/year.json',
  )
}

/** A row for each case, from the newest of the files `year-store-….json` that has it, with the mean, the lowest and the highest of its tries. */
function storePart(folder: string): string[] {
  const { reports } = new Results<Play>(folder, 'year')
  const own = reports.filter(({ file }) => file.startsWith('year-store-'))
  const programs = ['workers', 'orders'] as const
  const cases = new Map(own.flatMap(({ rows }) => [...Map.groupBy(rows, titleOf)]))
  const rows = Array.from(cases, ([title, plays]) => [
    `${title}${plays.every(({ isHealed }) => isHealed) ? '' : ' (**does not always heal**)'}`,
    `${plays.length}`,
    ...programs.map((name) => {
      const seconds = plays.map(({ harm }) => harm[name]?.outageSeconds ?? 0)
      const mean = seconds.reduce((sum, each) => sum + each) / seconds.length
      return withSpread(mean, spreadOf(seconds), (value) => value.toFixed(1))
    }),
  ]).sort(([a], [b]) => a!.localeCompare(b!))
  return [figuresTable([['event', 'tries', ...programs], ...rows]), originsOf(own)]
}

export function yearParts(folder: string): Record<string, string[]> {
  const report = wholeYear(folder)
  const drawn = report.rows
    .filter((play) => play.drawn !== '')
    .toSorted((a, b) => titleOf(a).localeCompare(titleOf(b)))
    .map(({ isHealed, harm, ...play }) => [
      `${titleOf(play)}${isHealed ? '' : ' (**does not heal**)'}`,
      ...PROGRAM_NAMES.map((name) => (harm[name] ? cellOf(harm[name]) : '0')),
    ])
  const failures = report.rows.flatMap(plannedFailuresOf).map((failure) => `- ${failure}`)
  return {
    planned: [failures.join('\n') || 'None.'],
    year: [figuresTable(tableOf(report.rows)), originsOf([report])],
    store: storePart(folder),
    drawn: [figuresTable([['event', ...PROGRAM_NAMES], ...drawn])],
  }
}
