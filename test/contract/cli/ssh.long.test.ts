/** A project that names its machines in `ssh` is operated without the cluster key, and without an admin address. */
import { randomBytes } from 'node:crypto'
import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { get as httpGet } from 'node:http'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { MAIN, startAries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { NEEDS_SSHD, SshLab } from '../../helpers/sshd.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY } from '../releases/fleet.ts'

const PATIENCE_MS = 30_000

await t.test('commands go through SSH', { ...NEEDS_SSHD, timeout: 600_000 }, async (t) => {
  const fleet = new Fleet(t)
  const lab = new SshLab(t)
  const ports = (await freePorts(8)).toSorted((a, b) => a - b)
  const [front, node, web, monitor] = [ports[0]!, ports[1]!, ports[2]!, ports[7]!]
  const etc = join(fleet.root, 'a', 'etc')
  const clusterFile = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[3]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[4]}, data: ${ports[5]}, admin: ${node} }]
`
  const configure = (ssh: string, more = `listeners: [{ http: "127.0.0.1:${web}" }]`): void =>
    fleet.write({
      'config/aries.yaml': `ssh: ${ssh}
gossip: { preset: lan }
store: sqlite:${fleet.pathOn('a', 'aries.db')}
front: { shards: 1, shedLagMs: 1m, ownerTimeoutMs: 1m, connectTimeoutMs: 1m }
host: { spare: false, leaseMs: 10s, requestTimeoutMs: 2m }
pool: { threads: 1 }
jobs: { folders: [../jobs], output: ${fleet.pathOn('a', 'jobs')} }
routes: [{ path: /hello, task: ../hello.js }]
${more}`,
    })
  const hello = (text: string): string =>
    `export default () => { console.log('said ${text}'); return new Response('${text}') }`
  fleet.write({
    'config/cluster.yaml': clusterFile,
    'package.json': '{"type":"module"}',
    'hello.js': hello('one'),
    'jobs/echo.js': 'process.stdin.pipe(process.stdout)',
  })
  writeFileSync(join(fleet.project, 'large.bin'), randomBytes(30_000_000))
  fleet.setUp('a', {
    'aries.yaml': 'keyFile: ./aries.key\nreleases: { folder: ../var }\n',
    'aries.key': `${KEY}\n`,
    'cluster.yaml': clusterFile,
  })
  chmodSync(join(etc, 'aries.key'), 0o600)
  fleet.setUp('stopped', { 'cluster.yaml': 'fronts: [{ id: f9, host: 127.0.0.1, admin: 1 }]' })

  const machine = (name: string) => {
    const config = join(fleet.root, name, 'etc', 'aries.yaml')
    const script = `#!/bin/sh\nARIES_CONFIG=${config} exec ${process.execPath} ${MAIN} "$@"\n`
    lab.write(`${name}/aries`, script)
    return lab.host(name, { server: `SetEnv PATH=${lab.folder}/${name}:/usr/bin:/bin` })
  }
  const host = await machine('a')
  await machine('stopped')
  lab.write('bare/sh', '#!/bin/sh\nexec /bin/sh\n')
  await lab.host('bare', { server: `SetEnv PATH=${lab.folder}/bare` })
  const dead = await lab.host('dead', { client: 'ConnectTimeout 600' })
  dead.isSilent = true

  const begin = (args: string[], env = {}, input?: string) =>
    startAries(args, { cwd: fleet.project, env: { PATH: lab.PATH, ...env }, input })
  const aries = (...args: string[]) => begin(args).ended
  const noKey = { ARIES_CLUSTER_KEY: '' }
  await Promise.all([fleet.start('a', 'f1', front, noKey), fleet.start('a', 'n1', node, noKey)])

  await t.test('a push, the reading commands and a job work over one login', async (t) => {
    configure('a')
    t.match(await aries('push', '--trial', '0'), { code: 0, stderr: /through ssh a\n/ })
    t.equal(await get(web, '/hello'), 'one')
    t.match(await aries('status'), { code: 0, stdout: /2 members, 2 ready/ })
    t.match(await aries('checkpoint', '--all', '--output', join(fleet.root, 'saved')), { code: 0 })
    const input = 'a line of the input\n'.repeat(10_000)
    const { code, stdout, stderr } = await begin(['run', 'echo.js'], {}, input).ended
    t.match([code, stdout === input], [0, true], stderr)
    const env = { ARIES_CLUSTER_KEY: 'the key of another cluster' }
    t.match(await begin(['releases'], env).ended, { code: 0, stdout: /accepted|current/ })
    t.match(await begin(['env', 'set', 'COLOR', '--trial', '0'], {}, 'blue').ended, { code: 0 })
    t.match(await begin(['run', '--', 'sh', '-c', 'cat; echo $COLOR'], {}, 'in ').ended, {
      code: 0,
      stdout: 'in blue',
    })
    t.equal(host.logins, 1)
  })

  await t.test('other users of the machine get nothing', async (t) => {
    for (const path of ['/', '/api/cluster', '/metrics']) t.equal(await get(front, path), '401')
  })

  await t.test('a machine that is dead, or has no living member, is passed over', async (t) => {
    configure('[dead, stopped, a]')
    t.match(await aries('cordon', 'n1'), { code: 0, stderr: /through ssh a\n/ })
    t.match(await aries('undrain', 'n1'), { code: 0 })
  })

  await t.test('a command that finds no cluster says what it has tried', async (t) => {
    configure('[stopped, bare, nobody@a]')
    const { code, stderr } = await aries('ps')
    t.equal(code, 1)
    t.match(stderr, /ssh stopped has logged in, but no front or node answers there at 127.0.0.1:1/)
    t.match(stderr, /ssh bare has logged in, but Aries is not installed there/)
    t.match(stderr, /ssh nobody@a has failed: .*Permission denied.*\n.*ARIES_E_SSH/)
    configure('nobody@a')
    t.match(await begin(['ps'], { ARIES_SSH_USER: userInfo().username }).ended, { code: 0 })
    configure('-oProxyCommand=true')
    t.match(await aries('ps'), { code: 78, stderr: /ssh: must be a destination of ssh/ })
    configure('a')
  })

  await t.test('the page needs its secret address, and outlives a lost connection', async (t) => {
    const page = begin(['page', '--no-open', '--port', String(ports[6])])
    t.teardown(() => page.kill('SIGKILL'))
    await until('the address is printed', () => page.stdout().endsWith('\n'), PATIENCE_MS)
    const url = page.stdout().trim()
    const html = await (await fetch(url)).text()
    t.match(html, /<html[\s\S]*shop/)
    t.notMatch(html, /href="\//, 'no link leaves the secret address')
    t.equal(await get(ports[6]!, '/'), '403')
    t.equal(await get(ports[6]!, `/${'0'.repeat(32)}/api/cluster`), '403')
    t.equal((await fetch(`${url}api/nodes/n1/drain`, { method: 'POST' })).status, 405)
    host.cut()
    await until('the page is back', async () => (await fetch(url)).ok, PATIENCE_MS)
  })

  await t.test('`--admin` needs no SSH, and `aries tunnel` ends with its input', async (t) => {
    configure('dead')
    const page = begin(['page', '--json', '--admin', `127.0.0.1:${front}`], {
      ARIES_CLUSTER_KEY: KEY,
    })
    t.teardown(() => page.kill('SIGKILL'))
    await until('the address is printed', () => page.stdout().endsWith('}\n'), PATIENCE_MS)
    t.equal((await fetch(JSON.parse(page.stdout()).url)).status, 200)
    t.match(await aries('tunnel', '--config', join(etc, 'aries.yaml')), { code: 0 })
  })

  await t.test('the monitoring port has two paths for the named addresses', async (t) => {
    const offset = monitor - front
    configure(
      'a',
      `listeners: [{ http: "127.0.0.1:${web}" }]
admin: { monitoring: { from: [127.0.0.2], portOffset: ${offset} } }
push: { build: cp two.js hello.js }`,
    )
    fleet.write({ 'two.js': hello('two') })
    t.match(await aries('push', '--trial', '0'), { code: 0 })
    t.equal(await get(web, '/hello'), 'two', 'the files are listed after the build')
    const statusOf = (path: string, localAddress = '127.0.0.2') =>
      new Promise((resolve) => {
        httpGet({ host: '127.0.0.1', port: monitor, path, localAddress }, (response) =>
          resolve(response.resume().statusCode),
        ).on('error', () => resolve('closed'))
      })
    await until('it is open', async () => (await statusOf('/readyz')) === 200, PATIENCE_MS)
    t.equal(await statusOf('/metrics'), 200)
    for (const path of ['/', '/api/cluster', '/metrics/../api/cluster'])
      t.equal(await statusOf(path), 404)
    t.equal(await statusOf('/metrics', '127.0.0.3'), 'closed')
    t.match(await aries('restart', 'f1'), { code: 0 })
    t.equal(await statusOf('/readyz'), 200, 'the new process of a front has it')
    t.match(await aries('rollback'), { code: 0 })
    t.equal(await get(web, '/hello'), 'one')
    await until('it is closed', async () => (await statusOf('/readyz')) === 'closed', PATIENCE_MS)
  })

  await t.test('the key is rotated on the machine, while a command follows the log', async (t) => {
    const logs = begin(['logs', '--follow'])
    t.teardown(() => logs.kill('SIGKILL'))
    t.match(await aries('keys', 'rotate'), { code: 0, stdout: /accept no other key/ })
    t.notMatch(readFileSync(join(etc, 'aries.key'), 'utf8'), KEY)
    const before = logs.stdout()
    await get(web, '/hello')
    await until(
      'the line arrives',
      () => logs.stdout().includes('said one', before.length),
      PATIENCE_MS,
    )
  })

  await t.test('`status --check` fails on a warning, also without the first member', async (t) => {
    t.match(await aries('status', '--check'), { code: 0 })
    await fleet.cutPower('f1')
    t.match(await aries('status', '--check'), { code: 1, stdout: /f1/ })
    t.match(await aries('status'), { code: 0 })
  })
})
