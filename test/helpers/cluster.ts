/** A real cluster for tests and load tests: real processes, real sockets, ports of its own. */

import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parse, stringify } from 'yaml'
import {
  type Answer,
  askAdmin,
  type ClusterInfo,
  type NodeStatusInfo,
  type WorkerInfo,
} from './admin.ts'
import { inheritedEnv } from './aries.ts'
import { exitOf } from './exit.ts'
import { leash } from './leash.ts'
import { type Machines, SWITCH_ADDRESS } from './machines.ts'
import { freePorts } from './ports.ts'
import { until } from './until.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const READY_TIMEOUT_MS = 90_000
/** `ARIES_TEST_HOSTS=3` runs a test with three hosts on each node. */
const HOSTS = process.env['ARIES_TEST_HOSTS'] && {
  processes: Number(process.env['ARIES_TEST_HOSTS']),
}

/** For `move:` of the configuration: none is given up because other tests slow the machine down. */
export const PATIENT_MOVES = { fenceTimeoutMs: 10_000, turnBudgetMs: 10_000 } as const

/** For `gossip:`: a short pause makes no node suspect, which would refuse moves to it. */
export const PATIENT_GOSSIP = { preset: 'lan' } as const

/** Settings with which no limit of Aries ends a wait, and no member seems dead, because the machine is slow. */
export const PATIENT = {
  gossip: PATIENT_GOSSIP,
  front: { ownerTimeoutMs: 60_000, connectTimeoutMs: 60_000, shedLagMs: 60_000 },
  host: { leaseMs: 60_000 },
  calls: { timeoutMs: 60_000 },
  move: PATIENT_MOVES,
}

/** Returns `config` with the settings of `defaults` that it does not set itself. */
export function withDefaults(
  defaults: Readonly<Record<string, object>>,
  config: Readonly<Record<string, unknown>> = {},
): Record<string, unknown> {
  const sections = Object.entries(defaults).map(([name, section]) => [
    name,
    { ...section, ...(config[name] as object | undefined) },
  ])
  return { ...config, ...Object.fromEntries(sections) }
}

/** What a cluster does of its own accord. Rebalancing includes the relief of memory and the scaling of hosts. */
export type Heuristics = 'none' | 'rebalancing' | 'sickness' | 'all'

/**
 * Returns `config` with the settings that switch the other heuristics off, unless it sets them itself. They follow the
 * load of the machine, so they would move workers and take members out at moments that no test can foresee.
 */
export function withHeuristics(
  heuristics: Heuristics,
  config: Readonly<Record<string, unknown>> = {},
): Record<string, unknown> {
  const isOn = (one: Heuristics): boolean => heuristics === one || heuristics === 'all'
  const placement = { rebalanceIntervalMs: 3_600_000 }
  return {
    ...(!isOn('sickness') && { sickMembers: 'warn' }),
    ...withDefaults(isOn('rebalancing') ? {} : { placement }, config),
  }
}

