/**
 * `npm run bench -- tasks`: compares stateless handlers in Aries (a front and a node) with a usual
 * Node setup: the same answers from two plain Node processes behind nginx. Both run all the time.
 * Their clients take turns, and load and servers share the machine. Needs nginx, h2load and wrk
 * (`apt-get install nginx-light nghttp2-client wrk`).
 */
import { type ChildProcess, fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type ClusterOptions, TestCluster } from '../test/helpers/cluster.ts'
import { leash } from '../test/helpers/leash.ts'
import { quantile } from '../test/helpers/load.ts'
import { freePorts, isListening } from '../test/helpers/ports.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { besideOption } from './beside.ts'
import { BASE } from './front/cases.ts'
import { CERTIFICATE, writeNginx } from './front/configs.ts'
import { Load, requireH2load } from './front/load.ts'
import { commandEnv, isCommand, stopProcess } from './front/pinned.ts'
import { inSlices, type Side, type Sliced } from './front/slices.ts'
import { secondsOption } from './options.ts'
import { encryptedOption, enterEncrypted } from './own-network.ts'
import { membersOf, meterCpu, pidsByRole } from './processes.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import { steadyP99 } from './tasks/steady.ts'
import { UPLOAD_BYTES, uploadMemory } from './tasks/upload-memory.ts'
import { wrk } from './tasks/wrk.ts'

interface Options extends RunOptions {
  readonly seconds: number
  readonly beside?: string
  readonly encrypted?: boolean
}

interface Server {
  readonly url: string
  /** The processes that run handlers. */
  readonly pids: readonly number[]
  /** All of its processes are these or their descendants. */
  readonly roots: readonly number[]
  stop(): Promise<void>
}

export interface Row {
  readonly case: string
  readonly unit: string
  readonly aries: number
  readonly peer: number
  /** The ratio of Aries to its peer in the same round. For a latency: the difference. */
  readonly compared: number
  readonly asked: string
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'case', title: 'case' },
  { key: 'unit', title: 'figure' },
  { key: 'aries', title: 'Aries', digits: 2, spread: true },
  { key: 'peer', title: 'peer', digits: 2, spread: true },
  { key: 'compared', title: 'compared', digits: 3, spread: true },
  { key: 'asked', title: 'asked' },
]

interface Traffic {
  readonly case: string
  readonly path: string
  readonly isPost?: boolean
  readonly connections: number
  /** Its requests take longer than a turn of `inSlices`. */
  readonly waits?: boolean
  readonly asked?: string
}

const TRAFFIC: readonly Traffic[] = [
  { case: 'hello', path: '/greet', connections: 64, asked: '≥ 1.6 ×' },
  { case: 'waits 100 ms', path: '/wait', connections: 400, waits: true, asked: '≥ 0.98 ×' },
  {
    case: 'POST to a relaxed worker',
    path: '/tally/a',
    isPost: true,
    connections: 64,
    asked: '≥ 0.8 ×',
  },
]
/** Only beside another Aries. */
const DURABLE: Traffic = {
  case: 'POST to a strict worker',
  path: '/counter/a',
  isPost: true,
  connections: 64,
}

/** Plain Node processes have no workers. */
const UPLOADS = [
  { case: 'streamed by a task', path: '/upload?streamed', peerPath: '/upload?streamed' },
  { case: 'read whole by a task', path: '/upload', peerPath: '/upload' },
  { case: 'read whole by a worker', path: '/archive/a', peerPath: '/upload' },
]

const FIRST_BYTES = 500
const COMPUTATIONS_PER_SECOND = 10
/** Long enough for V8 to compile the hot code. */
const WARM_UP_SECONDS = 8

const own = (file: string): string => fileURLToPath(new URL(`./tasks/${file}`, import.meta.url))

