import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join, relative } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { bannerText } from '../../src/cli/dev/banner.ts'
import { CodeWatch, importsOf } from '../../src/cli/dev/code-watch.ts'
import { CommandSources } from '../../src/cli/dev/command-sources.ts'
import { demoUpstreams } from '../../src/cli/dev/dev.ts'
import { LogTail } from '../../src/cli/dev/log-tail.ts'
import { loadConfig } from '../../src/config/load.ts'
import type { ClassConfig, Config } from '../../src/config/schema.ts'
import { CONFIG, configFolder } from '../helpers/config-folder.ts'
import { freePort } from '../helpers/ports.ts'
import { listen } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

/** What `aries dev` shows of a log with this text. */
function shown(t: Test, text: string): string[] {
  const file = join(t.testdir(), 'n1.log')
  writeFileSync(file, text)
  const told: string[] = []
  new LogTail(file, (line) => told.push(line)).read()
  return told
}

t.test('shows only warnings of Aries, without control characters', async (t) => {
  const log = (fields: object): string =>
    `${JSON.stringify({ level: 'warn', role: 'host', id: 'n1', ...fields })}\n`
  t.strictSame(
    shown(
      t,
      log({ level: 'info', msg: 'x' }) +
        log({ component: 'store', msg: 'slow', err: { message: 'why' } }) +
        log({ worker: 'room/a', msg: 'worker threw', err: { message: 'no' } }) +
        log({ msg: 'lost\u001b[31m', why: 'no answer' }),
    ),
    ['warn: store: slow (why)', 'warn: room/a: worker threw (no)', 'warn: lost?[31m (no answer)'],
  )
  t.equal(shown(t, log({ msg: 'y'.repeat(10_000) }))[0]?.length, 300)
  t.strictSame(shown(t, log({ msg: 'x' }).repeat(25)), [
    ...Array(10).fill('warn: x'),
    'and 15 more',
  ])
})

t.test('an error has its place in the code of authors', (t) => {
  const here = process.cwd()
  const stack = [
    'TypeError: no',
    '    at JSON.parse (<anonymous>)',
    `    at read (file://${here}/src/worker/request.ts:1:2)`,
    `    at dispatch (${here}/node_modules/hono/dist/compose.js:3:4)`,
    `    at async Object.fetch (${here}/shop/index.ts:14:51)`,
    `    at file://${here}/shop/other.ts:5:6`,
  ].join('\n')
  const log = { level: 'error', role: 'pool', id: 'n1' }
  const lines = [
    { ...log, msg: 'task failed: no', stack },
    { ...log, msg: 'worker threw', err: { message: 'no', stack } },
  ]
  t.strictSame(shown(t, lines.map((line) => `${JSON.stringify(line)}\n`).join('')), [
    'error: task failed: no at shop/index.ts:14:51',
    'error: worker threw (no) at shop/index.ts:14:51',
  ])
  t.end()
})

t.test('shows all output of authors', async (t) => {
  const printed = [
    'TypeError: x',
    '',
    'null',
    '{"level":30,"msg":"of a logger"}',
    'é'.repeat(50_000),
  ]
  const lines = [...printed, ...Array(30).fill('again')]
  const steering = '\u001b[31mred\u001b[0m\t\u0007end\n'
  t.strictSame(shown(t, `${lines.join('\n')}\n${steering}`), [...lines, 'red    ?end'])
})

/** Watches the code of the worker in `main`. Paths begin at `folder`. */
async function watching(t: Test, folder: string, main: string) {
  const changed = new Set<string>()
  const watch = new CodeWatch((files) => {
    for (const file of files) changed.add(relative(folder, file))
  })
  t.teardown(() => watch.close())
  const classes = new Map([['main', { file: join(folder, main) } as ClassConfig]])
  const configure = () => watch.set({ tasks: new Map(), classes })
  await configure()
  /** Adds to a file, and waits until that is noticed. */
  const change = async (path: string, text = '//\n'): Promise<void> => {
    changed.delete(path)
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    appendFileSync(join(folder, path), text)
    await until(`${path} is noticed`, () => changed.has(path))
  }
  return { changed, change, configure }
}

t.test('watches code and its imports from other folders', async (t) => {
  const folder = t.testdir({
    workers: { 'cart.ts': "export { default } from '../lib/cart.ts'\n" },
    lib: { 'cart.ts': "import { tax } from './money/tax.ts'\n", money: { 'tax.ts': '' } },
    later: { 'late.ts': '' },
  })
  const { changed, change, configure } = await watching(t, folder, 'workers/cart.ts')
  await change('lib/money/tax.ts', "const late = await import('../../later/late.ts')\n")
  await change('later/late.ts')
  writeFileSync(join(folder, 'lib/cart.ts'), '')
  await configure()
  await until('what was saved with a configuration', () => changed.has('lib/cart.ts'))
})

