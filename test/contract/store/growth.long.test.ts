/** One machine with SQLite becomes three with PostgreSQL, in the order of `aries setup`. Then all of them lose their power. */

import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import t from 'tap'
import { stringify } from 'yaml'
import { cleanEnv, MAIN, startAries } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  Machines,
  STORE_ADDRESS,
  SWITCH_ADDRESS,
  SWITCH_SUBNET,
} from '../../helpers/machines.ts'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { backgroundOf, mustTakeTurns, ticksIn } from '../commands/background.ts'
import { Fleet, get, isOk, KEY } from '../releases/fleet.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (!canMakeMachines()) {
  t.plan(0, 'needs network namespaces')
  process.exit(0)
}

const PATIENCE_MS = 60_000
const WEB = 8080
/** Longer than requests usually wait for a worker, or for a copy whose node is away. */
const PAUSE_MS = 31_000
/** A request that waited for the start of a copy would take at least so long. */
const START_MS = 3_000

t.setTimeout(0)
const machines = await Machines.start(2)
const postgres = await startPostgres({ at: { host: STORE_ADDRESS, from: SWITCH_SUBNET } })
t.teardown(async () => {
  await postgres.stop()
  await machines.stop()
})
const fleet = new Fleet(t)
/** The first machine is the network of this test, so that its loopback can be reached. */
const HOSTS = [SWITCH_ADDRESS, machines.address(0), machines.address(1)]
const FILE = fleet.pathOn('m1', '.aries/aries.db')

const clusterOf = (epoch: number, hosts: readonly string[]): string =>
  stringify({
    cluster: 'shop',
    epoch,
    fronts: hosts.map((host, i) => ({ id: `f${i + 1}`, host, gossip: 7100, admin: 7300 })),
    nodes: hosts.map((host, i) => ({
      id: `n${i + 1}`,
      host,
      gossip: 7101,
      data: 7201,
      admin: 7301,
    })),
  })
const MACHINE_CONFIG = 'keyFile: ../var/aries.key\nreleases: { folder: ../var }\n'
const GROWN = {
  'aries.yaml': `${MACHINE_CONFIG}store: ${postgres.url}\n`,
  'cluster.yaml': clusterOf(2, HOSTS),
}

function start(id: string, host = HOSTS[Number(id[1]) - 1]): Promise<void> {
  const [isFront, number] = [id[0] === 'f', Number(id[1])]
  const wrapper = number === 1 ? [] : machines.on(number - 2)
  const admin = `${host}:${isFront ? 7300 : 7301}`
  return fleet.start(`m${number}`, id, admin, {}, wrapper, isFront ? ['--supervise'] : [])
}

function onMachine(machine: string, args: string[], input = '') {
  const cwd = join(fleet.root, machine, 'etc')
  return startAries(args, { cwd, env: { ARIES_CLUSTER_KEY: KEY }, input }).ended
}
const FIRST_CONFIG = join(fleet.root, 'm1/etc/aries.yaml')
const moveStore = (url = postgres.url) =>
  startAries(['move-store', '--config', FIRST_CONFIG], {
    cwd: join(fleet.root, 'm1/etc'),
    input: `${url}\n`,
  }).ended

const serverOf = (version: string): string => `import { createServer } from 'node:http'
const server = createServer((_, response) => response.end('${version} ' + process.env.COLOR))
setTimeout(() => server.listen(process.env.PORT, 'localhost'), ${START_MS})
`

const COUNTER = `import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.state.set('n', (this.state.get('n') ?? 0) + 1)
    return Response.json(this.state.get('n'))
  }
}`

/** Sends POSTs, which are never repeated. The returned function stops that. */
function keepPosting(path: () => string, host = HOSTS[0]) {
  const answers: string[] = []
  let [isOver, longestMs] = [false, 0]
  const running = (async () => {
    for (; !isOver; await sleep(20, undefined, { ref: false })) {
      const beganMs = performance.now()
      const answer = await fetch(`http://${host}:${WEB}${path()}`, { method: 'POST' })
        .then(
          async (response) => (response.ok ? '' : `${response.status} `) + (await response.text()),
        )
        .catch(() => 'no response')
      answers.push(answer)
      longestMs = Math.max(longestMs, Math.round(performance.now() - beganMs))
    }
  })()
  return async () => {
    isOver = true
    await running
    return { answers, kinds: [...new Set(answers)], longestMs }
  }
}

