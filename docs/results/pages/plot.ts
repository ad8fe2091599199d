/**
 * Small plots over time in one SVG. Its colours are mid-tones on no background, because an image
 * does not know whether the page around it is light or dark.
 */

export interface Curve {
  /** The name of a contender. */
  readonly style: string
  /** The line has a gap where a value is null. */
  readonly points: readonly (readonly [seconds: number, value: number | null])[]
}

export interface Panel {
  readonly title: string
  readonly subtitle: string
  readonly fromSeconds: number
  readonly toSeconds: number
  /** Times that are shaded. */
  readonly shades: readonly (readonly [fromSeconds: number, toSeconds: number])[]
  /** The upper chart, on a logarithmic scale. */
  readonly latenciesMs: readonly Curve[]
  /** The lower chart. */
  readonly failedPercent: readonly Curve[]
}

export const INK = '#7d8590'
/** By the names of the contenders. Dashes tell the rivals apart for those who do not see colours. */
const STYLES: Readonly<Record<string, { label: string; stroke: string }>> = {
  aries: { label: 'Aries', stroke: 'stroke="#e8590c" stroke-width="2.4"' },
  leastconn: { label: 'HAProxy leastconn', stroke: 'stroke="#3b8eea"' },
  random: { label: 'HAProxy random', stroke: 'stroke="#a371f7" stroke-dasharray="6 2"' },
  roundrobin: { label: 'HAProxy roundrobin', stroke: `stroke="${INK}" stroke-dasharray="2 2"` },
  nginx: { label: 'nginx least_conn', stroke: 'stroke="#2ea069" stroke-dasharray="7 2 2 2"' },
}

const COLUMNS = 2
const LEGEND_HEIGHT = 36
const PANEL = { width: 440, height: 274 }
/** Within a panel. */
const X = { from: 62, to: 422 }
const Y = { top: 46, bottom: 232, gap: 26, failed: 38 }
const TICKS_MS = [1, 3, 10, 30, 100, 300, 1_000, 3_000, 10_000, 30_000]
const TICKS_PERCENT = [10, 25, 50, 75, 100]

export function plot(panels: readonly Panel[]): string {
  const width = COLUMNS * PANEL.width
  const height = LEGEND_HEIGHT + Math.ceil(panels.length / COLUMNS) * PANEL.height
  const legend = Object.values(STYLES).flatMap(({ label, stroke }, i) => {
    const x = X.from + (i === 0 ? 0 : i * 170 - 70)
    return [`<path d="M${x} 14h28" ${stroke}/>`, text(x + 34, 18, label)]
  })
  const placed = panels.flatMap((panel, i) => {
    const x = (i % COLUMNS) * PANEL.width
    const y = LEGEND_HEIGHT + Math.floor(i / COLUMNS) * PANEL.height
    return [`<g transform="translate(${x} ${y})">`, ...draw(panel), '</g>']
  })
  return svgOf('Latency and failed requests over time', width, height, [...legend, ...placed])
}

export function svgOf(
  title: string,
  width: number,
  height: number,
  parts: readonly string[],
): string {
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="system-ui, sans-serif" font-size="12" stroke-width="1.3" stroke-linejoin="round" fill="${INK}">
<title>${title}</title>
${parts.join('\n')}
</svg>
`
}

function draw(panel: Panel): string[] {
  const { title, subtitle, fromSeconds, toSeconds, shades, latenciesMs, failedPercent } = panel
  const x = scale(fromSeconds, toSeconds, X.from, X.to)
  const sharesTop = Y.bottom - Y.failed
  const allMs = valuesOf(latenciesMs)
  const lowMs = TICKS_MS.findLast((ms) => ms <= Math.min(...allMs)) ?? 1
  const highMs = TICKS_MS.find((ms) => ms > lowMs && ms >= Math.max(...allMs))!
  const logY = scale(Math.log(lowMs), Math.log(highMs), sharesTop - Y.gap, Y.top)
  const latencyY = (ms: number): number => logY(Math.log(Math.max(lowMs, ms)))
  const highPercent = TICKS_PERCENT.find((tick) => tick >= Math.max(...valuesOf(failedPercent)))!
  const shareY = scale(0, highPercent, Y.bottom, sharesTop)
  const stepSeconds = toSeconds - fromSeconds > 40 ? 20 : 4
  const times: number[] = []
  for (let at = 0; at <= toSeconds; at += stepSeconds) if (at >= fromSeconds) times.push(at)
  return [
    text(X.from, 14, title, 'font-weight="bold" font-size="14"'),
    text(X.from, 31, subtitle, 'font-size="11"'),
    ...shades.map(([from, to]) => {
      const [left, right] = [x(Math.max(from, fromSeconds)), x(Math.min(to, toSeconds))]
      return `<path d="M${left} ${Y.top}H${right}V${Y.bottom}H${left}z" opacity=".13"/>`
    }),
    ...TICKS_MS.filter((ms) => ms >= lowMs && ms <= highMs).map((ms) =>
      level(latencyY(ms), ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`),
    ),
    level(sharesTop, `${highPercent} %`),
    text(X.from - 6, shareY(highPercent / 2) + 4, 'failed', 'text-anchor="end"'),
    level(Y.bottom, '0'),
    ...times.map((at) => text(x(at), Y.bottom + 17, `${at} s`, 'text-anchor="middle"')),
    // Aries is the first, and is drawn on top.
    ...latenciesMs.toReversed().map((curve) => path(curve, x, latencyY)),
    ...failedPercent.toReversed().map((curve) => path(curve, x, shareY)),
  ]
}

function valuesOf(curves: readonly Curve[]): number[] {
  return curves.flatMap(({ points }) => points.flatMap(([, value]) => value ?? []))
}

function level(y: number, label: string): string {
  const line = `<path d="M${X.from} ${y}H${X.to}" stroke="${INK}" stroke-width="1" opacity=".25"/>`
  return line + text(X.from - 6, y + 4, label, 'text-anchor="end"')
}

function path({ style, points }: Curve, x: Scale, y: Scale): string {
  const steps = points.map(([seconds, value], i) => {
    const begins = i === 0 || points[i - 1]![1] === null
    return value === null ? '' : `${begins ? 'M' : 'L'}${x(seconds)} ${y(value)}`
  })
  return `<path d="${steps.join('')}" fill="none" ${STYLES[style]!.stroke}/>`
}

type Scale = (value: number) => number

export function scale(low: number, high: number, from: number, to: number): Scale {
  return (value) => Math.round(10 * (from + ((value - low) / (high - low)) * (to - from))) / 10
}

export function text(x: number, y: number, content: string, attributes = ''): string {
  const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;')
  return `<text x="${x}" y="${y}"${attributes && ` ${attributes}`}>${escaped}</text>`
}
