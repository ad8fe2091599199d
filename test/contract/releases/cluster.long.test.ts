import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, MACHINE_CONFIG, PATIENCE_MS, watch } from './fleet.ts'

const postgres = await startPostgres()
const fleet = new Fleet(t)
t.teardown(() => postgres.stop())

const [web, ...ports] = (await freePorts(12)) as [number, ...number[]]
const ADMIN = { f1: ports[0]!, n1: ports[1]!, n2: ports[2]!, n3: ports[3]! }
const MACHINE = { f1: 'a', n1: 'a', n2: 'b', n3: 'c' }
const env = { STORE: postgres.url }
const start = (id: keyof typeof ADMIN, more = {}) =>
  fleet.start(MACHINE[id], id, ADMIN[id], { ...env, ...more })
const ready = (id: keyof typeof ADMIN) =>
  until(`${id} is ready`, () => isOk(ADMIN[id], '/readyz'), PATIENCE_MS)

function clusterFile(epoch: number, nodes: number): string {
  const lines = (['n1', 'n2', 'n3'] as const).slice(0, nodes).map((id, i) => {
    return `  - { id: ${id}, host: 127.0.0.1, gossip: ${ports[4 + i]}, data: ${ports[7 + i]}, admin: ${ADMIN[id]} }`
  })
  return `cluster: shop
epoch: ${epoch}
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[10]}, admin: ${ADMIN.f1} }]
nodes:
${lines.join('\n')}
`
}

const config = (more = '', store = `\${STORE}`): string => `store: ${store}
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 2m }
pool: { threads: 1 }
jobs: { folders: [../jobs] }
listeners: [{ http: 127.0.0.1:${web} }]
routes:
  - { path: /desk/:key, worker: ../desk.js }
  - { path: /hello, task: ../hello.js }
  - { path: /static/*, files: ../public }
${more}
${stringify(withHeuristics('none', { move: { fenceTimeoutMs: 10_000 } }))}`

/** The worker reads a file of its release at each request. */
const code = (name: string, { members = '', fetch = '' } = {}) => ({
  'desk.js': `import { readFileSync } from 'node:fs'
import { Worker } from 'aries'
import { word } from 'words'
export default class extends Worker {
  ${members}
  fetch() {
    ${fetch}
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response(word + readFileSync(new URL('./name.txt', import.meta.url)))
  }
  webSocketMessage(socket) { socket.send('${name}') }
}`,
  'hello.js': `export default () => new Response('hello ${name}')`,
  'jobs/name.js': `console.log('job ${name}')`,
  'name.txt': name,
  'public/name.txt': `file ${name}`,
})

const DESKS = Array.from({ length: 8 }, (_, i) => `/desk/k${i}`)
const PATHS = [...DESKS, '/hello', '/static/name.txt']
const answersOf = (...names: string[]): string[] =>
  names.flatMap((name) => [`desk ${name}`, `file ${name}`, `hello ${name}`]).sort()
const served = async (): Promise<string[]> =>
  [...new Set(await Promise.all(PATHS.map((path) => get(web, path))))].sort()
const serves = (name: string): Promise<void> =>
  until(
    `${name} serves`,
    async () => (await served()).join() === answersOf(name).join(),
    PATIENCE_MS,
  )

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { skip: !t.passing() && 'an earlier step failed' }, run)
}

fleet.write({
  'config/aries.yaml': config(),
  'config/cluster.yaml': clusterFile(1, 2),
  'package.json': '{"type":"module"}',
  '.gitignore': 'node_modules\n',
  'node_modules/words/package.json': '{"type":"module","main":"index.js"}',
  'node_modules/words/index.js': "export const word = 'desk '",
  ...code('one'),
})
for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': clusterFile(1, 2) })
await Promise.all([start('f1'), start('n1', { ONLY_ON_A: 'yes' }), start('n2')])
let first = ''

await step('members without a release wait, and the first push starts them', async (t) => {
  t.match((await fleet.aries('status')).stderr, 'f1 waits for its first release')
  fleet.write({ 'config/aries.yaml': config('', `\${STORE}-typo`) })
  t.match(
    (await fleet.aries('push')).stderr,
    /n1, n2: config\/aries.yaml: store: .*typo/,
    'a wrong store would last',
  )
  fleet.write({ 'config/aries.yaml': config() })
  const git =
    'git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm one && git rev-parse --short=10 HEAD'
  const commit = execFileSync('sh', ['-c', git], { cwd: fleet.project, encoding: 'utf8' }).trim()
  first = await fleet.push()
  await serves('one')
  t.match(await fleet.history(), [
    { release: first, outcome: 'accepted', isCurrent: true, commit, by: /^\S+@\S+$/ },
    { outcome: 'refused' },
  ])
})

