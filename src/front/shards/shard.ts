/**
 * One event loop of the front. It accepts clients, routes requests and forwards them. It runs no
 * gossip and no user code.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { plainAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { Tokens } from '../../base/keys.ts'
import type { Logger } from '../../base/log.ts'
import { MEMORY_FOR, setReplacedBytes } from '../../base/memory-budget.ts'
import type { Port } from '../../base/port.ts'
import { realWorld } from '../../base/world.ts'
import type { Connection, Transport } from '../../net/connection.ts'
import { reset } from '../../net/reset.ts'
import { cachedNowMs } from '../../net/time.ts'
import type { TargetHealth } from '../../placement/request-chooser.ts'
import { type AddressCheck, compileAddressCheck } from '../../route/options/access.ts'
import { RateTable } from '../../route/rate-table.ts'
import { ROUND_MS } from '../../sickness/verdict.ts'
import { Links } from '../../wire/links.ts'
import { Owners, type OwnersInit } from '../../wire/owners.ts'
import type { Silence } from '../../wire/repeating.ts'
import { ClientSessions, type SessionsLimits } from '../../wire/sessions/client-sessions.ts'
import type { Challenge } from '../acme/challenge.ts'
import type { AddressConnections } from '../addresses/connections.ts'
import { Balancing } from '../balance/balancing.ts'
import { Board, type NodeView } from '../balance/board.ts'
import { NewWorkers } from '../balance/new-workers.ts'
import { Nodes } from '../balance/nodes.ts'
import { SharedCounts } from '../balance/shared-counts.ts'
import type { WorkerBalance } from '../balance/worker.ts'
import type { KnownCopies } from '../copies/known-copies.ts'
import { Engine, LASTING_GRACE_MS } from '../forward/engine.ts'
import { certificateFaultOf, identityHeaders } from '../listeners/client-auth.ts'
import type { ListenerAddress } from '../listeners/listen.ts'
import { protocolOf } from '../listeners/listen.ts'
import { Listeners } from '../listeners/listeners.ts'
import { Meters } from '../metrics/meters.ts'
import { emptyStats, type ShardStats } from '../metrics/metrics.ts'
import type { GateNews } from '../overload/gate-messages.ts'
import { ShardGates } from '../overload/shard-gates.ts'
import { connectTimeoutOf } from '../plan/time-limits.ts'
import { backendsIn, upstreamsOf } from '../routes/configured-upstreams.ts'
import { type PlannerInit, RoutePlanner } from '../routes/planner.ts'
import { RouteTable } from '../routes/routes.ts'
import { Shedder } from '../routes/shedder.ts'
import { TcpClients } from '../sessions/tcp-clients.ts'
import { WebSocketClients } from '../sessions/websocket-clients.ts'
import { AccessLog } from '../telemetry/access-log.ts'
import { Recorder } from '../telemetry/recorder.ts'
import { formerNames } from '../upstreams/former-names.ts'
import { Resolver } from './resolver.ts'
import { type CertificateLists, unpackCertificates } from './sent-certificates.ts'
import type { ServedToShard, ShardConfig, ShardSetup, StopTerms } from './shard-ipc.ts'
import { TcpProxy } from './tcp-proxy.ts'

const STATS_INTERVAL_MS = 1_000

interface ShardDeps {
  readonly transport: Transport
  readonly log: Logger
  readonly mainThread: Port<ServedToShard>
}

export class Shard {
  readonly #deps: ShardDeps
  readonly #index: number
  readonly #shardCount: number
  #config: ShardConfig
  #table: RouteTable
  readonly #stats: ShardStats = emptyStats()
  readonly #meters = new Meters()
  readonly #gates = new ShardGates((events) => this.#deps.mainThread.tell('gates', { events }))
  readonly #tokens: Tokens
  readonly #links: Links
  readonly #nodes: Nodes
  readonly #owners: Owners
  readonly #resolver: Resolver
  readonly #balancing: Balancing
  readonly #sessions: ClientSessions
  readonly #webSockets: WebSocketClients
  readonly #tcpClients: TcpClients
  readonly #workerBalance: WorkerBalance
  readonly #planner: RoutePlanner
  readonly #shedder: Shedder
  readonly #accessLog: AccessLog
  readonly #recorder: Recorder
  readonly #engine: Engine
  readonly #tcpProxy: TcpProxy
  readonly #listeners: Listeners
  readonly #addressChecks = new WeakMap<ListenerAddress, AddressCheck | undefined>()
  #hadQueued = false
  /** Undefined while the map has had no virtual address. */
  #addressConnections: AddressConnections | undefined
  #reporting: NodeJS.Timeout | undefined
  #sampling: NodeJS.Timeout | undefined
  #released: Promise<void> | undefined

  /** Throws `ARIES_E_CONFIG` when the routes cannot be served. */
  constructor(deps: ShardDeps, setup: ShardSetup) {
    const { log, mainThread, transport } = deps
    const { random } = realWorld
    const { config } = setup
    const stats = this.#stats
    stats.ringShards = transport.name === 'io_uring' ? 1 : 0
    const meters = this.#meters
    const board = new Board(setup.board)
    this.#deps = deps
    this.#config = config
    this.#tokens = new Tokens(config.tokens)
    const links = new Links(transport, this.#tokens)
    this.#links = links
    this.#nodes = new Nodes({ board, random })
    this.#resolver = new Resolver(
      { nodes: this.#nodes, onRefused: (node) => mainThread.tell('refused', { node }) },
      { links, connectTimeoutMs: connectTimeoutOf(config.front.connectTimeoutMs) },
    )
    this.#owners = new Owners(
      {
        world: realWorld,
        resolve: (...asked) => this.#resolver.resolve(...asked),
      },
      ownersLimits(config),
    )
    this.#setNodes(setup.nodes)
    this.#balancing = new Balancing(
      {
        log,
        random,
        board,
        nodes: this.#nodes,
        stats,
        meters,
        counts: setup.counts && new SharedCounts(setup.counts, setup.shard),
        onPoolFailed: (node) => mainThread.tell('pool-failed', { node }),
        onUpstreamFailed: (url, why) => mainThread.tell('upstream-failed', { url, why }),
        onUpstreamInRow: (url, rule, count) =>
          mainThread.tell('upstream-in-row', { url, rule, count }),
        onUpstreamRecovered: (url) => mainThread.tell('upstream-recovered', { url }),
      },
      config.balance,
    )
    this.#balancing.upstreams.setRules(config.outliers, config.health)
    this.#balancing.upstreams.dismissals.spreadMs = config.front.handoverSpreadMs
    this.#index = setup.shard
    this.#shardCount = setup.shardCount
    this.#sessions = new ClientSessions(
      { log, links, owners: this.#owners, stats, samplerOf: (node) => meters.messageSampler(node) },
      {
        front: setup.front,
        shard: setup.shard,
        boot: setup.boot,
        takesPings: true,
        hasPredecessor: setup.hasPredecessor === true,
      },
      sessionsLimits(config),
    )
    this.#webSockets = new WebSocketClients({ log, sessions: this.#sessions, stats }, config)
    this.#tcpClients = new TcpClients({
      log,
      sessions: this.#sessions,
      stats,
      idleTimeoutMs: () => this.#config.front.tunnelIdleTimeoutMs,
    })
    this.#shedder = new Shedder(random, config.front.shedLagMs)
    const table = new RouteTable(config.routes)
    this.#table = table
    this.#balancing.upstreams.setNames(setup.names)
    if (setup.copies) this.#balancing.upstreams.setCopies(setup.copies)
    this.#balancing.upstreams.set(upstreamsOf(table, config.listeners), config.upstreamTls)
    this.#balancing.upstreams.setChecked(setup.checked)
    for (const url of setup.unhealthy) this.#balancing.upstreams.setHealth(url, 'unhealthy')
    for (const url of setup.down) this.#balancing.upstreams.setDown(url, true)
    for (const { url, boundMs } of setup.draining) this.#balancing.upstreams.setDrain(url, boundMs)
    this.#workerBalance = {
      owners: this.#owners,
      newWorkers: new NewWorkers({ board, nodes: this.#nodes }, config.placementCandidates),
      stats,
      meters,
      token: this.#tokens.sent,
      timeoutMs: config.front.ownerTimeoutMs,
    }
    this.#planner = new RoutePlanner(
      {
        log,
        balancing: this.#balancing,
        workers: this.#workerBalance,
        webSockets: this.#webSockets,
        stats,
        meters,
        random,
        rates: new RateTable(setup.rates),
        shedder: this.#shedder,
        gates: this.#gates,
      },
      routesOf(config, table, this.#tokens.sent),
    )
    this.#accessLog = new AccessLog({ log, random }, { front: setup.front, shard: setup.shard })
    this.#accessLog.set(config.accessLog)
    const { hooks } = this.#accessLog
    this.#recorder = new Recorder({ random, log }, { front: setup.front, shard: setup.shard })
    this.#recorder.set(config.front)
    this.#engine = new Engine(
      { transport, links, planner: this.#planner, log, stats, hooks, recorder: this.#recorder },
      setup,
      config.front,
    )

    this.#tcpProxy = new TcpProxy(
      { transport, log, balancing: this.#balancing, stats },
      config.front,
    )
    this.#tcpProxy.setListeners(config.listeners)
    this.#listeners = new Listeners(
      {
        transport,
        log,
        stats,
        hasRoom: () => MEMORY_FOR.connections.admits(this.connections),
        handshakeTimeoutMs: () => this.#config.front.headTimeoutMs,
        onGone: (admission) => this.#engine.dismiss(admission),
        onClient: (socket, address, admission) => {
          if (protocolOf(address) === 'tcp') this.#acceptTcp(socket, address)
          else this.#engine.accept(socket, address.http2 && address.tls === undefined, admission)
        },
      },
      { inherited: setup.inherited },
    )
    this.#setChallenges(setup.challenges)
  }

  #acceptTcp(client: Connection, listener: ListenerAddress): void {
    const { name, label = name, upstreams, worker } = listener
    const checks = this.#addressChecks
    if (!checks.has(listener)) checks.set(listener, compileAddressCheck(listener, 'listener'))
    const fault = certificateFaultOf(client)
    const error =
      checks.get(listener)?.(plainAddress(client.remoteAddress ?? '')) ??
      (fault === undefined ? undefined : new AriesError('ARIES_E_CERTIFICATE_REQUIRED', fault))
    const outcome = { target: worker?.class ?? '', attempts: 0, ...(error && { error }) }
    this.#accessLog.follow(client, label, outcome)
    if (error !== undefined) reset(client.on('error', () => {}))
    else if (worker !== undefined) this.#tcpClients.accept(client, worker)
    else this.#tcpProxy.accept(client, { ...listener, upstreams: upstreams! }, outcome)
  }

  /** Open connections of clients, of all kinds. */
  get connections(): number {
    const { connections, tcpConnections, sessions } = this.#stats
    return connections + tcpConnections + sessions
  }

  /** Requests that have ended since the start. */
  get requests(): number {
    const counts = Object.values(this.#stats.requests).flatMap((byStatus) =>
      Object.values(byStatus),
    )
    return counts.reduce((sum, count) => sum + count)
  }

  /** Resolves when the shard serves; throws `ARIES_E_PORT_IN_USE`. */
  async start(): Promise<void> {
    await this.#watchAddresses(this.#config)
    await this.#listeners.set(this.#ownListeners(this.#config))
    this.#reporting = setInterval(() => {
      this.report()
      if (this.#sampling === undefined) this.#reportSamples()
      // The timer of the shedder only runs while there are clients.
      if (this.#stats.connections > 0) this.#shedder.start()
      else this.#shedder.stop()
    }, STATS_INTERVAL_MS)
  }

  /** The timer only runs while there are requests. */
  #reportSamples(): void {
    const targets = this.#meters.takeOutcomes(cachedNowMs(), this.#shardCount)
    this.#sampling = undefined
    if (targets.length === 0) return
    this.#deps.mainThread.tell('samples', { targets })
    this.#sampling = setTimeout(() => this.#reportSamples(), ROUND_MS)
  }

  /** What the main thread may call or tell. Its side takes the types from this table. */
  readonly methods = {
    /** If it rejects, nothing was applied. */
    config: ({ config, certificates }: { config: ShardConfig; certificates?: CertificateLists }) =>
      this.#reload(certificates ? unpackCertificates(config, certificates, this.#config) : config),
    /** New nodes, and those whose addresses changed. */
    nodes: ({ nodes }: Pick<ShardSetup, 'nodes'>) => {
      for (const { id, slot } of nodes) {
        // Another node had this slot.
        if (this.#nodes.slotOf(id) === undefined) this.#balancing.renewNode(slot)
      }
      this.#setNodes(nodes)
    },
    /**
     * Gossip found the node dead or gone: links to it are over. A node that has left (`dead` is
     * false) still answers the requests that it has; a dead one does not.
     */
    silent: ({ node, silence }: { node: string; silence: Silence }) =>
      this.#engine.targetSilent(node, silence),
    down: ({ node, dead }: { node: string; dead: boolean }) => this.#nodeDown(node, dead),
    names: ({ names }: Pick<ShardSetup, 'names'>) => {
      this.#balancing.upstreams.setNames(names)
      this.#balancing.cutClients()
    },
    copies: ({ copies }: { copies: KnownCopies }) => {
      this.#balancing.upstreams.setCopies(copies)
      this.#balancing.upstreamBalance.queues.advance()
    },
    /** Also ends what would keep a closing copy from stopping. */
    'copy-work': ({ ids }: { ids: readonly string[] }) =>
      this.#balancing.upstreams.takeWork(ids, (id) => this.#engine.closeIdleOf(id)),
    gates: (news: GateNews) => this.#gates.receive(news),
    /** All running ACME challenges. */
    challenges: ({ challenges }: Pick<ShardSetup, 'challenges'>) => this.#setChallenges(challenges),
    /** `url`: of one server, see `serverId`. */
    health: ({ url, health }: { url: string; health: TargetHealth }) => {
      this.#balancing.upstreams.setHealth(url, health)
    },
    /** `boundMs`: how long bound clients may stay. Undefined: the drain has ended. */
    drain: ({ url, boundMs }: { url: string; boundMs: number | undefined }) => {
      this.#balancing.upstreams.setDrain(url, boundMs)
      this.#balancing.cutClients()
    },
    /** See `Upstream.isUnchecked`. */
    checked: ({ ids }: { ids: readonly string[] }) => {
      if (!this.#balancing.upstreams.setChecked(ids)) return
      this.#balancing.cutClients()
      this.#balancing.upstreamBalance.queues.advance()
    },
    /** See `Upstream.isCheckLate`. */
    'check-late': ({ ids }: { ids: readonly string[] }) => {
      if (this.#balancing.upstreams.setCheckLate(ids))
        this.#balancing.upstreamBalance.queues.advance()
    },
    /** See `Upstream.isDown`. */
    'server-down': ({ url, isDown }: { url: string; isDown: boolean }) => {
      this.#balancing.upstreams.setDown(url, isDown)
      this.#balancing.cutClients()
    },
    /** See `Engine.awaitRunning`. */
    awaitRunning: () => this.#engine.awaitRunning(),
    countAwaited: () => this.#engine.countAwaited(),
    cutAwaited: ({ waitedMs }: { waitedMs: number }) => this.#engine.cutAwaited(waitedMs),
    /** The memory of the replaced processes of this front. */
    replaced: ({ bytes }: { bytes: number }) => setReplacedBytes(bytes),
    sockets: () => this.#deps.mainThread.tell('sockets', { sockets: this.#listeners.sockets() }),
  }

  async #watchAddresses({ virtualAddresses = [], front }: ShardConfig): Promise<void> {
    if (virtualAddresses.length > 0 && this.#addressConnections === undefined) {
      const { AddressConnections: Loaded } = await import('../addresses/connections.ts')
      this.#addressConnections = new Loaded({
        ...this.#deps,
        listeners: this.#listeners,
        engine: this.#engine,
        sessions: this.#sessions,
        webSockets: this.#webSockets,
        tcpClients: this.#tcpClients,
      })
    }
    this.#addressConnections?.set(virtualAddresses, front.moveTls)
  }

  /** Also called when the state of a node changes. */
  #setNodes(nodes: readonly NodeView[]): void {
    this.#nodes.set(nodes)
    for (const node of nodes) this.#owners.setDeadHosts(node.id, this.#nodes.goneHosts(node))
    this.#prepareLinks(nodes)
  }

  #prepareLinks(nodes: readonly (NodeView | undefined)[]): void {
    for (const node of nodes) {
      if (node === undefined || this.#nodes.goneHosts(node) === 'all') continue
      const { id, host, dataPort, poolPort, hostPorts } = node
      this.#resolver.prepare()
      for (const port of [dataPort, poolPort, ...hostPorts]) {
        if (port > 0) this.#links.prepare({ node: id, host, port })
      }
    }
  }

  #setChallenges(challenges: readonly Challenge[]): void {
    this.#planner.setChallenges(challenges)
    this.#listeners.setChallenges(challenges)
  }

  /** Shards cannot share a Unix socket, so the first shard has all of them. */
  #ownListeners({ listeners }: ShardConfig): readonly ListenerAddress[] {
    return this.#index === 0
      ? listeners
      : listeners.filter(({ unixMode }) => unixMode === undefined)
  }

  #nodeDown(node: string, dead: boolean): void {
    const slot = this.#nodes.slotOf(node)
    if (slot !== undefined) this.#balancing.renewNode(slot)
    this.#sessions.nodeDown(node)
    if (!dead) return
    this.#links.nodeDown(node)
    this.#resolver.nodeDown(node)
    this.#engine.targetDown(node)
    this.#tcpProxy.nodeDown(node)
  }

  /** Lets running requests finish. `spreadMs`: another process takes over, and clients move there in this time. */
  async stop({ graceMs, spreadMs, finishMs }: StopTerms): Promise<void> {
    const isReplaced = spreadMs !== undefined
    const startMs = performance.now()
    const handshakesOver = this.#listeners.close(isReplaced)
    // A silent client must not use up the time that the others need to move.
    if (isReplaced)
      await Promise.race([handshakesOver, sleep(graceMs / 2, undefined, { ref: false })])
    const waitedMs = Math.floor(performance.now() - startMs)
    const leftMs = Math.max(0, graceMs - waitedMs)
    const lastingMs = isReplaced ? leftMs : Math.min(leftMs, LASTING_GRACE_MS)
    const dismissed = isReplaced && this.#sessions.dismiss(Math.min(spreadMs, leftMs))
    await Promise.all([
      this.#engine.close(leftMs, isReplaced, finishMs && finishMs - waitedMs),
      Promise.resolve(dismissed).then(() => this.#sessions.close(lastingMs)),
      this.#tcpProxy.close(lastingMs),
    ])
    // `stop` may be called again with a shorter `graceMs`.
    this.#released ??= this.#release()
    await this.#released
  }

  async #release(): Promise<void> {
    this.#links.close()
    clearInterval(this.#reporting)
    clearTimeout(this.#sampling)
    this.#shedder.stop()
    this.#webSockets.stop()
    this.#owners.close()
    this.#balancing.close()
    this.#addressConnections?.close()
    await Promise.all([this.#resolver.close(), this.#accessLog.close()])
    this.report()
  }

  report(): void {
    Object.assign(this.#stats, this.#owners.stats())
    this.#deps.mainThread.tell('stats', {
      stats: this.#stats,
      traffic: this.#meters.rows(),
      connections: this.#listeners.connections.snapshot(),
    })
    const recorded = this.#recorder.take()
    if (recorded !== undefined) {
      this.#deps.mainThread.tell('requests', { shard: this.#index, recorded })
    }
    const queued = this.#balancing.upstreamBalance.queues.lengths()
    if (queued.size > 0 || this.#hadQueued)
      this.#deps.mainThread.tell('queued', { shard: this.#index, queued })
    this.#hadQueued = queued.size > 0
    const outcomes = this.#balancing.upstreams.outcomes()
    if (outcomes.length > 0) {
      this.#deps.mainThread.tell('outcomes', { shard: this.#index, outcomes })
    }
  }

  async #reload(config: ShardConfig): Promise<void> {
    const table = new RouteTable(config.routes)
    const before = upstreamsOf(this.#table, this.#config.listeners)
    const oldBackends = backendsIn(this.#table, this.#config.listeners)
    const backends = backendsIn(table, config.listeners)
    try {
      this.#balancing.upstreams.setRules(config.outliers, config.health)
      this.#balancing.upstreams.dismissals.spreadMs = config.front.handoverSpreadMs
      const { upstreamTls } = config
      const wanted = upstreamsOf(table, config.listeners)
      // The old upstreams stay until the listeners have changed.
      this.#balancing.upstreams.set(wanted, upstreamTls, before, formerNames(oldBackends, backends))
      await this.#listeners.set(this.#ownListeners(config))
      this.#balancing.upstreams.dropRemoved()
      this.#table = table
      this.#config = config
      this.#balancing.setLimits(config.balance)
      this.#tokens.set(config.tokens)
      const token = this.#tokens.sent
      this.#workerBalance.token = token
      this.#workerBalance.timeoutMs = config.front.ownerTimeoutMs
      this.#workerBalance.newWorkers.candidates = config.placementCandidates
      this.#balancing.forgetGroups()
      this.#planner.setRoutes(routesOf(config, table, token))
      this.#tcpProxy.setListeners(config.listeners)
      this.#balancing.cutClients()
      this.#accessLog.set(config.accessLog)
      this.#recorder.set(config.front)
      this.#engine.setLimits(config.front)
      this.#shedder.setLagMax(config.front.shedLagMs)
      this.#tcpProxy.setLimits(config.front)
      this.#owners.setLimits(ownersLimits(config))
      this.#sessions.setLimits(sessionsLimits(config))
      this.#webSockets.setLimits(config)
      await this.#watchAddresses(config)
    } catch (thrown) {
      this.#balancing.upstreams.set(
        before,
        this.#config.upstreamTls,
        [],
        formerNames(backends, oldBackends),
      )
      throw thrown
    }
  }
}

function ownersLimits({ front }: ShardConfig): OwnersInit {
  return {
    waitingMax: front.waitingMax,
    timeoutMs: front.ownerTimeoutMs,
    areDeclared: true,
    settings: { waitingMax: 'front.waitingMax', timeoutMs: 'front.ownerTimeoutMs' },
  }
}

function routesOf(config: ShardConfig, table: RouteTable, token: string): PlannerInit {
  const {
    bodyLimits,
    front,
    listeners,
    pushedFiles,
    privatePaths = { files: [], folders: [] },
  } = config
  const subjectHeaders = listeners.flatMap(({ tls }) => identityHeaders(tls?.clientAuth))
  return { table, token, bodyLimits, front, subjectHeaders, pushedFiles, privatePaths }
}

function sessionsLimits({ front }: ShardConfig): SessionsLimits {
  return { ...front, connectTimeoutMs: connectTimeoutOf(front.connectTimeoutMs) }
}
