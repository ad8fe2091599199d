/** A command on the computer of its developer: `aries init`, `aries check` and `aries dev`. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { parse } from 'yaml'
import { aries, MAIN } from '../../helpers/aries.ts'
import { configFolder } from '../../helpers/config-folder.ts'
import { DEV_TIMEOUT_MS, startDev, untilReady } from '../../helpers/dev-process.ts'
import { isAlive } from '../../helpers/exit.ts'
import { AS_MACOS } from '../../helpers/platform.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import { get } from '../releases/fleet.ts'

const LISTENER = 'listeners: [{ http: 127.0.0.1:18080 }]\n'
const manifest = (start: string): string => JSON.stringify({ scripts: { start } })

await t.test('`aries dev` runs one copy of what `aries init` names, also on macOS', async (t) => {
  const cwd = t.testdir({
    'start.sh': `exec node ${JSON.stringify(MAIN)} dev`,
    'server.cjs': `require('node:http').createServer((_, response) => response.end(String(process.pid)))
      .listen(process.env.PORT, () => console.log('the shop is open'))`,
  })
  const { stdout } = await aries(['init', '--command', 'sh start.sh'], { cwd })
  t.match(stdout, 'next:\n  aries dev ')
  t.same(readdirSync(cwd).sort(), ['.aries', 'config', 'server.cjs', 'start.sh'])
  const ports = ['8080', '7100', '7300', '7101', '7201', '7301', '7102', '7202', '7302']
  const free = await freePorts(ports.length)
  for (const file of ['config/aries.yaml', 'config/cluster.yaml'].map((name) => join(cwd, name))) {
    const text = readFileSync(file, 'utf8')
    writeFileSync(
      file,
      text.replace(/\b[78]\d{3}\b/g, (port) => `${free[ports.indexOf(port)]}`),
    )
  }
  const dev = startDev(t, join(cwd, 'config/aries.yaml'), cwd, AS_MACOS)
  const says = (text: string) => until(text, () => dev.stderr.includes(text), DEV_TIMEOUT_MS)
  await untilReady(dev)
  t.match(dev.stdout, /^web +command +- +one copy on n1$/m)
  await says('the command web starts Aries itself')
  await says('web: a copy of the command ended with code 2')

  writeFileSync(join(cwd, 'start.sh'), 'node server.cjs')
  await says('n1  the shop is open')
  await says('deployed on 2 nodes')
  let pid = ''
  const isServed = async (): Promise<boolean> => {
    pid = await get(free[0]!, '/')
    return pid !== '503'
  }
  await until('the copy serves', isServed, DEV_TIMEOUT_MS)
  const hasOneCopy = async (): Promise<boolean> =>
    /^COMMAND.*\nweb +n1 +ready .*\n$/.test((await aries(['ps'], { cwd })).stdout)
  await until('only that copy is left', hasOneCopy, DEV_TIMEOUT_MS)

  t.equal((await aries(['deploy', '--trial', '0'], { cwd })).code, 0)
  const next = await get(free[0]!, '/')
  t.not(next, pid, 'a deploy restarts the command')
  dev.process.kill('SIGINT')
  await dev.ended
  await until('no copy is left', () => ![pid, next].map(Number).some(isAlive))
})

await t.test('a saved source file restarts the command, and its own files do not', async (t) => {
  const cwd = t.testdir({
    '.gitignore': 'views/\n',
    lib: { 'text.py': 'one' },
    'server.cjs': `const fs = require('node:fs')
const write = (name) => {
  fs.mkdirSync(require('node:path').dirname(name), { recursive: true })
  fs.writeFileSync(name, String(Math.random()))
}
const text = fs.readFileSync('lib/text.py')
fs.rmSync('pages', { recursive: true, force: true })
for (const name of ['generated.js', 'dist/' + process.pid + '.js', 'pages/' + Date.now() + '.js']) write(name)
const data = ['app.log', 'app.db', 'lib/state.json', '__pycache__/a.py', '.next/a.js', 'views/a.php']
setInterval(() => data.forEach(write), 50)
require('node:http').createServer((_, response) => response.end(text)).listen(process.env.PORT)`,
  })
  const [web, ...ports] = await freePorts(6)
  const routes = 'routes: [{ path: /*, command: node server.cjs }]'
  writeFiles(cwd, {
    'config/aries.yaml': `listeners: [{ http: '127.0.0.1:${web}' }]\n${routes}\n`,
    'config/cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[3]}, data: ${ports[4]} }]
`,
  })
  const dev = startDev(t, join(cwd, 'config/aries.yaml'), cwd)
  await untilReady(dev)
  const save = (text: string): void => writeFileSync(join(cwd, 'lib/text.py'), text)
  const lines = (pattern: RegExp): string[] => dev.stderr.match(pattern) ?? []
  for (const [i, text] of ['two', 'three'].entries()) {
    save(text)
    await until('it is deployed', () => lines(/deployed on/g).length > i, DEV_TIMEOUT_MS)
    t.equal(await get(web!, '/'), text)
  }
  writeFiles(cwd, {
    'config/aries.yaml': `listeners: [{ http: '127.0.0.1:${web}' }]
dev: { restartCommands: false }
${routes}
`,
  })
  await until('it is reloaded', () => dev.stderr.includes('were reloaded'), DEV_TIMEOUT_MS)
  save('four')
  t.equal(await get(web!, '/'), 'three')
  t.equal((await aries(['deploy'], { cwd })).code, 0)
  t.equal(await get(web!, '/'), 'four')
  t.same(lines(/\S.* changed, deploying/g), Array(2).fill('lib/text.py changed, deploying'))
})

await t.test('`aries init` takes a start script, unless that starts Aries', async (t) => {
  const root = t.testdir({
    own: { 'package.json': manifest('node server.js') },
    circle: { 'package.json': manifest('aries dev') },
  })
  const hint = 'the script start is the route /*: npm start'
  t.match((await aries(['init', 'own'], { cwd: root })).stdout, hint)
  const cwd = join(root, 'circle')
  for (const command of ['npm start', ' ']) {
    const { code, stderr } = await aries(['init', '--command', command], { cwd })
    t.equal(code, 2)
    t.match(stderr, /(starts Aries itself|is empty); name the program that listens on \$PORT/)
  }
  t.notOk(existsSync(join(cwd, 'config')))
  t.notMatch((await aries(['init'], { cwd })).stdout, hint)

  const command = `A="b: c" ./serve '{project}' --port=$PORT # $&`
  await aries(['init', 'odd', '--command', command], { cwd: root })
  t.equal(
    parse(readFileSync(join(root, 'odd/config/aries.yaml'), 'utf8')).routes[0].command,
    command,
  )
})

await t.test('`aries check` shows the commands, and warns of a missing program', async (t) => {
  const cwd = t.testdir({})
  const config = `${LISTENER}routes:
  - { path: /notes/*, backend: notes }
  - { path: /*, command: node server.js }
backends:
  notes: { command: [no-such-program, '\${TOKEN}'], pin: n2, lifecycle: stop-first }
`
  configFolder(cwd, { config })
  const { code, stdout, stderr } = await aries(['check'], { cwd, env: { TOKEN: 'hidden' } })
  t.equal(code, 0)
  t.match(stderr, /^warning: on this machine, the command notes cannot start: the program no-such/)
  t.match(stdout, 'the command notes has 1 copy on n2, with stop-first\n')
  t.match(stdout, /every path +command web\n/)
  t.notMatch(stdout + stderr, 'hidden')
})

await t.test('`aries check` names the mistakes in a command', async (t) => {
  const cwd = t.testdir({ 'package.json': manifest('npx aries dev') })
  const check = async (config: string, ...problems: string[]): Promise<void> => {
    configFolder(cwd, { config: LISTENER + config })
    const { stderr } = await aries(['check'], { cwd })
    for (const problem of problems) t.match(stderr, problem)
  }
  await check(
    `routes:
  - { path: /a, command: ./a, upstreams: [http://127.0.0.1:1] }
  - { path: /b, command: ./b, copies: 2 }
backends:
  both: { command: ./a, upstreams: [http://127.0.0.1:1] }
  servers: { upstreams: [http://127.0.0.1:1], copies: 2, capacity: 8 }
  none: { health: { path: /ready } }
`,
    'routes[0]: has `upstreams` and `command`; only one of them is allowed',
    'routes[1].copies: is not a known key; put the `command` with this setting into an entry of `backends`',
    'backends.both: has `upstreams` and `command`; only one of them is allowed',
    'backends.servers.copies: cannot be used with `upstreams`',
    'backends.servers.capacity: cannot be used with `upstreams`; write it beside the `url`',
    'backends.none: needs one of `upstreams`, `command`',
  )
  await check(
    `routes:
  - { path: /a, command: npm start }
  - { path: /b, command: ./b, env: { PORT: '3000' } }
  - { path: /c, backend: c }
backends:
  c: { command: ./c, pin: n9 }
`,
    'routes[0].command: starts Aries itself',
    'routes[1].env.PORT: is set by Aries',
    'backends.c.pin: n9 is not a node of the cluster file',
  )
  const alone = t.testdir({ 'aries.yaml': `${LISTENER}routes: [{ path: /*, command: ./a }]` })
  const { stderr } = await aries(['check', '--config', 'aries.yaml'], { cwd: alone })
  t.match(stderr, /cluster\.yaml: there is no such file; .*run on nodes, as do commands/)
})
