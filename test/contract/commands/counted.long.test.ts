/** Background processes and a server with a `count`, through pushes, drains and restarts on one machine. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { backgroundOf, mustTakeTurns, ticksIn } from './background.ts'
import { type Copy, Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
const { root } = fleet

function configure(mailers: number, clock: object = { clock: 'node job.js' }): void {
  shop.configure({
    routes: [{ path: '/*', backend: 'chat' }],
    backends: { chat: { command: 'node server.js', count: 1 } },
    commands: { ...clock, mailer: { command: ['node', 'job.js'], count: mailers } },
    push: { before: `echo migrated >> ${root}/migrations` },
  })
}

function code(version: string, before = ''): void {
  fleet.write({ 'job.js': backgroundOf(root, version, before) })
}

async function run(...args: string[]): Promise<{ code: number | null; text: string }> {
  const { code, stdout, stderr } = await fleet.aries(...args)
  return { code, text: stdout + stderr }
}

const of = (copies: Copy[], name: string): Copy[] =>
  copies.filter(({ command }) => command === name)
const nodesOf = (copies: Copy[]): string[] => copies.map(({ node }) => node).sort()
const pidsOf = (copies: Copy[]): number[] => copies.map(({ pid }) => pid).sort((a, b) => a - b)

await t.test('a push starts as many copies as the counts say, without a port', async (t) => {
  configure(2)
  shop.code('v1')
  code('v1')
  t.match(await run('push'), { code: 0 })
  t.equal(await get(web, '/'), 'v1')
  const copies = await shop.settled(4)
  t.match(of(copies, 'clock'), [{ port: 0 }])
  t.equal(ticksIn(root)[0]!.port, undefined)
  t.match((await run('ps')).text, /^clock +n[12] +ready +\d+ +- /m)
  t.match((await run('logs', '--command', 'clock')).text, 'clock v1 runs')
  const isSpread = async () => nodesOf(of(await shop.copies(), 'mailer')).join() === 'n1,n2'
  await until('each node has a mailer', isSpread, PATIENCE_MS)
})

await t.test('a push of another count restarts nothing, and runs no migration', async (t) => {
  const before = await shop.settled(4)
  const migrations = readFileSync(join(root, 'migrations'), 'utf8')
  configure(4)
  t.match(await run('push'), { code: 0, text: /push\.before does not run/ })
  const after = await shop.settled(6)
  t.same(nodesOf(of(after, 'mailer')), ['n1', 'n1', 'n2', 'n2'])
  t.ok(pidsOf(before).every((pid) => pidsOf(after).includes(pid)))
  configure(2)
  t.match(await run('push'), { code: 0 })
  t.same(pidsOf(await shop.settled(4)), pidsOf(before))
  t.equal(readFileSync(join(root, 'migrations'), 'utf8'), migrations)
})

await t.test('a trial says what it cannot judge, and undoes code that crashes', async (t) => {
  code('v2')
  const pushed = await run('push', '--trial', '2s')
  t.match(pushed, { code: 0, text: /judged only the crashes and the memory of clock, mailer/ })
  t.notMatch(pushed.text, 'requests to the command clock')
  code('v3', `if (command === 'clock') setTimeout(() => process.exit(7), 500)`)
  t.match(await run('push', '--trial', '0'), { code: 1, text: /command clock ended with code 7/ })
  await shop.settled(4)
  t.match(ticksIn(root).at(-1), { version: 'v2' })
  mustTakeTurns(t, root)
})

await t.test('a drain moves all copies, and requests wait for the single one', async (t) => {
  const { node } = of(await shop.settled(4), 'chat')[0]!
  const stop = shop.post()
  const drain = await run('drain', node)
  t.equal(drain.code, 0)
  t.notMatch(drain.text, 'down')
  t.same(await shop.copies([node]), [])
  await shop.settled(4)
  t.same(await stop(), ['v1'])
  t.match(await run('undrain', node), { code: 0 })
  await until('a mailer returns', async () => (await shop.copies([node])).length > 0, PATIENCE_MS)
  mustTakeTurns(t, root)
})

await t.test('restart --command replaces the copies of one command', async (t) => {
  const before = await shop.settled(4)
  const stop = shop.post()
  for (const name of ['mailer', 'chat'])
    t.match(await run('restart', '--command', name), { code: 0, text: /restarted 1 copy/ })
  t.same(await stop(), ['v1'])
  const kept = (await shop.settled(4)).filter(({ pid }) => pidsOf(before).includes(pid))
  t.match(kept, { length: 1, 0: { command: 'clock' } })
  t.match(await run('restart', '--command', 'mailre'), { code: 2, text: /did you mean `mailer`/ })
})

await t.test('a single copy gets a new name and another node, and never runs twice', async (t) => {
  const pin = of(await shop.settled(4), 'clock')[0]!.node === 'n1' ? 'n2' : 'n1'
  code('v4')
  configure(2, { timer: { command: 'node job.js', pin } })
  t.match(await run('push', '--trial', '0'), { code: 0 })
  t.match(of(await shop.settled(4), 'timer'), [{ node: pin }])
  mustTakeTurns(t, root)
})

await t.test('a server goes from copies on each node to a single one, and is scaled', async (t) => {
  const stop = shop.post()
  const push = async (settings: object, copies: number): Promise<number[]> => {
    shop.configure({
      routes: [{ path: '/*', backend: 'chat' }],
      backends: { chat: { command: 'node server.js', ...settings } },
    })
    t.match(await run('push', '--trial', '0'), { code: 0 })
    return pidsOf(await shop.settled(copies))
  }
  const kept = (some: number[], more: number[]): boolean => some.every((pid) => more.includes(pid))
  t.ok(kept(await push({ copies: 1 }, 2), await push({ copies: 2 }, 4)))
  const single = await push({ count: 1 }, 1)
  t.ok(kept(single, await push({ count: 3 }, 3)))
  t.same(await push({ count: 1 }, 1), single)
  t.same(await stop(), ['v1'])
})