async function startAries(options: ClusterOptions = {}): Promise<Server> {
  const tasks = ['greet', 'wait', 'stream', 'compute', 'upload']
  const routes = [
    ...tasks.map((name) => ({ path: `/${name}`, task: own(`${name}.ts`) })),
    { path: '/tally/:key', worker: own('tally.ts') },
    { path: '/archive/:key', worker: own('archive.ts') },
  ]
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: 1,
    spareHosts: true,
    routes,
    ...options,
    config: { ...options.config, host: { bodyBytesMax: UPLOAD_BYTES } },
  })
  const roles = pidsByRole(await cluster.get('/api/status'))
  const pids = [...roles.get('pools')!, ...roles.get('hosts')!]
  return { url: cluster.url, pids, roots: membersOf(cluster), stop: () => cluster.stop() }
}

/** Starts two plain Node processes behind nginx, which has a worker for each core. */
async function startPair(): Promise<Server> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-pair-'))
  const children: ChildProcess[] = []
  const origin: number[] = []
  for (let i = 0; i < 2; i++) {
    const child = fork(own('plain-node.ts'), { execArgv: [] })
    leash(child)
    children.push(child)
    origin.push(((await once(child, 'message')) as [number])[0])
  }
  const [http, https, tcp] = (await freePorts(3)) as [number, number, number]
  const setup = {
    folder,
    ports: { http, https, tcp },
    origin: { http: origin, echo: origin },
    certificate: CERTIFICATE,
  }
  const nginx = spawn('nginx', ['-p', folder, '-c', writeNginx(setup, undefined, 'auto')], {
    stdio: ['ignore', 'ignore', 'inherit'],
    env: commandEnv(),
  })
  leash(nginx)
  children.push(nginx)
  await until('nginx listens', () => isListening(http))
  const stop = async (): Promise<void> => {
    await Promise.all(children.map(stopProcess))
    rmSync(folder, { recursive: true, force: true })
  }
  return {
    url: `http://127.0.0.1:${http}`,
    pids: children.slice(0, 2).map(({ pid }) => pid!),
    roots: children.map(({ pid }) => pid!),
    stop,
  }
}

/** Milliseconds until the first byte of a stream arrives. */
async function firstByteMs(url: string): Promise<number> {
  const times: number[] = []
  for (let i = 0; i < FIRST_BYTES; i++) {
    const beganMs = performance.now()
    const request = get(`${url}/stream`)
    const [response] = (await once(request, 'response')) as [AsyncIterable<Buffer>]
    for await (const _piece of response) {
      times.push(performance.now() - beganMs)
      break
    }
  }
  return quantile(times, 0.5)
}

/** The p99 of `hello` at `perSecond` while other tasks compute. */
async function besideComputations(url: string, perSecond: number, seconds: number) {
  const computations: Promise<string>[] = []
  const computing = setInterval(
    () => computations.push(fetch(`${url}/compute`).then((answer) => answer.text())),
    1_000 / COMPUTATIONS_PER_SECOND,
  )
  try {
    return await steadyP99({ url, path: '/greet', perSecond, seconds })
  } finally {
    clearInterval(computing)
    await Promise.all(computations)
  }
}

type Pair<T> = readonly [aries: T, peer: T]

async function ofBoth<T>(
  [aries, peer]: Pair<Server>,
  measure: (server: Server) => Promise<T>,
): Promise<Pair<T>> {
  return [await measure(aries), await measure(peer)]
}

function ratioRow(name: string, unit: string, [aries, peer]: Pair<number>, asked = ''): Row {
  return { case: name, unit, aries, peer, compared: aries / peer, asked }
}

function latencyRow(name: string, unit: string, both: Pair<number>, asked: string): Row {
  return { ...ratioRow(name, unit, both, asked), compared: both[0] - both[1] }
}

/** Once, and before the loads, because the processes keep the memory that they have had. */
async function measureUploads([aries, peer]: Pair<Server>, isPlain: boolean): Promise<Row[]> {
  progress('uploads')
  const paths = UPLOADS.map(({ path }) => path)
  const ours = await uploadMemory(aries, paths)
  const theirs = await uploadMemory(peer, isPlain ? UPLOADS.map((one) => one.peerPath) : paths)
  return UPLOADS.map((one, i) => {
    const name = `upload of ${UPLOAD_BYTES / 1e6} MB, ${one.case}`
    return ratioRow(name, 'memory, × size, 1 round', [ours[i]!, theirs[i]!], '≤ 1.1 ×')
  })
}

