/** The pool process of a node: when it runs, and who answers while it does not. */

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { NO_TOKENS } from '../../src/base/keys.ts'
import { VERSION } from '../../src/base/version.ts'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { configSchema } from '../../src/config/schema.ts'
import { READY_TIMEOUT_MS } from '../../src/node/processes/child.ts'
import { CodeImages } from '../../src/node/processes/code-images.ts'
import { Pools } from '../../src/node/processes/pools.ts'
import { log } from '../helpers/log.ts'
import { until } from '../helpers/until.ts'

/** What a test runner put there for itself is not for the processes of a node. */
delete process.env.NODE_OPTIONS

const HELLO = fileURLToPath(new URL('../../workers/hello.ts', import.meta.url))

function poolsOf(
  t: Test,
  mayRest: boolean,
  changed = (): void => undefined,
  clock: Clock = realWorld.clock,
  task = HELLO,
  warmUpMs = (): number => 0,
): Pools {
  const pools = new Pools(
    { images: new CodeImages(() => undefined), log, world: { ...realWorld, clock } },
    {
      mayRest,
      warmUpMs,
      learnSharing: async () => {},
      classes: () => [],
      setup: () => ({
        node: 'n1',
        bind: '127.0.0.1',
        tokens: NO_TOKENS,
        tasks: [['hello', task]],
        limits: configSchema.shape.pool.parse({}),
        calls: { ...configSchema.shape.calls.parse({}), answerBytesMax: 1_000 },
        logLevel: 'silent',
        version: VERSION,
      }),
    },
    {
      changed,
      printed: () => undefined,
      resolve: () => Promise.reject(new Error('nobody calls')),
      list: () => Promise.reject(new Error('nobody lists')),
    },
  )
  t.teardown(() => pools.stop(1_000))
  return pools
}

/** The connection closes with the answer. */
async function ask({ port }: Pools): Promise<string> {
  const headers = { 'aries-task': 'hello', connection: 'close' }
  const answer = await fetch(`http://127.0.0.1:${port}/hello`, { headers })
  return answer.text()
}

t.test('a pool that may rest starts for a request, and ends without connections', async (t) => {
  let announced = 0
  const announce = (): void => {
    announced = pools.port
  }
  // Its timers wait: a process that reports nothing for a second would rest too early.
  const looked = Promise.withResolvers<void>()
  const after: Clock['after'] = (ms, run) =>
    realWorld.clock.after(ms, () => void looked.promise.then(run))
  const pools: Pools = poolsOf(t, true, announce, { ...realWorld.clock, after })
  await pools.start()
  const door = pools.port
  t.ok(door > 0)
  t.equal(pools.infos.length, 0, 'no process has started')
  const answers = await Promise.all([ask(pools), ask(pools), ask(pools)])
  for (const answer of answers) t.match(answer, 'hello from n1')
  t.equal(pools.infos.length, 1)
  t.not(pools.port, door, 'fronts go to the process itself')
  t.equal(announced, pools.port)

  looked.resolve()
  await until('it rests', () => pools.port === door)
  await until('it has ended', () => pools.infos.length === 0)
  t.match(await ask(pools), 'hello from n1', 'the next request wakes it')
  t.equal(announced, pools.port, 'every change of the port is announced')
})

t.test('a pool process that dies during a deploy is started again at once', async (t) => {
  // No delay before a start ends.
  const after: Clock['after'] = (ms, run) => realWorld.clock.after(ms, ms < 1_500 ? () => {} : run)
  const pools = poolsOf(t, false, undefined, { ...realWorld.clock, after })
  await pools.start()
  const next = await pools.begin(2)
  process.kill(next.pid, 'SIGKILL')
  await until('it is gone', () => !pools.all.includes(next))
  pools.replace(next)
  await until('another one has the new code', () => pools.port > 0)
  t.match(await ask(pools), 'hello from n1')
  t.equal(pools.infos.at(-1)?.generation, 2)
})

