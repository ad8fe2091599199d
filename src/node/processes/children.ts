import type { MemberCredentials, Tokens } from '../../base/keys.ts'
import type { Logger } from '../../base/log.ts'
import { heapMbByDefault, memoryBytesMax } from '../../base/resources.ts'
import { VERSION } from '../../base/version.ts'
import type { Project } from '../../config/project.ts'
import type { Config, NodeEntry } from '../../config/schema.ts'
import { withoutKey } from '../../config/secret-variables.ts'
import { bindOf, portsOf } from '../../config/text/places.ts'
import type { MemberMeta } from '../../gossip/types.ts'
import { announcedPorts } from '../../wire/keys/host-ports.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { FIRST_GENERATION, type StartDeps } from './code-images.ts'
import type { HostEvents } from './host-process.ts'
import { hostsMaxOf, storeConnectionsOf } from './host-room.ts'
import { Hosts } from './hosts.ts'
import type { PoolProcess } from './pool-process.ts'
import { Pools, type PoolsEvents } from './pools.ts'

/** How long running requests get at a stop, of this node (planned) or of the whole cluster. */
const GRACE_MS = { planned: 8_000, hurried: 3_000 } as const

function heapMb({ host }: Config, log: Logger): number {
  const mayUseMb = Math.floor(memoryBytesMax() / 1_048_576)
  const { memoryMb = heapMbByDefault() } = host
  if (memoryMb > 0.8 * mayUseMb) {
    log.warn(
      { memoryMb, mayUseMb },
      'host.memoryMb leaves too little memory for the other processes of the node; lower host.memoryMb',
    )
  }
  return memoryMb
}

interface ChildrenInit {
  readonly entry: NodeEntry
  /** As the node was started. Most settings of a process need a restart to change. */
  readonly started: Config
  readonly config: () => Config
  readonly incarnation: () => number
  readonly tokens: Tokens
  /** See `Hosts`. */
  readonly mayClaim: () => boolean
  readonly drawingTrial: () => string | undefined
  /** See `Pools`. */
  readonly poolWarmUpMs: () => number
  readonly learnSharing: (pool: PoolProcess) => Promise<void>
  /** See `Hosts`. */
  readonly hostWarmUpMs: () => number
  /** Started by `aries dev`. */
  readonly isDev: boolean
}

/** Projects count on UTC and on English formats, which their platform has everywhere. A thread cannot have its own. */
const PROJECT_LOCALE = { TZ: 'UTC', LC_ALL: 'C.UTF-8' }

interface ChildrenEvents extends HostEvents, Pick<PoolsEvents, 'list'> {
  /** The ports have changed and must be announced. */
  readonly changed: () => void
}

/** Gives the pool and the hosts of a node their configuration, and reports on them together. */
export class Children {
  readonly pools: Pools
  readonly hosts: Hosts
  readonly #deps: StartDeps
  readonly #events: ChildrenEvents
  readonly #started: Config
  #store: string
  #isWithdrawn = false
  #declared: Config
  /** The file of the project that the processes can load. */
  #project: string | undefined
  #bundling = false

  constructor(deps: StartDeps, init: ChildrenInit, events: ChildrenEvents) {
    this.#deps = deps
    this.#events = events
    const { log } = deps
    const { entry, started, config, incarnation, tokens } = init
    const setup = {
      node: entry.id,
      bind: bindOf(entry),
      ports: portsOf(entry.ports),
      calls: { ...started.calls, answerBytesMax: started.host.bodyBytesMax },
      logLevel: log.level,
      version: VERSION,
    }
    const environment: StartDeps['environment'] = (env) => {
      const locale = started.locale ?? (config().project ? 'cloudflare' : 'system')
      return {
        ...withoutKey(env, [...started.keys, ...config().keys]),
        ...(locale === 'cloudflare' && PROJECT_LOCALE),
      }
    }
    const { releases } = deps.images
    releases.pin(FIRST_GENERATION, started)
    this.#started = started
    this.#declared = started
    this.#project = started.project?.file
    this.#store = started.store
    this.pools = new Pools(
      { ...deps, log: log.child({ component: 'pool' }), environment },
      {
        mayRest: init.isDev,
        readsLater: deps.images.isFirstShared && started.map.nodes[0]?.id !== entry.id,
        warmUpMs: init.poolWarmUpMs,
        learnSharing: init.learnSharing,
        classes: () =>
          init.isDev ? Array.from(config().classes, ([name, { file }]) => [name, file]) : [],
        setup: (generation) => ({
          ...setup,
          tokens: tokens.current,
          tasks: [...releases.tasksOf(generation, config())],
          limits: config().pool,
        }),
      },
      events,
    )
    const max = hostsMaxOf(started.host)
    this.hosts = new Hosts(
      { ...deps, log: log.child({ component: 'host' }), environment },
      {
        memoryMb: heapMb(started, log),
        max,
        classes: () => config().classes,
        mayClaim: init.mayClaim,
        drawingTrial: init.drawingTrial,
        warmUpMs: init.hostWarmUpMs,
        // A process costs more memory there than its absence costs time.
        keepsSpare: started.host.spare && !init.isDev,
        startsOnDemand: init.isDev,
        setup: (host, generation) => ({
          ...setup,
          tokens: tokens.current,
          host,
          incarnation: incarnation(),
          store: this.#store,
          storeConnections: storeConnectionsOf(max),
          classes: [...releases.classesOf(generation, config())],
          limits: config().host,
          pool: config().pool,
          move: config().move,
          finishTimeoutMs: config().finishTimeoutMs,
        }),
      },
      events,
    )
  }

