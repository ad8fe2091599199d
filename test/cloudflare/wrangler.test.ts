import { join } from 'node:path'
import t, { type Test } from 'tap'
import { nextTimeMs } from '../../src/base/alarm-rule.ts'
import { AriesError } from '../../src/base/errors.ts'
import { useCloudflarePlatform } from '../../src/cli/members/platform.ts'
import { cronRule, isDue } from '../../src/cloudflare/wrangler/crons.ts'
import type { CloudflareProject } from '../../src/cloudflare/wrangler/project.ts'
import { cronSchedules } from '../../src/cloudflare/wrangler/project-parts.ts'
import { findConfig } from '../../src/config/find.ts'
import { loadConfig } from '../../src/config/load.ts'
import type { Config } from '../../src/config/schema.ts'
import { Problems } from '../../src/config/text/problems.ts'
import { MAP } from '../helpers/config-folder.ts'
import { type Files, writeFiles } from '../helpers/write-files.ts'

useCloudflarePlatform()

type Env = Readonly<Record<string, string>>

type ProjectConfig = Config & { readonly project?: CloudflareProject }

async function load(t: Test, files: Files, env: Env = {}): Promise<ProjectConfig> {
  const folder = writeFiles(t.testdir({}), files)
  return (await loadConfig(findConfig(folder)!, { env })) as ProjectConfig
}

async function project(t: Test, data: object, env: Env = {}): Promise<CloudflareProject> {
  return (await load(t, { 'wrangler.json': JSON.stringify(data) }, env)).project!
}

/** The message of the refusal. */
async function refusal(t: Test, files: Files, env: Env = {}): Promise<string> {
  try {
    await load(t, files, env)
  } catch (error) {
    if (error instanceof AriesError && error.code === 'ARIES_E_CONFIG') return error.message
    throw error
  }
  return 'it was not refused'
}

const ROOM = { durable_objects: { bindings: [{ name: 'ROOM', class_name: 'Room' }] } }

t.test('a wrangler file is a whole configuration', async (t) => {
  const forms: Files = {
    'wrangler.json': '\uFEFF{\r\n  // a comment\r\n  "name": "a", "main": "b.ts",\r\n}\r\n',
    'wrangler.jsonc': '{ /* a comment */ "name": "a", "main": "b.ts", }',
    'wrangler.toml': '\uFEFF# a comment\r\nname = "a"\r\nmain = "b.ts"\r\n',
  }
  for (const [name, text] of Object.entries(forms)) {
    const config = await load(t, { [name]: text })
    t.equal(config.project?.name, 'a')
    t.match(config.project?.bundle.main, /\/b\.ts$/)
    t.match(config.store, /\/\.aries\/aries\.db$/)
    t.match(config.listeners, [{ http: '127.0.0.1:8080' }])
    t.match(config.routes, [{ path: '/*', task: join(config.file) }])
  }
  const own = await load(t, { 'wrangler.toml': '[dev]\nport = 8787\nip = "0.0.0.0"' })
  t.match(own.listeners, [{ http: '0.0.0.0:8787' }])
})

t.test('prefers the wrangler file of a build to that of the author', async (t) => {
  const config = await load(t, {
    'wrangler.jsonc': '{ "name": "a", "main": "virtual:entry" }',
    '.wrangler/deploy/config.json': '{ "configPath": "../../dist/a/wrangler.json" }',
    'dist/a/wrangler.json': JSON.stringify({
      name: 'a',
      main: 'index.js',
      ai: null,
      r2_buckets: [],
      exports: {},
      migrations: [{ new_classes: ['Room'] }],
    }),
  })
  t.match(config.project?.bundle.main, /\/dist\/a\/index\.js$/)
  t.same(config.project?.classes, { Room: 'Room' })
  t.same(config.project?.warnings, [])
})

