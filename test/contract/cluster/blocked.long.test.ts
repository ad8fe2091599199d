import { fileURLToPath } from 'node:url'
import t from 'tap'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { Client } from '../../helpers/load.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const blocker = fileURLToPath(new URL('./fixtures/blocker.ts', import.meta.url))
const endlessStatement = fileURLToPath(new URL('./fixtures/endless-statement.ts', import.meta.url))
const NAMED = /"worker":"blocker\/a".*a worker blocks the host process/

t.test(
  'a worker that blocks its host for ever: the host is replaced, the others go on',
  async (t) => {
    const cluster = await TestCluster.start({
      nodes: 2,
      routes: [{ path: '/blocker/:key', worker: blocker }],
      // The node is not ready from 3 s of silence until 2 s after this limit.
      config: { front: PATIENT.front, host: { requestTimeoutMs: 4_000 } },
    })
    t.teardown(() => cluster.stop())
    const client = new Client(cluster.url)
    t.teardown(() => client.close())
    const { node } = await client.send('GET', '/blocker/a')
    const waiting = fetch(`${cluster.url}/blocker/b?wait`)
    t.teardown(() => waiting)
    for (let i = 0; i < 20; i++) await client.send('POST', `/counter/k${i}`)

    const stuck = fetch(`${cluster.url}/blocker/a`, { method: 'POST', body: 'now' })
    await until('the node says so and is not ready', async () => {
      const ready = await fetch(`http://127.0.0.1:${cluster.adminPort(node!)}/readyz`)
      const { notes } = (await ready.json()) as { notes: string[] }
      return (
        ready.status === 503 &&
        notes.some((note) => note.includes('a worker blocks it (blocker/a)'))
      )
    })
    await cluster.readyNode(node!)
    t.ok((await stuck).status >= 500, 'the request that did it fails')
    t.match(cluster.logs(), NAMED)
    for (let i = 0; i < 20; i++) {
      const answer = await client.send('GET', `/counter/k${i}`)
      t.match(JSON.parse(answer.body), { value: 1 }, `k${i} is there, with its state`)
    }
    t.equal((await client.send('GET', '/blocker/a')).status, 200)
    if (!t.passing()) t.comment(cluster.logs())
  },
)

t.test('the worker that blocks the process is named, not a slow one before it', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [{ path: '/blocker/:key', worker: blocker }],
    // The slow one has to end well before the process is replaced.
    config: { front: PATIENT.front, host: { requestTimeoutMs: 4_000 } },
  })
  t.teardown(() => cluster.stop())
  for (const key of ['a', 'slow']) await (await fetch(`${cluster.url}/blocker/${key}`)).text()
  // Both timers run in one turn of the event loop, so the host does not report between them.
  const atMs = Date.now() + 500
  const slow = fetch(`${cluster.url}/blocker/slow?at=${atMs}&ms=2600`, { method: 'POST' })
  const stuck = fetch(`${cluster.url}/blocker/a?at=${atMs + 10}`, { method: 'POST' })
  t.ok((await stuck).status >= 500)
  await slow
  t.match(cluster.logs(), NAMED)
  t.notMatch(cluster.logs(), /blocker\/slow was running/)
})

t.test('on PostgreSQL, the log names the worker, too', async (t) => {
  const postgres = await startPostgres()
  t.teardown(() => postgres.stop())
  const cluster = await TestCluster.start({
    store: postgres.url,
    nodes: 1,
    routes: [{ path: '/blocker/:key', worker: blocker }],
    config: { front: PATIENT.front, host: { requestTimeoutMs: 2_000 } },
  })
  t.teardown(() => cluster.stop())
  t.ok((await fetch(`${cluster.url}/blocker/a`, { method: 'POST', body: 'now' })).status >= 500)
  t.match(cluster.logs(), NAMED)
})

t.test('an endless statement of SQL ends like endless code', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [{ path: '/rows/:key', worker: endlessStatement }],
    config: { front: PATIENT.front, host: { requestTimeoutMs: 2_000 } },
  })
  t.teardown(() => cluster.stop())
  const client = new Client(cluster.url)
  t.teardown(() => client.close())
  await client.send('POST', '/rows/a')
  await client.send('POST', '/rows/b')
  for (let crashes = 1; crashes <= 2; crashes++) {
    const { status } = await client.send('POST', '/rows/a?endless')
    t.ok(status >= 500, `${status}`)
    await until('the worker is there again', async () => {
      return (await client.send('GET', '/rows/a')).status === 200
    })
  }
  t.equal((await client.send('GET', '/rows/a')).body, '1', 'the endless turns have changed nothing')
  t.equal((await client.send('GET', '/rows/b')).body, '1')
  const quarantined = cluster.logs().match(/ARIES_E_QUARANTINED/g)
  t.equal(quarantined?.length, 1, 'after the second time it has a process to itself')
  if (!t.passing()) t.comment(cluster.logs())
})
