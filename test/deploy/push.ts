/**
 * `npm run test:push`: follows the production guide with the Debian package on four machines under real systemd, while
 * clients send requests and receive WebSocket messages. With a folder as its argument, it uses the package in there.
 */
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, cpSync, globSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { blocksOf } from '../docs/pages.ts'
import { aries, cleanEnv, type Outcome } from '../helpers/aries.ts'
import { installKnex } from '../helpers/knex-project.ts'
import { inOwnNetwork, Machines, SWITCH_ADDRESS, SWITCH_SUBNET } from '../helpers/machines.ts'
import { startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { Debian, prepareImage, whyNoDebian } from './debian.ts'
import { playCommand } from './programs/packaged.ts'
import { prepareProgram } from './programs/programs.ts'
import { pushMigrations } from './push-before.ts'

const lack = whyNoDebian()
if (lack !== undefined) {
  console.error(`the test of pushes ${lack}`)
  process.exit(1)
}
t.setTimeout(0)
// The network of the test has no way to any registry.
prepareImage('bookworm')
installKnex()
prepareProgram('hapi')
const built = process.argv[2] ? undefined : mkdtempSync(join(tmpdir(), 'aries-package-'))
if (built) {
  const main = join(import.meta.dirname, '../../packaging/main.ts')
  execFileSync(process.execPath, [main, '--arch', process.arch, '--out', built])
  process.argv.push(built)
}
const exitCode = await inOwnNetwork()
if (built) rmSync(built, { recursive: true })
if (exitCode !== undefined) process.exit(exitCode)

const [DEB] = globSync(join(process.argv[2]!, '*.deb'))
const GUIDE = blocksOf('docs/reference/manual-setup.md')
const [MAKE_KEY, SET_UP] = GUIDE.filter(({ language }) => language === 'sh').map(
  ({ code }) => code,
) as [string, string]
const VIRTUAL_IP = '10.77.0.100'
const CLIENTS = 8
const PAUSE_MS = 200
const PATIENCE_MS = 180_000

const machines = await Machines.start(4)
const postgres = await startPostgres({ at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } })
const work = mkdtempSync(join(tmpdir(), 'aries-push-test-'))
const project = join(work, 'shop')
const debians = [0, 1, 2, 3].map(
  (i) => new Debian(join(work, `machine${i + 1}`), { networkOfPid: machines.pidOf(i) }),
)
t.teardown(async () => {
  await stopClients()
  for (const debian of t.passing() ? [] : debians) {
    const journal = async () =>
      debian.try('journalctl --no-pager --output cat --lines 100 --unit "aries*"')
    t.comment((await journal().catch(() => undefined))?.stdout ?? 'the machine is off')
  }
  await Promise.all(debians.map((debian) => debian.halt()))
  await Promise.all([postgres.stop(), machines.stop()])
  rmSync(work, { recursive: true, force: true })
})

/** The first such file of the guide, with the addresses of the test. */
function ofGuide(file: string): string {
  const { code } = GUIDE.find((block) => block.file === file)!
  const { username, host, pathname } = new URL(postgres.url)
  return code
    .replaceAll('10.0.0.', '10.77.0.')
    .replace('aries@db.internal/aries', `${username}@${host}${pathname}`)
}

let key = ''
const run = (...args: string[]): Promise<Outcome> =>
  aries(args, { cwd: project, env: { ARIES_CLUSTER_KEY: key } })
const hello = (text: string, first = '') => ({
  'tasks/hello.ts': `export default () => { ${first}; return new Response('${text}') }`,
})

async function get(path: string, host = machines.address(0)): Promise<string> {
  const response = await fetch(`http://${host}${path}`, { signal: AbortSignal.timeout(30_000) })
  const text = await response.text()
  return response.ok ? text : `failed with ${response.status}`
}

/** Runs commands of the guide in the project. `ssh` and `scp` reach the machine `i`. */
async function shell(commands: string, i?: number): Promise<string> {
  const standIns = i === undefined ? '' : debians[i]!.standIns
  const options = { cwd: project, env: cleanEnv() }
  return (await promisify(execFile)('bash', ['-ec', `${standIns}\n${commands}`], options)).stdout
}

