import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const ROOT = fileURLToPath(new URL('../../../', import.meta.url))
const SHOP = `import { Worker } from 'aries'
export default class Shop extends Worker {
  static schema = ['CREATE TABLE orders(id)']
  fetch() { return Response.json(this.sql\`SELECT * FROM orders\`) }
}`
const FORKS = `import { fork } from 'node:child_process'
import { once } from 'node:events'
export default {
  fetch: async () => Response.json(await once(fork(import.meta.dirname + '/old/tool.cgi'), 'exit')),
}`

t.test('members go on with their own files after another version was installed', async (t) => {
  const folder = t.testdir({
    'shop.mjs': SHOP,
    'forks.mjs': FORKS,
    old: { 'package.json': '{}', 'tool.cgi': '' },
    node_modules: { aries: {} },
  })
  const checkout = join(folder, 'node_modules/aries')
  for (const name of ['dist/src', 'src/cli/bin.js', 'package.json']) {
    cpSync(join(ROOT, name), join(checkout, name), { recursive: true })
  }
  for (const name of ['node_modules', 'config', 'workers']) {
    symlinkSync(join(ROOT, name), join(checkout, name))
  }
  const cluster = await TestCluster.start({
    nodes: 1,
    checkout,
    heuristics: 'none',
    routes: [
      { path: '/shop/:key', worker: join(folder, 'shop.mjs') },
      { path: '/forks', task: join(folder, 'forks.mjs') },
    ],
  })
  t.teardown(() => cluster.stop())
  const statusOf = async (url: string, method = 'GET'): Promise<number> =>
    (await fetch(url, { method })).status
  const servesAll = async (): Promise<boolean> => {
    const paths = ['/counter/a', '/shop/a', '/hello', '/primes']
    const statuses = await Promise.all(paths.map((path) => statusOf(cluster.url + path)))
    return statuses.every((status) => status === 200)
  }
  t.equal(await statusOf(`${cluster.url}/counter/a`, 'POST'), 200)
  const exit = await (await fetch(`${cluster.url}/forks`)).json()
  t.same(exit, [0, null], 'programs that a task starts load as usual')

  rmSync(join(checkout, 'dist'), { recursive: true })
  const manifest = join(checkout, 'package.json')
  writeFileSync(manifest, readFileSync(manifest, 'utf8').replace(/"version": "/, '$&99'))

  await until('running processes load what they have not needed so far', servesAll)
  t.equal(await statusOf(`${cluster.adminUrl('n1')}/metrics`), 200)
  t.equal(await statusOf(`http://${cluster.adminAddress}/metrics`), 200)

  const { processes } = (await cluster.get('/api/status')).find(({ id }) => id === 'n1')!
  for (const { pid } of processes) process.kill(pid, 'SIGKILL')
  await until('new processes serve', servesAll)
  t.match(await (await fetch(`${cluster.url}/counter/a`)).json(), { value: 1 })
  t.match(await cluster.post('/api/nodes/n1/deploy'), { body: { failure: null } })
  if (!t.passing()) t.comment(cluster.logs())
})
