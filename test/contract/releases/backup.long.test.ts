/** The backups of a machine. `npm run test:setup -- restore` has set-up's part. */
import { spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { cleanEnv, MAIN, startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, front, node, ...ports] = (await freePorts(6)) as [number, number, number, ...number[]]
const PASSPHRASE = 'ünïcode and spaces '
const FILE = join(fleet.root, 'shop.backup')
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${node} }]
`
const COUNTER = `import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.state.set('n', (this.state.get('n') ?? 0) + 1)
    return Response.json(this.state.get('n'))
  }
}`

function push(name: string): Promise<string> {
  fleet.write({
    'config/aries.yaml': `store: sqlite:../.aries/aries.db
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s }
listeners: [{ http: 127.0.0.1:${web} }]
routes:
  - { path: /name, respond: { body: ${name} } }
  - { path: /counter/:key, worker: ../counter.js }
`,
  })
  return fleet.push()
}

const start = (machine: string) =>
  Promise.all([fleet.start(machine, 'f1', front), fleet.start(machine, 'n1', node)])
const configOf = (machine: string): string => join(fleet.root, machine, 'etc/aries.yaml')

for (const machine of ['a', 'b']) {
  fleet.setUp(machine, {
    'aries.yaml': 'keyFile: ../var/aries.key\nreleases: { folder: ../var }\n',
    'cluster.yaml': CLUSTER,
    environment: `MACHINE=${machine}\n`,
  })
  fs.mkdirSync(fleet.pathOn(machine))
}
fs.writeFileSync(fleet.pathOn('a', 'aries.key'), KEY, { mode: 0o600 })
fleet.write({ 'config/cluster.yaml': CLUSTER, 'counter.js': COUNTER })

// Every login leads to the machine `a`, and counts as root.
const bin = join(fleet.root, 'bin')
fs.mkdirSync(bin)
for (const [name, script] of Object.entries({
  ssh: 'case " $* " in *" -G "*) echo hostname a ;; *) exec sh ;; esac',
  id: 'echo 0',
  aries: `ARIES_SERVICE_CONFIG=${configOf('a')} exec ${process.execPath} ${MAIN} "$@"`,
}))
  fs.writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
fs.writeFileSync(join(fleet.root, 'laptop.yaml'), 'ssh: root@a\n')

function backup(passphrase: string, ...args: string[]) {
  const env = { PATH: `${bin}:${process.env['PATH']}`, HOME: fleet.root }
  const input = `${passphrase}\r\n`
  return startAries(['backup', '--config', 'laptop.yaml', ...args], { cwd: fleet.root, env, input })
    .ended
}

function here(machine: string, job: string, folder: string, input: Buffer = Buffer.alloc(0)) {
  const args = [MAIN, 'backup-here', '--config', configOf(machine), job, folder]
  return spawnSync(process.execPath, args, { env: cleanEnv(), input, encoding: 'utf8' })
}

t.setTimeout(PATIENCE_MS)
await start('a')

t.test('a backup that fails leaves the file as it was', async (t) => {
  fs.writeFileSync(FILE, 'earlier')
  t.match(await backup(PASSPHRASE, '--output', FILE), { code: 1, stderr: /before the first push/ })
  t.match((await backup('short', '--output', FILE)).stderr, /at least 8 characters/)
  t.equal(fs.readFileSync(FILE, 'utf8'), 'earlier')
  t.match(here('a', 'daily', fleet.root), { status: 0, stdout: /has no store/ })
})

t.test('set-up refuses another file before it logs in', async (t) => {
  const args = ['setup', 'root@a', '--config', 'laptop.yaml', '--restore', 'laptop.yaml']
  const { stderr } = await startAries(args, { cwd: fleet.root, env: { PATH: bin } }).ended
  t.match(stderr, /laptop\.yaml is not a file of `aries backup`/)
})

t.test('the machine keeps a week of its store', async (t) => {
  for (const name of ['first', 'second', 'third']) await push(name)
  await until('it counts', async () => (await get(web, '/counter/other')) === '1', PATIENCE_MS)
  const folder = join(fleet.root, 'daily')
  fs.mkdirSync(folder)
  const days = [1, 2, 3, 4, 5, 6, 7].map((day) => `2020-01-0${day}.db`)
  for (const name of [...days, 'draft', 'own.db']) fs.writeFileSync(join(folder, name), 'old')
  t.equal(here('a', 'daily', folder).status, 0)
  const kept = fs.readdirSync(folder).toSorted()
  t.match(kept, [...days.slice(1), /^20\d\d-/, 'own.db'])
  using copy = new DatabaseSync(join(folder, kept[6]!))
  t.match(copy.prepare('SELECT key FROM aries_workers').all(), [{ key: 'other' }])
})

t.test('another machine serves what the backup has, and goes on from there', async (t) => {
  t.equal(await get(web, '/counter/a'), '1')
  const { file, cluster } = JSON.parse((await backup(PASSPHRASE, '--json')).stdout)
  t.match(file, /\/aries-backups\/shop-.*\.backup$/)
  t.equal(cluster, 'shop')
  t.equal(await get(web, '/counter/a'), '2')
  await fleet.cutPower()

  const whole = Buffer.concat([Buffer.from(`${PASSPHRASE}\n`), fs.readFileSync(file)])
  const restore = (input: Buffer) => here('b', 'restore', fleet.pathOn('b'), input)
  t.match(restore(whole.subarray(0, -1)), { status: 1, stderr: /incomplete or damaged/ })
  t.same(fs.readdirSync(fleet.pathOn('b')), [], 'nothing of a damaged backup is used')
  t.same([restore(whole).status, restore(whole).status], [0, 0], 'a restore can be repeated')
  t.equal(
    fs.readFileSync(fleet.pathOn('b', 'restored/settings/environment'), 'utf8'),
    'MACHINE=a\n',
  )

  await start('b')
  await until('it counts', async () => (await get(web, '/counter/other')) === '2', PATIENCE_MS)
  t.same([await get(web, '/name'), await get(web, '/counter/a')], ['third', '2'])
  t.equal((await fleet.aries('rollback', '--yes')).code, 0)
  t.equal(await get(web, '/name'), 'second')
  await push('fourth')
  t.equal(await get(web, '/name'), 'fourth')
})
