/** What runs under `aries dev` runs after a push: the working directory, folders that code writes to, and built files. */
import { existsSync, readFileSync, rmSync, symlinkSync, utimesSync } from 'node:fs'
import { join, posix } from 'node:path'
import { gzipSync } from 'node:zlib'
import t, { type Test } from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { CLOSED_URL } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const [web1, web2, ...ports] = (await freePorts(9)) as [number, number, ...number[]]
const CLUSTER = `cluster: shop
epoch: 1
fronts:
  - { id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }
  - { id: f2, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[3]} }
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[4]}, admin: ${ports[5]}, data: ${ports[6]} }]
`
const LINKED = { push: { linkedFolders: ['./uploads/', 'dist/images'] } }

function configure(settings: object, routes = ''): void {
  const text = `${stringify({ log: { level: 'info' }, ...settings })}
store: sqlite:../data/aries.db
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes:${routes}
  - { path: /task, task: ../task.js }
  - { path: /desk/:key, worker: ../desk.js }
  - { path: /try/*, tryFiles: ../dist, rewrite: /*, upstreams: [${CLOSED_URL}] }
  - { path: /*, files: ../dist }
${stringify(withHeuristics('none'))}`
  fleet.write({ 'config/aries.yaml': text })
}

/** Replaces the built site. Its page `app.html` loads a bundle that names all assets. */
function build(name: string, assets: readonly string[]): void {
  rmSync(join(fleet.project, 'dist'), { recursive: true, force: true })
  fleet.write({ 'views/page.txt': name, 'dist/index.html': name })
  fleet.write(Object.fromEntries(assets.map((path) => [`dist/${path}`, path])))
  if (assets.length === 0) return
  const entry = `assets/${name}-Qx7Lm2Zp.js`
  fleet.write({
    'dist/app.html': `<script type="module" src="/${entry}"></script>`,
    [`dist/${entry}`]: assets
      .map((path) => `import('./${posix.relative('assets', path)}')`)
      .join('\n'),
  })
}

const onBoth = (path: string): Promise<string[]> => Promise.all([get(web1, path), get(web2, path)])
const fromCode = (): Promise<string[]> => Promise.all([get(web1, '/task'), get(web1, '/desk/a')])

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { skip: !t.passing() && 'an earlier step failed' }, run)
}

fleet.write({
  'config/cluster.yaml': CLUSTER,
  'package.json': '{"type":"module"}',
  'app.js': `import { readFileSync, writeFileSync } from 'node:fs'
const page = readFileSync('views/page.txt', 'utf8')
export function respond(request) {
  const file = new URL(request.url).searchParams.get('write')
  if (file) writeFileSync(file, 'written')
  return new Response(page + ', ' + process.env.NODE_ENV)
}`,
  'task.js': "export { respond as default } from './app.js'",
  'desk.js': `import { Worker } from 'aries'
import { respond } from './app.js'
export default class extends Worker { fetch(request) { return respond(request) } }`,
  'uploads/of-the-developer.txt': '',
})
for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
await Promise.all([
  fleet.start('a', 'f1', ports[1]!, { WEB: String(web1) }),
  fleet.start('b', 'f2', ports[3]!, { WEB: String(web2) }),
  fleet.start('a', 'n1', ports[5]!, { WEB: String(web1), NODE_ENV: '' }),
])

const HASHED = [
  'assets/index-B4f1aZ0c.js',
  'assets/chart-abcdefgh.js',
  'assets/index.md.B4f1aZ0c.lean.js',
  'assets/Dk29xQ7b.js',
  'assets/index-B4f1aZ0c9x.js',
  'assets/hero-CLDdwZDr.png',
  'static/main.12345678.chunk.js',
  '_next/static/aBuildId/_buildManifest.js',
]
const NOT_HASHED = [
  'assets/index-B4f1aZ0c.js.map',
  '_next/static/chunks/3f2a1b9c.js.map',
  'admin-settings.js',
  'config-prod2026.js',
  'photo-20260101.jpg',
  'assets/team-john-doe.jpg',
  'assets/3f2a1b9c-e29b-41d4-a716-4466554a0000.jpg',
  'assets/logo.png',
  'assets/contract-3f2a1b9c.pdf',
  'assets/page-B4f1aZ0c.html',
]

await step('with `keepAssetsMs: 0`, deleted assets are gone at once', async (t) => {
  configure({ push: { keepAssetsMs: 0, nodeEnv: 'test' } })
  build('zero', ['assets/index-Zz00aZ0c.js'])
  await fleet.push()
  build('one', [...HASHED, ...NOT_HASHED])
  await fleet.push()
  t.same(await fromCode(), ['one, test', 'one, test'])
  t.same(await onBoth('/assets/index-Zz00aZ0c.js'), ['404', '404'])
})

await step('code works in its release, and gets `NODE_ENV` also if only that is new', async (t) => {
  configure({})
  await fleet.push()
  t.same(await fromCode(), ['one, production', 'one, production'])
  t.equal(await get(web1, '/assets/index-Zz00aZ0c.js'), '404', 'what was gone does not return')
})

