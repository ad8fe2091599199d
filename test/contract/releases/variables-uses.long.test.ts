/** `aries env` at a terminal, beside other commands, and when it is cut off. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries, cleanEnv, MAIN, startAries } from '../../helpers/aries.ts'
import { devFolder, startDev, untilReady } from '../../helpers/dev-process.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, KEY, PATIENCE_MS } from './fleet.ts'
import { startShop } from './push-commands.ts'

t.setTimeout(600_000)
const SLOW = { timeout: PATIENCE_MS }
const fleet = new Fleet(t)
const { web, configure, startNode } = await startShop(fleet)
const env = { ARIES_CLUSTER_KEY: KEY }
const CLOCK = join(fleet.root, 'clock')
const NIGHTLY = join(fleet.root, 'nightly')
const DOWN = join(fleet.root, 'down')
const SETTINGS = {
  routes: [{ path: '/', task: '../task.js' }],
  commands: {
    clock: `printf %s "$SECRET" > ${CLOCK}; exec sleep 1000`,
    mailer: `while [ -z "$BREAKS" ] && [ ! -e ${DOWN} ]; do sleep 0.2; done; exit 1`,
  },
  schedules: { nightly: { command: `printf %s "$SECRET" > ${NIGHTLY}`, cron: '0 3 1 1 *' } },
  jobs: { folders: ['../jobs'], environment: ['SECRET'], cpu: 1 },
}

const set = (value: string, trial = '0') =>
  startAries(['env', 'set', 'SECRET', '--trial', trial], { cwd: fleet.project, env, input: value })

const untilServes = (secret: string) =>
  until(`the task has ${secret}`, async () => (await get(web, '/')) === secret, PATIENCE_MS)

/** Resolves with all that the terminal has shown. */
async function typeValue(keys: string): Promise<string> {
  const line = `'${process.execPath}' '${MAIN}' env set SECRET --trial 0`
  const child = spawn('script', ['-qec', line, '/dev/null'], {
    cwd: fleet.project,
    env: cleanEnv(env),
  })
  let shown = ''
  child.stdout.on('data', (text) => {
    shown += text
  })
  const closed = once(child, 'close')
  await until(
    'it asks',
    () => shown.includes('Value of SECRET') || child.exitCode !== null,
    PATIENCE_MS,
  )
  if (child.exitCode !== null) throw new Error(`it has not asked: ${shown}`)
  child.stdin.write(keys)
  await closed
  return shown
}

fleet.write({
  'task.js': `const { SECRET } = process.env
if (SECRET.startsWith('bad')) throw new Error(SECRET + ' is no token')
export default () => new Response(SECRET)`,
  'jobs/print.js': 'console.log(process.env.SECRET, process.env.OTHER)',
})
configure(SETTINGS)

await t.test(
  'a terminal does not show the value',
  { ...SLOW, skip: process.platform !== 'linux' },
  async (t) => {
    t.match(await typeValue('one\rtwo\r'), /the value has several lines/)
    t.match(await typeValue('half\x03'), /cancelled/)
    const shown = await typeValue('typed-secret\r')
    t.match(shown, /cluster shop at .*Value of SECRET.*set SECRET/s)
    t.notMatch(shown, /typed-secret/)
    await fleet.push()
    await untilServes('typed-secret')
  },
)

await t.test(
  'a change reaches background commands, runs and jobs, also after a push without code',
  SLOW,
  async (t) => {
    configure({
      ...SETTINGS,
      routes: [...SETTINGS.routes, { path: '/new', respond: { body: 'new' } }],
    })
    t.match(await set('first').ended, { code: 0 })
    await fleet.push()
    t.match(await set('second').ended, { code: 0 })
    t.equal(await get(web, '/'), 'second')
    await until(
      'the clock has it',
      () => existsSync(CLOCK) && readFileSync(CLOCK, 'utf8') === 'second',
      PATIENCE_MS,
    )
    t.match(await fleet.aries('run', '--', 'printenv', 'SECRET'), { stdout: /^second\n$/ })
    t.match(await fleet.aries('schedules', 'nightly', '--run'), { code: 0 })
    await until(
      'the scheduled command has it',
      () => existsSync(NIGHTLY) && readFileSync(NIGHTLY, 'utf8') === 'second',
      PATIENCE_MS,
    )
    t.match(await fleet.aries('run', 'print.js'), { stdout: /^second undefined\n$/ })
  },
)

