/** How background processes start: in a first push, in a restart of the nodes, and under `aries dev`. */
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { configFolder } from '../../helpers/config-folder.ts'
import { DEV_TIMEOUT_MS, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import { backgroundOf, mustTakeTurns, ticksIn } from './background.ts'
import { Shop } from './shop.ts'

await t.test(
  'a first push reports a crash, and a restart of all nodes keeps one copy',
  async (t) => {
    const shop = await Shop.open(t)
    const { fleet } = shop
    shop.configure({
      routes: [{ path: '/*', backend: 'chat' }],
      backends: { chat: { command: 'node server.js', count: 1 } },
      commands: { clock: 'node job.js' },
    })
    shop.code('v1')
    fleet.write({ 'job.js': 'process.exit(7)' })
    const { code, stdout, stderr } = await fleet.aries('push')
    t.match({ code, text: stdout + stderr }, { code: 1, text: /command clock ended with code 7/ })
    fleet.write({ 'job.js': backgroundOf(fleet.root, 'v1') })
    await fleet.push()
    await shop.settled(2)
    const stop = shop.post()
    const restart = await fleet.aries('restart')
    t.equal(restart.code, 0, restart.stdout)
    t.notMatch(restart.stderr, 'down')
    await shop.settled(2)
    t.same(await stop(), ['v1'])
    mustTakeTurns(t, fleet.root)
  },
)

await t.test('`aries dev` runs one copy of each, and restarts it on a save', async (t) => {
  const cwd = t.testdir()
  const [web, ...ports] = await freePorts(6)
  const { config } = configFolder(cwd, {
    config: `listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /*, redirect: 'https://example.com/' }]
commands:
  clock: node job.mjs
  mailer: { command: node job.mjs, count: 4 }
  idle: { command: node job.mjs, count: 0 }
`,
    map: `cluster: demo
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[2]}, data: ${ports[3]}, admin: ${ports[4]} }]
`,
  })
  const notes = join(cwd, 'tmp')
  writeFiles(cwd, { 'job.mjs': backgroundOf(notes, 'v1'), 'tmp/ticks': '' })
  await untilReady(startDev(t, config, cwd))
  t.match(
    (await aries(['ps'], { cwd })).stdout,
    /^COMMAND.*\nclock +n1 +ready .*\nmailer +n1 +ready .*\n$/,
  )
  writeFiles(cwd, { 'job.mjs': backgroundOf(notes, 'v2') })
  await until('the new code runs', () => ticksIn(notes).at(-1)!.version === 'v2', DEV_TIMEOUT_MS)
  mustTakeTurns(t, notes)
})
