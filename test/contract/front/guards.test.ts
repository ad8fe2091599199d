/** A guard guards the thing and not one name of it, and no folder serves the files of Aries itself. */
import { copyFileSync, linkSync, mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gzipSync } from 'node:zlib'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { MAP } from '../../helpers/config-folder.ts'
import { startFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'
import { basic, hash } from './logins.ts'

const folder = t.testdir({ 'secrets.env': 'TOKEN=secret\n' })
const environment = join(folder, 'secrets.env')
const front = await startFront(
  t,
  { routes: [{ path: '/*', respond: {} }] },
  { env: { ARIES_ENVIRONMENT_FILE: environment }, hasAbsentNode: true },
)
const upstreams = [(await serve(t, (_, res) => void res.end('application'))).url]
const auth = { basic: { users: { ann: hash('sesame') } } }
const ann = basic('ann', 'sesame')
const at = (name: string): string => join(front.dir, name)

function write(files: Record<string, string | Buffer>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(at(name)), { recursive: true })
    writeFileSync(at(name), content)
  }
}

async function statuses(paths: readonly string[], headers = {}): Promise<Record<string, number>> {
  const answers = await Promise.all(paths.map((path) => front.ask(path, { headers })))
  return Object.fromEntries(answers.map(({ status }, i) => [paths[i]!, status]))
}

const each = (paths: readonly string[], status: number): Record<string, number> =>
  Object.fromEntries(paths.map((path) => [path, status]))

t.test('a check, a start and a reload refuse the same gaps', async (t) => {
  const routes = [
    { path: '/a/*', upstreams },
    { path: '/a/admin/*', upstreams, auth },
    { path: '/b/admin/*', methods: ['GET'], upstreams, auth },
    { path: '/b/*', upstreams },
  ]
  const lines = [/routes\[1\]: is never reached/, /routes\[3\]: .* by POST .*`public: true`/]
  const text = JSON.stringify({ listeners: [{ http: '127.0.0.1:1' }], routes })
  const cwd = t.testdir({ config: { 'aries.yaml': text } })
  for (const args of [['check'], ['front', '--id', 'f1']]) {
    const { code, stderr } = await aries(args, { cwd })
    t.not(code, 0, args.join(' '))
    for (const line of lines) t.match(stderr, line)
  }
  await t.rejects(front.reload({ routes }), /is refused/)
  await front.reload({
    routes: [routes[1]!, routes[0]!, routes[2]!, { ...routes[3], public: true }],
  })
  t.same(await statuses(['/a/admin/x', '/b/admin/x']), each(['/a/admin/x', '/b/admin/x'], 401))
  t.equal((await front.ask('/b/admin/x', { body: '' })).text, 'application')
})

t.test('a route with a client certificate is not served at a second listener', async (t) => {
  const tls = { certificates: [pairFiles('shop')], clientAuth: { ca: tlsFile('ca.pem') } }
  const listeners = [
    { name: 'web', http: '127.0.0.1:0' },
    { name: 'staff', http: '127.0.0.1:0', tls },
  ]
  const routes = [{ path: '/*', upstreams }]
  await t.rejects(front.reload({ listeners, routes }), /is refused/)
  t.match(front.log, 'needs a client certificate at')
  write({ 'mixed/data/pay.txt': 'pay', 'mixed/a.txt': 'a' })
  symlinkSync('mixed/data', at('staff'))
  await front.reload({
    listeners,
    routes: [
      { listener: 'staff', path: '/*', files: 'staff' },
      { listener: 'web', path: '/*', files: 'mixed' },
    ],
  })
  t.same(await statuses(['/a.txt', '/data/pay.txt']), { '/a.txt': 200, '/data/pay.txt': 403 })
})

