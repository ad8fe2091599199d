import { fileURLToPath } from 'node:url'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const TASK = fileURLToPath(new URL('./tasks/cut-short.ts', import.meta.url))

t.test('ARIES_LOG overrides log.level in shards and in the processes of a node', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [{ path: '/cut', task: TASK }],
    config: { log: { level: 'silent' }, front: { shards: 1 } },
    env: () => ({ ARIES_LOG: 'warn' }),
  })
  t.teardown(() => cluster.stop())
  await until('the shard has logged', async () => {
    await t.rejects(fetch(`${cluster.url}/cut`).then((response) => response.text()))
    return cluster.logs().includes('response was cut')
  })
  await until('the pool has logged', () => /"role":"pool".*no second piece/.test(cluster.logs()))
})
