/** Which deleted files the fronts still serve to open pages, and to whom. */
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { CLOSED_URL } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, admin, gossip] = (await freePorts(3)) as [number, number, number]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]
`
const SITE = { path: '/*', files: '../dist' }

function configure(routes: readonly object[] = [SITE], settings: object = {}): void {
  const listeners = [{ http: `127.0.0.1:${web}` }]
  const front = { shards: 1, shedLagMs: '1m' }
  const config = { gossip: { preset: 'lan' }, front, listeners, routes, ...settings }
  fleet.write({ 'config/aries.yaml': JSON.stringify(config) })
}

let builds = 0

/** Replaces the built site, and returns the path of its lazy chunk. */
function build(folder = 'assets', others: Record<string, string> = {}): string {
  const [entry, chunk] = ['index', 'chart'].map((stem) => `${stem}-B4f1aZ${10 + builds}.js`)
  builds++
  rmSync(join(fleet.project, 'dist'), { recursive: true, force: true })
  fleet.write({
    'dist/index.html': `<script type="module" src="/${folder}/${entry}"></script>`,
    [`dist/${folder}/${entry}`]: `import('./${chunk}')`,
    [`dist/${folder}/${chunk}`]: 'chunk',
    ...others,
  })
  return `/${folder}/${chunk}`
}

async function restart(meanwhile: () => void): Promise<void> {
  await fleet.cutPower()
  meanwhile()
  await fleet.start('a', 'f1', admin)
  await until('the front serves', () => isOk(admin, '/readyz'), PATIENCE_MS)
}

async function withPassword(input: string): Promise<object> {
  const { stdout } = await startAries(['hash-password'], { input }).ended
  return { ...SITE, auth: { basic: { users: { ann: stdout.trim() } } } }
}

const [FOR_STAFF, FOR_GUESTS] = await Promise.all([withPassword('staff'), withPassword('guests')])
fleet.write({ 'config/cluster.yaml': CLUSTER })
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await fleet.start('a', 'f1', admin)

await t.test('only what a bundler has made stays public, and the push says so', async (t) => {
  const secrets = [
    'serviceAccountKey.json',
    'shop-adminsdk-3f2a1b9c4d.json',
    'firebaseConfig.js',
    'env-prodKeys.js',
    'IMG_2041.jpg',
  ].map((name) => `assets/${name}`)
  configure()
  const chunk = build('assets', {
    ...Object.fromEntries(secrets.map((path) => [`dist/${path}`, 'secret'])),
    'dist/all.html': secrets.map((path) => `<link href="/${path}">`).join(''),
  })
  await fleet.push()
  build()
  const push = (...args: string[]) => fleet.aries('push', '--trial', '0', ...args)
  t.match(await push(), { code: 0, stdout: '2 deleted files stay public' })
  t.equal(await get(web, chunk), 'chunk')
  for (const path of secrets) t.equal(await get(web, `/${path}`), '404', path)
  const kept = [`dist${chunk}`, `dist${chunk.replace('chart', 'index')}`]
  t.match(await push('--list-kept'), { stdout: kept.join('\n  ') })
  t.same(JSON.parse((await push('--json')).stdout || '{}').keptFiles, kept)
  const stdout = /2 deleted files stay public.*\n {2}dist\/assets\/chart-B4f1aZ11.js/
  t.match(await fleet.aries('rollback', '--list-kept'), { code: 0, stdout })
})

const OTHER = { upstreams: [CLOSED_URL] }
const PUBLIC = { path: '/public/*', files: '../dist/public' }

/** The routes of a release, those of the next one, and what a client then gets for a chunk in `/members/`. */
const CHANGES: Record<string, [before: object[], after: object[], answer: string]> = {
  'a server took the path': [[{ path: '/members/*', ...OTHER }, SITE], [SITE], '404'],
  'an expression took the path': [[{ path: { regex: '\\.js$' }, ...OTHER }, SITE], [SITE], '404'],
  'its folder had no route': [[PUBLIC], [PUBLIC, SITE], '404'],
  'its route was for another host': [[{ ...SITE, host: 'staff.example' }], [SITE], '404'],
  'its route had another password': [[FOR_STAFF], [FOR_GUESTS], '404'],
  'its route had no password': [[SITE], [FOR_GUESTS], 'chunk'],
  'a route for other paths is gone': [[{ path: '/:page', ...OTHER }, SITE], [SITE], 'chunk'],
}

for (const [name, [before, after, answer]] of Object.entries(CHANGES)) {
  await t.test(`a chunk is ${answer === '404' ? 'gone' : 'kept'} if ${name}`, async (t) => {
    configure(before)
    const chunk = build('members')
    await fleet.push('--yes')
    configure(after)
    build()
    const { stdout } = await fleet.aries('push', '--trial', '0', '--yes', '--list-kept')
    const headers = { authorization: `Basic ${btoa('ann:guests')}` }
    const response = await fetch(`http://127.0.0.1:${web}${chunk}`, { headers })
    const text = await response.text()
    t.equal(response.ok ? text : String(response.status), answer)
    t.equal(stdout.includes(chunk), answer !== '404', 'the push lists what is served')
  })
}

await t.test('a front needs nothing but the releases', async (t) => {
  configure([{ path: '/members/*', ...OTHER }, SITE])
  const chunk = build('assets', { 'dist/members/index-C7g2bY1d.js': "import('./a-Dk29xQ7b.js')" })
  fleet.write({ 'dist/members/a-Dk29xQ7b.js': 'for members' })
  await fleet.push('--yes')
  configure()
  build()
  await fleet.push('--yes')
  await restart(() =>
    rmSync(fleet.pathOn('a', 'releases/f1.kept'), { recursive: true, force: true }),
  )
  t.equal(await get(web, chunk), 'chunk')
  t.equal(await get(web, '/members/a-Dk29xQ7b.js'), '404')
})

for (const keepAssetsMs of [0, 1]) {
  await t.test(`what keepAssetsMs: ${keepAssetsMs} has withdrawn does not return`, async (t) => {
    const chunk = build()
    await fleet.push()
    configure([SITE], { push: { keepAssetsMs } })
    build()
    const withdrawal = await fleet.push()
    configure()
    build()
    await fleet.push()
    t.equal(await get(web, chunk), '404')
    // A front that was away has fetched only the last release.
    await restart(() => {
      const path = fleet.pathOn('a', 'releases', withdrawal)
      renameSync(path, `${path}-missed`)
    })
    t.equal(await get(web, chunk), '404', 'also at a front that has missed that release')
  })
}
