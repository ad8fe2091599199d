/** The variables that the code of authors gets from its node. */
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, KEY, PATIENCE_MS } from '../releases/fleet.ts'

const fleet = new Fleet(t)
const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const [web, frontAdmin, nodeAdmin, ...ports] = (await freePorts(6)) as [
  number,
  number,
  number,
  ...number[],
]
const { password } = new URL(postgres.url)
const ENV = {
  ARIES_CLUSTER_KEY: KEY,
  OLD_KEY: KEY,
  PGPASSWORD: password,
  COLOR: 'red',
  NODE_ENV: '',
}
const SEEN = '{"NODE_ENV":"production","COLOR":"red"}'
const NAMES = "['NODE_ENV', 'COLOR', 'ARIES_CLUSTER_KEY', 'OLD_KEY']"
/** A child process inherits all that its parent has. */
const PRELUDE = `import { execFileSync } from 'node:child_process'
const seen = () => JSON.stringify(JSON.parse(execFileSync(process.execPath, ['-p', 'JSON.stringify(process.env)'])), ${NAMES})
if (seen() !== '${SEEN}') throw new Error('the module has ' + seen())
`

function setUp(store: string): void {
  const config = withHeuristics('none', {
    key: `\${ARIES_CLUSTER_KEY}`,
    store,
    gossip: { preset: 'lan' },
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m', ownerTimeoutMs: '1m' },
    host: { spare: false, leaseMs: '10s' },
    pool: { threads: 1 },
    listeners: [{ http: `127.0.0.1:${web}` }],
    jobs: { folders: ['./jobs'], environment: ['COLOR'] },
    routes: [
      { path: '/task', task: './task.mjs' },
      { path: '/login', task: './login.mjs' },
      { path: '/worker/:key', worker: './desk.mjs' },
      { path: '/command', command: 'node server.mjs' },
    ],
  })
  fleet.setUp('a', {
    'aries.yaml': stringify(config),
    'package.json': '{}',
    'cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${frontAdmin} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, admin: ${nodeAdmin}, data: ${ports[2]} }]
`,
    'task.mjs': `${PRELUDE}export default () => new Response(seen())`,
    'login.mjs': 'export default () => new Response(process.env.PGPASSWORD)',
    'desk.mjs': `${PRELUDE}import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.state.set('seen', seen())
    return new Response(seen())
  }
}`,
    'jobs/job.mjs': `${PRELUDE}console.log(seen())`,
    'server.mjs': `import { createServer } from 'node:http'
const { NODE_ENV, ARIES_CLUSTER_KEY, PGPASSWORD } = process.env
createServer((_, response) => response.end([NODE_ENV, ARIES_CLUSTER_KEY, PGPASSWORD].join(''))).listen(process.env.PORT, '127.0.0.1')`,
  })
}

const cwd = join(fleet.root, 'a/etc')

await t.test('the check of modules hides the key', async (t) => {
  setUp(`\${STORE}`)
  const { PGPASSWORD: _, ...env } = { ...ENV, STORE: postgres.url }
  const { code, stderr } = await aries(['check'], { cwd, env })
  t.equal(code, 0, stderr)
})

await t.test('code has NODE_ENV, and not the key', async (t) => {
  setUp(postgres.url.replace(`:${password}@`, '@'))
  await Promise.all([
    fleet.start('a', 'f1', frontAdmin, ENV),
    fleet.start('a', 'n1', nodeAdmin, ENV),
  ])
  await until('the task responds', () => isOk(web, '/task'), PATIENCE_MS)
  t.equal(await get(web, '/task'), SEEN)
  t.equal(await get(web, '/worker/a'), SEEN)
  t.equal(await get(web, '/login'), password, 'a task can log in to the database of the store')
  t.equal(await get(web, '/command'), 'production')
  t.match(await aries(['run', 'job.mjs'], { cwd, env: ENV }), { code: 0, stdout: SEEN })
})
