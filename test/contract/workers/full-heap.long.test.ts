/** Workers that fill the heap of their host. */
import t, { type Test } from 'tap'
import type { WorkerDetail } from '../../helpers/admin.ts'
import { NEEDS_FREE_MEMORY } from '../../helpers/aries.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const HEAP_MB = 128

function start(t: Test, nodes: number, rebalanceIntervalMs = 200): Promise<ScriptedCluster> {
  return ScriptedCluster.start(t, {
    nodes,
    heuristics: 'rebalancing',
    workers: { awake: Scripted, drowsy: Scripted, brief: Scripted },
    config: {
      host: { memoryMb: HEAP_MB, sleepAfterMs: 3_600_000 },
      classes: {
        awake: { sleepAfterMs: 0, stay: true },
        // Without `stay`, which would bring a released worker back to its node.
        brief: { sleepAfterMs: 1_500 },
      },
      placement: { rebalanceIntervalMs },
    },
  })
}

/** A host measures its heap at a full collection, and V8 would choose that moment itself. */
function collect(worker: RemoteWorker): Promise<unknown> {
  return worker.run(() => {
    process.getBuiltinModule('v8').setFlagsFromString('--expose-gc')
    process.getBuiltinModule('vm').runInNewContext('gc()')
    return process.memoryUsage().heapUsed
  })
}

/** Each worker takes an equal part of the objects that fill the heap to this fraction. */
async function fill(workers: readonly RemoteWorker[], fraction: number): Promise<void> {
  for (const worker of workers) await worker.add()
  const bytes = (fraction * HEAP_MB * 2 ** 20 - Number(await collect(workers[0]!))) / workers.length
  for (const worker of workers) {
    await worker.run(
      (self, bytes) => void Object.assign(self, { kept: Array(Math.floor(bytes / 8)).fill(0) }),
      bytes,
    )
  }
  await collect(workers[0]!)
}

t.test('a node alone', async (t) => {
  const app = await start(t, 1)
  const { pid } = await app.process('host')

  await t.test('lets idle workers sleep long before their time', async (t) => {
    const workers = Array.from({ length: 8 }, () => app.worker('drowsy'))
    await fill(workers, 0.75)
    await until('one is released', async () => (await app.cluster.get('/api/workers')).length < 8)
    for (const worker of workers) {
      t.equal(await worker.add(), 2)
      await worker.command('delete')
    }
  })

  await t.test(
    'names a worker that holds most of the heap, and gives it its own process',
    async (t) => {
      const leaking = app.worker('awake')
      await fill([leaking], 0.8)
      await leaking.shows('quarantined', true)
      await app.logged(new RegExp(`${leaking.path}.*holds most of the memory of its host`))
      t.not(await leaking.run(() => process.pid), pid)
      t.equal(await leaking.add(), 2)
    },
  )

  t.equal((await app.process('host')).pid, pid, 'the host has survived')
})

t.test(
  'a full cluster refuses new workers and serves the others, until a node has room',
  NEEDS_FREE_MEMORY,
  async (t) => {
    const app = await start(t, 2)
    const { cluster } = app
    await cluster.post('/api/nodes/n2/cordon')
    const { pid } = await app.process('host')
    const workers = Array.from({ length: 16 }, () => app.worker('awake'))
    await fill(workers, 0.88)
    const refused = await eventually('a new worker is refused', async () => {
      const response = await app.worker('drowsy').ask(() => 0)
      return response.status === 200 ? undefined : response
    })
    t.match(refused, { status: 503, code: 'ARIES_E_NO_NODE', body: /no node has memory/ })
    t.match(
      JSON.stringify(await cluster.get('/api/status')),
      /heap of its workers is nearly full.*raise host\.memoryMb, or add a node/,
    )
    for (const worker of workers) t.equal(await worker.add(), 2)

    await cluster.post('/api/nodes/n2/undrain')
    await until(
      'the heap has room',
      async () => !JSON.stringify(await cluster.get('/api/status')).includes('nearly full'),
    )
    const details = await Promise.all(
      workers.map(({ path }) => cluster.get(`/api/workers/${path}`)),
    )
    t.ok(
      (details as WorkerDetail[]).some(({ node }) => node === 'n2'),
      'workers have moved',
    )
    t.equal(await app.worker('drowsy').add(), 1)
    t.equal((await app.process('host')).pid, pid, 'the host has survived')
  },
)

t.test('sleepers that would not fit on their node wake where there is room', async (t) => {
  // The balancer could move sleepers before their node releases them.
  const app = await start(t, 3, 3_600_000)
  const { cluster } = app
  const use = (worker: RemoteWorker) =>
    worker.run((self) => {
      Object.assign(self, { kept: Array((5 * 2 ** 20) / 8).fill(0) })
      return self.add()
    })
  for (const node of ['n2', 'n3']) await cluster.post(`/api/nodes/${node}/cordon`)
  const allSleep = () =>
    until('they sleep', async () =>
      (await cluster.get('/api/workers')).every((one) => one['asleep']),
    )
  const collector = app.worker('brief')
  const workers = Array.from({ length: 30 }, () => app.worker('brief'))
  for (let i = 0; i < workers.length; i += 5) {
    // A collection that frees garbage during a turn would hide what the turn allocates.
    await collect(collector)
    await Promise.all(workers.slice(i, i + 5).map(use))
    await collect(collector)
    await allSleep()
  }
  // They move to a process that has never seen them at work.
  t.match(await cluster.post('/api/nodes/n1/deploy', { generation: 2 }), { status: 200 })
  await allSleep()
  t.ok((await cluster.get('/api/workers')).length >= workers.length, 'none is released yet')
  const { pid } = await eventually('the old host has ended', async () => {
    const { processes } = (await cluster.get('/api/status')).find(({ id }) => id === 'n1')!
    const hosts = processes.filter(({ role }) => role === 'host')
    return hosts.every(({ generation }) => generation === 2) ? app.process('host') : undefined
  })
  for (const node of ['n2', 'n3']) await cluster.post(`/api/nodes/${node}/undrain`)
  await until(
    'those that fit are left',
    async () => (await cluster.get('/api/workers')).length <= 15,
  )
  t.same(
    await Promise.all(workers.map(use)),
    workers.map(() => 2),
  )
  t.equal((await app.process('host')).pid, pid, 'the host has survived')
})
