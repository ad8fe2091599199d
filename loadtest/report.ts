/** The common output of all load tests and benchmarks: one table, one JSON shape. */
import { writeFileSync } from 'node:fs'
import { availableParallelism, cpus, loadavg, totalmem } from 'node:os'
import manifest from '../package.json' with { type: 'json' }
import { runningProgram } from './list.ts'
import type { Cpu, CpuSeconds } from './processes.ts'
import { type Summary, withSpread } from './rounds.ts'

export interface Machine {
  readonly cpu: string
  readonly cores: number
  readonly memoryBytes: number
  readonly node: string
  readonly os: string
  /** The load average of the last minute before the run, from other activity on the machine. */
  readonly loadBefore: number
  /** It differs tenfold between machines, and decides what saving system calls gains. */
  readonly systemCallUs: number
}

/** A file of `--json`. */
export interface Report<Row = object> {
  readonly command: string
  readonly date: string
  /** The version. */
  readonly aries: string
  readonly machine: Machine
  readonly rounds?: number
  /** What the command does not say, such as the versions of peers. */
  readonly setup?: Readonly<Record<string, string>>
  /** The whole run, with its load. The CPU time lacks processes whose parent was killed. */
  readonly took?: CpuSeconds & { readonly seconds: number }
  readonly faults?: readonly string[]
  readonly rows: readonly Row[]
}

const loadBefore = loadavg()[0]!
let measured: Machine | undefined

export function machine(): Machine {
  measured ??= {
    cpu: cpus()[0]?.model ?? 'unknown',
    cores: availableParallelism(),
    memoryBytes: totalmem(),
    node: process.version,
    os: `${process.platform}/${process.arch}`,
    loadBefore,
    systemCallUs: systemCallUs(),
  }
  return measured
}

/** Times `getuid`, which does no work, with Node's binding. The best batch counts, because noise only adds time. */
function systemCallUs(): number {
  const { getuid } = process
  if (getuid === undefined) return Number.NaN
  const calls = 1_000
  const batchesMs = Array.from({ length: 100 }, () => {
    const beganMs = performance.now()
    for (let i = 0; i < calls; i++) getuid()
    return performance.now() - beganMs
  })
  return (1_000 * Math.min(...batchesMs)) / calls
}

/** The description of the machine above a table. */
export function machineLine(): string {
  const { cpu, cores, node, systemCallUs } = machine()
  return `${cpu}, ${cores} cores, Node ${node}, a system call takes ${systemCallUs.toFixed(2)} µs, load ${loadBefore.toFixed(1)} before the run`
}

/** A column: the row's figure under `key`, right-aligned, with `digits` decimals. */
export interface Column<Row> {
  readonly key: keyof Row & string
  readonly title: string
  readonly digits?: number
  /** Also shows the spread of the rounds. `--json` has that of every figure. */
  readonly spread?: true
}

/** `unit`: what the CPU time is divided by. */
export function cpuColumns(unit: string): Column<Partial<Cpu>>[] {
  return [
    { key: 'cpuUs', title: `CPU µs/${unit}`, digits: 1, spread: true },
    { key: 'userUs', title: 'user', digits: 1 },
    { key: 'kernelUs', title: 'kernel', digits: 1 },
  ]
}

/** Empty without rows. */
export function formatTable<Row extends object>(
  rows: readonly Row[],
  columns: readonly Column<Row>[],
): string {
  const cell = (row: Summary<Row>, { key, digits = 0, spread }: Column<Row>): string => {
    const value: unknown = row[key]
    if (value === undefined || value === null || Number.isNaN(value)) return '-'
    if (typeof value === 'string') return value
    if (typeof value !== 'number') return JSON.stringify(value)
    return withSpread(value, spread && row.spread?.[key], (one) => one.toFixed(digits))
  }
  return formatCells([
    columns.map(({ title }) => title),
    ...rows.map((row) => columns.map((column) => cell(row, column))),
  ])
}

/** Aligns text left and figures right, with a line under the titles, which are the first row. */
export function formatCells([titles = [], ...rows]: readonly (readonly string[])[]): string {
  if (rows.length === 0) return ''
  const widths = titles.map((title, i) => Math.max(title.length, ...rows.map((r) => r[i]!.length)))
  const isText = titles.map((_, i) => rows.some((row) => /[a-z]/i.test(row[i]!)))
  const line = (cells: readonly string[]): string =>
    cells
      .map((text, i) => (isText[i] ? text.padEnd(widths[i]!) : text.padStart(widths[i]!)))
      .join('  ')
      .trimEnd()
  return [titles, widths.map((width) => '-'.repeat(width)), ...rows].map(line).join('\n')
}

/** `--json FILE`: writes the rows, with what it takes to repeat the run. */
export function writeJson(
  file: string,
  rows: readonly object[],
  more: Pick<Report, 'rounds' | 'setup' | 'took' | 'faults'> = {},
): void {
  const date = `${new Date().toISOString().slice(0, 19)}Z`
  const origin = { command: commandLine(), date, aries: manifest.version, machine: machine() }
  writeFileSync(file, reportText({ ...origin, ...more, rows }))
}

/** A line for each row, and six digits, so that the files of docs/figures stay small. */
export function reportText({ rows, ...rest }: { readonly rows: readonly object[] }): string {
  const json = (value: unknown): string =>
    JSON.stringify(value, (_key, one: unknown) =>
      typeof one === 'number' && !Number.isInteger(one) ? Number(one.toPrecision(6)) : one,
    )
  const fields = Object.entries(rest).map(([key, value]) => `  "${key}": ${json(value)},\n`)
  return `{\n${fields.join('')}  "rows": [\n${rows.map((row) => `    ${json(row)}`).join(',\n')}\n  ]\n}\n`
}

/** Without `--json`, and with the variables that change figures: `TMPDIR` decides whether writes reach a disk. */
function commandLine(): string {
  const name = runningProgram()?.name
  const given = process.argv.slice(2)
  const words = given
    .filter((word, i) => !/^--json(=|$)/.test(word) && given[i - 1] !== '--json')
    .map((word) => (/^[\w.,/=:@-]+$/.test(word) ? word : JSON.stringify(word)))
  const variables = ['TMPDIR', 'ARIES_SOCKETS'].flatMap((variable) => {
    return process.env[variable] ? `${variable}=${process.env[variable]}` : []
  })
  const program = name === undefined ? `node ${process.argv[1]}` : `npm run bench -- ${name}`
  return [...variables, program, ...words].join(' ')
}

/** Prints a line of progress to stderr, which keeps stdout for the table. */
export function progress(text: string): void {
  process.stderr.write(`${text}\n`)
}