t.test('a guarded file needs its password under each of its names', async (t) => {
  write({
    'site/index.html': 'home',
    'site/about.html': 'about',
    'site/report.html': 'secret',
    'site/report.html.gz': gzipSync('secret'),
    'site/team/index.html': 'secret',
    'site/board.html': 'secret',
    'site/private/pé y.txt': 'secret',
    'site/vault/key.txt': 'secret',
    'site/blocked.html': 'secret',
    'site/app/shell.html': 'secret',
    'site/app/a.js': 'a',
  })
  symlinkSync('private', at('site/latest'))
  symlinkSync('private/pé y.txt', at('site/note.txt'))
  symlinkSync('site/vault', at('vault'))
  const site = { files: 'site', extensions: ['html'], browse: true }
  await front.reload({
    routes: [
      { path: '/report.html', file: 'site/report.html', auth },
      { path: '/team/index.html', file: 'site/team/index.html', auth },
      { path: '/board', ...site, rewrite: '/board', auth },
      { path: '/private/*', files: 'site/private', auth },
      { path: '/app/shell.html', file: 'site/app/shell.html', auth },
      { path: '/safe/*', files: 'vault', auth },
      { path: '/blocked.html', respond: { status: 403 } },
      { path: '/app/*', files: 'site/app', fallback: 'shell.html' },
      { path: '/tried/*', tryFiles: 'site', rewrite: '/*', upstreams },
      { path: '/*', host: 'other.test', ...site },
      { path: '/*', ...site },
    ],
  })
  const guarded = [
    '/report',
    '/%72eport',
    '//report',
    '/report.html.gz',
    '/team/',
    '/board.html',
    '/tried/board.html',
    '/app/any/page',
    '/latest/',
    '/latest/p%C3%A9%20y.txt',
    '/note.txt',
    '/vault/key.txt',
    '/vault/',
    '/tried/private/p%C3%A9%20y.txt',
    '/tried/report.html',
  ]
  // The second round gets its answers from the caches.
  for (const headers of [{}, {}, { host: 'other.test' }]) {
    t.same(await statuses(guarded, headers), each(guarded, 401))
    t.same(await statuses(guarded, { ...headers, ...ann }), each(guarded, 200))
  }
  const refused = ['/blocked', '/tried/blocked.html']
  t.same(await statuses(refused, ann), each(refused, 403))
  const open = ['/', '/about', '/about.html', '/app/a.js', '/tried/about.html', '/tried/none']
  t.same(await statuses(open), each(open, 200))
  t.match((await front.ask('/report', { headers: ann })).headers['cache-control'], /private/)
})

t.test('routes that are about other things close no file', async (t) => {
  write({
    'open/index.html': 'home',
    'open/api.html': 'manual',
    'open/docs/index.html': 'docs',
    'open/modules/lib/a.js': 'a',
    'closed/assets/a.css': 'a',
    'closed/login.html': 'login',
  })
  await front.reload({
    routes: [
      { path: { regex: '\\.html$' }, host: 'a.test', respond: { status: 404 } },
      { path: '/api/*', upstreams, auth },
      { path: '/modules/*', respond: { status: 403 } },
      { path: '/vendor/*', files: 'open/modules/lib' },
      { path: '/in/assets/*', files: 'closed/assets' },
      { path: '/in/login', file: 'closed/login.html' },
      { path: '/in/*', files: 'closed', auth },
      { path: '/:user/index.html', upstreams, auth },
      { path: '/*', files: 'open', extensions: ['html'] },
    ],
  })
  const open = ['/', '/docs/', '/vendor/a.js', '/in/assets/a.css', '/in/login']
  t.same(await statuses(open, { host: 'a.test' }), each(open, 200))
  t.same(await statuses([...open, '/api.html']), each([...open, '/api.html'], 200))
})

