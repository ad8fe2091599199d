import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { NodeStatusInfo } from '../../helpers/admin.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const COUNTERS = 20

t.test(
  'a node with another map gets no work, and one with another store does not start',
  async (t) => {
    let map = './cluster.yaml'
    let store = 'sqlite:./aries.db'
    const cluster = await TestCluster.start({
      nodes: 3,
      // biome-ignore lint/suspicious/noTemplateCurlyInString: the configuration fills it in.
      config: { map: '${TEST_MAP:-./cluster.yaml}' },
      // biome-ignore lint/suspicious/noTemplateCurlyInString: as above.
      store: '${TEST_STORE:-sqlite:./aries.db}',
      env: (id) => (id === 'n3' ? { TEST_MAP: map, TEST_STORE: store } : {}),
    })
    t.teardown(() => cluster.stop())
    const statusOf = async (id: string): Promise<NodeStatusInfo | undefined> =>
      (await cluster.get('/api/status')).find((status) => status.id === id)

    map = './other.yaml'
    const text = readFileSync(join(cluster.dir, 'cluster.yaml'), 'utf8')
    writeFileSync(join(cluster.dir, map), text.replace(/speed: 1(?=\nfronts)/, 'speed: 5'))
    await cluster.terminate('n3')
    cluster.startNode('n3')
    await until('it says what is wrong', async () => {
      const { notes = [], ready } = (await statusOf('n3')) ?? {}
      return (
        ready === false &&
        notes.includes('it accepts no new workers until the cluster files are the same')
      )
    })
    await until('and so do the others', async () => {
      const notes = await Promise.all(['n1', 'n2'].map(async (id) => (await statusOf(id))?.notes))
      return notes.every((own) =>
        own?.some((note) => note.startsWith('n3: different cluster file with the same epoch')),
      )
    })
    t.equal((await statusOf('n1'))?.ready, true, 'one wrong file does not stop the cluster')
    t.match(
      cluster.logs(100_000),
      /"level":"error".*"members":"n3".*another cluster file under the same/,
    )

    for (let i = 0; i < COUNTERS; i++) {
      const counted = await fetch(`${cluster.url}/counter/k${i}`, { method: 'POST' })
      t.equal(counted.status, 200)
    }
    const workers = await cluster.get('/api/workers')
    t.equal(workers.length, COUNTERS)
    t.same(
      workers.filter(({ node }) => node === 'n3'),
      [],
      'none of them is on it',
    )

    map = './cluster.yaml'
    await cluster.terminate('n3')
    cluster.startNode('n3')
    await cluster.readyNode('n3')
    await until('all is well', async () => (await statusOf('n1'))?.notes.length === 0)

    const refuses = async (what: string, why: RegExp): Promise<void> => {
      await cluster.terminate('n3')
      cluster.startNode('n3')
      t.equal(await cluster.exited('n3'), 1, `it does not start with ${what}`)
      t.match(cluster.logs(5).split('--- n3').at(-1), why)
    }
    map = './staging.yaml'
    writeFileSync(join(cluster.dir, map), text.replace('cluster: test', 'cluster: staging'))
    await cluster.terminate('n3')
    cluster.startNode('n3')
    await until('it waits for the store of its own cluster', async () => {
      const answer = await fetch(`${cluster.adminUrl('n3')}/readyz`).catch(() => undefined)
      const belongs = /belongs to the cluster \\"test\\", and this cluster is \\"staging\\"/
      return answer?.status === 503 && belongs.test(await answer.text())
    })
    map = './cluster.yaml'
    const file = join(cluster.dir, 'aries.db')
    store = 'sqlite:./other.db'
    const other = await TestCluster.start({
      nodes: 1,
      store: `sqlite:${join(cluster.dir, 'other.db')}`,
    })
    await other.stop()
    await refuses('another store', /n3 uses .*other\.db, which is not the store of n[12]/)
    store = 'sqlite:./aries.db'
    renameSync(file, `${file}.away`)
    await refuses(
      'a store that is gone',
      /aries\.db does not exist .*: n1, n2 already run with a store/,
    )
    t.notOk(existsSync(file), 'and makes none')
    renameSync(`${file}.away`, file)
    cluster.startNode('n3')
    await cluster.readyNode('n3')
    t.match(await (await fetch(`${cluster.url}/counter/k0`)).json(), { value: 1 }, 'all is there')
    if (!t.passing()) t.comment(cluster.logs())
  },
)
