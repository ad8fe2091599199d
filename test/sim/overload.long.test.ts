import t from 'tap'
import { CASE_NAMES, distributionsOf } from '../simulator/overload/cases.ts'

t.setTimeout(600_000)

/** The least median of each score. */
const MEDIANS: Readonly<Record<string, number>> = {
  'of capacity': 0.9,
  completed: 0.8,
  accepted: 1,
  afterwards: 1,
  served: 0.99,
}
/** The limits that docs/results/overload.md shows. */
const LOWER: Readonly<Record<string, number>> = {
  'dependency slows as a surge ends': 0.75,
  'dependency slows gradually': 0.95,
  'dependency slows until most clients give up': 0.9,
  'flood of exports': 0.65,
  'surge at 90 slow paths beside a crawler': 0.7,
  'surge in waves': 0.8,
  'surge at 0.6 of the target': 0.85,
  'unequal requests': 0.85,
  'large server, hundredfold step': 0.9,
}
/** The least mean, where that is not 0.05 below the least median. */
const MEANS: Readonly<Record<string, number>> = {
  'dependency slows in waves for an office': 0.98,
  'burst at one server beside slow pages': 0.99,
  'surge at one server beside slow pages': 0.93,
  'surge at one server beside 10 slow paths': 0.99,
  'surge at one server beside slow paths at both servers': 0.96,
  'capacity falls beside a crawler': 0.75,
  'capacity falls beside a crawler of cached files': 0.9,
  'flood of exports': 0.5,
  'surge at four slots of 250 ms': 0.8,
  'surge in waves': 0.7,
  'capacity falls': 0.85,
  'capacity of slow pages returns': 0.99,
  'pause in a slight overload': 0.95,
  'unequal requests': 0.75,
  'surge beside long polls': 0.55,
  'surge at 0.6 of the target': 0.65,
  'hot keys': 0.88,
}

for (const name of CASE_NAMES) {
  t.test(name, async (t) => {
    for (const { score, median, mean } of distributionsOf(name, 1, 20)) {
      const least = (score === 'served' ? undefined : LOWER[name]) ?? MEDIANS[score] ?? 0.98
      const holds = median >= least && mean >= (MEANS[name] ?? least - 0.05)
      t.ok(holds, `${score}: median ${median}, mean ${mean}`)
    }
  })
}

t.test('requests whose clients have left do not keep idle servers closed', async (t) => {
  t.doesNotThrow(() => distributionsOf('surge in waves', 5_200_020, 1))
})

t.test('a new gate opens in time although most of its first requests are slow', async (t) => {
  const name = 'surge at one server beside slow paths at both servers'
  for (const seed of [2_055, 9_910_053, 189_821_822])
    t.doesNotThrow(() => distributionsOf(name, seed, 1))
})
