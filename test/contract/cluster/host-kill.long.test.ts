import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { hasSpares } from '../../chaos/processes.ts'
import type { ProcessInfo } from '../../helpers/admin.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { killUnderLoad } from './kill.ts'
import { aloneAfterCrashes } from './quarantine.ts'

const deadly = fileURLToPath(new URL('./fixtures/deadly.ts', import.meta.url))

t.test('host processes that die', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    spareHosts: true,
    routes: [{ path: '/deadly/:key', worker: deadly }],
    // Another node takes the workers of a host that starts slowly, and knows nothing of the crashes before.
    config: { ...PATIENT, classes: { deadly: { stay: true, pin: 'n1' } } },
  })
  t.teardown(() => cluster.stop())
  await t.test('a worker that kills its host again and again gets a process of its own', (t) =>
    aloneAfterCrashes(t, cluster),
  )
  await t.test('under load: the spare takes the place', (t) => spareTakesPlace(t, cluster))
  if (!t.passing()) t.comment(cluster.logs())
})

async function spareTakesPlace(t: Test, cluster: TestCluster): Promise<void> {
  /** Of those that workers share. */
  const pidOf = async (role: ProcessInfo['role']): Promise<number> => {
    const { processes } = (await cluster.get('/api/status')).find(({ id }) => id === 'n2')!
    return processes.find((each) => each.role === role && each.worker === undefined)?.pid ?? 0
  }
  // A busy node may get no new workers by itself.
  await fetch(`${cluster.url}/counter/k0`)
  t.match(await cluster.post('/api/workers/counter/k0/move', { to: 'n2' }), { status: 200 })
  await until('the spares are ready', () => hasSpares(cluster))
  const [host, spare] = [await pidOf('host'), await pidOf('spare')]

  await killUnderLoad(t, cluster, () => host)

  t.equal(await pidOf('host'), spare, 'the spare is the host now')
  await until('there is another spare', async () => (await pidOf('spare')) !== 0)
  const onNode = (await cluster.get('/api/workers')).filter(({ node }) => node === 'n2')
  t.ok(onNode.length > 0, 'its workers stayed on the node')
}
