/** Where Aries measures the waits, a latency target holds on nearly every seed. */
import t from 'tap'
import { distributionsOf } from '../simulator/overload/cases.ts'
import { Draw, isAccepted } from '../simulator/overload/draw.ts'
import type { Flow } from '../simulator/overload/run.ts'
import { anyone, oneOf } from '../simulator/overload/sites.ts'

t.setTimeout(600_000)

/** The least 5th percentile of the first score. */
const SURGES: Readonly<Record<string, number>> = {
  surge: 0.9,
  'hot keys': 0.9,
  'capacity falls beside a crawler': 0.9,
  priorities: 0.9,
  // The limits that docs/results/overload.md shows.
  'unequal requests': 0.85,
  'surge in waves': 0.8,
}
/** The least mean share that is accepted. Near their capacity, servers are full for seconds after a burst, or by chance. */
const WITH_ROOM = { 'big customers at 50 to 70 %': 0.995, 'big customers at 70 to 90 %': 0.98 }
const HARMLESS = ['page of thumbnails', 'burst', 'slow start or pause']

for (const sees of ['reports', 'capacity'] as const) {
  t.test(`with ${sees}`, async (t) => {
    const firstOf = (name: string) => distributionsOf(name, 1, 20, sees)[0]!
    for (const [name, least] of Object.entries(SURGES)) {
      const { p5 } = firstOf(name)
      t.ok(p5 >= least, `${name}: ${p5}`)
    }
    const { mean } = firstOf('flood of exports')
    t.ok(mean >= 0.8, `pages beside a flood of exports: ${mean}`)
    const meanOf = (name: string) => distributionsOf(name, 1, 60, sees)[0]!.mean
    for (const [name, least] of Object.entries(WITH_ROOM)) {
      const accepted = meanOf(name)
      t.ok(accepted >= least, `${name}: ${accepted}`)
    }
    for (const name of HARMLESS) t.equal(firstOf(name).mean, 1, `nothing is refused: ${name}`)
  })
}

t.test('a burst does not cost a steady big customer the slot that it needs', async (t) => {
  for (const sees of ['reports', 'capacity'] as const) {
    for (const serviceMs of [200, 600, 900]) {
      const d = new Draw(1, sees).use(2, serviceMs, 0)
      d.fronts = 1
      const every = (gapMs: number, more: Partial<Flow>): Flow[] =>
        Array.from({ length: 90_000 / gapMs }, (_, i) =>
          d.flow(0, i * gapMs, 0, { count: 1, ...more }),
        )
      const big = { client: () => 'big' }
      // The big customer needs 1.4 slots, and the others 0.1.
      const all = d.run([
        ...every(serviceMs / 1.4, big),
        ...every(2_000, { width: 4, workMs: () => 50, path: () => '/page', client: oneOf(10) }),
        d.flow(0, 15_000, 0, { ...big, count: 10 }),
      ])
      t.equal(all.filter((one) => !isAccepted(one)).length, 0, `${sees}, ${serviceMs} ms`)
    }
  }
})

t.test('the batches of a big customer are not refused beside an idle slot', async (t) => {
  for (const sees of ['reports', 'capacity'] as const) {
    let refused = 0
    for (let seed = 1; seed <= 30; seed++) {
      const d = new Draw(seed, sees)
      d.use(d.oneOf(2, 3, 4), d.oneOf(600, 800))
      d.fronts = 1
      // The batches need 130 % of the slots for half of the time, and the pages 5 %.
      const batches = Array.from({ length: 8 }, (_, i) =>
        d.flow(1.3, 8_000 * i, 8_000 * i + 4_000, { client: () => 'big' }),
      )
      const page = { workMs: () => 50, path: () => '/page', client: anyone }
      const all = d.run([...batches, d.flow(d.meanMs / 1_000, 0, 64_000, page)])
      refused += all.filter((one) => !isAccepted(one) && one.hasIdleSlot).length
    }
    t.equal(refused, 0, sees)
  }
})
