/** The files of an application with a loader function count as code, although it runs on one node only. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { moveToOther } from './moving.ts'

const release = (text: string): string => `module.exports = ${text}\n`
const files = () => ({
  'app.mts': `import { workerFromNode } from 'aries'
export default workerFromNode(async (): Promise<any> => (await import('./server.ts')).handler)`,
  'server.ts': `import { appendFileSync } from 'node:fs'
import routes from './routes.cjs'
appendFileSync(new URL('../runs', import.meta.url), 'x')
export const handler = (_: unknown, response: any) => response.end(String(routes.release))`,
  'routes.cjs': `require('library')\nexports.release = require('./release')`,
  'release.js': release('1'),
  'package.json': '{}',
  node_modules: {
    library: { 'index.js': `require('./inside')`, 'inside.js': '', 'package.json': '{}' },
  },
})

const folder = t.testdir({ n1: files(), n2: files(), runs: '' })
const cluster = await TestCluster.start({
  nodes: 2,
  env: (id) => ({ CODE: join(folder, id === 'n2' ? id : 'n1') }),
  routes: [{ path: '/app', worker: `$\{CODE}/app.mts`, key: 'all' }],
  config: { classes: { app: { isolation: 'process' } } },
})
t.teardown(() => cluster.stop())

function copy(name: string, text: string): void {
  for (const node of ['n1', 'n2']) writeFileSync(join(folder, node, name), text)
}
const run = (...args: string[]) => aries([...args, '--admin', cluster.adminAddress])
const served = async (): Promise<string> => (await fetch(`${cluster.url}/app`)).text()
const deployOn = async (node: string) =>
  (await cluster.post(`/api/nodes/${node}/deploy`)).body as Record<string, unknown>

t.test('the fingerprint is the same whether or not the application has run', async (t) => {
  const { fingerprint } = await deployOn('n1')
  t.type(fingerprint, 'number')
  t.equal(readFileSync(join(folder, 'runs'), 'utf8'), '', 'nothing has run it')
  t.equal(await served(), '1')
  for (const node of cluster.nodeIds)
    t.match(await deployOn(node), { fingerprint, oldFingerprint: fingerprint })
})

t.test('a changed file or package changes the fingerprint', async (t) => {
  copy('release.js', release('2'))
  const { code, stdout } = await run('deploy')
  t.equal(code, 0)
  t.notMatch(stdout, /same as before|warning/)
  t.equal(await served(), '2')
  copy('node_modules/library/package.json', '{ "version": "2.0.0" }')
  for (const node of cluster.nodeIds) {
    const { fingerprint, oldFingerprint } = await deployOn(node)
    t.not(fingerprint, oldFingerprint)
  }
})

t.test('a syntax error is refused on each node, and the application does not run', async (t) => {
  await served()
  const runs = readFileSync(join(folder, 'runs'), 'utf8')
  copy('release.js', `\n${release('(;')}`)
  for (const node of cluster.nodeIds)
    t.match(await deployOn(node), { failure: /class app does not load: .*release\.js:2: Unexp/ })
  t.equal(await served(), '2')
  t.equal(readFileSync(join(folder, 'runs'), 'utf8'), runs)
  t.match((await run('status')).stdout, /the code on its disk was refused/)
})

t.test('a node where the application has never run has the accepted code', async (t) => {
  for (const node of cluster.nodeIds) rmSync(join(folder, node, 'routes.cjs'))
  t.match(await moveToOther(cluster, 'app/all'), { status: 200 })
  t.equal(await served(), '2')
})

t.test('a node starts with a broken application, and runs it once it is repaired', async (t) => {
  await cluster.terminate('n1')
  await cluster.terminate('n2')
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  copy('routes.cjs', 'exports.release = 3')
  await until('the repaired application', async () => (await served()) === '3')
  t.pass()
})
