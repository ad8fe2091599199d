/**
 * `npm run bench -- front`: the cost of forwarding, compared in one run with the usual proxies:
 * HAProxy and nginx (`apt-get install nginx libnginx-mod-stream haproxy wrk nghttp2-client`; missing ones are
 * skipped), @fastify/http-proxy, and http-proxy with and without an agent. Every proxy is a process
 * with one thread for clients on one core, and has one configuration for all cases. Load and origin
 * share the other core. Rounds are interleaved, so that other activity on the machine affects all
 * proxies.
 *
 * Aries runs as `aries front` with one shard and default limits: it has no special mode for
 * benchmarks. `--beside <folder>` compares it only with the Aries of another checkout.
 */
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Option } from 'commander'
import { freePorts } from '../test/helpers/ports.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { BESIDE, besideOption } from './beside.ts'
import { CASES, type Case, FILES } from './front/cases.ts'
import { CERTIFICATE, type Setup } from './front/configs.ts'
import { besides, type Contender, findContenders, NAMES } from './front/contenders.ts'
import { type Generator, type Load, startLoad } from './front/load.ts'
import { canPin, forkPinned, LOAD_CORE, stopProcess } from './front/pinned.ts'
import { verdicts } from './front/verdicts.ts'
import { namesOption, secondsOption } from './options.ts'
import { type Cpu, countCalls, memoryOf, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

interface Options extends RunOptions {
  readonly seconds: number
  readonly case: readonly string[]
  readonly proxy?: readonly string[]
  readonly beside?: string
  readonly ownLoad?: boolean
}

/** The CPU time is that of the proxy's process. */
export interface Row extends Cpu {
  readonly case: string
  readonly proxy: string
  /** As multiples of the CPU time of HAProxy and of the other checkout in the same round. */
  readonly timesHaproxy?: number
  readonly timesBeside?: number
  readonly perSecond: number
  /** Use of the proxy's core, in percent. Well below 100, the run measured the load generator. */
  readonly busy: number
  /** System calls of the proxy's process per request. Absent without perf. */
  readonly calls?: number | undefined
  readonly p50Ms: number
  readonly p99Ms: number
  readonly rssMb: number
  readonly errors: number
  readonly load: Generator
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'case', title: 'case' },
  { key: 'proxy', title: 'proxy' },
  ...cpuColumns('request'),
  { key: 'timesHaproxy', title: '× HAProxy', digits: 2, spread: true },
  { key: 'timesBeside', title: '× beside', digits: 3, spread: true },
  { key: 'perSecond', title: 'requests/s', spread: true },
  { key: 'busy', title: 'busy %' },
  { key: 'calls', title: 'calls/request', digits: 2 },
  { key: 'p50Ms', title: 'p50 ms', digits: 2 },
  { key: 'p99Ms', title: 'p99 ms', digits: 2 },
  { key: 'rssMb', title: 'RSS MB' },
  { key: 'errors', title: 'errors' },
  { key: 'load', title: 'load' },
]
const ORIGIN = fileURLToPath(new URL('./front/origin-child.ts', import.meta.url))

interface Proxy {
  readonly contender: Contender
  readonly child: ChildProcess
  readonly setup: Setup
}

async function measure(proxy: Proxy, load: Load, of: Case, ms: number): Promise<Row> {
  const pids = [proxy.child.pid!]
  const cpuFor = meterCpu(pids)
  const { count, seconds, p50Ms, p99Ms, errors } = await fire(proxy, load, of, ms)
  const cpu = cpuFor(count)
  const perSecond = count / seconds
  return {
    case: of.name,
    proxy: proxy.contender.name,
    ...cpu,
    perSecond,
    busy: (cpu.cpuUs * perSecond) / 1e4,
    p50Ms,
    p99Ms,
    rssMb: memoryOf(pids) / 1e6,
    errors,
    load: load.generator(of),
  }
}

function fire(proxy: Proxy, load: Load, of: Case, ms: number): ReturnType<Load['fire']> {
  return load.fire({ case: of, port: proxy.setup.ports[of.listener], ms })
}

/** Runs on its own, because counting costs CPU time. */
async function callsOf(proxy: Proxy, load: Load, of: Case): Promise<number | undefined> {
  const counter = await countCalls(proxy.child.pid!)
  const { count } = await fire(proxy, load, of, 1_000)
  const calls = await counter?.()
  return calls === undefined ? undefined : calls / count
}