  get infos(): ProcessInfo[] {
    return [...this.pools.infos, ...this.hosts.infos]
  }

  /** Requests and events per second at present: tasks, and turns of workers. */
  get requestsPerSecond(): number {
    const hosts = this.hosts.all.map(({ workers }) => workers.requestsPerSecond)
    return hosts.reduce((sum, each) => sum + each, this.pools.stats.requestsPerSecond)
  }

  /** The ports that other members need. */
  get ports(): Pick<MemberMeta, 'poolPort' | 'hostPorts'> {
    if (this.#isWithdrawn) return { poolPort: 0, hostPorts: [] }
    return {
      poolPort: this.pools.port,
      hostPorts: announcedPorts(this.hosts.ports, this.hosts.blockedPorts),
    }
  }

  /** Why the child processes keep the node from being ready. */
  get notes(): string[] {
    const notes: string[] = []
    if (!this.hosts.isOpen) notes.push('the host process is starting')
    if (this.pools.port === 0) notes.push('the pool process is starting')
    return notes
  }

  /** Why user modules do not load, each reason once. */
  get unloaded(): Iterable<string> {
    return new Set([...this.pools.all, ...this.hosts.all].flatMap(({ unloaded }) => unloaded))
  }

  /** Why the current processes have not loaded all modules of authors. Empty: they have, or no process runs. */
  async checkCode(): Promise<string[]> {
    const notes = await Promise.all([this.hosts.checkCode(), this.pools.current?.checkCode()])
    return notes.filter((note) => note !== undefined)
  }

  async start(): Promise<void> {
    await this.#deps.images.bundle(FIRST_GENERATION, this.#started.project)
    await Promise.all([this.pools.start(), this.hosts.start()])
  }

  /** Announces that no new requests may come here. Running requests continue. */
  withdraw(): void {
    this.#isWithdrawn = true
    this.#events.changed()
  }

  /** `planned`: running requests get more time, and sessions are kept for the next host. */
  async stop(planned: boolean): Promise<void> {
    const graceMs = planned ? GRACE_MS.planned : GRACE_MS.hurried
    const requests = this.hosts.stats.requests + this.pools.stats.requests
    if (requests > 0)
      this.#deps.log.info(
        { requests, graceMs },
        'the node is stopping, and is waiting for running requests',
      )
    await Promise.all([this.hosts.stop(graceMs, planned), this.pools.stop(graceMs)])
  }

  /** Resolves when every process uses these tokens. */
  async setTokens(tokens: MemberCredentials): Promise<void> {
    await Promise.all([this.hosts.setTokens(tokens), this.pools.setTokens(tokens)])
  }

  /** See `Store.setUrl`. */
  setStore(url: string): void {
    this.#store = url
    this.hosts.tellAll('store', { url })
  }

  /** Gossip reports the node as dead, or as alive again. */
  setDead(node: string, dead: boolean): void {
    this.hosts.tellAll('node', { node, dead })
    this.pools.tellAll('node', { node, dead })
  }

  /** Sends changed routes to the processes. */
  declare(config: Config): void {
    this.#declared = config
    // The end of the bundling declares the newest configuration.
    if (this.#bundling) return
    const { project } = config
    const { releases } = this.#deps.images
    const processes = [this.hosts, ...this.hosts.all, ...this.pools.all]
    releases.follow(
      config,
      processes.map(({ generation }) => generation),
    )
    // The project of another pushed release is bundled by its deploy.
    const isOfOtherRelease = this.#project !== undefined && config.release !== undefined
    if (project && project.file !== this.#project && !isOfOtherRelease) {
      void this.#bundle(project)
      return
    }
    this.hosts.declare((generation) => releases.classesOf(generation, config))
    for (const pool of this.pools.all) pool.declare([...releases.tasksOf(pool.generation, config)])
  }

  /** A project that the configuration has only now. */
  async #bundle(project: Project): Promise<void> {
    this.#bundling = true
    await this.#deps.images.add(project)
    this.#bundling = false
    this.#project = project.file
    this.declare(this.#declared)
  }
}
