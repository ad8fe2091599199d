/** What each process of a front, a node and PostgreSQL needs at rest, and how many requests a core of it carries. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../test/helpers/cluster.ts'
import { withCores } from '../test/helpers/platform.ts'
import { administer, type Postgres, startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { fire } from './cannon.ts'
import { countOption } from './options.ts'
import { cpuBetween, cpuOf, pidsByRole, pssMb, treeOf } from './processes.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const KEYS = 1_000
const REST_MS = 10_000
const counter = (): string => `/counter/${Math.floor(Math.random() * KEYS)}`
/** With one client, each write has a commit of its own. */
const LOADS = {
  tasks: { method: 'GET', path: () => '/hello', connections: 50, amount: 30_000 },
  writes: { method: 'POST', path: counter, connections: 50, amount: 20_000 },
  singleWrites: { method: 'POST', path: counter, connections: 1, amount: 2_000 },
} as const
type Load = keyof typeof LOADS

/** The loads that each process has a part in. */
const PROCESSES = {
  front: ['tasks', 'writes', 'singleWrites'],
  'control loop': [],
  pool: ['tasks'],
  host: ['writes', 'singleWrites'],
  'spare host': [],
  PostgreSQL: ['writes', 'singleWrites'],
} satisfies Record<string, Load[]>
type Name = keyof typeof PROCESSES
const NAMES = Object.keys(PROCESSES) as Name[]

interface Options extends RunOptions {
  readonly cores: number
}

async function pidsOf(cluster: TestCluster, postgres: Postgres): Promise<Record<Name, number[]>> {
  const pids = pidsByRole(await cluster.get('/api/status'))
  const server = Number.parseInt(readFileSync(join(postgres.data, 'postmaster.pid'), 'utf8'), 10)
  return {
    front: pids.get('fronts')!,
    'control loop': pids.get('nodes')!,
    pool: pids.get('pools')!,
    host: pids.get('hosts')!,
    'spare host': pids.get('spares')!,
    PostgreSQL: treeOf([server]),
  }
}

async function measure(cluster: TestCluster, postgres: Postgres, faults: string[]) {
  /** The CPU time of each process during the work, in seconds. */
  const cpuDuring = async (work: () => Promise<unknown>): Promise<number[]> => {
    const read = async () => {
      const pids = await pidsOf(cluster, postgres)
      return NAMES.map((name) => cpuOf(pids[name]))
    }
    const before = await read()
    await work()
    return (await read()).map((after, i) => cpuBetween(before[i]!, after, 1e6).cpuUs)
  }
  await sleep(REST_MS)
  const atRest = await cpuDuring(() => sleep(REST_MS))
  const resting = await pidsOf(cluster, postgres)
  const rows = NAMES.map((name, i) => ({
    process: name,
    threads: resting[name].flatMap((pid) => readdirSync(`/proc/${pid}/task`)).length,
    restPercent: (100_000 * atRest[i]!) / REST_MS,
    restMb: pssMb(resting[name]),
  }))
  for (const [load, shot] of Object.entries(LOADS)) {
    progress(load)
    const send = async (): Promise<void> => {
      const { errors } = await fire({ ...shot, url: cluster.url })
      if (errors > 0) faults.push(`${load}: ${errors} requests failed`)
    }
    await send()
    for (const [i, seconds] of (await cpuDuring(send)).entries()) {
      const loads: readonly string[] = PROCESSES[NAMES[i]!]
      if (loads.includes(load)) Object.assign(rows[i]!, { [load]: shot.amount / seconds })
    }
  }
  const used = await pidsOf(cluster, postgres)
  const connections = await administer(
    postgres,
    "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()",
  )
  progress(`${connections.length} connections to PostgreSQL`)
  return rows.map((row) => ({ ...row, usedMb: pssMb(used[row.process]) }))
}

async function round({ cores }: Options, faults: string[]) {
  const postgres = await startPostgres()
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: 1,
    spareHosts: true,
    store: postgres.url,
    config: { host: { processes: 'auto' } },
    env: () => withCores(cores),
  })
  try {
    return await measure(cluster, postgres, faults)
  } finally {
    await cluster.stop()
    await postgres.stop()
  }
}

async function run(options: Options): Promise<Outcome> {
  const faults: string[] = []
  const rows = await inRounds<Record<string, string | number>>(options.rounds, () =>
    round(options, faults),
  )
  const table = formatTable(rows, [
    { key: 'process', title: 'process' },
    { key: 'threads', title: 'threads' },
    { key: 'restPercent', title: '% of a core at rest', digits: 1 },
    { key: 'restMb', title: 'MiB at rest' },
    { key: 'usedMb', title: 'MiB after the loads' },
    { key: 'tasks', title: 'tasks', spread: true },
    { key: 'writes', title: 'writes', spread: true },
    { key: 'singleWrites', title: 'single writes', spread: true },
  ])
  return { rows, paragraphs: ['Memory is PSS. Requests are for a second of CPU.', table], faults }
}

await runBenchmark<Options>({
  options: [countOption('--cores <n>', 'the members believe that they have so many', 1)],
  rounds: 3,
  quick: { rounds: 1 },
  run,
})