const untilReady = (...ids: string[]) =>
  Promise.all(
    ids.map((id) => {
      const at = `${HOSTS[Number(id[1]) - 1]}:${id[0] === 'f' ? 7300 : 7301}`
      return until(`${id} is ready`, () => isOk(at, '/readyz'), PATIENCE_MS)
    }),
  )

fleet.write({
  'config/cluster.yaml': clusterOf(1, ['127.0.0.1']),
  'config/aries.yaml': stringify(
    withHeuristics('none', {
      store: 'sqlite:../.aries/aries.db',
      gossip: { preset: 'lan' },
      front: { shards: 1, shedLagMs: '1m' },
      host: { spare: false },
      listeners: [{ http: `0.0.0.0:${WEB}` }],
      backends: { chat: { command: 'node server.mjs', count: 1 } },
      commands: { clock: 'node job.mjs' },
      routes: [
        { path: '/counter/:key', worker: '../counter.mjs' },
        { path: '/chat', backend: 'chat' },
        { path: '/*', command: 'node server.mjs' },
      ],
    }),
  ),
  'server.mjs': serverOf('v1'),
  'counter.mjs': COUNTER,
  'job.mjs': backgroundOf(fleet.root, 'v1'),
})
for (const machine of ['m1', 'm2', 'm3', 'bare']) {
  fleet.setUp(machine, {
    'aries.yaml': MACHINE_CONFIG,
    'cluster.yaml': clusterOf(1, ['127.0.0.1']),
  })
  mkdirSync(fleet.pathOn(machine))
  writeFileSync(fleet.pathOn(machine, 'aries.key'), KEY, { mode: 0o600 })
}
await Promise.all(['f1', 'n1'].map((id) => start(id, '127.0.0.1')))
await fleet.push()
const setting = onMachine('m1', ['env', 'set', 'COLOR', '--trial', '0'], 'red')
t.match(await setting, { code: 0 })

await t.test('a variable that names a service at localhost is refused', async (t) => {
  fleet.setUp('m1', {
    'aries.yaml': MACHINE_CONFIG,
    environment: 'REDIS_URL=redis://:secret@localhost:6379\n',
  })
  const env = { ARIES_CLUSTER_KEY: KEY, ARIES_ENVIRONMENT_FILE: 'environment' }
  const check = (...allowed: string[]) =>
    startAries(['check-growth', '--config', FIRST_CONFIG, ...allowed], {
      cwd: join(fleet.root, 'm1/etc'),
      env,
    }).ended
  const { stderr } = await check()
  t.match(stderr, /REDIS_URL in the environment file of the machine names a service at localhost/)
  t.notMatch(stderr, /secret/)
  t.match(await check('REDIS_URL'), { code: 0 })
})

await t.test('a database with the data of a cluster is refused', async (t) => {
  await administer(postgres, 'CREATE DATABASE other')
  const url = postgres.url.replace(/postgres$/, 'other')
  await administer(
    { url },
    'CREATE TABLE aries_meta (name text PRIMARY KEY, value text NOT NULL)',
    "INSERT INTO aries_meta VALUES ('cluster', 'shop')",
  )
  t.match(await moveStore(url), { code: 1, stderr: /already has the data of a cluster/ })
})

