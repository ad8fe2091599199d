/**
 * Plays Kubernetes with network namespaces: `node test/deploy/pods.ts`. It takes a minute and needs the whole machine, so it
 * does not run beside other tests.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { mayMakePods } from '../helpers/pods.ts'

const SCALING = fileURLToPath(new URL('./fixtures/scaling.ts', import.meta.url))

t.test(
  'pods return with other addresses, three nodes become six and three again, and no request fails',
  { skip: !mayMakePods() && 'needs root, and network and mount namespaces' },
  async (t) => {
    const { NODE_OPTIONS: _options, ...env } = process.env
    const run = spawn(process.execPath, [SCALING], { env, stdio: ['ignore', 'pipe', 'ignore'] })
    const [output] = await Promise.all([text(run.stdout), once(run, 'exit')])
    const found = JSON.parse(output) as Record<string, unknown>
    t.equal(found['error'], undefined)
    t.strictSame(found['bad'], [], 'no request failed')
    t.ok(Number(found['served']) > 500, `${found['served']} requests`)
    t.equal(found['workers'], 30, 'each worker is somewhere')
    t.strictSame(
      found['returned'],
      [true, true, true],
      'a pod has another address, and both fronts know it before DNS does',
    )
    t.equal(found['returnedAgain'], true, 'also after a crash')
    t.strictSame([found['exit'], found['frontExit'], found['exits']], [0, 0, [0, 0, 0]])
  },
)
