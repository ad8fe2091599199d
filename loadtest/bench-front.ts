/**
 * `npm run bench -- front`: the cost of forwarding, compared in one run with the usual proxies:
 * HAProxy and nginx (`apt-get install nginx libnginx-mod-stream haproxy nghttp2-client`; missing ones are
 * skipped), @fastify/http-proxy, and http-proxy with and without an agent. Every proxy is a process
 * with one thread for clients on one core, and has one configuration for all cases. Load and origin
 * share the other core. See `front/slices.ts` for the method. Aries runs twice: the difference
 * between its copies is the error of the measurement.
 *
 * Aries runs as `aries front` with one shard and default limits: it has no special mode for
 * benchmarks.
 */
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Option } from 'commander'
import { freePorts } from '../test/helpers/ports.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { BESIDE, besideOption, besideSetup } from './beside.ts'
import { CASES, type Case, FILES } from './front/cases.ts'
import { CERTIFICATE, type Setup } from './front/configs.ts'
import { type Contender, findContenders, NAMES, TWIN } from './front/contenders.ts'
import { Load, requireH2load } from './front/load.ts'
import { canPin, forkPinned, LOAD_CORE, stopProcess } from './front/pinned.ts'
import { inSlices, type Sliced } from './front/slices.ts'
import { verdicts } from './front/verdicts.ts'
import { namesOption, secondsOption } from './options.ts'
import { countCalls, memoryOf } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

interface Options extends RunOptions {
  readonly seconds: number
  readonly case: readonly string[]
  readonly proxy?: readonly string[]
  readonly beside?: string
  readonly calls?: boolean
}

/** The CPU time is that of the proxy's process. */
export interface Row extends Sliced {
  readonly case: string
  readonly proxy: string
  /** As multiples of the CPU time of HAProxy and of the other checkout in the same round. */
  readonly timesHaproxy?: number
  readonly timesBeside?: number
  /** Use of the proxy's core, in percent. Well below 100, the run measured the load generator. */
  readonly busy: number
  /** System calls of the proxy's process per request. Only with `--calls`. */
  readonly calls?: number | undefined
  readonly rssMb: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'case', title: 'case' },
  { key: 'proxy', title: 'proxy' },
  ...cpuColumns('request'),
  { key: 'timesHaproxy', title: '× HAProxy', digits: 2, spread: true },
  { key: 'timesBeside', title: '× beside', digits: 2, spread: true },
  { key: 'perSecond', title: 'requests/s', spread: true },
  { key: 'busy', title: 'busy %' },
  { key: 'calls', title: 'calls/request', digits: 2 },
  { key: 'rssMb', title: 'RSS MB' },
  { key: 'errors', title: 'errors' },
]
const ORIGIN = fileURLToPath(new URL('./front/origin-child.ts', import.meta.url))
/** Load before each case, in which V8 compiles its code. */
const WARM_UP_MS = 1_500
const COUNTING_MS = 300

interface Proxy {
  readonly contender: Contender
  readonly child: ChildProcess
  readonly setup: Setup
}

interface Running {
  readonly name: string
  readonly pids: readonly [number]
  readonly load: Load
}

async function measure(of: Case, sides: readonly Running[], ms: number): Promise<Row[]> {
  const results = await inSlices(sides, ms)
  const cpuUsOf = (other: string): number =>
    results[sides.findIndex(({ name }) => name === other)]?.cpuUs ?? Number.NaN
  return results.map((result, i) => ({
    case: of.name,
    proxy: sides[i]!.name,
    ...result,
    timesHaproxy: result.cpuUs / cpuUsOf('haproxy'),
    timesBeside: result.cpuUs / cpuUsOf(BESIDE),
    busy: (result.cpuUs * result.perSecond) / 1e4,
    rssMb: memoryOf(sides[i]!.pids) / 1e6,
  }))
}

/** Runs on its own, because counting costs CPU time. */
async function callsOf(side: Running): Promise<number | undefined> {
  const counter = await countCalls(side.pids[0])
  if (counter === undefined) return undefined
  const [result] = await inSlices([side], COUNTING_MS)
  return (await counter()) / result!.count
}

async function runCase(of: Case, proxies: readonly Proxy[], options: Options): Promise<Row[]> {
  progress(of.name)
  const sides: Running[] = []
  try {
    for (const { contender, child, setup } of proxies) {
      if (!contender.serves(of)) continue
      const load = await Load.start(of, setup.ports[of.listener])
      sides.push({ name: contender.name, pids: [child.pid!], load })
    }
    const warmed = await inSlices(sides, WARM_UP_MS)
    const able = sides.filter(({ name }, i) => {
      if (warmed[i]!.count > warmed[i]!.errors) return true
      progress(`  ${name} does not support ${of.name}`)
      return false
    })
    const rows = await inRounds(options.rounds, () => measure(of, able, options.seconds * 1_000))
    if (options.calls !== true) return rows
    for (const [i, side] of able.entries()) rows[i] = { ...rows[i]!, calls: await callsOf(side) }
    return rows
  } finally {
    await Promise.all(sides.map(({ load }) => load.stop()))
  }
}

/** How much the two copies of Aries differ in each case. */
function errorLine(rows: readonly Row[]): string {
  const errors = rows
    .filter(({ proxy }) => proxy === TWIN)
    .map((twin) => {
      const first = rows.find((row) => row.case === twin.case && row.proxy === 'aries')
      const percent = 100 * Math.abs(twin.cpuUs / (first?.cpuUs ?? Number.NaN) - 1)
      return `${percent.toFixed(1)} % (${twin.case})`
    })
  return errors.length === 0 ? '' : `error: two copies of Aries differ by ${errors.join(', ')}`
}

async function run(options: Options): Promise<Outcome> {
  const cases = CASES.filter(({ name }) => options.case.includes(name))
  requireH2load()
  const contenders = findContenders(options.proxy, options.beside)
  if (!canPin) progress('processes are not bound to cores: that needs two cores and taskset')
  const folder = mkdtempSync(join(tmpdir(), 'aries-bench-'))
  const children: ChildProcess[] = []
  const files = join(folder, 'files')
  mkdirSync(files)
  for (const [name, bytes] of Object.entries(FILES))
    writeFileSync(join(files, name), 'x'.repeat(bytes))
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
    for (const of of cases) rows.push(...(await runCase(of, proxies, options)))
    const isUsed = { timesBeside: options.beside !== undefined, calls: options.calls === true }
    const columns = COLUMNS.filter(({ key }) => isUsed[key as keyof typeof isUsed] ?? true)
    const hasRing = NAMES.ring !== undefined
    return {
      rows,
      setup: { sockets: hasRing ? 'io_uring' : 'node', ...besideSetup(options.beside) },
      paragraphs: [
        'proxies on one core, load and origin on the other',
        formatTable(rows, columns),
        errorLine(rows),
        verdicts(rows),
      ],
      faults: rows
        .filter(({ proxy, errors }) => proxy === 'aries' && errors > 0)
        .map((row) => `${row.case}: ${row.errors} requests failed`),
    }
  } finally {
    await Promise.all(children.map(stopProcess))
    rmSync(folder, { recursive: true, force: true })
  }
}

await runBenchmark<Options>({
  options: [
    namesOption('--case', CASES),
    new Option('--proxy <names...>', 'only these'),
    besideOption('also the Aries of another checkout, such as the last release'),
    secondsOption(1),
    new Option('--calls', 'also count system calls, with perf'),
  ],
  rounds: 3,
  quick: { rounds: 1 },
  run,
})
