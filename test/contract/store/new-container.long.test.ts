/** Nodes that come back after a reboot or in new containers find their old leases in the store. */
import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const OWN_KEY = 'the key of the first cluster'
const MOUNT = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
const BOOT_ID = join(t.testdir(), 'boot-id')
const WRAPPER = ['unshare', '--map-root-user', '--mount', 'sh', '-c', MOUNT, BOOT_ID]
/** Processes that start from now on take their machine for a new one. */
const reboot = (): void => writeFileSync(BOOT_ID, randomUUID())
reboot()
const mayMount = spawnSync('unshare', [...WRAPPER.slice(1), 'true']).status === 0
const skip = !mayMount && 'this user may not mount files'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())

for (const [name, store] of Object.entries({
  SQLite: 'sqlite:./aries.db',
  PostgreSQL: postgres.url,
})) {
  await t.test(`with ${name}, a node waits only for nodes that live`, { skip }, async (t) => {
    // No lease ends or is renewed in the time of the test.
    const config = { key: `\${TEST_KEY:-${OWN_KEY}}`, host: { leaseMs: 3_600_000 } }
    let key = OWN_KEY
    const cluster = await TestCluster.start({
      nodes: 2,
      store,
      key,
      config,
      env: () => ({ TEST_KEY: key }),
      on: () => WRAPPER,
    })
    t.teardown(() => cluster.stop())
    const count = async (): Promise<unknown> =>
      (await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).json()
    const readiness = async (id: string): Promise<number> =>
      (await fetch(`${cluster.adminUrl(id)}/readyz`)).status
    await count()

    process.kill(cluster.pid('n1'), 'SIGSTOP')
    await cluster.kill('n2')
    reboot()
    key = 'the key of a copy of the cluster'
    cluster.startNode('n2')
    await until('n2 waits', () => cluster.logs(1_000).includes('unknown nodes use the store'))
    t.equal(await readiness('n2'), 503, 'a copy does not replace a node that is only paused')

    await cluster.kill('n2')
    await cluster.kill('n1')
    key = OWN_KEY
    for (const id of ['n1', 'n2']) cluster.startNode(id)
    await Promise.all(['n1', 'n2'].map((id) => cluster.readyNode(id)))
    await until('the worker serves', async () => (await fetch(`${cluster.url}/counter/a`)).ok)
    t.match(await count(), { value: 2 })
  })
}