export interface ClusterOptions {
  /**
   * A cluster is `PATIENT` unless this asks for the default times of Aries. Benchmarks and tests of failure detection
   * do, and `test/all.ts` runs those tests with nothing beside them.
   */
  readonly times?: 'production'
  /**
   * By default no worker is rebalanced, and no sick member is taken out. Benchmarks, chaos runs and searches ask for
   * `all`. That is also the default for another `checkout`, which may not know the settings.
   */
  readonly heuristics?: Heuristics
  readonly nodes?: number
  /** Each with a listener of its own; `url` is that of the first. */
  readonly fronts?: number
  /** Further listeners, for a cluster with one front. */
  readonly listeners?: readonly object[]
  /** Of the fronts' listeners. */
  readonly tls?: Record<string, unknown>
  /** Nodes that stand in the map but are not started. */
  readonly spare?: number
  /** `ports` in the cluster file, by node. */
  readonly ports?: Readonly<Record<string, string>>
  readonly store?: string
  readonly key?: string
  /** Without `key`: what the member at the address gives for a certificate. */
  readonly keys?: (adminAddress: string) => Promise<readonly string[]>
  /** Of the map: spare nodes may join, see `joinNode`. `seeds`: ids of such nodes. */
  readonly join?: {
    readonly max?: number
    readonly forgetMs?: number
    readonly seeds?: readonly string[]
  }
  /** Merged into the configuration. A deploy has no trial, unless this sets `deploy.trialMs`. */
  readonly config?: Record<string, unknown>
  /**
   * Each node keeps a spare host process, as it does in production; only tests of what becomes of
   * a host need one, and to start it takes most of a second of CPU.
   */
  readonly spareHosts?: boolean
  readonly legacy?: boolean
  /** What stands in the environment of a process besides; `id` is that of the member. */
  readonly env?: (id: string) => Record<string, string>
  /** Each node runs on one of its own; the fronts are at the switch. Without: all on loopback. */
  readonly machines?: Machines
  /** Address of all members, if not loopback: their connections are then encrypted. Needs a `key`. */
  readonly host?: string
  /** What to put before the command of node `i` (from 0), to run it where it is to run. */
  readonly on?: (i: number) => readonly string[]
  /** Folder of the checkout whose code runs; without, this one. */
  readonly checkout?: string
  /** Routes besides those of the demo. */
  readonly routes?: readonly Record<string, unknown>[]
}

interface Readable {
  '/api/cluster': ClusterInfo
  '/api/status': NodeStatusInfo[]
  '/api/workers': WorkerInfo[]
}

interface NodePorts {
  readonly id: string
  readonly gossip: number
  readonly data: number
  readonly admin: number
}

interface FrontPorts {
  readonly id: string
  readonly http: number
  readonly gossip: number
  readonly admin: number
}

export class TestCluster {
  readonly dir = mkdtempSync(join(tmpdir(), 'aries-test-'))
  readonly #options: ClusterOptions
  readonly #root: string
  readonly #main: string
  readonly #children = new Map<string, ChildProcess>()
  readonly #nodes: NodePorts[] = []
  #epoch = 1
  readonly #fronts: FrontPorts[] = []
  #legacy: number[] = []
  #declared = 0
  #mayJoin = true

