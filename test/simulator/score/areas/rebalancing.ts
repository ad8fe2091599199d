import { seededRandom } from '../../../../src/base/world.ts'
import { placementArea } from '../../placement-area.ts'
import { SCENES } from '../../placement-scenes.ts'
import { SituationRun } from '../../rebalance-run.ts'
import { drawSituation } from '../../rebalance-situation.ts'
import type { Scores, Situation } from '../situation.ts'

function drawnCluster(seed: number): Scores {
  const phases = new SituationRun(drawSituation(seededRandom(seed)), 'aries', seed).run()
  const sum = (name: 'slowdown' | 'moves' | 'back' | 'late'): number =>
    phases.reduce((total, phase) => total + phase[name], 0)
  return {
    costs: {
      'slowdown of requests': sum('slowdown') / phases.length,
      moves: sum('moves'),
      'moves back': sum('back'),
      'late moves': sum('late'),
    },
  }
}

export const situations: readonly Situation[] = [
  { name: 'drawn cluster', seedsFactor: 2, run: drawnCluster },
  ...SCENES.map(({ name }, i) => ({
    name,
    run(seed: number): Scores {
      // The area takes the scene from the remainder of its seed.
      const { violations, stats } = placementArea.runSeed(seed * SCENES.length + i, { quick: true })
      return {
        shares: { 'within its limits': Number(violations.length === 0) },
        costs: { moves: stats['moves']! },
      }
    },
  })),
]
