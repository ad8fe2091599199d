import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, devFolder, ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { isAlive } from '../../helpers/exit.ts'
import { makePatient } from '../../helpers/make-patient.ts'
import { until } from '../../helpers/until.ts'

/** Process ids of every process that runs with `config`, but for `aries dev` itself. */
function membersOf(config: string): number[] {
  return readdirSync('/proc').flatMap((name) => {
    if (!/^\d+$/.test(name)) return []
    try {
      const line = readFileSync(`/proc/${name}/cmdline`, 'utf8').split('\0')
      return line.includes(config) && !line.includes('dev') ? [Number(name)] : []
    } catch {
      return []
    }
  })
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer()
  return new Promise((resolve) => {
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}

t.setTimeout(240_000)

t.test('starts all members, restarts dead ones, reports changes, stops in order', async (t) => {
  const { folder, config, ports } = await devFolder(t)
  const dev = startDev(t, config)
  await untilReady(dev)
  t.match(dev.stdout, `cluster dev-test serves at http://127.0.0.1:${ports.http}`)
  t.match(dev.stdout, new RegExp(`^f1 +front +\\d+ +clients 127.0.0.1:${ports.http}`, 'm'))
  t.match(dev.stdout, /^legacy +upstreams +\d+/m)
  t.match(dev.stdout, `curl -X POST http://127.0.0.1:${ports.http}/counter/a`)

  const base = `http://127.0.0.1:${ports.http}`
  const hello = await fetch(`${base}/hello`)
  t.equal(hello.status, 200)
  t.equal(hello.headers.get('aries-node'), 'n1')
  const environments = membersOf(config).map((pid) => readFileSync(`/proc/${pid}/environ`, 'utf8'))
  t.ok(environments.length >= 1)
  t.ok(environments.every((text) => text.split('\0').includes('ARIES_DEV=1')))
  const legacy = await fetch(`${base}/legacy/x?y`)
  t.match(await legacy.json(), { upstream: `127.0.0.1:${ports.upstream}`, path: '/legacy/x?y' })
  const status = await aries(['status', '--admin', `127.0.0.1:${ports.frontAdmin}`])
  t.match(status.stdout, /cluster dev-test, epoch 1: 2 members, 2 ready/)

  const node = Number(/^n1 +node +(\d+)/m.exec(dev.stdout)?.[1])
  process.kill(node, 'SIGKILL')
  await until('n1 is back', () => dev.stderr.includes('n1 is back'), DEV_TIMEOUT_MS)
  const frontLog = readFileSync(join(folder, 'data/logs/f1.log'), 'utf8')
  t.match(frontLog, /"member":"n1","state":"unreachable"/, 'the front knew of it')
  t.match(dev.stderr, /n1 was ended by SIGKILL; it is started again in 1 s \(log: .*n1\.log\)/)
  for (const path of ['/hello', '/legacy/x']) {
    t.equal((await fetch(base + path)).status, 200, `${path} after it`)
  }

  const map = join(folder, 'config/cluster.yaml')
  const text = readFileSync(map, 'utf8')
  writeFileSync(map, text.replace('id: n1,', 'id: n1, speed: 2,'))
  await until(
    'it is refused',
    () => dev.stderr.includes('refused, the old one stays in use'),
    DEV_TIMEOUT_MS,
  )
  t.match(dev.stderr, /epoch is still 1; raise it to 2/)

  // A member that does not stop by itself is killed.
  process.kill(membersOf(config)[0]!, 'SIGSTOP')
  dev.process.kill('SIGINT')
  t.equal(await dev.ended, 0)
  t.strictSame(membersOf(config), [], 'no process is left')
  for (const port of Object.values(ports)) t.ok(await isFree(port), `port ${port} is free`)
  t.match(readFileSync(join(folder, 'data/logs/n1.log'), 'utf8'), /"msg":"node is up"/)
})

t.test(
  'its front can be replaced, comes back after a crash, and prints into its log',
  async (t) => {
    const { folder, config, ports } = await devFolder(t)
    writeFileSync(
      config,
      `${readFileSync(config, 'utf8')}accessLog: { file: stdout, format: common }\n`,
    )
    const dev = startDev(t, config)
    await untilReady(dev)
    const hello = `http://127.0.0.1:${ports.http}/hello`
    const admin = ['--admin', `127.0.0.1:${ports.frontAdmin}`]
    t.equal((await fetch(hello)).status, 200)
    const frontLog = join(folder, 'data/logs/f1.log')
    const requests = (): number => readFileSync(frontLog, 'utf8').split('"GET /hello').length - 1
    await until('the request is in its log', () => requests() === 1, DEV_TIMEOUT_MS)
    t.notMatch(dev.stdout, 'GET /hello')

    const { stdout } = await aries(['restart', 'f1', ...admin])
    const successor = Number(/f1 now runs as process (\d+)/.exec(stdout)?.[1])
    t.not(successor, dev.process.pid)
    t.equal((await fetch(hello)).status, 200)
    await until('so is one to the new process', () => requests() === 2, DEV_TIMEOUT_MS)
    process.kill(successor, 'SIGKILL')
    await until('f1 is back', () => dev.stderr.includes('f1 is back'), DEV_TIMEOUT_MS)
    t.equal((await fetch(hello)).status, 200)
    dev.process.kill('SIGINT')
    t.equal(await dev.ended, 0)
    t.strictSame(membersOf(config), [], 'no process is left')
  },
)

t.test('starts again after a failure in its own process', async (t) => {
  const { config, ports } = await devFolder(t)
  const code = "process.on('SIGWINCH', () => { throw new Error('a failure') })"
  const failing = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(code)}` }
  const dev = startDev(t, config, ROOT, failing)
  await untilReady(dev)
  const counter = `http://127.0.0.1:${ports.http}/counter/a`
  const visit = async () => (await fetch(counter, { method: 'POST' })).json()
  t.match(await visit(), { value: 1 })
  const { pid } = dev.process
  const banners = (): number => dev.stdout.split('Ctrl-C').length - 1
  t.equal(banners(), 1)
  dev.process.kill('SIGWINCH')
  await until('it is ready again', () => banners() === 2, DEV_TIMEOUT_MS)
  t.match(dev.stderr, /aries dev failed: Error: a failure\n/)
  t.match(dev.stdout.split('serves at')[2], new RegExp(`^f1 +front +${pid} `, 'm'))
  t.match(await visit(), { value: 2 })
  dev.process.kill('SIGINT')
  t.equal(await dev.ended, 0)
  t.strictSame(membersOf(config), [], 'no process is left')
})

t.test('a front serves upstreams while the map has no node', async (t) => {
  const { folder, config, ports } = await devFolder(t)
  const map = join(folder, 'config/cluster.yaml')
  makePatient(config)
  const withNode = { map: readFileSync(map, 'utf8'), config: readFileSync(config, 'utf8') }
  const nodeless = {
    map: withNode.map.replace(/nodes:\n.*\n/, ''),
    config: withNode.config.replace(/ {2}- \{ path: .*(task|worker): .*\n/g, ''),
  }
  const write = (files: typeof withNode, epoch: number): void => {
    writeFileSync(map, files.map.replace('epoch: 1', `epoch: ${epoch}`))
    writeFileSync(config, files.config)
  }
  write(nodeless, 1)
  const checked = await aries(['check', '--config', config])
  t.match(checked.stdout, /epoch 1, 0 nodes, 1 front/)
  const more = await aries(['dev', '--nodes', '2', '--config', config])
  t.equal(more.code, 78)
  t.match(more.stderr, /--nodes needs one node to copy/)

  const dev = startDev(t, config)
  await untilReady(dev)
  const admin = ['--admin', `127.0.0.1:${ports.frontAdmin}`]
  const says = (words: RegExp) =>
    until(
      `status says ${words}`,
      async () => words.test((await aries(['status', ...admin])).stdout),
      DEV_TIMEOUT_MS,
    )
  const legacy = async () => (await fetch(`http://127.0.0.1:${ports.http}/legacy/x`)).status
  await says(/epoch 1: 1 member, 1 ready/)
  t.equal(await legacy(), 200)
  write(withNode, 2)
  await says(/epoch 2: 2 members, 1 ready[\s\S]*no node is alive/)
  t.equal(await legacy(), 200)
  write(nodeless, 3)
  await says(/epoch 3: 1 member, 1 ready/)
  t.equal(await legacy(), 200)
  dev.process.kill('SIGINT')
  t.equal(await dev.ended, 0)
})

t.test('its child processes end when it is killed', async (t) => {
  const { config, ports } = await devFolder(t)
  const dev = startDev(t, config)
  await untilReady(dev)
  const upstream = Number(/^legacy +upstreams +(\d+)/m.exec(dev.stdout)?.[1])
  const members = membersOf(config)
  t.equal(members.length, 1, 'the front runs in its process')
  dev.process.kill('SIGKILL')
  await dev.ended
  // A process that ends loses its command line before its ports.
  await until(
    'all have ended',
    () => membersOf(config).length === 0 && ![...members, upstream].some(isAlive),
    DEV_TIMEOUT_MS,
  )
  for (const port of Object.values(ports)) t.ok(await isFree(port), `port ${port} is free`)
})

t.test('a port in use ends it with 78 before anything is started', async (t) => {
  const { folder, config, ports } = await devFolder(t)
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(ports.nodeAdmin, '127.0.0.1', resolve))
  t.teardown(() => server.close())
  const { code, stdout, stderr } = await aries(['dev', '--config', config])
  t.equal(code, 78)
  t.equal(stdout, '')
  t.match(stderr, /^aries: nothing was started\n/)
  t.match(
    stderr,
    `127.0.0.1:${ports.nodeAdmin} (TCP, admin API of n1): another process has this port`,
  )
  t.match(stderr, /cluster\.yaml: nodes\[0\]\.admin\n/)
  t.notOk(readdirSync(folder).includes('data'))
})

t.test('a bad configuration ends it with 78 before anything is started', async (t) => {
  const { folder, config } = await devFolder(t)
  writeFileSync(config, `${readFileSync(config, 'utf8')}fornt: {}\n`)
  const { code, stderr } = await aries(['dev', '--config', config])
  t.equal(code, 78)
  t.match(stderr, /aries\.yaml:11:1: fornt: is not a known key; did you mean `front`\?/)
  t.notOk(readdirSync(folder).includes('data'))
})

t.test('a member that is not in the map ends with a sentence that helps', async (t) => {
  const { config } = await devFolder(t)
  for (const role of ['node', 'front']) {
    const { code, stderr } = await aries([role, '--id', 'x9', '--config', config])
    t.equal(code, 78, role)
    t.match(stderr, /x9/)
    t.notMatch(stderr, /\n {4}at /)
  }
})
