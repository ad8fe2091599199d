/** What commands say and do when something is missing, down or slow. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { aries, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, devFolder, ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

t.setTimeout(3 * DEV_TIMEOUT_MS)

const TLS = `${ROOT}test/front/fixtures/tls/shop`

/** Options of Node that make a process believe that it has this version. */
const asVersion = (version: string): string =>
  `--import=data:text/javascript,Object.defineProperty(process.versions,'node',{value:'${version}'})`

async function startMember(
  t: Test,
  args: string[],
  env: Record<string, string>,
): Promise<RunningCommand> {
  const member = startAries(args, { env })
  t.teardown(async () => {
    member.kill('SIGTERM')
    await member.ended
  })
  await until('the member', () => member.stderr().includes(' is up'), DEV_TIMEOUT_MS)
  return member
}

t.test('asks another member when the first fronts are down or hang', async (t) => {
  const hanging = createServer((socket) => t.teardown(() => socket.destroy())).listen(
    0,
    '127.0.0.1',
  )
  await once(hanging, 'listening')
  t.teardown(() => hanging.close())
  const [http, down, ...ports] = await freePorts(7)
  const front = (id: string, gossip: unknown, admin: unknown) => ({
    id,
    host: '127.0.0.1',
    gossip,
    admin,
  })
  const fronts = [
    front('f1', ports[0], (hanging.address() as AddressInfo).port),
    front('f2', ports[1], down),
    front('f3', ports[2], ports[3]),
  ]
  const folder = t.testdir({
    'aries.yaml': `listeners: [{ http: 127.0.0.1:${http} }]\nroutes: [{ path: /, respond: { status: 204 } }]`,
    'cluster.yaml': JSON.stringify({ cluster: 'site', epoch: 1, fronts }),
  })
  const env = { ARIES_CONFIG: join(folder, 'aries.yaml') }
  await startMember(t, ['front', '--id', 'f3'], env)
  t.match(await aries(['status'], { env }), { code: 0, stdout: /f3 +front +alive/ })
})

t.test('dev counts an error that repeats, and a timeout names its setting', async (t) => {
  const worker = `import { Worker } from 'aries'
export default class extends Worker {
  async fetch() {
    if (this.key === 'slow') await new Promise(() => {})
    throw new Error('my mistake')
  }
}`
  const modules = { hello: `${ROOT}workers/hello.ts`, counter: '../code/counter.mjs' }
  const code = { 'counter.mjs': worker, 'slow.mjs': worker }
  const { config, ports } = await devFolder(t, modules, { code })
  // The short limit has a class of its own, so that it ends none of the requests that throw.
  const route = 'routes:\n  - { path: /slow/:key, worker: ../code/slow.mjs }\n'
  const classes = 'classes: { slow: { requestTimeoutMs: 2000 } }\n'
  writeFileSync(config, readFileSync(config, 'utf8').replace('routes:\n', route) + classes)
  const dev = startDev(t, config)
  await untilReady(dev)
  const ask = async (path: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${ports.http}${path}`)).text()
  for (let i = 0; i < 4; i++) await ask('/counter/a')
  const reported = (): number =>
    Array.from(dev.stderr.matchAll(/my mistake.*?(?:\((\d+) more times\))?$/gm)).reduce(
      (sum, [, times = 1]) => sum + Number(times),
      0,
    )
  await until('all four', () => reported() === 4)
  t.match(await ask('/slow/slow'), /ARIES_E_TIMEOUT.*2000 ms \(requestTimeoutMs/)
})

t.test('tells users of an old Node what works where Aries is', async (t) => {
  const folder = t.testdir()
  const hintIn = (place: string): string => {
    const bin = join(folder, place, 'src/cli/bin.mjs')
    const text = readFileSync(`${ROOT}src/cli/bin.js`, 'utf8')
    cpSync(`${ROOT}src/cli/bin.js`, bin)
    // The test's folder is inside the repository, which has a Node for the launcher.
    writeFileSync(bin, text.replace("'node/package.json'", "'no-node/package.json'"))
    return spawnSync(process.execPath, [asVersion('26.0.0'), bin], { encoding: 'utf8' }).stderr
  }
  t.match(hintIn('node_modules/aries'), /this is 26\.0\.0.*`npm install node@26` in your project/s)
  t.match(hintIn('clone'), `\`npm ci\` in ${join(folder, 'clone')},`)
})

t.test('check and a front refuse TLS and HTTP/2 on a Node with holes in them', async (t) => {
  const [http, gossip, admin] = await freePorts(3)
  const withListener = (more: string): string =>
    `listeners: [{ http: 127.0.0.1:${http}, ${more} }]\nroutes: [{ path: /, respond: { status: 204 } }]`
  const folder = t.testdir({
    'tls.yaml': withListener(`tls: { certificates: [{ cert: ${TLS}.pem, key: ${TLS}.key }] }`),
    'h2c.yaml': withListener('http2: true'),
    'plain.yaml': withListener(''),
    'cluster.yaml': `cluster: site\nepoch: 1\nfronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]`,
  })
  const envOf = (name: string, version: string) => ({
    ARIES_CONFIG: join(folder, `${name}.yaml`),
    NODE_OPTIONS: asVersion(version),
  })
  const cases = [
    ['tls', '26.9.0', true],
    ['tls', '26.13.1', false],
    ['h2c', '26.1.0', true],
    ['plain', '26.9.0', false],
  ] as const
  for (const [name, version, isRefused] of cases) {
    const { code, stderr } = await aries(['check'], { env: envOf(name, version) })
    t.strictSame(
      [code, stderr.includes('published vulnerabilities')],
      [isRefused ? 78 : 0, isRefused],
      `${name} ${version}`,
    )
  }
  t.match(await aries(['front'], { env: envOf('tls', '26.9.0') }), {
    code: 78,
    stderr: /tls\.yaml:1:\d+: listeners\[0\]: Node 26\.9\.0 has .*; install Node 26\.13\.1/,
  })
})
