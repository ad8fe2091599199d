import type { NodeStatusInfo } from '../wire/rpc.ts'
import { milliseconds } from './text.ts'

export const LATENCY_TARGET_TITLES = [
  'route',
  'front',
  'latency target',
  'capacity',
  'waiting',
  'mean wait',
  'refused',
]

/** The cells for `LATENCY_TARGET_TITLES`. */
export function latencyTargetRows(statuses: readonly NodeStatusInfo[]): string[][] {
  return statuses.flatMap(({ id, latencyTargets = [] }) =>
    latencyTargets.map((each) => [
      each.route,
      id,
      milliseconds(each.targetMs),
      each.capacityPerSecond === 0
        ? 'not reached'
        : `${Number(each.capacityPerSecond.toPrecision(3))}/s`,
      String(each.waiting),
      each.waitMs === 0 ? '-' : milliseconds(each.waitMs),
      String(each.refused),
    ]),
  )
}
