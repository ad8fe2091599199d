/** The processes of a node, where only the node or a front can tell what they do. */
import { type ChildProcess, fork } from 'node:child_process'
import { on } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { HEADER } from '../../src/wire/headers.ts'
import { exitOf } from '../helpers/exit.ts'
import { SpoiledHost, setupOf } from '../helpers/host-in-process.ts'
import { until } from '../helpers/until.ts'

const ROOT = join(import.meta.dirname, '../..')
const setup = { ...setupOf('n1', 1), logLevel: 'error' }
const pool = { ...setup, limits: { ...setup.pool, threads: 1, bodyBytesMax: 0 } }

function start(t: Test, main: string, ...messages: object[]): ChildProcess {
  const child = fork(join(ROOT, 'src/host', main), {
    serialization: 'advanced',
    // A host watches its node by the last pipe.
    stdio: ['pipe', 'pipe', 'pipe', 'ipc', 'ignore', 'ignore', 'pipe'],
  })
  t.teardown(() => child.kill('SIGKILL'))
  for (const message of messages) child.send(message)
  return child
}

async function next(child: ChildProcess, types: RegExp): Promise<Record<string, unknown>> {
  for await (const [message] of on(child, 'message')) if (types.test(message.type)) return message
  throw new Error('no more messages')
}

t.test('a process that a node of another version starts says what to do', async (t) => {
  const child = start(t, 'tasks/main.ts', { type: 'setup', setup: { ...pool, version: '0.2.9' } })
  t.match(await text(child.stderr!), /the node runs 0\.2\.9: run `aries restart n1`/)
  t.equal(await exitOf(child), 1)
})

t.test('a class that is declared while a host starts is served by it', async (t) => {
  const { store } = await SpoiledHost.start(t)
  const id = { class: 'counter', key: 'a' }
  await store.claim({ id, fromEpoch: 0, node: 'n1', incarnation: 1, host: 2, mode: 'takeover' })
  const own = { ...setup, host: 2, classes: [], store: `sqlite:${t.testdirName}/aries.db` }
  const declare = { type: 'declare', classes: setup.classes }
  const child = start(t, 'main.ts', { type: 'setup', setup: own }, declare)
  await next(child, /^ready$/)
  child.send({ type: 'open', call: 1, id, epoch: 1 })
  t.match(await next(child, /^(done|failed)$/), { type: 'done' })
})

t.test('fronts hear how many threads a task that computes has, also of an idle pool', async (t) => {
  const tasks = [['primes', join(ROOT, 'workers/primes.ts')]]
  const child = start(t, 'tasks/main.ts', { type: 'setup', setup: { ...pool, tasks } })
  const url = `http://127.0.0.1:${(await next(child, /^ready$/))['port']}/?limit=10000000`
  for (let i = 0; i < 3; i++) {
    await until('it is idle', async () =>
      /"requests":0/.test(JSON.stringify(await next(child, /^stats$/))),
    )
    const { headers } = await fetch(url, { headers: { [HEADER.task]: 'primes' } })
    t.equal(headers.get(HEADER.load), '1/1')
  }
})
