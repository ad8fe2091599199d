import type { Figures } from '../../../../loadtest/balance/figures.ts'
import { ours } from '../../../../loadtest/balance/simulated/ours.ts'
import { randomSituation } from '../../../../loadtest/balance/simulated/random-situation.ts'
import { simulate } from '../../../../loadtest/balance/simulated/simulation.ts'
import { SITUATIONS } from '../../../../loadtest/balance/situations.ts'
import type { Scores, Situation } from '../situation.ts'

function scoresOf({ requests, failed, p50Ms, p99Ms }: Figures): Scores {
  return {
    shares: { served: 1 - failed / requests },
    costs: { 'p50 in ms': p50Ms, 'p99 in ms': p99Ms },
  }
}

export const situations: readonly Situation[] = [
  ...SITUATIONS.map((situation) => ({
    name: situation.name,
    run: (seed: number) => scoresOf(simulate(situation, ours, [seed])),
  })),
  {
    name: 'drawn servers',
    seedsFactor: 4,
    run: (seed) => scoresOf(simulate(randomSituation(seed), ours, [seed])),
  },
]
