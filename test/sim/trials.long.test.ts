/** The verdict on new code, with drawn traffic. `TRIAL_SEED` gives the first seed, and `TRIALS` the number of good releases. */
import t from 'tap'
import { CHANGES, FAULTS, runTrial } from '../simulator/trial-world.ts'

const FIRST_SEED = Number(process.env['TRIAL_SEED'] ?? 1)
const TRIALS = Number(process.env['TRIALS'] ?? 500)
const seeds = (length: number): number[] => Array.from({ length }, (_, i) => FIRST_SEED + i)

t.test('at most 2 of 1,000 good releases are refused, whatever else goes wrong', async (t) => {
  const refused = seeds(TRIALS)
    .map((seed) => runTrial(seed))
    .filter(({ info }) => info.finding)
  for (const { story } of refused) t.comment(story)
  t.ok(refused.length <= TRIALS / 500, `${refused.length} of ${TRIALS} are refused`)
})

for (const [name, fault] of Object.entries(FAULTS)) {
  t.test(`a release that ${name} is undone`, async (t) => {
    const outcomes = seeds(20).map((seed) => runTrial(seed, fault))
    t.same(
      outcomes.filter(({ info }) => !info.finding).map(({ story }) => story),
      [],
    )
    const onBusyNodes = seeds(20).map((seed) => runTrial(seed, fault, { isBusy: true }))
    t.same(
      onBusyNodes.filter(({ info }) => !info.finding).map(({ story }) => story),
      [],
      'also on busy nodes',
    )
    if (name.includes('slower')) return
    const lateMs = outcomes.map((outcome) => outcome.lateMs).sort((a, b) => a - b)
    t.ok(
      lateMs[10]! <= 15_000,
      `after its tenth failure: median ${lateMs[10]} ms, at most ${lateMs.at(-1)} ms`,
    )
  })
}

for (const [name, change] of Object.entries(CHANGES)) {
  t.test(`a release that ${name} is ${change.ends}`, async (t) => {
    const wrong = seeds(20)
      .map((seed) => runTrial(seed, change.new, change))
      .filter(({ info }) => (info.finding ? 'undone' : 'accepted') !== change.ends)
    t.same(
      wrong.map(({ story }) => story),
      [],
    )
  })
}
