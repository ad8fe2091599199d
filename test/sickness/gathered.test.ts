/** The workers of a customer call that of their team, and are therefore on one node. */
import t from 'tap'
import { hashText } from '../../src/base/rendezvous.ts'
import { seededRandom } from '../../src/base/world.ts'
import { Checkup } from '../../src/sickness/checkup.ts'
import type { Partners } from '../../src/sickness/gathered.ts'
import { decodeReport, encodeReport } from '../../src/sickness/report.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

const MEMBERS = ['n1', 'n2', 'n3', 'f1'].map((id) => ({
  id,
  host: id,
  role: id === 'f1' ? ('front' as const) : ('node' as const),
}))
const WELL = { sickness: undefined, isInService: true, release: 'same', answersProbes: true }
const CONDITION = { release: 'same', isExcused: false, mustStay: undefined, isDrained: false }
const ROOM = { cores: 1, bytes: 0 }
const BEGIN_MS = 15_000

interface Story {
  /** The numbers of workers of the customers on n1, and of its workers that call nobody. */
  readonly customers: readonly number[]
  readonly singles: number
  readonly isHit: (key: string) => boolean
  readonly share: number
  readonly trouble: { readonly ms: number; readonly result: 'done' | 'failed' }
}

/** Returns the seconds until n1 is sick. */
function run({ customers, singles, isHit, share, trouble }: Story, knowsPartners = true): number {
  const random = seededRandom(1)
  const checkups = new Map(MEMBERS.map((self) => [self.id, new Checkup(self)]))
  const keysOf = (name: string, length: number): string[] =>
    Array.from({ length }, (_, i) => `${name}-${i}`)
  const gathered = customers.flatMap((count, i) => keysOf(`customer${i}`, count))
  const partners: Partners = new Map(
    gathered.map((key) => [`room/${key}`, { class: 'room', key, partner: key.split('-')[0]! }]),
  )
  const keys = {
    n1: [...gathered, ...keysOf('a', singles)],
    n2: keysOf('b', 30),
    n3: keysOf('c', 30),
  }
  let id = 0.5
  for (let nowMs = 0; nowMs < BEGIN_MS + 60_000; nowMs += ROUND_MS) {
    for (const [node, all] of Object.entries(keys)) {
      for (const key of all) {
        const isBad = node === 'n1' && nowMs >= BEGIN_MS && isHit(key) && random.next() < share
        const fate = isBad ? trouble : ({ ms: 5, result: 'done' } as const)
        const outcome = { id: id++, unit: hashText(key), ...fate }
        checkups.get(node)!.observe([{ ...outcome, kind: 'turns of room' }])
        checkups.get('f1')!.observe([{ ...outcome, kind: 'requests for room' }], node)
      }
    }
    for (const [self, checkup] of checkups) {
      const others = MEMBERS.filter((one) => one.id !== self).map((one) => ({ ...one, ...WELL }))
      const known = knowsPartners && self === 'n1' && { partners: () => partners }
      const condition = { ...CONDITION, ...known, movable: 0, work: ROOM, spare: ROOM }
      const { reports, probe } = checkup.round(others, condition, nowMs)
      for (const [to, report] of reports)
        checkups.get(to)!.hear(self, decodeReport(encodeReport(report))!, nowMs)
      if (probe !== undefined) checkup.probed(probe, 1, nowMs)
    }
    if (checkups.get('n1')!.sickness) return (nowMs - BEGIN_MS) / 1_000
  }
  return Number.POSITIVE_INFINITY
}

const TROUBLES = [
  { share: 0.3, trouble: { ms: 8_000, result: 'done' } },
  { share: 0.5, trouble: { ms: 5, result: 'failed' } },
  { share: 1, trouble: { ms: 5, result: 'failed' } },
] as const

t.test('the trouble of gathered customers makes no node sick', async (t) => {
  const isHit = (key: string): boolean => /^customer[01]/.test(key)
  for (const trouble of TROUBLES) {
    for (const [singles, ...customers] of [
      [20, 24],
      [6, 12],
      [0, 12, 12, 12],
    ]) {
      const story = { ...trouble, customers, singles: singles!, isHit }
      t.ok(run(story, false) < 60, 'independent workers would be evidence')
      t.equal(run(story), Number.POSITIVE_INFINITY, JSON.stringify(story))
    }
  }
})

t.test('a sick node with gathered customers is found as quickly as any', async (t) => {
  for (const trouble of TROUBLES) {
    for (const [singles, ...customers] of [
      [20, 12],
      [2, 12],
      [0, 30],
      [0, 8, 8, 8, 8],
    ]) {
      const story = { ...trouble, customers, singles: singles!, isHit: () => true }
      t.ok(run(story) <= run(story, false) + 1, `${run(story)} s for ${JSON.stringify(story)}`)
    }
  }
})
