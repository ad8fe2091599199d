/** The part of `main.ts` that has a network and mounts of its own. */
import t from 'tap'
import { Lab, type LabInit } from './lab.ts'
import { startSwitch } from './machine.ts'
import { reachRegistry } from './registry.ts'

export interface Run extends LabInit {
  readonly scenarios: readonly string[]
}

const run: Run = JSON.parse(process.argv[2]!)
startSwitch()
await reachRegistry(run.work)
t.setTimeout(0)
for (const name of run.scenarios) {
  await t.test(name, { timeout: 1_800_000 }, async (t) => {
    const { default: scenario } = await import(`./scenarios/${name}.ts`)
    await scenario(t, await Lab.start(t, run))
  })
}
