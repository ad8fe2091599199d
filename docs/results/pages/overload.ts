/** The tables and the plot of the benchmark `overload`. */
import type { BesideRow } from '../../../loadtest/overload/beside-haproxy.ts'
import { KINDS, LOADS, type SweepRow } from '../../../loadtest/overload/sweep.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { INK, scale, svgOf, text } from './plot.ts'
import { cellOf, originsOf, Results, whole } from './published.ts'

const STROKES = {
  with: 'stroke="#e8590c" stroke-width="2.4"',
  without: `stroke="${INK}" stroke-dasharray="6 2"`,
}
const PANEL = { width: 290, left: 50, right: 270, top: 56, bottom: 216 }

export function overloadParts(folder: string) {
  const swept = new Results<SweepRow>(folder, 'overload')
  const find = (kind: string, load: string, target: string) =>
    swept.newest(
      `the load ${load} ${target} a target`,
      (row) => row.kind === kind && row.load === load && row.target === target,
    )
  const cell = (kind: string, load: string): string =>
    (['inTime', 'afterwards'] as const)
      .map((key) => cellOf(find(kind, load, 'with').row, key, whole))
      .join('; ')
  const sweepRows = LOADS.map((load) => [`${load} ×`, ...KINDS.map((kind) => cell(kind, load))])
  const { report } = new Results<BesideRow>(folder, 'overload').newest(
    'HAProxy',
    (row) => 'contender' in row,
  )
  const besideRows = report.rows
    .filter((row) => 'contender' in row)
    .map((row) => [
      row.contender,
      whole(row.requests),
      cellOf(row, 'missed', whole),
      cellOf(row, 'timesHaproxy', (ratio) => ratio.toFixed(2)),
    ])
  return {
    results: [
      figuresTable([
        ['offered load', ...KINDS.map((kind) => `${kind}: during; after`)],
        ...sweepRows,
      ]),
      figuresTable([
        ['8 upstreams at 145 % for 10 s', 'requests', 'failed', '× HAProxy'],
        ...besideRows,
      ]),
      originsOf(swept.reports),
    ],
    svg: plotOf((...which) => find(...which).row.inTime),
  }
}

function plotOf(percentOf: (kind: string, load: string, target: string) => number): string {
  const { width, left, right, top, bottom } = PANEL
  const logX = scale(Math.log(Number(LOADS[0])), Math.log(Number(LOADS.at(-1))), left, right)
  const x = (load: string): number => logX(Math.log(Number(load)))
  const y = scale(0, 110, bottom, top)
  const legend = Object.entries(STROKES).flatMap(([target, stroke], i) => [
    `<path d="M${left + 200 * i} 14h28" ${stroke}/>`,
    text(left + 200 * i + 34, 18, `${target} a latency target`),
  ])
  const panels = KINDS.flatMap((kind, i) => [
    `<g transform="translate(${i * width} 0)">`,
    text(left, top - 8, kind, 'font-weight="bold" font-size="14"'),
    ...[0, 50, 100].flatMap((percent) => [
      `<path d="M${left} ${y(percent)}H${right}" stroke="${INK}" opacity=".25"/>`,
      text(left - 6, y(percent) + 4, `${percent} %`, 'text-anchor="end"'),
    ]),
    ...LOADS.map((load) => text(x(load), bottom + 17, load, 'text-anchor="middle"')),
    text((left + right) / 2, bottom + 35, 'offered load ÷ capacity', 'text-anchor="middle"'),
    ...Object.entries(STROKES).map(([target, stroke]) => {
      const points = LOADS.map((load) => `${x(load)} ${y(percentOf(kind, load, target))}`)
      return `<path d="M${points.join('L')}" fill="none" ${stroke}/>`
    }),
    '</g>',
  ])
  return svgOf('Responses in time, in percent of the capacity', KINDS.length * width, bottom + 44, [
    ...legend,
    ...panels,
  ])
}
