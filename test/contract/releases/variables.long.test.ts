/** `aries env`: the variables reach all code of the project, and nothing else. */
import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { startAries } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY, PATIENCE_MS, watch } from './fleet.ts'

t.setTimeout(900_000)
const SLOW = { timeout: PATIENCE_MS }
const fleet = new Fleet(t)
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const [web, front, n1, n2, ...ports] = (await freePorts(10)) as [
  number,
  number,
  number,
  number,
  ...number[],
]
const cluster = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${n1} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[3]}, data: ${ports[4]}, admin: ${n2} }
`
// The URL leaves as much as possible to the variables of the machine.
const { port, password } = new URL(postgres.url)
const PGPASSFILE = join(fleet.root, 'pgpass')
writeFileSync(PGPASSFILE, `other:*:*:*:wrong\n127.0.0.1:${port}:*:aries:${password}\n`, {
  mode: 0o600,
})
const OF_MACHINES = {
  PGPASSFILE,
  PGPORT: port,
  PGUSER: 'aries',
  PGDATABASE: 'postgres',
  ARIES_CLUSTER_KEY: '',
}
const RUNS = join(fleet.root, 'runs')
const keyFile = (machine: string): string => join(fleet.root, machine, 'etc/aries.key')

function setUp(key: string): void {
  for (const machine of ['a', 'b']) {
    fleet.setUp(machine, {
      'aries.yaml': 'keyFile: ./aries.key\nreleases: { folder: ../var }\n',
      'cluster.yaml': cluster,
      'aries.key': key,
    })
    chmodSync(keyFile(machine), 0o600)
  }
}

const startB = () => fleet.start('b', 'n2', n2, { ...OF_MACHINES, SECRET: 'of the machine' })
const startAll = () =>
  Promise.all([
    fleet.start('a', 'f1', front, OF_MACHINES),
    fleet.start('a', 'n1', n1, OF_MACHINES),
    startB(),
  ])

function run(args: string, input = '') {
  const env = { ARIES_CLUSTER_KEY: readFileSync(keyFile('a'), 'utf8').trim() }
  return startAries(args.split(' '), { cwd: fleet.project, env, input }).ended
}

function write(version: string): void {
  const value = (url: string) =>
    `String(process.env[new URL(${url}, 'http://a').search.slice(1)]) // ${version}\n`
  fleet.write({
    'package.json': '{"type":"module"}',
    'task.js': `export default (request) => new Response(${value('request.url')})`,
    'visits.js': `import { Worker } from 'aries'
export default class extends Worker {
  static schema = ['CREATE TABLE visits(at)']
  fetch(request) {
    this.sql\`INSERT INTO visits VALUES (1)\`
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response(${value('request.url')})
  }
}`,
    'server.js': `import { createServer } from 'node:http'
createServer((request, response) => {
  if (process.env.BREAKS && request.url.includes('?')) response.statusCode = 500
  response.end(${value('request.url')})
}).listen(process.env.PORT, '127.0.0.1')`,
    'config/cluster.yaml': cluster,
    'config/aries.yaml': stringify(
      withHeuristics('none', {
        store: 'postgres://127.0.0.1',
        gossip: { preset: 'lan' },
        front: { shards: 1, shedLagMs: '1m', ownerTimeoutMs: '1m', connectTimeoutMs: '1m' },
        host: { spare: false, leaseMs: '10s' },
        pool: { threads: 1 },
        listeners: [{ http: `127.0.0.1:${web}` }],
        push: { before: `echo "$SECRET $PGPASSWORD" >> ${RUNS}` },
        routes: [
          { path: '/task', task: '../task.js' },
          { path: '/worker/:key', worker: '../visits.js' },
          { path: '/*', command: 'node server.js' },
        ],
      }),
    ),
  })
}

/** The different values that tasks, workers and copies have. */
async function valuesOf(
  name: string,
  paths = ['/task', '/worker/a', '/worker/b', '/copy'],
): Promise<string[]> {
  const asked = paths.flatMap((path) =>
    Array.from({ length: 4 }, () => get(web, `${path}?${name}`)),
  )
  return [...new Set(await Promise.all(asked))]
}

const untilServes = (secret: string) =>
  until(
    `all code has ${secret}`,
    async () => (await valuesOf('SECRET')).join() === secret,
    PATIENCE_MS,
  )

