import { join } from 'node:path'
import t from 'tap'
import { unplug } from '../../addresses/network.ts'
import { PORTS, Rig } from '../../addresses/rig.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  SWITCH_ADDRESS,
  SWITCH_SUBNET,
} from '../../helpers/machines.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

t.test(
  'a front does not wait for a silent node',
  { skip: !canMakeMachines() && 'needs network namespaces' },
  async (t) => {
    // The verdict depends on the times of gossip, as with `times: 'production'`, so this file runs alone.
    const task = join(import.meta.dirname, '../../addresses/fixtures/ticks.ts')
    const config = {
      // The stalled request has to outlast the start of a node.
      front: { shards: 1, responseTimeoutMs: 120_000 },
      pool: { taskTimeoutMs: 120_000 },
      routes: [{ path: '/task', task }],
    }
    const rig = await Rig.create({ fronts: 2, hasNodes: true, virtualAddresses: [], config })
    t.teardown(() => rig.stop())
    const store = await startPostgres({ at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } })
    t.teardown(() => store.stop())
    rig.configure({ store: store.url })
    await Promise.all(['f1', 'n2'].map((id) => rig.start(id)))
    const url = `http://${rig.hostOf('f1')}:${PORTS.http}/task`
    const signal = AbortSignal.timeout(120_000)
    const nodeOf = async (query = '') =>
      (await fetch(url + query, { signal })).headers.get('aries-node')
    await until('n2 serves', async () => (await nodeOf()) === 'n2')
    const events = (await fetch(`${url}?events`, { signal }))
      .text()
      .catch((error: Error) => error.message)
    const waiting = nodeOf(`?stalls=${rig.hostOf('n2')}`)
    await rig.start('n1')
    await until('n1 serves', async () =>
      (await Promise.all([nodeOf(), nodeOf(), nodeOf()])).includes('n1'),
    )
    const before = rig.log('f1').length

    rig.signalAll('n2', 'SIGSTOP')
    t.equal(await waiting, 'n1')
    t.notMatch(
      rig.log('f1').slice(before),
      '"state":"unreachable"',
      'a suspicion is enough for a safe request',
    )
    unplug(rig, 'n2', 'inner')
    rig.signalAll('n2', 'SIGKILL')
    t.equal(await events, 'terminated', 'an event stream of the dead machine ends')
  },
)
