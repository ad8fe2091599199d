import t from 'tap'
import { CASE_NAMES, distributionsOf } from '../simulator/overload/cases.ts'

t.setTimeout(180_000)

/** The least median of each score. */
const MEDIANS: Readonly<Record<string, number>> = { 'of capacity': 0.9, accepted: 1, afterwards: 1 }
/** The limits that docs/internals/latency-target.md names. */
const LOWER: Readonly<Record<string, number>> = {
  'surge in waves': 0.85,
  'surge at 0.6 of the target': 0.8,
  'large server becomes slow': 0.9,
}

for (const name of CASE_NAMES) {
  t.test(name, async (t) => {
    for (const { score, median, mean } of distributionsOf(name, 1, 20)) {
      const least = LOWER[name] ?? MEDIANS[score] ?? 0.98
      t.ok(median >= least && mean >= least - 0.05, `${score}: median ${median}, mean ${mean}`)
    }
  })
}
