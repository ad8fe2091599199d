/** The simulated cluster: production nodes, hosts and fronts, in virtual processes. */

import type { Logger } from '../../../src/base/log.ts'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import { realWorld } from '../../../src/base/world.ts'
import { resolveClasses } from '../../../src/config/schema/classes.ts'
import { type Config, configSchema } from '../../../src/config/schema.ts'
import { Front } from '../../../src/front/front.ts'
import { Member } from '../../../src/member/member.ts'
import { type Patient, SickWatch } from '../../../src/member/sick-watch.ts'
import { Node } from '../../../src/node/node.ts'
import { CodeImages } from '../../../src/node/processes/code-images.ts'
import type { WorkerInfo } from '../../../src/wire/rpc.ts'
import { useChildren } from '../runtime/children.ts'
import { useTcp } from '../runtime/net.ts'
import { VirtualProcess } from '../runtime/process.ts'
import { VirtualTcp } from '../runtime/tcp.ts'
import { useWorld } from '../runtime/time.ts'
import { VirtualGossip } from './gossip.ts'
// Imported here, so that hosts can load them later without I/O.
import '../../../src/host/worker/sql/index.ts'
import { LARGE_KEY, SCHEDULE } from './ledger.ts'
import './queue.ts'
import { SQL_BYTES_MAX } from './ledger-tables.ts'
import { programOf } from './programs.ts'
import { type StoreWatcher, VirtualStore } from './store.ts'

const CLASS_FILE = new URL('./ledger.ts', import.meta.url).pathname
const QUEUE_FILE = new URL('./queue.ts', import.meta.url).pathname
export const CLASS = 'ledger'
export const FRONT_PORT = 8_080
const CLIENT_MACHINE = 'clients'
/** Short, so that a seed also covers events that normally take long. */
export const LEASE_MS = 1_500
const FENCE_TIMEOUT_MS = 60
const TURN_BUDGET_MS = 60
const COPY_TIMEOUT_MS = 400
const OWNER_TIMEOUT_MS = 6_000
/** The front's timeout for a response of a target. */
const RESPONSE_TIMEOUT_MS = 4_000
export const TURN_TIMEOUT_MS = 600
const WORKERS_MAX = 100

/** The fronts share no virtual IP, so they only bear witness. */
const FRONT_PATIENT: Patient = {
  condition: () => ({
    isExcused: false,
    mustStay: 'it shares no virtual IP',
    isDrained: false,
    movable: 0,
    work: { cores: 0, bytes: 0 },
    spare: { cores: 1, bytes: 0 },
  }),
  onRound: () => undefined,
}

export interface ClusterDeps {
  readonly clock: VirtualClock
  readonly random: Random
  readonly watcher: StoreWatcher
  /** Records events in the trace. */
  readonly say: (text: string) => void
}

interface ClusterInit {
  readonly nodes: number
  readonly fronts: number
  readonly standby: 0 | 1
  /** Of each node. Default 1. */
  readonly processes?: number
  /** Workers fall asleep after this time, and nodes keep no sleepers. Undefined: they stay awake. */
  readonly sleepAfterMs?: number | undefined
  /** There is a queue, and a worker has a schedule. */
  readonly hasAllEvents?: boolean
  /** Undefined: the default. */
  readonly finishTimeoutMs?: number | undefined
}

interface Machine {
  process: VirtualProcess
  isUp: boolean
  node: Node | undefined
  front: Front | undefined
}

export class Cluster {
  readonly tcp: VirtualTcp
  readonly store: VirtualStore
  readonly gossip: VirtualGossip
  readonly nodes: readonly string[]
  readonly fronts: readonly string[]
  /** The process that sends the requests. It never fails. */
  readonly client: VirtualProcess
  readonly #deps: ClusterDeps
  readonly #config: Config
  readonly #members = new Map<string, Machine>()
  readonly #children = new Map<VirtualProcess, VirtualProcess>()

