/** `npm run bench -- processes`: twelve unequal background processes on three nodes with CPU quotas, and then on four. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parse, stringify } from 'yaml'
import { seededRandom } from '../src/base/world.ts'
import { Cgroup } from '../test/helpers/cgroups.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, secondsOption } from './options.ts'
import { formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const PROGRAM = fileURLToPath(new URL('./quotas/background.ts', import.meta.url))
/** The last node joins. */
const CORES = [0.5, 0.3, 0.15, 0.4]
/** About what a node needs for itself. */
const OVERHEAD_CORES = 0.04
/** More than three nodes have, and less than four. */
const NEEDED_CORES = 1.05
const START_MS = 3_000

interface Options extends RunOptions {
  readonly seconds: number
  readonly seed: number
  readonly settle: number
}

interface Process {
  readonly name: string
  readonly cores: number
  /** What its author would declare: from half to twice the truth. */
  readonly declared: number
  readonly kind: 'paced' | 'looping'
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

function drawProcesses(seed: number): Process[] {
  const random = seededRandom(seed)
  const sizes = Array.from({ length: 12 }, () => 10 ** random.next())
  return sizes.map((size, i) => {
    const cores = (NEEDED_CORES * size) / sum(sizes)
    const kind = random.next() < 0.5 ? 'paced' : 'looping'
    return { name: `p${i}`, cores, declared: cores * 2 ** (2 * random.next() - 1), kind }
  })
}

/** Tries all placements that can still win. The squares are least where all nodes are equally full. */
function bestPlaces(processes: readonly Process[], rooms: readonly number[]): number[] {
  let best = { squares: Number.POSITIVE_INFINITY, places: [] as number[] }
  const visit = (places: number[], loads: readonly number[]): void => {
    const squares = sum(loads.map((load, i) => load ** 2 / rooms[i]!))
    const next = processes[places.length]
    if (squares >= best.squares) return
    if (!next) best = { squares, places }
    else
      for (const [i, load] of loads.entries())
        visit([...places, i], loads.with(i, load + next.cores))
  }
  visit([], Array<number>(rooms.length).fill(0))
  return best.places
}

/** The largest first, each to the fullest node on which it fits, or else to the emptiest. */
function packedPlaces(processes: readonly Process[], rooms: readonly number[]): number[] {
  const left = [...rooms]
  const places: number[] = []
  for (const one of processes.toSorted((a, b) => b.declared - a.declared)) {
    const fitting = left.filter((room) => room >= one.declared)
    const node = left.indexOf(fitting.length > 0 ? Math.min(...fitting) : Math.max(...left))
    left[node]! -= one.declared
    places[processes.indexOf(one)] = node
  }
  return places
}

async function measure({ seed, seconds, settle }: Options) {
  const processes = drawProcesses(seed)
  const groups = CORES.map((_, i) => new Cgroup(`n${i + 1}`))
  const on = (i: number): string[] => groups[i]!.on
  let cluster: TestCluster | undefined
  try {
    cluster = await TestCluster.start({ spare: 1, heuristics: 'all', times: 'production', on })
    const own = cluster
    const fileOf = ({ name }: Process): string => join(own.dir, `${name}.jobs`)
    const argvOf = (one: Process) => [
      process.execPath,
      PROGRAM,
      fileOf(one),
      `${one.cores}`,
      one.kind,
    ]
    for (const one of processes) writeFileSync(fileOf(one), '')

    const jobsPerSecond = async (): Promise<number> => {
      const jobs = (): number => sum(processes.map((one) => statSync(fileOf(one)).size))
      const [before, beganMs] = [jobs(), performance.now()]
      await sleep(1_000 * seconds)
      return (1_000 * (jobs() - before)) / (performance.now() - beganMs)
    }
    /** The processes run in the groups of the idle nodes. */
    const byHand = async (places: readonly number[]): Promise<number> => {
      const children = processes.map((one, i) => {
        const [command, ...args] = [...on(places[i]!), ...argvOf(one)]
        return spawn(command!, args, { stdio: 'inherit' })
      })
      const sizes = processes.map((one) => statSync(fileOf(one)).size)
      try {
        const works = () => processes.every((one, i) => statSync(fileOf(one)).size > sizes[i]!)
        await until('all processes work', works, 60_000)
        await sleep(START_MS / 3)
        return await jobsPerSecond()
      } finally {
        await Promise.all(
          children.filter((child) => child.kill()).map((child) => once(child, 'exit')),
        )
      }
    }
    const roomsOf = (nodes: number) => CORES.slice(0, nodes).map((cores) => cores - OVERHEAD_CORES)
    const [packed, repacked] = [3, 4].map((nodes) => packedPlaces(processes, roomsOf(nodes)))

    const pids = new Map(processes.map(({ name }) => [name, new Set<number>()]))
    const copies = async () => (await own.get('/api/status')).flatMap(({ copies = [] }) => copies)
    const byAries = async (ms: number) => {
      for (const endMs = performance.now() + ms; performance.now() < endMs; await sleep(START_MS))
        for (const { command, pid } of await copies()) if (pid) pids.get(command)!.add(pid)
      const restarts = Array.from(pids.values(), ({ size }) => size - 1)
      return { jobs: await jobsPerSecond(), restarts: sum(restarts), most: Math.max(...restarts) }
    }
    const setCount = (count: number): void => {
      const commands = processes.map((one) => [
        one.name,
        { command: argvOf(one), count, lifecycle: 'start-first' },
      ])
      const config = parse(readFileSync(own.configFile, 'utf8'))
      writeFileSync(
        own.configFile,
        stringify({ ...config, commands: Object.fromEntries(commands) }),
      )
    }

    // A start under a small quota takes minutes.
    for (const i of [0, 1, 2]) groups[i]!.limitCores(CORES[i]!)
    const rivals = {
      'round robin': { jobs: await byHand(processes.map((_, i) => i % 3)) },
      'packing by declared size': { jobs: await byHand(packed!) },
    }
    const best = { jobs: await byHand(bestPlaces(processes, roomsOf(3))) }
    setCount(1)
    const before = await byAries(1_000 * settle)
    own.declare(4)
    own.startNode('n4')
    await own.readyNode('n4')
    groups[3]!.limitCores(CORES[3]!)
    const after = await byAries(500 * settle)
    setCount(0)
    await until('the copies have ended', async () => (await copies()).length === 0, 60_000)
    const restarts = repacked!.filter((node, i) => node !== packed![i]).length
    const anew = { jobs: await byHand(repacked!), restarts, most: Math.min(1, restarts) }
    const bestOfFour = { jobs: await byHand(bestPlaces(processes, roomsOf(4))) }
    // The imitations move nothing when a node joins, so their figures stay.
    return [
      ...rowsOf('3 nodes', { Aries: before, ...rivals, best }),
      ...rowsOf('a fourth joins', {
        Aries: after,
        ...rivals,
        'packed anew': anew,
        best: bestOfFour,
      }),
    ]
  } finally {
    for (const group of groups) group.limitCores(1)
    await cluster?.stop()
    for (const group of groups) group.remove()
  }
}

interface Work {
  readonly jobs: number
  readonly restarts?: number
  /** The most restarts of one process. */
  readonly most?: number
}

function rowsOf(phase: string, works: Readonly<Record<string, Work>> & { best: Work }) {
  return Object.entries(works).map(([name, { jobs, restarts = 0, most = 0 }]) => ({
    placement: `${phase}: ${name}`,
    perSecond: jobs,
    percent: (100 * jobs) / works.best.jobs,
    restarts,
    most,
  }))
}

async function run(options: Options): Promise<Outcome> {
  const rows = await inRounds(options.rounds, () => measure(options))
  const table = formatTable(rows, [
    { key: 'placement', title: 'placement' },
    { key: 'perSecond', title: 'jobs/s', digits: 1, spread: true },
    { key: 'percent', title: '% of the best' },
    { key: 'restarts', title: 'restarts so far' },
    { key: 'most', title: 'of one process' },
  ])
  const faults = rows.some(({ most }) => most > 1) ? ['a process has restarted more than once'] : []
  return { rows, paragraphs: [table, 'Round robin and packing are our own imitations.'], faults }
}

await runBenchmark<Options>({
  options: [
    secondsOption(5),
    countOption('--seed <n>', 'draws the processes', 1),
    countOption('--settle <n>', 'seconds for the moves of Aries; half of that after the join', 90),
  ],
  rounds: 1,
  quick: { seconds: 1, settle: 10 },
  run,
})
