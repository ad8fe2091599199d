/** The area `counted`: see docs/internals/simulator.md. */
import type { SimArea } from '../area.ts'
import { installRuntime } from '../runtime/install.ts'
import { LoadRun } from './load-run.ts'
import { CountedRun } from './run.ts'

/** A run under load takes as long as many with faults. */
const LOAD_EVERY = 20

export const countedArea: SimArea = {
  name: 'counted',
  about: 'commands with a count among pushes, drains, partitions, crashes and outages of the store',
  async runSeed(seed) {
    installRuntime()
    const faults = await new CountedRun(seed).run()
    if (seed % LOAD_EVERY !== 0 || faults.violations.length > 0) return faults
    const load = await new LoadRun(seed / LOAD_EVERY).run()
    const traceHash = faults.traceHash + load.traceHash
    return { ...load, stats: { ...faults.stats, ...load.stats }, traceHash }
  },
}
