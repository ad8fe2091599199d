import { setTimeout as sleep } from 'node:timers/promises'
import { stoppingText } from '../admin/finishing-text.ts'
import type { ReplacedOrders, ReplacedReport } from '../admin/replaced-report.ts'
import type { AdminServer } from '../admin/server.ts'
import { formatAddress } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { FinishTime } from '../base/finish-time.ts'
import { limitReached } from '../base/limits.ts'
import type { Logger } from '../base/log.ts'
import { residentBytes } from '../base/resources.ts'
import { sendSignal } from '../base/signals.ts'
import { VERSION } from '../base/version.ts'
import { warmsUp } from '../base/warm-up.ts'
import { realWorld } from '../base/world.ts'
import { ownEntry } from '../config/own-entry.ts'
import { needsNodes, worksWithoutNodes } from '../config/routes.ts'
import type { Running, RunOptions } from '../config/running.ts'
import type { Config } from '../config/schema.ts'
import { adminBindOf, adminHostOf } from '../config/text/places.ts'
import { createAdminServer, createMember, type ProcessMember } from '../member/process-parts.ts'
import { raiseOwnSession } from '../programs/session-priority.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import type { VirtualAddresses } from './addresses/virtual-addresses.ts'
import { Front, type StopPace } from './front.ts'
import { reportCuts } from './handover/cut-reports.ts'
import type { Inheritance, InheritedAddresses } from './handover/handover.ts'
import { Predecessor, type ReplacedProcess } from './handover/predecessor.ts'
import { CUT_SIGNAL, limitReplaced, REPLACED_MAX } from './handover/replaced-processes.ts'
import { isSuccessor, Successor } from './handover/successor.ts'
import { Heartbeat, IS_SUPERVISED, type Recovery } from './handover/supervised.ts'
import { reportWork } from './handover/work-reports.ts'
import { KeptDrains } from './health/kept-drains.ts'
import { FRONT_METRICS } from './metric-tables.ts'
import type { WaitLimits } from './response-wait.ts'
import { SickFront } from './sick-front.ts'

/** Nodes often start at the same time as the front, so it waits for them before it accepts clients. */
const NODES_WAIT_MS = 5_000

/** Longest time for admin requests in flight before another process takes over the port. */
const ADMIN_GRACE_MS = 1_000
/** Reason for `stop`: the successor has ended, so this process is no longer needed as its keeper. */
const SUCCESSOR_ENDED = 'successor-gone'
/** Reason for `stop`: the process that was started first has ended. */
const KEEPER_ENDED = 'keeper-gone'
const CLUSTER_STOPS = 'cluster-stops'
const REMOVED = 'removed-from-map'
/** How often a stopping front that still serves asks whether another front is ready. */
const OTHERS_MS = 1_000

const askFronts = () => import('../admin/ask-fronts.ts')

/** After a crash, a service manager can start the front again only when all its processes have ended. */
function paceAfter(exitCode: number): StopPace {
  return exitCode === 0 ? 'patient' : 'prompt'
}

/** Builds and starts a front that the map declares or that joins: gossip, shards and admin API. */
export async function runFront(options: RunOptions, recovered?: Recovery): Promise<Running> {
  let running: RunningFront | undefined
  let successor: Successor | undefined
  let inheritance: Inheritance | undefined
  const member = await createMember('front', options, ownEntry('front', options), async () => {
    if (isSuccessor()) successor = new Successor(() => void running?.stop(KEEPER_ENDED, 'prompt'))
    inheritance = await successor?.inherit()
    return inheritance?.members
  })
  running = new RunningFront(member, options, successor, inheritance ?? recovered)
  await running.start(options.config, recovered?.isDrained === true)
  return running
}

