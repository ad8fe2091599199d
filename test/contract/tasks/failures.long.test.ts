/** A task that fails costs its own request only. */
import t from 'tap'
import { forever } from '../../helpers/scripted.ts'
import { type Answer, eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const FAILURES: Record<string, [script: () => unknown, logged: RegExp]> = {
  throws: [() => JSON.parse('on purpose'), /task failed: .*on purpose/],
  text: [() => Promise.reject('only a string'), /only a string\\" was thrown/],
  null: [() => Promise.reject(null), /null was thrown instead of an Error/],
  rejects: [() => [Promise.reject(new Error('not handled')), forever()][1], /not handled/],
  exits: [() => process.exit(7), /process\.exit\(7\)/],
}
const HOGS: Record<string, () => unknown> = {
  heap: () => {
    for (const all = []; ;) all.push({ at: all.length, text: `item ${all.length}` } as unknown)
  },
  // It doubles its table at once: far beyond the limit in one allocation.
  map: () => {
    for (const map = new Map(); ;) map.set(map.size, 0)
  },
  buffers: () => {
    for (const all = []; ;) all.push(Buffer.alloc(4_000_000, 1))
  },
}
const MODULES = {
  'nothing.mjs': 'export default () => undefined',
  'no-function.mjs': 'export default 5',
  'broken.mjs': 'JSON.parse("{")',
}
const folder = t.testdir(MODULES)
const app = await ScriptedCluster.start(t, {
  // A task for each, so that none is known from what the others did.
  tasks: ['good', 'leaks', 'strays', ...Object.keys(FAILURES), ...Object.keys(HOGS)],
  routes: Object.keys(MODULES).map((name) => ({ path: `/${name}/*`, task: `${folder}/${name}` })),
  config: { pool: { threads: 2, taskMemoryMb: 64, taskTimeoutMs: 60_000 } },
})
const { pid } = await app.process('pool')

async function among(bad: Promise<Answer>): Promise<Answer> {
  const good = (): Promise<unknown> =>
    app.task('good').run(() => new Promise((resolve) => setTimeout(resolve, 10, process.pid)))
  const pids = await Promise.all([...Array.from({ length: 10 }, good), bad.then(good)])
  if (pids.some((each) => each !== pid)) throw new Error('the pool has ended')
  return bad
}

t.test('the client gets the ID of its request, and the log has the reason', async (t) => {
  for (const [name, [script, words]] of Object.entries(FAILURES)) {
    const { status, code, body } = await among(app.task(name).ask(script))
    t.same([status, code], [500, 'ARIES_E_TASK_FAILED'], name)
    const [, id] = /"the task failed; see the log for the reason, under requestId (\S+?)"/.exec(
      body,
    )!
    await app.logged(new RegExp(`^(?=.*${id}).*${words.source}`, 'm'))
  }
  for (const name of Object.keys(MODULES)) {
    t.match(await among(app.task(name).ask(() => 0)), { status: 500, code: 'ARIES_E_TASK_FAILED' })
  }
  await app.logged(/the task returned undefined/)
})

t.test('a task that fills the memory gets 503, and the memory is given back', async (t) => {
  for (const [name, script] of Object.entries(HOGS)) {
    const body = /\b64\b.*pool\.taskMemoryMb/
    t.match(await among(app.task(name).ask(script)), {
      status: 503,
      code: 'ARIES_E_TASK_MEMORY',
      body,
    })
  }
  const memory = () => app.task('good').run(() => process.memoryUsage.rss())
  await until('it is given back', async () => Number(await memory()) < 400_000_000)
})

t.test('an error after the response does not disturb the next task', async (t) => {
  const task = app.task('strays')
  for (let i = 0; i < 5; i++) {
    await task.run(() => void setTimeout(() => JSON.parse(''), 20))
    t.equal(
      await task.run(() => new Promise((resolve) => setTimeout(resolve, 60, 'slept'))),
      'slept',
    )
  }
})

t.test('a thread that its tasks have filled is replaced between two of them', async (t) => {
  const leak = () => {
    // A task that computes keeps a thread of its own.
    const before = process.threadCpuUsage()
    while (process.threadCpuUsage(before).user < 25_000);
    // This comes last, because a run that stays above the limit is stopped itself.
    Object.assign(globalThis, { kept: Buffer.alloc(70_000_000) })
    return process.getBuiltinModule('node:worker_threads').threadId
  }
  const task = app.task('leaks')
  const full = await task.ask(leak)
  // Only idle threads are checked, so no request comes meanwhile.
  await app.logged(new RegExp(`"thread":${full.body},.*the thread is replaced`))
  const next = await task.ask(leak)
  t.same([full.status, next.status], [200, 200])
  t.not(next.body, full.body, 'the next run has another thread')
})

t.test('a task with a large table does not get a new thread for every request', async (t) => {
  const lookUp = () => {
    const thread = globalThis as { kept?: Buffer }
    const before = process.threadCpuUsage()
    while (process.threadCpuUsage(before).user < 25_000);
    const hasTable = thread.kept !== undefined
    thread.kept ??= Buffer.alloc(70_000_000)
    return hasTable
  }
  // A check may find the thread idle between two requests, or stop a run that is slow.
  const answer = await eventually('a run finds the table of an earlier run', async () => {
    const each = await app.task('leaks').ask(lookUp)
    return each.body === 'true' ? each : undefined
  })
  t.equal(answer.status, 200)
})
