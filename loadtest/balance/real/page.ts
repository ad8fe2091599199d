/** `--docs`: writes the figures of docs/reference/balancing.md and its plot from reports of `--json`. */
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { BESIDE } from '../../beside.ts'
import { type Machine, progress } from '../../report.ts'
import { isJoins, isResult, joinsPanel, joinsTable, type Row } from './joins-row.ts'
import { type Curve, type Panel, plot } from './plot.ts'
import { type Result, tableOf } from './results.ts'
import { ALL } from './run.ts'

export interface Report {
  readonly machine: Machine
  readonly rows: readonly Row[]
}

const PAGE = fileURLToPath(new URL('../../../docs/reference/balancing.md', import.meta.url))
const PLOTTED = ['blip', 'refuses', 'slow', 'restart', 'cluster']

/** Of several reports with the same situation, the last one counts. */
export function writePage(reports: readonly Report[]): void {
  const rows = reports.flatMap((report) => report.rows)
  const results = ALL.flatMap(
    ({ name }) => rows.filter(isResult).findLast((row) => row.name === name) ?? [],
  ).map((result) => ({ ...result, scores: result.scores.filter(({ name }) => name !== BESIDE) }))
  const joins = rows.findLast(isJoins)
  const { machine } = reports[0]!
  const titles = results.map(({ name, title }) => [name, title])
  const parts = {
    figures: [markdown(tableOf(results)), originOf(results, machine)],
    situations: [markdown([['situation', 'servers, load and trouble'], ...titles])],
    joins: joins
      ? [`${joins.rounds[0]!.about}.`, markdown(joinsTable(joins)), originOf([joins], machine)]
      : [],
  }
  let page = readFileSync(PAGE, 'utf8')
  for (const [name, paragraphs] of Object.entries(parts)) {
    const part = new RegExp(`(?<=<!-- ${name} -->).*?(?=<!-- end -->)`, 's')
    page = page.replace(part, () => ['', ...paragraphs, ''].join('\n\n'))
  }
  writeFileSync(PAGE, page)
  const panels = PLOTTED.flatMap((name) => results.filter((one) => one.name === name).map(panelOf))
  writeFileSync(PAGE.replace(/md$/, 'svg'), plot(joins ? [...panels, joinsPanel(joins)] : panels))
  progress(`wrote ${PAGE} and its plot`)
}

function originOf(rows: readonly Row[], { cpu, cores, node }: Machine): string {
  const commands = rows.map(({ settings }) => {
    const options = Object.entries(settings).filter(([, value]) => value !== 1)
    const words = options
      .map(([name, value]) => ` --${name}${value === true ? '' : ` ${value}`}`)
      .join('')
    return `\`npm run bench:balance${words && ` --${words}`}\``
  })
  return `${[...new Set(commands)].join(' and ')} on ${cores} cores (${cpu}, Node ${node}).`
}

/** The first row has the titles. */
function markdown([titles = [], ...rows]: readonly string[][]): string {
  const rule = titles.map((_, i) =>
    rows.some((row) => /[a-z]{2}/.test(row[i]!.replace('never', ''))) ? '---' : '--:',
  )
  return [titles, rule, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

function panelOf({ name, title, scores }: Result): Panel {
  const { warmUpMs, endMs, troubles } = ALL.find((situation) => situation.name === name)!
  const curves = (key: 'p95Ms' | 'failedPercent'): Curve[] =>
    scores.map(({ name: style, series: { fromMs, stepMs, [key]: values } }) => ({
      style,
      points: values.map((value, i) => [(fromMs + (i + 0.5) * stepMs) / 1_000, value]),
    }))
  return {
    title: name,
    subtitle: title,
    fromSeconds: warmUpMs / 1_000,
    toSeconds: endMs / 1_000,
    shades: troubles.map(({ fromMs, forMs }) => [fromMs / 1_000, (fromMs + forMs) / 1_000]),
    latenciesMs: curves('p95Ms'),
    shares: { label: 'failed', height: 38, percent: curves('failedPercent') },
  }
}
