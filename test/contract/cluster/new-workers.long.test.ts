import { randomUUID } from 'node:crypto'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const KEYS = 300
/** More would be too many for a busy machine, whose fronts then refuse some. */
const AT_ONCE = 8

t.test('a wave of new workers over two fronts, with a drain and a killed node', async (t) => {
  const cluster = await TestCluster.start({ times: 'production', nodes: 3, fronts: 2 })
  t.teardown(() => cluster.stop())
  const write = async (key: string, front: number): Promise<{ value: number; node: string }> => {
    // The host of a killed node lives on for a moment, and may take a request with it.
    const headers = { 'idempotency-key': randomUUID() }
    const response = await fetch(`${cluster.urls[front]}/counter/${key}`, {
      method: 'POST',
      headers,
    })
    const body = await response.text()
    t.equal(response.status, 200, `${key}: ${body}`)
    return JSON.parse(body) as { value: number; node: string }
  }
  /** Both fronts get the first requests of each worker at the same time. */
  const wave = async (name: string): Promise<void> => {
    const keys = Array.from({ length: KEYS }, (_, i) => `${name}${i}`)
    const serve = async (): Promise<void> => {
      for (let key = keys.pop(); key !== undefined; key = keys.pop()) {
        const told = await Promise.all([write(key, 0), write(key, 1), write(key, 0)])
        t.same(new Set(told.map(({ value }) => value)), new Set([1, 2, 3]), key)
      }
    }
    await Promise.all(Array.from({ length: AT_ONCE }, serve))
  }
  const workersOf = async (node: string): Promise<number> => {
    const { members } = await cluster.get('/api/cluster')
    return members.find(({ id }) => id === node)?.load?.workers ?? 0
  }
  await wave('a')
  await until('every node has some of them', async () => {
    const counts = await Promise.all(cluster.nodeIds.map(workersOf))
    return counts.every((count) => count > KEYS / 20)
  })
  const during = wave('b')
  await cluster.post('/api/nodes/n1/drain')
  await during
  await until('the drained node has none left', async () => (await workersOf('n1')) === 0)

  await wave('c')
  await cluster.kill('n2')
  for (const name of ['a', 'b', 'c']) {
    for (let i = 0; i < KEYS; i += 30) t.equal((await write(`${name}${i}`, i % 2)).value, 4)
  }
})
