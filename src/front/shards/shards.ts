import type { EventEmitter } from 'node:events'
import { setFlagsFromString } from 'node:v8'
import { Backoff } from '../../base/backoff.ts'
import { entryUrl } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { errorOf, Port } from '../../base/port.ts'
import { SameThreadWorker, startThread } from '../../base/threads.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import { RingResources } from '../../net/ring/ring-resources.ts'
import type { CopyWork } from '../../wire/copies.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import {
  addStats,
  emptyStats,
  type FrontStats,
  type ShardStats,
  type Traffic,
  TrafficSum,
} from '../metrics/metrics.ts'
import { type FrontGates, ShardAtGates } from '../overload/front-gates.ts'
import { SHARD_ENTRY, SHARD_OPTIONS } from './early-threads.ts'
import { packCertificates } from './sent-certificates.ts'
import type { ShardMethods } from './serve-shard.ts'
import type {
  ShardConfig,
  ShardReports,
  ShardSetup,
  StopTerms,
  TrafficReports,
} from './shard-ipc.ts'
import type { standInConfig } from './warm-up-config.ts'

/** Added to the grace period that a shard gives its clients. */
const STOP_SLACK_MS = 1_000
/** Shards report every second. One whose report is 3 s late hangs. */
const SILENT_MS_MAX = 4_000
const WARM_UP_ENTRY = entryUrl('front/shards/warm-up-traffic.ts').href

interface ShardHandleDeps {
  readonly log: Logger
  readonly reports: TrafficReports
  readonly gates: FrontGates
  /** Called when the thread has ended, expectedly or not. */
  readonly onExit: () => void
}

/** The front's handle of one shard, which runs in its own thread or, without threads, in the main thread. */
class ShardHandle {
  readonly startedAtMs = performance.now()
  /** The last report of the shard. */
  stats: ShardStats = emptyStats()
  traffic: Traffic | undefined
  connections: ReadonlyMap<string, number> | undefined
  serves = false
  reportedMs = 0
  /** It serves while its warm-up runs. */
  isCold: boolean
  readonly port: Port<ShardMethods>
  readonly #thread: ReturnType<typeof startThread> | SameThreadWorker
  readonly #exited: Promise<void>
  /** Resolves when the shard serves. */
  readonly ready: Promise<void>
  readonly #awaitingSockets: ((sockets: readonly ListeningSocket[]) => void)[] = []

  constructor(deps: ShardHandleDeps, setup: ShardSetup) {
    const ready = Promise.withResolvers<void>()
    this.ready = ready.promise
    this.isCold = setup.warmUp?.isFirst === false
    // `Shards.start` waits for this. A later crash must not be an unhandled rejection.
    this.ready.catch(() => {})
    this.#thread = setup.resources
      ? startThread(SHARD_ENTRY, {
          ...SHARD_OPTIONS,
          name: `shard ${setup.shard}`,
          workerData: setup,
        })
      : new SameThreadWorker(async (port) => {
          await (await import('./serve-shard.ts')).serveShard({ port, log: deps.log }, setup)
        })
    this.port = new Port(this.#thread)
    this.port.serve(deps.reports)
    const atGates = new ShardAtGates(deps.gates, (news) => this.port.tell('gates', news))
    this.port.serve<ShardReports>({
      started: () => {
        this.serves = true
        this.reportedMs = performance.now()
        ready.resolve()
      },
      warm: () => {
        this.isCold = false
      },
      failed: ({ error }) => ready.reject(errorOf(error)),
      stats: ({ stats, traffic, connections }) => {
        this.stats = stats
        this.reportedMs = performance.now()
        this.traffic = traffic
        this.connections = connections
      },
      limit: addLimitCount,
      gates: ({ events }) => atGates.receive(events),
      sockets: ({ sockets }) => this.#awaitingSockets.shift()?.(sockets),
    })
    const events: EventEmitter = this.#thread
    events.on('message', this.port.receive)
    events.on('error', (error) => {
      deps.log.error(
        { shard: setup.shard, err: error },
        'a shard crashed: a thread that serves clients has failed, and its clients lost their connections; `err` has the cause',
      )
    })
    this.#exited = new Promise((resolve) => {
      events.once('exit', () => {
        const error = new AriesError(
          'ARIES_E_INTERNAL',
          `shard ${setup.shard}, a thread of the front, has ended`,
        )
        ready.reject(error)
        this.port.close(error)
        for (const awaiting of this.#awaitingSockets.splice(0)) awaiting([])
        atGates.close()
        deps.onExit()
        resolve()
      })
    })
  }

