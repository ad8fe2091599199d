/** A push whose terminal hangs up records its end, and leaves the accepted release in force. */
import { spawn, spawnSync } from 'node:child_process'
import t from 'tap'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import { until } from '../../helpers/until.ts'
import { get, KEY, watch } from './fleet.ts'
import { fleetOf } from './stopping-fleet.ts'

const skip = spawnSync('script', ['--version']).status === 0 ? false : 'there is no script(1)'

let routes = '[{ path: /old, respond: { body: one } }]'
const { fleet, portsOf, configure, ready } = await fleetOf(t, ['f1'], () => `routes: ${routes}`)
configure()
await fleet.push()
await ready('f1')
const { web } = portsOf('f1')
t.teardown(watch(web, ['/old'], 10))

const CASES = [
  ['its trial', '[{ path: /old, respond: { body: two } }]', /tries the configuration/, 'undone'],
  ['its question', '[{ path: /new, respond: { body: two } }]', /Go on\?/, 'refused'],
] as const

for (const [name, pushed, words, outcome] of CASES) {
  await t.test(`during ${name}`, { skip }, async (t) => {
    routes = pushed
    configure()
    const line = `exec '${process.execPath}' '${MAIN}' push --trial 1h`
    const env = cleanEnv({ ARIES_CLUSTER_KEY: KEY })
    const terminal = spawn('script', ['-qfec', line, '/dev/null'], { cwd: fleet.project, env })
    t.teardown(() => terminal.kill('SIGKILL'))
    let printed = ''
    terminal.stdout.on('data', (text) => {
      printed += text
    })
    await until(`the command prints ${words}`, () => words.test(printed))
    terminal.kill('SIGKILL')
    await until(`the push is ${outcome}`, async () => {
      return (await fleet.history())[0]!.outcome === outcome
    })
    await until('the accepted release serves', async () => (await get(web, '/old')) === 'one')
  })
}
