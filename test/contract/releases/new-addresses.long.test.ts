/** All members of a cluster get new addresses at once. */
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(17)) as [number, ...number[]]
const [before, after] = [ports.slice(0, 8), ports.slice(8)] as [number[], number[]]
const clusterFile = (epoch: number, at: readonly number[]): string => `cluster: shop
epoch: ${epoch}
fronts: [{ id: f1, host: 127.0.0.1, admin: ${at[0]}, gossip: ${at[1]} }]
nodes:
  - { id: n1, host: 127.0.0.1, admin: ${at[2]}, gossip: ${at[3]}, data: ${at[4]} }
  - { id: n2, host: 127.0.0.1, admin: ${at[5]}, gossip: ${at[6]}, data: ${at[7]} }
`
t.setTimeout(0)

await t.test(
  '`aries restart` moves them, and no request fails',
  { timeout: PATIENCE_MS },
  async (t) => {
    const config = withHeuristics('none', {
      store: 'sqlite:../data/aries.db',
      gossip: { preset: 'lan' },
      front: { shards: 1, shedLagMs: '1m', ownerTimeoutMs: '1m', connectTimeoutMs: '1m' },
      host: { spare: false, leaseMs: '10s' },
      pool: { threads: 1 },
      listeners: [{ http: `127.0.0.1:${web}` }],
      routes: [{ path: '/*', command: 'node web.cjs' }],
    })
    fleet.write({
      'config/aries.yaml': stringify(config),
      'config/cluster.yaml': clusterFile(1, before),
      'web.cjs': `require('node:http').createServer((_, response) => response.end('ok')).listen(process.env.PORT)`,
    })
    fleet.setUp('a', { 'cluster.yaml': clusterFile(1, before) })
    const admins = { f1: before[0]!, n1: before[2]!, n2: before[5]! }
    await Promise.all(Object.entries(admins).map(([id, port]) => fleet.start('a', id, port)))
    await fleet.push()
    await until('it serves', async () => (await get(web, '/')) === 'ok', PATIENCE_MS)
    const admin = ['--admin', `127.0.0.1:${admins.f1}`]
    fleet.write({ 'config/cluster.yaml': clusterFile(2, after) })
    await fleet.push(...admin)
    const answers = watch(web, ['/'])
    t.match(await fleet.aries('restart', 'n1', 'f1', 'n2', ...admin), { code: 0 })
    t.same(await answers(), ['ok'])
  },
)