t.test('a deploy while the pool process starts again leaves one process', async (t) => {
  const pools = poolsOf(t, false)
  await pools.start()
  const next = await pools.begin(2)
  process.kill(pools.all[0]!.pid, 'SIGKILL')
  await until('it is gone', () => pools.all.length === 1)
  pools.replace(next)
  // The pause before the next start is shorter than that.
  await t.rejects(until('another process starts', () => pools.all.length > 1, 1_000))
})

t.test('a pool whose first requests wait is not warm, although it uses no CPU time', async (t) => {
  const folder = t.testdir({ 'waits.mjs': 'export default () => new Promise(() => {})' })
  let waitedMs = 0
  let skipsWaits = false
  const after: Clock['after'] = (ms, run) => {
    if (skipsWaits) waitedMs += ms
    return realWorld.clock.after(skipsWaits ? 0 : ms, run)
  }
  const pools = poolsOf(
    t,
    false,
    undefined,
    { ...realWorld.clock, after },
    join(folder, 'waits.mjs'),
  )
  await pools.start()
  ask(pools).catch(() => undefined)
  await until('the request waits', () => pools.stats.requests === 1 && pools.stats.cpu < 0.1)
  skipsWaits = true
  await pools.untilWarm(pools.current!)
  skipsWaits = false
  t.ok(waitedMs > 4_000, `it has waited for ${waitedMs} ms`)
})

t.test('a run with a thread of its own tells its wait, if the front asks', async (t) => {
  const pools = poolsOf(t, false)
  await pools.start()
  const waitOf = async (more = {}): Promise<string | null> => {
    const headers = { 'aries-task': 'hello', connection: 'close', ...more }
    const answer = await fetch(`http://127.0.0.1:${pools.port}/hello`, { headers })
    await answer.text()
    return answer.headers.get('aries-wait')
  }
  t.equal(await waitOf(), null)
  t.match(await waitOf({ 'aries-wait': '1' }), /^\d+$/)
  await until(
    'the task shares a thread',
    async () => (await waitOf({ 'aries-wait': '1' })) === null,
  )
})

const HANGS = { 'hangs.mjs': 'await new Promise((resolve) => setTimeout(resolve, 600_000))' }

t.test('a module that hangs in the warm-up does not fail the start', async (t) => {
  const limits: (() => void)[] = []
  const after: Clock['after'] = (ms, run) => {
    if (ms === READY_TIMEOUT_MS) limits.push(run)
    return realWorld.clock.after(ms, run)
  }
  let warmUpMs = READY_TIMEOUT_MS
  const task = join(t.testdir(HANGS), 'hangs.mjs')
  const pools = poolsOf(t, false, undefined, { ...realWorld.clock, after }, task, () => warmUpMs)
  const starting = pools.start()
  await until('it listens', () => pools.all[0]?.isUsable === true)
  const [pool] = pools.all
  // The limit of the start began before the warm-up, so it ends first.
  limits[0]!()
  await t.resolves(starting)
  warmUpMs = 0
  await t.rejects(until('it is ended', () => !pool!.isUsable, 1_000))
  t.equal(pools.current?.pid, pool!.pid)
})

t.test('a pool that serves before the end of its warm-up stays', async (t) => {
  let warmUpMs = 0
  const task = join(t.testdir(HANGS), 'hangs.mjs')
  const pools = poolsOf(t, false, undefined, undefined, task, () => warmUpMs)
  await pools.start()
  const deploying = pools.begin(2).catch(() => undefined)
  const next = pools.all[1]!
  await until('the process of a deploy listens', () => next.isUsable)
  warmUpMs = READY_TIMEOUT_MS
  process.kill(pools.current!.pid, 'SIGKILL')
  await until('another one warms up', () => !pools.current && pools.all[1]?.isUsable === true)
  const pool = pools.all[1]
  pools.discard(next)
  await deploying
  await until('it serves when that of the deploy has ended', () => pools.current === pool)
  warmUpMs = 0
  await t.rejects(until('it is ended', () => !pool!.isUsable, 1_000))
})
