/** Nothing that an earlier push or an earlier cluster has left behind keeps the next push from working. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, KEY, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const [web, web2, admin1, admin2, node, ...ports] = (await freePorts(11)) as [
  number,
  number,
  number,
  number,
  number,
  ...number[],
]

const FRONTS = [admin1, admin2].map(
  (admin, i) => `{ id: f${i + 1}, host: 127.0.0.1, gossip: ${ports[i]}, admin: ${admin} }`,
)
const clusterFile = (epoch: number, fronts = 1): string => `cluster: shop
epoch: ${epoch}
fronts: [${FRONTS.slice(0, fronts).join(', ')}]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[2]}, data: ${ports[3]}, admin: ${node} }]
`
const config = (name: string, task = '../hello.js'): string => `gossip: { preset: lan }
store: sqlite:${fleet.pathOn('a', 'aries.db')}
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 2m }
pool: { threads: 1 }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes:
  - { path: /name, respond: { body: ${name} } }
  - { path: /hello, task: ${task} }
`
const HELLO = "export default () => new Response('hello')"

function push(name: string, task?: string) {
  fleet.write({ 'config/aries.yaml': config(name, task) })
  return fleet.aries('push', '--trial', '0')
}

const start = () =>
  Promise.all([
    fleet.start('a', 'f1', admin1, { WEB: String(web) }),
    fleet.start('a', 'n1', node, { WEB: String(web) }),
  ])

fleet.write({
  'config/cluster.yaml': clusterFile(1),
  'package.json': '{"type":"module"}',
  'hello.js': HELLO,
  'next/hello.js': "throw new Error('not finished')",
  'other/hello.js': "export default () => new Response('other')",
  'data/aries.db': '',
})
fleet.setUp('a', { 'cluster.yaml': clusterFile(1) })
await start()
await push('one')

await t.test('a route to another file of the same code gets the check and a deploy', async (t) => {
  t.match(await push('one', '../next/hello.js'), {
    code: 1,
    stderr: /task hello does not load.*not finished/,
  })
  t.equal(await get(web, '/hello'), 'hello')
  const { stderr } = await push('one', '../other/hello.js')
  t.match(stderr, 'n1 runs the new code')
  t.match(stderr, 'left out: data (data)')
  t.equal(await get(web, '/hello'), 'other')
})

await t.test('an upload whose connection goes silent is given up', async (t) => {
  let stalled: Socket | undefined
  const tunnel = createServer((client) => {
    const member = connect(admin1, '127.0.0.1').on('error', () => undefined)
    member.on('data', (chunk) => client.write(chunk))
    client.on('data', (chunk) => {
      if (client.bytesRead < 500_000) member.write(chunk)
      else stalled = member
    })
    client.on('error', () => undefined).on('close', () => member === stalled || member.destroy())
  }).listen(ports[4], '127.0.0.1')
  t.teardown(() => {
    stalled?.destroy()
    tunnel.close()
  })
  await once(tunnel, 'listening')
  fleet.write({ 'config/aries.yaml': config('one'), large: Buffer.alloc(2_000_000) })
  const running = fleet.begin('push', '--admin', `127.0.0.1:${ports[4]}`)
  await until('the upload stalls', () => stalled !== undefined, PATIENCE_MS)
  running.kill('SIGKILL')
  await until('the member ends the upload', () => stalled!.destroyed, PATIENCE_MS)
  const isOver = async () => (await fleet.history())[0]!.outcome === 'interrupted'
  await until('the push is over', isOver, PATIENCE_MS)
  t.match(await push('one'), { code: 0 })
})

await t.test('a process that a module starts does not hold up the check', async (t) => {
  fleet.write({
    'hello.js': `import { spawn } from 'node:child_process'
spawn('sleep', ['600'], { stdio: 'inherit' })
throw new Error('not finished')`,
  })
  t.teardown(() => fleet.write({ 'hello.js': HELLO }))
  const running = fleet.begin('push')
  await until('it is refused', () => running.stderr().includes('not finished'), PATIENCE_MS)
  t.match(await running.ended, { code: 1 })
})

await t.test('new machines with the old store begin a new history', async (t) => {
  await fleet.cutPower()
  mkdirSync(fleet.pathOn('b'), { recursive: true })
  renameSync(fleet.pathOn('a', 'releases'), fleet.pathOn('b', 'releases'))
  await start()
  t.match(await push('two'), { code: 0 })
  t.match(await push('three'), { code: 0 })
  t.equal(await get(web, '/name'), 'three')
  t.equal((await fleet.history()).length, 2)
})

await t.test('so do machines that serve a configuration of their own', async (t) => {
  await fleet.cutPower()
  execFileSync('chmod', ['-R', 'u+w', fleet.pathOn('a')])
  rmSync(fleet.pathOn('a', 'releases'), { recursive: true })
  const own = `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n${config('own', './hello.js')}`
  fleet.setUp('a', { 'aries.yaml': own, 'hello.js': HELLO })
  await start()
  await until('f1 serves', async () => (await get(web, '/hello')) === 'hello', PATIENCE_MS)

  const stop = watch(web, ['/name'])
  fleet.write({ 'config/aries.yaml': config('tried') })
  // The code stands its trial first.
  const running = fleet.begin('push', '--trial', '16s')
  await until('f1 has it', async () => (await get(web, '/name')) === 'tried', PATIENCE_MS)
  running.kill('SIGINT')
  await running.ended
  await stop()
  t.equal(await get(web, '/name'), 'own', 'a push is undone although the accepted release is lost')

  t.match(await push('four'), { code: 0 })
  t.equal(await get(web, '/name'), 'four')

  fleet.setUp('a', { 'aries.yaml': own.replace('aries.db', 'stale.db') })
  const env = { ARIES_CLUSTER_KEY: KEY, WEB: String(web) }
  const { stdout, stderr } = await aries(['check'], { cwd: join(fleet.root, 'a/etc'), env })
  t.match(stdout + stderr, 'the store of the release is used')
})

await t.test('the command of a virtual IP is that of the last push', async (t) => {
  const log = join(fleet.root, 'moves')
  const hasRun = (line: string): Promise<void> =>
    until(line, () => readFileSync(log, 'utf8').includes(line), PATIENCE_MS)
  const entry = 'virtualAddresses: [{ address: 203.0.113.7, command: [./move] }]'
  const map = clusterFile(2).replace('id: f1', `id: f1, addressPort: ${ports[5]}`)
  const pushCommand = async (name: string): Promise<void> => {
    fleet.write({
      'config/cluster.yaml': map + entry,
      'config/move': `#!/bin/sh\necho ${name} $1 >> ${log}`,
    })
    chmodSync(join(fleet.project, 'config/move'), 0o755)
    await fleet.push()
    await hasRun('first take')
  }
  for (const name of ['first', 'second', 'third']) await pushCommand(name)
  // A rollback keeps the third command, so the next push changes nothing else.
  t.match(await fleet.aries('rollback'), { code: 0 })
  await pushCommand('second')
  fleet.write({ 'config/cluster.yaml': clusterFile(3) })
  await fleet.push()
  const last = (): string => readFileSync(log, 'utf8').trim().split('\n').at(-1)!
  await until('f1 gives the address up', () => last().endsWith('release'), PATIENCE_MS)
  t.equal(last(), 'second release')
})

await t.test('a machine does not bring the releases of another cluster', async (t) => {
  fleet.write({ 'config/cluster.yaml': clusterFile(4, 2) })
  t.match(await push('five'), { code: 0 })
  // That cluster has had many pushes.
  const file = fleet.pathOn('b', 'releases/f1.member.json')
  const record = JSON.parse(readFileSync(file, 'utf8'))
  writeFileSync(file, JSON.stringify({ ...record, ledger: { ...record.ledger, version: 1_000 } }))
  fleet.setUp('b', { 'cluster.yaml': clusterFile(4, 2) })
  await fleet.start('b', 'f2', admin2, { WEB: String(web2) })
  await until('f2 is ready', () => isOk(admin2, '/readyz'), PATIENCE_MS)
  t.match(await fleet.aries('rollback'), {
    code: 1,
    stderr: /releases of different clusters \(f1, n1; f2\)/,
  })
  t.equal(await get(web, '/name'), 'five')
})
