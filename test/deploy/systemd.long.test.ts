import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { stopTimeoutMsOf } from '../../loadtest/year/unit.ts'
import { startAries } from '../helpers/aries.ts'
import { TestCluster } from '../helpers/cluster.ts'
import { configFolder } from '../helpers/config-folder.ts'
import { makePatient } from '../helpers/make-patient.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { STOP_MS } from './stop-times.ts'

const DEPLOY = fileURLToPath(new URL('../../config/deploy/', import.meta.url))
const UNITS = ['aries-front@.service', 'aries-node@.service']

function hasTool(name: string, version = '--version'): boolean {
  return spawnSync(name, [version]).status === 0
}

t.test(
  'systemd accepts the units',
  { skip: !hasTool('systemd-analyze') && 'systemd-analyze is not installed' },
  async (t) => {
    const folder = t.testdir()
    const files = UNITS.map((unit) => {
      const file = join(folder, unit)
      // systemd also checks that the command exists.
      const text = readFileSync(join(DEPLOY, unit), 'utf8')
      writeFileSync(file, text.replaceAll('/usr/bin/node', process.execPath))
      return file
    })
    const { status, stderr } = spawnSync('systemd-analyze', ['verify', ...files], {
      encoding: 'utf8',
    })
    // Unknown settings are warnings, with status 0.
    t.equal(
      stderr
        .split('\n')
        .filter((line) => line.includes(folder))
        .join('\n'),
      '',
    )
    t.equal(status, 0)
  },
)

t.test('at a shutdown, members stop before the database of their machine', async (t) => {
  for (const unit of UNITS) {
    t.match(readFileSync(join(DEPLOY, unit), 'utf8'), /^After=.*\baries-postgres\.service/m, unit)
  }
})

t.test('members have the time to finish their requests', async (t) => {
  for (const role of ['front', 'node'] as const) {
    const stopMs = stopTimeoutMsOf(`aries-${role}@.service`)
    t.ok(stopMs >= STOP_MS[role], `${role}: ${stopMs} ms`)
  }
})

t.test(
  'logrotate moves the access log without creating a new one',
  { skip: !hasTool('logrotate') && 'logrotate is not installed' },
  async (t) => {
    const folder = t.testdir({ 'access.log': 'a line\n' })
    const file = join(folder, 'logrotate')
    const text = readFileSync(join(DEPLOY, 'logrotate'), 'utf8')
    // The user of the service does not exist here.
    const own = text.replaceAll('/var/log/aries', folder).replace(/^ *su .*$/m, '')
    writeFileSync(file, own)
    chmodSync(file, 0o600)
    chmodSync(folder, 0o700)
    execFileSync('logrotate', ['--force', '--state', join(folder, 'state'), file])
    t.equal(readFileSync(join(folder, 'access.log.1'), 'utf8'), 'a line\n')
    t.throws(() => readFileSync(join(folder, 'access.log')), { code: 'ENOENT' })
  },
)

t.test('systemd hears that a member is ready when it serves', async (t) => {
  const [port, gossip, data, admin, ...others] = await freePorts(6)
  const folder = t.testdir({ 'systemd-notify': '' })
  const told = join(folder, 'told')
  const { config } = configFolder(folder, {
    config: `listeners: [{ http: 127.0.0.1:${port} }]
routes: [{ path: /*, respond: {} }]
store: sqlite:./aries.db
`,
    map: `cluster: site
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${others[0]}, admin: ${others[1]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${gossip}, data: ${data}, admin: ${admin} }]
`,
  })
  makePatient(config)
  // In place of the tool, asks the member at the moment when it says that it is ready.
  const tool = `#!${process.execPath}
fetch(process.env.ASKED).then(({ status }) =>
  process.getBuiltinModule('fs').writeFileSync('${told}', [...process.argv.slice(2), status].join(' ')))`
  writeFileSync(join(folder, 'systemd-notify'), tool)
  chmodSync(join(folder, 'systemd-notify'), 0o755)
  const ask = { front: `http://127.0.0.1:${port}/`, node: `http://127.0.0.1:${admin}/readyz` }
  for (const [role, id] of [
    ['node', 'n1'],
    ['front', 'f1'],
  ] as const) {
    const env = { PATH: folder, NOTIFY_SOCKET: '/run/systemd/notify', ASKED: ask[role] }
    const member = startAries([role, '--id', id, '--config', config], { env })
    t.teardown(async () => {
      member.kill('SIGTERM')
      await member.ended
    })
    await until('systemd is told', () => readFileSync(told, 'utf8') !== '')
    t.equal(readFileSync(told, 'utf8'), '--ready 200', role)
    rmSync(told)
  }
})

t.test('tasks and workers cannot speak to systemd for their node', async (t) => {
  const answer = "new Response(String(process.env['NOTIFY_SOCKET']))"
  const folder = t.testdir({
    'task.js': `export default () => ${answer}`,
    'worker.js': `import { Worker } from 'aries'
export default class extends Worker { fetch() { return ${answer} } }`,
  })
  const cluster = await TestCluster.start({
    nodes: 1,
    routes: [
      { path: '/task', task: join(folder, 'task.js') },
      { path: '/worker/:key', worker: join(folder, 'worker.js') },
    ],
    env: () => ({ NOTIFY_SOCKET: join(folder, 'notify') }),
  })
  t.teardown(() => cluster.stop())
  for (const path of ['/task', '/worker/a']) {
    t.equal(await (await fetch(cluster.url + path)).text(), 'undefined', path)
  }
})
