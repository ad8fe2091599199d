/** A chaos run: a cluster, a load, a nemesis, and the checks. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { PATIENT, TestCluster } from '../helpers/cluster.ts'
import { canMakeMachines, Machines, SWITCH_ADDRESS, SWITCH_SUBNET } from '../helpers/machines.ts'
import { type Postgres, startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { Dice } from '../search/search.ts'
import { Crowd } from './crowd.ts'
import { historyLines } from './export.ts'
import { Failovers, type FailoverTimes } from './failover.ts'
import { fixture, lists } from './lists.ts'
import { unexpected } from './logs.ts'
import { Nemesis, type NemesisDeps } from './nemesis.ts'
import { Report } from './report.ts'
import { Workload } from './workload.ts'

const ROOMS = 4
/** Clients in each room with durable sessions. */
const GUESTS = 5
/** Requests that may be under way. */
const OPEN_MAX = { usual: 2_000, patient: 50 }
/** Of a cluster on several machines, which must have one. */
const CLUSTER_KEY = 'the key of a cluster that is not for long'
/** The children of a node besides its hosts: the pool and the spare. */
const OTHER_CHILDREN = 2
const hostsOf = (seed: number): number => 1 + (seed % 3)
/** What runs in processes of old code gets this long. */
const OLD_CODE_MS = 40_000
const CALM_MS = 1_000
/** What two nodes tell for longer than this is no move. */
const SETTLED_MS = 5_000
/** Resident memory of one process; it has about 130 MB when it starts. */
const MEMORY_BYTES_MAX = 600 * 1024 * 1024

export interface ChaosOptions {
  readonly seed: number
  readonly ms: number
  readonly store: 'sqlite' | 'postgres'
  readonly nodes: number
  readonly fronts: number
  /** Only deeds whose name has this in it; empty: all. */
  readonly only: string
  /** Longest pause of a process. */
  readonly pauseMsMax: number
  /** After a fault has ended everything works again within this time. */
  readonly recoveryMs: number
  readonly perSecond: number
  /** In rooms whose sessions end with their host. */
  readonly clients: number
  /** In rooms with durable sessions. */
  readonly guests: number
  /** Of the gossip; undefined: the default one. */
  readonly preset?: string
  /** For a machine that runs other tests: limits are long, and the load falls when answers are late. */
  readonly isPatient?: boolean
  /** Logs and store stay also when nothing was found. */
  readonly keep?: boolean
  readonly progress: (line: string) => void
  /** Ends the run before its time; what it started is ended, then it rejects. */
  readonly signal?: AbortSignal
}

export interface ChaosResult {
  readonly seed: number
  readonly store: string
  readonly sent: number
  readonly acknowledged: number
  readonly refused: number
  readonly unknown: number
  readonly said: number
  readonly reconnects: number
  readonly events: number
  /** The faults after which a node had left service because it was sick. */
  readonly sickLeaves: number
  readonly recoveriesMs: readonly number[]
  readonly failoversMs: FailoverTimes
  /** What failed while something was broken, and how often. */
  readonly failures: Readonly<Record<string, number>>
  readonly violations: readonly string[]
  /** The violations with what happened around them; empty when there are none. */
  readonly details: string
  /** Every operation as a line of JSON; see `export.ts`. */
  readonly history: string
}

/** Runs; resolves with what was found. Leaves nothing behind. */
export async function chaos(options: ChaosOptions): Promise<ChaosResult> {
  if (options.store === 'sqlite') return onStore(options, undefined, undefined)
  // What is cut off must be a machine of its own, and SQLite is for one.
  const machines = canMakeMachines() ? await Machines.start(options.nodes) : undefined
  try {
    const at = { host: SWITCH_ADDRESS, from: SWITCH_SUBNET }
    const postgres = await startPostgres(machines ? { at } : {})
    try {
      return await onStore(options, postgres, machines)
    } finally {
      await postgres.stop()
    }
  } finally {
    await machines?.stop()
  }
}

