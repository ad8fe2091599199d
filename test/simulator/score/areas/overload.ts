import { CASE_NAMES, distributionsOf } from '../../overload/cases.ts'
import type { Situation } from '../situation.ts'

export const situations: readonly Situation[] = CASE_NAMES.map((name) => ({
  name,
  run: (seed) => ({
    shares: Object.fromEntries(distributionsOf(name, seed, 1).map((it) => [it.score, it.mean])),
  }),
}))
