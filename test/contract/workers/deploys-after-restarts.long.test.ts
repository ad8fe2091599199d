/** What a deploy and a restart make of stored states and of the environment file. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { isOpen, Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'

class Device extends Scripted {
  override start(): void {
    if (isOpen('unplugged')) throw new Error('the device does not respond')
  }
}

const folder = mkdtempSync(join(tmpdir(), 'aries-environment-'))
t.teardown(() => rmSync(folder, { recursive: true }))
const file = join(folder, 'environment')
// A shell has expanded the first, and nothing has exported the second.
const OTHERWISE = 'EXPANDED=$TOKEN/x\nFOR_CONFIG=secret\n'
writeFileSync(file, `TOKEN=first\nREVOKED=secret\n${OTHERWISE}`)
const app = await ScriptedCluster.start(t, {
  workers: { cart: Scripted, seat: Scripted, device: Device },
  tasks: ['pay'],
  config: { classes: { seat: { perNodeMax: 2 } } },
  env: () => ({
    ARIES_ENVIRONMENT_FILE: file,
    TOKEN: 'first',
    REVOKED: 'secret',
    EXPANDED: 'first/x',
  }),
})
const { cluster } = app
const deploy = async () => (await cluster.post('/api/nodes/n1/deploy')).body
const cart = app.worker('cart')

const BREAKS_MIGRATE = `export default class extends Scripted {
  static version = 2
  static migrate(state) { if (state.get('coupon')) broken() }
}`

async function restart(): Promise<void> {
  const { pid } = await app.process('host')
  await cluster.post('/api/nodes/n1/restart')
  await eventually(
    'n1 has a new host',
    async () => (await app.process('host')).pid !== pid || undefined,
  )
  await cluster.readyNode('n1')
}

t.test('new processes get the present values of the environment file', async (t) => {
  const read = () => [process.env['TOKEN'], process.env['ADDED'], process.env['REVOKED']].join()
  const seen = () =>
    eventually('both respond', () => Promise.all([cart.run(read), app.task('pay').run(read)]))
  t.same(await seen(), ['first,,secret', 'first,,secret'])
  writeFileSync(file, `TOKEN=second\nADDED=new\n${OTHERWISE}`)
  t.has(await deploy(), { failure: null })
  await eventually(
    'the old pool has no more requests',
    async () => (await seen())[1] !== 'first,,secret' || undefined,
  )
  t.same(await seen(), ['second,new,', 'second,new,'], 'after a deploy')
  writeFileSync(file, `TOKEN=third\n${OTHERWISE}`)
  await restart()
  t.same(await seen(), ['third,,', 'third,,'], 'after a restart')
  t.equal(
    await cart.run(() => [process.env['EXPANDED'], process.env['FOR_CONFIG']].join()),
    'first/x,',
    'but not those that the service was started without',
  )
})

t.test('a deploy tries the workers that no host has open', async (t) => {
  const withCoupon = app.worker('cart')
  for (const [what, close] of [
    ['after a restart', restart],
    ['after a crash of their host', () => app.crash()],
  ] as const) {
    await withCoupon.run((self) => self.add('coupon'))
    await close()
    app.write('cart', 'export default class extends Scripted { start() { broken() } }')
    t.match(await deploy(), { failure: /broken/ }, `\`start\` ${what}`)
    app.write('cart', Scripted)
    await close()
    // These two are the canaries, and can be migrated.
    await Promise.all([cart.add(), app.worker('cart').add()])
    app.write('cart', BREAKS_MIGRATE)
    t.match(await deploy(), { failure: /broken/, moved: 0 }, `\`migrate\` ${what}`)
    app.write('cart', Scripted)
  }
})

t.test('a deploy does not give places of `perNodeMax` to stored workers', async (t) => {
  await Promise.all([app.worker('seat').add(), app.worker('seat').add()])
  await restart()
  t.has(await deploy(), { failure: null })
  t.has(await app.worker('seat').ask((self) => self.add()), { status: 200 })
})

t.test('new code is not blamed for stored workers that do not start anyway', async (t) => {
  await Promise.all([app.worker('device').add(), app.worker('device').add()])
  await restart()
  app.open('unplugged')
  t.has(await deploy(), { failure: null })
  t.has(await deploy(), { failure: null }, 'nor the next time')
})
