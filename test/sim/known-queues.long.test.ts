/** Where Aries measures the waits, a latency target holds on nearly every seed. */
import t from 'tap'
import { distributionsOf } from '../simulator/overload/cases.ts'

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
    for (const name of HARMLESS) t.equal(firstOf(name).mean, 1, `nothing is refused: ${name}`)
  })
}
