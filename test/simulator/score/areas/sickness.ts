import { FAULTS, type FaultKind } from '../../sickness/faults.ts'
import {
  healthyArea,
  runFault,
  runLossyOrders,
  runStoreFailover,
  runStoreFault,
  sicknessArea,
} from '../../sickness-area.ts'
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
  ...(['loss', 'delay', 'mtu', 'flap'] as const).map((kind) => ({
    name: `${kind} at the machine of the store`,
    run(seed: number): Scores {
      const { isNamed, hasLeft } = runStoreFault(seed, kind)
      return {
        shares: { 'no other node is named': Number(!isNamed), 'the others stay': Number(!hasLeft) },
        costs: { 'seconds until it leaves if the store fails over': runStoreFailover(seed, kind) },
      }
    },
  })),
  {
    name: 'loss, with a worker for each order',
    run: (seed) => ({ costs: { 'seconds until it leaves': runLossyOrders(seed, 3 + (seed % 3)) } }),
  },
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
