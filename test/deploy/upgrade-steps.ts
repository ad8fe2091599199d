/**
 * `npm run test:upgrade`: sets three machines up with the Debian package and the production guide of the last release,
 * and follows "When you upgrade" of the changelog under load. With a folder as its argument, it upgrades to the package in there.
 */
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { Agent, type IncomingMessage, request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { blocksOf } from '../docs/pages.ts'
import { cleanEnv, type Outcome } from '../helpers/aries.ts'
import { inOwnNetwork, Machines, SWITCH_ADDRESS, SWITCH_SUBNET } from '../helpers/machines.ts'
import { administer, startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { COMMAND, LAST_RELEASE, ROOT, read } from '../promises/releases.ts'
import { Debian, prepareImage, whyNoDebian } from './debian.ts'

const lack = whyNoDebian()
if (lack !== undefined) {
  console.error(`the test of the upgrade ${lack}`)
  process.exit(1)
}
t.setTimeout(0)

/** Runs a script in the repository, with an empty folder as `$1`. */
function fill(prefix: string, script: string): string {
  const folder = fs.mkdtempSync(join(tmpdir(), prefix))
  execFileSync('sh', ['-ec', script, 'sh', folder], { cwd: ROOT })
  return folder
}

// The network of the test has no way to any registry.
prepareImage('bookworm')
const PACK = `node packaging/main.ts --arch ${process.arch} --out "$1"`
/** The package and the guide of the last release. They are kept for later runs. */
const LAST = join(tmpdir(), `aries-release-${LAST_RELEASE.commit}`)
if (!fs.existsSync(LAST)) {
  const script = `mkdir "$1/source"; git archive ${LAST_RELEASE.commit} | tar -xC "$1/source"; cd "$1/source"
    npm ci; ${PACK}; cp docs/guides/production.md ..; cd ..; rm -r source`
  fs.renameSync(fill('aries-release-', script), LAST)
}
const built = process.argv[2] ? undefined : fill('aries-package-', PACK)
if (built) process.argv.push(built)
const exitCode = await inOwnNetwork()
if (built) fs.rmSync(built, { recursive: true })
if (exitCode !== undefined) process.exit(exitCode)

const { version } = JSON.parse(read(ROOT, 'package.json'))
const GUIDE = blocksOf(join(LAST, 'production.md'))
const blocksIn = (wanted: string): string[] =>
  GUIDE.filter(({ language }) => language === wanted).map(({ code }) => code)
const [MAKE_KEY, SET_UP] = blocksIn('sh') as [string, string]
const UNITS = ['aries-node@n1 aries-front@f1', 'aries-node@n2 aries-front@f2', 'aries-node@n3']
const VIRTUAL_IP = '10.77.0.100'
const PUSH = 'aries push --trial 10s'
const COUNTERS = 6
const PAUSE_MS = 200
const PATIENCE_MS = 180_000

const machines = await Machines.start(UNITS.length)
// Without TLS, it needs a step of the changelog.
const at = { host: SWITCH_ADDRESS, from: SWITCH_SUBNET }
const postgres = await startPostgres({ at, tls: false })
const work = fs.mkdtempSync(join(tmpdir(), 'aries-upgrade-test-'))
const project = join(work, 'shop')
const debians = UNITS.map(
  (_, i) => new Debian(join(work, `machine${i + 1}`), { networkOfPid: machines.pidOf(i) }),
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
  fs.rmSync(work, { recursive: true, force: true })
})

let key = ''
let firstRelease = ''
/** The version that `aries` is on the operator's computer. */
let installed: 'last' | 'today' = 'last'

/** Runs commands on the operator's computer, in the project. `ssh` and `scp` reach `debian`. */
function shell(commands: string, debian?: Debian): Promise<Outcome> {
  const payload = join(work, installed, 'usr/lib/aries')
  const aries = `aries() { ${payload}/libexec/node ${payload}/node_modules/aries/${COMMAND} "$@"; }`
  const args = ['-ec', [aries, debian?.standIns, commands].join('\n')]
  const options = { cwd: project, env: cleanEnv({ ARIES_CLUSTER_KEY: key }) }
  return new Promise((resolve) => {
    const child = execFile('bash', args, options, (_error, stdout, stderr) =>
      resolve({ code: child.exitCode, stdout, stderr }),
    )
    child.stdin!.end()
  })
}

async function succeeds(t: Test, commands: string, debian?: Debian): Promise<string> {
  const { code, stdout, stderr } = await shell(commands, debian)
  // TAP cannot bear the carriage returns of dpkg.
  t.comment((stderr + stdout).replaceAll('\r', ''))
  t.equal(code, 0, commands.split('\n')[0]!)
  return stderr + stdout
}

/** Installs the package of the folder on the operator's computer, and saves it for the servers. */
function download(folder: string, name: typeof installed): void {
  fs.cpSync(fs.globSync(join(folder, '*.deb'))[0]!, join(work, 'aries.deb'))
  execFileSync('dpkg-deb', ['--extract', join(work, 'aries.deb'), join(work, name)])
}

function edit(file: string, from: string | RegExp, to: string): void {
  writeFiles(project, { [file]: read(project, file).replace(from, to) })
}

/** Unlike `fetch`, it never repeats a request. With a body, it is a POST. */
async function ask(url: string, agent: Agent | false = false, body?: string): Promise<string> {
  const options = { agent, method: body ? 'POST' : 'GET', signal: AbortSignal.timeout(30_000) }
  const [response] = (await once(request(url, options).end(body), 'response')) as [IncomingMessage]
  const answer = await text(response)
  if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${answer}`)
  return answer
}

let failures: string[] = []
let requests = 0
let slowestMs = 0
let isOver = false
let hosts = [VIRTUAL_IP, machines.address(0), machines.address(1)]
const clients: Promise<void>[] = []
/** The acknowledged writes to each counter. */
const writes = Array.from({ length: COUNTERS }, () => 0)

/** Every second client keeps its connection. */
async function keepAsking(i: number): Promise<void> {
  const agent = i % 2 === 0 && new Agent({ keepAlive: true })
  const send = async (path: string, body?: string): Promise<void> => {
    const url = `http://${hosts[i] ?? VIRTUAL_IP}${path}`
    const beganMs = performance.now()
    requests++
    try {
      const answer = await ask(url, agent, body)
      if (body && Number(answer) !== ++writes[i]!)
        failures.push(`${url} is ${answer} after ${writes[i]} writes`)
    } catch (error) {
      failures.push(`${new Date().toISOString()} ${url} ${(error as Error).message}`)
    }
    slowestMs = Math.max(slowestMs, performance.now() - beganMs)
    await sleep(PAUSE_MS)
  }
  while (!isOver) {
    await send('/hello')
    await send(`/counter/k${i}`, 'one more')
  }
  if (agent) agent.destroy()
}