await t.test('the history does not repeat an error that quotes a value', SLOW, async (t) => {
  t.match(await set('bad-secret').ended, { code: 1, stderr: /\$SECRET is no token/ })
  t.match(await set('second-secret').ended, { code: 0 })
  const failing = "throw new Error('cannot connect with ' + process.env.SECRET)"
  fleet.write({ 'failing.js': failing })
  for (const route of [{ task: '../failing.js' }, { command: 'node failing.js' }]) {
    configure({ ...SETTINGS, routes: [...SETTINGS.routes, { path: '/failing', ...route }] })
    await t.rejects(fleet.push(), /cannot connect with/)
  }
  t.notMatch((await fleet.aries('releases', '--json')).stdout, /-secret/)
  t.match(await set('second').ended, { code: 0 })
})

await t.test('the configuration does not see the values, and a push says so', SLOW, async (t) => {
  configure({ ...SETTINGS, routes: [{ path: '/', respond: { body: `\${SECRET}` } }] })
  t.match(await fleet.aries('push'), { code: 1, stderr: /SECRET is not set.*not `aries env`/s })
})

await t.test('the old values return if the command is killed during the trial', SLOW, async (t) => {
  const running = set('untried', '5m')
  await untilServes('untried')
  t.equal((await fleet.aries('run', '--', 'printenv', 'SECRET')).stdout, 'second\n')
  running.kill('SIGKILL')
  await running.ended
  const isOver = async (): Promise<boolean> =>
    !/deploy|tries/.test((await fleet.aries('status')).stdout)
  await until('the trial is over', isOver, PATIENCE_MS)
  await untilServes('second')
})

await t.test('a command that is down does not hold up a forced change', SLOW, async (t) => {
  const force = (input: string) =>
    startAries(['env', 'import', '-', '--force', '--trial', '0'], {
      cwd: fleet.project,
      env,
      input,
    }).ended
  t.match(await force('SECRET=forced\nBREAKS=yes'), { code: 1, stderr: /keeps its variables/ })
  await untilServes('second')

  writeFileSync(DOWN, '')
  const isDown = async (): Promise<boolean> =>
    /a copy of the command mailer ended/.test((await fleet.aries('status')).stdout)
  await until('the mailer does not start', isDown, PATIENCE_MS)
  t.match(await force('SECRET=forced'), { code: 1, stdout: /^set SECRET.*command mailer/s })
  t.equal(await get(web, '/'), 'forced')
  rmSync(DOWN)
  t.match(await force('SECRET=second'), { code: 0 })
})

await t.test('the values follow a key that is changed by hand', SLOW, async (t) => {
  const record = fleet.pathOn('a', 'releases/n1.member.json')
  const keyOfValue = (): string =>
    JSON.parse(readFileSync(record, 'utf8')).ledger.variables.sealed.SECRET.split(' ')[1]
  const before = keyOfValue()
  const useKeys = (...keys: string[]): void => {
    fleet.setUp('a', {
      'aries.yaml': 'keyFile: ./keys\nreleases: { folder: ../var }\n',
      keys: keys.join('\n'),
    })
    chmodSync(join(fleet.root, 'a/etc/keys'), 0o600)
  }
  const next = 'the next key of the machines that get releases'
  useKeys(next, KEY)
  await until('the value is sealed again', () => keyOfValue() !== before, PATIENCE_MS)
  await fleet.cutPower('n1')
  useKeys(next)
  await startNode()
  await until('the node serves', () => isOk(web, '/'), PATIENCE_MS)
  t.equal(await get(web, '/'), 'second')
  await fleet.cutPower()
})

await t.test('under aries dev, the command names the file .env', SLOW, async (t) => {
  const { folder, config } = await devFolder(t)
  await untilReady(startDev(t, config, folder))
  t.match(await aries(['env', 'list'], { cwd: folder }), {
    code: 2,
    stderr: /`aries dev`, which takes its variables from the file \.env/,
  })
})
