/** The results of the benchmark `year`. */

import { spreadOf, withSpread } from '../../../loadtest/rounds.ts'
import {
  type Play,
  PROGRAM_NAMES,
  type ProgramName,
  plannedFailuresOf,
  playsTableOf,
  tableOf,
  titleOf,
  unplayedOf,
} from '../../../loadtest/year/year.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { originsOf, type Published, Results } from './published.ts'

/** `year.json`, which needs all columns, and a play of each row that counts. */
export function wholeYear(folder: string): Published<Play> {
  const report = new Results<Play>(folder, 'year').reports.find(({ file }) => file === 'year.json')
  const { programs, cases, busy, rate, trial } = report?.setup ?? {}
  // The figures of 0.9.0 have the rows and columns of its model.
  if (report && (busy ?? rate) === undefined) return report
  const hasAll = programs === PROGRAM_NAMES.join() && (cases ?? rate ?? trial) === undefined
  if (report && hasAll && unplayedOf(report.rows).length === 0) return report
  throw new Error(
    'docs/figures/year.json lacks rows or columns. Run: npm run bench -- year --json docs/figures/year.json',
  )
}

export const programsOf = ({ setup }: Published<Play>): ProgramName[] =>
  setup!['programs']!.split(',') as ProgramName[]

/** Several runs may have filled the file, so its last command says too little. */
export function originOfYear(report: Published<Play>): string {
  const { rows, rounds, setup = {} } = report
  const { seed, missing, earlierFaults } = setup
  const origins = Map.groupBy(rows, ({ commit, cpu }) => `at commit \`${commit}\` on ${cpu}`)
  const unaudited = rows.filter(({ isAudited }) => !isAudited).length
  const sentences = [
    `Plays: ${Array.from(origins, ([origin, { length }]) => `${length} ${origin}`).join('; ')}.`,
    missing && `**These plays are missing: ${missing}.**`,
    unaudited > 0 && `No search for lost writes has followed ${unaudited} of the plays.`,
    earlierFaults && `**Earlier runs had faults:** ${earlierFaults.replaceAll('\n', '; ')}.`,
    report.note,
  ]
  const command = `npm run bench -- year --seed ${seed} --rounds ${rounds}`
  return originsOf([{ ...report, command, note: sentences.filter(Boolean).join(' ') }])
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
  const failures = report.rows.flatMap(plannedFailuresOf).map((failure) => `- ${failure}`)
  return {
    planned: [failures.join('\n') || 'None.'],
    year: [figuresTable(tableOf(report.rows, programsOf(report))), originOfYear(report)],
    store: storePart(folder),
    drawn: [figuresTable(playsTableOf(drawn, programsOf(report)))],
  }
}
