/** `--env` chooses an environment of a wrangler file. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { makePatient } from '../../helpers/make-patient.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

const [http, ...ports] = await freePorts(6)
const cwd = t.testdir({
  'wrangler.json': JSON.stringify({ main: 'index.js', env: { live: { vars: { MODE: 'live' } } } }),
  'index.js': 'export default { fetch: (request, env) => new Response(env.MODE) }',
  config: {
    'aries.yaml': `cloudflare: ..\nlisteners: [{ http: 127.0.0.1:${http} }]\n`,
  },
})
writeFileSync(
  join(cwd, 'config/cluster.yaml'),
  `cluster: environments
epoch: 1
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[0]}, data: ${ports[1]}, admin: ${ports[2]} }]
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[3]}, admin: ${ports[4]} }]
`,
)

t.test('check and the members name an environment that the file does not have', async (t) => {
  const refused = { code: 78, stderr: /there is no environment test .*; it has live/ }
  t.match(await aries(['check', '--env', 'test'], { cwd }), refused)
  t.match(await aries(['front', '--env', 'test'], { cwd }), refused)
  t.match(await aries(['node', '--id', 'n1', '--env', 'test'], { cwd }), refused)
})

t.test('dev serves the environment, and leaves a dead node with --no-restart', async (t) => {
  makePatient(join(cwd, 'config/aries.yaml'))
  const dev = startAries(['dev', '--env', 'live', '--no-restart'], { cwd })
  t.teardown(async () => {
    dev.kill('SIGTERM')
    await dev.ended
  })
  await until('it serves', () => dev.stdout().includes('Ctrl-C'))
  t.equal(await (await fetch(`http://127.0.0.1:${http}/`)).text(), 'live')
  const status = await fetch(`http://127.0.0.1:${ports[2]}/api/status`)
  const members = (await status.json()) as { id: string; pid: number }[]
  process.kill(members.find(({ id }) => id === 'n1')!.pid, 'SIGKILL')
  await until('it says so', () => /n1 was ended by SIGKILL.*\n/.test(dev.stderr()))
  t.match(dev.stderr(), 'it is not started again')
})
