import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { restartUnderLoad } from './restart.ts'

t.test('the only node is restarted in its place, no client notices', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 1,
    // A busy machine takes its time to start a node.
    config: { front: { ownerTimeoutMs: 120_000 } },
  })
  t.teardown(() => cluster.stop())
  await restartUnderLoad(t, cluster)
  if (!t.passing()) t.comment(cluster.logs())
})
