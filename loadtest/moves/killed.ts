/**
 * Kills host processes and nodes while requests write to their workers, and measures when the workers are served
 * again. No acknowledged write may be missing afterwards, and none may be there twice.
 */
import { type Failover, Failovers } from '../../test/chaos/failover.ts'
import { hasSpares, pidsOf, signal } from '../../test/chaos/processes.ts'
import { TestCluster } from '../../test/helpers/cluster.ts'
import { LeanClient } from '../../test/helpers/lean-client.ts'
import { OpenLoop, quantile } from '../../test/helpers/load.ts'
import { startPostgres } from '../../test/helpers/postgres.ts'
import { until } from '../../test/helpers/until.ts'
import { BESIDE } from '../beside.ts'
import { progress } from '../report.ts'

const WORKERS = 60
const PER_SECOND = 150
/** One request in this many reads. */
const READ_EVERY = 4
const SPARES_MS = 120_000

/** Times from the kill of a process until its workers are served again. */
export interface Killed {
  readonly killed: string
  readonly kills: number
  readonly workers: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly maxMs: number
  readonly askedP99Ms: number
  /** Workers that were not served, and lost or doubled writes. */
  readonly bad: number
}

/** What one worker has answered to writes. */
interface Writes {
  readonly path: string
  /** The values of the acknowledged ones. */
  readonly values: number[]
  /** Writes that may have been applied or not. */
  unknown: number
}

/** An open loop of writes to counters, and some reads. */
class CounterLoad {
  /** One for each front. */
  readonly #clients: readonly LeanClient[]
  #sent = 0
  readonly #loop = new OpenLoop(PER_SECOND, (n) => this.#send(n))
  readonly #workers: readonly Writes[] = Array.from({ length: WORKERS }, (_, i) => ({
    path: `/counter/k${i}`,
    values: [],
    unknown: 0,
  }))

  constructor(urls: readonly string[]) {
    this.#clients = urls.map((url) => new LeanClient(url))
  }

  /** Creates the workers and starts the loop. */
  async start(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => this.#write(worker)))
    this.#loop.start()
  }

  get #next(): LeanClient {
    return this.#clients[this.#sent++ % this.#clients.length]!
  }

  async #send(n: number): Promise<void> {
    const worker = this.#workers[n % WORKERS]!
    if (Math.floor(n / WORKERS) % READ_EVERY > 0) await this.#write(worker)
    else await this.#next.send('GET', worker.path).catch(() => undefined)
  }

  async #write(worker: Writes): Promise<void> {
    const answer = await this.#next.send('POST', worker.path).catch(() => undefined)
    if (answer?.status === 200) worker.values.push(valueIn(answer.body))
    else worker.unknown++
  }

  /** Ends the loop. Returns the workers with missing or doubled writes. */
  async stop(): Promise<string[]> {
    await this.#loop.stop()
    const wrong: string[] = []
    for (const { path, values, unknown } of this.#workers) {
      const { status, body } = await this.#next.send('GET', path)
      const value = status === 200 ? valueIn(body) : Number.NaN
      const isRight =
        new Set(values).size === values.length &&
        value >= Math.max(values.length, ...values) &&
        value <= values.length + unknown
      if (!isRight) wrong.push(`${path}: ${status} ${body} after ${values.length} writes`)
    }
    for (const client of this.#clients) client.close()
    return wrong
  }
}

function valueIn(body: string): number {
  return (JSON.parse(body) as { value: number }).value
}

/** The node with the most workers. */
async function fullest(cluster: TestCluster): Promise<string> {
  const counts = new Map<string, number>()
  for (const { node } of await cluster.get('/api/workers')) {
    counts.set(node, (counts.get(node) ?? 0) + 1)
  }
  return [...counts].sort((a, b) => b[1] - a[1])[0]![0]
}

const FAULTS: readonly (Pick<Killed, 'killed' | 'askedP99Ms'> & {
  readonly as: Failover
  /** Resolves with what kills it, which then begins at once. */
  readonly aim: (cluster: TestCluster, node: string) => Promise<() => Promise<void>>
  readonly mend?: (cluster: TestCluster, node: string) => Promise<void>
})[] = [
  {
    killed: 'a host process',
    as: 'host killed',
    askedP99Ms: 150,
    aim: async (cluster, node) => {
      const pids = await pidsOf(cluster, node, ['host'])
      return async () => signal(pids, 'SIGKILL')
    },
  },
  {
    killed: 'a node',
    as: 'node killed',
    askedP99Ms: 250,
    aim: async (cluster, node) => () => cluster.kill(node),
    mend: async (cluster, node) => {
      cluster.startNode(node)
      await cluster.readyNode(node)
    },
  },
]

type Fault = (typeof FAULTS)[number]

/** Kills each kind of process `kills` times. `beside`: another checkout, which gets the same. */
export async function measureKilled(kills: number, beside?: string): Promise<Killed[]> {
  const rows: Killed[] = []
  for (const fault of FAULTS) {
    rows.push(await measureOne(fault, kills))
    if (beside !== undefined) rows.push(await measureOne(fault, kills, beside))
  }
  return rows
}

async function measureOne(fault: Fault, kills: number, checkout?: string): Promise<Killed> {
  const { killed, askedP99Ms } = fault
  progress(`${killed} is killed ${kills} times${checkout ? `, ${BESIDE}` : ''}`)
  const postgres = await startPostgres()
  try {
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      fronts: 2,
      spareHosts: true,
      store: postgres.url,
      ...(checkout && { checkout }),
      config: { gossip: { preset: 'quick' } },
    })
    try {
      const { times, bad } = await killAgain(cluster, fault, kills)
      for (const line of bad.slice(0, 10)) progress(`  ${line}`)
      return {
        killed: checkout ? `${killed}, ${BESIDE}` : killed,
        kills,
        workers: times.length,
        p50Ms: quantile(times, 0.5),
        p99Ms: quantile(times, 0.99),
        maxMs: Math.max(...times),
        askedP99Ms,
        bad: bad.length,
      }
    } finally {
      await cluster.stop()
    }
  } finally {
    await postgres.stop()
  }
}

/** Returns the times of all workers, and what went wrong. */
async function killAgain(
  cluster: TestCluster,
  { as, aim, mend }: Fault,
  kills: number,
): Promise<{ times: readonly number[]; bad: readonly string[] }> {
  const bad: string[] = []
  const report = { tell: progress, violation: (what: string) => void bad.push(what) }
  const failovers = new Failovers({ cluster, report })
  const load = new CounterLoad(cluster.urls)
  await load.start()
  for (let i = 0; i < kills; i++) {
    await until('spare hosts', () => hasSpares(cluster), SPARES_MS)
    const node = await fullest(cluster)
    const kill = await aim(cluster, node)
    await failovers.watch(as, node, kill)
    await mend?.(cluster, node)
  }
  failovers.close()
  return { times: failovers.times[as], bad: [...bad, ...(await load.stop())] }
}