  constructor(options: ClusterOptions = {}) {
    this.#options = options
    this.#root = options.checkout ?? ROOT
    this.#main = join(this.#root, 'src/cli/bin.js')
  }

  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(options)
    try {
      await cluster.#start()
    } catch (error) {
      const logs = cluster.logs()
      await cluster.stop()
      throw new Error(`${error}\n${logs}`, { cause: error })
    }
    return cluster
  }

  /** `http://127.0.0.1:<port>` of the front. */
  get url(): string {
    return this.urls[0]!
  }

  /** Of every front. */
  get urls(): readonly string[] {
    return this.#fronts.map((front) => `http://127.0.0.1:${front.http}`)
  }

  get frontIds(): readonly string[] {
    return this.#fronts.map((front) => front.id)
  }

  get adminAddress(): string {
    return `${this.#frontHost}:${this.#fronts[0]!.admin}`
  }

  get configFile(): string {
    return join(this.dir, 'aries.yaml')
  }

  get legacyPorts(): readonly number[] {
    return this.#legacy
  }

  /** The nodes of the map. */
  get nodeIds(): readonly string[] {
    return this.#nodes.slice(0, this.#declared).map((node) => node.id)
  }

  /** `http://<host>:<port>` of the node's admin API. */
  adminUrl(node: string): string {
    return `http://${this.#nodeHost(node)}:${this.adminPort(node)}`
  }

  get #host(): string {
    return this.#options.host ?? '127.0.0.1'
  }

  get #frontHost(): string {
    return this.#options.machines ? SWITCH_ADDRESS : this.#host
  }

  #nodeHost(id: string): string {
    return this.#options.machines?.address(this.machineOf(id)) ?? this.#host
  }

  /** Of the node with the id `n<i>`, among the `machines`: from 0. */
  machineOf(id: string): number {
    return Number(id.slice(1)) - 1
  }

  adminPort(node: string): number {
    return this.#nodes.find((n) => n.id === node)!.admin
  }

  dataPort(node: string): number {
    return this.#nodes.find((n) => n.id === node)!.data
  }

  gossipPort(node: string): number {
    return this.#nodes.find((n) => n.id === node)!.gossip
  }

  pid(id: string): number {
    return this.#children.get(id)!.pid!
  }

  async #start(): Promise<void> {
    const { nodes = 3, spare = 0, fronts = 1, legacy = false } = this.#options
    const ports = await freePorts(fronts * 3 + (nodes + spare) * 3 + 2)
    const take = (): number => ports.pop()!
    for (let i = 1; i <= fronts; i++) {
      this.#fronts.push({ id: `f${i}`, http: take(), gossip: take(), admin: take() })
    }
    for (let i = 1; i <= nodes + spare; i++) {
      this.#nodes.push({ id: `n${i}`, gossip: take(), data: take(), admin: take() })
    }
    this.#legacy = [take(), take()]
    this.#declared = nodes
    this.#writeMap()
    for (const front of this.#fronts) {
      writeFileSync(this.#configFileOf(front.id), stringify(this.#config(front.http)))
    }
    if (legacy) for (const port of this.#legacy) this.startLegacy(port)
    for (const { id } of this.#nodes.slice(0, nodes)) this.startNode(id)
    for (const id of this.frontIds) this.startFront(id)
    await Promise.all([
      ...this.frontIds.map((id) => this.readyFront(id)),
      ...this.#nodes.slice(0, nodes).map((node) => this.readyNode(node.id)),
    ])
    // A node refuses to move a worker to one that it does not know yet.
    const addresses = this.nodeIds.map((id) => `${this.#nodeHost(id)}:${this.adminPort(id)}`)
    for (const address of [this.adminAddress, ...(nodes > 1 ? addresses : [])]) {
      await until(`the member at ${address} knows every node`, async () => {
        const { members } = (await this.#ask('/api/cluster', undefined, address))
          .body as ClusterInfo
        return (
          members.filter((m) => m.role === 'node' && m.state === 'alive' && m.load).length >= nodes
        )
      })
    }
  }

  /** They differ in the listener only. */
  #configFileOf(front: string): string {
    return front === 'f1' ? this.configFile : join(this.dir, `aries-${front}.yaml`)
  }

  #config(httpPort: number): Record<string, unknown> {
    const { spareHosts = false, routes = [], listeners = [], tls, times } = this.#options
    const { checkout, heuristics = checkout ? 'all' : 'none' } = this.#options
    const own = withHeuristics(heuristics, this.#options.config)
    const config = withDefaults(times === 'production' ? {} : PATIENT, own)
    const worker = (name: string): string => join(this.#root, `workers/${name}.ts`)
    const upstreams = this.#legacy.map((port) => `http://127.0.0.1:${port}`)
    return {
      map: './cluster.yaml',
      key: this.#options.key ?? '',
      store: this.#options.store ?? 'sqlite:./aries.db',
      listeners: [{ http: `127.0.0.1:${httpPort}`, ...(tls && { tls }) }, ...listeners],
      routes: [
        { path: '/hello', task: worker('hello') },
        { path: '/primes', task: worker('primes') },
        { path: '/counter/:key', worker: worker('counter') },
        { path: '/room/:key', worker: worker('room') },
        { path: '/legacy/*', upstreams },
        { path: '/compat/*', upstreams, forwarder: 'http-proxy' },
        ...routes,
      ],
      ...withDefaults({ host: { spare: spareHosts, ...HOSTS }, deploy: { trialMs: 0 } }, config),
    }
  }

  #writeMap(): void {
    const { join: joining, ports } = this.#options
    const seeds = joining?.seeds?.map((id) => `${this.#nodeHost(id)}:${this.dataPort(id)}`)
    const map = {
      cluster: 'test',
      epoch: this.#epoch,
      ...(this.#mayJoin && joining ? { join: { ...joining, ...(seeds && { seeds }) } } : {}),
      nodes: this.#nodes
        .slice(0, this.#declared)
        // Measured under the load of other tests, equal machines would differ.
        .map((n) => ({ ...n, host: this.#nodeHost(n.id), speed: 1, ports: ports?.[n.id] })),
      fronts: this.#fronts.map(({ http: _http, ...f }) => ({ ...f, host: this.#frontHost })),
    }
    writeFileSync(join(this.dir, 'cluster.yaml'), stringify(map))
  }

  /** Writes `classes:` of the configuration anew; the members take it up while they run. */
  setClasses(classes: Record<string, unknown>): void {
    const config = parse(readFileSync(this.configFile, 'utf8')) as Record<string, unknown>
    writeFileSync(this.configFile, stringify({ ...config, classes }))
  }

  /** Takes a route out of the configuration while the members run; the result puts it back. */
  withoutRoute(path: string): () => void {
    const text = readFileSync(this.configFile, 'utf8')
    const config = parse(text) as { routes: { path: string }[] }
    const routes = config.routes.filter((route) => route.path !== path)
    writeFileSync(this.configFile, stringify({ ...config, routes }))
    return () => writeFileSync(this.configFile, text)
  }

  /** Writes the next epoch of the map with the first `count` nodes. */
  declare(count: number): void {
    this.#declared = count
    this.#epoch++
    this.#writeMap()
  }

  /** Writes a node's entry out of the map. */
  undeclare(id: string): void {
    const index = this.#nodes.findIndex((n) => n.id === id)
    const [gone] = this.#nodes.splice(index, 1)
    this.#nodes.push(gone!)
    this.declare(this.#declared - 1)
  }

  /** Writes the node that was written out last into the map again. */
  redeclare(): void {
    this.declare(this.#declared + 1)
  }

  startNode(id: string): void {
    const { machines, on: place } = this.#options
    const on = machines?.on(this.machineOf(id)) ?? place?.(this.machineOf(id)) ?? []
    this.#spawn(id, [this.#main, 'node', '--id', id, '--config', this.configFile], on)
  }

  /** Starts a spare node that the map does not have. */
  joinNode(id: string): void {
    const ports = [this.gossipPort(id), this.dataPort(id), this.adminPort(id)].join(',')
    const join = ['--join', this.#nodeHost(id), '--ports', ports]
    this.#spawn(id, [this.#main, 'node', '--id', id, '--config', this.configFile, ...join])
  }

  /** Starts a front that the map does not have; resolves with its URL when it is ready. */
  async joinFront(id: string): Promise<string> {
    const [http, gossip, admin] = (await freePorts(3)) as [number, number, number]
    writeFileSync(this.#configFileOf(id), stringify(this.#config(http)))
    const join = ['--advertise', '127.0.0.1', '--ports', `${gossip},${admin}`]
    this.#spawn(id, [this.#main, 'front', '--id', id, '--config', this.#configFileOf(id), ...join])
    await this.ready(`http://127.0.0.1:${admin}`, id)
    return `http://127.0.0.1:${http}`
  }

  /** Writes the next epoch of the map, which lets nobody join any more. */
  forbidJoining(): void {
    this.#mayJoin = false
    this.declare(this.#declared)
  }

  startFront(id = 'f1'): void {
    this.#spawn(id, [this.#main, 'front', '--id', id, '--config', this.#configFileOf(id)])
  }

  readyFront(id = 'f1'): Promise<void> {
    const { admin } = this.#fronts.find((front) => front.id === id)!
    return this.ready(`http://${this.#frontHost}:${admin}`, id)
  }

  startLegacy(port: number): void {
    this.#spawn(`legacy-${port}`, [join(this.#root, 'workers/legacy.ts'), `127.0.0.1:${port}`])
  }

  /** `args`: of Node, a file first. `on`: the command that runs a command where this is to run. */
  #spawn(id: string, args: readonly string[], on: readonly string[] = []): void {
    const log = openSync(join(this.dir, `${id}.log`), 'a')
    const [command, ...rest] = [...on, process.execPath, ...args]
    const child = spawn(command!, rest, {
      cwd: this.dir,
      env: { ...inheritedEnv(), NO_COLOR: '1', ...this.#options.env?.(id) },
      stdio: ['ignore', log, log, 'ipc'],
    })
    closeSync(log)
    leash(child)
    this.#children.set(id, child)
  }

  async ready(adminUrl: string, id: string): Promise<void> {
    const child = this.#children.get(id)!
    await until(
      `${id} is ready at ${adminUrl}`,
      async () => {
        if (child.exitCode !== null) return true
        return (await fetch(`${adminUrl}/readyz`)).status === 200
      },
      READY_TIMEOUT_MS,
    )
    if (child.exitCode !== null) throw new Error(`${id} ended with ${child.exitCode}`)
  }

  async readyNode(id: string): Promise<void> {
    await this.ready(this.adminUrl(id), id)
  }

  /** Kills a process with -9 and waits until it is gone. */
  async kill(id: string): Promise<void> {
    await this.#end(id, 'SIGKILL')
  }

  /** Ends a process by SIGTERM; resolves with its exit code. */
  terminate(id: string): Promise<number | null> {
    return this.#end(id, 'SIGTERM')
  }

  /** Resolves with the exit code of a process that ends by itself. */
  exited(id: string): Promise<number | null> {
    return exitOf(this.#children.get(id)!)
  }

  async #end(id: string, signal: NodeJS.Signals): Promise<number | null> {
    const gone = this.exited(id)
    this.#children.get(id)!.kill(signal)
    return gone
  }

  /** `GET` on the front's admin API. */
  async get<P extends keyof Readable>(path: P): Promise<Readable[P]>
  async get(path: string): Promise<unknown>
  async get(path: string): Promise<unknown> {
    const { status, body } = await this.#ask(path)
    if (status !== 200) throw new Error(`GET ${path}: ${status} ${JSON.stringify(body)}`)
    return body
  }

  async #ask(path: string, body?: unknown, address = this.adminAddress): Promise<Answer> {
    const [key] = await this.#keys()
    return askAdmin(`http://${address}${path}`, { key, body })
  }

  async #keys(): Promise<readonly string[]> {
    const { key = '', keys } = this.#options
    return key === '' ? ((await keys?.(this.adminAddress)) ?? []) : [key]
  }

  /** `POST` on the front's admin API: status and body. */
  async post(path: string, body: unknown = {}): Promise<Answer> {
    return this.#ask(path, body)
  }

  /** The end of every process's log: for the message of a failed test. */
  logs(lines = 30): string {
    return [...this.#children.keys()]
      .map((id) => {
        const log = readFileSync(join(this.dir, `${id}.log`), 'utf8')
        return `--- ${id}\n${log.split('\n').slice(-lines).join('\n')}`
      })
      .join('\n')
  }

  /** Ends every process; its folder, with logs and store, stays when it is to be looked at. */
  async stop({ keep = false } = {}): Promise<void> {
    const ends = [...this.#children].map(async ([id, child]) => {
      const gone = this.exited(id)
      // By a signal each node would first look for another that takes its workers, for seconds.
      if (child.connected) child.disconnect()
      else child.kill('SIGTERM')
      const timer = setTimeout(() => child.kill('SIGKILL'), 8_000)
      await gone
      clearTimeout(timer)
    })
    await Promise.all(ends)
    if (!keep) rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 })
  }
}