t.test('folders are watched that are created after their import, or again', async (t) => {
  const folder = t.testdir({ workers: { 'cart.ts': "import '../lib/money/tax.ts'\n" } })
  const { change } = await watching(t, folder, 'workers/cart.ts')
  mkdirSync(join(folder, 'lib/money'), { recursive: true })
  // The watch finds the folder while it is empty.
  await pause(500)
  for (const _ of ['created', 'changed']) await change('lib/money/tax.ts')
  rmSync(join(folder, 'lib'), { recursive: true })
  for (const _ of ['created again', 'changed']) await change('lib/money/tax.ts')
})

t.test('code that uses require is watched, and no file that it writes', async (t) => {
  const folder = t.testdir({
    workers: { 'app.js': "const { server } = require('../server')\n" },
    'server.js': "require('./routes'); require('./settings.json')\n",
    'settings.json': '{}',
    routes: { 'index.js': "require('../lib/user.model')\n" },
    lib: { 'user.model.js': '' },
  })
  const { changed, change } = await watching(t, folder, 'workers/app.js')
  writeFileSync(join(folder, 'visits.json'), '{}')
  const code = ['lib/user.model.js', 'routes/index.js', 'server.js', 'settings.json']
  for (const name of code) await change(name, '\n')
  t.notOk(changed.has('visits.json'))
})

t.test('a linked Aries is not a package of the workspace', async (t) => {
  const folder = t.testdir({
    app: { 'cart.ts': "import 'aries'\nimport 'money'", 'package.json': '{}' },
    node_modules: {
      aries: t.fixture('symlink', '../aries'),
      money: t.fixture('symlink', '../money'),
    },
    aries: { 'package.json': '{}' },
    money: { 'package.json': '{}' },
  })
  const { packages } = await importsOf([join(folder, 'app/cart.ts')])
  t.strictSame([...packages], [join(folder, 'money')])
})

t.test('packages of the workspace and SQL beside the code are watched', async (t) => {
  const folder = t.testdir({
    app: {
      'cart.ts': `import { tax } from '@shop/money/tax'
        import { readdirSync } from 'node:fs'
        import fastify from 'fastify'
        readdirSync(new URL('./migrations/', import.meta.url))
        readFileSync(new URL('./sql/schema.sql', import.meta.url))
        writeFileSync(new URL('./out/report.json', import.meta.url), '{}')`,
      migrations: { '1.sql': '' },
      out: {},
      sql: { 'schema.sql': '' },
    },
    node_modules: {
      '@shop': { money: t.fixture('symlink', '../../packages/money') },
      fastify: { 'index.js': '', 'package.json': '{}' },
    },
    packages: { money: { 'package.json': '{ "name": "@shop/money" }', src: { 'tax.ts': '' } } },
  })
  const { changed, change } = await watching(t, folder, 'app/cart.ts')
  writeFileSync(join(folder, 'app/out/report.json'), '{}')
  writeFileSync(join(folder, 'node_modules/fastify/index.js'), '//')
  const code = [
    'packages/money/src/tax.ts',
    'packages/money/src/new/vat.ts',
    'app/migrations/2.sql',
    'app/sql/schema.sql',
  ]
  for (const name of code) await change(name)
  t.strictSame(changed, new Set(code))
})

t.test('a file that is saved without a change does not count', async (t) => {
  const folder = t.testdir({ 'a.ts': '//\n', 'b.ts': '' })
  const saved: (readonly string[])[] = []
  const watch = new CodeWatch((files) => saved.push(files))
  t.teardown(() => watch.close())
  const [a, b] = [join(folder, 'a.ts'), join(folder, 'b.ts')]
  await watch.set({ tasks: new Map([['a', a]]), classes: new Map() })
  writeFileSync(a, '//\n')
  writeFileSync(b, '//\n')
  await until('the change is noticed', () => saved.length > 0)
  t.strictSame(saved, [[b]])
})

