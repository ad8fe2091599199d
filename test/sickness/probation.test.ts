/** Which work lets a quiet node pass its probation. */
import t from 'tap'
import { Checkup, type Condition } from '../../src/sickness/checkup.ts'
import { WELL } from '../../src/sickness/compare.ts'
import { COMMITS, type Outcome } from '../../src/sickness/sampler.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

type Work = Pick<Outcome, 'kind' | 'result' | 'isIncidental'>

const GOOD: Work = { kind: 'turns of room', result: 'done' }
const FAILED: Work = { ...GOOD, result: 'failed' }
const OPEN: Work = { ...GOOD, result: 'open' }
const SPARE = { cores: 1, bytes: 0 }
const CONDITION: Condition = {
  release: 'same',
  isExcused: false,
  mustStay: undefined,
  isDrained: false,
  movable: 0,
  work: { cores: 0, bytes: 0 },
  spare: SPARE,
}
const MEMBERS = ['n1', 'n2', 'n3', 'f1'].map((id) => {
  return { id, role: id === 'f1' ? 'front' : 'node', host: id } as const
})

/** What n1 does in one round of its probation, and whether the front finds n1 well. */
type Plan = (second: number) => { readonly work?: Work | false; readonly isWellAtFront?: boolean }

/** n1 leaves under load, while its peers go on working. Returns how and after how many seconds its probation ends. */
function probation(plan: Plan): [string, number] {
  const nodes = MEMBERS.filter(({ role }) => role === 'node')
  const checkups = new Map<string, Checkup>(nodes.map((node) => [node.id, new Checkup(node)]))
  const n1 = checkups.get('n1')!
  let serial = 0
  const observe = (checkup: Checkup, work: Work, workers: number): void => {
    for (let unit = 0; unit < workers; unit++) {
      checkup.observe([{ ...work, id: 100 + serial++, unit, ms: 1 }])
    }
  }
  let beganMs: number | undefined
  for (let nowMs = 0; nowMs < 600_000; nowMs += ROUND_MS) {
    if (n1.sickness === 'returning') {
      beganMs ??= nowMs
      const { work, isWellAtFront } = plan((nowMs - beganMs) / 1_000)
      if (work) observe(n1, work, 1)
      n1.hear('f1', { spare: SPARE, ...(isWellAtFront && { finding: WELL }) }, nowMs)
    } else if (beganMs !== undefined) return [n1.sickness ?? 'well', (nowMs - beganMs) / 1_000]
    else if (n1.sickness !== 'out') observe(n1, FAILED, 10)
    for (const [id, checkup] of checkups) {
      if (checkup !== n1) observe(checkup, GOOD, 10)
      const others = MEMBERS.filter((other) => other.id !== id).map((other) => {
        const sickness = checkups.get(other.id)?.sickness
        return { ...other, sickness, isInService: true, release: 'same', answersProbes: true }
      })
      const { reports, probe } = checkup.round(others, CONDITION, nowMs)
      for (const [to, report] of reports) checkups.get(to)?.hear(id, report, nowMs)
      if (probe !== undefined) checkup.probed(probe, 1, nowMs)
    }
  }
  throw new Error('the probation has not ended')
}

const failsAt = (second: number): boolean => second % 14 === 2

t.test('work that serves no client does not hide that every event fails', async (t) => {
  const others: Record<string, Work> = {
    'turns of Aries itself': { ...GOOD, isIncidental: true },
    commits: { ...GOOD, kind: COMMITS },
  }
  for (const [name, other] of Object.entries(others)) {
    const [end] = probation((second) => ({ work: failsAt(second) ? FAILED : second < 1 && other }))
    t.equal(end, 'out', name)
  }
})

t.test('a front that takes failed messages for good does not hide them', async (t) => {
  const [end] = probation((second) => ({
    work: failsAt(second) && FAILED,
    isWellAtFront: second > 2,
  }))
  t.equal(end, 'out')
})

t.test('an event that runs for a while before it fails has not been served', async (t) => {
  const [end] = probation((second) => ({
    work: failsAt(second) ? FAILED : failsAt(second + 0.5) && OPEN,
  }))
  t.equal(end, 'out')
})

t.test('an event whose end is never seen only prolongs a probation', async (t) => {
  t.same(
    probation((second) => ({ work: second === 5 && OPEN })),
    ['well', 120],
  )
})

t.test('a probation ends on time if no event fails, or if any event is served', async (t) => {
  const chore: Work = { ...GOOD, isIncidental: true }
  const plans: Record<string, Plan> = {
    'only tasks': () => ({ isWellAtFront: true }),
    'idle workers': (second) => ({ work: second === 0 && chore }),
    'a close that throws': (second) => ({
      work: second === 5 ? { ...chore, result: 'failed' } : chore,
    }),
    'a retry': (second) => ({ work: second === 5 ? FAILED : second === 6 && GOOD }),
    'a long call': (second) => ({
      work: second === 5 ? FAILED : second === 6 ? OPEN : second === 7 && GOOD,
    }),
  }
  for (const [name, plan] of Object.entries(plans)) t.same(probation(plan), ['well', 30], name)
})

t.test('a single failed event only prolongs a probation', async (t) => {
  const end = probation((second) => ({ work: second === 5 && FAILED, isWellAtFront: true }))
  t.same(end, ['well', 120])
})
