/** Programs do not notice that a node releases sleepers, or is short of memory. */
import t from 'tap'
import { note, Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

function released({ app, path, key }: RemoteWorker): Promise<void> {
  const query = `/api/stored-workers?class=${path.split('/')[0]}&prefix=${key}`
  return until(`${path} is released`, async () => {
    const { workers } = (await app.cluster.get(query)) as { workers: { node: string }[] }
    return workers[0]!.node === ''
  })
}

const nodeOf = (worker: RemoteWorker) => worker.run((self) => self.add() && self.node)

t.test('released workers', async (t) => {
  const app = await ScriptedCluster.start(t, {
    nodes: 2,
    workers: { cart: Scripted, pinned: Scripted, ledger: Scripted, page: Scripted },
    config: {
      host: { sleepAfterMs: 100, sleepersMax: 0 },
      classes: {
        pinned: { pin: 'n2' },
        ledger: { stay: true },
        page: { near: { class: 'ledger' } },
      },
    },
  })
  const { cluster } = app
  const deploy = async (node = 'n1') => (await cluster.post(`/api/nodes/${node}/deploy`)).body
  const sleepers = async (name: string, count: number) => {
    const workers = Array.from({ length: count }, () => app.worker(name))
    const nodes = await Promise.all(workers.map(nodeOf))
    await Promise.all(workers.map(released))
    return { workers, nodes }
  }
  const setFlag = async (node: string, command: 'cordon' | 'undrain') => {
    await cluster.post(`/api/nodes/${node}/${command}`)
    for (const url of [
      `http://${cluster.adminAddress}`,
      ...['n1', 'n2'].map((id) => cluster.adminUrl(id)),
    ]) {
      await until('the member knows it', async () => {
        const view = await (await fetch(`${url}/api/cluster`)).text()
        return /"(cordoned|draining)":true/.test(view) === (command === 'cordon')
      })
    }
  }

  await t.test('stop a deploy whose `start` throws', async (t) => {
    const { workers } = await sleepers('cart', 3)
    app.write('cart', 'export default class extends Scripted { start() { loadRates() } }')
    t.match(await deploy(), { failure: /no worker of class cart starts.*loadRates/ })
    for (const worker of workers) t.equal(await worker.add(), 2)
  })

  await t.test('stop a deploy whose `migrate` throws for one, before any changes', async (t) => {
    const odd = app.worker('cart', 'odd')
    await odd.run((self) => self.add('coupon'))
    await released(odd)
    const { workers } = await sleepers('cart', 10)
    app.write(
      'cart',
      class extends Scripted {
        static override readonly version = 2
        static override async migrate(state: Scripted['state']): Promise<void> {
          if (!state.has('coupon')) return
          await wait('odd state')
          throw new Error('no coupons')
        }
      },
    )
    const report = deploy()
    await until('it shows its progress', async () =>
      /stored states of cart tried: \d+/.test(JSON.stringify(await cluster.get('/api/status'))),
    )
    app.open('odd state')
    t.match(await report, { moved: 0, failure: /cart\/odd did not move.*no coupons/ })
    t.equal(await odd.add(), 1)
    for (const worker of workers) t.equal(await worker.add(), 2)
  })

  app.write('cart', Scripted)

  await t.test('do not disturb deploys while they wake and sleep', async (t) => {
    const { workers } = await sleepers('cart', 40)
    let reports: unknown[] | undefined
    void Promise.all([deploy('n1'), deploy('n2')]).then((both) => {
      reports = both
    })
    await Promise.all(
      workers.map(async (worker) => {
        for (let count = 2; !reports; count++) {
          if ((await worker.add()) !== count) t.fail(`${worker.path} has lost its count`)
          await released(worker)
        }
      }),
    )
    t.has(reports, [{ failure: null }, { failure: null }])
  })

  await t.test('stay on their node with `stay`, and attract others with `near`', async (t) => {
    const { workers, nodes } = await sleepers('ledger', 12)
    for (const [i, worker] of workers.entries()) {
      t.has(await worker.info(), { node: nodes[i], asleep: true, released: true })
      const page = app.worker('page', worker.key)
      await page.add()
      const { candidates } = (await page.info())['decision'] as {
        candidates: { id: string; place?: number }[]
      }
      t.ok(candidates.find(({ id }) => id !== nodes[i])?.place, 'the other node costs more')
    }
    t.same(await Promise.all(workers.toReversed().map(nodeOf)), nodes.toReversed())
  })

  await t.test('stay where an operator moves them', async (t) => {
    const { workers, nodes } = await sleepers('cart', 8)
    for (const [i, worker] of workers.entries()) t.has(await worker.move('n1'), { from: nodes[i] })
    await sleepers('cart', 8)
    t.same(new Set(await Promise.all(workers.map(nodeOf))), new Set(['n1']))
  })

  await t.test('stay on a cordoned node, and on a draining one if they are pinned', async (t) => {
    await setFlag('n1', 'cordon')
    const [cart] = (await sleepers('cart', 1)).workers
    const { workers } = await sleepers('pinned', 2)
    await setFlag('n1', 'undrain')
    await setFlag('n2', 'cordon')
    for (const worker of [cart!, ...workers]) t.equal(await nodeOf(worker), 'n2')
    await Promise.all([cart!, ...workers].map(released))
    t.match((await cluster.post('/api/nodes/n2/drain')).body, { left: [{ worker: /^pinned/ }] })
    t.same(await Promise.all([cart!, ...workers].map(nodeOf)), ['n1', 'n2', 'n2'])
  })
})

t.test('a shortage of memory spares pending work and small classes', async (t) => {
  class Noting extends Scripted {
    override stop(): void {
      note(`stopped ${this.key}`)
    }
  }
  const app = await ScriptedCluster.start(t, {
    workers: { shelf: Scripted, doc: Noting, limit: Noting },
    config: {
      host: { memoryMb: 256, sleepAfterMs: 3_600_000 },
      classes: { shelf: { sleepAfterMs: 0 } },
    },
  })
  const hold = (worker: RemoteWorker, bytes: number) =>
    worker.run((self, bytes) => {
      Object.assign(self, { kept: Array(Math.floor(bytes / 8)).fill(0) })
    }, bytes)
  const collect = () =>
    app.worker('shelf', 'meter').run(() => {
      process.getBuiltinModule('v8').setFlagsFromString('--expose-gc')
      process.getBuiltinModule('vm').runInNewContext('gc()')
      return process.memoryUsage().heapUsed
    })
  await collect()
  await app.worker('limit').add()
  await app.worker('doc').run(() => void setTimeout(() => undefined, 600_000))
  await app.worker('doc').run(() => void setInterval(() => undefined, 100))
  await app
    .worker('doc')
    .run(() => void process.getBuiltinModule('timers/promises').setTimeout(600_000))
  const slow = app.worker('shelf').url(() => wait('slow response'))
  await app.worker('doc').run((_, url) => void fetch(url), slow)
  const idle = app.worker('doc', 'idle')
  await idle.run((self) => self.fill(15 * 2 ** 20))
  const missing = 0.7 * 256 * 2 ** 20 - Number(await collect())
  for (let i = 0; i < 8; i++) await hold(app.worker('shelf'), missing / 8)
  await collect()
  await released(idle)
  t.same(app.notes('stopped'), ['stopped idle'])
  app.open('slow response')
})
