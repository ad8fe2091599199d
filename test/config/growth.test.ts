/** What keeps a project from growing beyond one machine. */
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { growthRefusals } from '../../src/config/growth.ts'
import { loadConfig } from '../../src/config/load.ts'

function load(t: Test, settings: string) {
  const folder = t.testdir({
    'task.mjs': 'export default () => new Response()',
    'aries.yaml': `store: sqlite:a.db\nlisteners: [{ http: 127.0.0.1:1 }]\n${settings}`,
    'cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }]`,
  })
  return loadConfig(join(folder, 'aries.yaml'))
}

const LINKED = 'push: { linkedFolders: [.cache, uploads] }\n'
const backend = (more: string): string =>
  `routes: [{ path: /*, backend: web }]\nbackends: { web: { command: node, ${more} } }`

t.test('a command must not find different files', async (t) => {
  t.match(growthRefusals(await load(t, LINKED + backend('copies: 2')), {}), {
    length: 1,
    0: /its own uploads, so the copies of the command web .* `pin: \[n1\]`/,
  })
})

t.test('a task must not find different files', async (t) => {
  const config = await load(t, `${LINKED}routes: [{ path: /*, task: ./task.mjs }]`)
  t.match(growthRefusals(config, {}), { length: 1, 0: /uploads, so tasks and workers/ })
})

t.test('a pinned command keeps its files and its services', async (t) => {
  const config = await load(t, LINKED + backend('pin: n1, env: { DB_HOST: localhost }'))
  t.same(growthRefusals(config, { REDIS_URL: 'redis://localhost' }), [])
})

t.test('a schedule stays with a pinned command only if that has files', async (t) => {
  const settings = `schedules: { report: { command: node, everyMs: 1d } }\n${backend('pin: n1')}`
  const machine = { DB_HOST: 'localhost' }
  t.match(growthRefusals(await load(t, settings), machine), { length: 1, 0: /^DB_HOST/ })
  t.same(growthRefusals(await load(t, LINKED + settings), machine), [])
})

t.test('an upstream must not be at localhost', async (t) => {
  const local = ['http://127.0.0.1:3000', 'unix:/run/shop/web']
  const config = await load(
    t,
    `routes: [{ path: /*, upstreams: [${local.join(', ')}, http://10.0.0.5] }]`,
  )
  t.match(growthRefusals(config, {}), { length: 2, 0: /^http:\/\/127.0.0.1:3000 in/ })
  t.same(growthRefusals(config, {}, local), [])
})

t.test('variables must not name a service at localhost', async (t) => {
  const config = await load(t, backend('env: { HOST: 127.0.0.1, DB_HOST: localhost }'))
  const local = [
    'postgres://shop:secret@localhost/shop',
    'postgres:///shop',
    'postgresql://shop@/shop?host=/run/postgresql',
    'redis://[::1]:6379',
    'host=127.0.0.1 dbname=shop',
    'Server=localhost;Database=shop',
    'shop:secret@tcp(127.0.0.1:3306)/shop',
    'db.example:9092,localhost:9092',
    '/var/run/postgresql',
    'unix:///tmp/redis.sock',
  ]
  const others = [
    'postgres://shop:localhost@db.example/shop',
    'postgres:///shop?host=db.example',
    'https://localhost.example',
    '10.127.0.0',
    'fd00::1',
    'sqlite:///shop.db',
  ]
  const isRefused = (value: string): boolean =>
    growthRefusals(config, { A: value }, ['DB_HOST']).length > 0
  t.same([...local, ...others].filter(isRefused), local)
  const variables = { id: '', values: { A: local[0]!, B: 'db.example' } }
  const machine = { B: 'localhost', NO_PROXY: 'localhost', DJANGO_ALLOWED_HOSTS: 'localhost' }
  t.match(growthRefusals({ ...config, variables }, machine), {
    length: 2,
    0: /^A in `aries env`/,
    1: /^DB_HOST in `env` of the command web/,
  })
})
