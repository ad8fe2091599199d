/** The figures and the plot of the benchmark `balance`. */
import {
  isJoins,
  JOINS,
  type JoinsRow,
  joinsTable,
  type Row,
} from '../../../../loadtest/balance/real/joins-row.ts'
import { type Result, rivalsOf, tableOf } from '../../../../loadtest/balance/real/results.ts'
import { ALL } from '../../../../loadtest/balance/real/run.ts'
import { BESIDE } from '../../../../loadtest/beside.ts'
import { figuresTable } from '../markdown.ts'
import { type Curve, type Panel, plot } from './plot.ts'
import { originsOf, Results, rangeOf, whole } from './published.ts'

const PLOTTED = ['blip', 'refuses', 'slow', 'restart', 'cluster']
const UNEQUAL = ['unequal', 'sizes', 'slow', 'neighbours', 'tasks']

export function balancingParts(folder: string) {
  const published = new Results<Row>(folder, 'balance')
  const found = ALL.map(({ name }) =>
    published.newest(`the situation ${name}`, (row) => row.name === name),
  )
  const results = found
    .map(({ row }) => row as Result)
    .map((result) => ({ ...result, scores: result.scores.filter(({ name }) => name !== BESIDE) }))
  const { row, report } = published.newest(`the situation ${JOINS}`, isJoins)
  const joins = row as JoinsRow
  const result = (name: string): Result => results.find((one) => one.name === name)!
  const titles = results.map(({ name, title }) => [name, title])
  return {
    figures: [figuresTable(tableOf(results)), originsOf(found.map((one) => one.report))],
    joins: [`${joins.rounds[0]!.about}.`, figuresTable(joinsTable(joins)), originsOf([report])],
    situations: [figuresTable([['situation', 'servers, load and trouble'], ...titles])],
    headline: [headlineOf(result)],
    svg: plot([...PLOTTED.map((name) => panelOf(result(name))), joinsPanel(joins)]),
  }
}

function headlineOf(result: (name: string) => Result): string {
  const beside = (name: string, key: 'failed' | 'p99Ms' | 'answeredP99Ms'): [number, number] => {
    const { scores } = result(name)
    const rivals = rivalsOf(scores).map((rival) => rival[key])
    if (rivals.length === 0) throw new Error(`docs/figures: ${name} was measured without rivals`)
    return [scores[0]![key], Math.min(...rivals)]
  }
  const ratio = ([ours, best]: [number, number]): number => ours / best
  const broken = beside('broken', 'failed').map(whole)
  const blip = beside('blip', 'failed').map(whole)
  const unequal = rangeOf(
    UNEQUAL.map((name) => ratio(beside(name, 'p99Ms'))),
    2,
  )
  const rest = ratio(beside('blip', 'answeredP99Ms')).toFixed(1)
  return `Beside HAProxy and nginx with their default retries and limits, in ${ALL.length} situations, Aries does best when a server breaks: it fails ${broken[0]} requests
where they fail ${broken[1]}; with \`proxy_next_upstream\`, nginx fails none there. With unequal servers, its p99 is ${unequal} of theirs. It does worst when a server fails and the others
are too few: it fails ${blip[0]} requests instead of ${blip[1]}, but the rest have ${rest} times the p99 ([balancing](docs/reference/balancing.md)).`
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

/** Of the first round. */
function joinsPanel({ rounds }: JoinsRow): Panel {
  const { phases, series } = rounds[0]!
  const nodes = new Set(phases.flatMap((phase) => phase.nodes))
  const percent = (work: Readonly<Record<string, number>>, node: string): number =>
    (100 * (work[node] ?? 0)) / Object.values(work).reduce((sum, cores) => sum + cores, 0)
  return {
    title: JOINS,
    subtitle: phases.map(({ name }) => name).join('; '),
    fromSeconds: 0,
    toSeconds: series.length,
    shades: phases.slice(1).map(({ beganS, readyS }) => [beganS, Math.max(readyS, beganS + 1)]),
    latenciesMs: [
      { style: 'aries', points: series.map(({ second, p99Ms }) => [second + 0.5, p99Ms]) },
    ],
    shares: {
      label: 'work',
      height: 84,
      percent: [...nodes].map((node) => ({
        style: 'node',
        points: series.map(({ second, work }) => [second + 1, percent(work, node)]),
      })),
    },
  }
}
