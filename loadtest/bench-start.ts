/**
 * `npm run bench -- start`: how long a cluster takes to start, and what it uses at rest: the demo of `npm start`,
 * a small project, a front alone. The ports of the demo must be free. Linux only.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { leash } from '../test/helpers/leash.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { cpuOf, meterCpu, pssMb, treeOf } from './processes.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const ROOT = fileURLToPath(new URL('../', import.meta.url))
const MAIN = join(ROOT, 'src/cli/bin.js')
const CLIENTS = 'http://127.0.0.1:8080'
/** After a start, until the processes that have nothing to do have ended. */
const SETTLE_MS = 10_000
const REST_MS = 10_000
const POLL_MS = 10
const FRONT_PORTS = { host: '127.0.0.1', gossip: 7100, admin: 7300 }

const upstream = createServer((_request, response) => response.end('ok'))

interface Row {
  readonly case: string
  readonly unit: string
  readonly median: number
  readonly asked: string
  /** The figure is CPU time, or took some: its parts, in the same unit. */
  readonly user?: number
  readonly kernel?: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'case', title: 'case' },
  { key: 'unit', title: 'figure' },
  { key: 'median', title: 'median', digits: 2, spread: true },
  { key: 'user', title: 'CPU user', digits: 2 },
  { key: 'kernel', title: 'kernel', digits: 2 },
  { key: 'asked', title: 'asked' },
]

interface Started {
  readonly seconds: number
  readonly child: ChildProcess
}

/** Starts `aries` with these arguments and waits until every request gets a 200. */
async function start(
  folder: string,
  args: readonly string[],
  requests: readonly (readonly [method: string, path: string])[],
  cache: string,
): Promise<Started> {
  const beganMs = performance.now()
  const store = `sqlite:${join(folder, 'aries.db')}`
  const env = { ...process.env, ARIES_STORE: store, NODE_COMPILE_CACHE: cache }
  const child = spawn(process.execPath, [MAIN, ...args], { cwd: ROOT, env, stdio: 'ignore' })
  leash(child)
  for (const [method, path] of requests) {
    while (!(await isServed(method, path))) {
      if (child.exitCode !== null)
        throw new Error(`aries ${args.join(' ')} ended: is port 8080 free?`)
      await sleep(POLL_MS)
    }
  }
  return { seconds: (performance.now() - beganMs) / 1_000, child }
}

async function isServed(method: string, path: string): Promise<boolean> {
  try {
    const answer = await fetch(CLIENTS + path, { method })
    await answer.arrayBuffer()
    return answer.status === 200
  } catch {
    return false
  }
}

async function stop({ child }: Started): Promise<void> {
  child.kill('SIGTERM')
  if (child.exitCode === null) await once(child, 'exit')
}

/** A front with one upstream, which is this process. */
function frontConfig(folder: string): string {
  const { port } = upstream.address() as AddressInfo
  const map = { cluster: 'start', epoch: 1, nodes: [], fronts: [{ id: 'f1', ...FRONT_PORTS }] }
  const config = {
    map: './cluster.yaml',
    listeners: [{ http: new URL(CLIENTS).host }],
    routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${port}`] }],
  }
  writeFileSync(join(folder, 'cluster.yaml'), JSON.stringify(map))
  writeFileSync(join(folder, 'aries.yaml'), JSON.stringify(config))
  return join(folder, 'aries.yaml')
}

/** One node and one class of workers, as a first project has. */
function projectConfig(folder: string): string {
  const node = { id: 'n1', host: '127.0.0.1', gossip: 7101, data: 7201, admin: 7301 }
  const fronts = [{ id: 'f1', ...FRONT_PORTS }]
  const config = {
    map: './project-map.yaml',
    store: 'sqlite:project.db',
    listeners: [{ http: new URL(CLIENTS).host }],
    routes: [{ path: '/counter/:key', worker: join(ROOT, 'workers/counter.ts') }],
  }
  const map = { cluster: 'project', epoch: 1, nodes: [node], fronts }
  writeFileSync(join(folder, 'project-map.yaml'), JSON.stringify(map))
  writeFileSync(join(folder, 'project.yaml'), JSON.stringify(config))
  return join(folder, 'project.yaml')
}

const DEMO = [
  ['GET', '/hello'],
  ['POST', '/counter/a'],
  ['GET', '/legacy/'],
] as const

/** The time and CPU of a start, and the memory when it has settled. */
async function startRows(name: string, started: Started, seconds: number, mb: number) {
  const pids = (): number[] => treeOf([started.child.pid!])
  const { userSeconds: user, kernelSeconds: kernel } = cpuOf(pids())
  await sleep(SETTLE_MS)
  return [
    { case: name, unit: 's', median: started.seconds, user, kernel, asked: `≤ ${seconds}` },
    { case: name, unit: 'PSS MB', median: pssMb(pids()), asked: `≤ ${mb}` },
  ]
}

async function restRow({ child }: Started): Promise<Row> {
  const cpuFor = meterCpu([child.pid!])
  await sleep(REST_MS)
  // A hundredth of the time, in microseconds, gives percent.
  const { cpuUs: median, userUs: user, kernelUs: kernel } = cpuFor((REST_MS * 1_000) / 100)
  return { case: 'demo at rest', unit: '% of a core', median, user, kernel, asked: '≤ 2' }
}

async function statusRow(): Promise<Row> {
  const beganMs = performance.now()
  await once(spawn(process.execPath, [MAIN, 'status'], { cwd: ROOT, stdio: 'ignore' }), 'exit')
  const median = (performance.now() - beganMs) / 1_000
  return { case: 'aries status', unit: 's', median, asked: '≤ 0.25' }
}

async function measureRound(folder: string, cache: string): Promise<Row[]> {
  progress('the demo')
  const first = await start(folder, ['dev'], DEMO, cache)
  const rows: Row[] = await startRows('demo, first start', first, 1.5, 300)
  await stop(first)
  const again = await start(folder, ['dev'], DEMO, cache)
  rows.push(...(await startRows('demo, later starts', again, 1.2, 300)))
  rows.push(await restRow(again), await statusRow())
  await stop(again)
  progress('a small project')
  const project = ['dev', '--config', projectConfig(folder)]
  const one = await start(folder, project, [['POST', '/counter/a']], cache)
  rows.push(...(await startRows('small project', one, 0.6, 130)))
  await stop(one)
  progress('a front alone')
  const front = ['front', '--config', frontConfig(folder)]
  const alone = await start(folder, front, [['GET', '/']], cache)
  rows.push(...(await startRows('a front alone', alone, 0.5, 100)))
  await stop(alone)
  return rows
}

async function run({ rounds }: RunOptions): Promise<Outcome> {
  await once(upstream.listen(0, '127.0.0.1'), 'listening')
  const folder = mkdtempSync(join(tmpdir(), 'aries-start-'))
  try {
    const rows = await inRounds(rounds, (round) =>
      measureRound(folder, join(folder, `cache-${round}`)),
    )
    return { rows, paragraphs: [formatTable(rows, COLUMNS)], faults: [] }
  } finally {
    rmSync(folder, { recursive: true, force: true })
    upstream.close()
  }
}

await runBenchmark({ rounds: 5, quick: { rounds: 1 }, run })