t.test('mistakes have their place in the file', async (t) => {
  const cases: [name: string, text: string, message: RegExp][] = [
    [
      'wrangler.json',
      '{\n  "name": "a"\n  "main": "b.ts" }',
      /wrangler\.json:3:3: is not valid JSON/,
    ],
    [
      'wrangler.toml',
      'name = "a"\nmain = \n',
      /wrangler\.toml:2:8: is not valid TOML: invalid value$/,
    ],
    ['wrangler.jsonc', '{ "name": "a",\n "main": 1 }', /wrangler\.jsonc:2:2: main: expected text/],
    ['wrangler.toml', 'name = "a"\nmain = 1\n', /wrangler\.toml:2:1: main: expected text/],
    [
      'wrangler.json',
      JSON.stringify({ durable_objects: { bindings: [{ name: 'A' }] } }),
      /durable_objects\.bindings\[0\]\.class_name: is missing/,
    ],
    ['wrangler.json', '', /wrangler\.json:1:1: is not valid JSON: value expected/],
  ]
  for (const [name, text, message] of cases) t.match(await refusal(t, { [name]: text }), message)
})

t.test('names each part that is not supported', async (t) => {
  const { warnings, missing, services } = await project(t, {
    name: 'shop',
    ai: { binding: 'AI' },
    r2_buckets: [{ binding: 'FILES', bucket_name: 'files' }, { binding: 'MORE' }],
    containers: [{ name: 'box', class_name: 'Box', image: './Dockerfile' }],
    durable_objects: { bindings: [{ name: 'FAR', class_name: 'Far', script_name: 'other' }] },
    services: [
      { binding: 'OWN', service: 'shop', entrypoint: 'Prices' },
      { binding: 'OTHER', service: 'stock' },
    ],
    observability: { enabled: true },
    compatibility_flags: ['nodejs_compat', 'webgpu'],
    assets: { directory: 'dist' },
    durable_object: { bindings: ['ROOM'] },
    connect: [],
    future: [],
  })
  t.match(warnings, [
    /wrangler\.json:1:\d+: ai: env\.AI: Workers AI needs .*; set CLOUDFLARE_ACCOUNT_ID and CLOUDFLARE_API_TOKEN$/,
    /r2_buckets: env\.FILES, env\.MORE: R2 needs .*; set AWS_ENDPOINT_URL_S3, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY$/,
    /containers: no container is started/,
    /durable_objects\.bindings\[0\]: env\.FAR: the objects of Far belong to another project, other/,
    /services\[1\]: env\.OTHER: other Workers cannot be bound/,
    /compatibility_flags\[1\]: webgpu: WebGPU is not supported/,
    /assets\.directory: there is no folder .*dist$/,
    /durable_object: is not known here, so it has no effect; did you mean durable_objects\?/,
  ])
  t.same(Object.keys(missing), ['FILES', 'MORE', 'AI', 'FAR', 'OTHER'])
  t.same(services, { OWN: { entrypoint: 'Prices', props: {} } })
})

t.test('an environment inherits some settings and not others', async (t) => {
  const data = {
    name: 'shop',
    main: 'a.ts',
    compatibility_date: '2026-01-01',
    vars: { MODE: 'top' },
    ...ROOM,
    env: { staging: { vars: { MODE: 'staging' } }, live: { name: 'other', main: 'b.ts', ...ROOM } },
  }
  const top = await project(t, data)
  t.match(top, { name: 'shop', vars: { MODE: 'top' }, objects: { ROOM: 'Room' } })
  const staging = await project(t, data, { CLOUDFLARE_ENV: 'staging' })
  t.match(staging, { name: 'shop-staging', vars: { MODE: 'staging' } })
  t.match(staging.bundle.main, /\/a\.ts$/)
  t.same(staging.objects, {})
  t.match(staging.warnings, [
    /durable_objects: environments do not inherit it, and staging has none/,
  ])
  const live = await project(t, data, { CLOUDFLARE_ENV: 'live' })
  t.match(live, { name: 'other', objects: { ROOM: 'Room' } })
  t.same(live.vars, {})
  const files = { 'wrangler.json': JSON.stringify(data) }
  const said = await refusal(t, files, { CLOUDFLARE_ENV: 'prod' })
  t.match(said, /env: there is no environment prod \(CLOUDFLARE_ENV\); it has staging, live/)
})

