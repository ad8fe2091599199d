/** A Python program on one server: its environment, a rollback, and restarts with other addresses and another store. */
import { execFileSync } from 'node:child_process'
import { renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, MACHINE_CONFIG, PATIENCE_MS } from '../releases/fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(11)) as [number, ...number[]]
const [before, after] = [ports.slice(0, 5), ports.slice(5)] as [number[], number[]]
const clusterFile = (epoch: number, at: readonly number[]): string => `cluster: shop
epoch: ${epoch}
fronts: [{ id: f1, host: 127.0.0.1, admin: ${at[0]}, gossip: ${at[1]} }]
nodes: [{ id: n1, host: 127.0.0.1, admin: ${at[2]}, gossip: ${at[3]}, data: ${at[4]} }]
`
const venv = join(fleet.project, '.venv')
const configure = (more: object = {}): void =>
  fleet.write({
    'config/aries.yaml': stringify(
      withHeuristics('none', {
        store: 'sqlite:../data/aries.db',
        gossip: { preset: 'lan' },
        front: { shards: 1, shedLagMs: '1m', ownerTimeoutMs: '1m', connectTimeoutMs: '1m' },
        host: { spare: false, leaseMs: '10s' },
        pool: { threads: 1 },
        listeners: [{ http: `127.0.0.1:${web}` }],
        routes: [{ path: '/*', command: '.venv/bin/serve' }],
        ...more,
      }),
    ),
  })
configure()
fleet.write({ 'config/cluster.yaml': clusterFile(1, before), 'app.js': 'good' })
execFileSync('python3', ['-m', 'venv', '--without-pip', venv])
fleet.write({
  '.venv/bin/serve': `#!${venv}/bin/python3
import http.server, os, sys
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path != '/about': return super().do_GET()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{os.environ.get('COLOR')} {sys.prefix}".encode())
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()
`,
})
execFileSync('chmod', ['+x', join(venv, 'bin/serve')])
fleet.setUp('a', { 'cluster.yaml': clusterFile(1, before), environment: 'export COLOR="red"\n' })
const env = { ARIES_ENVIRONMENT_FILE: join(fleet.root, 'a/etc/environment') }
await Promise.all([
  fleet.start('a', 'f1', before[0]!, env),
  fleet.start('a', 'n1', before[2]!, env),
])
const serves = (text: string): Promise<void> =>
  until(`${text} is served`, async () => (await get(web, '/app.js')) === text, PATIENCE_MS)
const OPTIONS = { timeout: PATIENCE_MS }
t.setTimeout(0)

await t.test('a virtual environment travels, and an `export` line counts', OPTIONS, async (t) => {
  const release = await fleet.push()
  await serves('good')
  t.equal(await get(web, '/about'), `red ${fleet.pathOn('a', 'releases', release, '.venv')}`)
})

await t.test('a push names an interpreter that a node lacks', OPTIONS, async (t) => {
  const python = join(venv, 'bin/python3')
  renameSync(python, join(fleet.root, 'python3'))
  symlinkSync(join(fleet.root, 'gone/python3.99'), python)
  const { code, stderr } = await fleet.aries('push', '--trial', '0')
  t.equal(code, 1)
  t.match(stderr, /needs \S+python3\.99, which this machine lacks/)
  rmSync(python)
  renameSync(join(fleet.root, 'python3'), python)
})

await t.test('the build of Next.js cannot be a linked folder', OPTIONS, async (t) => {
  configure({ push: { linkedFolders: ['.next/cache', '.next/server/app'] } })
  const { stderr } = await fleet.aries('check')
  t.match(stderr, /linkedFolders\[1\]: \.next\/server\/app belongs to the build/)
  configure()
})

await t.test('after a rollback, a browser gets the good script again', OPTIONS, async (t) => {
  fleet.write({ 'app.js': 'bad' })
  await fleet.push()
  await serves('bad')
  const url = `http://127.0.0.1:${web}/app.js`
  const bad = await fetch(url, { method: 'HEAD' })
  t.match(await fleet.aries('rollback'), { code: 0 })
  await serves('good')
  const headers = { 'if-modified-since': bad.headers.get('last-modified')! }
  const isGood = async () => (await (await fetch(url, { headers })).text()) === 'good'
  await t.resolves(until('the reload gets it', isGood))
})

await t.test('`aries restart` gives all members their new addresses', OPTIONS, async (t) => {
  const admin = ['--admin', `127.0.0.1:${before[0]}`]
  fleet.write({ 'config/cluster.yaml': clusterFile(2, after), 'app.js': 'good' })
  await fleet.push(...admin)
  t.match(await fleet.aries('restart', 'f1', 'n1', ...admin), { code: 0 })
  await serves('good')
  fleet.write({ 'config/cluster.yaml': clusterFile(3, before) })
  const ofNode = ['--admin', `127.0.0.1:${after[2]}`]
  await fleet.push(...ofNode)
  t.match(await fleet.aries('restart', 'n1', 'f1', ...ofNode), { code: 0 }, 'in either order')
  await serves('good')
})

await t.test('`aries restart` sees that a node is back with another store', OPTIONS, async (t) => {
  fleet.setUp('a', { 'aries.yaml': `${MACHINE_CONFIG}store: sqlite:../var/other.db\n` })
  t.match(await fleet.aries('restart', 'n1'), { code: 0 })
  await serves('good')
})
