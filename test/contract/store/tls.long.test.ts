/** A store without `sslmode`, at an address that is not loopback. */
import t from 'tap'
import { stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { TestCluster, withHeuristics } from '../../helpers/cluster.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  Machines,
  SWITCH_ADDRESS,
  SWITCH_SUBNET,
} from '../../helpers/machines.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet } from '../releases/fleet.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
const options = { skip: !canMakeMachines() && 'needs network namespaces' }
if (!options.skip) await Machines.start(0)

const at = { host: SWITCH_ADDRESS, from: SWITCH_SUBNET }
const NO_TLS = /store: the server 10\.\S+ offers no TLS.*sslmode=disable/

t.test('all connections are encrypted if the server offers TLS', options, async (t) => {
  const postgres = await startPostgres({ at })
  t.teardown(() => postgres.stop())
  const cluster = await TestCluster.start({ nodes: 1, store: postgres.url })
  t.teardown(() => cluster.stop())
  t.ok((await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).ok)
  const kinds = await administer(
    postgres,
    "SELECT DISTINCT ssl FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE application_name LIKE 'aries%'",
  )
  t.same(kinds, [{ ssl: true }])
  t.match(await aries(['check', '--config', cluster.configFile]), { code: 0 })
})

t.test('a server without TLS', options, async (t) => {
  const postgres = await startPostgres({ at, tls: false })
  t.teardown(() => postgres.stop())

  await t.test('is opened by a node, and refused by a check', async (t) => {
    let env = {}
    const store = `${postgres.url}\${QUERY:-}`
    const cluster = await TestCluster.start({ nodes: 1, store, env: () => env })
    t.teardown(() => cluster.stop())
    t.ok((await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).ok)
    t.match(cluster.logs(200), NO_TLS)
    const check = (variables: Record<string, string>) =>
      aries(['check', '--config', cluster.configFile], { env: variables })
    const refusal = await check({})
    t.ok(refusal.code)
    t.match(refusal.stderr, NO_TLS)
    t.match(await check({ QUERY: '?sslmode=disable' }), { code: 0 })
    t.match((await check({ PGSSLMODE: 'verify-ca' })).stderr, /needs the file .*with PGSSLMODE/)
    t.match((await check({ PGSSLMODE: 'require' })).stderr, /no TLS, but .*PGSSLMODE demands it/)
    await cluster.terminate('n1')
    env = { PGSSLMODE: 'require' }
    cluster.startNode('n1')
    const readiness = async () => (await fetch(`${cluster.adminUrl('n1')}/readyz`)).text()
    await until('PGSSLMODE counts', async () => /does not support SSL/.test(await readiness()))
  })

  await t.test('is refused by a push until the URL has sslmode=disable', async (t) => {
    await administer(postgres, 'CREATE DATABASE shop')
    const { username, password, host } = new URL(postgres.url)
    const fleet = new Fleet(t)
    const members = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7000, admin: 7001 }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7010, admin: 7011, data: 7012 }]`
    const configure = (query: string): void => {
      const config = {
        store: `postgres://${username}@${host}/shop${query}`,
        gossip: { preset: 'lan' },
        front: { shards: 1 },
        host: { spare: false },
        listeners: [{ http: '127.0.0.1:8080' }],
        routes: [{ path: '/*', respond: {} }],
        ...withHeuristics('none'),
      }
      fleet.write({ 'config/aries.yaml': stringify(config), 'config/cluster.yaml': members })
    }
    fleet.setUp('a', { 'cluster.yaml': members })
    const env = { PGPASSWORD: password }
    await Promise.all([fleet.start('a', 'f1', 7001, env), fleet.start('a', 'n1', 7011, env)])
    configure('')
    await t.rejects(fleet.push('--yes'), NO_TLS)
    configure('?sslmode=disable')
    await fleet.push('--yes')
    configure('')
    await t.rejects(fleet.push('--yes'), NO_TLS)
  })
})
