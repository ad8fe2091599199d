/** The area `pushes`: see docs/internals/simulator.md. */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { Agent } from '../../../src/base/undici.ts'
import type { SeedResult, SimArea } from '../area.ts'
import { installRuntime } from '../runtime/install.ts'
import { requestStep } from './commands.ts'
import { PushRun } from './run.ts'

export const pushesArea: SimArea = {
  name: 'pushes',
  about:
    'pushes, rollbacks and migrations among crashes, partitions, lost commands and lost stores',
  async runSeed(seed): Promise<SeedResult> {
    installRuntime()
    const run = new PushRun(seed)
    let tokens = 0
    Object.assign(crypto, { randomUUID: () => `${seed}-${String(++tokens).padStart(10, 't')}` })
    syncBuiltinESMExports()
    Object.assign(Agent.prototype, { request: (input: never) => requestStep(run.world, input) })
    // Commands print some lines by themselves.
    Object.assign(process.stderr, { write: (line: string) => run.world.say(line.trim()) })
    return run.run()
  },
}
