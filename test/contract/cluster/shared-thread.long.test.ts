import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const TASK = fileURLToPath(new URL('./tasks/turncoat.ts', import.meta.url))

t.test('when a shared thread is ended, only started writes fail', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [{ path: '/turncoat', task: TASK }],
    config: { pool: { threads: 1 }, front: { shards: 1 } },
  })
  t.teardown(() => cluster.stop())
  const ask = async (query: string, method = 'GET'): Promise<[number, string]> => {
    const answer = await fetch(`${cluster.url}/turncoat?${query}`, { method })
    return [answer.status, await answer.text()]
  }
  for (let i = 0; i < 10; i++) t.same(await ask('ms=1'), [200, 'waited'])

  const reads = Array.from({ length: 10 }, () => ask('ms=1000'))
  // It waits until its thread is ended.
  const write = ask('ms=60000', 'POST')
  await ask('ms=1')
  const file = join(cluster.dir, 'loops')
  const loop = fetch(`${cluster.url}/turncoat?file=${file}`, { method: 'POST' })
  await until('it loops', () => existsSync(file))
  const late = Array.from({ length: 5 }, () => ask('ms=1', 'POST'))
  for (const answer of await Promise.all(reads)) t.same(answer, [200, 'waited'])
  for (const answer of await Promise.all(late)) t.same(answer, [200, 'waited'])
  t.match(await write, [502, /ARIES_E_OUTCOME_UNKNOWN/])
  t.match(await (await loop).json(), { error: { code: 'ARIES_E_OUTCOME_UNKNOWN' } })
  t.same(await ask('ms=1'), [200, 'waited'], 'it goes on')
})
