/** What operators see of a command: in pushes, tables, logs and metrics. */
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
const SECRET = 'a value that nobody may see'
const HTTP2 = `require('node:http2').createServer((request, response) => response.end(process.env.NAME + request.httpVersion)).listen(process.env.PORT)`

function configure(route: object = {}, backend: object = {}): void {
  shop.configure({
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m', explain: { sample: 1 } },
    routes: [
      { path: '/rpc', backend: 'rpc' },
      { path: '/*', command: 'node server.js', env: { TOKEN: SECRET }, capacity: 100, ...route },
    ],
    backends: {
      rpc: {
        command: ['node', 'rpc.cjs'],
        env: { NAME: 'HTTP/' },
        protocol: 'h2c',
        copies: 2,
        capacity: 100,
        pin: 'n2',
        ...backend,
      },
    },
  })
}

/** The server listens on another port until the file exists. */
function lateCode(version: string): () => void {
  const file = join(fleet.root, version)
  const before = `const other = createServer().listen(0, '127.0.0.1')
while (!existsSync('${file}')) await new Promise((resolve) => setTimeout(resolve, 50))
other.close()`
  shop.code(version, { before })
  return () => writeFileSync(file, '')
}

const LATE =
  /a new copy of the command web, which (listens on port \d+, and not|does not listen) on \$PORT/

await t.test('the first push fails with the last output if a copy does not start', async (t) => {
  configure()
  fleet.write({ 'rpc.cjs': HTTP2 })
  shop.code('broken', { before: `throw new Error('no such table')` })
  for (const which of ['the first push', 'the same push again']) {
    const { code, stdout } = await fleet.aries('push')
    t.equal(code, 1, which)
    t.match(
      stdout,
      /n1 does not serve.*a copy of the command web ended with code 1.*no such table/s,
    )
  }
  t.match((await fleet.aries('ps')).stdout, /^web +n1 .*the last copy ended with code 1$/m)
  for (const path of ['/api/status', '/readyz?code']) {
    const text = await (await fetch(`http://127.0.0.1:${shop.admins['n1']}${path}`)).text()
    t.match(text, 'ended with code 1; `aries logs` has its output')
    t.notMatch(text, 'no such table', `${path} needs no key, so it has no output`)
  }
})

await t.test('a push refuses a missing program on the nodes that run it', async (t) => {
  configure({}, { command: 'no-such-program --port $PORT' })
  const { code, stderr } = await fleet.aries('push')
  t.equal(code, 1)
  t.match(
    stderr,
    `n2: on ${hostname()}, the command rpc cannot start: the program no-such-program is neither in node_modules/.bin nor on the PATH; install it`,
  )
  t.notMatch(stderr, /n1.*cannot start/)
})

await t.test('a push brings all packages, and says why a copy is not ready', async (t) => {
  fleet.write({
    '.gitignore': 'dist\nnode_modules\n',
    'package.json': '{"type":"module","devDependencies":{"typescript":"1"}}',
    'node_modules/typescript/package.json': '{"bin":{"tsc":"bin/tsc"}}',
    'node_modules/typescript/bin/tsc': '#!/bin/sh\nexec node "$1"\n',
    'dist/main.js': `import '../server.js'`,
  })
  chmodSync(join(fleet.project, 'node_modules/typescript/bin/tsc'), 0o755)
  mkdirSync(join(fleet.project, 'node_modules/.bin'))
  symlinkSync('../typescript/bin/tsc', join(fleet.project, 'node_modules/.bin/tsc'))
  configure({ command: 'tsc dist/main.js', env: { TOKEN: `${SECRET}, either` } })
  const listen = lateCode('v1')
  const push = fleet.begin('push', '--trial', '0')
  await until('the push gives the reason', () => LATE.test(push.stderr()), PATIENCE_MS)
  listen()
  const { code, stdout, stderr } = await push.ended
  t.equal(code, 0)
  t.match(stderr, '\n  commands changed: web\n')
  t.match(stderr, /n2 runs the new code \(generation \d\): 3 copies started in [\d.]+ m?s\n/)
  t.notMatch(stdout + stderr, SECRET)
  t.equal(await get(web, '/'), 'v1')
  t.equal(await get(web, '/rpc'), 'HTTP/2.0')
})

