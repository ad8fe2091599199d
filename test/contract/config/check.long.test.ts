import { writeFileSync } from 'node:fs'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { CONFIG, configFolder, MAP } from '../../helpers/config-folder.ts'

t.test('check finds the configuration in a parent folder, and summarises it', async (t) => {
  const folder = t.testdir({ deep: { down: {} } })
  configFolder(folder)
  const { code, stdout } = await aries(['check'], { cwd: `${folder}/deep/down` })
  t.equal(code, 0)
  t.match(stdout, /aries\.yaml is valid: 3 routes\n/)
  t.match(stdout, /cluster\.yaml is valid: cluster demo, epoch 1, 2 nodes, 1 front\n/)
  const json = await aries(['check', '--json'], {
    env: { ARIES_CONFIG: `${folder}/config/aries.yaml` },
  })
  t.match(JSON.parse(json.stdout), { cluster: 'demo', epoch: 1, members: ['n1', 'n2', 'f1'] })
})

t.test('check refuses a bad configuration with 78 and every problem', async (t) => {
  const { config } = configFolder(t.testdir(), {
    config: `${CONFIG}fornt: {}\n`,
    map: MAP.replace('epoch: 1', 'epoch: none'),
  })
  const { code, stdout, stderr } = await aries(['check', '--config', config])
  t.equal(code, 78)
  t.equal(stdout, '')
  t.match(stderr, /^aries: 2 problems\n/)
  t.match(stderr, /aries\.yaml:8:1: fornt: is not a known key; did you mean `front`\?\n/)
  t.match(stderr, /cluster\.yaml:2:8: epoch: expected a number, found a string\n/)
  t.match(stderr, 'ARIES_E_CONFIG')
  t.notMatch(stderr, /\n {4}at /)
  const debugged = await aries(['check', '--config', config], { env: { ARIES_LOG: 'debug' } })
  t.match(debugged.stderr, /\n {4}at /, 'ARIES_LOG=debug adds the stack')
})

t.test('check says what virtual addresses need, and which serve nobody', async (t) => {
  const { config } = configFolder(t.testdir(), {
    config: CONFIG.replace('127.0.0.1:18080', '0.0.0.0:18080'),
    map: `${MAP}virtualAddresses: [{ address: 10.0.0.100, interface: eth1 }, 'fd00::100']\n`,
  })
  const { code, stdout, stderr } = await aries(['check', '--config', config])
  t.equal(code, 0)
  t.match(stdout, '10.0.0.100 goes to one of f1, on eth1')
  t.match(stdout, 'need CAP_NET_ADMIN, CAP_NET_RAW, and UDP and TCP to each other at port 7500')
  t.match(stderr, 'the cluster file has one front, so no other can take over')
  t.match(stderr, 'no listener takes the clients of fd00::100; listen at [::]')
  t.notMatch(stderr, 'clients of 10.0.0.100')
})

t.test('check looks for the certificates, too', async (t) => {
  const tls = '{ certificates: [{ cert: missing.pem, key: missing.key }] }'
  const { config } = configFolder(t.testdir(), {
    config: CONFIG.replace('127.0.0.1:18080', `127.0.0.1:18080, tls: ${tls}`),
  })
  const { code, stderr } = await aries(['check', '--config', config])
  t.equal(code, 78)
  t.match(stderr, /certificate \S+missing\.pem cannot be used: ENOENT/)
})

t.test('check names modules and files that would not start or serve', async (t) => {
  const modules = {
    none: "import 'none'\n",
    exits: 'process.exit()\n',
    broken: 'export default {\n',
    talks: "console.log('hello')\nsetInterval(() => {}, 1000)\nexport default () => {}\n",
  }
  const routes = Object.keys(modules).map((name) => `  - { path: /${name}, task: ../${name}.ts }\n`)
  const folder = t.testdir()
  const { config } = configFolder(folder, {
    config: `${CONFIG.replace('sqlite:../data/aries.db', 'sqlite:../workers')}${routes.join('')}`,
  })
  for (const [name, text] of Object.entries(modules)) writeFileSync(`${folder}/${name}.ts`, text)
  const { code, stdout, stderr } = await aries(['check', '--config', config])
  t.equal(code, 78)
  t.equal(stdout, '')
  t.match(stderr, /^aries: 4 problems\n/)
  t.match(stderr, /aries\.yaml: store: \S+\/workers is a folder; name a file in it\n/)
  t.match(stderr, /task none does not load: \S+none\.ts: Cannot find package 'none'/)
  t.match(stderr, /task exits does not load: \S+exits\.ts: it ends the process that loads it\n/)
  t.match(stderr, /task broken does not load: \S+broken\.ts:\d: /)
})

