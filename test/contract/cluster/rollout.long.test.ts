/** In a rollout of containers, the first node that is replaced has code that does not load. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'

const failsOn = (node: string): string =>
  `if (process.env.TEST_NODE === '${node}') throw new Error('hunter2')\n`
const folder = t.testdir({
  'cart.mjs': `import { Worker } from 'aries'
    ${failsOn('n2')}
    export default class extends Worker { fetch() { return new Response() } }`,
  'pay.mjs': `${failsOn('n3')}
    export default () => new Response()`,
  'nowhere.mjs': `throw new Error('no')`,
  'app.mjs': `import { workerFromNode } from 'aries'
    export default workerFromNode(async () => (await import('./server.cjs')).default)`,
  'server.cjs': `require('node:fs').appendFileSync(__dirname + '/runs', 'x')\nrequire('left-out')`,
  runs: '',
  'old.mjs': 'export default () => new Response()',
  'new.mjs': 'export default () => new Response()',
})
const cluster = await TestCluster.start({
  env: (id) => ({ TEST_NODE: id, TEST_TASK: ['n1', 'n2'].includes(id) ? 'old' : 'new' }),
  routes: [
    { path: '/cart/:key', worker: join(folder, 'cart.mjs') },
    { path: '/pay', task: join(folder, 'pay.mjs') },
    { path: '/new', task: join(folder, `\${TEST_TASK:-new}.mjs`) },
  ],
})
t.teardown(() => cluster.stop())

async function ask(url: string, method = 'GET'): Promise<string> {
  const response = await fetch(url, { method })
  return `${response.status} ${await response.text()}`
}
const probe = (node: string): Promise<string> => ask(`${cluster.adminUrl(node)}/readyz?code`)

function addRoute(route: object): void {
  const config = parse(readFileSync(cluster.configFile, 'utf8')) as { routes: object[] }
  writeFileSync(cluster.configFile, stringify({ ...config, routes: [route, ...config.routes] }))
}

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

t.test('a task that only one node knows runs there', async (t) => {
  const answers = await Promise.all(
    Array.from({ length: 20 }, () => ask(`${cluster.url}/new`, 'POST')),
  )
  t.strictSame([...new Set(answers)], ['200 '])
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

t.test('an application counts by its files, and then by its last load', async (t) => {
  const failing = async (): Promise<number> =>
    (await Promise.all(['n1', 'n2', 'n3'].map(probe))).filter((text) =>
      text.includes('its workers does not load'),
    ).length
  addRoute({ path: '/app', worker: join(folder, 'app.mjs'), key: 'all' })
  await until('each node misses the package', async () => (await failing()) === 3)
  t.match(cluster.logs(), "server.cjs:2: cannot find the module 'left-out'")
  t.equal(readFileSync(join(folder, 'runs'), 'utf8'), '', 'no probe has run the application')

  writeFiles(folder, {
    'node_modules/left-out/index.js': `throw new Error('DATABASE_URL is not set')`,
  })
  await until('the files show no fault', async () => (await failing()) === 0)
  await until('a visitor meets it', async () => (await ask(`${cluster.url}/app`)).startsWith('500'))
  await until('the node of that worker fails', async () => (await failing()) > 0)
  cluster.withoutRoute('/app')
  await until('it no longer counts', async () => (await failing()) === 0)
})

t.test('a task that loads nowhere is not tried everywhere each time', async (t) => {
  addRoute({ path: '/nowhere', task: join(folder, 'nowhere.mjs') })
  for (const node of ['n1', 'n2', 'n3'])
    await until(`${node} knows it`, async () => (await probe(node)).includes('its tasks does not'))
  await until('so does the front', async () =>
    /TASK_FAILED/.test(await ask(`${cluster.url}/nowhere`)),
  )
  const attempts = (): number =>
    cluster.logs(10_000).split('module of its task does not load').length
  const before = attempts()
  const headers = new Set<string>()
  for (let i = 0; i < 30; i++) {
    const response = await fetch(`${cluster.url}/nowhere`)
    await response.text()
    for (const name of response.headers.keys()) headers.add(name)
  }
  t.ok(attempts() - before < 60, `${attempts() - before} attempts`)
  t.notMatch([...headers].join(), /aries-(un)?load/)
})
