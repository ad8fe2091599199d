/** The results of the benchmark `year`. */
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
    drawn: [figuresTable([['event', ...PROGRAM_NAMES], ...drawn])],
  }
}