await t.test(
  'the cluster grows under load, although its first attempt fails, and its second is killed',
  async (t) => {
    let keys = 0
    const clients = {
      web: keepPosting(() => '/'),
      chat: keepPosting(() => '/chat'),
      counter: keepPosting(() => '/counter/a'),
      fresh: keepPosting(() => `/counter/${keys++}`),
    }
    t.match(await moveStore(), { code: 0, stdout: /has a copy/ })
    for (const machine of ['m2', 'm3']) fleet.setUp(machine, GROWN)
    await start('n2')
    fleet.setUp('m1', GROWN)

    await administer(postgres, 'ALTER TABLE aries_nodes ADD CONSTRAINT broken CHECK (false)')
    t.match(await moveStore(), { code: 1, stderr: /serves from SQLite/ })
    t.equal(await get(WEB, '/counter/late'), '1')
    await administer(postgres, 'ALTER TABLE aries_nodes DROP CONSTRAINT broken')

    // The last commit of the move comes after the seal of the file.
    await administer(
      postgres,
      "CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(60); RETURN NULL; END'",
      'CREATE CONSTRAINT TRIGGER hang AFTER INSERT ON aries_nodes INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION hang()',
    )
    const moving = moveStore()
    const hanging = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    const hangs = async () => (await administer(postgres, `SELECT ${hanging}`)).length > 0
    await until('the last commit hangs', hangs, PATIENCE_MS)
    await fleet.cutPower('n1')
    await administer(
      postgres,
      `SELECT pg_terminate_backend(pid) ${hanging}`,
      'DROP FUNCTION hang CASCADE',
    )
    using old = new DatabaseSync(FILE)
    t.throws(() => old.exec('DELETE FROM aries_workers'), /only a backup/)
    await sleep(PAUSE_MS)
    t.notOk(await isOk(`${HOSTS[1]}:7301`, '/readyz'), 'PostgreSQL is closed, too')
    await start('n1')
    t.match(await moving, { code: 0, stdout: /stays as a backup/ })
    await Promise.all(['n3', 'f2', 'f3'].map((id) => start(id)))
    await untilReady('n1', 'n2', 'n3', 'f2', 'f3')
    t.match(await moveStore(), { code: 0, stdout: 'the store is in PostgreSQL\n' })

    const [web, chat, counter, fresh] = await Promise.all(
      Object.values(clients).map((end) => end()),
    )
    t.comment(`longest waits: ${[web, chat, counter, fresh].map((each) => each!.longestMs)} ms`)
    t.same([web!.kinds, chat!.kinds, fresh!.kinds], [['v1 red'], ['v1 red'], ['1']])
    t.ok(web!.longestMs < START_MS, 'no request has waited for a copy')
    t.same(counter!.answers.filter((answer, i) => answer !== String(i + 1)).slice(0, 3), [])
    t.same([await get(WEB, '/counter/0'), await get(WEB, '/counter/late')], ['2', '2'])
    mustTakeTurns(t, fleet.root)
    t.notOk(existsSync(fleet.pathOn('m1', 'moving-store')))
  },
)

