import { seededRandom } from '../../../../src/base/world.ts'
import { COMPARED_MS, countSteadyMoves } from '../../gain/area.ts'
import { reliefMs, withShortJobs } from '../../gain/cases.ts'
import { GainRun } from '../../gain/run.ts'
import { drawSituation as drawClients } from '../../gain/situation.ts'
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

function drawnClients(seed: number): Scores {
  const run = new GainRun(drawClients(seededRandom(seed)), { seed, doesMove: true })
  const { answered, p99Ms } = run.until(COMPARED_MS)
  return {
    costs: { 'time for each answer': 1e9 / answered, p99: p99Ms, moves: run.cluster.moves.length },
  }
}

function shortJobs(seed: number): Scores {
  const run = new GainRun(withShortJobs({ cores: 1, isQuota: true }, 0.1), { seed, doesMove: true })
  run.until(30_000)
  return { costs: { moves: countSteadyMoves(run) } }
}

export const situations: readonly Situation[] = [
  { name: 'drawn cluster', seedsFactor: 2, run: drawnCluster },
  { name: 'drawn clients', run: drawnClients },
  { name: 'short jobs', run: shortJobs },
  { name: 'full node', run: (seed) => ({ costs: { 'time until relief': reliefMs(0.3, seed) } }) },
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
