import { rmSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { until } from '../../helpers/until.ts'
import { ALONE, startsAccepted } from './accepted-code.ts'
import { Deploying, greet, tally } from './deploying.ts'
import { Traffic } from './traffic.ts'

const KEYS = 40

t.test('new code under load: no request fails, no socket closes', async (t) => {
  const deploying = await Deploying.start(t, { classes: ALONE }, { alone: tally('old') })
  const { cluster } = deploying
  const codes = { tally: '', greet: '' }
  const traffic = await Traffic.start(t, cluster, {
    perSecond: 100,
    counter: '/tally',
    keys: KEYS,
    task: '/greet',
    taskEvery: 5,
    room: '/lobby',
    chatters: 20,
    onAnswer: (path, body) => {
      const { code } = JSON.parse(body) as { code: string }
      codes[path === '/greet' ? 'greet' : 'tally'] = code
    },
  })
  await until('every counter has counted', () => traffic.counting >= KEYS - KEYS / 5)
  await until('the task has answered', () => codes.greet !== '')
  t.match(codes, { tally: 'old', greet: 'old' })

  deploying.write('tally.js', tally('new'))
  deploying.write('greet.js', greet('new'))
  const done = await deploying.deploy()
  t.equal(done.code, 0)
  t.match(done.reports, [
    { node: 'n1', generation: 2, left: 0, failure: null },
    { node: 'n2', generation: 2, left: 0, failure: null },
  ])
  t.ok(
    done.reports.reduce((sum, { moved }) => sum + moved, 0) >= 4,
    `moved in ${done.reports.map(({ moved, ms }) => `${ms} ms: ${moved}`).join(', ')}`,
  )
  await until('the new code answers', () => codes.tally === 'new' && codes.greet === 'new')
  const workers = await cluster.get('/api/workers')
  t.same([...new Set(workers.map(({ generation }) => generation))], [2])
  await until('the old processes have ended', async () => {
    const statuses = await cluster.get('/api/status')
    return statuses.every((each) => each.processes.every(({ generation }) => generation === 2))
  })

  await traffic.end(t)
  await t.test("a class without a route is in nobody's way", (t) => undeclare(t, deploying))
  await t.test('a deploy right after the removal of a class does not load it', async (t) => {
    const putBack = cluster.withoutRoute('/tally/:key')
    rmSync(join(deploying.folder, 'tally.js'))
    t.match((await deploying.deploy()).reports, [{ failure: null }, { failure: null }])
    deploying.write('tally.js', tally('new'))
    putBack()
  })
  await t.test('processes that start later run the accepted code', (t) =>
    startsAccepted(t, deploying),
  )
  if (!t.passing()) t.comment(cluster.logs())
})

t.test('the first requests after a deploy get the new tasks', async (t) => {
  const deploying = await Deploying.start(t)
  const { cluster } = deploying
  const codesNow = async (): Promise<string[]> => {
    const answers = Array.from({ length: 20 }, async () => {
      return ((await (await fetch(`${cluster.url}/greet`)).json()) as { code: string }).code
    })
    return [...new Set(await Promise.all(answers))]
  }
  // No request comes before: with traffic, a deploy also waits until the new tasks are warm.
  deploying.write('greet.js', greet('by the command'))
  t.equal((await deploying.deploy()).code, 0)
  t.strictSame(await codesNow(), ['by the command'])

  deploying.write('greet.js', greet('by the API'))
  for (const id of cluster.nodeIds) await cluster.post(`/api/nodes/${id}/deploy`, { generation: 3 })
  t.strictSame(await codesNow(), ['by the API'])
})

/** The route of the counters is taken out while they are open, and comes back. */
async function undeclare(t: Test, deploying: Deploying): Promise<void> {
  const { cluster } = deploying
  const count = async (): Promise<{ value: number }> =>
    (await (await fetch(`${cluster.url}/tally/k0`)).json()) as { value: number }
  const { value } = await count()
  // Only a node that has one of them tells of it.
  for (const [key, to] of Object.entries({ k1: 'n1', k2: 'n2' })) {
    await cluster.post(`/api/workers/tally/${key}/move`, { to })
  }
  const putBack = cluster.withoutRoute('/tally/:key')
  const told = /no route uses the worker class tally any more/g
  await until('both nodes tell of it', () => cluster.logs().match(told)?.length === 2)

  t.match(await cluster.post('/api/nodes/n1/drain'), { body: { left: [] } })
  await cluster.post('/api/nodes/n1/undrain')
  t.match((await deploying.deploy()).reports, [{ failure: null }, { failure: null }])
  const left = (await cluster.get('/api/workers')).filter((worker) => worker.class === 'tally')
  t.same(left, [], 'all are closed')

  putBack()
  await until('they are back', async () => (await count()).value === value + 1)
}