await step('a linked folder cannot be a place of Aries', async (t) => {
  symlinkSync('releases', fleet.pathOn('b', 'other'))
  for (const [folder, stderr] of [
    ['../uploads', /linkedFolders\[0\]: must be a folder inside the project/],
    ['releases/a', /cannot be in `releases\/`/],
    ['config', /config\/aries.yaml would be left out/],
    ['data', /data is the place of the store/],
    ['data/aries.db', /f1, f2, n1: .*aries.db is the place of the store/],
    ['other', /f2: .*other is the place of the releases/],
  ] as const) {
    configure({ push: { linkedFolders: [folder] } })
    t.match(await fleet.aries('push', '--trial', '0'), { code: 1, stderr }, folder)
  }
  t.notOk(existsSync(fleet.pathOn('b', 'data/aries.db')), 'a refused folder is not made')
})

await step('all fronts serve the assets of both releases, from the start of a push', async (t) => {
  configure(LINKED)
  build('two', ['assets/index-Dk29xQ7b.js', 'app.js'])
  fleet.write({ 'dist/app.js.gz': gzipSync('an earlier build') })
  utimesSync(join(fleet.project, 'dist/app.js.gz'), 1e9, 1e9)
  const trial = fleet.begin('push', '--trial', '10m')
  await until(
    'the new code serves',
    async () => /two/.test(await get(web1, '/desk/a')),
    PATIENCE_MS,
  )
  t.same(await onBoth('/'), ['one', 'one'])
  const script = 'assets/index-Dk29xQ7b.js'
  t.same(await onBoth(`/${script}`), [script, script])
  t.same(await onBoth('/app.js'), ['404', '404'])
  trial.kill('SIGINT')
  await trial.ended
  t.same(await onBoth(`/${script}`), [script, script], 'a page of the undone release may be open')
  await fleet.push()
  for (const path of HASHED) t.same(await onBoth(`/${path}`), [path, path], path)
  for (const path of NOT_HASHED) t.same(await onBoth(`/${path}`), ['404', '404'], path)
  t.equal(await get(web2, `/try/${HASHED[0]}`), HASHED[0])
  t.equal(await get(web1, '/app.js'), 'app.js', 'the outdated compressed file is not used')
})

await step('linked folders are written and served, and outlive releases', async (t) => {
  t.equal(await get(web1, '/task?write=uploads/a.txt'), 'two, production')
  t.equal(await get(web1, '/desk/a?write=dist/images/b.txt'), 'two, production')
  t.notOk(existsSync(fleet.pathOn('a', 'uploads/of-the-developer.txt')))
  symlinkSync(fleet.pathOn('a', 'uploads/a.txt'), fleet.pathOn('a', 'dist/images/link.txt'))
  build('three', [])
  await fleet.push()
  t.same(await onBoth('/images/b.txt'), ['written', '404'], 'each machine has its own')
  t.equal(await get(web1, '/images/link.txt'), '404', 'a link must not leave the served folder')
  t.equal(readFileSync(fleet.pathOn('a', 'uploads/a.txt'), 'utf8'), 'written')
})

await step('what another release protects is not served', async (t) => {
  configure(LINKED, '\n  - { path: /admin/*, respond: { status: 403 } }')
  build('three', ['admin/index-C7g2bY1d.js', 'assets/index-C7g2bY1d.js'])
  await fleet.push()
  t.equal((await fleet.aries('rollback', '--yes')).code, 0)
  t.equal(await get(web1, '/assets/index-C7g2bY1d.js'), 'assets/index-C7g2bY1d.js')
  for (const path of ['/admin', '//admin', '/%61dmin', '/try/admin'])
    t.match(await get(web1, `${path}/index-C7g2bY1d.js`), /^\d{3}$/, path)
})

await step('after a rollback, a later date gets the file', async (t) => {
  const since = (date: string) =>
    fetch(`http://127.0.0.1:${web1}/`, { headers: { 'if-modified-since': date } })
  const dateOf = async (): Promise<string> => (await since('')).headers.get('last-modified')!
  const newer = await dateOf()
  t.equal((await fleet.aries('rollback')).code, 0)
  t.equal(await (await since(newer)).text(), 'two')
  t.equal((await since(await dateOf())).status, 304)
  t.same(await fromCode(), ['two, production', 'two, production'])
})

await step('a push without the build asks, and old assets end in time', async (t) => {
  const stop = watch(web1, ['/'])
  rmSync(join(fleet.project, 'dist'), { recursive: true })
  configure({})
  const question = /This removes the files of the route .*\/\*, which had traffic/
  t.match(await fleet.aries('push', '--trial', '0'), { code: 2, stderr: question })
  fleet.write({ 'dist/.gitkeep': '' })
  configure({ push: { linkedFolders: ['dist/media/images'] } })
  t.match(await fleet.aries('push', '--trial', '0'), { code: 2, stderr: question }, 'it is empty')
  t.same(await stop(), ['two'])
  configure({ push: { keepAssetsMs: 1, nodeEnv: 'staging' } })
  await fleet.push('--yes')
  t.same(await onBoth('/assets/index-Dk29xQ7b.js'), ['404', '404'])
  t.same(await fromCode(), ['three, staging', 'three, staging'])
})
