/** A few clients all end up waiting for a copy that hangs, so the verdict gets only a few turns of the new code. */
import t from 'tap'
import { Verdict } from '../../src/node/trial/verdict.ts'
import { EMPTY_REPORT, noTurns, type Tally } from '../../src/wire/trial.ts'

const FOLLOWS = { leader: 'n1', term: 1, stage: 'task-share' } as const
const CIRCUMSTANCES = { isFirstShare: false, isChanging: false, mayProbe: true, oneWay: [] }
const HANGING = { turns: 4, overdue: 4 }

/** `fresh`: the turns of the new code, by the second in which they are reported. */
function reasonAfter(
  old: Partial<Tally>,
  fresh: Record<number, Partial<Tally>>,
): string | undefined {
  const verdict = new Verdict()
  const talliesOf = (counts: Partial<Tally> | undefined): Tally[] =>
    counts
      ? [{ name: 'web', kind: 'command', ...noTurns(), durations: [counts.turns!], ...counts }]
      : []
  for (let second = 0; second < 30; second++) {
    const tallies = {
      old: talliesOf(second === 0 ? old : undefined),
      new: talliesOf(fresh[second]),
    }
    const report = { ...EMPTY_REPORT, node: 'n1', follows: FOLLOWS, tallies }
    const finding = verdict.round([report], CIRCUMSTANCES, 1_000 * second)
    if (finding) return finding.reason
  }
  return verdict.doubt
}

t.match(reasonAfter({ turns: 500 }, { 2: HANGING }), /all 4 requests to the command web hang/)
t.equal(
  reasonAfter({ turns: 500 }, { 2: HANGING, 9: { turns: 4, overdueEnded: 4 } }),
  undefined,
  'a copy may be slow at first',
)
t.equal(
  reasonAfter({ turns: 500, overdue: 200 }, { 2: HANGING }),
  undefined,
  'the old code has long polls, too',
)
t.equal(
  reasonAfter({ turns: 500 }, { 1: { turns: 20 }, 2: HANGING }),
  undefined,
  'the new code has a new long poll',
)
