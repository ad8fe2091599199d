import t from 'tap'
import { type Random, seededRandom } from '../../src/base/world.ts'
import {
  type CheckStage,
  CheckVerdict,
  firstStage,
  lastStage,
  pauseAfter,
} from '../../src/releases/command/check-verdict.ts'

const PUSHES = 1_000
const TRIAL_MS = 30_000
const CHANCE_RATE = 1 / 50

/** `x` fails, and `.` passes. */
function verdictOf(runs: string, runMs = 1_000): CheckVerdict {
  const verdict = new CheckVerdict()
  for (const [i, run] of runs.split('').entries())
    verdict.add({ beganMs: i * runMs, endedMs: (i + 1) * runMs, hasPassed: run === '.' })
  return verdict
}

/**
 * Whether a push is undone whose release fails the test at this rate. The test takes 0.1 to 3 s. The trial has up to four
 * stages, and the release may show itself in any of them, or only in the last check, as changed files do.
 */
function isUndone(random: Random, rate: number): boolean {
  const runMs = 100 + random.next() * 2_900
  const stages = Math.floor(random.next() * 5)
  const showsFrom = Math.floor(random.next() * (stages + 1))
  let nowMs = 0
  const run = (verdict: CheckVerdict, failing: number): void => {
    const done = { beganMs: nowMs, endedMs: nowMs + runMs, hasPassed: random.next() >= failing }
    verdict.add(done)
    nowMs = done.endedMs + pauseAfter(done)
  }
  const fails = (verdict: CheckVerdict, failing: number, isOver: () => boolean): boolean => {
    while (verdict.standing !== 'fails' && !isOver()) run(verdict, failing)
    return verdict.standing === 'fails'
  }
  const failsIn = (verdict: CheckVerdict, failing: number, stage: CheckStage): boolean =>
    fails(verdict, failing, () => verdict.hasPassed(stage))
  if (failsIn(new CheckVerdict(), CHANCE_RATE, firstStage(nowMs, TRIAL_MS))) return false
  const verdict = new CheckVerdict()
  for (let stage = 0; stage < stages; stage++) {
    const endMs = nowMs + TRIAL_MS / stages
    const isOver = (): boolean => nowMs >= endMs && verdict.standing === 'passes'
    if (fails(verdict, stage < showsFrom ? CHANCE_RATE : rate, isOver)) return true
  }
  return failsIn(verdict, rate, lastStage(nowMs, TRIAL_MS))
}

function undoneOf(rate: number): number {
  const random = seededRandom(1)
  return Array.from({ length: PUSHES }).filter(() => isUndone(random, rate)).length
}

t.test(
  'of 1,000 harmless pushes whose test fails one run in fifty, at most 2 are undone',
  async (t) => {
    const undone = undoneOf(CHANCE_RATE)
    t.ok(undone <= 2, `${undone} are undone`)
  },
)

t.test(
  'of 1,000 bad pushes whose test fails a third of its runs, at least 950 are undone',
  async (t) => {
    const undone = undoneOf(1 / 3)
    t.ok(undone >= 950, `${undone} are undone`)
  },
)

t.test('three failures in a row convict, whatever came before', async (t) => {
  t.equal(verdictOf('xx').standing, 'doubt')
  t.equal(verdictOf('xxx').standing, 'fails')
  t.match(verdictOf('x..........xxx').evidence, { bad: 3, all: 3 })
})

t.test('one failure holds a trial for 8 passes, and the last check for 13', async (t) => {
  const after = (passes: number): CheckVerdict => verdictOf(`x${'.'.repeat(passes)}`)
  t.same([after(7).standing, after(8).standing], ['doubt', 'passes'])
  t.same(
    [after(12), after(13)].map((each) => each.hasPassed(lastStage(0, TRIAL_MS))),
    [false, true],
  )
})

t.test('only the runs that began in the last check pass it', async (t) => {
  t.notOk(verdictOf('.'.repeat(14)).hasPassed(lastStage(4_500, TRIAL_MS)))
  t.ok(verdictOf('.'.repeat(15)).hasPassed(lastStage(4_500, TRIAL_MS)))
  t.notOk(verdictOf('.', 60_000).hasPassed(lastStage(1, TRIAL_MS)))
  t.ok(verdictOf('..', 60_000).hasPassed(lastStage(1, TRIAL_MS)), 'a slow test runs once')
})
