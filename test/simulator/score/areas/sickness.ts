import { FAULTS, type FaultKind } from '../../sickness/faults.ts'
import { healthyArea, runFault, sicknessArea } from '../../sickness-area.ts'
import type { Scores, Situation } from '../situation.ts'

export const situations: readonly Situation[] = [
  ...(Object.keys(FAULTS) as FaultKind[]).map((kind) => ({
    name: kind,
    run(seed: number): Scores {
      const { namedSeconds, leftSeconds, haveOthersLeft } = runFault(seed, kind)
      return {
        shares: { 'the others stay': Number(!haveOthersLeft) },
        costs: {
          'seconds until it is named': namedSeconds,
          'seconds until it leaves': leftSeconds,
        },
      }
    },
  })),
  {
    name: 'healthy cluster',
    seedsFactor: 5,
    run(seed) {
      const { named, left } = healthyArea.runSeed(seed).stats
      return { shares: { 'nobody is named': 1 - named!, 'nobody leaves': 1 - left! } }
    },
  },
  {
    name: 'faults, accidents and returns',
    run: (seed) => ({
      shares: { 'within its limits': Number(sicknessArea.runSeed(seed).violations.length === 0) },
    }),
  },
]
