/** The tables and the plot of the benchmark `site`. */
import { type RestartRow, SITE_FIGURES, type SiteRow } from '../../../loadtest/site/rows.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { INK, scale, svgOf, text } from './plot.ts'
import { cellOf, originsOf, Results, whole } from './published.ts'

type Figure = keyof typeof SITE_FIGURES

const STROKES = {
  on: 'stroke="#e8590c" stroke-width="2.4"',
  off: `stroke="${INK}" stroke-dasharray="6 2"`,
}
const BOX = { left: 70, right: 620, top: 40, bottom: 220 }

export function siteParts(folder: string) {
  const { report } = new Results<SiteRow>(folder, 'site').newest('rows', (row) => 'proxy' in row)
  // `--beside` adds an earlier release under its version, which is for the developer.
  const proxies = report.rows.filter((row) => 'proxy' in row && !/^Aries \d/.test(row.proxy))
  const table = figuresTable([
    ['', ...proxies.map(({ proxy }) => proxy)],
    ...(Object.keys(SITE_FIGURES) as Figure[]).map((key) => [
      SITE_FIGURES[key],
      ...proxies.map((row) => cellOf(row, key, whole)),
    ]),
  ])
  const restarts = new Results<RestartRow>(folder, 'site')
  const restart = (warmUp: string): RestartRow =>
    restarts.newest(`a restart with warm-up ${warmUp}`, (row) => row.warmUp === warmUp).row
  return {
    table: [table, originsOf([report])],
    svg: plotOf([restart('off'), restart('on')]),
  }
}

function plotOf(restarts: readonly RestartRow[]): string {
  const { left, right, top, bottom } = BOX
  const all = restarts.flatMap(({ points }) => points)
  const times = all.map(([seconds]) => seconds)
  const x = scale(Math.min(...times), Math.max(...times), left, right)
  const decades = Math.ceil(Math.log10(Math.max(10, ...all.map(([, ms]) => ms))))
  const logY = scale(0, decades, bottom, top)
  const y = (ms: number): number => logY(Math.log10(Math.max(1, ms)))
  const levelsMs = Array.from({ length: decades + 1 }, (_, i) => 10 ** i)
  const ticks = [...new Set(times.map((seconds) => 2 * Math.trunc(seconds / 2)))]
  return svgOf('p99 of the latency during aries restart', right + 20, bottom + 44, [
    ...levelsMs.flatMap((ms) => [
      `<path d="M${left} ${y(ms)}H${right}" stroke="${INK}" opacity=".25"/>`,
      text(left - 6, y(ms) + 4, `${whole(ms)} ms`, 'text-anchor="end"'),
    ]),
    ...ticks.map((at) => text(x(at), bottom + 17, `${at} s`, 'text-anchor="middle"')),
    text((left + right) / 2, bottom + 35, 'time since aries restart', 'text-anchor="middle"'),
    ...restarts.flatMap(({ warmUp, points }, i) => [
      `<path d="M${left + 200 * i} 14h28" ${STROKES[warmUp]}/>`,
      text(left + 200 * i + 34, 18, `p99 with warm-up ${warmUp}`),
      `<path d="M${points.map(([at, ms]) => `${x(at)} ${y(ms)}`).join('L')}" fill="none" ${STROKES[warmUp]}/>`,
    ]),
  ])
}