async function onStore(
  options: ChaosOptions,
  postgres: Postgres | undefined,
  machines: Machines | undefined,
): Promise<ChaosResult> {
  const { seed, nodes, fronts, progress, signal } = options
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes,
    fronts,
    key: CLUSTER_KEY,
    spareHosts: true,
    ...(postgres && { store: postgres.url }),
    ...(machines && { machines }),
    routes: [...lists().routes, { path: '/lobby/:key', worker: fixture('lobby.ts') }],
    config: {
      ...lists().config,
      ...(options.isPatient && PATIENT),
      host: { ...(options.isPatient && PATIENT.host), processes: hostsOf(seed) },
      encryption: 'required',
      log: { level: 'info' },
      ...(options.preset && { gossip: { preset: options.preset } }),
    },
  })
  const report = new Report(progress)
  const failovers = new Failovers(
    { cluster, report },
    options.isPatient ? options.recoveryMs : undefined,
  )
  try {
    const restartStore = postgres?.restart.bind(postgres)
    const run = new Run({ cluster, report, failovers, restartStore, machines }, options)
    signal?.throwIfAborted()
    await Promise.race([run.all(), ...(signal ? [once(signal, 'abort')] : [])])
    signal?.throwIfAborted()
    return run.result()
  } finally {
    const keep = options.keep || report.violations.length > 0
    if (keep) progress(`seed ${seed}; logs and store are kept in ${cluster.dir}`)
    failovers.close()
    await cluster.stop({ keep })
  }
}

type RunDeps = Omit<NemesisDeps, 'dice'>

class Run {
  readonly #cluster: TestCluster
  readonly #report: Report
  readonly #failovers: Failovers
  readonly #options: ChaosOptions
  readonly #workload: Workload
  readonly #crowds: readonly Crowd[]
  readonly #nemesis: Nemesis
  #events = 0
  readonly #eventsWithSickLeave = new Set<number>()

