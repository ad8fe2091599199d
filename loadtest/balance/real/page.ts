/** `--docs`: writes the figures of docs/reference/balancing.md and its plot from reports of `--json`. */
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { BESIDE } from '../../beside.ts'
import { type Machine, progress } from '../../report.ts'
import { type Curve, type Panel, plot } from './plot.ts'
import { type Result, tableOf } from './results.ts'
import { ALL } from './run.ts'

export interface Report {
  readonly machine: Machine
  readonly rows: readonly Result[]
}

const PAGE = fileURLToPath(new URL('../../../docs/reference/balancing.md', import.meta.url))
const PLOTTED = ['blip', 'refuses', 'slow', 'restart', 'cluster']

/** Of several reports with the same situation, the last one counts. */
export function writePage(reports: readonly Report[]): void {
  const rows = reports.flatMap((report) => report.rows)
  const results = ALL.flatMap(({ name }) => rows.findLast((row) => row.name === name) ?? []).map(
    (result) => ({ ...result, scores: result.scores.filter(({ name }) => name !== BESIDE) }),
  )
  const { cpu, cores, node } = reports[0]!.machine
  const commands = new Set(results.map((result) => `\`${commandOf(result)}\``))
  const [titles, ...lines] = tableOf(results)
  const parts = {
    figures: `${markdown(titles!, lines, true)}\n\n${[...commands].join(' and ')} on ${cores} cores (${cpu}, Node ${node}).`,
    situations: markdown(
      ['situation', 'servers, load and trouble'],
      results.map(({ name, title }) => [name, title]),
    ),
  }
  let page = readFileSync(PAGE, 'utf8')
  for (const [name, text] of Object.entries(parts)) {
    page = page.replace(
      new RegExp(`(?<=<!-- ${name} -->\n)[^]*?(?=<!-- end -->)`),
      () => `\n${text}\n\n`,
    )
  }
  writeFileSync(PAGE, page)
  const panels = PLOTTED.flatMap((name) => results.filter((one) => one.name === name).map(panelOf))
  writeFileSync(PAGE.replace(/md$/, 'svg'), plot(panels))
  progress(`wrote ${PAGE} and its plot`)
}

function commandOf({ settings }: Result): string {
  const options = Object.entries(settings).filter(([, value]) => value !== 1)
  const words = options.flatMap(([name, value]) => [`--${name}`, value])
  return ['npm run bench:balance', ...(words.length > 0 ? ['--', ...words] : [])].join(' ')
}

function markdown(
  titles: readonly string[],
  rows: readonly string[][],
  hasFigures = false,
): string {
  const isRight = (title: string, i: number): boolean =>
    hasFigures && i > 0 && i < titles.length - 1 && title !== 'best rival'
  const rule = titles.map((title, i) => (isRight(title, i) ? '--:' : '---'))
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