setUp(KEY)
write('one')
await startAll()

await t.test('the first push and its migration have the variables', SLOW, async (t) => {
  const heroku = String.raw`PGHOST=/nowhere
PGPORT=1
PGUSER=shop
PGPASSWORD=of-the-shop
PGPASSFILE=/nowhere
PGSSLMODE=verify-full
PGOPTIONS='-c default_transaction_read_only=on'
NODE_OPTIONS='--title=shop'
TMPDIR=/nowhere
PORT=80
ARIES_LOG=nonsense
PEM="it's\n\$5"
`
  t.match(await run('env import -', heroku), {
    code: 0,
    stdout: /set PGHOST.*the first push starts with these variables/s,
    stderr: /^cluster shop at .*left out.*: PORT, ARIES_LOG/s,
  })
  t.match(await run('env set SECRET', 'first-secret\n'), { code: 0 })
  t.match(await run('push --trial 0'), { code: 0, stderr: /^(?!.*lack the variables)/s })
  t.equal(readFileSync(RUNS, 'utf8'), 'first-secret of-the-shop\n')
  await untilServes('first-secret')
  t.same(await valuesOf('PEM'), ["it's\n$5"])
  t.same(await valuesOf('NODE_OPTIONS', ['/copy']), ['--title=shop'])
  t.same(await valuesOf('NODE_OPTIONS', ['/task', '/worker/a']), ['undefined'])
  const stored = await administer(
    postgres,
    "SELECT * FROM aries_meta WHERE name = 'front releases'",
  )
  t.match(JSON.stringify(stored), /SECRET\W+sealed /, 'a backup of the store has them')
})

await t.test(
  "the project's PostgreSQL variables do not steer the store of a host",
  SLOW,
  async (t) => {
    await administer(
      postgres,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND usename = 'aries' AND backend_type = 'client backend'",
    )
    await untilServes('first-secret')
    t.same(await valuesOf('PGPASSWORD'), ['of-the-shop'])
  },
)

await t.test('the list has no values, and says where a machine has its own', SLOW, async (t) => {
  const { stdout } = await run('env list')
  t.match(stdout, /^SECRET +wins over the machine's value on n2$/m)
  t.notMatch(stdout, /first-secret|of-the-shop/)
  t.match(await run('env set SECRET', 'first-secret'), { code: 0, stdout: /nothing has changed/ })
  t.match(await run('env unset SECRT'), { code: 1, stderr: /there is no variable SECRT/ })
  t.match(await run('env set LARGE', 'x'.repeat(100_000)), { code: 1, stderr: /limit/ })
})

await t.test('a change that fails its trial is undone', SLOW, async (t) => {
  const stop = watch(web, ['/copy?SECRET'], 5)
  const outcome = await run('env import - --trial 30s', 'BREAKS=yes\nSECRET=refused-secret')
  await stop()
  t.match(outcome, { code: 1, stderr: /the change of BREAKS, SECRET is (undone|refused)/ })
  t.same(await valuesOf('SECRET'), ['first-secret'])
})

await t.test(
  'a change fails no request and runs no migration, and a rollback keeps it',
  SLOW,
  async (t) => {
    write('two')
    t.match(await run('push --trial 0'), { code: 0 })
    rmSync(RUNS)
    const stop = watch(web, ['/copy?SECRET', '/task?SECRET', '/worker/a?SECRET'])
    t.match(await run('env set SECRET --trial 1s', 'second-secret'), { code: 0 })
    t.same(await valuesOf('SECRET'), ['second-secret'])
    t.same(await stop(), ['first-secret', 'second-secret'])
    t.throws(() => readFileSync(RUNS))
    t.match(await run('rollback'), { code: 0 })
    t.same(await valuesOf('SECRET'), ['second-secret'])
    const history = JSON.parse((await run('releases --json')).stdout)
    t.match(history, [
      { kind: 'rollback', release: history.at(-1).release },
      { kind: 'env', variables: 'SECRET' },
    ])
  },
)

await t.test('a node that has hung during a forced change catches up', SLOW, async (t) => {
  fleet.signal('n2', 'SIGSTOP')
  const outcome = await run('env set SECRET --force --trial 0', 'third-secret')
  fleet.signal('n2', 'SIGCONT')
  t.match(outcome, { code: 0, stdout: /n2 is (away|left behind)/ })
  const isSettled = async (): Promise<boolean> => {
    const { stdout } = await run('status')
    return (
      /n2 .*alive/.test(stdout) &&
      !/deploy|suspect|dead/.test(stdout) &&
      (await copySecrets()).join() === 'third-secret,third-secret'
    )
  }
  await until('both copies have the new value', isSettled, PATIENCE_MS)
  await untilServes('third-secret')
})

await t.test(
  'a node that was away starts with the new values, also without its store',
  SLOW,
  async (t) => {
    await fleet.cutPower('n2')
    t.match(await run('env set SECRET --force --trial 0', 'fourth-secret'), { code: 0 })
    await fleet.cutPower('n1')
    await postgres.halt()
    await startB()
    const answers = new Set<string>()
    const isServed = async (): Promise<boolean> =>
      answers.add(await get(web, '/copy?SECRET')).has('fourth-secret')
    await until('its copy serves', isServed, PATIENCE_MS)
    t.notOk(answers.has('third-secret'))
    await postgres.restart()
    await fleet.start('a', 'n1', n1, OF_MACHINES)
    await untilServes('fourth-secret')
  },
)

async function copySecrets(): Promise<string[]> {
  const asked = [n1, n2].map(async (admin) => {
    const { stdout } = await run(`status --json --admin 127.0.0.1:${admin}`)
    return Array.from(stdout.matchAll(/"command": ?"web"[^}]*?"port": ?(\d+)/g), ([, port]) =>
      Number(port),
    )
  })
  const ports = new Set((await Promise.all(asked)).flat())
  return Promise.all(Array.from(ports, (port) => get(port, '/copy?SECRET')))
}

