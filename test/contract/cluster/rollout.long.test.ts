/** In a rollout of containers, the first node that is replaced has code that does not load. */
import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const failsOn = (node: string): string =>
  `if (process.env.TEST_NODE === '${node}') throw new Error('hunter2')\n`
const folder = t.testdir({
  'cart.mjs': `import { Worker } from 'aries'
    ${failsOn('n2')}
    export default class extends Worker { fetch() { return new Response() } }`,
  'pay.mjs': `${failsOn('n3')}
    export default () => new Response()`,
})
const cluster = await TestCluster.start({
  env: (id) => ({ TEST_NODE: id }),
  routes: [
    { path: '/cart/:key', worker: join(folder, 'cart.mjs') },
    { path: '/pay', task: join(folder, 'pay.mjs') },
  ],
})
t.teardown(() => cluster.stop())

async function ask(url: string, method = 'GET'): Promise<string> {
  const response = await fetch(url, { method })
  return `${response.status} ${await response.text()}`
}
const probe = (node: string): Promise<string> => ask(`${cluster.adminUrl(node)}/readyz?code`)

t.test('only /readyz?code fails, before any request has needed the code', async (t) => {
  await until('n1 is ready', async () => (await probe('n1')).startsWith('200'))
  for (const [node, what] of Object.entries({ n2: 'workers', n3: 'tasks' })) {
    const note = `the code of its ${what} does not load`
    await until(`${node} says why`, async () => (await probe(node)).includes(note))
    t.match(await probe(node), /^503 \{"ready":false/)
    for (const path of ['/readyz', '/healthz'])
      t.match(await ask(cluster.adminUrl(node) + path), /^200/)
  }
  t.notMatch(await probe('n3'), 'hunter2')
  t.match(cluster.logs(), /pay\.mjs:1: hunter2.*its tasks does not load/)
  t.match(await ask(`http://${cluster.adminAddress}/readyz?code`), /^200/, 'a front has no code')
})

t.test('the other nodes take the workers and tasks that do not load', async (t) => {
  const answers = new Set<string>()
  for (let i = 0; i < 20; i++) answers.add(await ask(`${cluster.url}/cart/${i}`, 'POST'))
  t.strictSame([...answers], ['200 '])
  await until('n3 has been asked for the task', async () => {
    answers.add(await ask(`${cluster.url}/pay`, 'POST'))
    return cluster.logs().includes('the module of its task does not load')
  })
  t.strictSame([...answers], ['200 '])
})

t.test('such a node serves the code that it has', async (t) => {
  await ask(`${cluster.url}/counter/a`, 'POST')
  await cluster.post('/api/workers/counter/a/move', { to: 'n2' })
  t.match(await ask(`${cluster.url}/counter/a`, 'POST'), /^200 .*"node":"n2"/)
})

t.test('it becomes ready when the route of the broken module is removed', async () => {
  cluster.withoutRoute('/pay')
  cluster.withoutRoute('/cart/:key')
  for (const node of ['n2', 'n3'])
    await until(`${node} is ready`, async () => (await probe(node)).startsWith('200'))
})