  constructor(deps: ClusterDeps, init: ClusterInit) {
    const { clock, random, watcher } = deps
    this.#deps = deps
    useWorld({ clock, random })
    const quiet = { cut: 0, split: 0, delayMsMin: 0.05, delayMsMax: 0.3, late: 0, lateMs: 0 }
    const tcp = new VirtualTcp({ clock, random }, quiet)
    this.tcp = tcp
    useTcp(tcp)
    const lossless = {
      delayMsMax: 1,
      lostCalls: 0,
      lostAnswers: 0,
      unheardClaims: new Set<string>(),
      unheardCommits: new Set<string>(),
      fatalCommits: new Set<string>(),
    }
    this.store = new VirtualStore({ clock, random, tcp, watcher }, lossless)
    this.nodes = Array.from({ length: init.nodes }, (_, i) => `n${i + 1}`)
    this.fronts = Array.from({ length: init.fronts }, (_, i) => `f${i + 1}`)
    this.#config = configOf(this.nodes, this.fronts, init)
    const { map } = this.#config
    this.gossip = new VirtualGossip({ clock, random, tcp }, [
      ...map.nodes.map(({ id, data }) => ({ id, role: 'node' as const, dataPort: data })),
      ...map.fronts.map(({ id }) => ({ id, role: 'front' as const, dataPort: 0 })),
    ])
    this.client = new VirtualProcess(clock, 'client', CLIENT_MACHINE)
    useChildren({
      clock,
      random,
      program: (entry) =>
        programOf({ log: (name) => this.#log(name), store: (by) => this.store.connect(by) }, entry),
      born: (child, parent) => this.#children.set(child, parent),
      died: (child) => {
        this.#children.delete(child)
        tcp.died(child)
      },
    })
  }

  /** Starts a member in its own process. */
  boot(id: string): void {
    const process = new VirtualProcess(this.#deps.clock, id, id)
    const gossip = this.gossip.member(id, process).asGossip
    const member: Machine = { process, isUp: false, node: undefined, front: undefined }
    this.#members.set(id, member)
    process.onDeath(() => this.tcp.died(process))
    const log = this.#log(id)
    const config = this.#config
    process.run(() => {
      if (this.fronts.includes(id)) {
        const sickWatch = new SickWatch(
          { gossip, log, world: realWorld },
          { id, role: 'front', host: '127.0.0.1', setting: () => config.sickMembers },
        )
        const waitLimits = () => ({ finishLeftMs: config.finishTimeoutMs })
        const deps = { log, world: realWorld, membership: gossip, sickWatch, waitLimits }
        member.front = new Front(deps, { config, id })
        sickWatch.start(FRONT_PATIENT)
        void this.#started(member, member.front.start())
        return
      }
      const entry = config.map.nodes.find((node) => node.id === id)!
      const store = this.store.connect(process)
      const deps = { log, world: realWorld }
      const own = new Member({ ...deps, gossip }, { role: 'node', config, entry })
      member.node = new Node(
        { ...deps, member: own, store, images: new CodeImages(() => undefined) },
        // A node that considers itself replaced does not start again. The check at rest detects
        // that.
        {
          entry,
          isDev: false,
          restart: async () => undefined,
          checkRestart: async () => undefined,
          refreshConfig: async () => undefined,
          entersStore: (register) => register(),
          waitsFor: () => undefined,
          onNodeReplaced: () => undefined,
        },
      )
      void this.#started(member, member.node.start())
    })
  }

  /** Stops everything, so that nothing is left when the next seed runs. */
  destroy(): void {
    for (const id of this.#members.keys()) {
      for (const process of this.processesOf(id)) process.kill()
    }
    this.client.kill()
    this.tcp.destroy()
  }

  /** The members that have not started yet. */
  get starting(): string[] {
    return Array.from(this.#members).flatMap(([id, { isUp }]) => (isUp ? [] : [id]))
  }

  process(id: string): VirtualProcess {
    return this.#members.get(id)!.process
  }

  /** The host processes of a node, for example to kill one. */
  hostsOf(node: string): VirtualProcess[] {
    return [...this.#children.keys()].filter(({ name }) => name === `${node}/host`)
  }

  /** All processes of a machine. */
  processesOf(id: string): VirtualProcess[] {
    const own = this.process(id)
    return [own, ...[...this.#children].filter(([, parent]) => parent === own).map(([c]) => c)]
  }

  /** Runs a call on a node, like one from an operator's CLI. */
  async call(by: string, what: (node: Node) => Promise<unknown>): Promise<void> {
    const { process, node } = this.#members.get(by)!
    if (!node || process.dead) return
    await new Promise<void>((resolve) => {
      process.onDeath(resolve)
      process.run(() => {
        what(node).then(
          () => resolve(),
          () => resolve(),
        )
      })
    })
  }

  /** The workers that each node reports as open, by node and key. */
  async openWorkers(): Promise<Map<string, Map<string, WorkerInfo>>> {
    const open = new Map<string, Map<string, WorkerInfo>>()
    const asking = this.nodes.map((id) =>
      this.call(id, async (node) => {
        const workers = await node.peers.call(id, 'workers', { order: 'name', limit: WORKERS_MAX })
        open.set(id, new Map(workers.map((worker) => [worker.key, worker])))
      }),
    )
    await Promise.all(asking)
    return open
  }

  /** If a member fails to start, ends its process and starts it again, like a supervisor. */
  async #started(member: Machine, starting: Promise<void>): Promise<void> {
    const { process } = member
    try {
      await starting
      member.isUp = true
      this.#deps.say(`${process.name} is up`)
    } catch (error) {
      this.#deps.say(`${process.name} could not start: ${String(error)}`)
      process.kill()
      this.#deps.clock.after(50, () => this.boot(process.name))
    }
  }

  #log(name: string): Logger {
    const { say } = this.#deps
    const write = (level: string) => (fields: unknown, message?: string) => {
      const text = typeof fields === 'string' ? fields : `${message} ${shown(fields)}`
      say(`${name} ${level}: ${text}`)
    }
    const none = (): void => undefined
    const log = {
      trace: none,
      debug: write('debug'),
      info: write('info'),
      warn: write('warn'),
      error: write('error'),
      fatal: write('fatal'),
      child: () => log,
    }
    return log as unknown as Logger
  }
}

function shown(fields: unknown): string {
  return JSON.stringify(fields, (key, value: unknown) => {
    if (value instanceof Error) return value.message
    return key === 'stack' ? undefined : value
  })
}

function configOf(
  nodes: readonly string[],
  fronts: readonly string[],
  { standby, sleepAfterMs, processes, hasAllEvents, finishTimeoutMs }: ClusterInit,
): Config {
  const host = '127.0.0.1'
  const parsed = configSchema.parse({
    // The kernel knows no owner of a simulated connection.
    admin: { loopback: true },
    listeners: fronts.map((_, i) => ({ http: `${host}:${FRONT_PORT + i}` })),
    routes: [{ path: '/ledger/:key', worker: CLASS_FILE }],
    front: {
      shards: 1,
      ownerTimeoutMs: OWNER_TIMEOUT_MS,
      responseTimeoutMs: RESPONSE_TIMEOUT_MS,
      connectTimeoutMs: 300,
    },
    host: {
      processes,
      leaseMs: LEASE_MS,
      requestTimeoutMs: TURN_TIMEOUT_MS,
      sleepAfterMs,
      sleepersMax: 0,
    },
    move: {
      fenceTimeoutMs: FENCE_TIMEOUT_MS,
      copyTimeoutMs: COPY_TIMEOUT_MS,
      turnBudgetMs: TURN_BUDGET_MS,
    },
    finishTimeoutMs,
    log: { level: 'silent' },
  })
  const files = new Map([[CLASS, CLASS_FILE]])
  if (hasAllEvents) files.set('queue', QUEUE_FILE)
  const schedule = { key: LARGE_KEY, name: SCHEDULE, rule: { everyMs: 1_000 } }
  return {
    ...(parsed as typeof parsed & Pick<Config, 'routes' | 'listeners' | 'push' | 'commands'>),
    keys: [],
    keyFile: undefined,
    gossip: { preset: 'local' },
    file: '/aries.yaml',
    mapFile: '/cluster.yaml',
    map: {
      cluster: 'sim',
      epoch: 1,
      nodes: nodes.map((id, i) => {
        return { id, host, gossip: 1, data: 7_201 + i, admin: 1, speed: 1 }
      }),
      fronts: fronts.map((id) => ({ id, host, gossip: 1, admin: 1 })),
    },
    tasks: new Map(),
    classes: resolveClasses(
      files,
      parsed.host,
      {
        [CLASS]: { standby, readsMax: 4, sqlBytesMax: SQL_BYTES_MAX },
      },
      new Map(hasAllEvents ? [[CLASS, [schedule]]] : []),
    ),
  }
}
