/** The parts of `npm run score`, with made-up situations. */
import { realpathSync } from 'node:fs'
import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { isBeyondChance } from '../simulator/score/chance.ts'
import { choose } from '../simulator/score/choice.ts'
import { compare } from '../simulator/score/compare.ts'
import { reportOf } from '../simulator/score/report.ts'
import { Side } from '../simulator/score/side.ts'
import type { Listed, Scores } from '../simulator/score/situation.ts'

type Run = (seed: number, name: string) => Scores

const listed = (name: string): Listed => ({ area: 'overload', name, seedsFactor: 1 })
const good: Run = () => ({ shares: { served: 1 } })
const throwsOn =
  (fails: (seed: number) => boolean): Run =>
  (seed, name) => {
    if (fails(seed)) throw new Error('a request was lost')
    return good(seed, name)
  }

async function scored(release: Run, checkout: Run, { names = ['surge'], excused = {} } = {}) {
  const sideOf = (run: Run) => ({ run: async ({ name }: Listed, seed: number) => run(seed, name) })
  const lane = { release: sideOf(release), checkout: sideOf(checkout) }
  const plan = { lanes: [lane, lane], from: 1, seeds: 30, onProgress() {} }
  const comparison = await compare(names.map(listed), plan)
  const { lines, passes } = reportOf(comparison, { excused })
  return { ...comparison, passes, text: lines.join('\n') }
}

t.test('losses that all point one way have the chance of as many tossed coins', async (t) => {
  const losses = [0.9, 0.001, 0.2, 0, 0, 0.5, 0.5, 0.7]
  t.ok(isBeyondChance(losses, 1.3 / 2 ** 6))
  t.notOk(isBeyondChance(losses, 0.7 / 2 ** 6))
  const gains = losses.map((loss) => -loss)
  t.notOk(isBeyondChance(gains, 0.5), 'gains are no losses')
})

t.test('among many noisy situations, only the one that is worse is listed', async (t) => {
  const random = seededRandom(1)
  const noisy = (missShare: number): Scores => ({
    shares: { served: random.next() < missShare ? 0.1 : 1 - 0.05 * random.next() },
    costs: { 'p99 in ms': 10 / random.next() },
  })
  const names = Array.from({ length: 150 }, (_, i) => `${i}`)
  const checkout: Run = (_, name) => noisy(name === '7' ? 0.4 : 0.05)
  const { rows, passes } = await scored(() => noisy(0.05), checkout, { names })
  const worse = rows.filter(({ verdict }) => verdict === 'worse')
  t.same(
    worse.map(({ title, score }) => `${title}: ${score}`),
    ['overload: 7: served'],
  )
  t.notOk(passes)
})

t.test('the more suspects there are, the more evidence each needs', async (t) => {
  // Eight losses in the second round have a chance of 1 in 256.
  const checkout: Run = (seed) => ({ shares: { served: Number(seed > 38) } })
  t.notOk((await scored(good, checkout)).passes)
  t.ok((await scored(good, checkout, { names: ['a', 'b', 'c', 'd', 'e'] })).passes)
})

t.test('the seeds that raised a suspicion do not judge it', async (t) => {
  const { rows } = await scored(good, (seed) => ({ shares: { served: Number(seed > 30) } }))
  t.match(rows, [{ verdict: 'cleared', seeds: 150, checkout: 1 }])
})

t.test('a small rise of a cost shows among seeds of very unequal size', async (t) => {
  const costing = (factor: number) => (seed: number) => ({
    costs: { moves: factor * 10 ** (seed % 5) },
  })
  t.match((await scored(costing(1), costing(1.05))).text, /^worse: overload: surge: moves/)
  t.ok((await scored(costing(1.05), costing(1))).passes, 'a fall passes')
  t.match((await scored(costing(1), costing(1))).rows, [{ verdict: 'equal' }])
})

t.test('one seed on which only the checkout throws fails the run, despite an excuse', async (t) => {
  const checkout = throwsOn((seed) => seed === 9)
  const { text, passes } = await scored(good, checkout, { excused: { 'overload: surge': 'new' } })
  t.match(text, 'fails: overload: surge: the checkout fails on seed 9: a request was lost')
  t.notOk(passes)
})

t.test('a seed on which the release throws is named and left out', async (t) => {
  const release = throwsOn((seed) => seed === 9)
  const { text, rows, passes } = await scored(release, good)
  t.match(text, 'left out: overload: surge: the release fails on seed 9')
  t.match(rows, [{ seeds: 29 }])
  t.ok(passes)
})

t.test('many seeds on which the release throws fail only a checkout that does, too', async (t) => {
  const faulty = throwsOn((seed) => seed <= 20)
  t.match(await scored(faulty, good), { passes: true, text: /^left out/, rows: [{ seeds: 10 }] })
  t.match(await scored(faulty, faulty), { passes: false, text: /^not compared/ })
})

t.test('a situation that the release cannot run passes only with an excuse', async (t) => {
  const broken = throwsOn(() => true)
  t.match(await scored(broken, good), { passes: false, text: /^not compared: overload: surge/ })
  t.match(await scored(broken, broken), { passes: false, text: /both sides fail/ })
  t.match(await scored(broken, good, { excused: { 'overload: surge': 'it needs waits' } }), {
    passes: true,
    text: /^excused: overload: surge: it needs waits/,
  })
})

t.test('a score that is missing or no number does not pass', async (t) => {
  t.match(await scored(good, () => ({ shares: { served: Number.NaN } })), {
    passes: false,
    text: /the score "served" is NaN/,
  })
  t.match(await scored(good, () => ({ shares: { other: 1 } })), {
    passes: false,
    text: /lack the score "served"/,
  })
})

t.test('an area that does not load with the release is named', async (t) => {
  const loads = { list: async () => [listed('surge')] }
  const release = { list: () => Promise.reject(new Error('an export is missing')) }
  const choice = await choose({ checkout: loads, original: loads, release }, ['overload'], [])
  t.same(choice.situations, [])
  t.match(choice.gaps, [{ kind: 'not compared', title: 'overload', text: /export is missing/ }])
})

t.test('a side lists the situations of a release, and gives up a seed that hangs', async (t) => {
  const areas = {
    'overload.ts': "export const situations = [{ name: 'spin', run() { for (;;); } }]",
  }
  const simulator = { score: { areas } }
  const tree = realpathSync(t.testdir({ 'package.json': '{"type":"module"}', test: { simulator } }))
  const [patient, impatient] = [new Side(tree), new Side(tree, 100)]
  t.teardown(() => patient.close())
  t.match(await patient.list('overload'), [{ name: 'spin' }])
  t.same(await patient.list('sickness'), [])
  await t.rejects(impatient.run(listed('spin'), 1), /has not ended within 100 ms/)
})
