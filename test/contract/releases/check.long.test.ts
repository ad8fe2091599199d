/** `push.check`: the owner's test judges a push. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'
import { startShop } from './push-commands.ts'

t.setTimeout(600_000)
const SLOW = { timeout: PATIENCE_MS }
const fleet = new Fleet(t)
const { web, configure } = await startShop(fleet)
const ORDER = join(fleet.root, 'order')
const PID = join(fleet.root, 'pid')
const PATHS = ['/hello', '/cart/a', '/site/index.html']
const ROUTES = [
  { path: '/hello', task: '../hello.js' },
  { path: '/cart/:key', worker: '../cart.js' },
  { path: '/site/*', files: '../public' },
]

/** It fails unless each path says "right". The file `ORDER` has the next run fail, or hang with a child process. */
const smokeOf = (port: number, paths: string[]) => `import { spawn } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
if (Object.values(process.env).some((value) => value.includes('key of the machines'))) throw new Error('it has the key')
const order = existsSync('${ORDER}') && readFileSync('${ORDER}', 'utf8')
if (order) rmSync('${ORDER}')
if (order === 'fail') process.exit(3)
if (order === 'hang') writeFileSync('${PID}', String(spawn('sleep', ['600'], { stdio: 'ignore' }).pid))
for (const path of ${JSON.stringify(paths)}) {
  const text = await (await fetch('http://127.0.0.1:${port}' + path)).text()
  if (!text.startsWith('right')) { console.error(path + ' says ' + text); process.exitCode = 1 }
}`

function write({ task = 'right', cart = 'right', page = 'right', version = 1, push = {} }): void {
  fleet.write({
    'smoke.js': smokeOf(web, PATHS),
    'hello.js': `export default () => new Response('${task}')`,
    'cart.js': `import { Worker } from 'aries'
export default class extends Worker {
  static version = ${version}
  static migrate() {}
  fetch() { this.state.set('seen', true); return new Response('${cart}') }
}`,
    'public/index.html': page,
  })
  configure({
    push: { check: 'node smoke.js', ...push },
    routes: ROUTES,
  })
}

const answers = () => Promise.all(PATHS.map((path) => get(web, path)))
const push = (...args: string[]) => fleet.aries('push', '--trial', '1s', ...args)

await t.test(
  'a dry run names the check, and the first push runs it at its end',
  SLOW,
  async (t) => {
    write({})
    t.match(
      (await fleet.aries('push', '--dry-run')).stdout,
      'push.check would run on this computer: node smoke.js',
    )
    t.match(JSON.parse((await fleet.aries('push', '--dry-run', '--json')).stdout), {
      check: 'node smoke.js',
    })
    t.notMatch((await fleet.aries('push', '--dry-run', '--trial', '0')).stdout, 'would run')
    const { code, stdout, stderr } = await push('--json')
    t.equal(code, 0, stderr)
    t.match(JSON.parse(stdout).check, { command: 'node smoke.js', outcome: 'passed' })
    t.match((await fleet.history())[0], { outcome: 'accepted', check: 'passed' })
  },
)

await t.test('wrong answers of a worker end the trial long before its time', SLOW, async (t) => {
  write({ cart: 'wrong' })
  t.match(await fleet.aries('push', '--trial', '10m', '--json'), {
    code: 1,
    stderr: /is undone.*push\.check has failed in 3 of its last 3 runs.*\/cart\/a says wrong/s,
  })
  t.same(await answers(), ['right', 'right', 'right'])
  t.match((await fleet.aries('releases')).stdout, /CHECK +OUTCOME\n.* failed +undone: push\.check/)
})

await t.test(
  'the last check undoes wrong files, and the code that came with them',
  SLOW,
  async (t) => {
    write({ page: 'wrong', task: 'right too' })
    t.match(await push(), { code: 1, stderr: /is undone.*index\.html says wrong/s })
    t.same(await answers(), ['right', 'right', 'right'])
  },
)

await t.test(
  'a run that takes too long holds the stage until it counts as chance',
  SLOW,
  async (t) => {
    write({ task: 'right again', push: { checkTimeoutMs: '4s' } })
    const running = fleet.begin('push', '--trial', '8s')
    await until('the trial begins', () => /turns? so far/.test(running.stderr()), PATIENCE_MS)
    writeFileSync(ORDER, 'hang')
    const { code, stdout, stderr } = await running.ended
    t.equal(code, 0, stderr)
    t.match(
      stderr,
      /took over 4\.0 s \(push\.checkTimeoutMs\).*waiting for more runs of push\.check.*counts as chance.*new code is accepted/s,
    )
    t.match(stdout, 'push.check has passed')
    t.notOk(isAlive(Number(readFileSync(PID, 'utf8'))), 'the run leaves no process behind')
  },
)

