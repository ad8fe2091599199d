/** Another machine tries the port of a copy, with and without the firewall of the package. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { aries } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { canMakeMachines, inOwnNetwork, Machines, SWITCH_SUBNET } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY, PATIENCE_MS } from '../releases/fleet.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (!canMakeMachines() || spawnSync('nft', ['list', 'ruleset']).status !== 0) {
  t.plan(0, 'needs network namespaces and nftables')
  process.exit(0)
}

const WEB = 8080
const SCRIPT = join(import.meta.dirname, '../../../config/deploy/aries-firewall.sh')
const OPEN = /the command web listens on more than loopback.*routes\[0\].*behindFirewall: true/
const GUARDED = { allow: [SWITCH_SUBNET] }

const machines = await Machines.start(1)
const fleet = new Fleet(t)
t.teardown(() => machines.stop())
const host = machines.address(0)
const [nsenter, ...onMachine] = machines.on(0) as [string, ...string[]]
const run = join(fleet.root, 'run')
const cluster = stringify({
  cluster: 'shop',
  epoch: 1,
  fronts: [{ id: 'f1', host, gossip: 7100, admin: 7300 }],
  nodes: [{ id: 'n1', host, gossip: 7101, data: 7201, admin: 7301 }],
})
mkdirSync(run)
fleet.setUp('a', { 'cluster.yaml': cluster })
fleet.write({ 'config/cluster.yaml': cluster })

function start(id: string, machine = 'a'): Promise<void> {
  const ownRun = ['unshare', '--mount', 'sh', '-c', 'mount --bind "$0" /run && exec "$@"', run]
  const admin = `${host}:${id === 'f1' ? 7300 : 7301}`
  return fleet.start(machine, id, admin, {}, [nsenter, ...onMachine, ...ownRun])
}

/** The program answers with its version and its port. */
function write(
  version: string,
  address: string,
  route: object,
  listeners: object[] = [],
  raw: object = {},
): void {
  const config = withHeuristics('none', {
    key: `\${ARIES_CLUSTER_KEY}`,
    gossip: { preset: 'lan' },
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m' },
    host: { spare: false, leaseMs: '10s' },
    pool: { threads: 1 },
    listeners: [{ http: `${host}:${WEB}` }, ...listeners],
    routes: [{ path: '/*', command: 'node server.cjs', ...route }],
    ...(listeners.length > 0 && { backends: { raw: { command: 'node server.cjs', ...raw } } }),
  })
  fleet.write({
    'config/aries.yaml': stringify(config),
    'server.cjs': `const { PORT } = process.env
require('node:http').createServer((_, response) => response.end('${version} ' + PORT)).listen(PORT, '${address}')`,
  })
}

async function serving(): Promise<{ version: string; port: number }> {
  const [version, port] = (await get(WEB, '/', host)).split(' ')
  return { version: version!, port: Number(port) }
}

async function isReached(): Promise<boolean> {
  const socket = connect((await serving()).port, host).on('error', () => {})
  const connected = once(socket, 'connect', { signal: AbortSignal.timeout(1_500) })
  return connected
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy())
}

const push = () => fleet.aries('push', '--trial', '0', '--yes')
async function warns(): Promise<boolean> {
  const { stdout, stderr } = await fleet.aries('status')
  return OPEN.test((stdout + stderr).replace(/\s+/g, ' '))
}

await Promise.all([start('f1'), start('n1')])

await t.test(
  'a first push fails for a guarded program that listens on all addresses',
  async (t) => {
    write('v1', '::', GUARDED)
    t.match(await push(), { code: 1, stdout: OPEN })
  },
)

await t.test('a program on loopback needs no firewall', async (t) => {
  write('v2', '127.0.0.1', GUARDED)
  await fleet.push()
  t.match(await serving(), { version: 'v2' })
  t.notOk(await warns())
})

await t.test('a later push is refused, also for the guard of a listener', async (t) => {
  write('v3', '0.0.0.0', GUARDED)
  t.match(await push(), { code: 1, stderr: OPEN })
  write('v3', '0.0.0.0', {}, [{ tcp: `${host}:8081`, backend: 'raw', ...GUARDED }])
  t.match(await push(), { code: 1, stderr: /the command raw listens on more.*listeners\[1\]/ })
  t.match(await serving(), { version: 'v2' })
})

await t.test('a program without a guard may be open, until a push adds a guard', async (t) => {
  write('v4', '::', {})
  await fleet.push()
  t.ok(await isReached())
  write('v4', '::', GUARDED)
  t.match(await push(), { code: 1, stderr: OPEN })
})

await t.test('`behindFirewall` leaves the port to the owner', async (t) => {
  const listener = { tcp: `${host}:8081`, backend: 'raw', ...GUARDED }
  write('v4', '::', { ...GUARDED, behindFirewall: true }, [listener], { behindFirewall: true })
  await fleet.push()
  t.notOk(await warns())
})

// What aries-firewall.socket does.
const connections = new Set<Socket>()
const firewall = createServer((socket) => {
  const script = spawn(nsenter, [...onMachine, 'sh', SCRIPT])
  connections.add(socket.on('error', () => {}).on('close', () => script.stdin.end()))
  socket.pipe(script.stdin.on('error', () => {}))
  script.stdout.pipe(socket)
  script.on('exit', () => socket.destroy())
})
function stopFirewall(): void {
  firewall.close()
  for (const socket of connections) socket.destroy()
}
t.teardown(stopFirewall)

let closedRelease: string
await t.test('the firewall closes the port, also after all other rules are flushed', async (t) => {
  await once(firewall.listen(join(run, 'aries-firewall.sock')), 'listening')
  write('v5', '::', GUARDED)
  closedRelease = await fleet.push('--yes')
  t.match(await serving(), { version: 'v5' })
  execFileSync(nsenter, [...onMachine, 'nft', 'flush', 'ruleset'])
  t.notOk(await isReached())
  t.notOk(await warns())
})

await t.test('the firewall closes no port of a service such as SSH', async (t) => {
  const ask = (input: string): string =>
    spawnSync(nsenter, [...onMachine, 'sh', SCRIPT], { input, encoding: 'utf8' }).stdout
  t.match(ask('40000\n'), 'end_of_commands')
  t.equal(ask('22\n'), '')
})

await t.test('without the firewall, an accepted release serves with a warning', async (t) => {
  stopFirewall()
  await until('the status warns', warns, PATIENCE_MS)
  write('v6', '127.0.0.1', GUARDED)
  await fleet.push()
  t.match(await fleet.aries('rollback', closedRelease, '--yes'), { code: 0 })
  t.match(await serving(), { version: 'v5' })
  t.ok(await warns())
  await start('n1')
  await until('a restarted node warns', warns, PATIENCE_MS)
  await until('and serves', async () => (await serving()).version === 'v5', PATIENCE_MS)
})

await t.test('from files, a start serves with a warning, and a deploy is refused', async (t) => {
  await fleet.cutPower()
  write('v7', '::', GUARDED)
  const cwd = join(fleet.root, 'b/etc')
  cpSync(fleet.project, cwd, { recursive: true })
  await Promise.all([start('f1', 'b'), start('n1', 'b')])
  await until('the status warns', warns, PATIENCE_MS)
  const env = { ARIES_CLUSTER_KEY: KEY }
  const { code, stdout, stderr } = await aries(['deploy', '--trial', '0'], { cwd, env })
  t.equal(code, 1)
  t.match(stdout + stderr, OPEN)
  t.match(await serving(), { version: 'v7' })
})