await t.test('no file, log or argument list has a value', SLOW, async (t) => {
  const secrets = /(first|refused|second|third|fourth)-secret/
  const folders = [fleet.pathOn('a'), fleet.pathOn('b'), postgres.data]
  t.equal(String(spawnSync('grep', ['-rlE', secrets.source, ...folders]).stdout), '')
  t.notMatch(fleet.log, secrets)
  t.notMatch(String(execFileSync('ps', ['-eww', '-o', 'args'])), secrets)
})

await t.test('the values outlast a rotation, on the disks and in the store', SLOW, async (t) => {
  t.match(
    await run(
      `keys rotate --config ${join(fleet.root, 'a/etc/aries.yaml')} --admin 127.0.0.1:${front}`,
    ),
    { code: 0 },
  )
  t.notMatch(readFileSync(keyFile('b'), 'utf8'), KEY)
  await fleet.cutPower()
  // A new machine has only the key, and gets the values from the other one.
  execFileSync('chmod', ['-R', 'u+w', fleet.root])
  rmSync(fleet.pathOn('a'), { recursive: true })
  await startAll()
  await untilServes('fourth-secret')

  await fleet.cutPower()
  execFileSync('chmod', ['-R', 'u+w', fleet.root])
  for (const machine of ['a', 'b']) rmSync(fleet.pathOn(machine), { recursive: true })
  await startAll()
  t.match(await run('push --trial 0'), { code: 0, stderr: /variables from the store: .*SECRET/ })
  t.equal(readFileSync(RUNS, 'utf8'), 'fourth-secret of-the-shop\n')
  await untilServes('fourth-secret')
})

await t.test(
  'after the loss of the key, no code runs until the values are set again',
  SLOW,
  async (t) => {
    await fleet.cutPower()
    setUp('another key, which has never sealed a value')
    await startAll()
    t.match(
      fleet.log,
      /the node waits, because the values of .* are sealed with a cluster key that this member lacks/,
    )
    const rows: { name: string }[] = JSON.parse((await run('env list --json')).stdout)
    t.match(
      rows.find(({ name }) => name === 'SECRET'),
      { name: 'SECRET', unreadableOn: ['n1', 'n2'] },
    )
    t.match(
      await run(
        'env import -',
        rows.map(({ name }) => `${name}=${name === 'SECRET' ? 'anew' : ''}\n`).join(''),
      ),
      { code: 0 },
    )
    await untilServes('anew')
    t.match(await run('env unset SECRET PEM --trial 0'), {
      code: 0,
      stdout: /^unset SECRET, PEM\n/,
    })
    t.same(await valuesOf('PEM'), ['undefined'])
  },
)
