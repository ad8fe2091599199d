import t from 'tap'
import { keyId } from '../../helpers/admin.ts'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'

const KEY = 'a key that came by way of Windows'
const GIVEN: Readonly<Record<string, string>> = { n1: `${KEY}\r`, n2: `\ufeff${KEY}`, f1: KEY }

t.test('members whose keys differ in what Windows adds are one cluster', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    key: KEY,
    config: { key: `$\{KEY}` },
    env: (id) => ({ KEY: GIVEN[id]! }),
  })
  t.teardown(() => cluster.stop())
  t.equal((await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).status, 200)

  const admin = new URL(cluster.adminUrl('n1')).host
  const env = { ARIES_CLUSTER_KEY: `${KEY} ` }
  const { stdout } = await aries(['keys', 'status', '--json', '--admin', admin], { env })
  const members = JSON.parse(stdout) as { id: string; accepts: string[] }[]
  t.same(
    Object.fromEntries(members.map(({ id, accepts }) => [id, accepts])),
    Object.fromEntries(Object.entries(GIVEN).map(([id, key]) => [id, [keyId(key)]])),
    'each uses its key as it got it',
  )
})
