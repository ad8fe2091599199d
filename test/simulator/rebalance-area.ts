import { seededRandom } from '../../src/base/world.ts'
import type { SeedResult, SimArea } from './area.ts'
import type { Policy } from './placement-cluster.ts'
import { type Phase, SituationRun } from './rebalance-run.ts'
import { describe, drawSituation, type Situation } from './rebalance-situation.ts'

const RIVALS: readonly Policy[] = ['never', 'counts']
/**
 * Requests may be this many times slower than under the
 * best rival: saturated nodes rest, although more event loops would win a larger part of the CPU from other programs.
 */
const LOSS_MAX = 1.5
/** After a join of equal nodes, the fullest may have this many times the mean, if the start allows it. */
const FULLEST_MAX = 1.6
/** Of all workers, in one phase: those that may move back, and late. */
const BACK_MAX = 0.03
const LATE_MAX = 0.1

/** Draws a situation, and runs it with the production code and with each rival. */
export const rebalanceArea = {
  name: 'rebalance',
  about: 'workers in random situations, where nodes join and leave, beside simple rivals',
  runSeed(seed: number): SeedResult {
    const situation = drawSituation(seededRandom(seed))
    const run = new SituationRun(situation, 'aries', seed)
    const phases = run.run()
    const [rival] = RIVALS.map((policy) => ({
      policy,
      slowdown: slowdownOf(new SituationRun(situation, policy, seed).run()),
    })).sort((a, b) => a.slowdown - b.slowdown)
    const loss = slowdownOf(phases) / rival!.slowdown
    const text = `requests take ${loss.toFixed(2)} times as long as with the rival "${rival!.policy}"`
    const violations = [
      ...(loss > LOSS_MAX ? [text] : []),
      ...phases.flatMap((phase, i) => faultsOf(phase, situation).map((it) => `phase ${i}: ${it}`)),
    ]
    const sum = (name: 'moves' | 'back' | 'late'): number =>
      phases.reduce((total, phase) => total + phase[name], 0)
    return {
      violations: violations.map((violation) => `${violation} (${describe(situation)})`),
      stats: { moves: sum('moves'), back: sum('back'), late: sum('late') },
      traceHash: run.trace.hash(),
      standing: { loss, text: `${text} (${describe(situation)})` },
    }
  },
} satisfies SimArea

/** From the first change on. */
function slowdownOf(phases: readonly Phase[]): number {
  return phases.slice(1).reduce((sum, { slowdown }) => sum + slowdown, 0)
}

function faultsOf(phase: Phase, { machines, foreign, busy, idle }: Situation): string[] {
  const { fullest, fullestAllowed, back, late } = phase
  const areAlike = machines !== 'unequal' && (foreign.threads === 0 || foreign.on === 'all')
  const faults: string[] = []
  // Chance may add a small worker to the fullest node before the first report.
  if (areAlike && fullest > Math.max(FULLEST_MAX, 1.1 * fullestAllowed)) {
    faults.push(`the fullest node has ${fullest.toFixed(2)} times the mean`)
  }
  if (back > BACK_MAX * (busy + idle) + 3) faults.push(`${back} workers move back`)
  if (late > LATE_MAX * (busy + idle) + 10) faults.push(`${late} late moves`)
  return faults
}
