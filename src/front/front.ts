/**
 * The front of a process. Its main thread runs gossip, writes the board and tracks the health of
 * the upstreams. Its shards serve the clients, each in its own thread. No client data passes
 * through the main thread.
 */

import { closeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { FrontOverview } from '../admin/api.ts'
import { RecordedRequests } from '../admin/recorded-requests.ts'
import type { UpstreamInfo } from '../admin/upstream-info.ts'
import { parseAddress } from '../base/address.ts'
import type { Certificate } from '../base/certificate.ts'
import { credentialsFor } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import { setReplacedBytes } from '../base/memory-budget.ts'
import { threadsByDefault } from '../base/resources.ts'
import type { World } from '../base/world.ts'
import { movingFile } from '../config/moving-store.ts'
import { privatePathsOf } from '../config/private-paths.ts'
import { usesAcme } from '../config/routes.ts'
import type { Config } from '../config/schema.ts'
import { withStickyNames } from '../config/upstream-names.ts'
import { virtualAddressesOf } from '../config/virtual-addresses.ts'
import { ForcedOut } from '../gossip/forced-out.ts'
import { PRESETS } from '../gossip/presets.ts'
import type { KnownMember, MemberChange, Membership } from '../gossip/types.ts'
import type { SickWatch } from '../member/sick-watch.ts'
import { isMachineUp } from '../net/machine-probe.ts'
import { type ServingSockets, servingSockets } from '../net/ring/transport.ts'
import { RateTable } from '../route/rate-table.ts'
import type { Peers } from '../wire/peers.ts'
import { DATA_BYTES_MAX } from '../wire/sessions/message-data.ts'
import type { Acme, AcmeFailures } from './acme/acme.ts'
import type { Challenge } from './acme/challenge.ts'
import { Board, BoardWriter, isVacated, takesTasks } from './balance/board.ts'
import { SharedCounts } from './balance/shared-counts.ts'
import type { NodeCopies } from './copies/node-copies.ts'
import { FileNotes } from './files/file-notes.ts'
import type { Inheritance } from './handover/handover.ts'
import { ReplacedWork } from './handover/replaced-work.ts'
import type { Heartbeat } from './handover/supervised.ts'
import { UpstreamStates } from './health/upstream-states.ts'
import { Certificates } from './listeners/certificates.ts'
import type { ListeningSocket } from './listeners/inherited.ts'
import {
  HAS_REUSE_PORT,
  type ListenerAddress,
  listenerKey,
  parseListener,
  probe,
  protocolOf,
} from './listeners/listen.ts'
import type { FrontStats, TrafficSum } from './metrics/metrics.ts'
import { READING_MS, TrafficHistory } from './metrics/traffic-history.ts'
import { FrontGates } from './overload/front-gates.ts'
import { type OverloadReport, overloadReport } from './overload/overload-status.ts'
import { ResponseWait, type WaitLimits } from './response-wait.ts'
import { RouteTable } from './routes/routes.ts'
import type { ShardConfig, TrafficReports } from './shards/shard-ipc.ts'
import { Shards } from './shards/shards.ts'
import { checkAccessFile } from './telemetry/access-log.ts'
import { SpanExporter } from './telemetry/span-exporter.ts'
import type { Dns } from './upstreams/upstream-names.ts'

interface FrontDeps {
  readonly log: Logger
  readonly world: World
  /** Started by the front, which leaves the cluster when it stops. */
  readonly membership: Membership
  /** Nodes read and change the store for the front. Undefined: it opens the store itself. */
  readonly peers?: Pick<Peers, 'call'>
  /** Resolves the names of upstreams; undefined: the resolver of the system. */
  readonly dns?: Dns
  readonly onRestart?: (shard: number) => void
  /** Learns how some requests to each node and upstream have fared. */
  readonly sickWatch?: Pick<SickWatch, 'observe'>
  /** Undefined: no keeper holds the listening sockets. */
  readonly heartbeat?: Pick<Heartbeat, 'closeListeners'> | undefined
  /** The limits of a wait for responses that began at `sinceMs`. */
  readonly waitLimits: (sinceMs: number) => WaitLimits
}

interface FrontInit {
  readonly config: Config
  readonly id: string
  /** From the process that this one replaces. The front then does not start gossip. */
  readonly inheritance?: Inheritance | undefined
  /** The inheritance is from the keeper, and no other process serves or gossips. */
  readonly isAlone?: boolean
  /** Started by `aries dev`. */
  readonly isDev?: boolean
  readonly warmsUp?: boolean
}

/**
 * How long a stop waits for requests. `patient`: for `front.drainTimeoutMs` or `finishTimeoutMs`. `prompt`: only for
 * `front.drainTimeoutMs`. `hurried`: the whole cluster stops.
 */
export type StopPace = 'patient' | 'prompt' | 'hurried'

/** The board is written this often, because its prices change with the age of the load reports. */
const BOARD_INTERVAL_MS = 100
/** Under `aries dev`, where loads are reported once a second. */
const DEV_BOARD_INTERVAL_MS = 500
/** Longest time for requests in flight when the whole cluster stops. It is short, because the operator waits. */
const HURRIED_GRACE_MS = 3_000
/** A node that runs has refuted a suspicion after this. */
const REFUTATION_MS = 300
/** The page is read every second, and a front may have 20,000 certificates. */
const CERTIFICATES_SHOWN_MAX = 20
/** No worker has an owner during the last step of the store's move to PostgreSQL, which reads the row of each worker. */
const STORE_MOVE_WAIT_MS = 60_000

export class Front {
  readonly #deps: FrontDeps
  readonly #id: string
  #config: Config
  #isStoreMoving: boolean
  #listeners: ListenerAddress[] = []
  readonly #board = new Board()
  readonly #rates = new RateTable()
  readonly #forcedOut = new ForcedOut()
  /** The nodes that the shards know as vacated. That depends on the load, whose changes gossip does not announce. */
  #vacated = new Set<string>()
  readonly #writer: BoardWriter
  readonly certificates: Certificates
  /** Undefined while no listener uses ACME. */
  #acme: Acme | undefined
  /** Undefined while the configuration has had no command. */
  #copies: NodeCopies | undefined
  #challenges: readonly Challenge[] = []
  readonly states: UpstreamStates
  readonly requests = new RecordedRequests()
  readonly spans: SpanExporter
  readonly files: FileNotes
  readonly #shards: Shards
  readonly replaced: ReplacedWork
  #replacedBytes = 0
  /** Undefined until the process stops or is replaced. */
  wait: ResponseWait | undefined
  /** `serveOn` has given the running responses their time. */
  #hasWaited = false
  sockets: ServingSockets = { name: 'node' }
  readonly #boardMs: number
  readonly #inheritance: Inheritance | undefined
  readonly #hasPredecessor: boolean
  #refreshing: NodeJS.Timeout | undefined
  readonly #gates: FrontGates
  readonly history: TrafficHistory
  #recording: NodeJS.Timeout | undefined
  #unsubscribe: () => void = () => {}
  /** Changes of the configuration are applied one after the other. */
  #configChange: Promise<void> = Promise.resolve()

  constructor(deps: FrontDeps, init: FrontInit) {
    const { log, world, dns } = deps
    this.#deps = deps
    this.#id = init.id
    this.#config = init.config
    this.#isStoreMoving = movingFile(init.config) !== undefined
    this.#writer = new BoardWriter({ board: this.#board, log })
    this.#inheritance = init.inheritance
    this.replaced = new ReplacedWork(init.inheritance?.reports)
    this.#hasPredecessor = init.inheritance !== undefined && !init.isAlone
    this.requests.setKeep(recordedMax(init.config))
    this.spans = new SpanExporter({ log, world }, { front: init.id })
    this.files = new FileNotes(log)
    this.spans.set(init.config.front.trace?.export)
    this.certificates = new Certificates(
      { log, changed: () => this.#applyCertificates() },
      init.inheritance,
    )
    this.states = new UpstreamStates(
      { log, world, dns, tellShards: (name, ...args) => this.#shards.tellAll(name, ...args) },
      init.inheritance,
    )
    this.#boardMs = init.isDev ? DEV_BOARD_INTERVAL_MS : BOARD_INTERVAL_MS
    const shards = shardsOf(init.config, init.isDev)
    if (shards < (init.config.front.shards ?? 1)) {
      deps.log.warn('front.shards is ignored: more than one shard needs Linux')
    }
    const counts = shards > 1 ? SharedCounts.buffer(shards) : undefined
    this.#gates = new FrontGates(world.clock, shards, init.inheritance?.gates)
    this.#shards = new Shards(
      {
        log,
        world,
        reports: this.#shardReports(),
        gates: this.#gates,
        onRestart: (shard) => {
          this.states.shardEnded(shard)
          deps.onRestart?.(shard)
        },
      },
      {
        count: shards,
        warmsUp: init.warmsUp === true,
        hasPredecessor: this.#hasPredecessor,
        withoutThreads: init.isDev === true && shards === 1,
        inherited: init.inheritance?.sockets ?? [],
        setup: () => ({
          front: this.#id,
          board: this.#board.buffer,
          counts,
          rates: this.#rates.buffer,
          nodes: this.#writer.views(deps.membership.members()),
          names: this.states.names,
          copies: this.states.copies,
          checked: this.states.checked(),
          down: this.states.down(),
          unhealthy: this.states.unhealthy(),
          draining: this.states.draining(),
          challenges: this.#challenges,
          config: this.#shardConfig(this.#config, this.#listeners),
        }),
      },
    )
    this.history = new TrafficHistory(this.#shards)
  }

  /**
   * Resolves when the front serves. Rejects with `ARIES_E_PORT_IN_USE`, naming the listener, or
   * with `ARIES_E_CONFIG`; then nothing is left running.
   */
  async start(): Promise<void> {
    const { membership } = this.#deps
    const { routes, listeners, accessLog } = this.#config
    const table = new RouteTable(routes)
    if (accessLog) await checkAccessFile(accessLog.file)
    await this.certificates.load(this.#config)
    const inherited = this.#inheritance
    const ports = new Map(inherited?.sockets.map(({ listener, port }) => [listener, port]))
    this.#listeners = await probeNew(listeners.map(parseListener), ports)
    closeUnused(inherited?.sockets ?? [], this.#listeners)
    await this.states.lookUp(table, this.#listeners)
    await this.#followCopies(this.#config)
    await this.#setAcme(this.#config)
    await this.#acme?.load()
    this.#refreshBoard()
    this.#unsubscribe = membership.onChange((change) => this.#memberChanged(change))
    // Both start threads, so they start at the same time.
    const [joined, listening] = await Promise.allSettled([
      this.#hasPredecessor ? undefined : membership.start(),
      this.#shards.start(),
    ])
    if (joined.status === 'rejected' || listening.status === 'rejected') {
      this.#unsubscribe()
      this.#acme?.stop()
      await this.#copies?.stop()
      if (joined.status === 'fulfilled' && !this.#hasPredecessor) await membership.leave()
      if (listening.status === 'fulfilled') await this.#shards.stop({ graceMs: 0 })
      throw joined.status === 'rejected'
        ? joined.reason
        : (listening as PromiseRejectedResult).reason
    }
    this.sockets = await servingSockets(this.#config.front.sockets)
    this.certificates.start()
    this.#warn()
    this.#acme?.start()
    this.#setStates(table)
    this.#refreshing = setInterval(() => this.#refreshBoard(), this.#boardMs)
    this.#recording = setInterval(() => {
      if (this.#isStoreMoving) this.#followStoreMove()
      if (!this.history.read()) return
      this.#gates.sweep()
      this.shareMemory()
    }, READING_MS)
    await this.states.awaitFirstChecks()
  }

  /**
   * Applies new routes, upstreams, limits and listeners. No connection is closed: those of a
   * removed listener continue. Rejects like `start`, and then nothing is applied.
   */
  setConfig(config: Config): Promise<void> {
    const changed = this.#configChange.then(() =>
      this.#apply({ ...config, ...withStickyNames(config, this.#config) }),
    )
    this.#configChange = changed.catch(() => {})
    return changed
  }

  /** The data for the process that replaces this one. The configuration cannot change until `unlock`. */
  async handOver(): Promise<{ inheritance: Inheritance; unlock: () => void }> {
    const { promise, resolve: unlock } = Promise.withResolvers<void>()
    const before = this.#configChange
    this.#configChange = promise
    await before
    const inheritance = {
      sockets: await this.#shards.sockets(),
      members: this.#deps.membership.members(),
      names: this.states.names,
      checked: this.states.checked(),
      unhealthy: this.states.unhealthy(),
      draining: this.states.draining(),
      certificates: this.certificates.held,
      acme: this.#acme?.texts,
      gates: this.#gates.learned,
    }
    return { inheritance, unlock }
  }

  /** Another process accepts new clients. Those of this one have `front.handoverTimeoutMs` to leave, or `finishTimeoutMs`. */
  async retire(): Promise<void> {
    const { handoverTimeoutMs: graceMs, handoverSpreadMs: spreadMs } = this.#config.front
    this.certificates.stop()
    this.#acme?.stop()
    await this.beginWait().close({ graceMs, spreadMs, responses: 'finish' })
    await this.#end()
  }

  /** The time for running responses counts from the first call. */
  beginWait(): ResponseWait {
    this.wait ??= new ResponseWait(this.#shards, this.#deps.waitLimits)
    return this.wait
  }

  /** Before `stop`: waits for the running responses, and goes on serving meanwhile, as long as `isWanted`. */
  async serveOn(isWanted: () => boolean): Promise<void> {
    const { drainTimeoutMs } = this.#config.front
    const replaced = (): number => this.replaced.responses
    this.#hasWaited = await this.beginWait().serveOn(drainTimeoutMs, replaced, isWanted)
  }

  /** Shortens `retire` to the times of a stop. */
  shortenDrain(pace: StopPace): Promise<void> {
    const { drainTimeoutMs } = this.#config.front
    return this.beginWait().close({
      graceMs: pace === 'hurried' ? Math.min(drainTimeoutMs, HURRIED_GRACE_MS) : drainTimeoutMs,
      // After `serveOn`, no other front serves, so the port must not stay closed for long.
      ...(pace === 'patient' && { responses: this.#hasWaited ? 'grace' : 'finish' }),
    })
  }

  /** Ends `retire` at once. */
  cutDrain(): Promise<void> {
    return this.beginWait().close({ graceMs: 0 })
  }

  /** Lets requests in flight finish. */
  async stop(pace: StopPace = 'patient'): Promise<void> {
    await this.#configChange
    const wait = this.beginWait()
    const requests = this.#shards.stats().inFlight
    const stopped = this.shortenDrain(pace)
    // Only now, because a client that is cut may connect again at once.
    if (this.#hasWaited)
      this.#shards.tellAll('cutAwaited', { waitedMs: Math.round(performance.now() - wait.sinceMs) })
    if (requests > 0)
      this.#deps.log.info(
        { requests, graceMs: wait.leftMs },
        'the front is stopping, and is waiting for requests in flight',
      )
    await stopped
    await this.#end()
    await this.#deps.membership.leave()
  }

  async #end(): Promise<void> {
    clearInterval(this.#refreshing)
    clearInterval(this.#recording)
    this.#unsubscribe()
    this.certificates.stop()
    this.#acme?.stop()
    this.states.stop()
    this.files.stop()
    await Promise.all([this.spans.stop(), this.#copies?.stop()])
  }

  /** The addresses of the listeners, in the order of the configuration, with the chosen ports. */
  addresses(): readonly ListenerAddress[] {
    return this.#listeners
  }

  listeningSockets(): Promise<ListeningSocket[]> {
    return this.#shards.sockets()
  }

  /** See `Shards.configuringMs`. */
  get configuringMs(): number | undefined {
    return this.#shards.configuringMs
  }

  get areShardsServing(): boolean {
    return this.#shards.areServing
  }

  get lacksCertificates(): boolean {
    return this.#acme?.lacksCertificates === true
  }

  get isWarmingUp(): boolean {
    return this.#shards.isWarmingUp
  }

  shards(): ReturnType<Shards['running']> {
    return this.#shards.running()
  }

  /** At most about a second old. */
  stats(): FrontStats {
    return this.#shards.stats()
  }

  countCutResponses(count: number): void {
    this.#shards.countCutResponses(count)
  }

  /** Makes the memory limits of all threads count the replaced processes. */
  shareMemory(): void {
    const bytes = this.replaced.memoryBytes
    if (bytes + this.#replacedBytes === 0) return
    this.#replacedBytes = bytes
    setReplacedBytes(bytes)
    this.#shards.tellAll('replaced', { bytes })
  }

  /** Traffic of each route and target, also at most about a second old. */
  traffic(): TrafficSum {
    return this.#shards.traffic().byName()
  }

  overload(): OverloadReport {
    return overloadReport(this.#config.routes, this.traffic(), this.history, this.#gates)
  }

  /** The state of each upstream, with its latency. The requests in flight include those of replaced processes. */
  upstreams(): UpstreamInfo[] {
    const replaced = this.replaced.inFlight()
    return this.states.list().map((info) => ({
      ...info,
      inFlight: info.inFlight + (replaced.get(info.url) ?? 0),
      p99Ms: this.history.p99MsOf(info.url),
    }))
  }

  overview(): FrontOverview {
    const { terms } = this.certificates
    const ends = this.certificates.ends().sort((a, b) => a.untilMs - b.untilMs)
    return {
      traffic: this.history.info(),
      listeners: this.#listeners.map((listener) => ({
        address: listener.name,
        ...(listener.label !== undefined && { name: listener.label }),
        protocol: protocolOf(listener),
        tls: terms.has(listener.name),
        connections: this.#shards.connectionsAt(listenerKey(listener)),
      })),
      certificates: { total: ends.length, firstToExpire: ends.slice(0, CERTIFICATES_SHOWN_MAX) },
    }
  }

  async #apply(config: Config): Promise<void> {
    const table = new RouteTable(config.routes)
    if (config.accessLog) await checkAccessFile(config.accessLog.file)
    const open = new Map(this.#listeners.map((each) => [listenerKey(each), each.port]))
    const listeners = await probeNew(config.listeners.map(parseListener), open)
    const before = this.#shardConfig(this.#config, this.#listeners)
    this.#isStoreMoving = movingFile(config) !== undefined
    await this.certificates.load(config)
    await this.states.lookUp(table, listeners)
    // The routes of both configurations need their copies until the shards have changed.
    const commands = new Map([...(this.#config.commands ?? []), ...(config.commands ?? [])])
    await this.#followCopies({ keys: this.#config.keys, commands })
    const kept = new Set(listeners.map(listenerKey))
    const removed = [...open.keys()].filter((key) => !kept.has(key))
    const configure = (): Promise<void> =>
      this.#shards.configure(this.#shardConfig(config, listeners), before)
    try {
      await (this.#deps.heartbeat?.closeListeners(removed, configure) ?? configure())
    } catch (thrown) {
      await this.certificates
        .load(this.#config)
        .finally(() => this.#setStates(new RouteTable(this.#config.routes)))
      throw thrown
    }
    this.#config = config
    this.#listeners = listeners
    this.requests.setKeep(recordedMax(config))
    this.spans.set(config.front.trace?.export)
    this.#setStates(table)
    this.#warn()
    await this.#followCopies(config)
    await this.#setAcme(config)
    await this.#acme?.reseal()
    this.#acme?.start()
    await this.states.awaitFirstChecks()
  }

  #setStates(table: RouteTable): void {
    this.states.set(table, this.#listeners, this.#config, this.certificates.upstreams)
  }

  #warn(): void {
    this.files.watch(this.#config)
    for (const words of this.#config.userFileWarnings ?? []) this.#deps.log.warn(words)
  }

  /** The code is loaded when the configuration has a command. */
  async #followCopies(config: Pick<Config, 'commands' | 'keys'>): Promise<void> {
    const { membership, peers, world } = this.#deps
    if (config.commands?.size && peers && this.#copies === undefined) {
      const { NodeCopies: Loaded } = await import('./copies/node-copies.ts')
      this.#copies = new Loaded({
        membership,
        peers,
        clock: world.clock,
        onChange: (copies) => this.states.setCopies(copies),
        count: (ids) => this.#shards.copyWork(ids),
        unhealthy: () => this.states.unhealthyCopies(),
        isStoreMoving: () => this.#isStoreMoving,
      })
    }
    await this.#copies?.setConfig(config)
  }

  /** The code of ACME is loaded when a listener uses it. */
  async #setAcme(config: Config): Promise<void> {
    if (usesAcme(config) && this.#acme === undefined) {
      const { Acme: Loaded } = await import('./acme/acme.ts')
      const copies = (await import('./acme/local-copies.ts')).localCopiesOf(this.#deps, config)
      const onIssued = (issued: ReadonlyMap<string, Certificate>): void => {
        this.certificates.setIssued(issued)
        void copies?.save(new Map([...this.#acme!.texts].filter(([name]) => issued.has(name))))
      }
      const onChallenges = (challenges: readonly Challenge[]): Promise<void> => {
        this.#challenges = challenges
        return this.#shards.setChallenges(challenges)
      }
      const copied = await copies?.read(config)
      const known = this.#inheritance?.acme ?? copied
      this.#acme = new Loaded({ ...this.#deps, onIssued, onChallenges }, { config, known })
    }
    this.#acme?.set(config)
  }

  certificateNotes(): string[] {
    return [...this.certificates.notes(), ...(this.#acme?.notes() ?? [])]
  }

  /** Failed attempts to obtain certificates. */
  acmeFailures(): AcmeFailures[] {
    return this.#acme?.failures() ?? []
  }

  #applyCertificates(): void {
    const apply = async (): Promise<void> => {
      const config = this.#shardConfig(this.#config, this.#listeners)
      await this.#shards.configure(config, config)
      this.#setStates(new RouteTable(this.#config.routes))
    }
    this.#configChange = this.#configChange.then(apply).catch((error: unknown) => {
      this.#deps.log.error(
        { err: error },
        'the new certificates could not be applied, so clients may still get the old certificates; correct the cause in `err`, and restart the front',
      )
    })
  }

  #shardConfig(config: Config, listeners: readonly ListenerAddress[]): ShardConfig {
    const { terms, upstreams } = this.certificates
    return {
      listeners: listeners.map((listener) => ({ ...listener, tls: terms.get(listener.name) })),
      routes: config.routes,
      upstreamTls: upstreams,
      front: { ...config.front, ownerTimeoutMs: this.#ownerTimeoutMs(config) },
      accessLog: config.accessLog,
      pushedFiles: config.pushedFiles,
      privatePaths: privatePathsOf(config),
      bodyLimits: {
        task:
          config.pool.bodyBytesMax === undefined
            ? { bytesMax: config.front.bodyBytesMax, setting: 'front.bodyBytesMax' }
            : { bytesMax: config.pool.bodyBytesMax, setting: 'pool.bodyBytesMax' },
        worker: { bytesMax: config.host.bodyBytesMax, setting: 'host.bodyBytesMax' },
      },
      messageBytesMax: Math.min(config.host.messageBytesMax, DATA_BYTES_MAX),
      balance: config.balance,
      outliers: config.outliers,
      health: config.health,
      placementCandidates: config.placement.candidates,
      virtualAddresses: virtualAddressesOf(config.map).map(({ address }) => address),
      tokens: credentialsFor(config),
      logLevel: this.#deps.log.level,
    }
  }

  #ownerTimeoutMs({ front }: Config): number {
    return Math.max(front.ownerTimeoutMs, this.#isStoreMoving ? STORE_MOVE_WAIT_MS : 0)
  }

  #followStoreMove(): void {
    const follow = async (): Promise<void> => {
      if (!this.wait && movingFile(this.#config) === undefined) await this.#apply(this.#config)
    }
    this.#configChange = this.#configChange.then(follow).catch(() => {})
  }

  #refreshBoard(): void {
    const members = this.#deps.membership.members()
    this.#writer.refresh(members, performance.now(), this.#ownerTimeoutMs(this.#config))
    const changed = members.filter((member) => isVacated(member) !== this.#vacated.has(member.id))
    if (changed.length === 0) return
    this.#vacated = new Set(members.filter(isVacated).map(({ id }) => id))
    this.#shards.tellAll('nodes', { nodes: this.#writer.views(changed) })
  }

  #memberChanged({ member, before }: MemberChange): void {
    this.#refreshBoard()
    const nodes = this.#writer.views([member])
    if (nodes.length > 0) this.#shards.tellAll('nodes', { nodes })
    this.#copies?.onMembersChanged()
    const { role, state, id } = member
    if (role === 'node' && before !== undefined && state !== before) void this.#tellSilence(member)
    if (role !== 'node') return
    const dead = this.#forcedOut.onChange(member) || state === 'unreachable'
    if (dead || state === 'left') this.#shards.tellAll('down', { node: id, dead })
  }

  /** Frees the requests that wait for a silent node, if another one can take its place. New ones avoid it by the board. */
  async #tellSilence({ id, state, version, host, gossipPort: port }: KnownMember): Promise<void> {
    const { membership } = this.#deps
    const probeMs = 2 * PRESETS[this.#config.gossip.preset].probeTimeoutMs
    if (state === 'suspect') await sleep(REFUTATION_MS, undefined, { ref: false })
    else if (state !== 'unreachable' || (await isMachineUp({ host, port }, probeMs))) return
    const now = membership.member(id)
    if (now?.state !== state || now.version !== version || !membership.members().some(takesTasks))
      return
    this.#shards.tellAll('silent', {
      node: id,
      silence: state === 'suspect' ? state : 'machine-dead',
    })
  }

  #shardReports(): TrafficReports {
    return {
      ...this.states.reports,
      refused: ({ node }) => this.#deps.membership.reportRefused(node),
      'pool-failed': ({ node }) => {
        this.#writer.failed(node, performance.now())
        this.#refreshBoard()
      },
      samples: ({ targets }) => {
        for (const [target, outcomes] of targets) this.#deps.sickWatch?.observe(outcomes, target)
      },
      requests: ({ shard, recorded }) => {
        this.requests.add(shard, recorded)
        this.spans.add(recorded.exported, recorded.dropped)
      },
    }
  }
}

function recordedMax({ front }: Config): number {
  return front.explain?.keep ?? 0
}

function shardsOf({ front }: Config, isDev = false): number {
  if (!HAS_REUSE_PORT) return 1
  // Each thread has 20 MB, and a developer's machine may have many cores.
  if (isDev) return front.shards ?? 1
  return front.shards ?? threadsByDefault(1 / 2)
}

/** `wanted` with the ports of the listeners that are already open. Checks that the others are free. */
export async function probeNew(
  wanted: readonly ListenerAddress[],
  open: ReadonlyMap<string, number>,
): Promise<ListenerAddress[]> {
  const held = [...open.keys()].flatMap((key) => parseAddress(key.split(' ')[1]!) ?? [])
  const probed = await probe(
    wanted.filter((each) => !open.has(listenerKey(each))),
    held,
  )
  const fresh = new Map(probed.map((listener) => [listenerKey(listener), listener.port]))
  return wanted.map((listener) => {
    const key = listenerKey(listener)
    return { ...listener, port: open.get(key) ?? fresh.get(key) ?? listener.port }
  })
}

/** Closes the sockets of listeners that are no longer in the configuration. */
function closeUnused(
  inherited: readonly ListeningSocket[],
  listeners: readonly ListenerAddress[],
): void {
  const used = new Set(listeners.map(listenerKey))
  for (const { listener, fd } of inherited) if (!used.has(listener)) closeSync(fd)
}
