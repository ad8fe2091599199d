/** A command goes through pushes, trials, a rollback, a drain and crashes. */
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { get, KEY, PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web, url } = shop
const finish = (name: string): void => writeFileSync(join(fleet.root, name), '')
const pidsOf = (version: string): number[] =>
  shop.events.flatMap((line) => Number(line.split(`start ${version} `)[1]) || [])

function configure(route: object = {}): void {
  // The shell stays, and passes no signal on.
  const command = 'node server.js; echo ended'
  const env = { SHOP_URL: `http://localhost:$PORT/$\{SHOP_COLOR}` }
  shop.configure({
    routes: [
      { path: '/pid', command, env, sticky: { cookie: 'copy' } },
      { path: '/*', command, env, ...route },
    ],
  })
}

await t.test('each node runs one copy in its release, without the cluster key', async (t) => {
  configure()
  shop.code('v1')
  const release = await fleet.push()
  t.equal(await get(web, '/'), 'v1')
  t.match(await shop.settled(2), [{ node: 'n1' }, { node: 'n2' }], 'two routes share the copies')
  const env = JSON.parse(await get(web, '/env'))
  t.match(env, { cwd: fleet.pathOn('a', 'releases', release), NODE_ENV: 'production' })
  t.equal(env.SHOP_URL, `http://localhost:${env.PORT}/red`)
  t.ok(env.PATH.startsWith(`${env.cwd}/node_modules/.bin:`))
  t.notMatch(JSON.stringify(env), KEY)
})

await t.test('an old copy is signalled only when its responses have ended', async (t) => {
  const stop = shop.post()
  const { answer } = await shop.beginWait('first')
  const socket = new WebSocket(`ws://127.0.0.1:${web}/`)
  await once(socket, 'open')
  const closed = once(socket, 'close')
  const events = (await fetch(`${url}/events`)).text()
  shop.code('v2')
  await fleet.push()
  t.equal(await get(web, '/'), 'v2')
  t.equal((await closed)[0].code, 1012)
  t.equal(await events, 'data: hi\n\n', 'the event stream ends in order')
  await until('the idle copy has ended', () => pidsOf('v1').filter(isAlive).length === 1)
  finish('first')
  t.equal(await answer, 'v1')
  await shop.settled(2)
  t.same(pidsOf('v1').filter(isAlive), [], 'the signal has reached the child of the shell')
  t.same(await stop(), ['v1', 'v2'])
})

await t.test('a release whose copy does not start disturbs nobody', async (t) => {
  const stop = shop.post()
  shop.code('broken', { before: `throw new Error('no such table')` })
  const { code, stderr } = await fleet.aries('push')
  t.equal(code, 1)
  t.match(stderr, /a copy of the command web ended with code 0.*last output.*no such table/s)
  await shop.settled(2)
  t.same(await stop(), ['v2'])
})

await t.test(
  'without a trial, a `stop-first` copy that does not start stops one node',
  async (t) => {
    t.teardown(() => configure())
    const before = (await shop.settled(2)).map(({ pid }) => pid)
    const stop = shop.post()
    shop.configure({
      routes: [{ path: '/*', backend: 'web' }],
      backends: { web: { command: 'node server.js', lifecycle: 'stop-first' } },
    })
    shop.code('unfit', { before: `throw new Error('no such table')` })
    t.match(await fleet.aries('push', '--trial', '0', '--yes'), {
      code: 1,
      stderr: /no such table/,
    })
    const kept = (await shop.settled(2)).filter(({ pid }) => before.includes(pid))
    t.equal(kept.length, 1, 'the copy of the other node has served all along')
    t.same(await stop(), ['v2'])
  },
)

await t.test('a trial undoes copies that answer with 500', async (t) => {
  const stop = shop.post()
  shop.code('bad', { status: 500 })
  const { code, stderr } = await fleet.aries('push', '--trial', '20s')
  t.equal(code, 1)
  t.match(stderr, /requests to the command web have failed with the new code/)
  t.same(await stop(), ['500 bad', 'v2'])
  t.equal(await get(web, '/'), 'v2')
  await shop.settled(2)
})

await t.test('a trial undoes copies that are killed again and again', async (t) => {
  const stop = shop.post()
  const before = `const { subscribe } = await import('node:diagnostics_channel')
subscribe('http.server.request.start', () => process.kill(0, 'SIGKILL'))`
  shop.code('greedy', { before })
  const { code, stderr } = await fleet.aries('push', '--trial', '20s')
  await stop()
  t.equal(code, 1)
  t.match(stderr, 'a copy of the command web was ended by SIGKILL')
  await shop.settled(2)
})