async function stopClients(): Promise<void> {
  isOver = true
  await Promise.all(clients)
}

/** Each step needs the ones before it. */
async function step(name: string, act: (t: Test) => Promise<void>): Promise<void> {
  const skip = !t.passing() && 'an earlier step failed'
  await t.test(name, { timeout: 1_200_000, skip }, async (t) => {
    await act(t)
    t.same(failures, [], `none of ${requests} requests fails, the slowest in ${slowestMs | 0} ms`)
    failures = []
    requests = slowestMs = 0
  })
}

const hasStandby = (): Promise<void> =>
  until(
    'a front stands by',
    async () => (await shell('aries status')).stdout.includes('stands by'),
    PATIENCE_MS,
  )

await step(`the guide of ${LAST_RELEASE.version} sets the cluster up`, async (t) => {
  download(LAST, 'last')
  fs.mkdirSync(project)
  await succeeds(t, 'aries init .; mv config/cluster.yaml config/local.yaml')
  // The administrator of this PostgreSQL is called aries.
  await administer(postgres, ...blocksIn('sql')[0]!.replaceAll('aries', 'shop').trim().split('\n'))
  const ofGuide = (file: string): string =>
    GUIDE.find((block) => block.file === file)!
      .code.replaceAll('10.0.0.', '10.77.0.')
      .replace('aries@db.internal/aries', `shop@${new URL(postgres.url).host}/shop`)
  writeFiles(project, {
    '.env': blocksIn('dotenv')[0]!,
    'machine/aries.yaml': ofGuide('machine/aries.yaml'),
    'config/aries.yaml': `${ofGuide('config/aries.yaml')}front: { passOn: true }\n`,
    'config/cluster.yaml': `${ofGuide('config/cluster.yaml')}virtualAddresses: [${VIRTUAL_IP}]\n`,
  })
  key = (await shell(`${MAKE_KEY}printf %s "$ARIES_CLUSTER_KEY"`)).stdout
  const setUp = async (debian: Debian, i: number): Promise<void> => {
    const override = 'etc/systemd/system/aries-front@.service.d/override.conf'
    writeFiles(debian.root, { [override]: blocksIn('ini')[0]! })
    await debian.boot()
    await succeeds(t, SET_UP.replace(UNITS[0]!, UNITS[i]!), debian)
  }
  await Promise.all(debians.map(setUp))
  firstRelease = /release (\w+) is accepted/.exec(await succeeds(t, 'aries push'))![1]!
  await hasStandby()
  clients.push(...writes.map((_, i) => keepAsking(i)))
  await until('each counter is in use', async () => !writes.includes(0), PATIENCE_MS)
})

