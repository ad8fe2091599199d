import { compare, TOLERANCE } from '../../loadtest/balance/figures.ts'
import { ours } from '../../loadtest/balance/simulated/ours.ts'
import { randomSituation } from '../../loadtest/balance/simulated/random-situation.ts'
import { RIVALS } from '../../loadtest/balance/simulated/rivals.ts'
import { simulate } from '../../loadtest/balance/simulated/simulation.ts'
import type { Situation } from '../../loadtest/balance/situation.ts'
import type { SeedResult, SimArea } from './area.ts'

/** Added to both counts of failed requests, so that a few of them make no large ratio. */
const FAILED_BASE = 10
/** A front with this part of the best rival's failures has served the rest, and that takes time. Its p50 may double. */
const FEWER_FAILED = 0.75
const P50_FOR_FEWER_FAILED = 2

/** Runs the situation with the balancing of a front and with each rival. */
export function race(situation: Situation, runs: number): SeedResult {
  const seeds = Array.from({ length: runs }, (_, i) => i + 1)
  const own = simulate(situation, ours, seeds)
  const rivals = Object.values(RIVALS).map((policy) => simulate(situation, policy, seeds))
  const { p50, p99, loss, moreFailed } = compare(own, rivals)
  const fewest = own.failed - moreFailed
  const text = `${situation.title}: p50 × ${p50.toFixed(2)}, p99 × ${p99.toFixed(2)}, failed ${own.failed} to ${fewest} of ${own.requests}`
  const isSlower =
    loss > TOLERANCE && (own.failed >= FEWER_FAILED * fewest || p50 > P50_FOR_FEWER_FAILED)
  // Three standard deviations of a difference of counts.
  const failsMore =
    moreFailed > 3 * Math.sqrt(own.failed + fewest) && own.failed > TOLERANCE * fewest
  return {
    violations: isSlower || failsMore ? [`a rival is better: ${text}`] : [],
    stats: {
      won: Number(loss < 1 / TOLERANCE),
      'slower but fails less': Number(loss > TOLERANCE && !isSlower),
    },
    traceHash: JSON.stringify(own),
    standing: { loss, text },
    ratios: { p50, p99, failed: (own.failed + FAILED_BASE) / (fewest + FAILED_BASE) },
  }
}

export const requestsArea = {
  name: 'requests',
  about: 'the choice of a server in random situations, beside round robin and least connections',
  ratiosMax: {
    p50: { mean: 1.05, worst: 2 },
    p99: { mean: 0.75, worst: 1.3 },
    failed: { mean: 0.7, worst: 1.3 },
  },
  runSeed: (seed: number): SeedResult => ({ ...race(randomSituation(seed), 1), violations: [] }),
} satisfies SimArea