await t.test('a sticky client keeps its copy through a trial, until that copy stops', async (t) => {
  const stop = shop.post()
  const first = await fetch(`${url}/pid`)
  const headers = { cookie: first.headers.get('set-cookie')!.split(';')[0]! }
  const pid = await first.text()
  shop.code('v3')
  const push = fleet.begin('push', '--trial', '6s')
  await until(
    'new clients get the new code',
    async () => (await get(web, '/')) === 'v3',
    PATIENCE_MS,
  )
  t.equal(await (await fetch(`${url}/pid`, { headers })).text(), pid)
  t.equal((await push.ended).code, 0)
  await shop.settled(2)
  t.ok(pidsOf('v3').includes(Number(await (await fetch(`${url}/pid`, { headers })).text())))
  t.same(await stop(), ['v2', 'v3'])
})

await t.test('a rollback, a drain and a restart fail no request', async (t) => {
  const stop = shop.post()
  t.equal((await fleet.aries('rollback')).code, 0)
  t.equal(await get(web, '/'), 'v2')
  await shop.settled(2)
  t.equal((await fleet.aries('drain', 'n1')).code, 0)
  t.match(await shop.copies(), { length: 1, 0: { node: 'n2' } })
  t.equal((await fleet.aries('undrain', 'n1')).code, 0)
  await shop.settled(2)
  t.equal((await fleet.aries('restart')).code, 0)
  await shop.settled(2)
  t.same(await stop(), ['v2', 'v3'])
})

await t.test('a push changes the protocol of a command, and a rollback too', async (t) => {
  const stop = shop.post()
  shop.configure({
    routes: [{ path: '/*', backend: 'web' }],
    backends: { web: { command: 'node rpc.cjs', protocol: 'h2c' } },
  })
  fleet.write({
    'rpc.cjs': `require('node:http2')
      .createServer((request, response) => request.resume().on('end', () => response.end('h2c')))
      .listen(process.env.PORT)`,
  })
  await fleet.push('--yes')
  t.equal(await get(web, '/'), 'h2c')
  t.equal((await fleet.aries('rollback')).code, 0)
  t.same(await stop(), ['h2c', 'v2'])
})

await t.test('a removed command finishes its responses, and a rollback starts it', async (t) => {
  const stop = shop.post()
  const { answer } = await shop.beginWait('last')
  shop.configure({ routes: [{ path: '/*', respond: { body: 'closed' } }] })
  await fleet.push('--yes')
  t.equal(await get(web, '/'), 'closed')
  await until('the idle copy has ended', async () => (await shop.copies()).length <= 1)
  finish('last')
  t.equal(await answer, 'v2')
  await shop.settled(0)
  t.equal((await fleet.aries('rollback')).code, 0)
  t.equal(await get(web, '/'), 'v2')
  t.same(await stop(), ['closed', 'v2'])
})

await t.test('requests wait for copies that are killed and start again', async (t) => {
  const before = await shop.settled(2)
  writeFileSync(join(fleet.root, 'hold'), '')
  for (const { pid } of before) process.kill(-pid, 'SIGKILL')
  const hasNoCopy = async (): Promise<boolean> =>
    (await fleet.aries('upstreams')).stdout.includes('no copy is ready')
  await until('the front knows that the copies have ended', hasNoCopy, PATIENCE_MS)
  const answer = fetch(url, { method: 'POST' }).then((response) => response.text())
  const isHeld = async (): Promise<boolean> =>
    /^aries_front_route_requests_in_flight\{.*\} 1$/m.test(await shop.frontMetrics())
  await until('the request waits', isHeld, PATIENCE_MS)
  rmSync(join(fleet.root, 'hold'))
  t.equal(await answer, 'v2')
  t.match(await shop.settled(2), [{ restarts: 1 }, { restarts: 1 }])
})

await t.test('a relay that a signal has stopped is replaced, with its copies', async (t) => {
  const old = (await shop.settled(2)).find(({ node }) => node === 'n1')!
  const relay = (await shop.status('n1')).processes.find(({ role }) => role === 'relay')!.pid
  process.kill(relay, 'SIGSTOP')
  t.teardown(() => void (isAlive(relay) && process.kill(relay, 'SIGKILL')))
  const isReplaced = async (): Promise<boolean> =>
    (await shop.copies(['n1'])).some(({ pid, state }) => pid !== old.pid && state === 'ready')
  await until('another copy is ready', isReplaced, PATIENCE_MS)
  t.same([relay, old.pid].filter(isAlive), [])
  t.equal(await get(web, '/'), 'v2')
})

await t.test('nothing of a copy is left when its node and its relay are killed', async (t) => {
  const { pid, processes } = await shop.status('n1')
  process.kill(processes.find(({ role }) => role === 'relay')!.pid, 'SIGKILL')
  process.kill(pid, 'SIGKILL')
  await until('only the copy of n2 runs', () => pidsOf('v2').filter(isAlive).length === 1)
  t.equal(await get(web, '/'), 'v2')
})
