/** Scheduled commands, `aries run --` and consoles on two machines with PostgreSQL. */
import { exec, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import t from 'tap'
import { stringify } from 'yaml'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { isAlive } from '../../helpers/exit.ts'
import { freePorts } from '../../helpers/ports.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { relayTo } from '../../helpers/store-relay.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, KEY, MACHINE_CONFIG } from '../releases/fleet.ts'
import { openConsole } from './console.ts'

const WAIT_MS = 25_000
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const relay = await relayTo(t, postgres)
const fleet = new Fleet(t)
const [web, ...ports] = await freePorts(9)
const admins = { f1: ports[1]!, n1: ports[3]!, n2: ports[6]! }
const cluster = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[3]}, data: ${ports[4]} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[5]}, admin: ${ports[6]}, data: ${ports[7]} }
`
for (const [machine, { url }] of Object.entries({ a: postgres, b: relay }))
  fleet.setUp(machine, {
    'cluster.yaml': cluster,
    'aries.yaml': `${MACHINE_CONFIG}store: ${url}\n`,
  })
const env = { DATABASE_URL: postgres.url }
await Promise.all([
  fleet.start('a', 'f1', admins.f1),
  fleet.start('a', 'n1', admins.n1, env),
  fleet.start('b', 'n2', admins.n2, env),
])

const at = (name: string): string => join(fleet.root, name)
const YEARLY = '0 0 1 1 *'

function configure(schedules: object = {}, more: object = {}): void {
  const settings = {
    ...more,
    gossip: { preset: 'lan' },
    host: { spare: false, leaseMs: '5s' },
    jobs: { keep: 16 },
    listeners: [{ http: `127.0.0.1:${web}` }],
    routes: [{ path: '/*', respond: { status: 200 } }],
    schedules: { long: { command: 'sh long.sh', cron: YEARLY, pin: 'n2' }, ...schedules },
  }
  fleet.write({ 'config/aries.yaml': stringify(withHeuristics('none', settings)) })
}

async function lastRunOf(name: string): Promise<{ id: string; outcome: string } | undefined> {
  const response = await fetch(`http://127.0.0.1:${admins.n1}/api/schedules`)
  const all = (await response.json()) as { name: string; runs: [] }[]
  return all.find((each) => each.name === name)?.runs.at(0)
}

/** The run goes on until the file `go` exists, and then reads a file of its release. */
async function startLong(): Promise<{ id: string; pid: number }> {
  for (const name of ['go', 'long']) rmSync(at(name), { force: true })
  const { code, stdout, stderr } = await fleet.aries('schedules', 'long', '--run', '--json')
  if (code !== 0) throw new Error(stderr)
  const pidOf = (): number => (existsSync(at('long')) ? Number(readFileSync(at('long'))) : 0)
  await until('it runs', () => pidOf() > 0, WAIT_MS)
  return { id: JSON.parse(stdout).id, pid: pidOf() }
}

async function shell(script: string): Promise<string> {
  const line = `aries() { ${process.execPath} ${MAIN} "$@"; }; ${script}`
  const options = { cwd: fleet.project, env: cleanEnv({ ARIES_CLUSTER_KEY: KEY }), timeout: 60_000 }
  return (await promisify(exec)(line, options)).stdout
}

fleet.write({
  'config/cluster.yaml': cluster,
  version: 'v0',
  'long.sh': `echo $$ > ${at('long')}\nuntil [ -e ${at('go')} ]; do sleep 0.1; done\ncat version\n`,
})
configure()
await fleet.push()
const idle = openConsole(t, fleet, '--node n1 -- cat')
await idle.shows(/cluster shop/)
const frozen = openConsole(t, fleet, `--node n1 -- 'echo program=$$.; exec sleep 600'`)
const frozenPid = Number(await frozen.shows(/program=(\d+)\./))
process.kill(Number(await frozen.shows(/client=(\d+)/)), 'SIGSTOP')
t.teardown(() => void frozen.child.kill('SIGCONT'))
// Longer than a console may be silent.
const idleEnough = sleep(45_000)

/** Resolves when the command has begun, and its connection is cut. */
async function cutOff(line: string, input: 'pipe' | 'ignore') {
  const way = await relayTo(t, { ...postgres, url: `http://127.0.0.1:${admins.n1}/` })
  const args = [MAIN, 'run', '--admin', new URL(way.url).host, '--node', 'n1', '--', line]
  const child = spawn(process.execPath, args, {
    env: cleanEnv({ ARIES_CLUSTER_KEY: KEY }),
    stdio: [input, 'pipe', 'pipe'],
  })
  t.teardown(() => void child.kill('SIGKILL'))
  const ended = Promise.all([once(child, 'exit'), text(child.stderr!)])
  child.stdin?.write('the first half\n')
  await once(child.stdout!, 'data')
  way.cut()
  return { repair: way.repair, ended: ended.then(([[code], stderr]) => ({ code, stderr })) }
}

// A job waits half a minute for its reader, and then drops output.
const dump = await cutOff(
  `echo; until [ -e ${at('cut')} ]; do sleep 0.1; done; head -c 20000000 /dev/zero; touch ${at('dumped')}`,
  'ignore',
)
writeFileSync(at('cut'), '')
const dumped = until('it has gone on', () => existsSync(at('dumped')), 55_000).then(dump.repair)

