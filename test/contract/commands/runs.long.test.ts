/** Scheduled commands, `aries run --` and consoles, on machines that accept releases. */
import { spawn } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { KEY } from '../releases/fleet.ts'
import { openConsole } from './console.ts'
import { Shop } from './shop.ts'

const WAIT_MS = 25_000
const shop = await Shop.open(t)
const { fleet } = shop
const at = (name: string): string => join(fleet.root, name)
const linesOf = (name: string): string[] =>
  existsSync(at(name)) ? readFileSync(at(name), 'utf8').trim().split('\n') : []

interface Run {
  readonly id: string
  readonly node: string
  readonly outcome: string
}

async function runsOf(name: string): Promise<Run[]> {
  const response = await fetch(`http://127.0.0.1:${shop.admins['f1']}/api/schedules`)
  const all = response.ok ? ((await response.json()) as { name: string; runs: Run[] }[]) : []
  return all.find((each) => each.name === name)?.runs ?? []
}

const hasEnded = (name: string) => async () => (await runsOf(name))[0]?.outcome !== 'running'

/** `long` goes on until the file `go` exists, and then reads a file of its release. */
function release(version: string, schedules: object = {}): Promise<string> {
  fleet.write({
    version,
    'long.sh': `echo "start $$" >> ${at('long')}\nuntil [ -e ${at('go')} ]; do sleep 0.1; done\ncat version\n`,
  })
  shop.configure({
    host: { spare: false, leaseMs: '5s' },
    routes: [{ path: '/*', respond: { status: 200 } }],
    schedules: { long: { command: 'sh long.sh', cron: '0 0 1 1 *' }, ...schedules },
  })
  return fleet.push()
}

async function startLong(): Promise<Run & { pid: number }> {
  for (const name of ['go', 'long']) rmSync(at(name), { force: true })
  const { code, stdout, stderr } = await fleet.aries('schedules', 'long', '--run', '--json')
  if (code !== 0) throw new Error(stderr)
  await until('it runs', () => linesOf('long').length > 0, WAIT_MS)
  return { ...JSON.parse(stdout), pid: Number(linesOf('long')[0]!.split(' ')[1]) }
}

await t.test('each due time runs once, and failures and skips are reported', async (t) => {
  await release('v1', {
    tick: {
      command: `echo $ARIES_DUE_AT $WORD | tee -a ${at('ticks')}`,
      everyMs: '1s',
      env: { WORD: 'tock' },
    },
    slow: {
      command: `echo start >> ${at('slow')}; sleep 2.5; echo end >> ${at('slow')}`,
      everyMs: '1s',
    },
    broken: { command: 'exit 3', everyMs: '2s', pin: 'n2' },
    late: { command: "trap 'exit 0' TERM; sleep 60 & wait", everyMs: '2s', timeoutMs: '1s' },
  })
  await until('it has run twice', () => linesOf('slow').length >= 4, WAIT_MS)
  const [status, list, logs, misspelt, unknown, metrics] = await Promise.all([
    fleet.aries('status'),
    fleet.aries('schedules'),
    fleet.aries('logs', '--command', 'tick'),
    fleet.aries('logs', '--command', 'tik'),
    fleet.aries('schedules', 'tik', '--run'),
    fetch(`http://127.0.0.1:${shop.admins['n1']}/metrics`).then((each) => each.text()),
  ])
  const ticks = linesOf('ticks')
  t.equal(new Set(ticks).size, ticks.length)
  t.match(linesOf('slow').join(' '), /^(start end ?)+(start)?$/)
  t.match(status.stdout, /the schedule broken failed in its last run: it ended with code 3/)
  t.match(status.stdout, /the schedule slow skipped a due time/)
  t.match(list.stdout, /^broken +\w+ +n2 .* failed +it ended with code 3/m)
  t.match(list.stdout, /^late .* failed +it took over 1s \(schedules.late.timeoutMs\)/m)
  t.match(list.stdout, /^tick .* succeeded/m)
  t.match(logs.stdout, /n\d tick {2}20\d\d-\S+Z tock/)
  t.match(misspelt, { code: 2, stderr: /there is no command "tik"/ })
  t.match(unknown, { code: 2, stderr: /no schedule "tik"/ })
  t.match(metrics, /aries_node_schedule_runs_total\{schedule="broken",outcome="failed".*\} [1-9]/)
})

await t.test('a run outlives a push, with the files of its release', async (t) => {
  const { id, node } = await startLong()
  await release('v2')
  const [again, ps] = await Promise.all([
    fleet.aries('schedules', 'long', '--run'),
    fleet.aries('ps'),
  ])
  t.match(again, { code: 1, stderr: `still runs, as job ${id}` })
  t.match(ps.stdout, new RegExp(`^long +${node} +schedule +${id}`, 'm'))
  writeFileSync(at('go'), '')
  t.match(await fleet.aries('logs', id, '--follow'), { stdout: /^v1$/ })
  await until('its end is recorded', hasEnded('long'), WAIT_MS)
  t.match(await runsOf('long'), [{ id, outcome: 'succeeded', dueMs: null }])
})

