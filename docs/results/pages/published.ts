/** Reads the files of `--json` in docs/figures. A benchmark has `NAME.json`, and any number of `NAME-….json`. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Report } from '../../../loadtest/report.ts'
import { type Summary, spreadOf, withSpread } from '../../../loadtest/rounds.ts'

export interface Published<Row> extends Report<Summary<Row>> {
  readonly file: string
  /** For the readers of the page. */
  readonly note?: string
}

export interface Found<Row> {
  readonly row: Summary<Row>
  readonly report: Published<Row>
}

export class Results<Row> {
  /** The oldest first. */
  readonly reports: readonly Published<Row>[]
  readonly #name: string

  constructor(folder: string, name: string) {
    this.#name = name
    this.reports = readdirSync(folder)
      .filter((file) => new RegExp(`^${name}(-.+)?\\.json$`).test(file))
      .map((file) => read<Row>(folder, file, name))
      .sort((a, b) => a.date.localeCompare(b.date) || a.file.localeCompare(b.file))
  }

  /** The row from the newest file that has it. `what` names it in an error. */
  newest(what: string, isIt: (row: Row) => boolean): Found<Row> {
    const report = this.reports.findLast(({ rows }) => rows.some(isIt))
    if (report) return { report, row: report.rows.find(isIt)! }
    const name = this.#name
    throw new Error(
      `docs/figures/${name}*.json lack ${what}. Run: npm run bench -- ${name} --json docs/figures/${name}.json`,
    )
  }
}

function read<Row>(folder: string, file: string, name: string): Published<Row> {
  try {
    const report = JSON.parse(readFileSync(join(folder, file), 'utf8')) as Published<Row>
    const missing = (['command', 'date', 'machine', 'rows'] as const).find((key) => !report[key])
    if (missing) throw new Error(`it has no ${missing}`)
    if (!new RegExp(`bench -- ${name}( |$)`).test(report.command)) {
      throw new Error(`it is from \`${report.command}\`, not from ${name}`)
    }
    if (report.faults?.length) throw new Error(`its run failed: ${report.faults.join('; ')}`)
    return { ...report, file }
  } catch (error) {
    throw new Error(`docs/figures/${file} cannot be published: ${(error as Error).message}`)
  }
}

/** Where figures come from, for a page of docs/results: a line for each report. */
export function originsOf(reports: readonly Published<unknown>[]): string {
  const lines = reports.map(({ file, command, machine, aries, date, note }) => {
    const { cpu, cores, node, systemCallUs } = machine
    const parts = [
      `${cores} cores (${cpu})`,
      systemCallUs ? `${systemCallUs.toPrecision(2)} µs for a system call` : [],
      `Node ${node}`,
      `Aries ${aries}`,
      date.slice(0, 10),
    ]
    return `- [${file}](../figures/${file}): \`${command}\`; ${parts.flat().join(', ')}.${note ? ` ${note}` : ''}`
  })
  return [...new Set(lines)].join('\n')
}

export const whole = (value: number): string => Math.round(value).toLocaleString('en-US')

/** A text of a row, or a figure with its spread. */
export function cellOf<Row>(
  row: Summary<Row> | undefined,
  key: keyof Row,
  text: (value: number) => string,
  unit = '',
): string {
  const value: unknown = row?.[key]
  if (typeof value === 'string') return value
  if (typeof value !== 'number') return '–'
  return `${withSpread(value, row?.spread?.[key], text)} ${unit}`.trim()
}

/** `1.1 to 2.6`, or one number if both ends are the same. */
export function rangeOf(values: readonly number[], digits: number): string {
  return [...new Set(spreadOf(values).map((value) => value.toFixed(digits)))].join(' to ')
}
