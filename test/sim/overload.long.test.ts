import t from 'tap'
import { CASE_NAMES, distributionsOf } from '../simulator/overload/cases.ts'

t.setTimeout(600_000)

/** The least median of each score. */
const MEDIANS: Readonly<Record<string, number>> = {
  'of capacity': 0.9,
  completed: 0.8,
  accepted: 1,
  afterwards: 1,
}
/** The limits that docs/internals/latency-target.md shows. */
const LOWER: Readonly<Record<string, number>> = {
  'flood of exports': 0.6,
  'surge in waves': 0.7,
  'surge at 0.6 of the target': 0.8,
  'unequal requests': 0.8,
  'large server becomes slow': 0.8,
  'large server, hundredfold step': 0.8,
}

for (const name of CASE_NAMES) {
  t.test(name, async (t) => {
    for (const { score, median } of distributionsOf(name, 1, 9))
      t.ok(median >= (LOWER[name] ?? MEDIANS[score] ?? 0.98), `${score}: median ${median}`)
  })
}