t.test('reads variables and secrets', async (t) => {
  const vars = { TEXT: 'a', NUMBER: 1, LIST: [{ a: null }], KEY: 'public' }
  const wrangler = JSON.stringify({ vars })
  const read = async (files: Files, env: Env = {}): Promise<unknown> => {
    return (await load(t, { 'wrangler.json': wrangler, ...files }, env)).project!.vars
  }
  const dev = { ARIES_DEV: '1' }
  const files = { '.dev.vars': 'KEY="from a file"\n', '.env': 'KEY=unread\nMORE=unread' }
  t.same(await read({}), vars)
  t.same(await read(files, dev), { ...vars, KEY: 'from a file' })
  const env = { KEY: 'from the environment', OTHER: 'x' }
  t.same(await read(files, { ...dev, ...env }), { ...vars, KEY: 'from a file' })
  t.same(await read(files, env), { ...vars, KEY: 'from the environment' })
  const staging = { ...dev, CLOUDFLARE_ENV: 'staging' }
  t.match(await read({ ...files, '.dev.vars.staging': 'KEY=staged' }, staging), { KEY: 'staged' })
  const several = { '.env': `A=1\nB="$A$\{C:-3}\\$"`, '.env.local': 'A=2', '.env.staging': 'D=4' }
  t.match(await read(several, staging), { A: '2', B: '23$', D: '4' })

  const required = { vars, secrets: { required: ['TOKEN', 'ABSENT'] } }
  const text = { 'wrangler.json': JSON.stringify(required), '.dev.vars': 'KEY=a\nUNLISTED=b' }
  const { project } = await load(t, text, { TOKEN: 'c' })
  t.same(project!.vars, { ...vars, KEY: 'a', TOKEN: 'c' })
  t.match(project!.warnings, [/secrets: the environment has no ABSENT/])
  t.notMatch(JSON.stringify(project!.warnings), /TOKEN/)
})

t.test('variables and secrets say where R2 and Workers AI are', async (t) => {
  const data = {
    name: 'shop',
    r2_buckets: [{ binding: 'FILES', bucket_name: 'files' }, { binding: 'MORE_FILES' }],
    ai: { binding: 'AI' },
    hyperdrive: [
      { binding: 'MAIN', id: 'a' },
      { binding: 'OTHER', id: 'b', localConnectionString: 'mysql://other/b' },
    ],
    vars: { AWS_ENDPOINT_URL_S3: 'http://store:9000' },
    // The project itself need not get them.
    secrets: { required: [] },
  }
  const files = {
    'wrangler.json': JSON.stringify(data),
    '.dev.vars': 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key\nCLOUDFLARE_API_TOKEN=token',
  }
  const read = async (env: Env, wrangler = files['wrangler.json']): Promise<CloudflareProject> => {
    return (await load(t, { ...files, 'wrangler.json': wrangler }, env)).project!
  }
  const main = 'postgres://me:key@main/a'
  const env = {
    CLOUDFLARE_ACCOUNT_ID: 'me',
    AWS_REGION: 'here',
    CLOUDFLARE_HYPERDRIVE_LOCAL_CONNECTION_STRING_MAIN: main,
  }
  const found = await read(env)
  const store = { url: 'http://store:9000', keyId: 'id', secret: 'key', region: 'here' }
  t.same(found.buckets, {
    FILES: { ...store, bucket: 'files' },
    MORE_FILES: { ...store, bucket: 'shop-more-files' },
  })
  const url = 'https://api.cloudflare.com/client/v4/accounts/me/ai'
  t.same(found.ai, { AI: { url, token: 'token' } })
  t.same(found.databases, { MAIN: main, OTHER: 'mysql://other/b' })
  t.same([found.warnings, found.missing], [[], {}])

  const own = { ...env, CLOUDFLARE_API_BASE_URL: 'http://127.0.0.1:9001' }
  const ofFile = await read(own, JSON.stringify({ ...data, account_id: 'us' }))
  t.equal(ofFile.ai['AI']!.url, 'http://127.0.0.1:9001/accounts/us/ai')

  const vars = { AWS_ENDPOINT_URL_S3: 'store:9000' }
  const wrong = await read({}, JSON.stringify({ ...data, vars }))
  t.match(wrong.warnings, [
    /r2_buckets: env\.FILES, env\.MORE_FILES: AWS_ENDPOINT_URL_S3 must be a URL/,
    /ai: env\.AI: Workers AI needs an account at Cloudflare; set CLOUDFLARE_ACCOUNT_ID$/,
    /hyperdrive\[0\]: env\.MAIN: Hyperdrive needs .*; set CLOUDFLARE_HYPERDRIVE_LOCAL_CONNECTION_STRING_MAIN$/,
  ])
  t.same(wrong.buckets, {})
})

