import { fileURLToPath } from 'node:url'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'

const fixture = (path: string): string => fileURLToPath(new URL(path, import.meta.url))

t.test('workers and tasks of a cluster list the workers of all nodes', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [
      { path: '/ledger/:key', worker: fixture('../../host/fixtures/ledger.ts') },
      { path: '/list', worker: fixture('../../host/fixtures/caller.ts'), key: 'c' },
      { path: '/calls', task: fixture('../../host/tasks/tasks/calls.ts') },
    ],
  })
  t.teardown(() => cluster.stop())
  const ask = async (path: string): Promise<unknown> => (await fetch(cluster.url + path)).json()
  for (const key of ['b', 'a3', 'a1', 'a2']) {
    t.same(await ask(`/calls?do=add&to=${key}`), { value: 1 })
  }
  t.same(await ask('/list'), ['a1', 'a2', 'a3', 'b'])
  t.same(await ask('/calls?do=list'), ['a1', 'a2'])
  t.match(await ask('/calls?do=list&class=ledgre'), { code: 'ARIES_E_CLASS_UNKNOWN' })
})
