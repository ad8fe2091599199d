/** Schedules and `aries run --` under `aries dev`, and the guard against reaching production from there. */
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { CLUSTER, stubAdmin } from '../cli/stub-admin.ts'

const [web, ...ports] = await freePorts(6)
const cwd = t.testdir({
  'slow.mjs': `import { appendFileSync } from 'node:fs'
import { Worker } from 'aries'
export default class extends Worker {
  fetch() { return new Response() }
  async alarm() {
    appendFileSync('.aries/alarms', 'start ')
    await new Promise((resolve) => setTimeout(resolve, 4_000))
    appendFileSync('.aries/alarms', 'end ')
  }
}`,
  config: {
    'aries.yaml': `store: sqlite:../.aries/aries.db
listeners: [{ http: 127.0.0.1:${web} }]
routes: [{ path: /*, respond: { status: 200 } }]
classes: { slow: { requestTimeoutMs: 500 } }
schedules:
  slow: { worker: ../slow.mjs, key: all, everyMs: 1s }
  tick: { command: echo $WORD, env: { WORD: tock }, everyMs: 1s, pin: n1, timeoutMs: 1m }
  nightly: { command: [echo, night], cron: 0 3 * * *, timeZone: Europe/Berlin }
`,
    'cluster.yaml': `cluster: shop
epoch: 1
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[0]}, data: ${ports[1]}, admin: ${ports[2]} }]
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[3]}, admin: ${ports[4]} }]
`,
  },
})
const config = join(cwd, 'config/aries.yaml')
const run = (...args: string[]) => aries(args, { cwd })

/** The different answers of the commands that change a cluster. */
async function answersTo(meant: 'dev' | 'machines'): Promise<string[]> {
  const which = meant === 'dev' ? '--dev' : '--remote'
  const answers = await Promise.all([
    run('run', which, '--', 'true'),
    run('move', 'slow/all', 'n1', which),
    run('freeze', 'slow/all', which),
    run('thaw', 'slow/all', which),
    run('delete', 'slow/all', which),
    run('recover', 'a.checkpoint', which),
    run('deploy', which),
    run('restart', which),
    run('keys', 'rotate', which),
    run('drain', 'n1', which),
    run('undrain', 'n1', which),
    run('cordon', 'n1', which),
    run('drain-upstream', 'http://127.0.0.1:1', which),
    run('undrain-upstream', 'http://127.0.0.1:1', which),
    run('kill', '0f3a9c21d4', which),
  ])
  return [...new Set(answers.map(({ code, stderr }) => `${code} ${stderr}`))]
}

t.match((await answersTo('dev')).join('|'), /^2 [^|]*needs a running `aries dev`[^|]*$/)
const dev = startDev(t, config, cwd)
await untilReady(dev)

await t.test('`aries dev` runs schedules and commands', async (t) => {
  await until('the schedule prints', () => dev.stderr.includes('tock'), DEV_TIMEOUT_MS / 4)
  t.match(await run('run', '--', 'ls'), {
    code: 0,
    stdout: /slow\.mjs/,
    stderr: /shop of aries dev/,
  })
  t.match((await answersTo('machines')).join('|'), /^2 [^|]*would reach `aries dev`[^|]*$/)
})

await t.test(
  'the alarm of a schedule that has timed out does not run beside its retry',
  async (t) => {
    const file = join(cwd, '.aries/alarms')
    const events = (): string => (existsSync(file) ? readFileSync(file, 'utf8') : '')
    await until('it is tried again', () => events().split('start').length > 2, DEV_TIMEOUT_MS / 4)
    t.match(events(), /^start end start /)
  },
)

await t.test('with other machines in the files, an option has to say which is meant', async (t) => {
  const production = await stubAdmin(t, {
    'GET /api/cluster': { ...CLUSTER, cluster: 'production' },
  })
  // No command gets as far as `ssh`.
  appendFileSync(config, '\nssh: deploy@127.0.0.1\n')
  const env = { ARIES_ADMIN: production.address }
  const run = (...args: string[]) => aries(args, { cwd, env })
  const refusal = { code: 2, stdout: /^$/, stderr: /add --dev for `aries dev`, or --remote/ }
  t.match(await run('run', '--', 'true'), refusal)
  t.match(await run('schedules', 'nightly', '--run'), refusal)
  t.match(await run('schedules', 'nightly', '--run', '--dev'), { code: 0, stderr: /of aries dev/ })
  t.match(await run('drain', 'n1'), refusal)
  t.match(await run('restart'), refusal)
  t.match(await run('undrain', 'n1', '--dev'), { code: 0, stderr: /^cluster shop at / })
  const named = { stderr: /^cluster production at / }
  t.match(await run('run', '--remote', '--', 'true'), named)
  t.match(await run('schedules', 'nightly', '--run', '--remote'), named)

  dev.process.kill()
  await dev.ended
  appendFileSync(config, 'push: { build: echo building; sleep 60 }\n')
  const building = startDev(t, config, cwd)
  await until('it builds', () => building.stderr.includes('building'), DEV_TIMEOUT_MS / 4)
  t.match(await run('run', '--', 'true'), refusal, 'also before `aries dev` is ready')
})
