import { readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { DEV_TIMEOUT_MS, devFolder, ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { startFront } from '../../helpers/front.ts'
import { AS_MACOS } from '../../helpers/platform.ts'
import { freePort, freePorts } from '../../helpers/ports.ts'
import { writeProject } from '../../helpers/project-cluster.ts'
import { until } from '../../helpers/until.ts'

t.setTimeout(600_000)

/** Copies the configuration of the demo. Returns the free port that stands for each of its ports. */
async function copyDemo(folder: string): Promise<Map<string, number>> {
  const port = /\b[7-9]\d{3}\b/g
  const names = ['config/aries.yaml', 'config/cluster.yaml']
  const texts = names.map((name) => readFileSync(join(ROOT, name), 'utf8'))
  const named = new Set(texts.join().match(port))
  const free = await freePorts(named.size)
  const ports = new Map(Array.from(named, (each, i) => [each, free[i]!]))
  for (const [i, name] of names.entries()) {
    const text = texts[i]!.replace(port, (each) => String(ports.get(each)))
    writeFileSync(join(folder, name), text.replaceAll('../workers', join(ROOT, 'workers')))
  }
  return ports
}

t.test('macOS: the demo serves, moves a worker and survives a kill', async (t) => {
  const folder = t.testdir({ config: {} })
  const ports = await copyDemo(folder)
  const dev = startDev(t, join(folder, 'config/aries.yaml'), ROOT, AS_MACOS)
  await untilReady(dev)
  const url = `http://127.0.0.1:${ports.get('8080')}`
  // After the kill, the worker has no owner for a moment.
  const served = async (path: string, method = 'GET'): Promise<string> => {
    let text = ''
    const isServed = async (): Promise<boolean> => {
      const headers = method === 'POST' ? { 'idempotency-key': 'once' } : {}
      const answer = await ask(url, path, { method, headers })
      text = answer.text
      return answer.status === 200
    }
    await until(`${path} is served`, isServed, DEV_TIMEOUT_MS)
    return text
  }
  const counter = async (method?: string) =>
    JSON.parse(await served('/counter/visits', method)) as { value: number; node: string }
  for (const path of ['/hello', '/legacy/a', '/shop/a']) await served(path)

  const to = (await counter('POST')).node === 'n2' ? 'n1' : 'n2'
  const env = { ...AS_MACOS, ARIES_ADMIN: `127.0.0.1:${ports.get('7300')}` }
  const moves = async () => (await aries(['move', 'counter/visits', to], { env })).code === 0
  await until('the worker has moved', moves, DEV_TIMEOUT_MS)
  t.match(await counter(), { value: 1 })

  process.kill(Number(new RegExp(`^${to} +node +(\\d+)`, 'm').exec(dev.stdout)![1]), 'SIGKILL')
  await until('the node has ended', () => dev.stderr.includes(`${to} was ended`))
  t.match(await counter(), { value: 1 })
})

t.test('macOS: `aries dev` deploys a folder that a build has replaced', async (t) => {
  const build = (text: string) => ({ 'hello.mjs': `export default () => new Response('${text}')` })
  const modules = { hello: '../out/hello.mjs', counter: `${ROOT}workers/counter.ts` }
  const { folder, config, ports } = await devFolder(t, modules, {
    out: build('old'),
    next: build('new'),
  })
  await untilReady(startDev(t, config, ROOT, AS_MACOS))
  const says = (text: string) => async () =>
    (await ask(`http://127.0.0.1:${ports.http}`, '/hello')).text === text
  await until('the old code serves', says('old'))
  renameSync(join(folder, 'out'), join(folder, 'before'))
  renameSync(join(folder, 'next'), join(folder, 'out'))
  await t.resolves(until('the new code serves', says('new'), DEV_TIMEOUT_MS))
})

t.test('macOS: a front has one socket for each listener', async (t) => {
  const settings = (...listeners: object[]) => ({
    listeners,
    front: { shards: 2 },
    routes: [{ path: '/*', respond: { status: 200, body: 'ok' } }],
  })
  const http = { http: '127.0.0.1:0' }
  const front = await startFront(t, settings(http), { env: AS_MACOS })
  const answer = async (url = front.url) =>
    (await ask(url, '/', { headers: { connection: 'close' } })).text
  t.equal(await answer(), 'ok')
  await until('it warns', () => front.log.includes('more than one shard needs Linux'))

  const inner = `127.0.0.1:${await freePort()}`
  await front.reload(
    settings({ tcp: '127.0.0.1:0', upstreams: [`tcp://${inner}`] }, { http: inner }),
  )
  t.equal(await answer(), 'ok', 'a port changes its protocol')

  const { pid } = await front.status()
  front.signal('SIGUSR2')
  await until('another process serves', async () => (await front.status()).pid !== pid)
  t.equal(await answer(), 'ok', 'a new process inherits the sockets')

  const hasIpv6 = Object.values(networkInterfaces())
    .flat()
    .some((each) => each?.address === '::1')
  await t.test('IPv4 and IPv6 at one port', { skip: !hasIpv6 && 'needs IPv6' }, async (t) => {
    const port = await freePort()
    const [ipv6, ipv4] = [{ http: `[::]:${port}` }, { http: `0.0.0.0:${port}` }]
    for (const listeners of [[ipv6, ipv4], [ipv6], [ipv6, ipv4]]) {
      await front.reload(settings(...listeners))
      for (const host of ['127.0.0.1', '[::1]'])
        t.equal(await answer(`http://${host}:${port}`), 'ok')
    }
  })
})

t.test('a Cloudflare project runs behind a symbolic link, such as /tmp of macOS', async (t) => {
  const folder = writeProject({
    files: { 'index.ts': "export default { fetch: () => new Response('linked') }" },
  })
  t.teardown(() => rmSync(folder, { recursive: true }))
  const link = join(t.testdir(), 'current')
  symlinkSync(folder, link)
  const cluster = await TestCluster.start({ nodes: 1, config: { cloudflare: link } })
  t.teardown(() => cluster.stop())
  t.match(await ask(cluster.url, '/'), { status: 200, text: 'linked' })
})

t.test('Windows: members point to WSL 2, and other commands work', async (t) => {
  const cwd = t.testdir({
    'windows.cjs': "Object.defineProperty(process, 'platform', { value: 'win32' })",
  })
  const run = (line: string) =>
    aries(line.split(' '), { cwd, env: { NODE_OPTIONS: '--require ./windows.cjs', TEMP: cwd } })
  for (const line of [
    'dev --config none',
    'front --config none',
    'node --id n1 --config none',
    'proxy none none',
  ]) {
    t.match(await run(line), { code: 2, stderr: /use WSL 2/ }, line)
  }
  for (const line of ['front --help', 'init', 'check']) t.match(await run(line), { code: 0 }, line)
})
