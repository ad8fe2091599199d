/** The way of an operation to its place. */
import t from 'tap'
import { ClusterView } from '../../src/admin/cluster-view.ts'

const WORKER = { class: 'counter', key: 'a' }
const meta = { incarnation: 1 }
const members = [
  { id: 'n1', role: 'node', state: 'unreachable', meta },
  { id: 'n2', role: 'node', state: 'alive', meta },
  { id: 'n3', role: 'node', state: 'alive', meta },
]
const calls: unknown[] = []
const call = async (node: string, name: string, params: object, { timeoutMs = 0 }) => {
  calls.push([node, name, params, timeoutMs])
  return [{ ...WORKER, key: node === 'n2' ? 'z' : 'a' }]
}
const membership = { selfId: 'f1', members: () => members }
const config = { finishTimeoutMs: 300_000 }
const init = { config: () => config }
const view = new ClusterView({ membership, peers: { call } } as never, init as never)

t.test('each place gets the call, with the time of the row', async (t) => {
  const query = { order: 'name', limit: 1 } as const
  await view.ask('schedules', {})
  await view.ask('move', { ...WORKER, to: 'n3' })
  await view.ask('deploy', { id: 'n3', generation: 2 })
  await view.ask('cordon', { id: 'n1' })
  await t.rejects(view.ask('drain', { id: 'n1' }), { message: 'node n1 is unreachable' })
  t.same(await view.ask('workers', query), [WORKER])
  t.same(calls, [
    ['n2', 'schedules', {}, 0],
    ['n2', 'move', { ...WORKER, to: 'n3' }, 990_000],
    ['n3', 'deploy', { generation: 2 }, 22_500_000],
    ['n1', 'cordon', {}, 0],
    ['n2', 'workers', query, 2_000],
    ['n3', 'workers', query, 2_000],
  ])
})

t.test('a drain may take as long as the responses that it waits for', async (t) => {
  await view.ask('drain', { id: 'n3' })
  t.same(calls.at(-1), ['n3', 'drain', {}, 1_500_000])
})

t.test('a worker that two nodes report is listed once, at its newer owner', async (t) => {
  for (const owner of ['n2', 'n3']) {
    const call = async (node: string) => [{ ...WORKER, node, epoch: node === owner ? 2 : 1 }]
    const view = new ClusterView({ membership, peers: { call } } as never, {} as never)
    const workers = await view.ask('workers', { order: 'name', limit: 10 })
    t.same(workers, [{ ...WORKER, node: owner, epoch: 2 }])
  }
})
