/** Pushes that change the surroundings of a pinned command: its secrets, its node and its name. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const environment = join(t.testdir({ environment: 'PAYMENT_KEY=old\n' }), 'environment')
const shop = await Shop.open(t, { ARIES_ENVIRONMENT_FILE: environment, PAYMENT_KEY: 'old' })
const { fleet, web } = shop
/** It takes its time to save. */
const SAVES = `process.on('SIGTERM', () => setTimeout(() => process.exit(note('saved')), 1_500))`
const NEEDS_KEY = `if (process.env.PAYMENT_KEY === 'broken') process.exit(note('saved') ?? 3)`

function configure(name: string, pin: string, push: object = {}): void {
  shop.configure({
    routes: [{ path: '/*', backend: name }],
    backends: { [name]: { command: ['node', 'server.js'], pin, lifecycle: 'stop-first' } },
    push,
  })
}

async function push(trial = '0'): Promise<{ code: number | null; text: string }> {
  const { code, stdout, stderr } = await fleet.aries('push', '--trial', trial)
  return { code, text: stdout + stderr }
}

await t.test('push.before runs on the node of the pinned command', async (t) => {
  configure('clock', 'n2', { linkedFolders: ['db'], before: 'true' })
  shop.code('v1', { before: `${SAVES}\n${NEEDS_KEY}` })
  t.match(await push(), { code: 0, text: /push\.before runs on n2/ })
})

await t.test('a push of the same files brings a changed secret to the copy, once', async (t) => {
  writeFileSync(environment, 'PAYMENT_KEY=broken\n')
  t.match(await push(), { code: 1, text: /ended with code 3/ })
  writeFileSync(environment, 'PAYMENT_KEY=new\n')
  t.match(await push(), { code: 0, text: /environment changed on: n1, n2/ })
  t.match(JSON.parse(await get(web, '/env')), { PAYMENT_KEY: 'new' })
  const pid = await get(web, '/pid')
  t.notMatch((await push()).text, 'environment')
  t.equal(await get(web, '/pid'), pid)
})

/** Fails unless each copy has saved before the next one has started. */
function mustTakeTurns(t: Test): void {
  t.match(shop.events.map((line) => line.split(' ')[0]).join(' '), /^(?:start saved )+start$/)
}

for (const [what, name, pin, trial] of [
  ['moves to an earlier node', 'clock', 'n1', '0'],
  ['moves to a later node', 'clock', 'n2', '0'],
  ['gets a new name', 'timer', 'n2', '0'],
  ['moves and gets a new name in a trial', 'bell', 'n1', '4s'],
] as const)
  await t.test(`the command ${what}, never runs twice, and loses no request`, async (t) => {
    const stop = shop.post()
    configure(name, pin)
    t.match(await push(trial), { code: 0 })
    t.match(await shop.settled(1), [{ node: pin, command: name }])
    t.same(await stop(), ['v1'])
    mustTakeTurns(t)
  })

await t.test('the same holds for a rollback, also to a node that is drained', async (t) => {
  const stop = shop.post()
  t.match(await fleet.aries('drain', 'n2'), { code: 0 })
  t.match(await fleet.aries('rollback', '--yes'), { code: 0 })
  t.match(await shop.settled(1), [{ node: 'n2', command: 'timer' }])
  t.same(await stop(), ['v1'])
  mustTakeTurns(t)
  t.match(await fleet.aries('undrain', 'n2'), { code: 0 })
})

await t.test('in an undo, the old copy waits for the end of the new copy', async (t) => {
  const stop = shop.post()
  configure('bell', 'n1')
  shop.code('bad', { before: SAVES, status: 500 })
  t.match(await push('20s'), { code: 1, text: /requests to the command bell have failed/ })
  t.match(await shop.settled(1), [{ node: 'n2', command: 'timer' }])
  t.same(await stop(), ['500 bad', 'v1'])
  mustTakeTurns(t)
})

await t.test('without the old node, a migration is refused, and a move is not', async (t) => {
  await fleet.cutPower('n2')
  const isNoticed = async () => /n2.*unreachable/.test((await fleet.aries('status')).stdout)
  await until('the cluster misses n2', isNoticed, PATIENCE_MS)
  shop.code('v2', { before: SAVES })
  configure('timer', 'n2', { linkedFolders: ['db'], before: 'true' })
  t.match(await push(), { code: 1, text: 'push.before has to run on n2' })
  configure('timer', 'n1')
  t.match(await push(), { code: 0, text: /n2 did not answer, so the command timer has started/ })
  t.equal(await get(web, '/'), 'v2')
  await shop.start('n2')
  await until('n2 is ready', async () => (await shop.status('n2')).ready, PATIENCE_MS)
  t.match(shop.events.slice(-2), [/^start v1/, /^start v2/])
})

await t.test('one push moves the command and removes its old node', async (t) => {
  const file = 'config/cluster.yaml'
  const cluster = readFileSync(join(fleet.project, file), 'utf8')
  fleet.write({ [file]: cluster.replace('epoch: 1', 'epoch: 2').replace(/.*id: n1.*\n/, '') })
  configure('timer', 'n2')
  t.match(await push(), { code: 0 })
  t.equal(await get(web, '/'), 'v2')
  t.match(shop.events.slice(-2), [/^saved v2/, /^start v2/])
})
