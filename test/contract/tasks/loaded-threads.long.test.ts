/** After a deploy, requests find threads that have loaded the new code. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import t from 'tap'
import { DEV_TIMEOUT_MS, devFolder, ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** Longer than the time after which a pool ends an idle thread. */
const QUIET_MS = 33_000

t.setTimeout(300_000)

t.test('in a cluster', { timeout: 200_000 }, async (t) => {
  const tasks = ['a', 'b', 'c', 'd', 'e']
  const app = await ScriptedCluster.start(t, { tasks, config: { pool: { threads: tasks.length } } })
  const loads = (): number => app.notes('loaded').length
  const deploy = async (generation: number): Promise<number> => {
    for (const name of tasks) app.write(name, "note('loaded'); export default task")
    t.match(await app.cluster.post('/api/nodes/n1/deploy', { generation }), {
      body: { failure: null },
    })
    return loads()
  }

  await t.test('new tasks run in all threads at once', async (t) => {
    const before = await deploy(2)
    const all = tasks.map((name) => app.task(name).run(() => wait('together')))
    await app.noted('together', tasks.length)
    app.open('together')
    await Promise.all(all)
    t.equal(loads(), before)
  })

  await t.test(
    'a task that has shared a thread gets its next request much later',
    { timeout: 120_000 },
    async (t) => {
      const isShared = () =>
        process.getBuiltinModule('node:worker_threads').workerData?.row !== undefined
      await until(
        'the task shares a thread',
        async () => (await app.task('a').run(isShared)) === true,
      )
      // The node learns that with the next report of its pool.
      await app.measures('aries_node_requests', 'process="pool"', 0)
      const held = app.task('a').run(() => wait('reported'))
      await app.measures('aries_node_requests', 'process="pool"', 1)
      app.open('reported')
      await held
      const before = await deploy(3)
      await setTimeout(QUIET_MS)
      await app.task('a').run(() => 0)
      t.equal(loads(), before)
    },
  )
})

t.test('under aries dev', async (t) => {
  const modules = { hello: '../tasks/hello.mjs', counter: `${ROOT}workers/counter.ts` }
  const { folder, config, ports } = await devFolder(t, modules, { tasks: {} })
  writeFileSync(config, readFileSync(config, 'utf8').replace('threads: 1', 'threads: 2'))
  const loads = join(folder, 'loads')
  const save = (version: string): void =>
    writeFileSync(
      join(folder, 'tasks/hello.mjs'),
      `process.getBuiltinModule('node:fs').appendFileSync(${JSON.stringify(loads)}, '${version} ')
export default () => new Promise((resolve) => setTimeout(resolve, 20, new Response('${version}')))`,
    )
  const ask = async (): Promise<string> =>
    (await fetch(`http://127.0.0.1:${ports.http}/hello`)).text()
  const askMany = (): Promise<string[]> => Promise.all(Array.from({ length: 8 }, ask))
  save('old')
  const dev = startDev(t, config, folder)
  await untilReady(dev)
  await askMany()

  save('new')
  const isDeployed = (): boolean => (dev.stdout + dev.stderr).includes('deployed on')
  await until('the code is deployed', isDeployed, DEV_TIMEOUT_MS)
  const before = readFileSync(loads, 'utf8')
  // The developer goes to the browser.
  await setTimeout(3_000)
  for (let i = 0; i < 5; i++) t.same(new Set(await askMany()), new Set(['new']))
  t.equal(readFileSync(loads, 'utf8'), before)
})