/**
 * Sends a short load, which warms up the proxy's code. Returns whether the proxy supports the case.
 */
async function warmUp(proxy: Proxy, load: Load, of: Case): Promise<boolean> {
  const { count, errors } = await fire(proxy, load, of, 1_000)
  if (count > errors) return true
  progress(`  ${proxy.contender.name} does not support ${of.name}`)
  return false
}

async function runCase(of: Case, proxies: readonly Proxy[], load: Load, options: Options) {
  const able: Proxy[] = []
  for (const proxy of proxies) {
    progress(`${of.name}, warming up: ${proxy.contender.name}`)
    if (proxy.contender.serves(of) && (await warmUp(proxy, load, of))) able.push(proxy)
  }
  const summaries = await inRounds(options.rounds, async () => {
    const rows: Row[] = []
    for (const proxy of able) {
      progress(`${of.name}: ${proxy.contender.name}`)
      rows.push(await measure(proxy, load, of, options.seconds * 1_000))
    }
    const times = ({ cpuUs }: Row, other: string): number =>
      cpuUs / (rows.find(({ proxy }) => proxy === other)?.cpuUs ?? Number.NaN)
    return rows.map((row) =>
      options.beside === undefined
        ? { ...row, timesHaproxy: times(row, 'haproxy') }
        : { ...row, timesBeside: times(row, BESIDE) },
    )
  })
  const rows: Row[] = []
  for (const [i, proxy] of able.entries()) {
    progress(`${of.name}, counting system calls: ${proxy.contender.name}`)
    rows.push({ ...summaries[i]!, calls: await callsOf(proxy, load, of) })
  }
  return rows
}

async function run(options: Options): Promise<Outcome> {
  const cases = CASES.filter(({ name }) => options.case.includes(name))
  const { beside, proxy } = options
  const contenders = beside === undefined ? findContenders(proxy) : besides(beside)
  if (!canPin) progress('processes are not bound to cores: that needs two cores and taskset')
  const folder = mkdtempSync(join(tmpdir(), 'aries-bench-'))
  const children: ChildProcess[] = []
  const files = join(folder, 'files')
  mkdirSync(files)
  for (const [name, bytes] of Object.entries(FILES))
    writeFileSync(join(files, name), 'x'.repeat(bytes))
  const load = await startLoad(options.ownLoad === true)
  try {
    const origin = await forkPinned<Setup['origin']>(LOAD_CORE, ORIGIN)
    children.push(origin.child)
    const proxies: Proxy[] = []
    for (const contender of contenders) {
      const [http, https, tcp] = (await freePorts(3)) as [number, number, number]
      const own = mkdtempSync(join(folder, 'proxy-'))
      const ports = { http, https, tcp }
      const setup = { folder: own, ports, origin: origin.told, certificate: CERTIFICATE, files }
      const child = await contender.start(setup)
      children.push(child)
      proxies.push({ contender, child, setup })
    }
    const rows: Row[] = []
    for (const of of cases) rows.push(...(await runCase(of, proxies, load, options)))
    const left = beside === undefined ? 'timesBeside' : 'timesHaproxy'
    const columns = COLUMNS.filter(({ key }) => key !== left)
    const hasRing = NAMES.ring !== undefined
    return {
      rows,
      setup: { sockets: hasRing ? 'io_uring' : 'node' },
      paragraphs: [
        'proxies on one core, load and origin on the other',
        formatTable(rows, columns),
        verdicts(rows),
      ],
      faults: rows
        .filter(({ proxy, errors }) => proxy === 'aries' && errors > 0)
        .map((row) => `${row.case}: ${row.errors} requests failed`),
    }
  } finally {
    await Promise.all([load.stop(), ...children.map(stopProcess)])
    rmSync(folder, { recursive: true, force: true })
  }
}

await runBenchmark<Options>({
  options: [
    namesOption('--case', CASES),
    new Option('--proxy <names...>', 'only these'),
    besideOption('compare only with the Aries of another checkout'),
    secondsOption(3),
    new Option('--own-load', 'do not use wrk and h2load, even if they are installed'),
  ],
  rounds: 4,
  quick: { rounds: 2, seconds: 1 },
  run,
})
