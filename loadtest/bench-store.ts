/**
 * `npm run bench -- store`: the cost of a commit in each store, alone and with several
 * processes on the same store. Every figure comes from separate processes, like the hosts of a
 * node.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { quantile } from '../test/helpers/load.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { namesOption } from './options.ts'
import { type Cpu, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import type { Drive } from './store-driver.ts'
import { drive, endDriver, startDriver } from './store-drivers.ts'

interface Scenario extends Drive {
  readonly name: string
  readonly processes: number
}

interface Options extends RunOptions {
  readonly case: readonly string[]
}

/** The CPU time is that of the processes that commit, and of PostgreSQL. */
interface Row extends Cpu {
  readonly store: string
  readonly name: string
  readonly processes: number
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
  readonly maxMs: number
}

const SMALL = { bytes: 100, pauseMs: 0 }
const SCENARIOS: readonly Scenario[] = [
  { name: 'one at a time', processes: 1, workers: 1, ...SMALL },
  { name: '32 workers at once', processes: 1, workers: 32, ...SMALL },
  { name: '1,000 workers at once', processes: 1, workers: 1_000, ...SMALL },
  { name: 'sections of 1 MB', processes: 1, workers: 1, ...SMALL, bytes: 1_048_576 },
  { name: 'each every 10 ms', processes: 3, workers: 1, ...SMALL, pauseMs: 10 },
  { name: 'each one at a time', processes: 3, workers: 1, ...SMALL },
  { name: 'each 16 workers at once', processes: 3, workers: 16, ...SMALL },
]

const COLUMNS: readonly Column<Row>[] = [
  { key: 'store', title: 'store' },
  { key: 'name', title: 'commits' },
  { key: 'processes', title: 'processes' },
  { key: 'perSecond', title: 'records/s', spread: true },
  ...cpuColumns('record'),
  { key: 'p50Ms', title: 'p50 ms', digits: 2 },
  { key: 'p99Ms', title: 'p99 ms', digits: 2, spread: true },
  { key: 'p999Ms', title: 'p99.9 ms', digits: 2 },
  { key: 'maxMs', title: 'max ms', digits: 2 },
]

async function measure(
  store: string,
  url: string,
  scenario: Scenario,
  seconds: number,
): Promise<Row> {
  const { name, processes, ...load } = scenario
  progress(`${store}: ${name}, ${processes} process${processes > 1 ? 'es' : ''}`)
  const drivers = await Promise.all(
    Array.from({ length: processes }, (_, i) => startDriver(url, i)),
  )
  try {
    const cpuFor = meterCpu()
    const driven = await Promise.all(drivers.map((driver) => drive(driver, load, seconds)))
    const latencies = driven.flatMap(({ latenciesMs }) => latenciesMs)
    const cpu = cpuFor(latencies.length)
    const at = (part: number): number => quantile(latencies, part)
    return {
      store,
      name,
      processes,
      perSecond: driven.reduce((sum, { perSecond }) => sum + perSecond, 0),
      ...cpu,
      p50Ms: at(0.5),
      p99Ms: at(0.99),
      p999Ms: at(0.999),
      maxMs: at(1),
    }
  } finally {
    await Promise.all(drivers.map(endDriver))
  }
}

async function measureRound(options: Options): Promise<Row[]> {
  const seconds = options.quick ? 0.5 : 3
  const rows: Row[] = []
  const measureAll = async (store: string, url: string): Promise<void> => {
    for (const scenario of SCENARIOS.filter(({ name }) => options.case.includes(name))) {
      rows.push(await measure(store, url, scenario, seconds))
    }
  }
  const dir = mkdtempSync(join(tmpdir(), 'aries-bench-'))
  try {
    await measureAll('sqlite', `sqlite:${join(dir, 'aries.db')}`)
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
  const postgres = await startPostgres()
  try {
    await measureAll('postgres', postgres.url)
  } finally {
    await postgres.stop()
  }
  return rows
}

async function run(options: Options): Promise<Outcome> {
  const rows = await inRounds(options.rounds, () => measureRound(options))
  const about = 'one section of 100 bytes per record unless noted; every commit is durable'
  return { rows, paragraphs: [about, formatTable(rows, COLUMNS)], faults: [] }
}

await runBenchmark<Options>({
  options: [namesOption('--case', SCENARIOS)],
  rounds: 3,
  quick: { rounds: 2 },
  help: 'A measurement takes 3 s, and half a second with --quick.',
  run,
})