async function setUp(i: number, units: string): Promise<void> {
  await debians[i]!.boot()
  await shell(SET_UP.replace('aries-node@n1 aries-front@f1', units), i)
}

let failures: string[] = []
let closes = 0
let isOver = false
const sockets: WebSocket[] = []
const clients: Promise<void>[] = []

async function keepAsking(path: string): Promise<void> {
  while (!isOver) {
    const answer = await get(path).catch(
      (error: Error) => `failed: ${((error.cause ?? error) as Error).message}`,
    )
    if (answer.startsWith('failed')) failures.push(`${path} ${answer}`)
    await sleep(PAUSE_MS)
  }
}

/** A counter sends each new value to its WebSockets. */
async function startClients(): Promise<void> {
  for (let i = 0; i < CLIENTS; i++) {
    const socket = new WebSocket(`ws://${machines.address(0)}/counter/k${i}`)
    await once(socket, 'open')
    sockets.push(socket.on('close', () => closes++).on('error', () => undefined))
    clients.push(keepAsking(`/counter/k${i}`), keepAsking('/hello'))
  }
}

async function stopClients(): Promise<void> {
  isOver = true
  for (const socket of sockets) socket.removeAllListeners('close').terminate()
  await Promise.all(clients)
}

/** Each step needs the ones before it. `mayFail`: the requests that may meet a bad release. */
async function step(
  name: string,
  act: (t: Test) => Promise<void>,
  mayFail?: string,
): Promise<void> {
  await t.test(
    name,
    { timeout: 1_200_000, skip: !t.passing() && 'an earlier step failed' },
    async (t) => {
      failures = []
      await act(t)
      t.same(
        failures.filter((each) => !mayFail || !each.startsWith(mayFail)),
        [],
        'no request fails',
      )
      t.equal(closes, 0, 'no WebSocket closes')
    },
  )
}

async function succeeds(t: Test, ...args: string[]): Promise<void> {
  const outcome = await run(...args)
  t.equal(outcome.code, 0, `aries ${args.join(' ')}`, outcome)
  t.comment(outcome.stderr + outcome.stdout)
}

await step('the first push starts three machines', async (t) => {
  await aries(['init', project])
  writeFiles(
    project,
    Object.fromEntries(
      ['machine/aries.yaml', 'config/aries.yaml', 'config/cluster.yaml'].map((file) => [
        file,
        ofGuide(file),
      ]),
    ),
  )
  cpSync(DEB!, join(work, 'aries.deb'))
  const makeKey = MAKE_KEY.replace('the password', new URL(postgres.url).password)
  key = await shell(`${makeKey}printf %s "$ARIES_CLUSTER_KEY"`)
  appendFileSync(join(project, 'machine/environment'), `SHOP_DATABASE=${postgres.url}\n`)
  const commands = `${MAKE_KEY}${SET_UP.repeat(3)}aries push`.split('\n').length
  t.ok(commands <= 15, `the guide needs ${commands} commands`)
  await Promise.all(
    ['aries-node@n1 aries-front@f1', 'aries-node@n2 aries-front@f2', 'aries-node@n3'].map(
      (units, i) => setUp(i, units),
    ),
  )
  await succeeds(t, 'push')
  t.match(await get('/hello'), /^hello from n\d/)
  t.match(await debians[2]!.run('aries releases'), 'accepted, current')
  t.match(await debians[0]!.run('aries check'), 'is valid')
  t.match((await debians[0]!.try('aries push')).stderr, 'in the folder of the project')
  const plain = await fetch(`http://${machines.address(0)}:7300/api/releases/state`, {
    method: 'POST',
  })
  t.equal(plain.status, 401)
  const niceOf = (pids: string): Promise<string> =>
    debians[2]!.run(`for pid in ${pids}; do cut -d' ' -f19 /proc/$pid/stat; done | sort -u`)
  const node = '$(systemctl show --property MainPID --value aries-node@n3)'
  t.match(await niceOf(node), /^-10\s*$/, 'the node goes first')
  const children = `$(cat /proc/${node}/task/*/children)`
  await until(
    'what it starts has the usual priority',
    async () => /^0\s*$/.test(await niceOf(children)),
    PATIENCE_MS,
  )
  await startClients()
})

