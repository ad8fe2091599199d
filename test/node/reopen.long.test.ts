import t from 'tap'
import { SUSPICIOUS_RUN_MS } from '../../src/node/worker-tracker.ts'
import { hasSpares, pidsOf, signal } from '../chaos/processes.ts'
import type { WorkerInfo } from '../helpers/admin.ts'
import { TestCluster } from '../helpers/cluster.ts'
import { until } from '../helpers/until.ts'

t.test('a killed host process: workers in use open again without a request', async (t) => {
  const cluster = await TestCluster.start({ nodes: 1, spareHosts: true })
  t.teardown(() => cluster.stop())
  const readyMs = performance.now()
  const add = async (key: string): Promise<number> => {
    const response = await fetch(`${cluster.url}/counter/${key}`, { method: 'POST' })
    return ((await response.json()) as { value: number }).value
  }
  const workers = async (): Promise<Map<string, WorkerInfo>> =>
    new Map((await cluster.get('/api/workers')).map((worker) => [worker.key, worker]))
  await add('idle')
  await until('a spare host', () => hasSpares(cluster))
  await until('the host has run for long', () => performance.now() - readyMs > SUSPICIOUS_RUN_MS)
  let value = 0
  await until('only one is in use', async () => {
    value = await add('busy')
    const known = await workers()
    const isBusy = (key: string): boolean => known.get(key)!.requestsPerSecond > 0
    return isBusy('busy') && !isBusy('idle')
  })
  signal(await pidsOf(cluster, 'n1', ['host']), 'SIGKILL')
  await until('it is open again', async () => (await workers()).get('busy')?.epoch === 2)
  t.notOk((await workers()).has('idle'), 'the other waits for a request')
  t.equal(await add('busy'), value + 1)
  t.equal(await add('idle'), 2)
})
