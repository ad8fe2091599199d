import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { mayMakeMachines } from '../helpers/machines.ts'

const skip = mayMakeMachines() ? false : 'no network namespace may be made here'

/** Runs a fixture and returns what it prints. */
async function run(fixture: string): Promise<unknown> {
  const file = fileURLToPath(new URL(fixture, import.meta.url))
  const { NODE_OPTIONS: _options, ...env } = process.env
  const child = spawn(process.execPath, [file], { env, stdio: ['ignore', 'pipe', 'ignore'] })
  const [output] = await Promise.all([text(child.stdout), once(child, 'exit')])
  return JSON.parse(output)
}

interface Found {
  readonly violations: readonly string[]
  readonly details: string
  readonly served: number
}

t.test(
  'a machine is cut off: its workers serve elsewhere, and when it is back it does no harm',
  { skip },
  async (t) => {
    const { violations, details, served } = (await run('./fixtures/cut-off.ts')) as Found
    t.strictSame(violations, [])
    t.ok(served > 0, `${served} workers of the machine were served again`)
    if (details !== '') t.comment(details)
  },
)

t.test('a node that reaches only the fronts loses its workers to others', { skip }, async (t) => {
  const [before, after] = (await run('./fixtures/only-fronts.ts')) as {
    node: string
    value: number
  }[]
  t.match(before, { node: 'n3', value: 1 })
  t.ok(after!.value > 1, 'with their state')
})

t.test(
  'requests and standbys get new connections after the MTU has fallen',
  { skip },
  async (t) => {
    t.equal(await run('./fixtures/smaller-mtu.ts'), 'recovered')
  },
)