/** The process of a front. It may end long after another process has replaced it (ADR 27). */
class RunningFront implements Running {
  readonly #member: ProcessMember
  readonly #log: Logger
  readonly #isDev: boolean
  /** Undefined: this process replaces no other. */
  readonly #successor: Successor | undefined
  readonly #front: Front
  readonly #keptDrains: KeptDrains
  readonly #admin: AdminServer
  readonly #predecessor: Predecessor
  readonly #heartbeat = IS_SUPERVISED
    ? new Heartbeat({
        sockets: () => this.#front.listeningSockets(),
        configuringMs: () => this.#front.configuringMs,
        draining: () => this.#front.states.draining(),
        isDrained: () => this.#isDrained,
      })
    : undefined
  readonly #stopped = Promise.withResolvers<number>()
  /** Resolves when the whole front stops or has crashed, after this process was replaced. */
  readonly #ending = Promise.withResolvers<unknown>()
  /** Undefined while the map has none, and in a front that has joined. */
  #addresses: VirtualAddresses | undefined
  #addressChange: Promise<void> = Promise.resolve()
  /** As `VirtualAddresses.isDrained`, but also while the addresses are paused for a handover. */
  #isDrained = false
  /** This process accepts clients, which it may still do while it stops. */
  #isServing = false
  /** Undefined: the front does not stop. */
  #stopPace: StopPace | undefined
  /** The newest value, also after this process has stopped taking other changes. */
  #finishTimeoutMs: number
  readonly #finishTime = new FinishTime(
    { nowMs: () => performance.now() },
    () => this.#finishTimeoutMs,
  )
  /** Why the last attempt to replace this process failed. */
  #failure: string | undefined
  #replacing: Promise<unknown> = Promise.resolve()
  #replaced: ReplacedProcess | undefined
  /** Pids of the processes before this one that may still finish responses, oldest first. */
  #earlierPids: readonly number[]

  constructor(
    member: ProcessMember,
    { id, log, isDev, checkRestart, successor: command }: RunOptions,
    successor: Successor | undefined,
    given: Inheritance | undefined,
  ) {
    const { gossip, peers, sickWatch, config } = member
    this.#member = member
    this.#log = log
    this.#successor = successor
    this.#isDev = isDev
    this.#finishTimeoutMs = config.finishTimeoutMs
    this.#keptDrains = new KeptDrains(log, config, id)
    const inheritance = successor ? given : this.#keptDrains.addTo(given)
    this.#earlierPids = inheritance?.replaced ?? []
    this.#front = new Front(
      {
        log,
        world: realWorld,
        membership: gossip,
        peers,
        sickWatch,
        heartbeat: this.#heartbeat,
        waitLimits: (sinceMs) => this.#waitLimits(sinceMs),
      },
      { config, id, inheritance, isAlone: !successor, isDev, warmsUp: warmsUp() && !isDev },
    )
    this.#admin = createAdminServer(member, log, {
      status: () => this.#status(),
      metrics: FRONT_METRICS,
      figures: () => ({ front: this.#front, addresses: this.#addresses }),
      addresses: () => this.#addresses,
      upstreams: {
        list: () => this.#front.upstreams(),
        drain: (url, boundMs) => {
          const info = this.#front.states.drain(url, boundMs)
          this.#heartbeat?.beatNow()
          this.#keptDrains.save(this.#front.states.draining())
          const { warning } = this.#keptDrains
          return {
            ...info,
            ...(warning && { warning }),
            inFlight: info.inFlight + (this.#front.replaced.inFlight().get(url) ?? 0),
          }
        },
      },
      requests: this.#front.requests,
      refreshStatus: () => this.#front.files.refresh(),
      traffic: () => this.#front.history.counts(),
      overview: () => this.#front.overview(),
      replace: () => this.#replace('admin API'),
      checkRestart,
      countCutResponses: (count) => this.#front.countCutResponses(count),
      countReplaced: (report) => this.#countReplaced(report),
      setDeadline: (order) => {
        this.#finishTime.order(order)
        this.#front.wait?.update()
      },
    })
    member.onTokens = async () => this.#addresses?.setConfig()
    this.#predecessor = new Predecessor(
      {
        log,
        shardCount: () => this.#front.stats().shards,
        bequeath: async () => {
          const { inheritance: own, unlock } = await this.#front.handOver()
          const replaced = [...this.#earlierPids, process.pid]
          const totals = { inFlight: this.#front.stats().inFlight }
          const unreported = { totals, routes: [], targets: [], isOver: false }
          const reports = [...this.#front.replaced.reports(), { ...this.#work(), ...unreported }]
          return { inheritance: { ...own, replaced, reports }, unlock }
        },
        ports: { open: (addresses) => this.#openPorts(addresses), close: () => this.#closePorts() },
        onLost: (code) => {
          void successor?.keeper?.say({ type: 'ends', code })
          void this.stop(SUCCESSOR_ENDED, paceAfter(code))
        },
        onReplaced: () => successor?.keeper?.leave(),
      },
      { hasKeeper: successor !== undefined, command },
    )
  }

  get stopped(): Promise<number> {
    return this.#stopped.promise
  }

  /** Resolves when the front serves. When it rejects, nothing is left running. `isDrained`: it was before a crash. */
  async start(config: Config, isDrained: boolean): Promise<void> {
    const { entry, gossip, clusterKeys, joiner, peers } = this.#member
    process.on('SIGUSR2', this.#onReplace)
    try {
      if (this.#successor) {
        await this.#front.start()
        await this.#openPorts(await this.#successor.serving())
        await this.#successor.complete()
        this.#earlierPids = limitReplaced(this.#earlierPids)
        joiner?.watch()
      } else {
        await clusterKeys.release()
        await this.#admin.start(adminBindOf(entry), entry.admin)
        await this.#front.start()
        await this.#join(isDrained)
      }
    } catch (error) {
      process.off('SIGUSR2', this.#onReplace)
      await this.#admin.stop()
      await peers.close()
      throw error
    }
    if (this.#heartbeat) await this.#keep(config)
    this.#keptDrains.update(this.#front.states.draining())
    this.#isServing = true
    const { sickWatch: watch } = this.#member
    const addresses = (): VirtualAddresses | undefined => this.#addresses
    if (!this.#isDev) watch.start(new SickFront({ watch, front: this.#front, addresses }))
    clusterKeys.watch(gossip, (changed) => this.#apply(changed))
    await this.#front.files.refresh()
    raiseOwnSession(IS_SUPERVISED ? process.ppid : process.pid)
    this.#log.info(
      { version: VERSION, admin: entry.admin, sockets: this.#front.sockets },
      'front is up',
    )
  }

  /** Rejects when no seed admits the front, or the port for its virtual addresses is in use. */
  async #join(isDraining: boolean): Promise<void> {
    try {
      await this.#member.joiner?.start()
      await this.#followAddresses({ held: [], isDraining, clients: [] })
    } catch (error) {
      await this.#front.stop('hurried')
      throw error
    }
  }

  async stop(reason: string, pace: StopPace = 'patient'): Promise<void> {
    const isHurried = reason === CLUSTER_STOPS
    await this.#replacing
    if (this.#replaced) {
      this.#log.info({ reason }, 'replaced front stops')
      this.#ending.resolve(undefined)
      const { keeper, pid } = this.#replaced
      // The supervisor may signal an older process of this front, which forwards the signal to its successor.
      if (keeper) keeper.signal('SIGTERM')
      else if (reason !== SUCCESSOR_ENDED && !IS_SUPERVISED) sendSignal(pid, 'SIGTERM')
      await this.#front.shortenDrain(isHurried ? 'prompt' : pace)
      return
    }
    if (!this.#isServing) return
    const isStopping = this.#stopPace !== undefined
    if (!isStopping || pace !== 'patient') this.#stopPace = isHurried ? 'hurried' : pace
    if (isStopping) return
    this.#log.info({ reason }, 'front stops')
    this.#heartbeat?.stop(true)
    this.#front.beginWait()
    if (this.#stopPace === 'patient' && reason !== REMOVED) await this.#serveOn()
    this.#isServing = false
    await this.#member.clusterKeys.stop()
    this.#member.stopFollowing()
    await this.#addressChange
    if (!isHurried) await this.#addresses?.handOver()
    await this.#front.stop(this.#stopPace)
    await this.#addresses?.stop()
    await this.#admin.stop()
    await this.#successor?.ends(0)
    await this.#finish(0)
  }

  /** While no other front is ready, closing the port would take the site down for the whole wait. */
  async #serveOn(): Promise<void> {
    this.#member.stopPhase = 'serving'
    let isOtherReady = await this.#isOtherReady()
    if (isOtherReady) return
    const watch = async (): Promise<void> => {
      while (this.#isServing && !isOtherReady) {
        await sleep(OTHERS_MS, undefined, { ref: false })
        isOtherReady = this.#isServing && (await this.#isOtherReady())
      }
    }
    void watch()
    await this.#front.serveOn(() => !isOtherReady && this.#stopPace === 'patient')
  }

  /** Gossip would be too late: of two fronts that stop at the same time, one must see that the other is not ready. */
  async #isOtherReady(): Promise<boolean> {
    const { gossip, entry, config } = this.#member
    const others = gossip.members().filter(({ id, role }) => role === 'front' && id !== entry.id)
    return others.length > 0 && (await askFronts()).isAnyReady(others, config)
  }

  #waitLimits(sinceMs: number): WaitLimits {
    const leftUntil = (atMs: number): number => Math.max(0, Math.round(atMs - performance.now()))
    const deadlineMs = this.#finishTime.deadlineOf(sinceMs)
    return {
      finishLeftMs: leftUntil(this.#finishTime.endOf(sinceMs)),
      deadlineLeftMs: deadlineMs === undefined ? undefined : leftUntil(deadlineMs),
    }
  }

  /** After a crash or a second signal, the old connections of a virtual IP get no more time than other responses. */
  #addressLimits(sinceMs: number): WaitLimits {
    const { front } = this.#member.config
    if (!front.passOn || this.#stopPace === undefined) return this.#waitLimits(sinceMs)
    // The stop may have waited already, and its unit allows one wait.
    const stopMs = this.#front.beginWait().sinceMs
    const limits = this.#waitLimits(Math.min(sinceMs, stopMs))
    if (this.#stopPace === 'patient') return limits
    const leftMs = Math.max(0, stopMs + front.drainTimeoutMs - performance.now())
    return { ...limits, deadlineLeftMs: Math.min(leftMs, limits.deadlineLeftMs ?? leftMs) }
  }

  #countReplaced(report: ReplacedReport): ReplacedOrders {
    const front = this.#front
    front.replaced.add(report, front.traffic())
    front.shareMemory()
    return {
      ...this.#waitLimits(performance.now() - report.waitedMs),
      draining: front.states.draining(),
    }
  }

  /** What this process tells its successor, besides its metrics. */
  #work() {
    const { wait, states } = this.#front
    const busy = states.list().filter(({ inFlight }) => inFlight > 0)
    return {
      pid: process.pid,
      waitedMs: wait ? Math.round(performance.now() - wait.sinceMs) : 0,
      leftMs: wait?.leftMs ?? this.#member.config.front.handoverTimeoutMs,
      memoryBytes: residentBytes(),
      upstreams: Object.fromEntries(busy.map(({ url, inFlight }) => [url, inFlight])),
    }
  }

  /** An idle connection of a replaced process may still send a request, which must not go to a drained upstream. */
  #obey({ draining, ...limits }: ReplacedOrders): void {
    const { wait, states } = this.#front
    wait?.update(limits)
    for (const { url, state } of states.list()) {
      const boundMs = draining.find((each) => each.url === url)?.boundMs
      if ((state === 'draining') !== (boundMs !== undefined)) states.drain(url, boundMs)
    }
  }

  async setConfig(changed: Config): Promise<void> {
    await this.#apply(this.#member.clusterKeys.setConfig(changed))
    if (this.#isServing) await this.#keep(changed)
  }

  async #keep(config: Config): Promise<void> {
    await this.#heartbeat?.keep({ config, certificates: this.#front.certificates.held })
  }

  async #apply(changed: Config): Promise<void> {
    if (this.#replaced) return
    // New listeners would open the port of a stopping front again.
    if (this.#stopPace && !this.#isServing) return this.#setFinishTimeout(changed)
    if (!this.#member.mayStay(changed)) {
      await this.stop(REMOVED)
      return
    }
    // The front may refuse the configuration, so it comes first: then nothing has changed yet.
    await this.#front.setConfig(changed)
    this.#keptDrains.update(this.#front.states.draining())
    this.#setFinishTimeout(changed)
    await this.#member.setConfig(changed)
    await this.#followAddresses()
  }

  #setFinishTimeout({ finishTimeoutMs }: Config): void {
    this.#finishTimeoutMs = finishTimeoutMs
    this.#front.wait?.update()
  }

  /** Starts, changes or stops the virtual addresses, as the map says. Their code is loaded when it has one. */
  #followAddresses(inherited?: InheritedAddresses): Promise<void> {
    const follow = async (): Promise<void> => {
      const { config, entry, joiner, tokens, gossip } = this.#member
      const running = this.#addresses
      if (joiner !== undefined || !config.map.virtualAddresses?.length) {
        this.#addresses = undefined
        this.#isDrained = false
        await running?.stop()
      } else if (running) running.setConfig(config)
      else {
        const { VirtualAddresses: Loaded } = await import('./addresses/virtual-addresses.ts')
        const deps = {
          log: this.#log,
          tokens,
          shards: () => this.#front.shards(),
          impairment: () => this.#impairment,
          backends: () => this.#backends(),
          isAlive: (id: string) => gossip.member(id)?.state === 'alive',
          waitLimits: (sinceMs: number) => this.#addressLimits(sinceMs),
          replacedResponses: () => this.#front.replaced.responses,
          onUndrain: () => this.#member.sickWatch.reset(),
          onDrain: (isDraining: boolean) => {
            this.#isDrained = isDraining
            this.#heartbeat?.beatNow()
          },
        }
        const addresses = new Loaded(deps, entry, config)
        await addresses.start(inherited)
        this.#addresses = addresses
        this.#isDrained = addresses.isDrained
      }
    }
    const followed = this.#addressChange.then(follow)
    this.#addressChange = followed.catch(() => {})
    return followed
  }

  get #impairment(): string | undefined {
    if (this.#lacksNodes) return 'it reaches no node'
    if (this.#front.lacksCertificates) return 'it has no certificate'
    return this.#front.isWarmingUp ? 'it is warming up' : undefined
  }

  #backends(): { host: string; port: number }[] {
    const nodes = this.#member.gossip
      .members()
      .filter((m) => m.role === 'node' && m.state !== 'left')
    return [
      ...this.#front.states.servers(),
      ...nodes.map(({ host, gossipPort: port }) => ({ host, port })),
    ]
  }

  get #lacksNodes(): boolean {
    const { config, gossip } = this.#member
    const hasNode = gossip.members().some((m) => m.role === 'node' && m.state === 'alive')
    return !hasNode && needsNodes(config)
  }

  setRefusal(note: string | undefined): void {
    this.#member.refusal = note
  }

  reportEnded(id: string): void {
    this.#member.gossip.reportRefused(id, true)
  }

  /** Whether the front is ready, and notes for the operator. */
  #status(): NodeStatusInfo {
    const { sockets } = this.#front
    const { config, uptimeMs } = this.#member
    const lacksNodes = this.#lacksNodes
    const addresses = this.#addresses
    // Ready even without nodes: otherwise an external load balancer would remove all fronts at once, and nothing would
    // be served.
    const servesOthers = uptimeMs > NODES_WAIT_MS && worksWithoutNodes(config)
    const { latencyTargets, notes: overloadNotes } = this.#front.overload()
    const { areShardsServing, lacksCertificates } = this.#front
    const canServe = this.#isServing && !this.#stopPace && areShardsServing && !lacksCertificates
    const { wait } = this.#front
    const stopping = this.#stopPace && {
      acceptsClients: this.#isServing,
      responses: wait?.awaited ?? this.#front.stats().inFlight,
      leftMs: wait?.leftMs,
    }
    const replaced = this.#front.replaced.infos()
    const status = this.#member.status({
      ready: canServe && !this.#front.isWarmingUp && (!lacksNodes || servesOthers),
      notes: [
        this.#failure,
        this.#keptDrains.warning,
        config.front.sockets === 'io_uring' && sockets.why
          ? `the front uses the ordinary sockets of Node.js, because io_uring is not available: ${sockets.why}`
          : undefined,
        !this.#isServing && 'not serving',
        stopping && stoppingText(this.#member.entry.id, stopping),
        this.#isServing &&
          !areShardsServing &&
          'a shard does not serve: one of the threads that serve clients hangs or is restarting',
        lacksNodes && 'no node is alive, so workers and tasks cannot be reached',
      ],
      lastNotes: [
        ...(addresses?.notes() ?? []),
        ...this.#front.states.notes(),
        ...this.#front.certificateNotes(),
        ...this.#front.files.notes(),
        ...overloadNotes,
      ],
      processes: [],
      sockets: sockets.name,
      ...(this.#front.isWarmingUp && { isWarmingUp: true }),
      ...(latencyTargets.length > 0 && { latencyTargets }),
      ...(addresses && { addresses: addresses.info(), isDrained: addresses.isDrained }),
      ...(addresses?.isDrainedForRestart && { isDrainedForRestart: true }),
      ...(stopping && { stopping }),
      ...(replaced.length > 0 && { replaced }),
    })
    return { ...status, traffic: this.#front.history.routes() }
  }

  /** Opens the ports that only one process can have. */
  async #openPorts(addresses: InheritedAddresses | undefined): Promise<void> {
    const { entry, gossip } = this.#member
    await this.#followAddresses(addresses)
    await this.#admin.start(adminBindOf(entry), entry.admin)
    await gossip.start()
  }

  async #closePorts(): Promise<InheritedAddresses | undefined> {
    await this.#addressChange
    const addresses = await this.#addresses?.pause()
    this.#addresses = undefined
    await this.#admin.finish(ADMIN_GRACE_MS)
    const { entry, gossip, moving } = this.#member
    // The others listen to the new address only when the old one is given up.
    await (moving.some(({ id }) => id === entry.id) ? gossip.leave() : gossip.stop())
    return addresses
  }

  readonly #onReplace = (): void => {
    if (this.#replaced) this.#replaced.keeper?.signal('SIGUSR2')
    else if (this.#isServing) this.#replace('SIGUSR2').catch(() => {})
  }

  /** Starts a new process that replaces this one. Resolves with its pid when it serves. */
  #replace(reason: string): Promise<number> {
    if (this.#stopPace) {
      const why = 'the front was not replaced: it is stopping; start it again when it has ended'
      return Promise.reject(new AriesError('ARIES_E_NOT_REPLACED', why))
    }
    this.#log.info({ reason }, 'starting a new process to replace this one')
    this.#failure = undefined
    return new Promise((resolve, reject) => {
      const onServing = async (pid: number): Promise<void> => resolve(pid)
      const outcome = this.#predecessor.replace(onServing)
      this.#replacing = outcome.catch(() => {})
      outcome.then(
        (by) => this.#retire(by),
        (error: AriesError) => {
          this.#failure = error.message
          reject(error)
        },
      )
    })
  }

  /** Lets the clients move to the new process. Then this one ends, unless it is the keeper. */
  async #retire(by: ReplacedProcess): Promise<void> {
    this.#replaced = by
    this.#front.beginWait()
    this.#heartbeat?.stop(false)
    this.#isServing = false
    await this.#member.clusterKeys.stop()
    this.#member.stopFollowing()
    this.#successor?.replaced()
    this.#log.info({ by: by.pid }, 'front is replaced')
    void by.keeper?.ended.then((code) => this.#front.shortenDrain(paceAfter(code)))
    const { config, entry } = this.#member
    const own = { id: entry.id, address: formatAddress(adminHostOf(entry), entry.admin) }
    process.once(CUT_SIGNAL, this.#onTooManyReplaced)
    const retired = this.#front.retire()
    const reported = reportWork(
      {
        read: () => ({ stats: this.#front.stats(), traffic: this.#front.traffic() }),
        state: () => this.#work(),
        send: async (report) => (await askFronts()).sendReport(own, config, report),
        obey: (orders) => this.#obey(orders),
      },
      retired,
    )
    await reportCuts(
      {
        total: () => this.#front.stats().responsesCut,
        send: async (count) => (await askFronts()).sendCutResponses(own, config, count),
        ending: Promise.race([this.#ending.promise, ...(by.keeper ? [by.keeper.ended] : [])]),
      },
      retired,
    )
    await reported
    process.off(CUT_SIGNAL, this.#onTooManyReplaced)
    this.#log.info('last connection of the replaced front closed')
    await this.#finish(by.keeper ? await by.keeper.ended : 0)
  }

  readonly #onTooManyReplaced = (): void => {
    limitReached(
      'fixed.replacedFronts',
      `the oldest process of the front cuts its connections, because ${REPLACED_MAX} later processes have been replaced and still run`,
    )
    void this.#front.cutDrain()
  }

  async #finish(code: number): Promise<void> {
    await this.#member.peers.close()
    this.#stopped.resolve(code)
  }
}
