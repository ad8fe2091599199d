/** Guards and private files in pushed releases. A variable gives a stored release a route that a push is refused for. */
import t from 'tap'
import { stringify } from 'yaml'
import { ask } from '../../helpers/ask.ts'
import { freePorts } from '../../helpers/ports.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, admin, gossip] = (await freePorts(3)) as [number, number, number]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]
`
const upstreams = [(await serve(t, (_, res) => void res.end('application'))).url]
const statusOf = async (path: string): Promise<number> =>
  (await ask(`http://127.0.0.1:${web}`, path)).status

function configure(openPath: string): void {
  const config = {
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m' },
    listeners: [{ http: `127.0.0.1:${web}` }],
    routes: [
      { path: '/files/*', files: '..' },
      { path: openPath, upstreams },
      { path: '/app/admin/*', upstreams, allow: ['10.0.0.0/8'] },
    ],
  }
  fleet.write({ 'config/aries.yaml': stringify(config) })
}

fleet.write({ 'config/cluster.yaml': CLUSTER, 'package.json': '{}', 'index.html': 'home' })
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await fleet.start('a', 'f1', admin, { OPEN: '/app/open/*' })

t.test('a release serves its pages, and not its configuration', async (t) => {
  configure(`\${OPEN}`)
  await fleet.push('--yes')
  t.equal(await statusOf('/files/'), 200)
  t.equal(await statusOf('/files/config/aries.yaml'), 404)
  t.equal(await statusOf('/files/config/cluster.yaml'), 404)
})

t.test('a hidden guard holds in a stored release, and stops a push', async (t) => {
  const note = 'routes[2]: is never reached, so it guards nothing'
  await fleet.start('a', 'f1', admin, { OPEN: '/app/*' })
  await until('the release serves', async () => (await statusOf('/app/x')) === 200, PATIENCE_MS)
  t.equal(await statusOf('/app/admin/users'), 403)
  const { stdout, stderr } = await fleet.aries('status')
  t.match(stdout + stderr, note)

  configure('/app/*')
  t.match(await fleet.aries('push', '--yes'), { code: 1, stderr: note })
  configure('/app/open/*')
  await fleet.push('--yes')
  t.match(await fleet.aries('rollback', '--yes'), { code: 0, stderr: note })
  t.same([await statusOf('/app/x'), await statusOf('/app/admin/users')], [200, 403])
})
