/** The same copies of Express behind a `command`, as upstreams of Aries, and behind nginx. */
import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import { stringify } from 'yaml'
import { Site } from '../test/contract/commands/site.ts'
import { isOk } from '../test/contract/releases/fleet.ts'
import { cleanEnv, MAIN } from '../test/helpers/aries.ts'
import { leash } from '../test/helpers/leash.ts'
import { until } from '../test/helpers/until.ts'
import { writeFiles } from '../test/helpers/write-files.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { BASE } from './front/cases.ts'
import { nginxOpening } from './front/configs.ts'
import { Load, requireH2load } from './front/load.ts'
import { commandEnv, isCommand, stopProcess } from './front/pinned.ts'
import { secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { cpuBetween, cpuOf, treeOf } from './processes.ts'
import { formatTable, progress } from './report.ts'
import { inRounds, type Summary } from './rounds.ts'

const COPIES = 2
/** The proxies take short turns, so that a slow second of the machine affects all alike. */
const TURN_MS = 250
/** For the requests that are under way when their client is paused. */
const GAP_MS = 40
/** On the machine of the front, a command must reach this part of the rate of upstreams. */
const PERCENT_MIN = 90

/** Each is the name of a route, and of a command that runs on one machine. */
const PLACES = [
  { name: 'near', node: 'n1', title: "on the front's machine" },
  { name: 'far', node: 'n2', title: 'on another machine' },
] as const
const PORTS = { 'Aries, command': 8080, 'Aries, upstreams': 8081, nginx: 8082 }
const FRONT = { shards: 1 }
const SERVER = `require('express')()
  .get('/:place', (request, response) => response.json({ hello: request.params.place }))
  .listen(process.env.PORT)`

type Proxy = keyof typeof PORTS

interface Options extends RunOptions {
  readonly seconds: number
}

interface CommandRow {
  readonly copies: string
  readonly proxy: Proxy
  readonly perSecond: number
  /** Of the rate of the same copies as upstreams. */
  readonly percent: number
  /** Of the proxy, and for a command of the relay of its node. */
  readonly cpuUs: number
  readonly relayUs: number
  readonly failed: number
}

interface Side extends Pick<CommandRow, 'copies' | 'proxy'> {
  readonly pids: readonly number[]
  readonly relayPids: readonly number[]
  readonly load: Load
}

/** The addresses of the copies of each place. */
type Servers = readonly (readonly [name: string, addresses: readonly string[]])[]

async function pushExpress(site: Site): Promise<void> {
  const { fleet, host } = site
  buildSync({
    stdin: { contents: SERVER, resolveDir: import.meta.dirname },
    outfile: join(fleet.project, 'server.cjs'),
    bundle: true,
    platform: 'node',
  })
  const backendOn = (pin: string) => ({ command: ['node', 'server.cjs'], copies: COPIES, pin })
  const settings = {
    front: FRONT,
    listeners: [{ http: `${host}:${PORTS['Aries, command']}` }],
    backends: Object.fromEntries(PLACES.map(({ name, node }) => [name, backendOn(node)])),
    routes: PLACES.map(({ name }) => ({ path: `/${name}`, backend: name })),
  }
  site.configure(settings, 'all')
  await fleet.push()
}

function startOthers({ fleet, host, machines }: Site, servers: Servers) {
  const folder = join(fleet.root, 'others')
  const upstreams = servers.map(
    ([name, addresses]) =>
      `upstream ${name} { least_conn; ${addresses.map((each) => `server ${each};`).join(' ')} keepalive 256; keepalive_requests 1000000000; }`,
  )
  writeFiles(folder, {
    'cluster.yaml': stringify({
      cluster: 'upstreams',
      epoch: 1,
      fronts: [{ id: 'f1', host: '127.0.0.1', gossip: 7110, admin: 7310 }],
    }),
    'aries.yaml': stringify({
      front: FRONT,
      listeners: [{ http: `${host}:${PORTS['Aries, upstreams']}` }],
      routes: servers.map(([name, addresses]) => ({
        path: `/${name}`,
        upstreams: addresses.map((each) => `http://${each}`),
      })),
    }),
    'nginx.conf': `${nginxOpening(folder, '1')}
  ${upstreams.join('\n  ')}
  server {
    listen ${host}:${PORTS.nginx} backlog=1024;
    proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_set_header X-Forwarded-Proto $scheme;
    ${servers.map(([name]) => `location /${name} { proxy_pass http://${name}; }`).join(' ')}
  }
}`,
  })
  const start = (env: NodeJS.ProcessEnv, ...command: string[]): ChildProcess => {
    const [program, ...args] = [...machines.on(0), ...command]
    const child = spawn(program!, args, { cwd: folder, env, stdio: 'ignore' })
    leash(child)
    return child
  }
  return {
    'Aries, upstreams': start(cleanEnv({ ARIES_WARM_UP: 'off' }), process.execPath, MAIN, 'front'),
    nginx: start(commandEnv(), 'nginx', '-c', join(folder, 'nginx.conf')),
  }
}

async function measure(sides: readonly Side[], seconds: number): Promise<CommandRow[]> {
  const sums = sides.map((side) => ({ ...side, ranMs: 0, proxyUs: 0, relayUs: 0 }))
  for (let turn = 0; turn < (1_000 * seconds) / TURN_MS; turn++) {
    for (const sum of turn % 2 === 0 ? sums : sums.toReversed()) {
      const [proxy, relay] = [cpuOf(sum.pids), cpuOf(sum.relayPids)]
      const beganMs = performance.now()
      sum.load.resume()
      await sleep(TURN_MS)
      sum.load.pause()
      sum.ranMs += performance.now() - beganMs
      await sleep(GAP_MS)
      sum.proxyUs += cpuBetween(proxy, cpuOf(sum.pids), 1).cpuUs
      sum.relayUs += cpuBetween(relay, cpuOf(sum.relayPids), 1).cpuUs
    }
  }
  const rows = sums.map(({ copies, proxy, load, ranMs, proxyUs, relayUs }) => {
    const { count, errors: failed } = load.take()
    const cpu = { cpuUs: proxyUs / count, relayUs: relayUs / count }
    return { copies, proxy, perSecond: (1_000 * count) / ranMs, ...cpu, failed }
  })
  return rows.map((row) => {
    const base = rows.find(
      (each) => each.copies === row.copies && each.proxy === 'Aries, upstreams',
    )
    return { ...row, percent: (100 * row.perSecond) / base!.perSecond }
  })
}

async function startSides(site: Site, teardown: (end: () => unknown) => void): Promise<Side[]> {
  await pushExpress(site)
  const copies = await site.settled(PLACES.length * COPIES)
  const servers: Servers = PLACES.map(({ name }, i) => {
    const host = i === 0 ? '127.0.0.1' : site.machines.address(i)
    const own = copies.filter(({ command }) => command === name)
    return [name, own.map(({ port }) => `${host}:${port}`)]
  })
  const others = startOthers(site, servers)
  teardown(() => Promise.all(Object.values(others).map(stopProcess)))
  const members = await site.status()
  const memberOf = (id: string) => members.find((member) => member.id === id)!
  const proxies = { ...others, 'Aries, command': memberOf('f1') }
  const sides: Side[] = []
  teardown(() => Promise.all(sides.map(({ load }) => load.stop())))
  for (const { name, node, title } of PLACES) {
    for (const [proxy, port] of Object.entries(PORTS) as [Proxy, number][]) {
      const path = `/${name}`
      await until(`${proxy} serves`, () => isOk(`${site.host}:${port}`, path))
      const pids = treeOf([proxies[proxy].pid!])
      const relayPids = memberOf(node)
        .processes!.filter(({ role }) => role === 'relay' && proxy === 'Aries, command')
        .map(({ pid }) => pid)
      const load = await Load.start({ ...BASE, name, path }, port, site.host)
      sides.push({ copies: title, proxy, pids, relayPids, load })
    }
  }
  return sides
}

async function run({ rounds, seconds, quick }: Options): Promise<Outcome> {
  requireH2load()
  if (!isCommand('nginx')) throw new Error('nginx is missing: apt-get install nginx-light')
  await enterOwnNetwork()
  const ends: (() => unknown)[] = []
  const teardown = (end: () => unknown): void => void ends.unshift(end)
  try {
    const scope = { teardown, passing: () => true, comment: progress }
    const sides = await startSides(await Site.open(scope, [['f1', 'n1'], ['n2']]), teardown)
    const rows: Summary<CommandRow>[] = []
    // One place after the other: only one of the two fronts encrypts, which changes how V8 compiles its other code.
    for (const [title, own] of Map.groupBy(sides, ({ copies }) => copies)) {
      progress(`copies ${title}`)
      await measure(own, Math.min(seconds, 4))
      rows.push(...(await inRounds(rounds, () => measure(own, seconds))))
    }
    const { percent } = rows[0]!
    const isSlow = !quick && percent < PERCENT_MIN
    return {
      rows,
      paragraphs: [
        formatTable(rows, [
          { key: 'copies', title: 'copies' },
          { key: 'proxy', title: 'proxy' },
          { key: 'perSecond', title: 'requests/s', digits: 0, spread: true },
          { key: 'percent', title: '% of upstreams', digits: 0, spread: true },
          { key: 'cpuUs', title: 'CPU µs/request', digits: 1, spread: true },
          { key: 'relayUs', title: 'in the relay', digits: 1, spread: true },
          { key: 'failed', title: 'failed' },
        ]),
      ],
      faults: [
        ...rows
          .filter(({ proxy, failed }) => proxy !== 'nginx' && failed > 0)
          .map(({ proxy, copies, failed }) => `${proxy}, ${copies}: ${failed} requests failed`),
        ...(isSlow ? [`a command has only ${percent.toFixed(0)} % of the rate of upstreams`] : []),
      ],
    }
  } finally {
    for (const end of ends) await end()
  }
}

await runBenchmark<Options>({
  rounds: 3,
  options: [secondsOption(5)],
  quick: { rounds: 1, seconds: 3 },
  run,
})
