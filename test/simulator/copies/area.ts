/** The area `copies`: see docs/internals/simulator.md. */
import type { SimArea } from '../area.ts'
import { installRuntime } from '../runtime/install.ts'
import { CopyRun } from './run.ts'

export const copiesArea: SimArea = {
  name: 'copies',
  about: 'deploys, drains and restarts of a command among crashes, stalls and lost calls',
  runSeed(seed) {
    installRuntime()
    return new CopyRun(seed).run()
  },
}
