import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { rebalanceArea } from '../simulator/rebalance-area.ts'
import { type Phase, SituationRun } from '../simulator/rebalance-run.ts'
import { drawSituation, type Situation } from '../simulator/rebalance-situation.ts'

/** Workers of very unequal cost on two machines. A third and a fourth join, and the first leaves. */
const JOINS: Situation = {
  machines: 'equal',
  cores: 2,
  foreign: { threads: 0, on: 'all' },
  nodes: 2,
  work: 0.5,
  perSecond: 100,
  busy: 100,
  idle: 200,
  skew: 0.74,
  newsDelayMsMax: 300,
  changes: [1, 1, -1],
}

/** The phases after the first, for each of some seeds. */
function runs(given: Partial<Situation>): Phase[][] {
  const situation = { ...JOINS, ...given }
  return [1, 2, 3, 4, 5].map((seed) => new SituationRun(situation, 'aries', seed).run().slice(1))
}

function total(phases: readonly Phase[], name: 'moves' | 'back' | 'late'): number {
  return phases.reduce((sum, phase) => sum + phase[name], 0)
}

for (const [name, changes] of [
  ['one after another', [1, 1, -1]],
  ['at once', [3, -1]],
] as const) {
  t.test(`nodes that join ${name} get their share of the work, and keep it`, async (t) => {
    const phases = runs({ changes }).flat()
    const flooded = phases.filter((one) => one.fullest > Math.max(1.6, 1.01 * one.fullestAllowed))
    t.strictSame(flooded, [])
    t.equal(total(phases, 'back'), 0, 'moves back')
    const slow = phases.filter(({ evenMs }) => evenMs > 5_000)
    t.ok(slow.length <= 1, `${slow.length} of ${phases.length} are even only after 5 s`)
  })
}

const CROWD = { threads: 8, on: 'all' } as const
for (const [name, given] of [
  ['share a saturated machine', { machines: 'shared', foreign: CROWD }],
  ['run in containers on a saturated machine', { machines: 'containers', foreign: CROWD }],
  ['all have too much work', { work: 8, perSecond: 400 }],
] as const) {
  t.test(`nodes that ${name} come to rest`, async (t) => {
    const late = runs(given).map((phases) => total(phases, 'late'))
    t.ok(Math.max(...late) <= 10, `moves in the later halves: ${late.join(', ')}`)
  })
}

t.test('in random situations, the rebalancer holds its own against simple rivals', async (t) => {
  // Many more by `npm run sim -- --area rebalance`.
  for (let seed = 1; seed <= 10; seed++) {
    const { violations, standing } = rebalanceArea.runSeed(seed)
    t.strictSame(violations, [], `seed ${seed}: ${standing!.text}`)
  }
})

t.test('few workers come back from slow, small or crowded machines', async (t) => {
  const phases = Array.from({ length: 20 }, (_, seed) => {
    const situation = { ...drawSituation(seededRandom(seed)), machines: 'unequal' as const }
    return new SituationRun(situation, 'aries', seed).run()
  }).flat()
  const [back, moves] = [total(phases, 'back'), total(phases, 'moves')]
  t.ok(back < moves / 100, `${back} of ${moves} moves`)
})