// Steps 1, 2 and 4 ask nothing of the guide's configuration and of the Debian package.
await step('step 3: the changes of the lists', async (t) => {
  download(process.argv[2]!, 'today')
  installed = 'today'
  t.comment(JSON.stringify(await shell('aries check')))
  edit('config/aries.yaml', '/shop}', '/shop?sslmode=disable}')
  await succeeds(t, 'aries check')
  installed = 'last'
  await succeeds(t, PUSH)
})

await step('step 5: the installation', async (t) => {
  for (const debian of debians) await succeeds(t, SET_UP.split('\n')[0]!, debian)
  installed = 'today'
})

await step('step 6: aries restart', async (t) => {
  await succeeds(t, 'ssh root@10.0.0.1 aries restart', debians[0])
  const { status } = JSON.parse((await shell('aries status --json')).stdout)
  const versions = (status as { version: string }[]).map((member) => member.version)
  t.same(versions, Array(5).fill(version), 'all members are upgraded')
  await succeeds(t, 'aries status')
})

await step('step 7: the lines that can be deleted', async (t) => {
  edit('config/aries.yaml', /^(edition|encryption|deploy|gossip|front):.*\n/gm, '')
  await succeeds(t, PUSH)
  await succeeds(t, 'aries status')
})

await step('a push and a rollback', async (t) => {
  edit('tasks/hello.ts', 'hello from', 'welcome to')
  await succeeds(t, PUSH)
  t.match(await ask(`http://${VIRTUAL_IP}/hello`), /^welcome to/)
  await succeeds(t, 'aries rollback')
  t.match(await ask(`http://${VIRTUAL_IP}/hello`), /^hello from/)
})

// It lacks the change of step 3, and the members have to start from it in the next step.
await step('a rollback to the first release', async (t) => {
  await succeeds(t, `aries rollback ${firstRelease}`)
})

await step('the new units take effect', async (t) => {
  // A front that is stopped refuses clients at the address of its machine.
  hosts = []
  for (const [i, debian] of debians.entries()) {
    for (const unit of UNITS[i]!.split(' ')) {
      await hasStandby()
      await succeeds(t, `ssh root@10.0.0.${i + 1} systemctl restart ${unit}`, debian)
    }
  }
  const nice = 'cut -d " " -f 19 /proc/$(systemctl show -P MainPID aries-front@f1)/stat'
  t.equal(await debians[0]!.run(nice), '-10')
  await succeeds(t, 'aries status')
})

await step('no acknowledged write is lost', async (t) => {
  await stopClients()
  for (const [i, count] of writes.entries())
    t.equal(Number(await ask(`http://${VIRTUAL_IP}/counter/k${i}`)), count + 1, `${count} writes`)
})
