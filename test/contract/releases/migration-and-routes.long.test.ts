/** One push migrates the states of workers, and changes the configuration. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(6)) as [number, ...number[]]
const site = await serve(t, (_, response) => response.end('site'))
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[0]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[3]}, data: ${ports[4]}, admin: ${ports[1]} }]
`
const CARTS = Array.from({ length: 6 }, (_, i) => `/cart/${i}`)

function write(name: string, version: number, upstream: string, path = '/site'): void {
  fleet.write({
    'cart.js': `import { Worker } from 'aries'
export default class extends Worker {
  static version = ${version}
  static migrate() {}
  fetch() { this.state.set('seen', true); return new Response('${name}') }
}`,
    'desk.js': `import { Worker } from 'aries'
export default class extends Worker { fetch() { return new Response('${name}') } }`,
    'hello.js': `export default () => new Response('${name}')`,
    'config/aries.yaml': `store: sqlite:${join(fleet.root, 'aries.db')}
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
listeners: [{ http: 127.0.0.1:${web} }]
routes:
  - { path: /cart/:key, worker: ../cart.js }
  - { path: /desk/:key, worker: ../desk.js }
  - { path: /hello, task: ../hello.js }
  - { path: /site, upstreams: ['${upstream}'] }
  - { path: ${path}/more, upstreams: ['${upstream}'] }
${stringify(withHeuristics('none', { move: { fenceTimeoutMs: 10_000 } }))}`,
  })
}

const answersAt = (paths: readonly string[]) => Promise.all(paths.map((path) => get(web, path)))
const carts = async (): Promise<string[]> => [...new Set(await answersAt(CARTS))]
const others = () => answersAt(['/desk/a', '/hello', '/site'])

fleet.write({ 'config/cluster.yaml': CLUSTER, 'package.json': '{"type":"module"}' })
write('old', 1, site.url)
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await Promise.all([fleet.start('a', 'f1', ports[0]!), fleet.start('a', 'n1', ports[1]!)])
await fleet.push()
await until('it serves', async () => (await carts()).join() === 'old', PATIENCE_MS)
await others()

await t.test('a configuration that fails does not stay because of a migration', async (t) => {
  const stop = watch(web, ['/site', '/site', '/site', '/site'], 10)
  write('new', 2, CLOSED_URL)
  t.match(await fleet.aries('push', '--trial', '8s'), {
    code: 1,
    stderr: /is stopped.*f1 does worse with the new configuration.*workers of cart/s,
  })
  await stop()
  t.match((await fleet.history())[0], { outcome: 'stopped', isCurrent: false })
  t.same(await carts(), ['new'], 'the migrated workers keep the new code')
  t.same(await others(), ['old', 'old', 'site'], 'all else returns')
})

await t.test('a configuration that passes is accepted with its migration', async (t) => {
  const stop = watch(web, ['/site', '/site'], 10)
  write('fixed', 2, site.url, '/other')
  t.match(await fleet.aries('push', '--trial', '2s'), {
    code: 0,
    stderr: /f1 tries the configuration.*the new code is accepted/s,
  })
  t.same(await stop(), ['site'])
  t.same(await carts(), ['fixed'])
  t.same(await others(), ['fixed', 'fixed', 'site'])
})

await t.test('a push asks before the workers of a renamed module start empty', async (t) => {
  const config = join(fleet.project, 'config/aries.yaml')
  writeFileSync(config, readFileSync(config, 'utf8').replace('../cart.js', '../basket.js'))
  renameSync(join(fleet.project, 'cart.js'), join(fleet.project, 'basket.js'))
  const { code, stderr } = await fleet.aries('push', '--trial', '0')
  t.not(code, 0)
  t.match(stderr, 'The workers of basket start empty, and the state of cart stays unused')
  t.equal((await fleet.aries('push', '--trial', '0', '--yes')).code, 0)
  t.equal((await fleet.aries('rollback')).code, 0, 'the way back needs no answer')
})
