/** `aries restart` starts what is installed now, whichever link leads there. Each release is a copy of the build. */
import { spawn } from 'node:child_process'
import {
  cpSync,
  mkdtempSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { aries, inheritedEnv } from '../helpers/aries.ts'
import { PATIENT, withHeuristics } from '../helpers/cluster.ts'
import { ROOT } from '../helpers/dev-process.ts'
import { exitOf } from '../helpers/exit.ts'
import { startFront, type TestFront } from '../helpers/front.ts'
import { leash } from '../helpers/leash.ts'
import { needsLinux } from '../helpers/platform.ts'
import { until } from '../helpers/until.ts'

const folder = mkdtempSync(join(tmpdir(), 'aries-test-'))
t.teardown(() => rmSync(folder, { recursive: true }))
const at = (path: string): string => join(folder, path)
const BIN = 'node_modules/aries/src/cli/bin.js'

for (const version of ['1.0.0', '2.0.0']) {
  const own = (path: string): string => at(`${version}/node_modules/aries/${path}`)
  cpSync(join(ROOT, 'packaging/tarball/aries'), at(`${version}/bin/aries`))
  cpSync(process.execPath, at(`${version}/libexec/node`))
  for (const path of ['dist', 'src/cli/bin.js'])
    cpSync(join(ROOT, path), own(path), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules'), own('node_modules'))
  const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  writeFileSync(own('package.json'), JSON.stringify({ ...manifest, version }))
}

function install(version: string): void {
  for (const [link, target] of [
    ['current', version],
    ['aries', `${version}/bin/aries`],
  ] as const) {
    rmSync(at(link), { force: true })
    symlinkSync(target, at(link))
  }
}

/** Runs `command` in place of Node and the script. */
const through = (command: string) => ['sh', '-c', `shift 2; exec ${command} "$@"`, 'sh']

interface Status {
  readonly id: string
  readonly ready: boolean
  readonly version: string
  readonly processes: readonly { readonly role: string; readonly pid: number }[]
}

async function statusOf(front: TestFront, id: string): Promise<Status> {
  const { stdout } = await aries(['status', '--json', '--admin', front.admin])
  return (JSON.parse(stdout) as { status: Status[] }).status.find((each) => each.id === id)!
}

for (const [command, flags] of [
  [at('current/bin/aries'), ['--supervise']],
  [at('aries'), []],
  [`${at('current/libexec/node')} ${at(`current/${BIN}`)}`, ['--supervise']],
] as const) {
  t.test(`a front follows the link in ${command.replaceAll(folder, '')}`, async (t) => {
    install('1.0.0')
    const env = {
      NODE_OPTIONS: `--require "${join(import.meta.dirname, 'fixtures/next-node.cjs')}"`,
    }
    const settings = { routes: [{ path: '/*', respond: { body: 'here' } }] }
    const front = await startFront(t, settings, { through: through(command), flags, env })
    install('2.0.0')
    writeFileSync(join(front.dir, 'next-node'), '')
    const restarted = await aries(['restart', 'f1', '--admin', front.admin])
    t.match(restarted, { code: 0, stderr: /f1 runs Aries 2\.0\.0, but this command is/ })
    t.match(await front.get('/api/front'), { status: { version: '2.0.0' } })
    if (process.platform === 'linux')
      t.equal(
        readlinkSync(`/proc/${(await front.status()).pid}/exe`),
        realpathSync(at('2.0.0/libexec/node')),
      )
    else t.pass('it runs on the Node of the new release', { skip: 'needs /proc' })

    install('missing')
    t.match(
      await front.post('/api/fronts/f1/restart'),
      { status: 409 },
      'a broken link is an error',
    )
    t.equal((await front.ask('/')).text, 'here')
  })
}

t.test('a front restarts on its Node if only the link to Node is gone', async (t) => {
  install('1.0.0')
  const command = `${at('current/libexec/node')} ${at(`1.0.0/${BIN}`)}`
  const front = await startFront(
    t,
    { routes: [{ path: '/*', respond: { body: 'here' } }] },
    { through: through(command) },
  )
  rmSync(at('current'))
  t.match(await aries(['restart', 'f1', '--admin', front.admin]), { code: 0 })
})

t.test(
  'a node keeps its Node until its restart, and then follows the link',
  needsLinux('/proc/self/exe'),
  async (t) => {
    install('1.0.0')
    writeFileSync(at('path.mjs'), 'export default () => new Response(process.execPath)')
    const front = await startFront(
      t,
      { ...withHeuristics('none', PATIENT), routes: [{ path: '/*', task: at('path.mjs') }] },
      { hasAbsentNode: true },
    )
    const args = ['node', '--id', 'n1', '--config', front.configFile]
    const node = spawn(at('aries'), args, { env: inheritedEnv(), stdio: 'ignore' })
    leash(node)
    t.teardown(() => node.kill('SIGKILL') && exitOf(node))
    const runsOn = (version: string) =>
      until(
        `a task runs on ${version}`,
        async () => (await front.ask('/')).text.endsWith(`${version}/libexec/node`),
        60_000,
      )
    await runsOn('1.0.0')

    rmSync(at('1.0.0/libexec/node'))
    writeFileSync(at('1.0.0/libexec/node'), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
    const { processes } = await statusOf(front, 'n1')
    process.kill(processes.find(({ role }) => role === 'pool')!.pid, 'SIGKILL')
    await runsOn('1.0.0')

    install('2.0.0')
    t.match(await aries(['restart', 'n1', '--admin', front.admin]), { code: 0 })
    t.match(await statusOf(front, 'n1'), { version: '2.0.0' })
    await runsOn('2.0.0')
  },
)
