/** The store comes back with an older state while the nodes run. */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { backup, DatabaseSync } from 'node:sqlite'
import t, { type Test } from 'tap'
import { pidsOf } from '../../chaos/processes.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { administer, type Postgres, setReadOnly, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

/** The lease outlasts every interruption here, so its end cannot be what makes a node forget. */
const PATIENT = { host: { leaseMs: 120_000 } }

async function clusterOf(t: Test, store: string, nodes = 1, more = {}): Promise<TestCluster> {
  const cluster = await TestCluster.start({ nodes, store, config: { ...PATIENT, ...more } })
  t.teardown(() => {
    if (!t.passing()) t.comment(cluster.logs())
    return cluster.stop()
  })
  return cluster
}

async function serverOf(t: Test): Promise<Postgres> {
  const server = await startPostgres()
  t.teardown(() => server.stop())
  return server
}

/** Reads the counter, or counts the event once. */
async function count(cluster: TestCluster, key: string, event?: string): Promise<number> {
  const init = event ? { method: 'POST', headers: { 'idempotency-key': event } } : {}
  let value: number | undefined
  await until(`counter/${key} answers`, async () => {
    ;({ value } = (await (await fetch(`${cluster.url}/counter/${key}`, init)).json()) as {
      value?: number
    })
    return value !== undefined
  })
  return value!
}

/** The counter has had the events `first` and `second`, and the store has lost the second. */
async function appliesAgain(t: Test, cluster: TestCluster, key = 'a'): Promise<void> {
  await until('it shows what the store has', async () => (await count(cluster, key)) === 1, 20_000)
  t.equal(await count(cluster, key, 'second'), 2)
  t.equal(await count(cluster, key, 'third'), 3, 'the lost event was applied again')
  t.match(cluster.logs(500), /the store has lost changes that it had confirmed/)
}

function copy(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true })
  execFileSync('cp', ['-a', from, to])
}

t.test('PostgreSQL', async (t) => {
  const server = await serverOf(t)
  const cluster = await clusterOf(t, server.url)
  const older = `${server.data}-older`

  await t.test('a restart or a crash that loses nothing disturbs no worker', async (t) => {
    await count(cluster, 'a', 'first')
    const hosts = await pidsOf(cluster, 'n1', ['host'])
    await server.halt()
    copy(server.data, older)
    await server.restart()
    await count(cluster, 'b', 'first')
    await server.restart('immediate')
    t.equal(await count(cluster, 'a', 'second'), 2)
    t.same(await pidsOf(cluster, 'n1', ['host']), hosts)
    t.notMatch(cluster.logs(500), /lost the incarnation/)
  })

  await t.test('older files at the same address', async (t) => {
    await server.halt()
    copy(older, server.data)
    await server.restart()
    await appliesAgain(t, cluster)
    t.equal(await count(cluster, 'b'), 0, 'a worker from after the backup is new')
  })

  await t.test('older rows, while all connections stay open', async (t) => {
    const tables = ['aries_workers', 'aries_sections']
    await count(cluster, 'c', 'first')
    await administer(server, ...tables.map((name) => `CREATE TABLE old_${name} AS TABLE ${name}`))
    await count(cluster, 'c', 'second')
    const restores = tables.map(
      (name) =>
        `DELETE FROM ${name}; INSERT INTO ${name} OVERRIDING SYSTEM VALUE TABLE old_${name}`,
    )
    await administer(server, restores.join(';'))
    await appliesAgain(t, cluster, 'c')
  })
})

t.test('leaves a primary that is made read-only, for one that was behind', async (t) => {
  const [old, next] = await Promise.all([serverOf(t), serverOf(t)])
  const hosts = [old, next].map(({ url }) => new URL(url).host)
  await next.halt()
  const url = `${old.url.replace(hosts[0]!, hosts.join())}?target_session_attrs=read-write`
  const cluster = await clusterOf(t, url)
  await count(cluster, 'a', 'first')
  await old.halt()
  copy(old.data, next.data)
  await old.restart()
  await count(cluster, 'a', 'second')
  await setReadOnly(old, 'on')
  await next.restart()
  await appliesAgain(t, cluster)
})

t.test('SQLite, restored in place under sleeping workers of two nodes', async (t) => {
  const classes = { counter: { sleepAfterMs: 1_000 } }
  const cluster = await clusterOf(t, 'sqlite:./aries.db', 2, { classes })
  const [file, older] = [join(cluster.dir, 'aries.db'), join(cluster.dir, 'older.db')]
  const save = async (from: string, to: string): Promise<void> => {
    using db = new DatabaseSync(from, { timeout: 5_000 })
    await backup(db, to, { rate: 1_000_000 })
  }
  await count(cluster, 'a', 'first')
  await save(file, older)
  await count(cluster, 'a', 'second')
  await until('it sleeps', async () =>
    /"asleep":true/.test(JSON.stringify(await cluster.get('/api/workers'))),
  )
  await until('the backup is restored', () => save(older, file).then(() => true))
  await appliesAgain(t, cluster)
  await until('every node has begun anew', async () => {
    const { members } = await cluster.get('/api/cluster')
    return members.every(({ role, incarnation }) => role !== 'node' || incarnation === 2)
  })
})