t.test('a source of a command counts if it is saved while the configuration is set', async (t) => {
  const cwd = t.testdir({ lib: { 'text.py': 'one' } })
  const saved: (readonly string[])[] = []
  const watch = new CodeWatch((files) => saved.push(files))
  t.teardown(() => watch.close())
  const config = {
    tasks: new Map(),
    classes: new Map(),
    commands: new Map([['web', { cwd }]]),
    dev: { restartCommands: true },
    push: { linkedFolders: [] },
  } as unknown as Config
  const set = () =>
    watch.set(config, { files: [], folders: [], commands: CommandSources.of(config) })
  await set()
  const file = join(cwd, 'lib/text.py')
  writeFileSync(file, 'two')
  await set()
  await until('the change is noticed', () => saved.length > 0)
  t.strictSame(saved, [[file]])
})

t.test('a log is read on from where it was, line by line', async (t) => {
  const file = join(t.testdir(), 'n1.log')
  const told: string[] = []
  const tail = new LogTail(file, (line) => told.push(line))
  tail.read()
  t.strictSame(told, [], 'there is no file yet')
  writeFileSync(file, 'one\ntw')
  tail.read()
  t.strictSame(told, ['one'])
  appendFileSync(file, 'o\n')
  tail.read()
  t.strictSame(told, ['one', 'two'])
})

t.test('uses an existing server as demo upstream, and says so', async (t) => {
  const there = await listen(t, createServer())
  const gone = { port: await freePort() }
  const { config: file } = configFolder(t.testdir(), {
    config: `${CONFIG}dev:\n  upstreams: ["http://127.0.0.1:${there.port}", "http://127.0.0.1:${gone.port}"]\n`,
  })
  const config = await loadConfig(file)
  const { free, taken } = await demoUpstreams(config)
  t.strictSame(free, [{ host: '127.0.0.1', port: gone.port }])
  t.strictSame(taken, [{ host: '127.0.0.1', port: there.port }])
  const init = { config, pids: new Map(), upstreams: free, logFolder: '/l', readyMs: 1 }
  const line = `no demo upstream started at 127.0.0.1:${there.port}: another server already listens there and is used`
  t.ok(
    bannerText({ ...init, taken })
      .split('\n')
      .includes(line),
  )
  t.notMatch(bannerText({ ...init, taken: [] }), 'is used')
})

t.test('the examples reach their routes', async (t) => {
  const tls = 'tls: { certificates: [{ cert: shop.pem, key: shop.key }] }'
  const { config: file } = configFolder(t.testdir(), {
    config: `store: sqlite:../data/aries.db
listeners:
  - { http: 127.0.0.1:18443, ${tls} }
routes:
  - { path: /hello, host: shop.example, task: ../workers/hello.ts }
  - { path: /counter/:key, host: '*.shop.example', worker: ../workers/counter.ts }
  - { path: /legacy/*, upstreams: [http://127.0.0.1:19001] }
`,
  })
  const init = { pids: new Map(), upstreams: [], taken: [], logFolder: '/l', readyMs: 1 }
  const text = bannerText({ ...init, config: await loadConfig(file) })
  t.match(text, 'serves at https://127.0.0.1:18443,')
  t.strictSame(text.match(/curl .*/g), [
    "curl -k -H 'Host: shop.example' https://127.0.0.1:18443/hello",
    "curl -k -X POST -H 'Host: a.shop.example' https://127.0.0.1:18443/counter/a",
    'curl -k https://127.0.0.1:18443/legacy/',
  ])
})

async function bannerOfCommand(t: Test, more = ''): Promise<string> {
  const { config: file } = configFolder(t.testdir(), {
    config: `${CONFIG}commands: { clock: node clock.js }\n${more}`,
  })
  const init = { pids: new Map(), upstreams: [], taken: [], logFolder: '/l', readyMs: 1 }
  return bannerText({ ...init, config: await loadConfig(file) })
}

t.test('says whether a saved file restarts a command', async (t) => {
  t.match(await bannerOfCommand(t), /^ {2}the commands restart when you save a source file$/m)
  t.match(
    await bannerOfCommand(t, 'dev: { restartCommands: false }\n'),
    /aries deploy.* restarts a command; a saved file does not$/m,
  )
})

t.test('suggests npx only if a package manager has started it', async (t) => {
  const before = process.env['npm_config_user_agent']
  t.teardown(() => {
    if (before === undefined) delete process.env['npm_config_user_agent']
    else process.env['npm_config_user_agent'] = before
  })
  process.env['npm_config_user_agent'] = 'npm/12.0.0'
  t.match(await bannerOfCommand(t), /^ {2}npx aries status/m)
  delete process.env['npm_config_user_agent']
  t.match(await bannerOfCommand(t), /^ {2}aries status/m)
})
