/** A command with `stop-first` has no old copy beside it, so the verdict compares it with its past. */
import t from 'tap'
import { type Random, seededRandom } from '../../src/base/world.ts'
import { Verdict } from '../../src/node/trial/verdict.ts'
import {
  addDuration,
  addFailedDuration,
  bucketOf,
  EMPTY_REPORT,
  noTurns,
  type Tally,
} from '../../src/wire/trial.ts'

const NAME = 'web'
const FOLLOWS = { leader: 'n1', term: 1, stage: 'tasks' } as const
const ROUND_MS = 500
const TRIAL_MS = 60_000
const PAST_ROUNDS = 600
const SEEDS = 40

/** How the new code differs in a round: the chance of a failure, and factors for its time and for its traffic. */
type Change = (nowMs: number) => { fails?: number; slows?: number; traffic?: number } | false
/** Gets the usual rate of failures. */
type Story = (random: Random, usual: number) => Change

const between = (random: Random, low: number, high: number): number =>
  low * (high / low) ** random.next()

/** Whether the new code is convicted. As in a trial, the time is extended while the verdict has a doubt. */
function isConvicted(seed: number, story: Story): boolean {
  const random = seededRandom(seed)
  const perRound = between(random, 3, 50)
  const usual = seed % 4 === 0 ? 0 : between(random, 0.001, 0.05)
  const change = story(random, usual)
  const tallyOf = ({ fails = usual, slows = 1, traffic = 1 }): Tally => {
    const tally: Tally = { name: NAME, kind: 'command', ...noTurns() }
    for (; tally.turns < perRound * traffic; tally.turns++) {
      const bucket = bucketOf(slows * between(random, 4, 25))
      addDuration(tally, bucket, 1)
      if (random.next() >= fails) continue
      tally.serverErrors++
      addFailedDuration(tally, bucket, 1)
    }
    return tally
  }
  const verdict = new Verdict()
  const judge = (old: Tally[], fresh: Tally[], nowMs: number): boolean => {
    const report = { ...EMPTY_REPORT, node: 'n1', follows: FOLLOWS, tallies: { old, new: fresh } }
    const circumstances = {
      isFirstShare: false,
      isChanging: nowMs === 0,
      mayProbe: nowMs <= TRIAL_MS,
      oneWay: [],
      commands: [{ name: NAME, copies: 1, isAdded: false, stopsFirst: true }],
    }
    return verdict.round([report], circumstances, nowMs) !== undefined
  }
  // The course reports the past in its first stage.
  const past = { old: [tallyOf({ traffic: PAST_ROUNDS })], new: [] }
  const first = { isFirstShare: true, isChanging: false, mayProbe: false, oneWay: [] }
  verdict.round(
    [{ ...EMPTY_REPORT, node: 'n1', follows: FOLLOWS, tallies: past }],
    first,
    -ROUND_MS,
  )
  for (let nowMs = 0; nowMs <= TRIAL_MS || verdict.doubt; nowMs += ROUND_MS)
    if (judge([], [tallyOf(change(nowMs) || {})], nowMs)) return true
  return false
}

const BAD: Record<string, Story> = {
  'fails always': () => () => ({ fails: 1 }),
  'fails at a drawn rate': (random) => {
    const fails = between(random, 0.3, 1)
    return () => ({ fails })
  },
  'begins to fail later': (random) => {
    const fromMs = between(random, 5_000, 50_000)
    return (nowMs) => nowMs > fromMs && { fails: 1 }
  },
  'is 50 times slower': () => () => ({ slows: 50 }),
}

const HARMLESS: Record<string, Story> = {
  'fails as often as before': () => () => false,
  'fails half as often again': (_, usual) => () => ({ fails: 1.5 * usual }),
  'is slow while it is cold': (random) => {
    const [coldMs, slows] = [between(random, 1_000, 30_000), between(random, 5, 100)]
    return (nowMs) => nowMs < coldMs && { slows }
  },
  'fails while it is cold': (random) => {
    const [coldMs, fails] = [between(random, 500, 4_000), between(random, 0.2, 1)]
    return (nowMs) => nowMs < coldMs && { fails }
  },
  'is overloaded by the requests that have waited': (random) => {
    const [traffic, fails] = [between(random, 5, 60), between(random, 0.1, 0.8)]
    return (nowMs) => nowMs < 1_000 && { traffic, fails, slows: 50 }
  },
  'meets a later outage of a dependency': (random) => {
    const [fromMs, forMs] = [between(random, 20_000, 50_000), between(random, 2_000, 40_000)]
    return (nowMs) => nowMs > fromMs && nowMs < fromMs + forMs && { fails: 1 }
  },
}

for (const [stories, isBad] of [
  [BAD, true],
  [HARMLESS, false],
] as const)
  for (const [name, story] of Object.entries(stories))
    t.test(`a command that ${name} is ${isBad ? 'convicted' : 'accepted'}`, async (t) => {
      const seeds = Array.from({ length: SEEDS }, (_, i) => i + 1)
      const wrong = seeds.filter((seed) => isConvicted(seed, story) !== isBad)
      t.same(wrong, [])
    })