await t.test(
  '`aries run --` has the release, its variables, input and the exit code',
  async (t) => {
    const options = { cwd: fleet.project, env: { ARIES_CLUSTER_KEY: KEY } }
    const [shell, piped, missing, placed, keyless, module, reserving] = await Promise.all([
      fleet.aries(
        'run',
        '--',
        'echo $(cat version) $NODE_ENV $SHOP_COLOR "$ARIES_CLUSTER_KEY"; exit 7',
      ),
      startAries(['run', '--', 'tr', 'a b', 'x_y'], { ...options, input: 'a b' }).ended,
      fleet.aries('run', '--', 'no-such-program', '--json'),
      fleet.aries('run', '--node', 'n2', '--', 'printenv', 'ARIES_NODE'),
      startAries(['run', '--', 'true'], { cwd: fleet.project }).ended,
      fleet.aries('run', 'node'),
      fleet.aries('run', '--cpu', '2', '--', 'true'),
    ])
    t.match(shell, { code: 7, stdout: /^v2 production red \n$/, stderr: /^cluster shop at / })
    t.match(piped, { code: 0, stdout: /^x_y$/ })
    t.match(missing, { code: 127, stderr: /no-such-program/ })
    t.match(placed, { code: 0, stdout: /^n2\n$/ })
    t.match(keyless, { code: 1, stderr: /ARIES_E_UNAUTHORIZED/ })
    t.match(module, { code: 1, stderr: /aries run -- / })
    t.match(reserving, { code: 2, stderr: /only for modules/ })
  },
)

await t.test('runs get the accepted code and variables, and not those on trial', async (t) => {
  const set = (value: string, trial: string) =>
    startAries(['env', 'set', 'WORD', '--trial', trial], {
      cwd: fleet.project,
      env: { ARIES_CLUSTER_KEY: KEY },
      input: value,
    })
  t.match(await set('accepted', '0').ended, { code: 0 })
  shop.code('web')
  shop.configure({
    host: { spare: false, leaseMs: '5s' },
    routes: [{ path: '/*', command: 'node server.js' }],
    schedules: { long: { command: 'sh long.sh', cron: '0 0 1 1 *' } },
  })
  await fleet.push()
  fleet.write({ version: 'v3' })
  for (const begin of [() => fleet.begin('push', '--trial', '1m'), () => set('tried', '1m')]) {
    const starts = shop.events.length
    const change = begin()
    await until('new copies run', () => shop.events.length >= starts + 2, WAIT_MS)
    const { stdout } = await fleet.aries('run', '--', 'echo $(cat version) $WORD')
    t.equal(stdout, 'v2 accepted\n')
    change.kill('SIGINT')
    await change.ended
  }
})

await t.test('a console has Ctrl-C and the size of the window, and is not stored', async (t) => {
  const { shows, type, ended } = openConsole(t, fleet, '-- bash --norc')
  const device = await shows(/\/dev\/pts\/\d+/)
  await shows(/bash-\S+[$#] /)
  type('unset HISTFILE; stty size; echo job=$ARIES_JOB secret-$((6 * 7))\r')
  await shows(/30 100/)
  const id = await shows(/job=(\w{10}) secret-42/)
  spawn('stty', ['-F', device, 'cols', '120'])
  type(
    'until stty size | grep " 120"; do sleep 0.1; done; sh -c "echo asleep-$((1 + 1)); exec sleep 600"\r',
  )
  await shows(/30 120\s+asleep-2/)
  type('\x03')
  await shows(/\^C.*[$#] /s)
  type('echo code=$?; seq 50000; exit 5\r')
  await shows(/code=130.*\n50000\r/s)
  t.equal(await ended, 5)
  t.match(await fleet.aries('logs', id), { code: 2, stderr: /never stored/ })
  const files = readdirSync(fleet.root, { recursive: true, withFileTypes: true })
  const isStored = files.some(
    (file) => file.isFile() && readFileSync(join(file.parentPath, file.name)).includes('secret-42'),
  )
  t.notOk(isStored || fleet.log.includes('secret-42'))
})

await t.test('a console ends with its terminal', async (t) => {
  const { shows, type, child } = openConsole(t, fleet, '-- NODE_REPL_HISTORY= node')
  await shows(/> /)
  type(
    `process.on('SIGHUP', () => process.exit(fs.writeFileSync('${at('hung-up')}', ''))); 'pid=' + process.pid + ';'\r`,
  )
  const pid = Number(await shows(/pid=(\d+);/))
  t.ok(isAlive(pid))
  child.kill('SIGKILL')
  await until('the REPL has ended', () => !isAlive(pid), WAIT_MS)
  t.ok(existsSync(at('hung-up')))
})

await t.test('a drain waits for a run, and then ends it', async (t) => {
  const { node, pid } = await startLong()
  const { code, stdout } = await fleet.aries('drain', node, '--finish-timeout', '2s', '--json')
  t.match([code, isAlive(pid)], [0, false])
  t.ok(JSON.parse(stdout).ms > 500)
  await until('its end is recorded', hasEnded('long'), WAIT_MS)
  t.match((await runsOf('long'))[0], { outcome: 'failed', why: /finishTimeoutMs/ })
  await fleet.aries('undrain', node)
})

await t.test('a run is lost with its node, and the next one starts elsewhere', async (t) => {
  const { node, pid } = await startLong()
  fleet.signal(node, 'SIGKILL')
  await until('it is lost', async () => (await runsOf('long'))[0]?.outcome === 'lost', WAIT_MS)
  t.notOk(isAlive(pid))
  t.match((await fleet.aries('status')).stdout, 'the schedule long was lost')
  t.not((await startLong()).node, node)
})

await t.test('the restart of the only node waits for its run', async (t) => {
  const [run] = await runsOf('long')
  const restart = fleet.begin('restart', run!.node)
  await until('it waits', () => restart.stderr().includes('waits for running work'), WAIT_MS)
  writeFileSync(at('go'), '')
  t.match(await restart.ended, { code: 0 })
  t.match((await runsOf('long'))[0], { id: run!.id, outcome: 'succeeded' })
})
