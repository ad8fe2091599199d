import { readFileSync, writeFileSync } from 'node:fs'
import type { Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import type { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { Traffic } from './traffic.ts'

const KEYS = 30

/** A node whose configuration on disk is not valid would not come back: it stays as it is. */
export async function notIntoInvalidConfig(t: Test, cluster: TestCluster): Promise<void> {
  const text = readFileSync(cluster.configFile, 'utf8')
  writeFileSync(cluster.configFile, `${text}\nnonsense: 1\n`)
  const { code, stdout, stderr } = await aries(['restart', '--admin', cluster.adminAddress])
  writeFileSync(cluster.configFile, text)
  t.match({ code, stdout }, { code: 78, stdout: /^$/ })
  t.match(stderr, /nothing was restarted, because n1, n2.* would not start again: .*nonsense/)
  await until('it is in use', async () => {
    const statuses = await cluster.get('/api/status')
    const status = statuses.find(({ id }) => id === 'n1')
    return status?.ready === true && status.notes.length === 0
  })
}

/** Every node is restarted under load: no request fails, no socket closes. */
export async function restartUnderLoad(t: Test, cluster: TestCluster): Promise<void> {
  const traffic = await Traffic.start(t, cluster, {
    name: 'restart',
    perSecond: 100,
    counter: '/counter',
    keys: KEYS,
    task: '/hello',
    taskEvery: 10,
    room: '/room',
    chatters: 8,
  })
  await until('every counter has counted', () => traffic.counting >= KEYS * 0.9)

  const boots = async (): Promise<Record<string, number>> => {
    const { members } = await cluster.get('/api/cluster')
    const nodes = members.filter(({ role }) => role === 'node')
    return Object.fromEntries(nodes.map(({ id, incarnation }) => [id, incarnation]))
  }
  const before = await boots()
  const { code, stdout, stderr } = await aries([
    'restart',
    '--json',
    '--admin',
    cluster.adminAddress,
  ])
  t.equal(code, 0, stderr)
  const { nodeIds } = cluster
  t.match(
    JSON.parse(stdout),
    nodeIds.map((node) => ({ node, failure: null })),
  )
  t.same(await boots(), Object.fromEntries(nodeIds.map((id) => [id, before[id]! + 1])))
  const statuses = await cluster.get('/api/status')
  for (const id of cluster.nodeIds) {
    const status = statuses.find((each) => each.id === id)
    t.match(status, { pid: cluster.pid(id), ready: true, notes: [] }, `${id} is the same process`)
  }
  const sent = traffic.load.sent
  await until('the load goes on', () => traffic.load.sent > sent + 50)

  await traffic.end(t)
}
