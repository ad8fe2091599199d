/** A rollback and the push of a fix get through a cluster that is broken already. */
import { once } from 'node:events'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { CLOSED_URL } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const [web, ...ports] = (await freePorts(9)) as [number, ...number[]]
const ADMIN = { f1: ports[0]!, n1: ports[1]!, n2: ports[2]! }
const MACHINE = { f1: 'a', n1: 'a', n2: 'b' }
const start = (id: keyof typeof ADMIN) => fleet.start(MACHINE[id], id, ADMIN[id], { MEMBER: id })
const ready = (id: keyof typeof ADMIN) =>
  until(`${id} is ready`, () => isOk(ADMIN[id], '/readyz'), PATIENCE_MS)

const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[3]}, admin: ${ADMIN.f1} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[4]}, data: ${ports[5]}, admin: ${ADMIN.n1} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[6]}, data: ${ports[7]}, admin: ${ADMIN.n2} }
`
/** No time limit of the old code ends within the test, so only a way that needs nothing of that code gets through. */
const config = (routes = ''): string => `store: sqlite:${join(fleet.root, 'aries.db')}
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 20m }
pool: { threads: 1 }
listeners: [{ http: 127.0.0.1:${web} }]
routes:
  - { path: /desk/:key, worker: ../desk.js }
  - { path: /hello, task: ../hello.js }
  - { path: /page.txt, file: ../public/page.txt }
${routes}
${stringify(withHeuristics('none', { move: { fenceTimeoutMs: 10_000 } }))}`

const ENTERED = join(fleet.root, 'entered')
const OUTAGE = join(fleet.root, 'outage')

/** `fault` runs in the requests with `?fault`, and `task` in the task. */
function write(
  name: string,
  { top = '', version = 1, fault = '', task = '', migrate = '' } = {},
): void {
  fleet.write({
    'desk.js': `import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'aries'
${top}
export default class extends Worker {
  static version = ${version}
  static migrate(state) { ${migrate} }
  async fetch(request) {
    if (request.url.endsWith('?fault')) {
      appendFileSync('${ENTERED}-' + this.key, '')
      ${fault}
    }
    if (request.url.includes('?')) return Response.json(this.state.get('visits'))
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response('${name}')
  }
  webSocketMessage(socket) { socket.send('${name}') }
}`,
    'hello.js': `export default (request) => {
  ${task}
  return new Response('${name}')
}`,
  })
}

const KEYS = Array.from({ length: 12 }, (_, i) => `k${i}`)
const DESKS = KEYS.map((key) => `/desk/${key}`)
const answersAt = (paths: readonly string[]) => Promise.all(paths.map((path) => get(web, path)))
const served = async (): Promise<string[]> =>
  [...new Set(await answersAt([...DESKS, '/hello']))].sort()
const visits = () => answersAt(DESKS.map((path) => `${path}?visits`))

/** Resolves when each of these workers runs its fault. `answers` are those of the requests. */
async function provoke(keys: readonly string[]): Promise<{ answers: Promise<string[]> }> {
  for (const key of keys) rmSync(`${ENTERED}-${key}`, { force: true })
  const answers = answersAt(keys.map((key) => `/desk/${key}?fault`))
  const hasEntered = (key: string): boolean => existsSync(`${ENTERED}-${key}`)
  await until('the faults run', () => keys.every(hasEntered), PATIENCE_MS)
  return { answers }
}

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { skip: !t.passing() && 'an earlier step failed' }, run)
}

fleet.write({
  'config/aries.yaml': config(),
  'config/cluster.yaml': CLUSTER,
  'package.json': '{"type":"module"}',
  'public/page.txt': '/hello',
})
write('good')
for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
await Promise.all([start('f1'), start('n1'), start('n2')])
await fleet.push()
await until('it serves', async () => (await served()).join() === 'good', PATIENCE_MS)

await step('a rollback gives up hung turns, and keeps writes and WebSockets', async (t) => {
  write('hung', { fault: 'await sleep(3_600_000)' })
  await fleet.push()
  const socket = new WebSocket(`ws://127.0.0.1:${web}/desk/k0`)
  t.teardown(() => socket.terminate())
  await once(socket, 'open')
  const before = await visits()
  const { answers } = await provoke(KEYS)
  t.match(await fleet.aries('rollback'), { code: 0 })
  t.same([...new Set(await answers)], ['504'])
  t.same(await visits(), before)
  t.same(await served(), ['good'])
  socket.send('')
  t.equal(String((await once(socket, 'message'))[0]), 'good')
})

await step('a forced push takes over from a push that waits for a spinning host', async (t) => {
  write('spinning', { fault: 'for (;;);' })
  await fleet.push()
  const before = await visits()
  const { answers } = await provoke(['k0'])
  write('of the colleague')
  const colleague = fleet.begin('push', '--trial', '0')
  await until('the push waits', () => colleague.stderr().includes('being deployed'), PATIENCE_MS)
  write('fixed')
  t.match(await fleet.aries('push', '--trial', '0'), {
    code: 1,
    stderr: /still running a push.*`aries push --force` takes over/,
  })
  t.match(await fleet.aries('push', '--force', '--trial', '0'), {
    code: 0,
    stderr: 'taking over from the push of',
  })
  t.match(await colleague.ended, { code: 1, stderr: /has taken over|has replaced/ })
  await answers
  t.same(await visits(), before)
  t.same(await served(), ['fixed'])
})

