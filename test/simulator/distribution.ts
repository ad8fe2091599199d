/** Judges an area by all of its seeds together, because any policy loses some of them by chance. */
import type { SeedResult, SimArea } from './area.ts'

/** The distribution of fewer seeds is shown, but not judged. */
export const JUDGED_SEEDS_MIN = 100

interface Verdict {
  readonly text: string
  readonly isViolated: boolean
}

export function judgeRatios(
  { ratiosMax = {} }: SimArea,
  seeds: readonly SeedResult['ratios'][],
): Verdict[] {
  return Object.entries(ratiosMax).map(([name, max]) => {
    const ratios = seeds.map((seed) => seed![name]!).toSorted((a, b) => b - a)
    const mean = geometricMean(ratios)
    const worst = geometricMean(ratios.slice(0, Math.ceil(ratios.length / 20)))
    return {
      text: `${name} to the best rival: mean ${mean.toFixed(2)} (limit ${max.mean}), worst twentieth ${worst.toFixed(2)} (limit ${max.worst})`,
      isViolated: seeds.length >= JUDGED_SEEDS_MIN && !(mean <= max.mean && worst <= max.worst),
    }
  })
}

/** A line for each name. */
export function describeTimes(seeds: readonly SeedResult['times'][]): string[] {
  const all = seeds.flatMap((times) => Object.entries(times ?? {}))
  const lines = Array.from(
    Map.groupBy(all, ([name]) => name),
    ([name, entries]) => {
      const times = entries.map(([, seconds]) => seconds).filter(Number.isFinite)
      times.sort((a, b) => a - b)
      const at = (share: number): string =>
        times[Math.ceil(share * times.length) - 1]?.toFixed(1) ?? '-'
      return `${name}: in ${times.length} of ${entries.length} seeds; median ${at(0.5)} s, p90 ${at(0.9)} s, longest ${at(1)} s`
    },
  )
  return lines.sort()
}

function geometricMean(values: readonly number[]): number {
  return Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length)
}