  constructor(deps: RunDeps, options: ChaosOptions) {
    const { cluster, report, failovers } = deps
    const { urls } = cluster
    this.#cluster = cluster
    this.#report = report
    this.#failovers = failovers
    this.#options = options
    this.#workload = new Workload(
      { dice: new Dice(options.seed + 1), report },
      {
        urls,
        perSecond: options.perSecond,
        openMax: OPEN_MAX[options.isPatient ? 'patient' : 'usual'],
      },
    )
    const { clients, guests } = options
    const crowds = [
      { path: '/lobby', rooms: ROOMS, count: clients, isDurable: false },
      { path: '/room', rooms: Math.ceil(guests / GUESTS), count: guests, isDurable: true },
    ]
    this.#crowds = crowds.map((crowd) => new Crowd({ report }, { urls, ...crowd }))
    this.#nemesis = new Nemesis({ ...deps, dice: new Dice(options.seed) }, options)
  }

  async all(): Promise<void> {
    for (const crowd of this.#crowds) crowd.connect()
    try {
      let well = await this.#begins()
      const endMs = performance.now() + this.#options.ms
      while (well && performance.now() < endMs) {
        await this.#deed()
        well = await this.#heals()
      }
    } finally {
      await this.#workload.stop()
      await Promise.all(this.#crowds.map((crowd) => crowd.stop()))
    }
    await this.#checkEnd()
    for (const crowd of this.#crowds) crowd.end()
    await this.#workload.close()
  }

  result(): ChaosResult {
    const { operations, violations, recoveriesMs, failures } = this.#report
    const count = (outcome: string): number =>
      operations.filter((op) => op.outcome === outcome).length
    return {
      seed: this.#options.seed,
      store: this.#options.store,
      sent: operations.length,
      acknowledged: count('ok'),
      refused: count('failed'),
      unknown: count('unknown'),
      said: this.#crowds.reduce((sum, { said }) => sum + said, 0),
      reconnects: this.#crowds.reduce((sum, { reconnects }) => sum + reconnects, 0),
      events: this.#events,
      sickLeaves: this.#eventsWithSickLeave.size,
      recoveriesMs,
      failoversMs: this.#failovers.times,
      failures,
      violations,
      details: violations.length > 0 ? this.#report.details() : '',
      history: historyLines(operations, this.#workload.finals),
    }
  }

  async #deed(): Promise<void> {
    const deed = this.#nemesis.next()
    this.#events++
    if (!deed.planned) this.#report.setBroken()
    this.#report.event(deed.name)
    try {
      await deed.run()
    } catch (error) {
      this.#report.violation(`${deed.name}: ${inspect(error)}`)
    }
  }

  /** A cluster that has just started makes its workers first, and gets its load then. */
  async #begins(): Promise<boolean> {
    if (!(await this.#works())) return false
    this.#workload.start()
    for (const crowd of this.#crowds) crowd.talk()
    this.#report.setCalm()
    return this.#heals()
  }

  /** Waits until everything works, then that nothing fails for a while. */
  async #heals(): Promise<boolean> {
    const startMs = performance.now()
    if (!(await this.#works())) return false
    if (this.#report.calm === undefined) {
      this.#report.recovered(performance.now() - startMs)
      this.#report.setCalm()
    }
    await new Promise((resolve) => setTimeout(resolve, CALM_MS))
    return true
  }

  async #works(): Promise<boolean> {
    const { recoveryMs } = this.#options
    let missing: string | undefined
    const works = async (): Promise<boolean> => {
      missing = 'an answer'
      missing = await this.#missing()
      return missing === undefined
    }
    try {
      await until('everything works', works, recoveryMs)
    } catch (error) {
      const cause = inspect((error as Error).cause)
      this.#report.violation(`not well ${recoveryMs} ms later: ${missing}, ${cause}`)
      return false
    }
    return true
  }

  async #missing(): Promise<string | undefined> {
    const cluster = this.#cluster
    const { members } = await cluster.get('/api/cluster')
    for (const id of cluster.nodeIds) {
      const member = members.find((one) => one.id === id)
      if (member?.state !== 'alive' || member.draining) return `${id} is ${member?.state}`
      if (member.sickness) {
        // As an operator does after a repair. The node would otherwise pause for minutes.
        if (member.sickness.state === 'out') this.#eventsWithSickLeave.add(this.#events)
        await cluster.post(`/api/nodes/${id}/undrain`)
        return `${id} is sick`
      }
      const ready = await fetch(`${cluster.adminUrl(id)}/readyz`)
      if (ready.status !== 200) return `${id}: ${await ready.text()}`
    }
    for (const crowd of this.#crowds) {
      const away = crowd.notServed()
      if (away) return away
    }
    return this.#workload.notServed()
  }

  async #checkEnd(): Promise<void> {
    await this.#workload.check()
    let twice: string[] = []
    // The nodes are not asked at the same moment: what moves just then may be told by two.
    const isOnce = async (): Promise<boolean> => {
      twice = await this.#openTwice()
      return twice.length === 0
    }
    await until('every worker is open once', isOnce, SETTLED_MS).catch(() => {
      for (const line of twice) this.#report.violation(line)
    })
    await this.#checkProcesses()
    for (const line of unexpected(this.#cluster.dir)) this.#report.violation(`log: ${line}`)
  }

  async #openTwice(): Promise<string[]> {
    const lines: string[] = []
    const owners = new Map<string, string>()
    for (const { class: name, key, node } of await this.#cluster.get('/api/workers')) {
      const worker = `${name}/${key}`
      const other = owners.get(worker)
      if (other) lines.push(`${worker} is open on ${other} and on ${node}`)
      owners.set(worker, node)
    }
    return lines
  }

  /** Processes of the code before a deploy have ended. */
  async #settled(id: string, pid: number): Promise<void> {
    const few = (): boolean =>
      childrenOf(pid).length <= OTHER_CHILDREN + hostsOf(this.#options.seed)
    await until('the processes of old code end', few, OLD_CODE_MS).catch(() => {
      this.#report.violation(`${id} has ${childrenOf(pid).length} child processes`)
    })
  }

  /** A node has its processes and no others, and none has grown out of bounds. */
  async #checkProcesses(): Promise<void> {
    for (const { id, pid } of await this.#cluster.get('/api/status')) {
      await this.#settled(id, pid)
      const children = childrenOf(pid)
      for (const each of [pid, ...children]) {
        const bytes = residentBytes(each)
        if (bytes > MEMORY_BYTES_MAX)
          this.#report.violation(`process ${each} of ${id}: ${bytes} bytes`)
      }
    }
  }
}

/** Linux: from the file system of processes. */
function childrenOf(pid: number): number[] {
  const text = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim()
  return text === '' ? [] : text.split(' ').map(Number)
}

function residentBytes(pid: number): number {
  return Number(/^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1_024
}
