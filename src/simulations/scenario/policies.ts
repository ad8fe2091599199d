import { Aries } from './aries-policy.ts'
import { EMosix, EPvm } from './e-pvm-policy.ts'
import { Mosix } from './mosix-policy.ts'
import type { PolicyClass } from './policy.ts'
import { LeastLoaded, RoundRobin } from './simple-policies.ts'

/** All policies of `aries simulate`, in the order in which they are printed. */
export const POLICIES: Readonly<Record<string, PolicyClass>> = {
  'round-robin': RoundRobin,
  'least-loaded': LeastLoaded,
  'e-pvm': EPvm,
  mosix: Mosix,
  'e-mosix': EMosix,
  aries: Aries,
}