t.test(
  'the objects of a renamed class keep their data, and a later class of that name has its own',
  async (t) => {
    const migrations = [
      { tag: 'v1', new_sqlite_classes: ['Room', 'Gone'] },
      { tag: 'v2', renamed_classes: [{ from: 'Room', to: 'Hall' }], deleted_classes: ['Gone'] },
      { tag: 'v3', new_classes: ['Room', 'Gone'] },
      { tag: 'v4', renamed_classes: [{ from: 'Hall', to: 'House' }] },
    ]
    const bindings = ['House', 'Room'].map((name) => ({ name, class_name: name }))
    const found = await project(t, { migrations, durable_objects: { bindings } })
    t.same(found.classes, { Room: 'House', 'Room-2': 'Room', 'Gone-2': 'Gone' })
    t.same(found.objects, { House: 'Room', Room: 'Room-2' })

    const exports = {
      Room: { type: 'durable-object', state: 'renamed', renamed_to: 'Hall' },
      Hall: { type: 'durable-object', storage: 'sqlite' },
      Gone: { type: 'durable-object', state: 'deleted' },
      Api: { type: 'worker' },
    }
    t.same((await project(t, { exports })).classes, { Room: 'Hall' })
    const transferred = [{ from: 'Room', from_script: 'old', to: 'Room' }]
    const moved = await project(t, {
      migrations: [{ tag: 'v1', transferred_classes: transferred }],
    })
    t.match(moved.warnings, [/the objects that Room got from old begin without their data/])
  },
)

t.test('a project stands beside the routes of a configuration', async (t) => {
  const files = {
    'config/aries.yaml': `cloudflare: ..
listeners: [{ http: '127.0.0.1:8080' }]
routes: [{ path: /old/*, upstreams: ['http://127.0.0.1:9001'] }]
`,
    'config/cluster.yaml': `cluster: a
epoch: 1
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }]
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
`,
    'wrangler.json': JSON.stringify(ROOM),
  }
  const config = await load(t, files)
  t.same(
    config.routes.map(({ path }) => path),
    ['/old/*', '/*'],
  )
  t.same([...config.classes.keys()], ['Room'])
  const absent = { ...files, 'config/aries.yaml': files['config/aries.yaml'].replace('..', './a') }
  t.match(await refusal(t, absent), /cloudflare: is neither a wrangler file nor a folder with one/)
  const broken = await refusal(t, { ...files, 'wrangler.json': '{ "name": }' })
  t.match(broken, /wrangler\.json:1:11: is not valid JSON/)
})

