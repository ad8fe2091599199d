/**
 * `npm run test:product`: starts a whole product from its Procfile on three machines. While customers order, it goes through
 * pushes, a rollback, a changed secret, a drain and a power cut of each machine.
 */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { parse } from 'yaml'
import { Site } from '../../contract/commands/site.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  SWITCH_ADDRESS,
  SWITCH_SUBNET,
} from '../../helpers/machines.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { prepareProduct, writeProduct } from './product.ts'
import { Records } from './records.ts'

const LAYOUT = [1, 2, 3].map((n) => [`f${n}`, `n${n}`])
/** Three of `web`, two mailers and the clock. */
const COPIES = 6
const FAILOVER_MS_MAX = 10_000

t.setTimeout(0)
// The network of the test has no way to any registry.
prepareProduct()
const exitCode = await inOwnNetwork()
if (exitCode !== undefined) process.exit(exitCode)
if (!canMakeMachines()) throw new Error('the test of a product needs network namespaces')

const site = await Site.open(t, LAYOUT)
const { fleet, machines } = site
const database = await startPostgres({ at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } })
t.teardown(() => database.stop())
const urlOf = (machine: number): string => `http://${machines.address(machine)}:8080`

async function run(...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await fleet.aries(...args)
  t.comment(stderr + stdout)
  if (code !== 0) throw new Error(`aries ${args.join(' ')} has failed`)
}

function setVariables(text: string, ...options: string[]): Promise<void> {
  fleet.write({ '../variables.env': text })
  return run('env', 'import', '../variables.env', ...options)
}

/** Returns what `aries init` has made of the Procfile. The map stays that of the machines. */
async function init(): Promise<{ routes: object; commands: { mailer: string }; push: object }> {
  const read = (file: string): string => readFileSync(join(fleet.project, 'config', file), 'utf8')
  const map = read('cluster.yaml')
  rmSync(join(fleet.project, 'config'), { recursive: true })
  await run('init')
  fleet.write({ 'config/cluster.yaml': map })
  return parse(read('aries.yaml'))
}

writeProduct(fleet.project, 'one')
const { routes, commands, push } = await init()

function configure(mailers: number): void {
  site.configure({
    host: { spare: false },
    listeners: [{ http: '0.0.0.0:8080' }],
    routes,
    push,
    commands: { ...commands, mailer: { command: commands.mailer, count: mailers } },
    schedules: { nightly: { command: 'node nightly.js', everyMs: '10s' } },
  })
}

configure(1)
await setVariables(`DATABASE_URL=${database.url}\nMAIL_KEY=first\n`)
await run('push')
const records = new Records(database.url, urlOf(0))
t.teardown(() => records.stop())

const clockNode = async (copies = COPIES): Promise<string> =>
  (await site.settled(copies)).find(({ command }) => command === 'clock')!.node

/** Afterwards, all processes have the version and the key. */
function step(what: string, version: string, key: string, act: (t: Test) => Promise<unknown>) {
  return t.test(what, { timeout: 300_000 }, async (t) => {
    await act(t)
    await site.settled(COPIES)
    await records.mustBeInOrder(t)
    t.same(records.takeFailures(), [], 'no order has failed')
    t.equal(await (await fetch(records.site)).text(), version)
    t.match((await records.turns()).at(-1), { version })
    t.match(await records.rows('SELECT * FROM mails ORDER BY id DESC LIMIT 1'), [{ version, key }])
  })
}

await step('a push of a second mailer', 'one', 'first', () => {
  configure(2)
  return run('push')
})
await step('a push of new code', 'two', 'first', () => {
  writeProduct(fleet.project, 'two')
  return run('push', '--trial', '3s')
})
await step('a secret that the mailer cannot use is undone', 'two', 'first', async (t) => {
  await t.rejects(setVariables('MAIL_KEY=expired\n'))
})
await step('a changed secret', 'two', 'second', () =>
  setVariables('MAIL_KEY=second\n', '--trial', '3s'),
)
await step('a rollback keeps the secret', 'one', 'second', async (t) => {
  await run('rollback')
  const migrations = await records.rows('SELECT version FROM migrations ORDER BY id')
  t.same(migrations, [{ version: 'one' }, { version: 'two' }])
})
await step('a drain of the node with the clock', 'one', 'second', async (t) => {
  const node = await clockNode()
  await run('drain', node)
  t.not(await clockNode(COPIES - 1), node)
  await run('undrain', node)
})

const spared = new Set(LAYOUT.keys())
for (const turn of ['one machine', 'a second machine', 'the third machine'])
  await step(`a power cut of ${turn}`, 'one', 'second', async (t) => {
    const ofClock = Number((await clockNode()).slice(1)) - 1
    const machine = spared.has(ofClock) ? ofClock : [...spared][0]!
    spared.delete(machine)
    records.site = urlOf((machine + 1) % LAYOUT.length)
    await records.mustBeInOrder(t)
    const { length } = await records.turns()
    const cutMs = Date.now()
    await site.cutPower(machine)
    if (machine === ofClock) {
      await until('another clock runs', async () => (await records.turns()).length > length)
      const ms = Math.round((await records.turns())[length]!.firstMs - cutMs)
      t.ok(ms < FAILOVER_MS_MAX, `the clock ran again after ${ms} ms`)
    }
    await site.settled(COPIES - 1)
    await records.mustBeInOrder(t)
    const failures = records.takeFailures()
    t.ok(failures.length <= 1, `at most the order under way has failed: ${failures.join()}`)
    await site.boot(machine)
  })
await t.test('the nightly job has run', async (t) => {
  t.ok((await records.rows('TABLE reports')).length > 0)
})