t.test('a folder serves none of the files of Aries, under any name', async (t) => {
  const hidden = [
    'access.log.1',
    'access.log.2.gz',
    'access.log-20270108',
    'access-2027-01-08.log',
    'aries.db',
    'aries.db-wal',
    'aries.db-shm',
    'aries.yaml.bak',
    'aries.yaml~',
    'jobs/1/output',
    'task.js',
  ]
  const open = ['index.html', 'users.html', 'users-2.json', 'docs/users', 'docs/access.log']
  write(Object.fromEntries([...hidden, ...open].map((name) => [name, 'text'])))
  write({ users: `ann:${hash('sesame')}\n`, 'page.txt': 'page' })
  const { cert, key } = pairFiles('shop')
  mkdirSync(at('keys'))
  for (const name of ['keys/1.key', 'keys/2.key', 'client.key']) copyFileSync(key, at(name))
  copyFileSync(cert, at('site.pem'))
  symlinkSync('keys/1.key', at('site.key'))
  symlinkSync('users', at('list.txt'))
  symlinkSync('users', at('page.txt.gz'))
  symlinkSync('.', at('again'))
  linkSync(at('users'), at('hard.txt'))
  const client = { url: 'https://127.0.0.1:1', tls: { cert, key: 'client.key' } }
  await front.reload({
    listeners: [
      { http: '127.0.0.1:0' },
      { http: '127.0.0.1:0', tls: { certificates: [{ cert: 'site.pem', key: 'site.key' }] } },
    ],
    accessLog: { file: 'access.log' },
    jobs: { output: 'jobs' },
    routes: [
      { path: '/staff', upstreams: [client], auth: { basic: { file: 'users' } } },
      { path: '/task', task: 'task.js' },
      { path: '/one', file: 'users' },
      { path: '/env/*', files: folder },
      { path: '/jobs-only/*', files: 'jobs' },
      { path: '/tried/*', tryFiles: '.', rewrite: '/*', upstreams },
      { path: '/*', files: '.', index: 'none', browse: true, extensions: ['yaml'] },
    ],
  })
  const listed = (await front.ask('/', { headers: { accept: 'application/json' } })).text
  const map = `cluster-${(await front.status()).mapEpoch}.yaml`
  const named = ['aries.yaml', map, 'users', 'site.key', 'client.key', 'access.log']
  const others = ['aries', 'keys/1.key', 'list.txt', 'hard.txt', 'again/users', 'one', 'jobs/']
  const paths = [...hidden, ...named, ...others, 'env/secrets.env', 'jobs-only/1/output'].map(
    (name) => `/${name}`,
  )
  t.same(await statuses(paths), each(paths, 404))
  const served = [...open, 'site.pem', 'keys/2.key'].map((name) => `/${name}`)
  t.same(await statuses(served), each(served, 200))
  t.equal((await front.ask('/tried/users')).text, 'application')
  t.equal((await front.ask('/page.txt', { headers: { 'accept-encoding': 'gzip' } })).text, 'page')
  for (const name of [...named, 'jobs', 'hard.txt']) t.notMatch(listed, `"${name}"`)
  t.match(listed, '"users.html"')

  symlinkSync('keys/2.key', at('next'))
  renameSync(at('next'), at('site.key'))
  await until(
    'the renewed key is hidden',
    async () => (await front.ask('/keys/2.key')).status === 404,
  )
})

t.test('a Cloudflare project is refused while its assets have the files of Aries', async (t) => {
  const project = { name: 'a', compatibility_date: '2026-01-01', assets: { directory: '.' } }
  const config = {
    cloudflare: '.',
    listeners: [{ http: '127.0.0.1:1' }],
    accessLog: { file: 'access.log' },
  }
  const cwd = t.testdir({
    'wrangler.json': JSON.stringify(project),
    'aries.yaml': JSON.stringify(config),
    'cluster.yaml': MAP,
    '.assetsignore': 'cluster.yaml\naccess.log\n',
  })
  const check = () => aries(['check', '--config', 'aries.yaml'], { cwd })
  t.match(await check(), { stderr: 'add `/aries.yaml*`, `/access.log*` to' })
  writeFileSync(join(cwd, '.assetsignore'), '*.yaml\naccess.log*\n')
  t.match(await check(), { code: 0 })
})