t.test('check warns of schedules that call nothing', async (t) => {
  const classes = { dumb: '', rings: 'alarm() {}', field: 'alarm = () => {}' }
  const folder = t.testdir()
  const names = Object.keys(classes)
  const lines = names.map((n) => `  ${n}: { worker: ../${n}.ts, key: all, everyMs: 1h }\n`)
  const { config } = configFolder(folder, { config: `${CONFIG}schedules:\n${lines.join('')}` })
  for (const [name, method] of Object.entries(classes)) {
    const text = `export default class {\n  fetch() {}\n  ${method}\n}\n`
    writeFileSync(`${folder}/${name}.ts`, text)
  }
  const { code, stderr } = await aries(['check', '--config', config])
  t.equal(code, 0)
  t.match(stderr, /warning: the class dumb has no method "alarm", so its schedules do nothing\n/)
  t.notMatch(stderr, /class (rings|field)/)
})

t.test('check explains how to declare the module type of a package', async (t) => {
  const folder = t.testdir({
    'package.json': '{ "type": "commonjs" }',
    'task.ts': "import 'node:fs'\nexport default () => new Response()\n",
    'plain.js': 'export default () => new Response()\n',
  })
  const routes = ['task.ts', 'plain.js'].map((file) => `  - { path: /${file}, task: ../${file} }\n`)
  const { config } = configFolder(folder, { config: `${CONFIG}${routes.join('')}` })
  const { stderr } = await aries(['check', '--config', config])
  const hint = `; set "type": "module" in ${folder}/package.json\n`
  for (const file of ['task.ts:1', 'plain.js:1']) {
    t.ok(stderr.split(file)[1]?.split('\n')[0]?.concat('\n').endsWith(hint), stderr)
  }
})

t.test('check names a store where no file can be, and folders without jobs', async (t) => {
  const below = (store: string) => CONFIG.replace('../data/aries.db', store)
  const { config } = configFolder(t.testdir(), {
    config: below('../workers/hello.ts/new/aries.db'),
  })
  const refused = await aries(['check', '--config', config])
  t.equal(refused.code, 78)
  t.match(refused.stderr, /hello\.ts\/new cannot be used: a file exists where a folder is needed\n/)

  writeFileSync(config, `${CONFIG}jobs:\n  folders: [../workers, ../jobs]\n`)
  const { code, stdout, stderr } = await aries(['check', '--config', config])
  t.equal(code, 0)
  t.match(stdout, /is valid/)
  t.match(
    stderr,
    /^warning: jobs\.folders\[1\]: there is no folder \S+\/jobs, so its jobs cannot run\n$/,
  )
  const json = await aries(['check', '--config', config, '--json'])
  t.match(JSON.parse(json.stdout).warnings, [/^jobs\.folders/])
})

t.test('check ignores the store of a cluster that uses none', async (t) => {
  const { config } = configFolder(t.testdir(), {
    config: `store: sqlite:../workers
listeners: [{ http: 127.0.0.1:18080 }]
routes: [{ path: /*, respond: { status: 204 } }]
`,
    map: MAP.replace(/nodes:[\s\S]*(?=fronts:)/, ''),
  })
  t.match(await aries(['check', '--config', config]), { code: 0, stderr: '' })
})

t.test('check names missing files and folders that a front would serve', async (t) => {
  const { config } = configFolder(t.testdir({ public: {} }), {
    config: `${CONFIG}  - { path: /a/*, files: ../public, fallback: app.html, errorPages: { 404: ./404.html } }
  - { path: /b/*, files: ../pubic, fallback: app.html }
`,
  })
  const { code, stderr } = await aries(['check', '--config', config])
  t.equal(code, 0)
  t.match(stderr.split('\n'), [
    /^warning: routes\[3\] \(\/a\/\*\): there is no file \S+\/config\/404\.html$/,
    /^warning: routes\[3\] \(\/a\/\*\): there is no file \S+\/public\/app\.html$/,
    /^warning: routes\[4\] \(\/b\/\*\): there is no folder \S+\/pubic$/,
    /^$/,
  ])
})

/** That one depends on the Node that runs the tests. */
const withoutNodeWarning = (text: string): string => text.replace(/^warning: Node \d.*\n/m, '')

