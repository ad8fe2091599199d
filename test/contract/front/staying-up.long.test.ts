import { execFileSync, spawnSync } from 'node:child_process'
import {
  closeSync,
  constants,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { createServer, Socket } from 'node:net'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { ask } from '../../helpers/ask.ts'
import { startFront, type TestFront } from '../../helpers/front.ts'
import { needsLinux } from '../../helpers/platform.ts'
import { CLOSED_URL, listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const routes = [
  { path: '/broken', upstreams: [CLOSED_URL] },
  { path: '/*', respond: { body: 'here' } },
]
const LOGGING = { routes, log: { level: 'info' }, accessLog: { file: 'stdout' } }
const DROPPED = {
  'aries_limit_reached_total{limit="fixed.logBytes"}': (count: number) => count > 0,
}

const readiness = async (front: TestFront) => (await ask(`http://${front.admin}`, '/readyz')).status

/** Descriptor 9 keeps the pipe by which the helper sees that the front runs. */
const loggingTo = (file: string) => ({ through: ['sh', '-c', 'exec "$@" 9>&2 >"$0" 2>&1', file] })

async function withFullPipe(t: Test) {
  const pipe = join(t.testdir(), 'pipe')
  execFileSync('mkfifo', [pipe])
  const fd = openSync(pipe, constants.O_RDWR | constants.O_NONBLOCK)
  writeSync(fd, '\n'.repeat(2 ** 21))
  return { fd, front: await startFront(t, LOGGING, loggingTo(pipe)) }
}

t.test('a front serves, counts dropped lines and stops while nobody reads its logs', async (t) => {
  const { fd, front } = await withFullPipe(t)
  t.teardown(() => closeSync(fd))
  await front.ask('/broken')
  for (let i = 0; i < 700; i++) await front.ask(`/${'a'.repeat(7_000)}`)
  await front.counts(DROPPED)
  t.equal(await front.stop(), 0)
})

t.test('waiting lines arrive when the reader returns, and its end harms nobody', async (t) => {
  const { fd, front } = await withFullPipe(t)
  let log = ''
  const reader = new Socket({ fd }).on('data', (text) => (log += String(text)))
  await until('the line arrives', () => log.includes('front is up'))
  reader.destroy()
  await front.ask('/broken')
  await front.counts(DROPPED)
  t.equal((await front.ask('/')).text, 'here')
})

/** Another program that shares the output would get EAGAIN if the output were non-blocking. */
function isBlocking({ pid }: TestFront, fd: number): boolean {
  const [, flags] = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8'))!
  return (Number.parseInt(flags!, 8) & constants.O_NONBLOCK) === 0
}

t.test('a front leaves the pipe of its logs blocking', needsLinux('/proc'), async (t) => {
  const { fd, front } = await withFullPipe(t)
  t.teardown(() => closeSync(fd))
  await front.ask('/broken')
  t.strictSame([isBlocking(front, 1), isBlocking(front, 2)], [true, true])
})

t.test(
  'a front serves while nobody reads the socket of its logs',
  needsLinux('/proc'),
  async (t) => {
    const { port } = await listen(t, createServer({ pauseOnConnect: true }))
    const through = ['bash', '-c', `exec "$@" 9>&2 >/dev/tcp/127.0.0.1/${port} 2>&1`, 'bash']
    const front = await startFront(t, LOGGING, { through })
    await front.ask('/broken')
    await until('lines are dropped', async () => {
      for (let i = 0; i < 200; i++) await front.ask(`/${'a'.repeat(7_000)}`)
      return (await front.metrics())(Object.keys(DROPPED)[0]!)! > 0
    })
    t.equal(isBlocking(front, 2), true)
    t.equal(await front.stop(), 0)
  },
)

t.test('a front serves while the disk of its logs is full', needsLinux('/dev/full'), async (t) => {
  const front = await startFront(t, LOGGING, loggingTo('/dev/full'))
  await front.ask('/broken')
  await front.counts(DROPPED)
  t.equal((await front.ask('/')).text, 'here')
  t.equal(await front.stop(), 0)
})

t.test('a front is not ready while its shard hangs', async (t) => {
  const fixture = join(import.meta.dirname, 'fixtures/hang.cjs')
  const front = await startFront(t, { routes }, { env: { NODE_OPTIONS: `--require "${fixture}"` } })
  const hang = join(front.dir, `hang-${front.pid}`)
  writeFileSync(hang, '')
  await until('it is not ready', async () => (await readiness(front)) === 503)
  rmSync(hang)
  await until('it is ready', async () => (await readiness(front)) === 200)
})

/** Mounts a file system that never responds at the folder `$0`, for the command that follows. */
const STALL = [
  'unshare',
  '--mount',
  'sh',
  '-c',
  'exec 9<>/dev/fuse && mount -i -c -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 share "$0" && exec "$@"',
]
const canStall =
  spawnSync(STALL[0]!, [...STALL.slice(1), join(import.meta.dirname, 'fixtures'), 'true'])
    .status === 0

t.test(
  'a file system that stalls stops only the requests that need it',
  { skip: !canStall && 'needs the right to mount FUSE' },
  async (t) => {
    const folder = t.testdir({ share: {}, disk: { 'a.txt': 'a' } })
    const share = join(folder, 'share')
    const settings = (body: string) => ({
      routes: [
        { path: '/disk/*', files: join(folder, 'disk') },
        { path: '/page', respond: { body }, errorPages: { 503: join(share, 'down.html') } },
        { path: '/*', files: share },
      ],
    })
    const front = await startFront(t, settings('one'), { through: [...STALL, share] })
    for (let i = 0; i < 50; i++) front.ask(`/${i}.jpg`, { agent: false }).catch(() => {})
    await until('the status names the share', async () =>
      /the file system of \S+share\S* does not respond/.test((await front.status()).notes.join()),
    )
    t.equal(await readiness(front), 200)
    t.equal((await front.ask('/disk/a.txt')).text, 'a')
    await front.reload(settings('two'))
    t.equal((await front.ask('/page')).text, 'two')
    t.equal(await front.stop(), 0)
  },
)

t.test('a front without certificates starts beside a silent store, and is not ready', async (t) => {
  const store = await listen(t, createServer())
  const acme = { domains: ['shop.example'], directory: 'https://127.0.0.1:1/dir' }
  const front = await startFront(t, {
    store: `postgres://aries@127.0.0.1:${store.port}/aries`,
    listeners: [{ http: '127.0.0.1:0' }, { http: '127.0.0.1:0', tls: { acme } }],
    routes,
  })
  t.equal((await front.ask('/')).text, 'here')
  t.equal(await readiness(front), 503)
})