await t.test('a command that is killed leaves no process of its check', SLOW, async (t) => {
  rmSync(PID)
  write({})
  writeFileSync(ORDER, 'hang')
  const running = fleet.begin('push')
  await until('the check runs', () => existsSync(PID) && readFileSync(PID).length > 0, PATIENCE_MS)
  running.kill('SIGKILL')
  await until('its child ends', () => !isAlive(Number(readFileSync(PID, 'utf8'))), PATIENCE_MS)
  t.pass('the child has ended')
})

await t.test('nor does a command that is killed while its check starts', SLOW, async (t) => {
  write({ push: { check: `echo $$ > '${PID}'; kill -KILL $PPID; exec sleep 600` } })
  await fleet.aries('push')
  await until('its check ends', () => !isAlive(Number(readFileSync(PID, 'utf8'))), PATIENCE_MS)
  t.pass('the check has ended')
})

await t.test('a push without a trial and a rollback run no check', SLOW, async (t) => {
  write({ task: 'wrong' })
  writeFileSync(ORDER, 'fail')
  t.match(await fleet.aries('push', '--trial', '0', '--force'), {
    code: 0,
    stderr: 'push.check does not run in a push without a trial',
  })
  t.match(await fleet.aries('rollback'), {
    code: 0,
    stderr: 'push.check does not run in a rollback',
  })
  t.ok(existsSync(ORDER))
  rmSync(ORDER)
  await fleet.push()
})

await t.test('a check that has failed before the change undoes nothing', SLOW, async (t) => {
  write({ task: 'still wrong' })
  t.match(await push(), {
    code: 1,
    stdout: /is accepted.*\/hello says still wrong.*the release stays/s,
  })
  t.match((await fleet.history())[0], { isCurrent: true, check: 'failed' })
  write({})
  t.match(await push(), {
    code: 0,
    stderr: 'fails before the change',
    stdout: 'push.check has passed',
  })
})

await t.test(
  'a release that removes a class that it still needs is rolled back',
  SLOW,
  async (t) => {
    write({})
    fleet.write({
      'prices.js': `import { Worker } from 'aries'
export default class extends Worker { fetch() {} quote() { return 'right' } }`,
      'hello.js': `export default async (_, { workers }) => new Response(await workers.get('prices', crypto.randomUUID()).call.quote())`,
    })
    const settings = { push: { check: 'node smoke.js' }, routes: ROUTES }
    configure({ ...settings, classes: { prices: { worker: '../prices.js' } } })
    await fleet.push()
    configure(settings)
    t.match(await push(), { code: 1, stderr: /is rolled back.*\/hello says/s })
    t.same(await answers(), ['right', 'right', 'right'])
    t.match(await fleet.history(), [{ kind: 'rollback', isCurrent: true }, { check: 'failed' }])
    write({})
    t.match(await push(), { code: 0, stdout: 'push.check has passed' })
  },
)

await t.test('a missing program is refused', SLOW, async (t) => {
  write({ task: 'wrong', push: { check: ['no-such-test', `$\{HOME}`] } })
  t.match(await push(), {
    code: 1,
    stderr: /is refused.*program that this computer lacks.*no-such-test/s,
  })
})

await t.test('a release that has migrated the workers stays', SLOW, async (t) => {
  write({ page: 'wrong', version: 2 })
  t.match(await push(), {
    code: 1,
    stdout: /is accepted.*cannot be undone.*index\.html says wrong/s,
  })
  t.match((await fleet.history())[0], { isCurrent: true, check: 'failed' })
})

await t.test('a cluster without nodes', SLOW, async (t) => {
  const alone = new Fleet(t)
  const [port, admin, gossip] = await freePorts(3)
  const cluster = `cluster: edge\nepoch: 1\nfronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]\nnodes: []\n`
  const configOf = (body: string, commands: string) => ({
    'config/aries.yaml': `front: { shards: 1, shedLagMs: 1m }
push: { ${commands} }
listeners: [{ http: 127.0.0.1:${port} }]
routes: [{ path: /hello, respond: { body: ${body} } }]`,
  })
  alone.write({ 'config/cluster.yaml': cluster, 'smoke.mjs': smokeOf(port!, ['/hello']) })
  alone.write(configOf('right', 'check: [node, smoke.mjs]'))
  alone.setUp('a', { 'cluster.yaml': cluster })
  await alone.start('a', 'f1', admin!)
  await alone.push()
  alone.write(configOf('wrong', 'check: [node, smoke.mjs]'))
  t.match(await alone.aries('push', '--trial', '1s'), { code: 1, stderr: /is undone.*says wrong/s })
  t.equal(await get(port!, '/hello'), 'right')
  alone.write(configOf('new', 'before: node -v'))
  t.match(await alone.aries('push'), { code: 1, stderr: /is refused.*push\.before needs a node/s })
})
