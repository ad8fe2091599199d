/** `aries init` in a project that has a start script or a Procfile, and the build of its pushes. */
import { execSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { parse } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'

const manifest = (scripts: Record<string, string>): Files => ({
  'package.json': JSON.stringify({ scripts }),
})

async function init(t: Test, files: Files) {
  const cwd = writeFiles(t.testdir(), files)
  const outcome = await aries(['init'], { cwd })
  const file = join(cwd, 'config/aries.yaml')
  return { ...outcome, cwd, config: existsSync(file) && parse(readFileSync(file, 'utf8')) }
}

const dryRun = (cwd: string) =>
  aries(['push', '--dry-run', '--json', '--admin', '127.0.0.1:1'], { cwd })

t.test('a start script needs no option, and each push builds first', async (t) => {
  const { code, stdout, config, cwd } = await init(t, {
    ...manifest({ start: 'node dist/main.js', build: 'sh build.sh' }),
    'build.sh': 'echo built; mkdir dist client/dist; touch dist/main.js client/dist/app.js',
    'client/package.json': '{}',
    '.gitignore': 'dist\n',
  })
  t.equal(code, 0)
  t.same(config.routes, [{ path: '/*', command: 'npm start' }])
  t.match(stdout, 'the script build is push.build')
  t.match(stdout, /aries setup root@.*\n.*aries push\n/)
  const built = await dryRun(cwd)
  t.equal(built.code, 0, built.stderr)
  t.same(
    JSON.parse(built.stdout).files.filter((path: string) => path.endsWith('.js')),
    ['client/dist/app.js', 'dist/main.js'],
  )
  writeFiles(cwd, { 'build.sh': 'echo a type is wrong; exit 3' })
  t.match(await dryRun(cwd), { code: 78, stderr: /a type is wrong/ })
})

t.test('a project of pnpm builds with it, and starts with the npm of the machines', async (t) => {
  const { config, cwd, stdout } = await init(t, {
    'package.json': JSON.stringify({
      scripts: { start: 'echo started', build: 'true' },
      dependencies: { express: '5' },
      devEngines: { packageManager: { name: 'pnpm', onFail: 'download' } },
    }),
  })
  t.equal(config.push.build, 'pnpm run build')
  t.match(stdout, 'pnpm install')
  t.match(String(execSync(config.routes[0].command, { cwd, stdio: 'pipe' })), /^started/m)
})

t.test('Yarn is asked for node_modules', async (t) => {
  const { config, stdout, cwd } = await init(t, {
    ...manifest({ start: 'true', build: 'true' }),
    '.gitignore': '.yarn/*',
    'yarn.lock': '',
    '.pnp.cjs': '',
  })
  t.equal(config.push.build, 'yarn run build')
  t.match(stdout, 'yarn config set nodeLinker node-modules')
  t.match(readFileSync(join(cwd, '.ariesignore'), 'utf8'), '\n/.yarn/install-state.gz\n')
})

t.test('Vite may write its bundled configuration', async (t) => {
  const { config, cwd } = await init(t, manifest({ start: 'vite preview --port $PORT' }))
  t.match(config.push.linkedFolders, [{ path: 'node_modules/.vite-temp' }])
  t.match(await dryRun(cwd), { code: 0 })
})

t.test('a push builds only with `push.build`', async (t) => {
  const config = 'listeners: [{ http: 127.0.0.1:1 }]\nroutes: [{ path: /*, command: npm start }]\n'
  const cwd = writeFiles(t.testdir(), {
    ...manifest({ build: 'exit 1' }),
    'config/aries.yaml': config,
  })
  t.equal((await dryRun(cwd)).code, 0)
  writeFiles(cwd, { 'config/aries.yaml': `${config}push:\n  build: touch made\n` })
  t.match((await dryRun(cwd)).stdout, '"made"')
})

t.test('the ignored folder that the start script names needs no line', async (t) => {
  const { cwd } = await init(t, {
    ...manifest({
      start: 'node compiled/main.js',
      build: 'mkdir compiled; touch compiled/main.js',
    }),
    '.gitignore': 'compiled',
  })
  t.match(await dryRun(cwd), { code: 0, stdout: '"compiled/main.js"' })
})

t.test('a Procfile is translated line by line, as Windows saves it', async (t) => {
  const lines = [
    '\ufeff# The shop',
    'web:node\u00a0server.js --port $PORT --at http://a/#b   # the site',
    '',
    '// Migrations',
    '  release:\tnpx knex migrate:latest && echo "a # b: c" // once',
    `mail_queue : QUEUE=$\{QUEUE:-mail} node mailer.js`,
    "clock: source ./vars && node clock.js 'a b' &> log",
    'console: node',
  ]
  const { stdout, config } = await init(t, { Procfile: lines.join('\r\n') })
  t.same(config.routes, [{ path: '/*', command: 'node server.js --port $PORT --at http://a/#b' }])
  t.same(config.push, { before: 'npx knex migrate:latest && echo "a # b: c"' })
  t.same(config.commands, {
    mail_queue: `QUEUE=$\{QUEUE:-mail} node mailer.js`,
    clock: String.raw`bash -c 'source ./vars && node clock.js '\''a b'\'' &> log'`,
  })
  t.same(stdout.match(/^Procfile:\d: \w+ is [^,:;]+/gm), [
    'Procfile:2: web is the route /*',
    'Procfile:5: release is push.before',
    'Procfile:6: mail_queue is commands.mail_queue',
    'Procfile:7: clock is commands.clock',
    'Procfile:8: console is left out',
  ])
})

t.test('without `web`, the start script serves, unless another line runs it', async (t) => {
  const scripts = manifest({ start: 'node main.js', 'heroku-postbuild': 'tsc' })
  const site = await init(t, { ...scripts, Procfile: 'worker: node worker.js' })
  t.match(site.config, { routes: [{ command: 'npm start' }], push: { build: 'heroku-postbuild' } })
  const bot = await init(t, { ...scripts, Procfile: 'worker: node main.js' })
  t.same(bot.config.routes, [{ path: '/*', respond: { status: 404 } }])
})

t.test('a Procfile with mistakes is refused with their lines', async (t) => {
  const Procfile = 'web: a\nweb: b\nnode worker.js\nclock:\nmail: node mail.js \\\nx: echo "a'
  const { code, stderr, config } = await init(t, { Procfile })
  t.equal(code, 78)
  t.same(stderr.match(/(?<=Procfile:)\d/g), ['2', '3', '4', '5', '6'])
  t.notOk(config)
  t.match(await init(t, { 'package.json': '{ "scripts": { "start": "a", } }' }), {
    code: 78,
    stderr: 'package.json cannot be read',
  })
})