async function measureTraffic(
  servers: Pair<Server>,
  traffic: Traffic,
  options: Options,
  faults: string[],
): Promise<Row[]> {
  const { case: name, path, connections, isPost, waits } = traffic
  await using loads = new AsyncDisposableStack()
  const sides: Side[] = []
  for (const { url, roots } of waits ? [] : servers) {
    const of = { ...BASE, name, path, connections, uploadBytes: isPost ? 1 : 0 }
    const load = await Load.start(of, Number(new URL(url).port))
    sides.push({ pids: roots, load: loads.adopt(load, (each) => each.stop()) })
  }
  const fire = async (seconds: number): Promise<readonly Sliced[]> => {
    if (!waits) return inSlices(sides, seconds * 1_000)
    return ofBoth(servers, async ({ url, roots }) => {
      const cpuFor = meterCpu(roots)
      const hits = await wrk(`${url}${path}`, { connections, seconds })
      return { ...hits, perSecond: hits.count / hits.seconds, ...cpuFor(hits.count) }
    })
  }
  progress(`${name}, warming up`)
  await fire(WARM_UP_SECONDS)
  return await inRounds(options.rounds, async () => {
    const [aries, peer] = (await fire(options.seconds)) as Pair<Sliced>
    if (aries.errors > 0) faults.push(`${name}: ${aries.errors} requests failed`)
    const row = (unit: string, key: keyof Sliced, asked?: string): Row =>
      ratioRow(name, unit, [aries[key], peer[key]], asked)
    return [
      row('requests/s', 'perSecond', traffic.asked),
      row('CPU µs/request', 'cpuUs'),
      row('CPU µs/request, kernel', 'kernelUs'),
    ]
  })
}

function measureLatencies(servers: Pair<Server>, perSecond: number, { rounds, seconds }: Options) {
  progress('the first byte of a stream, and hello beside computations')
  return inRounds(rounds, async () => {
    const firsts = await ofBoth(servers, ({ url }) => firstByteMs(url))
    const tails = await ofBoth(servers, ({ url }) => besideComputations(url, perSecond, seconds))
    return [
      latencyRow('first byte of a stream', 'p50, ms', firsts, '≤ +0.3'),
      latencyRow(`hello at ${perSecond}/s, 10 computations/s of 20 ms`, 'p99, ms', tails, '≤ 10'),
    ]
  })
}

async function run(options: Options): Promise<Outcome> {
  const { beside, encrypted } = options
  const hasPair = beside === undefined && !encrypted
  requireH2load()
  for (const command of ['wrk', ...(hasPair ? ['nginx'] : [])]) {
    if (!isCommand(command))
      throw new Error(`${command} is missing: apt-get install nginx-light wrk`)
  }
  const aries = await startAries(encrypted ? await enterEncrypted() : {})
  const peer = hasPair ? await startPair() : await startAries(beside ? { checkout: beside } : {})
  const servers = [aries, peer] as const
  try {
    const uploads = await measureUploads(servers, hasPair)
    const rows: Row[] = []
    const faults: string[] = []
    for (const traffic of hasPair ? TRAFFIC : [...TRAFFIC, DURABLE]) {
      rows.push(...(await measureTraffic(servers, traffic, options, faults)))
    }
    const quarter = Math.round(rows[0]!.aries / 4)
    rows.push(...(await measureLatencies(servers, quarter, options)), ...uploads)
    const other = beside === undefined ? 'Aries without encryption' : `Aries of ${beside}`
    const name = hasPair ? 'two Node processes behind nginx' : other
    return { rows, faults, paragraphs: [`peer: ${name}`, formatTable(rows, COLUMNS)] }
  } finally {
    await Promise.all([aries.stop(), peer.stop()])
  }
}

await runBenchmark<Options>({
  options: [
    secondsOption(3),
    besideOption('compare with the Aries of another checkout instead'),
    encryptedOption(),
  ],
  rounds: 5,
  quick: { rounds: 2, seconds: 2 },
  run,
})
