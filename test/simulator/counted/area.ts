/** The area `counted`: see docs/internals/simulator.md. */
import type { SimArea } from '../area.ts'
import { installRuntime } from '../runtime/install.ts'
import { CountedRun } from './run.ts'

export const countedArea: SimArea = {
  name: 'counted',
  about: 'commands with a count among pushes, drains, partitions, crashes and outages of the store',
  runSeed(seed) {
    installRuntime()
    return new CountedRun(seed).run()
  },
}
