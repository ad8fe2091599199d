/** Workers come and go in a cluster. */
import { once } from 'node:events'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { WebSocket } from 'ws'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const worker = fileURLToPath(new URL('../../host/fixtures/mortal.ts', import.meta.url))

t.test('workers leave nothing behind', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [{ path: '/mortal/:key', worker }],
    config: { classes: { mortal: { sleepAfterMs: 1_000 } } },
  })
  t.teardown(() => cluster.stop())
  const kept = async (): Promise<string[]> => {
    const { workers } = (await cluster.get('/api/stored-workers')) as { workers: { key: string }[] }
    return workers.map(({ key }) => key)
  }
  const rows = (): unknown => {
    using store = new DatabaseSync(join(cluster.dir, 'aries.db'), { readOnly: true })
    return store.prepare('select count(*) as n from aries_workers').get()!['n']
  }
  const ask = async (path: string): Promise<{ value: string | null }> => {
    return (await (await fetch(`${cluster.url}/mortal/${path}`)).json()) as { value: string | null }
  }

  await t.test('requests to random keys', async (t) => {
    const random = Array.from({ length: 300 }, (_, i) =>
      fetch(`${cluster.url}/mortal/random-${i}?do=unknown`),
    )
    const statuses = (await Promise.all(random)).map(({ status }) => status)
    t.same(new Set(statuses), new Set([404]))
    await until('nothing is left of them', () => rows() === 0)
  })

  await t.test('a worker that an operator deletes', async (t) => {
    t.match(await ask('a?do=set&value=old'), { value: 'old' })
    const client = new WebSocket(`${cluster.url.replace('http', 'ws')}/mortal/a`)
    await once(client, 'open')
    const closed = once(client, 'close')
    const args = ['delete', 'mortal/a', '--admin', cluster.adminAddress]
    const unconfirmed = await aries(args)
    t.match(unconfirmed, { code: 2, stderr: /Delete mortal\/a with its state\? .*--yes/ })
    t.match(await ask('a'), { value: 'old' })
    const { code, stdout } = await aries([...args, '--yes'])
    t.equal(code, 0)
    t.match(stdout, /^mortal\/a is deleted/)
    const [closeCode, reason] = await closed
    t.same([closeCode, String(reason)], [4410, 'the worker was deleted'])
    t.match(await ask('a'), { value: null }, 'the next request begins a new life')
    t.match(await ask('a?do=set&value=new'), { value: 'new' })
    t.match(await aries(['delete', 'mortal/none', '--yes', '--admin', cluster.adminAddress]), {
      code: 1,
      stderr: /there is no worker mortal\/none/,
    })
  })

  await t.test('workers that delete themselves while clients ask them', async (t) => {
    const answers = await Promise.all(
      Array.from({ length: 200 }, async (_, i) => {
        const what = ['set', 'delete', ''][i % 3]!
        return (await fetch(`${cluster.url}/mortal/busy-${i % 5}?do=${what}`)).status
      }),
    )
    t.same(new Set(answers), new Set([200]), 'no request fails')
    await Promise.all(Array.from({ length: 5 }, (_, i) => ask(`busy-${i}?do=delete`)))
    await until(
      'only the other one is left',
      async () => rows() === 1 && (await kept()).join() === 'a',
    )
  })
})
