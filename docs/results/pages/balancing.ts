/** The figures and the plot of the benchmark `balance`. */

import { compare } from '../../../loadtest/balance/figures.ts'
import {
  LATE_MS_MAX,
  type Result,
  rivalsOf,
  tableOf,
} from '../../../loadtest/balance/real/results.ts'
import { ALL } from '../../../loadtest/balance/real/run.ts'
import { BESIDE } from '../../../loadtest/beside.ts'
import { quantile } from '../../../test/helpers/load.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { type Curve, type Panel, plot } from './plot.ts'
import { originsOf, Results, rangeOf } from './published.ts'

const PLOTTED = ['blip', 'refuses', 'slow', 'restart', 'sizes', 'cluster']

export function balancingParts(folder: string) {
  const published = new Results<Result>(folder, 'balance')
  const measured = new Set(published.reports.flatMap(({ rows }) => rows.map(({ name }) => name)))
  const found = ALL.filter(({ name }) => measured.has(name) || PLOTTED.includes(name)).map(
    ({ name }) => published.newest(`the situation ${name}`, (row) => row.name === name),
  )
  const results = found
    .map(({ row }) => row)
    .map((result) => ({ ...result, scores: result.scores.filter(({ name }) => name !== BESIDE) }))
  const result = (name: string): Result => results.find((one) => one.name === name)!
  const tuned = results.flatMap((one) => one.tuned ?? [])
  const titles = ALL.map(({ name, title }) => [name, title])
  return {
    figures: [figuresTable(tableOf(results)), originsOf(found.map((one) => one.report))],
    tuned: [tuned.length > 0 ? figuresTable(tableOf(tuned)) : 'No run is published.'],
    situations: [figuresTable([['situation', 'servers, load and trouble'], ...titles])],
    headline: [headlineOf(results, tuned)],
    svg: plot(PLOTTED.map((name) => panelOf(result(name)))),
  }
}

/** How Aries compares with the best rival of each situation whose run is valid. */
function summaryOf(results: readonly Result[]): string {
  const valid = results.filter(({ lateMs }) => lateMs <= LATE_MS_MAX)
  const rows = valid.map(({ name, scores, deadlineMs }) => {
    const rivals = rivalsOf(scores)
    if (rivals.length === 0) throw new Error(`docs/figures: ${name} was measured without rivals`)
    const ours = scores[0]!
    const bestMs = Math.min(...rivals.map(({ p99Ms }) => p99Ms))
    return { ...compare(ours, rivals), hasRatio: Math.max(ours.p99Ms, bestMs) < deadlineMs }
  })
  const fewer = rows.filter(({ moreFailed }) => moreFailed < 0).length
  const more = rows.filter(({ moreFailed }) => moreFailed > 0).length
  const ratios = rows.filter(({ hasRatio }) => hasRatio).map(({ p99 }) => p99)
  return `fails fewer requests than the best of them in ${fewer} of ${rows.length} situations and more in ${more || 'none'}.
Where both serve 99 %, its p99 is ${rangeOf(ratios, 2)} times the best (median ${quantile(ratios, 0.5).toFixed(2)})`
}

function headlineOf(results: readonly Result[], tuned: readonly Result[]): string {
  const sentences = [
    `Beside HAProxy and nginx, all with default retries and limits, Aries ${summaryOf(results)}`,
  ]
  if (tuned.length > 0) {
    sentences.push(`With all tuned to the servers (weights, \`maxconn\`, \`retry-on\` and \`proxy_next_upstream\` for them; \`capacity\` and \`retry\` for Aries),
it ${summaryOf(tuned)}`)
  }
  return `${sentences.join('.\n')}.`
}

function panelOf({ name, title, scores }: Result): Panel {
  const { warmUpMs, troubles } = ALL.find((situation) => situation.name === name)!
  const { series } = scores[0]!
  const endMs = series.fromMs + series.stepMs * series.p95Ms.length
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
    shades: troubles.map(({ fromMs, forMs }) => [
      fromMs / 1_000,
      Math.min(endMs, fromMs + forMs) / 1_000,
    ]),
    latenciesMs: curves('p95Ms'),
    failedPercent: curves('failedPercent'),
  }
}