await step('a push and a rollback fail no request and close no WebSocket', async (t) => {
  const socket = new WebSocket(`ws://127.0.0.1:${web}/desk/k0`)
  t.teardown(() => socket.terminate())
  await once(socket, 'open')
  const ask = async (): Promise<string> => {
    socket.send('')
    return String((await once(socket, 'message'))[0])
  }
  const stop = watch(web, PATHS, 200)
  fleet.write(code('two'))
  const pushed = await fleet.aries('push', '--trial', '1s')
  t.match(pushed, {
    code: 0,
    stdout: 'is accepted on f1, n1, n2',
    stderr: 'files changed: desk.js, hello.js',
  })
  t.notMatch(pushed.stdout + pushed.stderr, /restart|routes changed|settings changed/)
  t.equal(await ask(), 'two')
  await serves('two')
  t.equal((await fleet.aries('run', 'name.js')).stdout, 'job two\n')
  const inode = (release: string): number =>
    statSync(fleet.pathOn('b', 'releases', release, 'node_modules/words/index.js')).ino
  t.equal(inode((await fleet.history())[0]!.release), inode(first), 'unchanged files are shared')

  const back = await fleet.aries('rollback', '--json')
  t.match(JSON.parse(back.stdout), { release: first, sentBytes: 0 })
  t.equal(await ask(), 'one')
  await serves('one')
  t.same(await stop(), answersOf('one', 'two'))
  t.match((await fleet.aries('rollback')).stderr, 'there is no earlier release')
  t.notMatch((await fleet.aries('status')).stdout, /refused|differ|restart of/)
})

await step(
  'no task calls a method that its worker lacks, in a rollback and in its reversal',
  async (t) => {
    const call = "await context.workers.get('desk', 'k0').call.added()"
    fleet.write({
      ...code('two', { members: "added() { return 'two' }" }),
      'hello.js': `export default async (_, context) => new Response('hello ' + ${call})`,
    })
    const second = await fleet.push()
    await serves('two')
    const stop = watch(web, ['/hello'], 50)
    for (const name of [[], [second], []])
      t.match(await fleet.aries('rollback', ...name), { code: 0 })
    await serves('one')
    t.same(await stop(), ['hello one', 'hello two'])
  },
)

await step('if one member objects, nothing changes', async (t) => {
  const refusal = async (files: Record<string, string | Buffer>): Promise<string> => {
    fleet.write({
      'config/aries.yaml': config(),
      'config/cluster.yaml': clusterFile(1, 2),
      ...code('bad'),
      ...files,
    })
    const { code: exitCode, stderr } = await fleet.aries('push')
    t.equal(exitCode, 1)
    return stderr
  }
  const stop = watch(web, PATHS, 500)
  t.match(
    await refusal({
      'hello.js':
        "\nif (!process.env.ONLY_ON_A) throw new Error('no secret')\nexport default () => {}",
    }),
    /\n {2}n2: .*task hello does not load: hello.js:2.*no secret.*\n {2}ARIES_E_RELEASE_REFUSED/,
  )
  t.match(
    await refusal({
      'config/aries.yaml': config(`  - { path: /a, respond: { body: "\${ONLY_ON_A}" } }`),
    }),
    /f1, n2: config\/aries.yaml:12:\d+: the environment variable ONLY_ON_A is not set/,
  )
  t.match(
    await refusal({ 'config/aries.yaml': config('', 'sqlite:../data/a.db') }),
    /aries.yaml:1:8: store: a push cannot change the store.*configuration of each machine/,
  )
  t.match(
    await refusal({ 'config/aries.yaml': config(`key: \${STORE}`) }),
    'a push cannot change the cluster key',
  )
  t.match(
    await refusal({ 'config/cluster.yaml': clusterFile(2, 2).replace('shop', 'other') }),
    'the name of a running cluster cannot change',
  )
  t.match(await refusal({ 'config/cluster.yaml': clusterFile(1, 3) }), 'its epoch is still 1')
  t.match(
    await refusal({ 'node_modules/fast/fast.node': 'MZ' }),
    'n1, n2: node_modules/fast/fast.node: this add-on is for win32',
  )
  rmSync(join(fleet.project, 'node_modules/fast'), { recursive: true })
  t.same(await stop(), answersOf('one'))
})

await step('code that fails its trial is undone', async (t) => {
  const stop = watch(web, DESKS, 100)
  fleet.write(code('bad', { fetch: "throw new Error('a bug')" }))
  const { code: exitCode, stderr } = await fleet.aries('push', '--trial', '10m')
  t.equal(exitCode, 1)
  t.match(stderr, new RegExp(`is undone, and the cluster keeps ${first}:.*a bug`, 's'))
  t.notMatch(stderr, 'restore the old files')
  await stop()
  t.same(await served(), answersOf('one'))
  t.match((await fleet.history())[0], { outcome: 'undone' })
  t.notMatch((await fleet.aries('status')).stdout, /refused|a push tries/)
})

