/** Code that runs keeps the folder of its release, through repairs and on a full disk. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(6)) as [number, ...number[]]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[3]}, data: ${ports[4]} }]
`
const [PID, STARTED, GO] = ['pid', 'started', 'go'].map((name) => join(fleet.root, name)) as [
  string,
  string,
  string,
]
// A machine keeps 16 MiB free, so three releases of 18 MB fit.
const MOUNT = `echo $$ > ${PID} && mount -t tmpfs -o size=75m tmpfs "$0" && exec "$@"`
const smallDisk = ['unshare', '--map-root-user', '--mount', 'sh', '-c', MOUNT, fleet.pathOn('a')]
mkdirSync(fleet.pathOn('a'), { recursive: true })
const mayMount = spawnSync('unshare', [...smallDisk.slice(1), 'true']).status === 0
const skip = !mayMount && 'this user may not mount a small file system'

const pid = (): string => readFileSync(PID, 'utf8').trim()
const onDisk = (...parts: string[]): string => `/proc/${pid()}/root${fleet.pathOn('a', ...parts)}`

/** Code that waits for the test, and then reads a file of its release. */
const WAITS = `import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
export async function readLater(path) {
  writeFileSync('${STARTED}', '')
  while (!existsSync('${GO}')) await sleep(20)
  return existsSync(path) ? readFileSync(path, 'utf8') : 'lost'
}`

async function whileCodeWaits<T>(start: () => Promise<T>, act: () => Promise<void>): Promise<T> {
  for (const file of [STARTED, GO]) rmSync(file, { force: true })
  const result = start()
  await until('the code waits', () => existsSync(STARTED), PATIENCE_MS)
  await act().finally(() => writeFileSync(GO, ''))
  return result
}

function configure(comment: string): void {
  fleet.write({
    'config/aries.yaml': `# ${comment}
store: sqlite:${fleet.root}/aries.db
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s }
pool: { threads: 1 }
jobs: { folders: [../jobs], output: ${fleet.root}/output }
push: { linkedFolders: [uploads] }
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /*, task: ../task.js }]
${stringify(withHeuristics('none'))}`,
  })
}

await t.test('a front and a node on a machine with a small disk', { skip }, async (t) => {
  configure('first')
  fleet.write({
    'config/cluster.yaml': CLUSTER,
    'package.json': '{"type":"module"}',
    'waits.js': WAITS,
    'jobs/report.js': `import { readLater } from '../waits.js'
console.log(await readLater('title.txt'))`,
    'jobs/title.txt': 'report',
    'task.js': `import { readFileSync } from 'node:fs'
import { readLater } from './waits.js'
export default function ({ url }) {
  const path = new URL(url).pathname.slice(1)
  if (path !== 'later') return new Response(readFileSync(path))
  return new Response(new ReadableStream({
    async start(stream) {
      stream.enqueue(Buffer.from('later '))
      stream.enqueue(Buffer.from(await readLater('views/page.txt')))
      stream.close()
    },
  }))
}`,
    'views/page.txt': 'page',
    'views/banner.txt': 'banner',
    'views/parts/menu.txt': 'menu',
  })
  fleet.setUp('a', { 'cluster.yaml': CLUSTER })
  await fleet.start('a', 'f1', ports[1]!, {}, smallDisk)
  const beside = ['nsenter', '-t', pid(), '--user', '--mount', '--preserve-credentials', '--wd']
  await fleet.start('a', 'n1', ports[3]!, {}, beside)
  const first = await fleet.push()
  const pushed: string[] = []
  const report = async (): Promise<string> => (await fleet.aries('run', 'report.js')).stdout

  await t.test('a repair keeps the folders in which tasks and jobs work', async (t) => {
    const DAMAGE = `chmod -R u+w . && echo edited > jobs/title.txt && echo old > views/page.txt~ &&
      rm -r uploads views/banner.txt views/parts && mkdir views/banner.txt && ln -s ../jobs views/parts`
    const printed = await whileCodeWaits(report, async () => {
      writeFileSync(onDisk('uploads/photo'), 'photo')
      execFileSync('sh', ['-c', DAMAGE], { cwd: onDisk('releases', first) })
      t.equal(await fleet.push(), first)
    })
    t.equal(printed, 'report\n')
    const paths = [
      '/views/page.txt',
      '/views/banner.txt',
      '/views/parts/menu.txt',
      '/uploads/photo',
    ]
    const texts = await Promise.all(paths.map((path) => get(web, path)))
    t.same(texts, ['page', 'banner', 'menu', 'photo'])
    t.same(readdirSync(onDisk('releases', first, 'views')).sort(), [
      'banner.txt',
      'page.txt',
      'parts',
    ])
  })

  await t.test('a job keeps its release, and no other one, when room is needed', async (t) => {
    const pushLarge = (): Promise<string> => {
      fleet.write({ large: randomBytes(18_000_000) })
      return fleet.push()
    }
    // Tasks stay in the first release, so only the job works in this one.
    configure('second')
    await fleet.push()
    const printed = await whileCodeWaits(report, async () => {
      for (let i = 0; i < 4; i++) pushed.push(await pushLarge())
    })
    t.equal(printed, 'report\n')
    t.notOk(existsSync(onDisk('releases', pushed[0]!)), 'an old release has given way')
  })

  await t.test('an old process keeps its release while no member can record that', async (t) => {
    t.throws(() => writeFileSync(onDisk('log'), Buffer.alloc(40_000_000)), /ENOSPC/)
    t.match(await fleet.aries('rollback', pushed[1]!), { code: 0 })
    const download = (): Promise<string> => get(web, '/later')
    const text = await whileCodeWaits(download, async () => {
      t.match(await fleet.aries('rollback', pushed[3]!), { code: 0 })
      configure('third')
      t.match(await fleet.aries('push', '--trial', '0'), { code: 1, stderr: /is full/ })
    })
    t.equal(text, 'later page')
  })
})