t.test('check warns when fronts cannot share their certificates', async (t) => {
  const warningsFor = async (host: string): Promise<string> => {
    const { config } = configFolder(t.testdir(), {
      config: `key: 0123456789abcdef0123456789abcdef
listeners: [{ http: 0.0.0.0:443, tls: { acme: { domains: [shop.example] } } }]
routes: [{ path: /*, respond: { status: 204 } }]
`,
      map: `cluster: site
epoch: 1
fronts:
  - { id: f1, host: 10.0.0.1, gossip: 7100, admin: 7300 }
  - { id: f2, host: ${host}, gossip: 7101, admin: 7301 }
`,
    })
    return withoutNodeWarning((await aries(['check', '--config', config])).stderr)
  }
  t.equal(await warningsFor('10.0.0.1'), '')
  t.match(await warningsFor('10.0.0.2'), /^warning: store: fronts on several machines need Post/)
})

t.test('check says which requests each route takes, and which routes never match', async (t) => {
  const upstreams = 'upstreams: [http://10.0.0.1:80, http://10.0.0.2:80]'
  const { config } = configFolder(t.testdir(), {
    config: `listeners: [{ http: 127.0.0.1:18080 }]
routes:
  - { path: /privé/*, respond: { status: 403 } }
  - { path: /priv%c3%a9/x, ${upstreams} }
  - { path: /api/*, host: shop.test, methods: [GET, POST], headers: { X-A: '*' }, ${upstreams} }
  - { path: /api/v1/:id, host: shop.test, methods: [GET], headers: { x-a: '1' }, ${upstreams} }
  - { path: /api/v1/:id, host: shop.test, ${upstreams} }
  - { path: /a/./b, ${upstreams} }
  - { path: /s, scheme: https, query: { v: '2' }, redirect: /t }
  - { path: /*, host: '*.shop.test', ${upstreams} }
  - { path: /x, host: a.shop.test, ${upstreams} }
  - { path: /*, ${upstreams} }
  - { path: /d, scheme: https, ${upstreams} }
`,
  })
  const { code, stdout, stderr } = await aries(['check', '--config', config])
  t.equal(code, 0)
  t.strictSame(stderr.split('\n'), [
    'warning: routes[1] (/priv%c3%a9/x) is never reached: routes[0] (/privé/*) takes its requests',
    'warning: routes[3] (/api/v1/:id) is never reached: routes[2] (/api/*) takes its requests',
    'warning: routes[5] (/a/./b) can never match: paths are matched without `.` and `..` segments; write `/a/b`',
    'warning: routes[6] (/s) can never match: no listener accepts https, and no trusted proxy (front.trustedProxies) can report it',
    'warning: routes[8] (/x) is never reached: routes[7] (/*) takes its requests',
    'warning: routes[10] (/d) is never reached: routes[9] (/*) takes its requests',
    '',
  ])
  t.match(stdout, /^ 0 {2}all below \/privé\/ +respond 403$/m)
  t.match(
    stdout,
    'all below /api/ at shop.test, by GET, HEAD or POST, with a header X-A  http://10',
  )
  t.match(stdout, /^ 6 {2}\/s, over https, with \?v=2 +308 to \/t$/m)
  const json = await aries(['check', '--config', config, '--json'])
  t.match(JSON.parse(json.stdout).routes[7], { takes: 'every path at any host under shop.test' })
})

t.test('check names the folders that it searched for a configuration', async (t) => {
  const { code, stderr } = await aries(['check'], { cwd: '/' })
  t.equal(code, 78)
  t.match(
    stderr,
    /neither config\/aries\.yaml nor a wrangler file in \/ or above it; name one with --config/,
  )
})

t.test('refuses a data folder that is a file', async (t) => {
  const folder = t.testdir({ data: 'a file' })
  const { config } = configFolder(folder)
  const { code, stderr } = await aries(['dev', '--config', config])
  t.equal(code, 78)
  t.match(stderr, /^aries: .*data.* cannot be a folder: a file exists where a folder is needed\n/)
})

for (const [file, text] of [
  [
    'wrangler.toml',
    'main = "index.js"\n\n[durable_objects.code_update_strategy]\nmode = "immediate"',
  ],
  [
    'wrangler.toml',
    'main = "index.js"\n[durable_objects]\ncode_update_strategy = { mode = "immediate" }',
  ],
  [
    'wrangler.jsonc',
    '{ "main": "index.js",\n"durable_objects": { "bindings": [],\n"code_update_strategy": {} } }',
  ],
] as const) {
  t.test(`check warns of \`code_update_strategy\` in a ${file}`, async (t) => {
    const cwd = t.testdir({ 'index.js': 'export default { fetch() {} }', [file]: text })
    const { code, stdout, stderr } = await aries(['check'], { cwd })
    t.equal(code, 0)
    t.match(
      stdout + stderr,
      /wrangler\.\w+:3:1: durable_objects\.code_update_strategy: has no effect; `finishTimeoutMs`/,
    )
  })
}