await step(
  'a second push is refused, and a power cut in the middle keeps the accepted release',
  async (t) => {
    fleet.write(code('three'))
    const running = fleet.begin('push', '--trial', '10m')
    await until('the trial runs', () => running.stderr().includes('so far'), PATIENCE_MS)
    t.match(await fleet.aries('push'), { code: 1, stderr: 'ARIES_E_PUSH_RUNS' })
    running.kill('SIGKILL')
    await fleet.cutPower()
    await Promise.all([start('f1'), start('n1'), start('n2')])
    await serves('one')
    t.match((await fleet.history())[0], { outcome: 'interrupted' })
  },
)

await step('a change of routes starts no process', async (t) => {
  const pids = async (): Promise<number[]> => {
    const { status } = JSON.parse((await fleet.aries('status', '--json')).stdout)
    return status.flatMap(({ processes }: { processes: { pid: number }[] }) =>
      processes.map(({ pid }) => pid),
    )
  }
  await Promise.all([ready('n1'), ready('n2')])
  const before = await pids()
  fleet.write({
    ...code('one'),
    'config/aries.yaml': config('  - { path: /new, respond: { body: new } }\nlog: { level: warn }'),
  })
  const { stdout, stderr } = await fleet.aries('push', '--trial', '0')
  t.match(stderr, 'routes added: /new')
  t.match(stdout, 'a restart is needed for log: run `aries restart f1 n1 n2`')
  t.equal(await get(web, '/new'), 'new')
  t.same(await pids(), before)
})

await step(
  'a machine that was away fetches the release before it is ready, and no push takes it back',
  async (t) => {
    fleet.write({ 'config/aries.yaml': config(), 'config/cluster.yaml': clusterFile(2, 3) })
    await fleet.push('--yes')
    fleet.write(code('four'))
    const { stdout } = await fleet.aries('push', '--trial', '0')
    t.match(stdout, 'n3 is away')
    fleet.setUp('c', { 'cluster.yaml': clusterFile(2, 3) })
    await start('n3')
    await ready('n3')
    t.ok(fleet.releasesOn('c').includes((await fleet.history())[0]!.release))
    t.match(await fleet.aries('move', 'desk/k1', 'n3'), { code: 0 })
    t.equal(await get(web, '/desk/k1'), 'desk four')

    t.match(await fleet.aries('rollback', first.slice(0, 6)), {
      code: 0,
      stdout: 'on f1, n1, n2, n3',
    })
    await serves('one')
    fleet.write({
      ...code('five', { members: 'static version = 2\n static migrate() {}' }),
      'config/cluster.yaml': clusterFile(1, 2),
    })
    t.match(await fleet.aries('push', '--trial', '0'), {
      stderr: 'the cluster file is ignored: it has epoch 1, and the cluster has 2',
      stdout: 'on f1, n1, n2, n3',
    })
    await serves('five')
  },
)

await step('a rollback is refused if a state is too new for it', async (t) => {
  t.match(await fleet.aries('rollback'), {
    code: 1,
    stderr: /is refused.*its state has version 2/s,
  })
  t.same(await served(), answersOf('five'))
  t.notOk(
    existsSync(fleet.pathOn('a', 'releases', first, 'data')),
    'nothing is written into a release',
  )
  t.ok(
    Object.values(MACHINE).some((machine) => existsSync(fleet.pathOn(machine, 'data/jobs'))),
    'the output of the job is on the machine that has run it',
  )
})

await step('a backup serves at a new address, and the old server is not used again', async (t) => {
  // A copy of the files has the id of its original.
  const copy = await startPostgres({ standbyOf: postgres })
  t.teardown(() => copy.stop())
  await administer(copy, 'SELECT pg_promote()')
  const push = (name: string, store?: string): Promise<string> => {
    const route = `  - { path: /name, respond: { body: ${name} } }`
    fleet.write({ 'config/aries.yaml': config(route, store) })
    return fleet.push('--yes')
  }
  fleet.write(code('five', { members: 'static version = 2\n static migrate() {}' }))
  await push('later')

  await fleet.cutPower('n1', 'n2', 'n3')
  const moved = { 'aries.yaml': `${MACHINE_CONFIG}store: ${copy.url}\n` }
  for (const machine of ['a', 'b']) fleet.setUp(machine, moved)
  await Promise.all([start('n1'), start('n2')])
  await Promise.all([ready('n1'), ready('n2')])
  await start('n3').catch(() => undefined)
  const isRefused = (): boolean => /n3 uses \S+, which is not the store of n/.test(fleet.log)
  await until('n3 has decided', () => isRefused() || isOk(ADMIN.n3, '/readyz'), PATIENCE_MS)
  t.ok(isRefused(), 'the machine that was forgotten does not serve from the old server')

  await postgres.halt()
  fleet.setUp('c', moved)
  await start('n3')
  await ready('n3')
  await serves('five')
  t.equal(await get(web, '/name'), 'later', 'the older ledger of the backup takes no release back')
  await push('moved', `postgres://aries@${new URL(copy.url).host}/postgres`)
  t.equal(await get(web, '/name'), 'moved')
  t.match(await fleet.aries('rollback'), { code: 0 }, 'to a release with the old address')
  t.equal(await get(web, '/name'), 'later')
})
