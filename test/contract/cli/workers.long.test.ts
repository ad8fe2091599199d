/** Commands that show and change workers and nodes, on a real cluster. */
import t from 'tap'
import type { ClusterMember, WorkerInfo } from '../../helpers/admin.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'

const config = {
  ...PATIENT,
  host: { leaseMs: '10m' },
  placement: { rebalanceIntervalMs: '1h' },
}
const cluster = await TestCluster.start({ nodes: 2, config })
t.teardown(() => cluster.stop())
const operator = new Operator(cluster.adminAddress)
const counted = async (key: string): Promise<unknown> =>
  (await fetch(`${cluster.url}/counter/${key}`, { method: 'POST' })).json()
const isCordoned = async (id: string): Promise<boolean | undefined> =>
  (await cluster.get('/api/cluster')).members.find((member) => member.id === id)?.cordoned

t.test('ps says that no worker is open', async (t) => {
  t.match(await operator.reads('ps'), /^no worker is open/)
})

t.test('a cordoned node gets nothing new, and a change names its cluster first', async (t) => {
  t.match(await operator.types('cordon', 'n2'), {
    code: 0,
    stdout: /^n2 gets nothing new/,
    stderr: /^cluster test at 127\.0\.0\.1:\d+\n$/,
  })
  t.strictSame(await operator.parses('cordon', 'n2'), { cluster: 'test' })
  await until('the front knows', async () => (await isCordoned('n2')) === true)
  for (const key of ['a%20b', 'b', 'c']) t.match(await counted(key), { node: 'n1' })
  const members = await operator.parses<ClusterMember[]>('nodes')
  t.strictSame(
    members.filter(({ cordoned }) => cordoned).map(({ id }) => id),
    ['n2'],
  )
  t.strictSame(await operator.parses('undrain', 'n2'), { cluster: 'test' })
  await until('the front knows', async () => (await isCordoned('n2')) === false)
})

t.test('ps lists workers in an order and in pages', async (t) => {
  await until('all are listed', async () => (await cluster.get('/api/workers')).length === 3)
  const keysOf = (workers: WorkerInfo[]): string[] => workers.map(({ key }) => key)
  t.strictSame(keysOf(await operator.parses('ps', '--order', 'name', '--limit', '2')), ['a b', 'b'])
  t.strictSame(keysOf(await operator.parses('ps', '--after', 'counter/b')), ['c'])
  t.equal(await operator.reads('ps', '--after', 'counter/c'), 'no worker comes after counter/c\n')
})

t.test('move takes a worker to another node, and explain says so', async (t) => {
  const report = { from: 'n1', to: 'n2', key: 'a b', fromEpoch: 1, toEpoch: 2 }
  t.match(await operator.parses('move', 'counter/a%20b', 'n2'), { cluster: 'test', ...report })
  t.match(await counted('a%20b'), { node: 'n2', value: 2 })
  const again = await operator.reads('move', 'counter/a%20b', 'n2')
  t.equal(again, 'counter/a%20b is already on n2: nothing to do\n')
  t.match(await operator.parses('explain', 'counter/a%20b'), { node: 'n2', lastMove: report })
})

t.test('an error of the cluster ends with 1, its message, its code and what to do', async (t) => {
  t.match(await operator.types('explain', 'counter/none'), {
    code: 1,
    stdout: /^$/,
    stderr:
      /opens at its first request.*\n {2}ARIES_E_WORKER_UNKNOWN: List the workers with `aries ps`\.\n$/,
  })
  const { code, stderr } = await operator.types('drain', 'n9', '--json')
  t.match(
    [code, JSON.parse(stderr)],
    [1, { error: { code: 'ARIES_E_NODE_UNKNOWN', todo: String } }],
  )
  t.match(await operator.types('restart', 'x9'), {
    code: 1,
    stderr: /there is no member "x9"; the members are f1, n1, n2/,
  })
  await t.rejects(cluster.get('/api/workers/count/a'), /no route declares/)
})

t.test('a frozen worker takes no requests until it is thawed', async (t) => {
  t.equal(
    await operator.reads('freeze', 'counter/a%20b'),
    'counter/a%20b accepts no requests; `aries thaw counter/a%20b` puts it back into use\n',
  )
  t.strictSame(await operator.parses('freeze', 'counter/a%20b'), { cluster: 'test' })
  t.match(await counted('a%20b'), { error: { code: 'ARIES_E_FROZEN' } })
  t.strictSame(await operator.parses('thaw', 'counter/a%20b'), { cluster: 'test' })
  t.match(await counted('a%20b'), { value: 3 })
})

t.test('delete wants to be sure', async (t) => {
  t.match(await operator.types('delete', 'counter/c'), {
    code: 2,
    stderr: /Delete counter\/c with its state\? .*--yes/,
  })
  t.match(await counted('c'), { value: 2 })
  t.strictSame(await operator.parses('delete', 'counter/c', '--yes'), { cluster: 'test' })
  t.match(await counted('c'), { value: 1 })
})

t.test('a drained node has no workers and can be stopped', async (t) => {
  t.match(await operator.parses('drain', 'n2'), {
    cluster: 'test',
    node: 'n2',
    left: { length: 0 },
  })
  t.match(await counted('a%20b'), { node: 'n1', value: 4 })
  t.match(await operator.reads('drain', 'n2'), /^n2 is drained: 0 workers .*\n.*can be stopped/)
  t.match(await operator.parses('status'), { cluster: 'test', status: { length: 3 } })
})

t.test('a node that is away is named, and not waited for', async (t) => {
  await cluster.kill('n2')
  await until('the front knows', async () => {
    const { members } = await cluster.get('/api/cluster')
    return members.some(({ id, state }) => id === 'n2' && state === 'unreachable')
  })
  for (const step of ['drain', 'deploy']) {
    t.match(await cluster.post(`/api/nodes/n2/${step}`), {
      status: 503,
      body: { error: { code: 'ARIES_E_NODE_UNREACHABLE', message: /\bn2\b/ } },
    })
  }
})