t.test('the limits of Cloudflare apply where the configuration sets none', async (t) => {
  const { host, classes } = await load(t, {
    'wrangler.json': JSON.stringify({ ...ROOM, kv_namespaces: [{ binding: 'KV' }] }),
    'config/cluster.yaml': MAP,
    'config/aries.yaml': `cloudflare: ..
listeners: [{ http: 127.0.0.1:8080 }]
host: { messageBytesMax: 1KiB }
classes: { Room: { sqlBytesMax: 1MiB } }`,
  })
  t.match(host, { messageBytesMax: 1024, bodyBytesMax: 100 * 2 ** 20, requestTimeoutMs: 100_000 })
  t.equal(classes.get('Room')!.sqlBytesMax, 2 ** 20)
  t.equal(classes.get('cloudflare-kv')!.sqlBytesMax, 10 * 2 ** 30)
})

t.test('an incomplete rate limit of `unsafe` is refused', async (t) => {
  const unsafe = { bindings: [{ name: 'A', type: 'ratelimit', namespace_id: '1' }] }
  t.match(
    await refusal(t, { 'wrangler.json': JSON.stringify({ unsafe }) }),
    'unsafe.bindings[0].simple: is missing',
  )
})

t.test('days of the week count from Sunday on, as at Cloudflare', async (t) => {
  const rules = {
    '0 18 * * 1': '0 18 * * 0',
    '10 7 * * 2-6': '10 7 * * 1-5',
    '0 0 * * 2/2,7': '0 0 * * 1-6/2,6',
    '0 0 * * 6#2': '0 0 * * 5#2',
    '0 0 * * 6L': '0 0 * * 5L',
    '*/5 1-7 1 * MON-FRI': '*/5 1-7 1 * MON-FRI',
  }
  for (const [given, own] of Object.entries(rules)) t.same(cronRule(given), { cron: own }, given)
})

t.test('triggers fire at the times that they have at Cloudflare', async (t) => {
  const times = {
    '10/20 0 1 * *': ['01-01T00:10', '01-01T00:30', '01-01T00:50', '02-01T00:10'],
    '0 22-1 * * *': ['01-01T01:00', '01-01T22:00', '01-01T23:00', '01-02T00:00'],
    '0 21-4/2 2 * *': ['01-02T01:00', '01-02T03:00', '01-02T21:00', '01-02T23:00'],
    '0 8 * * fri-MON': ['01-01T08:00', '01-02T08:00', '01-03T08:00', '01-04T08:00', '01-08T08:00'],
    '0 8 * * 2/3': ['01-04T08:00', '01-07T08:00', '01-11T08:00'],
    '0 8 * * L': ['01-02T08:00', '01-09T08:00'],
    '0 8 1 DEC-FEB *': ['01-01T08:00', '02-01T08:00', '12-01T08:00'],
    '0 8 L-2 * *': ['01-29T08:00', '02-26T08:00', '03-29T08:00', '04-28T08:00'],
    '0 8 L-1W * *': ['01-29T08:00', '02-26T08:00', '03-30T08:00', '04-29T08:00', '05-31T08:00'],
    '0 8 L-30 * *': ['01-01T08:00', '03-01T08:00', '05-01T08:00'],
    '0 8 L-2 * 2#1': ['01-04T08:00', '01-29T08:00', '02-01T08:00'],
  }
  for (const [cron, wanted] of Object.entries(times)) {
    const found: string[] = []
    for (let atMs = Date.UTC(2027, 0, 1); found.length < wanted.length;) {
      atMs = nextTimeMs(cronRule(cron), atMs, atMs)!
      if (await isDue(cron, atMs)) found.push(new Date(atMs).toISOString().slice(5, 16))
    }
    t.same(found, wanted, cron)
  }
})

t.test('refuses invalid cron triggers', async (t) => {
  const problems = new Problems('wrangler.json')
  const crons = ['0 0 * * *', 'every day', '0 0 31 2 *']
  cronSchedules('wrangler.json', crons, problems)
  t.equal(problems.count, 2)
  t.match(
    problems.toError().message,
    /"every day".*not a cron expression[\s\S]*"0 0 31 2 \*" never fires/,
  )
})
