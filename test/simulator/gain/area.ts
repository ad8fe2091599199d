import { seededRandom } from '../../../src/base/world.ts'
import type { SeedResult, SimArea } from '../area.ts'
import { Trace } from '../trace.ts'
import { GainRun } from './run.ts'
import { describe, drawSituation, type Situation } from './situation.ts'

export const COMPARED_MS = 120_000
/** As multiples of the figures without moves. */
const THROUGHPUT_MIN = 0.98
const P99_MAX = 1.2
/** One seed in so many goes on for so long, and may move this part of its workers meanwhile. */
export const STEADY = { oneIn: 5, ms: 600_000, movedMax: 0.1 }

/** Runs the situation with and without moves. The figures are those with moves, as multiples of the others. */
export function compareWithNone(situation: Situation, seed: number) {
  const run = new GainRun(situation, { seed, doesMove: true })
  const moved = run.until(COMPARED_MS)
  const isSame = run.cluster.moves.length === 0
  const none = isSame ? moved : new GainRun(situation, { seed, doesMove: false }).until(COMPARED_MS)
  const [throughput, p99] = [moved.answered / none.answered, moved.p99Ms / none.p99Ms]
  return { run, throughput, p99, isWorse: throughput < THROUGHPUT_MIN || p99 > P99_MAX }
}

/** Lets the run go on. Nothing changes in a situation after its first minute. */
export function countSteadyMoves(run: GainRun): number {
  const { moves } = run.cluster
  const before = moves.length
  run.clock.runUntil(run.clock.nowMs() + STEADY.ms)
  return moves.length - before
}

export const gainArea = {
  name: 'gain',
  about: 'what clients get from a cluster that rebalances, beside the same cluster without moves',
  runSeed(seed: number, { quick }: { quick: boolean }): SeedResult {
    const situation = drawSituation(seededRandom(seed))
    const { run, throughput, p99, isWorse } = compareWithNone(situation, seed)
    const moves = run.cluster.moves.length
    // A busy client that goes from worker to worker changes the load all the time.
    const isSteady = situation.briefPart === 0 || situation.skew === 0
    const isWatched = isSteady && !quick && seed % STEADY.oneIn === 0
    const steadyMoves = isWatched ? countSteadyMoves(run) : 0
    const isRestless = steadyMoves > STEADY.movedMax * situation.workers
    const figures = `${moves} moves make the throughput ${throughput.toFixed(3)} and the p99 ${p99.toFixed(2)} times that without`
    const violations = [
      ...(isWorse ? [figures] : []),
      ...(isRestless ? [`${steadyMoves} moves in ten steady minutes`] : []),
    ]
    const trace = new Trace()
    for (const { atMs, worker, to } of run.cluster.moves) trace.add(`${atMs} ${worker} ${to}`)
    return {
      violations: violations.map((violation) => `${violation} (${describe(situation)})`),
      stats: {
        worse: Number(isWorse),
        better: Number(!isWorse && (throughput > 1 / THROUGHPUT_MIN || p99 < 1 / P99_MAX)),
        moves,
        watched: Number(isWatched),
        restless: Number(isRestless),
        steadyMoves,
      },
      traceHash: trace.hash(),
      standing: { loss: p99, text: `${figures} (${describe(situation)})` },
    }
  },
} satisfies SimArea
