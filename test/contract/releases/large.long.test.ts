/** A push of a large project skips the files that have not changed, and misses none that have. */
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY, PATIENCE_MS } from './fleet.ts'

const BYTES = 64 * 1024 ** 2
const OTHER_KEY = 'the key of tomorrow, which a file has'
const LAST_YEAR_S = Math.floor(Date.now() / 1_000) - 365 * 86_400

// The suite's temporary folder may be in memory, where no file is remembered.
process.env['TMPDIR'] = '/var/tmp'
const fleet = new Fleet(t)
const [web, admin, gossip] = (await freePorts(3)) as [number, number, number]
const cluster = `cluster: shop\nepoch: 1\nfronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]\n`
const cache = join(fleet.root, '.cache/aries/push')
const spare = fleet.pathOn('a', 'releases/spare')
const counter = join(fleet.root, 'count.cjs')
fs.writeFileSync(
  counter,
  `process.on('exit', () => process.stderr.write(require('fs').readFileSync('/proc/self/io')))`,
)

/** All versions of a file have the same modification time. */
function write(file: string, content: string | Buffer): void {
  fs.mkdirSync(join(file, '..'), { recursive: true })
  if (fs.existsSync(file)) fs.chmodSync(file, 0o644)
  fs.writeFileSync(file, content)
  fs.utimesSync(file, LAST_YEAR_S, LAST_YEAR_S)
}
const edit = (path: string, content: string | Buffer) => write(join(fleet.project, path), content)

async function push(args = ['--trial', '0'], key = KEY) {
  const env = { ARIES_CLUSTER_KEY: key, HOME: fleet.root }
  const counted = process.platform === 'linux' && { NODE_OPTIONS: `--require ${counter}` }
  const options = { cwd: fleet.project, env: { ...env, ...counted } }
  const { code, stdout, stderr } = await startAries(['push', '--json', ...args], options).ended
  if (code !== 0) throw new Error(stdout + stderr)
  return { ...JSON.parse(stdout), readBytes: Number(/rchar: (\d+)/.exec(stderr)?.[1] ?? 0) }
}
const prepared = () =>
  until('the next release is prepared', () => fs.existsSync(spare), PATIENCE_MS)

fleet.setUp('a', { 'cluster.yaml': cluster })
fleet.write({
  'config/cluster.yaml': cluster,
  'config/aries.yaml': `front: { shards: 1, shedLagMs: 1m }
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /*, files: ../public }]`,
  'package.json': '{ "devDependencies": { "typescript": "7" } }',
  'node_modules/typescript/package.json': '{ "dependencies": { "helper": "1" } }',
  'node_modules/helper/package.json': '{}',
})
edit('video.bin', Buffer.alloc(BYTES))
edit('notes.txt', OTHER_KEY)
edit('main.js', "import 'helper'")
edit('public/page.txt', 'one')
edit('public/same.txt', 'same')
await fleet.start('a', 'f1', admin)
await push()

await t.test('only changed files are read, also those with their old size and time', async (t) => {
  edit('public/page.txt', 'two')
  const { readBytes, sentBytes } = await push()
  t.same([await get(web, '/page.txt'), sentBytes], ['two', 3])
  t.ok(readBytes < BYTES, `${readBytes} bytes were read`)
})

await t.test('a push leaves out the same files with its cache', async (t) => {
  const filesOf = async (key?: string): Promise<string[]> => (await push(['--dry-run'], key)).files
  const files = await filesOf()
  t.ok(files.includes('node_modules/helper/package.json'), 'an unchanged file needs the package')
  t.ok(files.includes('notes.txt'))
  t.notOk((await filesOf(OTHER_KEY)).includes('notes.txt'), 'it has the new key')
  fleet.write({ '.ariesignore': 'notes.txt' })
  t.notOk((await filesOf()).includes('notes.txt'))
  fs.rmSync(join(fleet.project, '.ariesignore'))
})

await t.test('a damaged cache, and one that others may write, count as empty', async (t) => {
  const { release } = await push(['--dry-run'])
  const file = join(cache, fs.readdirSync(cache).find((name) => name.endsWith('.files'))!)
  fs.chmodSync(file, 0o666)
  if (process.platform === 'linux') t.ok((await push(['--dry-run'])).readBytes > BYTES)
  fs.chmodSync(file, 0o600)
  const text = fs.readFileSync(file, 'utf8')
  fs.writeFileSync(file, text.replace(/,"[\da-f]{64}"/, `,"${'0'.repeat(64)}"`))
  t.equal((await push(['--dry-run'])).release, release)
})

await t.test('nothing that was changed on the machine gets into the next release', async (t) => {
  await prepared()
  const served = fleet.pathOn('a', 'releases/f1.current/public/same.txt')
  const times = join(fleet.root, 'times')
  execFileSync('touch', ['-r', served, times])
  write(served, 'evil')
  execFileSync('touch', ['-r', times, served])
  fs.chmodSync(join(spare, 'public'), 0o755)
  fs.writeFileSync(join(spare, 'public/stray.txt'), 'stray')
  // The list of files is then sent whole.
  fs.truncateSync(`${fs.realpathSync(fleet.pathOn('a', 'releases/f1.current'))}.manifest`, 100)
  edit('public/page.txt', 'new')
  await push()
  const pages = ['/page.txt', '/same.txt', '/stray.txt'].map((path) => get(web, path))
  t.same(await Promise.all(pages), ['new', 'same', '404'])
})