await step('a push, a refused push and a rollback', async (t) => {
  writeFiles(project, hello('two'))
  await succeeds(t, 'push', '--trial', '8s')
  t.equal(await get('/hello'), 'two')
  writeFiles(project, hello('three', '}'))
  t.match(await run('push'), { code: 1, stderr: 'n1, n2, n3: ' })
  await succeeds(t, 'rollback')
  t.match(await get('/hello'), /^hello from/)
  writeFiles(project, hello('three'))
})

await step('a push migrates a database', (t) =>
  pushMigrations(t, { project, run, host: machines.address(0) }),
)

await step(
  'a release that fails is undone',
  async (t) => {
    writeFiles(project, hello('bad', "throw new Error('a bug')"))
    t.match(await run('push', '--trial', '20s'), { code: 1, stderr: /is undone.*a bug/s })
  },
  '/hello failed with 500',
)

const serves = (text: string, host: string): Promise<void> =>
  until(
    `${host} serves ${text}`,
    async () => (await get('/hello', host)).startsWith(text),
    PATIENCE_MS,
  )

await step('a machine reboots, and misses a push', async (t) => {
  await debians[1]!.halt()
  writeFiles(project, {
    'tasks/hello.ts': "export default (_, ctx) => new Response('four ' + ctx.node)",
  })
  await succeeds(t, 'push', '--trial', '0')
  await debians[1]!.boot()
  await serves('four n2', machines.address(0))
  await serves('four', machines.address(1))
})

const first = ofGuide('config/cluster.yaml')
const withFourth = (epoch: number): string =>
  first.replace('epoch: 1', `epoch: ${epoch}`) +
  /^.*id: n3.*\n/m.exec(first)![0].replace('n3', 'n4').replace('0.3', '0.4')

await step('a fourth machine, and a restart of a node', async (t) => {
  writeFiles(project, { 'config/cluster.yaml': withFourth(2) })
  await succeeds(t, 'push')
  await setUp(3, 'aries-node@n4')
  await serves('four n4', machines.address(0))
  await debians[0]!.run('systemctl reload aries-node@n1')
  await serves('four n1', machines.address(0))
  t.comment((await run('releases')).stdout + (await run('status')).stdout)
})

await step('a virtual IP', async (t) => {
  // The guide restarts the fronts for their new capabilities.
  await stopClients()
  const { code } = GUIDE.find(({ language }) => language === 'ini')!
  for (const [i, debian] of debians.slice(0, 2).entries()) {
    writeFiles(debian.root, { 'etc/systemd/system/aries-front@.service.d/override.conf': code })
    await debian.run(`systemctl daemon-reload; systemctl restart aries-front@f${i + 1}`)
  }
  writeFiles(project, {
    'config/cluster.yaml': `${withFourth(3)}virtualAddresses: [${VIRTUAL_IP}]\n`,
  })
  await succeeds(t, 'push')
  await serves('four', VIRTUAL_IP)
  for (const front of ['f1', 'f2']) {
    const other = front === 'f1' ? 'f2' : 'f1'
    const isThere = new RegExp(`${other}: stands by|${VIRTUAL_IP} +${other}`)
    await until(
      `${other} is there`,
      async () => isThere.test((await run('status')).stdout),
      PATIENCE_MS,
    )
    await succeeds(t, 'drain', front)
    await serves('four', VIRTUAL_IP)
    await succeeds(t, 'undrain', front)
  }
})

await playCommand({
  project,
  config: ofGuide('config/aries.yaml'),
  url: `http://${machines.address(0)}`,
  third: debians[2]!,
  run,
  step,
})
