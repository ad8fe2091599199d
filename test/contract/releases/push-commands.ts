/** A front and a node that accept releases, for the tests of `push.before` and `push.check`. */
import { join } from 'node:path'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import type { Fleet } from './fleet.ts'

export interface Shop {
  readonly web: number
  /** Writes the configuration of the project. */
  readonly configure: (settings: object) => void
  readonly startNode: () => Promise<void>
}

/** The members wait for their first release. `env`: further variables of the node. */
export async function startShop(fleet: Fleet, env: Record<string, string> = {}): Promise<Shop> {
  const [web, front, node, ...ports] = (await freePorts(6)) as [number, number, number, ...number[]]
  const cluster = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${node} }]
`
  const common = withHeuristics('none', {
    store: `sqlite:${join(fleet.root, 'aries.db')}`,
    gossip: { preset: 'lan' },
    front: { shards: 1, shedLagMs: '1m', ownerTimeoutMs: '1m', connectTimeoutMs: '1m' },
    host: { spare: false, leaseMs: '10s' },
    pool: { threads: 1 },
    move: { fenceTimeoutMs: 10_000 },
    listeners: [{ http: `127.0.0.1:${web}` }],
  })
  fleet.write({ 'config/cluster.yaml': cluster, 'package.json': '{"type":"module"}' })
  fleet.setUp('a', { 'cluster.yaml': cluster })
  const startNode = () => fleet.start('a', 'n1', node, env)
  await Promise.all([fleet.start('a', 'f1', front), startNode()])
  const configure = (settings: object): void =>
    fleet.write({ 'config/aries.yaml': stringify({ ...common, ...settings }) })
  return { web, configure, startNode }
}
