/** The warning of turns that fail since a deploy. */
import t from 'tap'
import { realWorld, seededRandom } from '../../src/base/world.ts'
import { FailedTurns } from '../../src/node/deploy/failed-turns.ts'
import { noTurns } from '../../src/wire/trial.ts'

interface Rates {
  readonly oldPerSecond: number
  readonly newPerSecond: number
  readonly oldSeconds?: number
}

/** Draws failures before a deploy and for ten minutes after it. Returns after how many seconds the first warning came. */
function secondsToWarning(
  seed: number,
  { oldPerSecond, newPerSecond, oldSeconds = 3_600 }: Rates,
): number | undefined {
  const random = seededRandom(seed)
  let nowMs = 0
  const turns = new FailedTurns({ ...realWorld.clock, nowMs: () => nowMs })
  const passSecond = (generation: number, perSecond: number): void => {
    nowMs += 1_000
    const failed = Math.floor(perSecond + random.next())
    turns.add(generation, [{ name: 'page', kind: 'task', ...noTurns(), failed, error: 'a bug' }])
  }
  for (let second = 0; second < oldSeconds; second++) passSecond(1, oldPerSecond)
  turns.begins(2)
  turns.deployed(2, 1)
  for (let second = 1; second <= 600; second++) {
    passSecond(2, newPerSecond)
    if (turns.warnings.length > 0) return second
  }
  return undefined
}

t.test('failures that are as rare as before raise no warning', async (t) => {
  const warned = Array.from({ length: 300 }, (_, seed) => {
    const perSecond = [0.002, 0.01, 0.05][seed % 3]!
    return secondsToWarning(seed, { oldPerSecond: perSecond, newPerSecond: perSecond }) ?? []
  }).flat()
  t.ok(warned.length <= 1, `${warned.length} of 300 deploys warn`)
})

t.test('failures that begin or multiply with a deploy raise the warning soon', async (t) => {
  t.equal(secondsToWarning(1, { oldPerSecond: 0, newPerSecond: 1 }), 3)
  t.equal(secondsToWarning(1, { oldPerSecond: 0, newPerSecond: 1, oldSeconds: 2 }), 3)
  t.equal(secondsToWarning(1, { oldPerSecond: 2, newPerSecond: 20 }), 1)
  t.equal(secondsToWarning(1, { oldPerSecond: 2_000, newPerSecond: 20_000 }), 1)
})

t.test('a fix that still fails at times raises no warning', async (t) => {
  t.equal(secondsToWarning(1, { oldPerSecond: 20, newPerSecond: 2, oldSeconds: 5 }), undefined)
})
