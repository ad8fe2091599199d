/** One node of three has another database than its peers, or has lost the way to theirs. */
import t from 'tap'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { relayTo } from '../../helpers/store-relay.ts'
import { until } from '../../helpers/until.ts'

const LEASE_MS = 5_000

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const relay = await relayTo(t, postgres)
let storeOfN3 = relay.url
const app = await ScriptedCluster.start(t, {
  nodes: 3,
  store: `\${TEST_STORE:-${postgres.url}}`,
  env: (id) => (id === 'n3' ? { TEST_STORE: storeOfN3 } : {}),
  config: { host: { leaseMs: LEASE_MS } },
  workers: { room: Scripted },
})
const { cluster } = app

async function outageOf(node: string): Promise<{ ageMs: number; workers: string } | undefined> {
  const status = (await cluster.get('/api/status')).find(({ id }) => id === node)
  return status?.['storeOutage'] as { ageMs: number; workers: string } | undefined
}

t.test('a node that lost the store earlier does not end the pause of the others', async (t) => {
  relay.cut()
  await until('n3 has given up', async () => (await outageOf('n3'))?.workers === 'closed', 120_000)
  const room = app.worker('room')
  await eventually('the worker is open', () => room.state())
  const guest = await room.connect()

  await postgres.halt('fast')
  for (const node of ['n1', 'n2']) {
    await until(`${node} has asked n3`, async () => (await outageOf(node))!.ageMs > 2 * LEASE_MS)
    t.match(await outageOf(node), { workers: 'paused' })
  }
  await postgres.restart()
  guest.say('a')
  t.same(await guest.hears(1), ['1:a'])
})

t.test('a node with an empty database never serves from it', async (t) => {
  await administer(postgres, 'CREATE DATABASE other')
  await cluster.kill('n3')
  storeOfN3 = postgres.url.replace(/postgres$/, 'other')
  cluster.startNode('n3')
  t.equal(await cluster.exited('n3'), 1)
  t.match(
    cluster.logs(5).split('--- n3').at(-1),
    /n3 uses \S+other, which is not the store of n[12]/,
  )
  const nodes = await administer({ ...postgres, url: storeOfN3 }, 'SELECT id FROM aries_nodes')
  t.strictSame(nodes, [], 'it has not registered there, so it has owned no worker')
})

t.test('nor does it while the others wait for their store', async (t) => {
  const other = { ...postgres, url: storeOfN3 }
  const readiness = async (node: string): Promise<string> => {
    const response = await fetch(`${cluster.adminUrl(node)}/readyz`)
    return `${response.status} ${await response.text()}`
  }
  await administer(other, 'ALTER DATABASE postgres ALLOW_CONNECTIONS false')
  for (const node of ['n1', 'n2']) {
    await cluster.kill(node)
    cluster.startNode(node)
    await until(`${node} waits`, async () => /waits for the store/.test(await readiness(node)))
  }
  cluster.startNode('n3')
  await until('n3 has decided', async () => /^200|waits for the store/.test(await readiness('n3')))
  t.match(await readiness('n3'), /^503 .*other, which is empty, and n1, n2 /s)
  t.strictSame(await administer(other, 'SELECT id FROM aries_nodes'), [])

  await administer(other, 'ALTER DATABASE postgres ALLOW_CONNECTIONS true')
  t.equal(await cluster.exited('n3'), 1)
})