await t.test('psql works in a console, and Ctrl-C cancels its query', async (t) => {
  const { shows, type, ended } = openConsole(t, fleet, `--node n2 -- 'psql -n $DATABASE_URL'`)
  await shows(/postgres=# /)
  type("DO $$ BEGIN RAISE NOTICE 'asleep-%', 1 + 1; PERFORM pg_sleep(600); END $$;\r")
  await shows(/asleep-2/)
  type('\x03')
  await shows(/canceling statement.*postgres=# /s)
  type('\x04')
  t.equal(await ended, 0)
})

await t.test('a console takes a long paste', async (t) => {
  const { shows, type, ended } = openConsole(t, fleet, `-- 'echo ready; cat; exit 4'`)
  await shows(/ready/)
  for (let i = 0; i < 300; i++) {
    type(`${'x'.repeat(99)}\r`.repeat(10))
    await sleep(1)
  }
  type('the-end\r')
  await shows(/the-end/)
  type('\x04')
  t.equal(await ended, 4)
})

await t.test('a short command on a terminal shows all its output', async (t) => {
  const { shows, ended } = openConsole(t, fleet, '-- echo one two')
  await shows(/one two/)
  t.equal(await ended, 0)
})

await t.test('more input and output than a job keeps pass whole', async (t) => {
  const output = await shell(`head -c 50000000 /dev/urandom > ${at('large')}
    { aries run --node n2 -- 'cat; exit 9' < ${at('large')}; echo $? > ${at('code')}; } | { sleep 2; cmp - ${at('large')}; }
    echo $? $(cat ${at('code')})
    aries run -- head -c 3 < ${at('large')} | wc -c
    aries run -- yes | head -1
    yes | aries run -- head -1; echo $?
    aries run -- sh -c 'echo "$@"' sh -- --json -h`)
  t.equal(output, '0 9\n3\ny\ny\n0\n-- --json -h\n')
})

await t.test('a run keeps its release through twelve pushes, and holds none up', async (t) => {
  const { id } = await startLong()
  for (let i = 1; i <= 12; i++) {
    fleet.write({ version: `v${i}` })
    await fleet.push()
  }
  t.match(await fleet.aries('rollback'), { code: 0 })
  writeFileSync(at('go'), '')
  t.match(await fleet.aries('logs', id, '--follow'), { stdout: /^v0$/ })
})

await t.test(
  'a push that changes only a schedule checks its program, and a rollback does not',
  async (t) => {
    writeFileSync(at('report'), '', { mode: 0o755 })
    configure({ report: { command: at('report'), cron: YEARLY } })
    await fleet.push()
    configure({ report: { command: 'no-such-program', cron: YEARLY } })
    t.match(await fleet.aries('push', '--trial', '0'), { code: 1, stderr: /report cannot start/ })
    configure()
    fleet.write({ version: 'without a report' })
    await fleet.push()
    rmSync(at('report'))
    t.match(await fleet.aries('rollback'), { code: 0 })
  },
)

await t.test('a frequent schedule does not displace the output of a rare one', async (t) => {
  configure({
    rare: { command: 'echo the reason; exit 1', cron: YEARLY },
    ...Object.fromEntries(
      ['a', 'b'].map((name) => [name, { command: `echo >> ${at('ticks')}`, everyMs: '1s' }]),
    ),
  })
  await fleet.push()
  const { id } = JSON.parse((await fleet.aries('schedules', 'rare', '--run', '--json')).stdout)
  writeFileSync(at('ticks'), '')
  await until('many have run', () => readFileSync(at('ticks')).length > 20, WAIT_MS)
  t.match(await fleet.aries('logs', id), { code: 0, stdout: /the reason/ })
})

await t.test('runs go to the machine that has the data of the linked folders', async (t) => {
  const command = `echo $ARIES_NODE >> ${at('nodes')}`
  configure(
    { report: { command, everyMs: '1s' } },
    {
      push: { linkedFolders: ['uploads'] },
      commands: { mailer: { command: 'sleep 600', pin: 'n2' } },
    },
  )
  await fleet.push()
  writeFileSync(at('nodes'), '')
  await shell(`for i in 1 2 3 4; do aries run -- '${command}'; done`)
  const nodes = (): string[] => readFileSync(at('nodes'), 'utf8').trim().split('\n')
  await until('many have run', () => nodes().length >= 10, WAIT_MS)
  t.same([...new Set(nodes())], ['n2'])
})

await t.test('a run is lost when only its node is cut off from the store', async (t) => {
  const { pid } = await startLong()
  relay.silence()
  t.teardown(() => relay.repair())
  await until('it is lost', async () => (await lastRunOf('long'))?.outcome === 'lost', WAIT_MS)
  t.notOk(isAlive(pid))
})

await t.test('a command whose input or output is cut does not exit with 0', async (t) => {
  const restore = await cutOff('cat', 'pipe')
  restore.repair()
  t.match(await restore.ended, { code: 1, stderr: /input was interrupted.*not complete/s })
  await dumped
  t.match(await dump.ended, { code: 1, stderr: /no longer kept.*not complete/s })
})

await t.test('an idle console goes on, and one with a silent client ends', async (t) => {
  await idleEnough
  idle.type('still here\r')
  await idle.shows(/still here\s+still here/)
  await until('its program has ended', () => !isAlive(frozenPid), WAIT_MS)
  frozen.child.kill('SIGCONT')
  await frozen.shows(/the connection to the console on n1 is lost/)
  t.equal(await frozen.ended, 1)
})
