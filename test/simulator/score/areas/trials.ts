import { CHANGES, FAULTS, runTrial } from '../../trial-world.ts'
import type { Scores, Situation } from '../situation.ts'

export const situations: readonly Situation[] = [
  {
    name: 'good release',
    seedsFactor: 10,
    run(seed) {
      const { info, tookMs } = runTrial(seed)
      return {
        shares: { accepted: Number(!info.finding) },
        costs: { 'seconds until the verdict': tookMs / 1_000 },
      }
    },
  },
  ...Object.entries(FAULTS).map(([name, fault]) => ({
    name,
    run(seed: number): Scores {
      const { info, tookMs } = runTrial(seed, fault)
      return {
        shares: { undone: Number(Boolean(info.finding)) },
        costs: { 'seconds until the verdict': tookMs / 1_000 },
      }
    },
  })),
  ...Object.entries(CHANGES).map(([name, change]) => ({
    name,
    run(seed: number): Scores {
      const { info } = runTrial(seed, change.new, change)
      const end = info.finding ? 'undone' : 'accepted'
      return { shares: { [change.ends]: Number(end === change.ends) }, costs: {} }
    },
  })),
]
