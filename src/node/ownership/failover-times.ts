import type { Samples } from '../../admin/metrics.ts'

/** Phases of a failover: finding a dead node, its eviction, and the claim and opening of each worker. */
const FAILOVER_PHASES = ['detect', 'evict', 'claim', 'open'] as const
type FailoverPhase = (typeof FAILOVER_PHASES)[number]

/** Upper bounds of the buckets in milliseconds. One more bucket takes the rest. */
const BOUNDS_MS = [5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000] as const

interface Times {
  readonly counts: number[]
  sumMs: number
}

/** Durations of the failover phases that this node took part in since its start. */
export class FailoverTimes {
  readonly #times = new Map<FailoverPhase, Times>(
    FAILOVER_PHASES.map((phase) => [
      phase,
      { counts: Array.from({ length: BOUNDS_MS.length + 1 }, () => 0), sumMs: 0 },
    ]),
  )

  add(phase: FailoverPhase, ms: number): void {
    const times = this.#times.get(phase)!
    const bucket = BOUNDS_MS.findIndex((bound) => ms <= bound)
    times.counts[bucket === -1 ? BOUNDS_MS.length : bucket]!++
    times.sumMs += ms
  }

  /** The cumulative buckets of a Prometheus histogram. */
  get buckets(): Samples {
    return [...this.#times].flatMap(([phase, { counts }]) => {
      let sum = 0
      return counts.map((count, i): Samples[number] => {
        sum += count
        const bound = BOUNDS_MS[i]
        return [{ phase, le: bound === undefined ? '+Inf' : String(bound / 1_000) }, sum]
      })
    })
  }

  get sums(): Samples {
    return [...this.#times].map(([phase, { sumMs }]) => [{ phase }, sumMs / 1_000])
  }

  get counts(): Samples {
    return [...this.#times].map(([phase, { counts }]) => [
      { phase },
      counts.reduce((sum, count) => sum + count, 0),
    ])
  }
}
