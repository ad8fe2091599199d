/** A store serves one cluster, and one process for each node. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t, { type Test } from 'tap'
import { stringify } from 'yaml'
import { aries, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

const cluster = await TestCluster.start({ times: 'production', nodes: 1 })
t.teardown(() => cluster.stop())
const config = cluster.configFile
const count = async (): Promise<unknown> =>
  (await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).json()
await count()

const [gossip, data, admin] = await freePorts(3)
const other = join(cluster.dir, 'other.yaml')
const nodes = [{ id: 'n1', host: '127.0.0.1', gossip, data, admin }]
writeFileSync(other, stringify({ cluster: 'staging', epoch: 1, nodes }))

function startOther(t: Test): RunningCommand {
  const node = startAries(['node', '--id', 'n1', '--config', config, '--map', other])
  t.teardown(async () => {
    node.kill('SIGTERM')
    await node.ended
  })
  return node
}

t.test('another cluster can neither use it nor adopt it while nodes run', async (t) => {
  const node = startOther(t)
  await until('its node says why', () => node.stderr().includes('ARIES_E_STORE_OTHER'))
  t.match(node.stderr(), /belongs to the cluster .+test.+, and this cluster is .+staging/)
  t.equal((await fetch(`http://127.0.0.1:${admin}/readyz`)).status, 503)
  t.match(await aries(['adopt-store', '--config', config, '--map', other]), {
    code: 1,
    stderr: /n1 of "test" use .*: stop them first/,
  })
  t.match(await count(), { value: 2 })
})

t.test('of two processes that run as one node, the older ends', async (t) => {
  // What the second process writes when it registers. On one machine, it would not get its ports.
  using db = new DatabaseSync(join(cluster.dir, 'aries.db'), { timeout: 60_000 })
  const registers = db.prepare(
    "UPDATE aries_nodes SET incarnation = incarnation + 1 WHERE id = 'n1'",
  )
  await until('n1 ends', () => {
    registers.run()
    return cluster.logs(1_000).includes('ARIES_E_NODE_TWIN')
  })
  t.equal(await cluster.exited('n1'), 1)
})

t.test('adopt-store gives it to a renamed cluster, with its workers', async (t) => {
  t.match(await aries(['adopt-store', '--config', config]), { stdout: /already belongs to test/ })
  let stdout = ''
  await until('the lease of the second process has expired', async () => {
    const adopted = await aries(['adopt-store', '--config', config, '--map', other, '--json'])
    stdout = adopted.stdout
    return !adopted.stderr.includes('stop them first')
  })
  t.match(JSON.parse(stdout), { cluster: 'staging', before: 'test', jobs: 0 })
  startOther(t)
  await until('it is ready', async () => (await fetch(`http://127.0.0.1:${admin}/readyz`)).ok)
  const state = await aries(['state', 'counter/a', '--admin', `127.0.0.1:${admin}`])
  t.match(state.stdout, '"value": 2')
})

t.test('a node leaves the store of a newer release alone', async (t) => {
  const file = join(cluster.dir, 'aries.db')
  {
    using db = new DatabaseSync(file)
    db.exec("UPDATE aries_meta SET value = '1000' WHERE name = 'schema'")
  }
  const before = readFileSync(file)
  const node = startOther(t)
  await until('it says why', () => /ARIES_E_STORE_NEWER/.test(node.stderr()))
  t.match(node.stderr(), 'schema version 1000')
  t.ok(readFileSync(file).equals(before))
})
