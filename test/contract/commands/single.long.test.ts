/** A single copy on three machines with PostgreSQL and the default lease, among power cuts, partitions and killed processes. */
import t from 'tap'
import { canMakeMachines, inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'
import { PATIENCE_MS } from '../releases/fleet.ts'
import { backgroundOf, mustTakeTurns, ticksIn } from './background.ts'
import type { Copy } from './shop.ts'
import { Site } from './site.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (!canMakeMachines()) {
  t.plan(0, 'needs network namespaces')
  process.exit(0)
}

const site = await Site.open(t, [['f1'], ['n1'], ['n2'], ['n3']])
const { fleet, machines } = site
const { root } = fleet

site.configure({
  host: { spare: false },
  listeners: [{ http: '0.0.0.0:8080' }],
  routes: [{ path: '/*', redirect: 'https://example.com/' }],
  commands: { clock: 'node job.mjs', mailer: { command: 'node job.mjs', count: 3 } },
})
fleet.write({ 'job.mjs': backgroundOf(root, 'v1') })
const pushed = await fleet.aries('push')
t.equal(pushed.code, 0, pushed.stderr)

/** Resolves with the copies when each node has one mailer. */
async function settled(): Promise<{ clock: Copy; mailers: Copy[] }> {
  let copies: Copy[] = []
  const mailers = (): Copy[] => copies.filter(({ command }) => command === 'mailer')
  const isSpread = async (): Promise<boolean> => {
    copies = await site.settled(4)
    return new Set(mailers().map(({ node }) => node)).size === 3
  }
  await until('each node has a mailer', isSpread, PATIENCE_MS)
  return { clock: copies.find(({ command }) => command === 'clock')!, mailers: mailers() }
}

/** Resolves with the time until another copy ticks. */
async function failOver(fault: () => unknown): Promise<number> {
  const { pid } = ticksIn(root).at(-1)!
  const beganMs = Date.now()
  await fault()
  await until('another copy runs', () => ticksIn(root).at(-1)!.pid !== pid, PATIENCE_MS)
  return Date.now() - beganMs
}

await t.test(
  '3 s without the store stop nothing, and a longer time only the single copy',
  async (t) => {
    const before = await settled()
    await site.withoutStore(3_000)
    t.match(await settled(), { clock: { pid: before.clock.pid } })
    await failOver(() => site.withoutStore(7_000))
    const pidsOf = ({ mailers }: typeof before): number[] => mailers.map(({ pid }) => pid)
    t.same(pidsOf(await settled()), pidsOf(before))
    mustTakeTurns(t, root)
  },
)

await t.test('the relay ends the copy of a node that is stopped', async (t) => {
  const { node } = (await settled()).clock
  await failOver(() => fleet.signal(node, 'SIGSTOP'))
  fleet.signal(node, 'SIGCONT')
  t.not((await settled()).clock.node, node)
  mustTakeTurns(t, root)
})

await t.test('a partition leaves a copy on one side only', async (t) => {
  const machine = Number((await settled()).clock.node.slice(1))
  await failOver(() => machines.cut(machine))
  machines.mend(machine)
  await settled()
  mustTakeTurns(t, root)
})

await t.test('the copy starts again when the relay is killed', async (t) => {
  const { node } = (await settled()).clock
  const { processes } = (await site.status()).find(({ id }) => id === node)!
  await failOver(() =>
    process.kill(processes!.find(({ role }) => role === 'relay')!.pid, 'SIGKILL'),
  )
  await settled()
  mustTakeTurns(t, root)
})

await t.test('after a power cut, all copies run elsewhere', async (t) => {
  const { node } = (await settled()).clock
  const ms = await failOver(() => fleet.cutPower(node))
  t.ok(ms < 10_000, `the single copy ran again after ${ms} ms`)
  t.notOk((await site.settled(4)).some((copy) => copy.node === node))
  mustTakeTurns(t, root)
})
