import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())

t.test('a node follows the password of its database, and waits for both', async (t) => {
  const admin = new pg.Client({ connectionString: postgres.url })
  admin.on('error', () => undefined)
  await admin.connect()
  t.teardown(() => admin.end())
  await admin.query("CREATE ROLE shop LOGIN PASSWORD 'first'; GRANT ALL ON SCHEMA public TO shop")
  const endConnections = async (): Promise<void> => {
    await admin.query(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'shop'",
    )
  }
  const inServer = async (password: string): Promise<void> => {
    await admin.query(`ALTER ROLE shop PASSWORD '${password}'`)
    await endConnections()
  }
  const file = join(t.testdir(), 'environment')
  const inFile = (password: string): void => writeFileSync(file, `DB_PASSWORD=${password}\n`)
  inFile('first')
  const cluster = await TestCluster.start({
    nodes: 1,
    store: postgres.url.replace(/aries:[^@]*/, 'shop:$${DB_PASSWORD}'),
    config: { host: { leaseMs: 1_500 } },
    env: () => ({ ARIES_ENVIRONMENT_FILE: file }),
  })
  t.teardown(() => cluster.stop())
  const counts = async (): Promise<boolean> =>
    (await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).ok
  const node = cluster.adminUrl('n1')
  const isTold = async (words: RegExp): Promise<boolean> => {
    const answer = await fetch(`${node}/readyz`).catch(() => undefined)
    return answer?.status === 503 && words.test(await answer.text())
  }
  await until('it counts', counts)

  await inServer('second')
  inFile('second')
  await until('writes go on without a restart', counts)

  await inServer('third')
  await until('the node has lost its store', async () => {
    // One that was just logging in with the second password may be left.
    await endConnections()
    return isTold(/password authentication failed/)
  })
  const restarted = aries(['restart', 'n1', '--admin', cluster.adminAddress])
  await until('it has started again and waits', () =>
    isTold(/it waits for the store: .*password authentication failed/),
  )
  t.equal((await fetch(`${node}/healthz`)).status, 200)
  inFile('third')
  t.match(await restarted, { code: 0, stdout: /^n1 is back/ })
  await until('writes go on', counts)

  await postgres.halt()
  await cluster.terminate('n1')
  cluster.startNode('n1')
  await until('it waits for the server', () => isTold(/it waits for the store: /))
  await cluster.terminate('n1')
  cluster.startNode('n1')
  await until('it waits again', () => isTold(/it waits for the store: /))
  await postgres.restart()
  await cluster.readyNode('n1')
  await until('writes go on', counts)
  if (!t.passing()) t.comment(cluster.logs())
})

t.test('a node and its hosts follow PGUSER and PGPASSWORD in the environment file', async (t) => {
  await administer(
    postgres,
    "CREATE ROLE blue LOGIN PASSWORD 'first'",
    "CREATE ROLE green LOGIN PASSWORD 'se&cond%' IN ROLE blue",
    'CREATE DATABASE colours OWNER blue',
  )
  const file = join(t.testdir({ environment: 'PGUSER=blue\nPGPASSWORD=first\n' }), 'environment')
  const cluster = await TestCluster.start({
    nodes: 1,
    store: `postgres://${new URL(postgres.url).host}/colours`,
    env: () => ({ ARIES_ENVIRONMENT_FILE: file, PGUSER: 'blue', PGPASSWORD: 'first' }),
  })
  t.teardown(() => cluster.stop())
  const count = () => fetch(`${cluster.url}/counter/a`, { method: 'POST' })
  await until('it counts', async () => (await count()).ok)
  writeFileSync(file, 'PGUSER=green\nPGPASSWORD=se&cond%\n')
  await administer(
    postgres,
    'ALTER ROLE blue NOLOGIN',
    "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'blue'",
  )
  t.equal((await count()).status, 200)
})