await t.test('the status says whether a machine may die', async (t) => {
  const status = () => onMachine('m1', ['status'])
  const untilAnswer = (words: RegExp) =>
    until(`it says ${words}`, async () => words.test((await status()).stdout), PATIENCE_MS)
  const metrics = async () => (await fetch(`http://${HOSTS[0]}:7301/metrics`)).text()
  // The machines of this test share their cores, which may be busy.
  t.match(
    (await status()).stdout,
    /one machine: (unknown, because Aries cannot see|no, because the others lack the CPU)/,
  )
  const url = new URL(postgres.url)
  await administer(postgres, `CREATE ROLE aries_watcher LOGIN PASSWORD '${url.password}'`)
  url.username = 'aries_watcher'
  const watcher = new pg.Client(url.href)
  await watcher.connect()
  await untilAnswer(/no, because the store's standby is behind or away/)
  await watcher.end()
  await untilAnswer(/WARNINGS\n.*the store's monitor or its watcher is away/s)
  const risk = /^aries_node_machine_loss_risk\{.*cause="monitor".* 1$/m
  await until('the metric shows it', async () => risk.test(await metrics()), PATIENCE_MS)
  await administer(postgres, "DELETE FROM aries_meta WHERE name = 'watcher'")
  await until('it is forgotten', async () => !risk.test(await metrics()), PATIENCE_MS)
})

function backupHere(machine: string, input: Buffer, ...args: string[]): Buffer {
  const options = { cwd: join(fleet.root, machine, 'etc'), env: cleanEnv(), input }
  return execFileSync(process.execPath, [MAIN, 'backup-here', ...args], options)
}
const PASSPHRASE = Buffer.from('a long passphrase\n')
/** Workers on all nodes. */
const SPREAD = Array.from({ length: 12 }, (_, i) => `/counter/spread${i}`)
let backup: Buffer

await t.test('any machine makes the backups of PostgreSQL', async (t) => {
  await Promise.all(SPREAD.map((path) => get(WEB, path)))
  backup = backupHere('m2', PASSPHRASE, 'send')
  const folder = join(fleet.root, 'daily')
  mkdirSync(folder)
  t.match(await onMachine('m3', ['backup-here', 'daily', folder]), { code: 0 })
  t.match(readdirSync(folder), { length: 1, 0: /\.db$/ })
  using copy = new DatabaseSync(join(folder, readdirSync(folder)[0]!))
  t.ok(copy.prepare("SELECT 1 FROM aries_workers WHERE key = 'late'").get())
})

await t.test('a machine serves alone without the store, and then catches up', async (t) => {
  await fleet.cutPower('f2', 'n2')
  fleet.write({ 'server.mjs': serverOf('v2'), 'config/cluster.yaml': GROWN['cluster.yaml'] })
  await until('the push works without them', () => fleet.push().then(Boolean), PATIENCE_MS)
  await fleet.cutPower()
  await postgres.halt('immediate')
  const servesOnlyNew = async (): Promise<boolean> => {
    const answers = await Promise.all(Array.from({ length: 40 }, () => get(WEB, '/', HOSTS[1])))
    return answers.every((answer) => answer === 'v2 red')
  }
  const { length: ticks } = ticksIn(fleet.root)

  await Promise.all([start('f2'), start('n2')])
  await until('it serves', async () => (await get(WEB, '/', HOSTS[1])) === 'v1 red', PATIENCE_MS)
  const web = keepPosting(() => '/', HOSTS[1])
  const { status } = JSON.parse((await onMachine('m2', ['status', '--json'])).stdout)
  t.match(status.find(({ id }: { id: string }) => id === 'n2').copies, { length: 1 })
  t.equal(ticksIn(fleet.root).length, ticks, 'no background process runs')

  await start('n3')
  await until('n3 serves', async () => (await get(WEB, '/', HOSTS[1])) === 'v2 red', PATIENCE_MS)
  await until('old code gets no requests beside new code', servesOnlyNew, PATIENCE_MS)
  fleet.setUp('m3', { ...GROWN, 'cluster.yaml': clusterOf(3, HOSTS.slice(0, 2)) })
  const hasEnded = () => isOk(`${HOSTS[2]}:7301`, '/healthz').then(() => false, Boolean)
  await until('the removed node has ended', hasEnded, PATIENCE_MS)
  await postgres.restart()
  await start('n1')
  await untilReady('n1', 'n2')
  await until(
    'n2 runs the new release',
    async () => {
      const statuses = JSON.parse((await onMachine('m2', ['status', '--json'])).stdout).status
      const { copies } = statuses.find(({ id }: { id: string }) => id === 'n2')
      return (
        copies.every(({ generation }: { generation: number }) => generation > 1) && servesOnlyNew()
      )
    },
    PATIENCE_MS,
  )
  t.equal(await get(WEB, '/counter/late', HOSTS[1]), '3')
  await until('the background process runs', () => ticksIn(fleet.root).length > ticks, PATIENCE_MS)
  t.same((await web()).kinds, ['v1 red', 'v2 red'])
  mustTakeTurns(t, fleet.root)
})

await t.test('the backup is restored as one machine with SQLite', async (t) => {
  await Promise.all([fleet.cutPower(), postgres.halt()])
  backupHere('bare', Buffer.concat([PASSPHRASE, backup]), 'restore', fleet.pathOn('bare'))
  cpSync(fleet.pathOn('bare', 'restored/settings'), join(fleet.root, 'bare/etc'), {
    recursive: true,
  })
  await Promise.all([fleet.start('bare', 'f1', 7300), fleet.start('bare', 'n1', 7301)])
  await until('it serves', async () => (await get(WEB, '/')) === 'v1 red', PATIENCE_MS)
  const counts = await Promise.all(SPREAD.map((path) => get(WEB, path)))
  t.same([...new Set(counts)], ['2'])
})
