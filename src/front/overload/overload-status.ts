/** What the status of a front says about overload. Most of it follows from the metrics of its routes. */
import { nameOfRoute } from '../../config/routes.ts'
import type { Config } from '../../config/schema.ts'
import type { LatencyTargetInfo } from '../../wire/rpc.ts'
import { histogramOf, ROUTE, ROUTES, type TrafficSum } from '../metrics/metrics.ts'
import type { TrafficHistory } from '../metrics/traffic-history.ts'
import type { FrontGates } from './front-gates.ts'

/** A target is suggested when so many clients have given up, and this share of all. A route that fails has its own warning. */
const LEFT_MIN = 20
const LEFT_SHARE_MIN = 0.1

export interface OverloadReport {
  readonly latencyTargets: LatencyTargetInfo[]
  readonly notes: string[]
}

export function overloadReport(
  routes: Config['routes'],
  sum: TrafficSum,
  history: TrafficHistory,
  gates: FrontGates,
): OverloadReport {
  const { minuteAgo } = history
  const traffic = history.routes()
  const latencyTargets: LatencyTargetInfo[] = []
  const notes: string[] = []
  const served = routes.filter(
    (route) => 'upstreams' in route || 'task' in route || 'worker' in route,
  )
  for (const [route, own] of Map.groupBy(served, nameOfRoute)) {
    const targetMs = own.find((each) => each.latencyTargetMs !== undefined)?.latencyTargetMs
    const row = sum.routes.get(route) ?? new Float64Array(ROUTES.length)
    const before = minuteAgo.get(route)
    const recent = row.map((value, i) => Math.max(0, value - (before?.[i] ?? 0)))
    const left = recent[ROUTE.gaveUp]!
    if (targetMs !== undefined) latencyTargets.push({ route, targetMs, ...learnedOf(row, recent) })
    const refusals = targetMs === undefined ? undefined : gates.refusalsOf(route)
    if (refusals !== undefined) notes.push(`route ${route} is overloaded: ${refusals}`)
    if (targetMs !== undefined && row[ROUTE.tooSlow]! > 0) {
      notes.push(
        `route ${route}: the latency target of ${targetMs} ms cannot be met, because responses take longer even without a queue; raise latencyTargetMs, or make the servers faster`,
      )
    }
    const hasUpstreams = own.some((each) => 'upstreams' in each)
    if (targetMs !== undefined && hasUpstreams && gates.isMostlyLate(route, targetMs)) {
      notes.push(
        `route ${route}: most responses have missed the latency target of ${targetMs} ms for some time; if the servers are full, set their \`capacity\` to the requests that each serves at once, divided by the number of fronts`,
      )
    }
    const share = left / countOf(recent, ROUTE.duration)
    if (
      targetMs === undefined &&
      left >= LEFT_MIN &&
      share >= LEFT_SHARE_MIN &&
      !traffic[route]?.failing
    ) {
      notes.push(
        `route ${route}: ${left} clients left in the last minute while they waited for a response; if the route is overloaded, set latencyTargetMs to the time that its clients are willing to wait`,
      )
    }
  }
  return { latencyTargets, notes }
}

function learnedOf(
  row: Float64Array,
  recent: Float64Array,
): Omit<LatencyTargetInfo, 'route' | 'targetMs'> {
  return {
    capacityPerSecond: row[ROUTE.capacity]!,
    waiting: row[ROUTE.queued]!,
    waitMs:
      histogramOf(recent, ROUTE.queueTime).sumMs / Math.max(1, countOf(recent, ROUTE.queueTime)),
    refused: row[ROUTE.refusedAsLate]!,
  }
}

function countOf(row: Float64Array, histogram: number): number {
  return histogramOf(row, histogram).counts.reduce((a, b) => a + b, 0)
}
