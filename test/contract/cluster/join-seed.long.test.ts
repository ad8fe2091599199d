import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { PATIENT_MOVES, TestCluster } from '../../helpers/cluster.ts'
import { Client } from '../../helpers/load.ts'
import { until } from '../../helpers/until.ts'

t.test(
  'nodes that the map does not have join by a seed, die, are forgotten and are sent away',
  async (t) => {
    const cluster = await TestCluster.start({
      times: 'production',
      nodes: 2,
      spare: 2,
      key: 'a key of the whole cluster',
      join: { max: 1, forgetMs: 3_000 },
      config: { move: PATIENT_MOVES },
    })
    t.teardown(() => cluster.stop())
    const client = new Client(cluster.url)
    t.teardown(() => client.close())
    const see = async (id: string) =>
      (await cluster.get('/api/cluster')).members.find((member) => member.id === id)

    cluster.joinNode('n3')
    await cluster.readyNode('n3')
    await until('the front sees it', async () => (await see('n3'))?.state === 'alive')
    t.match(await see('n3'), { joined: true, role: 'node' })
    t.match(await see('n1'), { joined: false })
    t.equal((await client.send('POST', '/counter/a')).status, 200)
    const moved = await cluster.post('/api/workers/counter/a/move', { to: 'n3' })
    t.ok(moved.status === 200 || moved.status === 409, JSON.stringify(moved.body))
    await until('it works', async () => (await client.send('GET', '/hello')).node === 'n3')

    cluster.joinNode('n4')
    t.equal(await cluster.exited('n4'), 1, 'the map lets one in')
    t.match(readFileSync(join(cluster.dir, 'n4.log'), 'utf8'), 'n4 cannot join: 1 joined already')

    await cluster.kill('n3')
    // A request that is on its way when it dies has an outcome that nobody knows.
    await until('its death is known', async () =>
      ['unreachable', undefined].includes((await see('n3'))?.state),
    )
    t.match(await client.send('POST', '/counter/a'), { status: 200, body: /"value":2/ })
    await until('it is forgotten', async () => (await see('n3')) === undefined)

    cluster.joinNode('n4')
    await cluster.readyNode('n4')
    await until('another is let in', async () => (await see('n4'))?.joined === true)
    cluster.forbidJoining()
    t.equal(await cluster.exited('n4'), 0, 'it drains and ends')
    await until('nobody keeps it', async () => (await see('n4')) === undefined)
    t.match(await client.send('POST', '/counter/a'), { status: 200, body: /"value":3/ })
    if (!t.passing()) t.comment(cluster.logs())
  },
)

t.test('a front that the map does not have joins, serves, is replaced and leaves', async (t) => {
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    join: { max: 2, forgetMs: 60_000 },
  })
  t.teardown(() => cluster.stop())
  const see = async () => (await cluster.get('/api/cluster')).members.find(({ id }) => id === 'x1')

  const url = await cluster.joinFront('x1')
  const client = new Client(url)
  t.teardown(() => client.close())
  t.match(await client.send('POST', '/counter/a'), { status: 200, body: /"value":1/ })
  await until('the others see it', async () => (await see())?.state === 'alive')
  t.match(await see(), { role: 'front', joined: true, dataPort: 0 })

  process.kill(cluster.pid('x1'), 'SIGUSR2')
  const log = (): string => readFileSync(join(cluster.dir, 'x1.log'), 'utf8')
  await until('another process has replaced it', () => log().includes('front is replaced'))
  t.match(await client.send('POST', '/counter/a'), { status: 200, body: /"value":2/ })
  await until('the others see it', async () => (await see())?.state === 'alive')

  t.equal(await cluster.terminate('x1'), 0)
  await until('it has left', async () => ['left', undefined].includes((await see())?.state))
  if (!t.passing()) t.comment(cluster.logs())
})

t.test('a joined node admits others while no node of the map is alive', async (t) => {
  const join = { max: 2, forgetMs: 60_000, seeds: ['n2'] }
  const cluster = await TestCluster.start({ times: 'production', nodes: 1, spare: 2, join })
  t.teardown(() => cluster.stop())
  const seen = async () =>
    (await cluster.get('/api/cluster')).members
      .filter(({ state }) => state === 'alive')
      .map(({ id }) => id)
      .toSorted((a, b) => a.localeCompare(b))
  cluster.joinNode('n2')
  await cluster.readyNode('n2')
  await cluster.kill('n1')
  await until('the death is known', async () => !(await seen()).includes('n1'))
  cluster.joinNode('n3')
  await until('the front sees the new node', async () => (await seen()).join() === 'f1,n2,n3')

  cluster.startNode('n1')
  await Promise.all(['n1', 'n3'].map((id) => cluster.readyNode(id)))
  await until('the front sees all', async () => (await seen()).join() === 'f1,n1,n2,n3')
  if (!t.passing()) t.comment(cluster.logs())
})