await t.test('a trial speaks of copies, and says why a copy is not ready', async (t) => {
  const listen = lateCode('v2')
  const push = fleet.begin('push', '--trial', '1s')
  await until('the push gives the reason', () => LATE.test(push.stderr()), PATIENCE_MS)
  listen()
  const { code, stderr } = await push.ended
  t.equal(code, 0)
  t.match(stderr, /requests go(es)? to the new copies: \d+ requests? so far/)
  t.match(stderr, 'no request to the command rpc')
  t.notMatch(stderr, /worker|task|commands changed/)
})

await t.test('tables, the page and the metrics have the copies', async (t) => {
  const [copy] = await shop.settled(4)
  process.kill(-copy!.pid, 'SIGKILL')
  const row = /^web +n1 +ready +\d+ +\d+ +([\d.]+% +[\d.]+ MB|- +-) +1 +\d+[sm]$/m
  let rows = ''
  const hasRow = async (): Promise<boolean> => {
    rows = (await fleet.aries('ps')).stdout
    return row.test(rows) && (process.platform !== 'linux' || !rows.includes(' - '))
  }
  await until('the copy is back and measured', hasRow, PATIENCE_MS)
  t.match(rows, /^COMMAND +NODE +STATE +PID +PORT +CPU +MEMORY +RESTARTS +AGE +NOTE\nrpc +n2 /)
  t.same(JSON.parse((await fleet.aries('ps', '--json')).stdout), [])
  const { stdout: status } = await fleet.aries('status')
  t.match(status, /^n2 .*, relay \d+ at \d+, 3 copies$/m)
  t.match(status, /^\/\* .* command +web$/m)
  t.match((await fleet.aries('upstreams')).stdout, /^command:rpc +f1 +in .* 2 copies$/m)
  const page = await get(shop.admins['f1']!, '/')
  t.match(page, />command web<.*<h2>Processes .*>rpc<.*>ready</s)
  const metrics = await get(shop.admins['n2']!, '/metrics')
  t.match(metrics, /^aries_node_copies_ready\{.*command="rpc".*\} 2$/m)
  t.match(metrics, /^aries_node_copy_restarts_total\{.*command="rpc".*\} 0$/m)
  t.match(metrics, /^aries_node_copy_restarts_total\{.*command="web".*\} [1-9]/m)
})

await t.test('the record of a request names the copy that was chosen', async (t) => {
  await (await fetch(shop.url, { headers: { 'x-request-id': 'to-a-copy' } })).text()
  let text = ''
  const isRecorded = async (): Promise<boolean> => {
    text = (await fleet.aries('explain', '--request', 'to-a-copy')).stdout
    return text !== ''
  }
  await until('the front has the record', isRecorded, PATIENCE_MS)
  t.match(text, /^command:web n[12]:\d+ .* chosen$/m)
})

await t.test('the logs have the output of each command', async (t) => {
  t.match((await fleet.aries('logs')).stdout, /^\S+ n2 web {2}v2 listens$/m)
  t.match((await fleet.aries('logs', '--command', 'web')).stdout, 'v2 listens')
  t.equal((await fleet.aries('logs', '--command', 'rpc')).stdout, '')
  t.equal((await fleet.aries('logs', '--command', 'rpc', '--task', 'a')).code, 2)
})

await t.test('a drain and a restart name the command that will be down', async (t) => {
  const { code, stdout } = await fleet.aries('drain', 'n2')
  t.equal(code, 0)
  t.match(stdout, 'the command rpc will be down while n2 is stopped')
  t.notMatch(stdout, 'command web')
  await fleet.aries('undrain', 'n2')
  const { stderr } = await fleet.aries('restart', 'n2')
  t.match(stderr, 'the command rpc will be down while n2 restarts')
})
