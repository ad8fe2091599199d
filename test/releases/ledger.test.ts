/** What the ledger keeps of pushes that migrate states. */
import t from 'tap'
import {
  accepted,
  beforeStarted,
  begun,
  EMPTY_LEDGER,
  ended,
  type Ledger,
  madeFinal,
  migrating,
  neededReleases,
  newest,
} from '../../src/releases/shared/ledger.ts'

const TERMS = { lacksMap: false, readsAllStates: true }
const nameOf = (digit: number): string => String(digit).repeat(16)

function pushing(ledger: Ledger, digit: number): Ledger {
  const token = String(ledger.version)
  return begun(ledger, { token, kind: 'push', release: nameOf(digit), atMs: 0, by: 'a' })
}

function stopped(ledger: Ledger, digit: number, version: number, hasStarted: boolean): Ledger {
  const versions = [{ class: 'cart', version }]
  const before = migrating(pushing(ledger, digit), versions, false)
  return ended(hasStarted ? migrating(before, versions, true) : before, 'undone', 'a bug')
}

const first = accepted(pushing(EMPTY_LEDGER, 1), TERMS)
const second = stopped(first, 2, 2, true)

t.test('a later stopped push takes no working code away', async (t) => {
  t.same(neededReleases(stopped(second, 3, 3, false)), [1, 2, 3].map(nameOf))
  t.same(neededReleases(stopped(second, 3, 2, false)), [1, 2].map(nameOf))
  t.same(neededReleases(stopped(second, 3, 2, true)), [1, 3].map(nameOf))
})

t.test('that code stays until an accepted release has read all states', async (t) => {
  const next = pushing(second, 3)
  t.equal(accepted(next, { ...TERMS, readsAllStates: false }).migrations?.length, 1)
  t.equal(madeFinal(next, TERMS).migrations?.length, 1)
  t.equal(accepted(madeFinal(next, TERMS), TERMS).migrations, undefined)
})

t.test('a final push counts as accepted although its command has died', async (t) => {
  const { history, kept } = pushing(madeFinal(pushing(first, 2), TERMS), 3)
  t.match(history, [{ outcome: 'accepted' }, { outcome: 'accepted' }, { outcome: 'running' }])
  t.same(kept[0], { release: nameOf(2), before: nameOf(1) })
})

t.test('a copy that a member of 0.8.0 has kept does not erase the open job', async (t) => {
  const whole = beforeStarted(pushing(first, 2), { job: '0123456789', node: 'n1' })
  const { openJob, ...ofOldMember } = whole
  t.same(newest([ofOldMember, whole]).openJob, openJob)
  t.same(newest([whole, ofOldMember]).openJob, openJob)
})

t.test('only the attempt that has brought variables can make them the accepted ones', async (t) => {
  const attempt = { token: 'env', kind: 'rollback', release: nameOf(1), atMs: 0, by: 'a' } as const
  const trying = begun(first, attempt, { A: 'sealed' })
  t.same(accepted(trying, TERMS).variables, { id: 'env', sealed: { A: 'sealed' } })
  t.notMatch(JSON.stringify(ended(trying, 'undone', '')), /sealed/)
  t.notMatch(JSON.stringify(accepted(pushing(trying, 2), TERMS)), /sealed/, 'after a lost command')
})

t.test('a member of 0.9.0, which drops the variables, takes them from no other', async (t) => {
  const variables = { id: 'env', sealed: { A: 'sealed' } }
  t.same(newest([first, { ...first, variables }]).variables, variables)
  t.match(newest([{ ...first, variables }, second]), { version: second.version, variables })
})
