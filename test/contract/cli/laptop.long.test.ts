/** The files of a project that name its servers, under `aries dev` and `aries check` on the developer's computer. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import { get } from '../releases/fleet.ts'

const serverOf = (text: string): string =>
  `require('node:http').createServer((_, response) => response.end('${text}')).listen(process.argv[2])`

await t.test('`aries dev` runs all of a Procfile from the files of the servers', async (t) => {
  const cwd = writeFiles(t.testdir(), {
    'package.json': '{ "scripts": { "build": "mkdir -p dist && cp server.js dist/" } }',
    '.gitignore': 'dist\n',
    'server.js': serverOf('one'),
    Procfile: `web: node dist/server.js $PORT
release: echo migrated >> events
clock: echo "ticks $\{ZONE:-here}" >> events; exec sleep 600`,
  })
  t.equal((await aries(['init'], { cwd })).code, 0)
  const [web, ...ports] = await freePorts(9)
  const [config, map] = [join(cwd, 'config/aries.yaml'), join(cwd, 'config/cluster.yaml')]
  writeFileSync(
    map,
    readFileSync(map, 'utf8').replace(/\b7\d{3}\b/g, () => `${ports.pop()}`),
  )
  const servers = `ssh: root@shop.invalid
store: $\{STORE_OF_SERVERS}
listeners:
  - { http: '[::]:80' }
  - { http: '[::]:443', tls: { acme: { domains: [shop.invalid] } } }
routes:
  - { path: /*, scheme: http, redirect: 'https://{host}/*', anyHost: true }
`
  const written = readFileSync(config, 'utf8').replace(/^.*routes:\n/s, servers)
  t.match(written, 'dev:\n  before: true')
  writeFileSync(config, written.replace('dev:\n', `dev:\n  port: ${web}\n`))
  const dev = startDev(t, config, cwd)
  await untilReady(dev)
  const serves = (text: string) =>
    until(text, async () => (await get(web!, '/')) === text, DEV_TIMEOUT_MS)
  t.match(dev.stdout, `serves at http://127.0.0.1:${web},`)
  t.match(dev.stdout, /aries status --admin 127/)
  await serves('one')
  const events = () => readFileSync(join(cwd, 'events'), 'utf8')
  await until('the clock runs', () => events().includes('ticks'), DEV_TIMEOUT_MS)
  t.equal(events(), 'migrated\nticks here\n')

  writeFileSync(join(cwd, 'server.js'), serverOf('two'))
  await serves('two')
  const route = '  - { path: /new, respond: { body: new } }\n'
  writeFileSync(config, readFileSync(config, 'utf8').replace('routes:\n', `routes:\n${route}`))
  await until('a reload', async () => (await get(web!, '/new')) === 'new', DEV_TIMEOUT_MS)
  t.same(events().match(/migrated/g), ['migrated'])
  t.same(dev.stderr.match(/\S+ changed, deploying/g), ['server.js changed, deploying'])
})

await t.test('`aries check` leaves to the servers what only they have', async (t) => {
  const mapOf = (host: string): string => `cluster: shop
epoch: 1
fronts: [{ id: f1, host: ${host}, gossip: 7100, admin: 7300 }]
nodes: [{ id: n1, host: ${host}, gossip: 7101, data: 7201, admin: 7301 }]`
  const config = `key: $\{KEY_OF_SERVERS}
store: $\{STORE_OF_SERVERS}
listeners: [{ http: '0.0.0.0:443', tls: { certificates: [{ cert: ./site.pem, key: ./site.key }] } }]
routes:
  - { path: /*, command: node server.js, env: { TOKEN: '$\{TOKEN_OF_SERVERS}' } }
push:
  build: vite build --base $\{OF_THE_SHELL}
dev: { port: 8000, before: true }
`
  const cwd = t.testdir()
  const check = (files: Record<string, string>) => aries(['check'], { cwd: writeFiles(cwd, files) })
  const left = /^(?!.*OF_THE_SHELL).*env.TOKEN: this computer lacks TOKEN_OF_SERVERS.*site\.pem/s
  const valid = { code: 0, stdout: 'is valid: 1 route', stderr: left }
  t.match(
    await check({ 'config/aries.yaml': config, 'config/cluster.yaml': mapOf('203.0.113.5') }),
    valid,
  )
  t.match(await check({ 'config/cluster.yaml': mapOf('127.0.0.1') }), { code: 78 }, 'its own')
  t.match(await check({ 'config/aries.yaml': `ssh: root@shop.invalid\n${config}` }), valid)
  const file = join(cwd, 'config/aries.yaml')
  appendFileSync(file, `finishTimeoutMs: $\{TIME_OF_SERVERS}\n`)
  t.match(await check({}), { code: 0, stdout: 'a push checks the rest' })
  appendFileSync(file, 'lisetners: []\n')
  const { code, stderr } = await check({})
  t.equal(code, 78)
  t.match(stderr, 'lisetners')
  t.notMatch(stderr, 'finishTimeoutMs')
})
