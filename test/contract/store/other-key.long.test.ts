/** A copy of a cluster has the same names and the same store, and only its key differs. */
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const FIRST_KEY = 'the key of the first cluster'
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
t.jobs = 2

for (const [name, store] of Object.entries({
  SQLite: 'sqlite:./aries.db',
  PostgreSQL: postgres.url,
})) {
  t.test(`with ${name}, another key enters only when the first cluster has ended`, async (t) => {
    let key = FIRST_KEY
    const cluster = await TestCluster.start({
      nodes: 2,
      store,
      key,
      config: { key: `\${TEST_KEY:-${FIRST_KEY}}`, host: { leaseMs: 5_000 } },
      env: () => ({ TEST_KEY: key }),
    })
    t.teardown(() => cluster.stop())
    const readiness = async (): Promise<string> =>
      (await fetch(`${cluster.adminUrl('n2')}/readyz`)).text()

    await cluster.kill('n2')
    key = 'the key of the second cluster'
    cluster.startNode('n2')
    await until('n2 is refused', async () => /is used by n1\b/.test(await readiness()))
    t.match(await readiness(), /"ready":false.*check that they have the same key/)
    t.equal((await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).status, 200)

    await cluster.terminate('n1')
    await cluster.readyNode('n2')
  })
}
