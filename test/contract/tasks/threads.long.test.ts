/** Which tasks share a thread, and which wait for one. */
import { request } from 'node:http'
import t from 'tap'
import { isOpen, note, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const app = await ScriptedCluster.start(t, {
  tasks: ['waits', 'streams', 'light', 'computes'],
  config: { pool: { threads: 1, queueMax: 60, taskTimeoutMs: 120_000 } },
})
const requests = (count: number) => app.measures('aries_node_requests', 'process="pool"', count)
const thread = () => process.getBuiltinModule('node:worker_threads').threadId

t.test('new tasks that wait share a thread, although none of their first runs ends', async (t) => {
  const all = Array.from({ length: 50 }, () => app.task('waits').run(() => wait('together')))
  await app.noted('together', 20)
  app.open('together')
  t.equal((await Promise.all(all)).length, 50)
})

t.test('long answers share a thread, although the first run in each thread computes', async (t) => {
  const answer = (): Promise<void> => {
    const thread = globalThis as { hasCompiled?: boolean }
    for (const before = process.threadCpuUsage(); !thread.hasCompiled;) {
      const { user, system } = process.threadCpuUsage(before)
      thread.hasCompiled = user + system > 25_000
    }
    return wait('streaming')
  }
  // More than the pool has threads.
  const all = Array.from({ length: 50 }, () => app.task('streams').run(answer))
  await app.noted('streaming', 50)
  app.open('streaming')
  t.equal((await Promise.all(all)).length, 50)
})

t.test('a task that computes runs alone, and so many as the queue takes wait for it', async (t) => {
  const [light, computes] = [app.task('light'), app.task('computes')]
  const compute = () => {
    for (const before = process.threadCpuUsage(); ;) {
      const { user, system } = process.threadCpuUsage(before)
      if (user + system > 25_000) return process.getBuiltinModule('node:worker_threads').threadId
    }
  }
  const own = new Set<unknown>()
  for (let i = 0; i < 5; i++) own.add(await computes.run(compute))
  let shared: unknown
  await until('a light task runs in another thread', async () => {
    own.add(await computes.run(compute))
    shared = await light.run(thread)
    return !own.has(shared)
  })

  const first = computes.run(() => {
    note('computes')
    while (!isOpen('computes')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  })
  await app.noted('computes')
  t.equal(await light.run(thread), shared)
  const leaver = request(computes.url(() => note('has left'))).on('error', () => undefined)
  leaver.end()
  await requests(2)
  leaver.socket!.resetAndDestroy()
  await requests(1)
  const waiting = Array.from({ length: 60 }, () => computes.run(() => 0))
  await requests(61)
  const { status, code, headers } = await computes.ask(() => 0)
  t.same([status, code, headers.get('retry-after')], [503, 'ARIES_E_OVERLOADED', '1'])
  app.open('computes')
  await Promise.all([first, ...waiting])
  t.same(app.notes('has left'), [], 'the task of a client that has left does not run')
})

t.test('work that begins after the end of its task is no second end', async () => {
  await app.task('light').run((ctx) => {
    setTimeout(() => ctx.waitUntil(Promise.resolve().then(() => note('afterwards'))), 20)
  })
  await app.noted('afterwards')
  const held = app.task('light').run(() => wait('held'))
  await app.noted('held')
  await requests(1)
  app.open('held')
  await held
  await requests(0)
})

t.test(
  'an upload and its response stream at the same time, as fast as the task reads',
  async (t) => {
    const url = app.task('light').url((_, __, { body }) => {
      const slow = new TransformStream({
        async transform(piece: Uint8Array, to) {
          to.enqueue(Buffer.from(`${piece.length},`))
          if (!isOpen('reads')) await wait('reads')
        },
      })
      return new Response(body!.pipeThrough(slow))
    })
    const bytes = 60_000_000
    const sent = request(url, { method: 'POST' })
    let text = ''
    sent.on('response', (response) => response.on('data', (piece) => (text += piece)))
    sent.write(Buffer.alloc(bytes))
    await until('a piece is back', () => text !== '')
    for (let i = 0; i < 10; i++) await app.task('waits').run(() => 0)
    t.ok(sent.writableLength > 0, 'the rest waits at the client')
    app.open('reads')
    sent.end()
    await until(
      'all is back',
      () => text.split(',').reduce((sum, n) => sum + Number(n), 0) === bytes,
    )
  },
)

t.test('after a deploy, no request waits for its module', async (t) => {
  app.write('waits', "note('loaded'); export default task")
  t.match(await app.cluster.post('/api/nodes/n1/deploy', { generation: 2 }), {
    body: { failure: null },
  })
  const { length } = app.notes('loaded')
  for (let i = 0; i < 5; i++)
    await Promise.all([1, 2, 3, 4].map(() => app.task('waits').run(() => 0)))
  t.ok(length > 0)
  t.equal(app.notes('loaded').length, length)
})

t.test('after a deploy, one long answer lets a task share a thread again', async (t) => {
  const light = app.task('light')
  const isShared = async (_: unknown, waitMs: number): Promise<boolean> => {
    await new Promise((resolve) => setTimeout(resolve, waitMs))
    return process.getBuiltinModule('node:worker_threads').workerData?.row !== undefined
  }
  await until('the task shares a thread', async () => (await light.run(isShared, 0)) === true)
  // The node learns that with the next report of its pool.
  await requests(0)
  const held = light.run(() => wait('reported'))
  await requests(1)
  app.open('reported')
  await held
  t.match(await app.cluster.post('/api/nodes/n1/deploy', { generation: 3 }), {
    body: { failure: null },
  })
  // A first run that compiles code is judged by its next 2 s.
  t.equal(await light.run(isShared, 5_000), false)
  t.equal(await light.run(isShared, 0), true)
})
