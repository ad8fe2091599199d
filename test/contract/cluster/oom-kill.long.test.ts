import t from 'tap'
import { Cgroup, mayMakeCgroups } from '../../helpers/cgroups.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const MEMORY_BYTES = 512 * 2 ** 20

t.test(
  'a worker that the kernel kills its host for gets its own process',
  { skip: mayMakeCgroups() ? false : 'no cgroup may be made here' },
  async (t) => {
    const group = new Cgroup('n1')
    t.teardown(() => group.remove())
    group.limitMemory(MEMORY_BYTES)
    const app = await ScriptedCluster.start(t, { workers: { any: Scripted }, on: () => group.on })
    const greedy = app.worker('any')
    const takeAll = () =>
      greedy.ask((_, bytes) => Buffer.alloc(bytes, 1).length, { arg: 2 * MEMORY_BYTES })
    if ((await takeAll()).status === 200) return t.plan(0, 'this machine swaps')
    await until('it is in quarantine', async () => {
      await takeAll()
      return new RegExp(`${greedy.path} was running when`).test(app.cluster.logs(1_000))
    })
    const neighbour = app.worker('any')
    const pid = await neighbour.run(() => process.pid)
    t.equal((await takeAll()).status, 502)
    t.equal(await neighbour.run(() => process.pid), pid)
  },
)