await step('a rollback works at once after a death, and from code that never loads', async (t) => {
  write('waiting', { top: `while (existsSync('${OUTAGE}')) await sleep(1_000)` })
  await fleet.push()
  writeFileSync(OUTAGE, '')
  await start('n1')
  await ready('n1')
  const waiting = answersAt(DESKS)
  await fleet.cutPower('n2')
  t.match(await fleet.aries('rollback'), { code: 0, stdout: 'n2 is away' })
  await waiting
  t.same(await served(), ['fixed'])
  await start('n2')
  await ready('n2')
})

await step('a new page is tried with its new code, and both are undone together', async (t) => {
  const stop = watch(web, ['/hello'])
  const calls = new Set<string>()
  write('whole')
  fleet.write({
    'public/page.txt': '/search',
    'config/aries.yaml': config(`  - { path: /search, task: ../hello.js }
  - { path: /dead, upstreams: [${CLOSED_URL}] }`),
  })
  const running = fleet.begin('push', '--trial', '20s')
  const stopDead = watch(web, ['/dead', '/dead', '/dead'], 20)
  await until(
    'the push ends',
    async () => {
      if ((await get(web, '/page.txt')) === '/search') calls.add(await get(web, '/search'))
      return running.stderr().includes('ARIES_E_')
    },
    PATIENCE_MS,
  )
  await stopDead()
  t.match(await running.ended, { code: 1, stderr: /code is accepted.*is undone.*does worse/s })
  t.notOk(calls.has('fixed'), 'no new page meets the old code')
  t.same(await stop(), ['fixed', 'whole'])
  t.same(await served(), ['fixed'])
  fleet.write({ 'public/page.txt': '/hello', 'config/aries.yaml': config() })
})

await step('a new class that always fails is judged by itself', async (t) => {
  const stop = watch(
    web,
    DESKS.map((path) => `${path}?fault`),
    100,
  )
  write('logs', { fault: "await this.workers.get('log', this.key).call.note().catch(() => {})" })
  fleet.write({
    'log.js': `import { Worker } from 'aries'
export default class extends Worker { fetch() {} note() { throw new Error('a bug') } }`,
    'config/aries.yaml': config('  - { path: /log/:key, worker: ../log.js }'),
  })
  t.match(await fleet.aries('push', '--trial', '10m'), {
    code: 1,
    stderr: /is undone.*calls of log/s,
  })
  await stop()
  fleet.write({ 'config/aries.yaml': config() })
})

await step('the first share keeps its code through a stop, a move and a power cut', async (t) => {
  write('migrated', { version: 2 })
  const running = fleet.begin('push', '--trial', '10m')
  await until('a share runs', async () => (await served()).includes('migrated'), PATIENCE_MS)
  running.kill('SIGINT')
  t.match(await running.ended, { code: 1, stderr: /is stopped.*workers of desk whose states/s })
  t.match((await fleet.history())[0], { outcome: 'stopped', isCurrent: false })
  const before = await answersAt(DESKS)
  const often = KEYS[before.lastIndexOf('fixed')]
  await answersAt(Array.from({ length: 100 }, () => `/desk/${often}`))
  const most = await get(web, `/desk/${often}?visits`)
  write('odd', {
    version: 3,
    migrate: `if (state.get('visits') === ${most}) throw new Error('odd')`,
  })
  t.match(
    await fleet.aries('push', '--trial', '0'),
    { code: 1, stderr: /is refused.*of its class failed: odd/s },
    'the migration of an open worker is tested before the release is accepted',
  )
  const key = KEYS[before.indexOf('migrated')]
  for (const node of ['n1', 'n2'])
    t.match(await fleet.aries('move', `desk/${key}`, node), { code: 0 })
  await fleet.cutPower()
  await Promise.all([start('f1'), start('n1')])
  await ready('n1')
  await start('n2')
  await ready('n2')
  t.same(await answersAt(DESKS), before)
  t.match(await fleet.aries('rollback', '--force'), { code: 1, stderr: 'its state has version 2' })
})

await step('a release that has migrated all workers is not called undone', async (t) => {
  const stop = watch(web, ['/hello', '/hello', '/hello', '/hello'], 10)
  write('final', { version: 2, task: "throw new Error('a bug')" })
  const { code, stdout } = await fleet.aries('push', '--trial', '16s')
  await stop()
  t.equal(code, 1)
  t.match(stdout, /is accepted on f1, n1, n2\n.*cannot be undone.*a bug/s)
  t.match((await fleet.history())[0], { outcome: 'accepted', isCurrent: true })
  t.same([...new Set(await answersAt(DESKS))], ['final'])
})

await step('a node that was left behind lets no rollback past the check of versions', async (t) => {
  t.match(await fleet.aries('move', 'desk/k0', 'n1'), { code: 0 })
  write('ahead', {
    version: 3,
    top: "if (process.env.MEMBER === 'n2') throw new Error('no secret')",
  })
  t.match(await fleet.aries('push', '--force', '--trial', '0'), {
    code: 0,
    stdout: /accepted on f1, n1\nn2 is left behind.*no secret/,
  })
  t.equal(await get(web, '/desk/k0'), 'ahead')
  await fleet.cutPower('n1')
  t.match(await fleet.aries('rollback', '--force'), { code: 1, stderr: 'its state has version 3' })
})
