import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const WARNING = /the store has had no synchronous standby since \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC/
const NOTE = "FROM aries_meta WHERE name = 'synchronous-standby'"

t.test('one copy of the store is no secret', async (t) => {
  const primary = await startPostgres()
  t.teardown(() => primary.stop())
  const standby = await startPostgres({ standbyOf: primary })
  t.teardown(() => standby.stop())
  const nameStandbys = (names: string) =>
    administer(
      primary,
      `ALTER SYSTEM SET synchronous_standby_names = '${names}'`,
      'SELECT pg_reload_conf()',
    )
  await nameStandbys('*')
  const cluster = await TestCluster.start({ nodes: 1, store: primary.url })
  t.teardown(() => cluster.stop())
  const ask = (path: string): Promise<Response> => fetch(cluster.adminUrl('n1') + path)
  const missingSeconds = async (): Promise<number> => {
    const text = await (await ask('/metrics')).text()
    return Number(/^aries_node_store_standby_missing_seconds\S* (\d+)$/m.exec(text)?.[1])
  }
  const sinceMs = async (): Promise<unknown> =>
    (await cluster.get('/api/status')).find(({ id }) => id === 'n1')?.['storeStandbyMissingSinceMs']
  const status = () => aries(['status'], { cwd: cluster.dir })

  await until('the standby is known', async () => {
    return (await administer(primary, `SELECT ${NOTE}`)).length > 0
  })
  t.equal(await missingSeconds(), 0)
  const answer = /Survives the loss of any one machine: no, because it has one machine/
  const [report, warnings = ''] = (await status()).stdout.split('WARNINGS')
  t.match(report, answer)
  t.notMatch(warnings, /machine/)
  t.match(await (await ask('/')).text(), answer)

  await nameStandbys('')
  await until('the metric shows it', async () => (await missingSeconds()) > 0)
  const { code, stdout } = await status()
  t.match(stdout, WARNING)
  t.equal(code, 0)
  t.equal((await ask('/readyz')).status, 200)
  const firstMs = await sinceMs()
  t.type(firstMs, 'number')

  await cluster.terminate('n1')
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  await until('the new process knows it', async () => (await sinceMs()) !== undefined)
  t.equal(await sinceMs(), firstMs)

  await administer(primary, `DELETE ${NOTE}`)
  await until('the operator has ended the warning', async () => (await missingSeconds()) === 0)
  t.notMatch((await status()).stdout, WARNING)
})
