/** The results of the benchmark `year`. */

import { spreadOf, withSpread } from '../../../loadtest/rounds.ts'
import { addedLines, filesOfSetUp } from '../../../loadtest/year/files.ts'
import {
  EVENT_NAMES,
  FIVE_NINES_SECONDS,
  meanOf,
  type Play,
  PROGRAM_NAMES,
  plannedFailuresOf,
  playsTableOf,
  tableOf,
  titleOf,
  unplayedOf,
  WEIGHTS,
  yearSecondsOf,
} from '../../../loadtest/year/year.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { originsOf, type Published, Results, rangeOf } from './published.ts'

/** `year.json`, which needs all columns, and a play of each row that counts. */
export function wholeYear(folder: string): Published<Play> {
  const report = new Results<Play>(folder, 'year').reports.find(({ file }) => file === 'year.json')
  const { programs, cases, rate, trial } = report?.setup ?? {}
  const hasAll = programs === PROGRAM_NAMES.join() && (cases ?? rate ?? trial) === undefined
  if (report && hasAll && unplayedOf(report.rows).length === 0) return report
  throw new Error(
    'docs/figures/year.json lacks rows or columns. Run: npm run bench -- year --json docs/figures/year.json',
  )
}

function loadOf(plays: readonly Play[]): string {
  const range = (key: 'perSecond' | 'calmBusyPercent'): string =>
    rangeOf(
      plays.map((play) => play[key] ?? 0),
      0,
    )
  return `The clients ask for ${range('perSecond')} pieces of work a second, and the cores are ${range('calmBusyPercent')} % busy between the events.`
}

/** Several runs may have filled the file, so its last command says too little. */
export function originOfYear(report: Published<Play>): string {
  const { rows, rounds, setup = {} } = report
  const { seed, busy, missing, earlierFaults } = setup
  const origins = Map.groupBy(rows, ({ commit, cpu }) => `at commit \`${commit}\` on ${cpu}`)
  const unaudited = rows.filter(({ isAudited }) => !isAudited).length
  const sentences = [
    `Plays: ${Array.from(origins, ([origin, { length }]) => `${length} ${origin}`).join('; ')}.`,
    loadOf(rows),
    missing && `**These plays are missing: ${missing}.**`,
    unaudited > 0 && `No search for lost writes has followed ${unaudited} of the plays.`,
    earlierFaults && `**Earlier runs had faults:** ${earlierFaults.replaceAll('\n', '; ')}.`,
    report.note,
  ]
  const command = `npm run bench -- year --seed ${seed} --rounds ${rounds} --busy ${busy}`
  return originsOf([{ ...report, command, note: sentences.filter(Boolean).join(' ') }])
}

/** Who misses five nines, and the row that costs each program most. */
export function verdictOf(plays: readonly Play[]): string[] {
  const misses = PROGRAM_NAMES.filter((name) => yearSecondsOf(plays, name) > FIVE_NINES_SECONDS)
  const verdict =
    misses.length === 0
      ? `Each program has less than ${FIVE_NINES_SECONDS} s.`
      : `These programs have more than ${FIVE_NINES_SECONDS} s: \`${misses.join('`, `')}\`.`
  const worst = PROGRAM_NAMES.map((name) => {
    const rows = EVENT_NAMES.map((event) => {
      return { name, event, seconds: WEIGHTS[event] * meanOf(plays, event, name).outageSeconds }
    })
    return rows.reduce((a, b) => (b.seconds > a.seconds ? b : a))
  }).filter(({ seconds }) => seconds > 0)
  const lines = Array.from(
    Map.groupBy(worst, ({ event }) => event),
    ([event, own]) =>
      `- \`${event}\`: ${own.map(({ name, seconds }) => `${seconds.toFixed(0)} s for \`${name}\``).join(', ')}`,
  )
  return [`**${verdict}** These rows cost a program most in a year:`, lines.join('\n')]
}

function configParts(): string[] {
  const yaml = (text: string): string => `\`\`\`yaml\n${text}\`\`\``
  return [
    yaml(filesOfSetUp(['10.77.0.1']).config.text),
    'The year adds these lines:',
    yaml(addedLines({ offer: 1, hasCheck: true })),
  ]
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

/** A row for each push of `year-pushes.json`. */
function pushesPart(folder: string): string[] {
  const { reports } = new Results<Play>(folder, 'year')
  const own = reports.filter(({ file }) => file === 'year-pushes.json')
  const plays = own.flatMap(({ rows }) => rows)
  const [titles, ...cells] = playsTableOf(plays)
  const rows = plays.map(({ actSeconds, calmBusyPercent, harm }, i) => {
    const { 'socket.io': _, ...others } = harm
    const failed = Object.values(others).reduce((sum, each) => sum + each.failed, 0)
    return [`${actSeconds}`, `${calmBusyPercent}`, `${failed}`, ...cells[i]!.slice(1)]
  })
  const head = ['the push takes, s', 'busy after it, %', 'failed, without socket.io']
  return [figuresTable([[...head, ...titles!.slice(1)], ...rows]), originsOf(own)]
}

export function yearParts(folder: string): Record<string, string[]> {
  const report = wholeYear(folder)
  const drawn = report.rows
    .filter((play) => play.drawn !== '')
    .toSorted((a, b) => titleOf(a).localeCompare(titleOf(b)))
  const failures = report.rows.flatMap(plannedFailuresOf).map((failure) => `- ${failure}`)
  return {
    planned: [failures.join('\n') || 'None.'],
    year: [figuresTable(tableOf(report.rows)), originOfYear(report)],
    verdict: verdictOf(report.rows),
    pushes: pushesPart(folder),
    config: configParts(),
    store: storePart(folder),
    drawn: [figuresTable(playsTableOf(drawn))],
  }
}
