import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import type { FromPool, PoolSetup } from '../../../src/host/tasks/ipc.ts'
import { until } from '../../helpers/until.ts'
import { PoolProcess } from './pool-process.ts'

async function load(pool: PoolProcess, classes: PoolSetup['tasks']): Promise<void> {
  pool.send({ type: 'load', classes, everywhere: true })
  for (;;) {
    const [message] = (await once(pool.child, 'message')) as [FromPool]
    if (message.type === 'loaded') break
  }
}

t.test('replaces threads that endless tasks hold, and serves the others', async (t) => {
  const pool = await new PoolProcess({ limits: { taskTimeoutMs: 1_500 } }).ready()
  t.teardown(() => pool.end())
  const loops = Array.from({ length: 4 }, () => pool.bad('loop'))
  const good = Array.from({ length: 50 }, () => pool.deed('thread'))
  for (const answer of await Promise.all(good)) t.equal(answer.status, 200)
  for (const answer of await Promise.all(loops)) t.equal(answer.status, 504)
})

t.test('an error after the response does not disturb the next task', async (t) => {
  const pool = await new PoolProcess({ limits: { threads: 1 } }).ready()
  t.teardown(() => pool.end())
  for (let i = 0; i < 5; i++) {
    t.equal((await pool.deed('stray')).body, 'answered')
    t.equal((await pool.deed('sleep', '&ms=60')).status, 200)
  }
})

t.test('a thread that its tasks have filled is replaced between two of them', async (t) => {
  const pool = await new PoolProcess({ limits: { threads: 1, taskMemoryMb: 64 } }).ready()
  t.teardown(() => pool.end())
  const threads = new Set<number>()
  const deadline = Date.now() + 60_000
  while (threads.size < 2 && Date.now() < deadline) {
    const answer = await pool.deed('leak')
    t.equal(answer.status, 200)
    threads.add((answer.json() as { threadId: number }).threadId)
    await pool.statsWhere(() => true)
    await pool.statsWhere(() => true)
  }
  t.ok(threads.size >= 2)
  t.equal(pool.stats?.failed, 0)
})

t.test('two early connections start only one thread', async (t) => {
  const pool = await new PoolProcess({ limits: { threads: 4 } }).ready()
  t.teardown(() => pool.end())
  const tasks = `/proc/${pool.child.pid}/task`
  const nameOf = (id: string): string => {
    try {
      return readFileSync(`${tasks}/${id}/comm`, 'utf8')
    } catch {
      return 'ended in the meantime'
    }
  }
  const threads = (): number =>
    readdirSync(tasks).filter((id) => nameOf(id).startsWith('Worker')).length
  const before = threads()
  const sockets = [1, 2].map(() => connect(pool.port, '127.0.0.1'))
  t.teardown(() => sockets.map((socket) => socket.destroy()))
  await pool.statsWhere(({ connections }) => connections === 2)
  // A thread gives itself its name.
  await until('the thread runs', () => threads() > before)
  t.equal(threads(), before + 1)
})

t.test('no request waits for a module that was loaded before', async (t) => {
  const folder = t.testdir({ loads: '' })
  const loads = join(folder, 'loads')
  const file = join(folder, 'slow.cjs')
  writeFileSync(
    file,
    `require('node:fs').appendFileSync(${JSON.stringify(loads)}, '.')
module.exports = () => new Promise((resolve) => setTimeout(resolve, 5, new Response('slow')))`,
  )
  const pool = await new PoolProcess({ tasks: [['slow', file]] }).ready()
  t.teardown(() => pool.end())
  await load(pool, [])
  const before = readFileSync(loads, 'utf8')
  for (let i = 0; i < 5; i++) {
    const answers = await Promise.all(Array.from({ length: 10 }, () => pool.call('slow', '/')))
    t.ok(answers.every(({ body }) => body === 'slow'))
  }
  t.equal(readFileSync(loads, 'utf8'), before)
})

t.test('code of the module of a worker does not keep running in the pool', async (t) => {
  const folder = t.testdir({ ticks: '' })
  const ticks = join(folder, 'ticks')
  const file = join(folder, 'app.cjs')
  writeFileSync(
    file,
    `const tick = () => require('node:fs').appendFileSync(${JSON.stringify(ticks)}, '.')
tick()
setInterval(tick, 1)`,
  )
  const pool = await new PoolProcess({ tasks: [] }).ready()
  t.teardown(() => pool.end())
  await load(pool, [['app', file]])
  const before = readFileSync(ticks, 'utf8')
  t.match(before, '.')
  // This takes longer than a tick.
  await load(pool, [['other', join(folder, 'missing.cjs')]])
  t.equal(readFileSync(ticks, 'utf8'), before)
})