  /** Ends the thread, unless it waits for a file system that does not respond. */
  async stop(terms: StopTerms): Promise<void> {
    this.port.tell('stop', terms)
    const abandoned = Promise.withResolvers<void>()
    let timer = setTimeout(
      () => {
        void this.#thread.terminate()
        timer = setTimeout(abandoned.resolve, STOP_SLACK_MS)
      },
      Math.max(terms.graceMs, terms.finishMs ?? 0) + STOP_SLACK_MS,
    )
    await Promise.race([this.#exited, abandoned.promise])
    clearTimeout(timer)
  }

  /** The listening sockets of the shard; none when it has ended. */
  sockets(): Promise<readonly ListeningSocket[]> {
    this.port.tell('sockets')
    return new Promise((resolve) => {
      this.#awaitingSockets.push(resolve)
    })
  }
}

interface ShardsDeps {
  readonly log: Logger
  readonly world: World
  readonly reports: TrafficReports
  readonly gates: FrontGates
  /** Called after a crashed shard was restarted. */
  readonly onRestart: (shard: number) => void
}

interface ShardsInit {
  readonly count: number
  /** Saves the memory of threads. A shard that crashes then ends the process. */
  readonly withoutThreads?: boolean
  readonly inherited: readonly ListeningSocket[]
  readonly warmsUp?: boolean
  /** Another process serves the inherited sockets during the warm-up. */
  readonly hasPredecessor?: boolean
  /** The current setup for a shard. Called again at each restart. */
  readonly setup: () => Omit<
    ShardSetup,
    'shard' | 'shardCount' | 'boot' | 'inherited' | 'resources'
  >
}

/** All shards of a front. Starts them, and starts a crashed one again. */
export class Shards {
  readonly #deps: ShardsDeps
  readonly #init: ShardsInit
  /** The configuration that the shards have. */
  #config: ShardConfig | undefined
  readonly #handles = new Map<number, ShardHandle>()
  readonly #restartTimers = new Map<number, TimerHandle>()
  /** Counters of threads that have ended. */
  readonly #ended = emptyStats()
  readonly #endedTraffic = new TrafficSum()
  #restarts = 0
  readonly #backoff = new Backoff({ firstMs: 100, maxMs: 5_000, stableMs: 10_000 })
  #stopping = false
  #configuringSinceMs: number | undefined
  /** Loaded only for a warm-up, because it brings the schema along. */
  #standInConfig: typeof standInConfig | undefined

  constructor(deps: ShardsDeps, init: ShardsInit) {
    this.#deps = deps
    this.#init = init
  }

  /** Resolves when all shards serve. When one cannot, all are stopped and its error is thrown. */
  async start(): Promise<void> {
    const { count, inherited } = this.#init
    if (this.#init.warmsUp) {
      limitCompilerThreads(count)
      this.#standInConfig = (await import('./warm-up-config.ts')).standInConfig
      if (this.#stopping) return
    }
    const shares = sharesOf(inherited, count)
    const { hasPredecessor = false } = this.#init
    for (let shard = 0; shard < count; shard++)
      this.#spawn(shard, shares[shard]!, hasPredecessor ? 'first' : 'meanwhile', hasPredecessor)
    const started = await Promise.allSettled([...this.#handles.values()].map(({ ready }) => ready))
    const failed = started.find((result) => result.status === 'rejected')
    if (failed === undefined) return
    await this.stop({ graceMs: 0 })
    throw failed.reason
  }

  /** False while a shard hangs, or is started again. */
  get areServing(): boolean {
    const sinceMs = performance.now() - SILENT_MS_MAX
    const handles = [...this.#handles.values()]
    return this.running().areAll && handles.every(({ reportedMs }) => reportedMs > sinceMs)
  }

  get isWarmingUp(): boolean {
    return [...this.#handles.values()].some(({ isCold }) => isCold)
  }

  readonly tellAll: Port<ShardMethods>['tell'] = (name, ...args) => {
    for (const { port } of this.#handles.values()) port.tell(name, ...args)
  }

  /** One call for each shard. */
  countAwaited(): Promise<{ streams: number; others: number }>[] {
    return Array.from(this.#handles.values(), ({ port }) => port.call('countAwaited'))
  }

  /** One call for each shard. */
  copyWork(ids: readonly string[]): Promise<Record<string, CopyWork>>[] {
    return Array.from(this.#handles.values(), ({ port }) => port.call('copy-work', { ids }))
  }

  /** The ports of the shards that run, and whether all do. */
  running(): { ports: Port<unknown>[]; areAll: boolean } {
    const ports = [...this.#handles.values()].flatMap((each) => (each.serves ? [each.port] : []))
    return { ports, areAll: ports.length === this.#init.count }
  }

  /** For how long the shards have been applying a configuration; undefined if they are not. */
  get configuringMs(): number | undefined {
    const sinceMs = this.#configuringSinceMs
    return sinceMs === undefined ? undefined : performance.now() - sinceMs
  }

  /** When one shard refuses `config`, all return to `before` and its error is thrown. */
  async configure(config: ShardConfig, before: ShardConfig): Promise<void> {
    this.#configuringSinceMs = performance.now()
    try {
      await this.#configure(config, before)
    } finally {
      this.#configuringSinceMs = undefined
    }
  }

  async #configure(config: ShardConfig, before: ShardConfig): Promise<void> {
    const handles = [...this.#handles.values()]
    const packed = packCertificates(config, this.#config ?? before)
    this.#config = config
    const results = await Promise.allSettled(
      // A shard that has just restarted may have other certificates.
      handles.map(({ port }) =>
        port.call('config', packed).catch(() => port.call('config', { config })),
      ),
    )
    const failed = results.find((result) => result.status === 'rejected')
    if (failed === undefined) return
    this.#config = before
    await Promise.allSettled(handles.map(({ port }) => port.call('config', { config: before })))
    throw failed.reason
  }

  /** Resolves when each shard answers them or has ended. */
  async setChallenges(challenges: ShardSetup['challenges']): Promise<void> {
    const handles = [...this.#handles.values()]
    await Promise.allSettled(handles.map(({ port }) => port.call('challenges', { challenges })))
  }

  async stop(terms: StopTerms): Promise<void> {
    this.#stopping = true
    for (const timer of this.#restartTimers.values()) timer.cancel()
    const handles = [...this.#handles.values()]
    await Promise.all(handles.map((handle) => handle.stop(terms)))
  }

  async sockets(): Promise<ListeningSocket[]> {
    const all = await Promise.all([...this.#handles.values()].map((handle) => handle.sockets()))
    return all.flat()
  }

  /** Adds responses that a replaced process has cut. */
  countCutResponses(count: number): void {
    this.#ended.responsesCut += count
  }

  stats(): FrontStats {
    const sum = emptyStats()
    addStats(sum, this.#ended)
    for (const handle of this.#handles.values()) addStats(sum, handle.stats)
    return { ...sum, shards: this.#handles.size, restarts: this.#restarts }
  }

  /** The open connections of the listener with this `listenerKey`. */
  connectionsAt(listener: string): number {
    const handles = [...this.#handles.values()]
    return handles.reduce((sum, { connections }) => sum + (connections?.get(listener) ?? 0), 0)
  }

  /** When the shards have counted `traffic`, on average. Rates by the time of reading would jump by a report. */
  get countedMs(): number {
    const times = [...this.#handles.values()].map((each) => each.reportedMs || each.startedAtMs)
    return times.length === 0 ? performance.now() : times.reduce((a, b) => a + b) / times.length
  }

  /** Traffic of the routes and targets in the current configuration. */
  traffic(): TrafficSum {
    const sum = new TrafficSum()
    for (const { traffic } of this.#handles.values()) if (traffic !== undefined) sum.add(traffic)
    sum.addEnded(this.#endedTraffic)
    this.#deps.gates.addTo(sum)
    return sum
  }

  #spawn(
    shard: number,
    inherited: readonly ListeningSocket[],
    warmsUp: 'first' | 'meanwhile' | 'never',
    hasPredecessor = false,
  ): void {
    const resources = this.#init.withoutThreads ? undefined : new RingResources()
    const common = this.#init.setup()
    this.#config ??= common.config
    const config = warmsUp === 'never' ? undefined : this.#standInConfig?.(common.config)
    const setup: ShardSetup = {
      ...common,
      warmUp: config && { entry: WARM_UP_ENTRY, config, isFirst: warmsUp === 'first' },
      shard,
      shardCount: this.#init.count,
      resources: resources?.buffer,
      boot: this.#deps.world.clock.wallMs(),
      hasPredecessor,
      inherited,
    }
    const { log, reports, gates } = this.#deps
    const handle: ShardHandle = new ShardHandle(
      {
        log,
        reports,
        gates,
        onExit: () => {
          resources?.release()
          this.#exited(shard, handle)
        },
      },
      setup,
    )
    this.#handles.set(shard, handle)
  }

  #exited(shard: number, handle: ShardHandle): void {
    addStats(this.#ended, handle.stats, true)
    if (handle.traffic !== undefined) this.#endedTraffic.add(handle.traffic, true)
    this.#handles.delete(shard)
    if (this.#stopping) return
    const { log, world, onRestart } = this.#deps
    const livedMs = performance.now() - handle.startedAtMs
    const delayMs = this.#backoff.delayMs(livedMs)
    log.error(
      { shard, livedMs: Math.round(livedMs), delayMs },
      'shard ended, starting it again; a shard is a thread of the front, and its clients were disconnected',
    )
    const timer = world.clock.after(delayMs, () => {
      this.#restarts += 1
      // Only the first shard has all listeners.
      const othersServe = this.#handles.get(0)?.serves === true
      // The inherited sockets were closed with the old thread.
      this.#spawn(shard, [], othersServe ? 'first' : 'never')
      onRestart(shard)
    })
    this.#restartTimers.set(shard, timer)
  }
}

/** With more threads, V8's optimizing compilers take the core of a shard for tens of milliseconds at a time. */
function limitCompilerThreads(shards: number): void {
  setFlagsFromString(`--concurrent-turbofan-max-threads=${shards}`)
  setFlagsFromString(`--concurrent-maglev-max-threads=${shards}`)
}

/** Distributes the sockets of each listener among the shards in turn. A shard may get several. */
function sharesOf(sockets: readonly ListeningSocket[], count: number): ListeningSocket[][] {
  const shares: ListeningSocket[][] = Array.from({ length: count }, () => [])
  const next = new Map<string, number>()
  for (const socket of sockets) {
    const turn = next.get(socket.listener) ?? 0
    next.set(socket.listener, turn + 1)
    shares[turn % count]!.push(socket)
  }
  return shares
}
