/** The figures of a route or target: each has its present value, and some a chart of the last 15 minutes. */
import { Html, html, right } from './html.ts'
import { milliseconds, rateText, shareText } from './text.ts'
import type { TrafficSeries } from './traffic-info.ts'

export const TRAFFIC_TITLES = ['requests/s', 'errors', 'gave up', 'p99']

/** A chart has room for at least so many values. A shorter series is at its end. */
const WIDTH_MIN = 8
const HEIGHT = 32
/** From this share on, failures stand out. */
export const NOTICEABLE_SHARE = 0.05

export interface Present {
  readonly requests: number
  readonly errors: number
  readonly gaveUp: number
}

export function presentOf(series: TrafficSeries | undefined): Present {
  return {
    requests: series?.requestsPerSecond.at(-1) ?? 0,
    errors: series?.errorsPerSecond.at(-1) ?? 0,
    gaveUp: series?.gaveUpPerSecond?.at(-1) ?? 0,
  }
}

/** The values for `TRAFFIC_TITLES`. */
export function figuresOf(series: TrafficSeries | undefined): (Html | string)[] {
  const { requests, errors, gaveUp } = presentOf(series)
  const share = (part: number): Html | string => {
    const text = shareText(part, requests)
    return part > NOTICEABLE_SHARE * requests ? html`<span class="hot">${text}</span>` : text
  }
  const p99Ms = series?.p99Ms.at(-1)
  return [rateText(requests), share(errors), share(gaveUp), p99Ms ? milliseconds(p99Ms) : '-']
}

export function trafficCells(series: TrafficSeries | undefined): ReturnType<typeof right>[] {
  const charts = series ? [requestChart(series), undefined, undefined, latencyChart(series)] : []
  return figuresOf(series).map((figure, i) =>
    right(charts[i] ? html`${charts[i]}<span class="trend">${figure}</span>` : figure),
  )
}

/** The failed part is red. */
export function requestChart(series: TrafficSeries): Html {
  const { requestsPerSecond: requests, errorsPerSecond, gaveUpPerSecond } = series
  const failed = errorsPerSecond.map((errors, i) => errors + (gaveUpPerSecond?.[i] ?? 0))
  const most = Math.max(0, ...requests, ...failed)
  const paths = html`<path d="${pathOf(requests, most)}"/><path class="failed" d="${pathOf(failed, most)}"/>`
  return chart(paths, requests.length, `${rateText(most)} requests/s`)
}

function latencyChart({ p99Ms }: TrafficSeries): Html {
  const values = p99Ms.map((ms) => ms ?? 0)
  const most = Math.max(0, ...values)
  return chart(html`<path d="${pathOf(values, most)}"/>`, values.length, milliseconds(most))
}

function chart(paths: Html, length: number, highest: string): Html {
  const width = Math.max(WIDTH_MIN, length)
  return html`<svg class="chart" viewBox="${length - width} 0 ${width} ${HEIGHT}" preserveAspectRatio="none"><title>up to ${highest} in the last ${Math.round(length / 4)} minutes</title>${paths}</svg>`
}

function pathOf(values: readonly number[], most: number): Html {
  let [path, last] = [`M0 ${HEIGHT}`, HEIGHT]
  for (let i = 0; i < values.length && most > 0; i++) {
    const y = HEIGHT - Math.ceil((HEIGHT * values[i]!) / most)
    if (y !== last) path += `H${i}V${y}`
    last = y
  }
  return new Html(`${path}H${values.length}V${HEIGHT}`)
}

/** Adds the series of several fronts, aligned at their ends. The response time is that of the slowest front. */
export function sumOf(all: readonly TrafficSeries[]): TrafficSeries | undefined {
  if (all.length < 2) return all[0]
  const length = Math.max(...all.map(({ requestsPerSecond }) => requestsPerSecond.length))
  const join = (field: keyof TrafficSeries, add = (a: number, b: number) => a + b): number[] => {
    const sums = Array<number>(length).fill(0)
    for (const { [field]: values = [] } of all) {
      const start = length - values.length
      for (let i = 0; i < values.length; i++)
        sums[start + i] = add(sums[start + i]!, values[i] ?? 0)
    }
    return sums
  }
  return {
    requestsPerSecond: join('requestsPerSecond'),
    errorsPerSecond: join('errorsPerSecond'),
    gaveUpPerSecond: join('gaveUpPerSecond'),
    p99Ms: join('p99Ms', Math.max),
  }
}
