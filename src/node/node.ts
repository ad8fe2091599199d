import type { NodeCalls } from '../admin/operations.ts'
import { AriesError } from '../base/errors.ts'
import { sleep } from '../base/world.ts'
import { withFormerlyScheduled } from '../config/classes.ts'
import { currentEnvironment } from '../config/environment.ts'
import type { Config } from '../config/schema.ts'
import { sqliteFile, storeAtStart } from '../config/store.ts'
import { bindOf } from '../config/text/places.ts'
import type { NodeCode } from '../member/release-follower.ts'
import { wasReleasedBy } from '../store/released.ts'
import { delayOf, withoutOutput } from '../wire/copies.ts'
import type { Peers } from '../wire/peers.ts'
import type { DrainReport, NodeStatusInfo, Risk } from '../wire/rpc.ts'
import { commandFailures, commandFigures, commandNotes } from './commands/command-notes.ts'
import { CopyRequests } from './copy-requests.ts'
import type { NodeDeps, NodeInit } from './init.ts'
import { recoveryFiles } from './ownership/recovery.ts'
import { type NodeParts, nodeParts } from './parts.ts'
import { ownerAnswers, rpcHandlers } from './rpc-handlers.ts'
import { RpcServer } from './rpc-server.ts'
import { risksOf } from './survival.ts'

/** Long enough for gossip to reach every member. */
const WITHDRAW_MS = 300
const STRANDED_SEARCH_MAX = 100
/** Longest drain at a planned stop, without its waits for responses. Other nodes claim the workers that have not moved by then. */
const STOP_DRAIN_MS = 20_000
const STOP_CHECK_MS = 250

/** A node: its control loop and its child processes. It runs no user code and sees no client data. */
export class Node {
  /** Set before a stop ends the wait for the store. The copies that serve meanwhile then finish their responses. */
  isStopPlanned = false
  readonly #deps: NodeDeps
  readonly #init: NodeInit
  readonly #copyRequests: CopyRequests
  readonly #parts: NodeParts
  /** The data port. */
  readonly #rpc: RpcServer
  /** The store that it has opened. */
  readonly #storeUrl: string
  /** That of the member, with the classes that once had schedules. */
  #config: Config
  #hasStarted = false
  #isDrainedForRestart = false
  /** When a planned stop began. */
  #stopMs: number | undefined

  constructor(deps: NodeDeps, init: NodeInit) {
    this.#deps = deps
    this.#init = init
    const { member, store, log, world } = deps
    this.#config = member.config
    this.#storeUrl = member.config.store
    const config = (): Config => this.#config
    const parts = nodeParts(deps, init, config, () => this.readFiles())
    this.#parts = parts
    this.#copyRequests = new CopyRequests(deps.world.clock)
    this.#rpc = new RpcServer(
      {
        handlers: rpcHandlers(
          {
            ...parts,
            node: this,
            store,
            config,
            restart: init.restart,
            checkRestart: init.checkRestart,
          },
          this.#copyRequests,
        ),
        owners: ownerAnswers(parts),
        files: recoveryFiles(parts.recovery, world.clock),
        jobs: parts.jobs,
        clusterKeys: member.clusterKeys,
        log,
      },
      member,
    )
  }

  get id(): string {
    return this.#init.entry.id
  }

  get cutResponses(): number {
    return this.#parts.runningWork.cut
  }

  get peers(): Peers<NodeCalls> {
    return this.#parts.peers
  }

  /** Resolves when the node serves. When it rejects, nothing is left running. */
  async start(): Promise<void> {
    const { entry } = this.#init
    const { clusterKeys, gossip, joiner, peers } = this.#deps.member
    const { lease, children, load, ...parts } = this.#parts
    try {
      // Listen before registering: a peer that finds the data port closed evicts this node.
      await clusterKeys?.release()
      await this.#rpc.start(bindOf(entry), entry.data)
      await gossip.start()
      await joiner?.start()
      await this.#init.entersStore(
        () => lease.start(),
        () => parts.copies.startUncounted(),
      )
      parts.copies.start()
      await Promise.all([children.start(), peers.rehearse(this.id)])
    } catch (error) {
      if (this.isStopPlanned) {
        parts.copies.leave()
        await parts.copies.end(false)
      }
      await this.#end()
      throw error
    }
    this.#hasStarted = true
    load.start()
    parts.memory.oom.start()
    parts.leaseHeartbeat.start()
    parts.balancer.start()
    if (!this.#init.isDev) this.#deps.member.sickWatch.start(parts.sickLeave)
    for (const scan of parts.alarmScans) scan.start()
    parts.scheduled.set(this.#config.classes)
    parts.jobs.start()
    void parts.commandRuns.scheduler.round()
  }

  /** True when no other node could take a worker now. */
  get isAlone(): boolean {
    return !this.#parts.placer.hasNodeBesides(this.id)
  }

  /** Shuts down in order. `planned`: clients wait for the node to come back, or for new owners of its workers. */
  async stop(planned = false): Promise<void> {
    if (this.#parts.admission.stopping) return
    this.#deps.log.info('stopping')
    await this.#end(planned)
  }

  async #end(planned = false): Promise<void> {
    const parts = this.#parts
    parts.admission.stop()
    parts.balancer.stop()
    parts.runs.stop()
    for (const scan of parts.alarmScans) scan.stop()
    parts.scheduled.stop()
    parts.leaseHeartbeat.stop()
    parts.writeTest.stop()
    parts.takeover.stop()
    this.#deps.member.stopFollowing()
    parts.load.stop()
    parts.memory.oom.stop()
    // Every member learns of the stop before a port closes, so no request meets a closed port.
    // Fronts treat the workers of a node that has left as lost. So a planned stop leaves gossip
    // last, when nothing runs any more. When all members stop, the node leaves first.
    if (planned) {
      parts.children.withdraw()
      await sleep(this.#deps.world.clock, WITHDRAW_MS)
    } else await parts.gossip.leave()
    let isStopping = true
    if (this.#stopMs !== undefined) void parts.runningWork.hurryStop(this.#stopMs, () => isStopping)
    const programsEnded = Promise.all([
      parts.copies.end(true),
      parts.commandRuns.stop(() => parts.jobs.stop()),
    ])
    await Promise.all([parts.children.stop(planned), programsEnded.then(() => parts.relay.close())])
    isStopping = false
    await Promise.all([parts.lease.stop(), planned && parts.gossip.leave()])
    await this.#rpc.stop()
    await parts.peers.close()
    await this.#deps.store.close()
  }

  /** Applies a changed configuration. `aries status` lists the changes that need a restart. */
  setConfig(config: Config): void {
    const { open, children, scheduled } = this.#parts
    for (const [name, workers] of open.classes) {
      if (config.classes.has(name) || !this.#config.classes.has(name)) continue
      const words = `no route uses the worker class ${name} any more`
      this.#deps.log.warn(
        { class: name, workers },
        `${words}: its open workers keep serving until the next deploy or restart, and their state stays in the store`,
      )
    }
    const { store } = config
    if (store !== this.#config.store && storeAtStart(store) === storeAtStart(this.#storeUrl)) {
      this.#deps.store.setUrl?.(store)
      children.setStore(store)
    }
    const { finishTimeoutMs } = config
    if (finishTimeoutMs !== this.#config.finishTimeoutMs)
      children.hosts.tellAll('finish-timeout', { finishTimeoutMs })
    const classes = withFormerlyScheduled(this.#config.classes, config.classes)
    this.#parts.commandRuns.acceptedConfig()
    this.#config = { ...config, classes }
    children.declare(this.#config)
    scheduled.set(classes)
    this.#parts.copies.round()
  }

  /** Reads what belongs to the code on disk, before a deploy. */
  async readFiles(): Promise<void> {
    // The new processes get what the environment file has now, also if its change was not noticed yet.
    await currentEnvironment()
    // The new code may lack a class whose removal from the configuration still waits for the end of a copy.
    if (this.#config.project || !this.#init.isDev) await this.#init.refreshConfig()
    if (this.#config.project) {
      // Its project file belongs to the code: it has the classes and bindings.
      const { refusal } = this.#deps.member
      if (refusal) throw new AriesError('ARIES_E_CONFIG', refusal)
    }
  }

  async drain(isForRestart = false): Promise<DrainReport> {
    this.#isDrainedForRestart = isForRestart
    const { admission, runningWork } = this.#parts
    const { clock } = this.#deps.world
    const commandMs = clock.nowMs()
    const cutBefore = runningWork.cut
    const isWanted = (): boolean => admission.draining
    const [report, commands] = await Promise.all([
      this.#moveOff(),
      this.#parts.copies.drain(),
      this.#parts.commandRuns.finish(isWanted),
    ])
    const isBlocked =
      report.left.length === 0 &&
      (await runningWork.finish({ commandMs, isEmpty: !this.isAlone, isWanted })).isBlocked
    const ms = Math.round(clock.nowMs() - commandMs)
    const cut = runningWork.cut - cutBefore
    return {
      ...report,
      ms,
      ...(commands.length > 0 && { commands }),
      ...(cut > 0 && { cut, hasTimedOut: true }),
      ...(isBlocked && { isBlocked }),
      ...(!isWanted() && { isCancelled: true }),
    }
  }

  /** Before a planned stop: moves the workers away, and waits for running responses while the node still serves. */
  async prepareStop(): Promise<void> {
    const { open, waits, runningWork, copies } = this.#parts
    const commandMs = this.#deps.world.clock.nowMs()
    this.#stopMs = commandMs
    const runsEnded = this.#parts.commandRuns.leave()
    // The only node serves meanwhile.
    if (this.isAlone) await runsEnded
    copies.leave()
    if (!this.isAlone) {
      this.#parts.drain.stopMs = commandMs + STOP_DRAIN_MS / 2
      const moving = this.#moveOff().then(() => true)
      for (let spentMs = 0; spentMs < STOP_DRAIN_MS; spentMs += waits.isWaiting ? 0 : STOP_CHECK_MS)
        if (await Promise.race([moving, sleep(this.#deps.world.clock, STOP_CHECK_MS)])) break
    }
    await runsEnded
    const isEmpty = !this.isAlone && open.count === 0
    await runningWork.finish({ commandMs, isEmpty, isWanted: () => true })
    await copies.end(false)
  }

  async #moveOff(): Promise<DrainReport> {
    const { admission, children, drain } = this.#parts
    admission.set({ draining: true })
    await children.hosts.claimNone()
    await this.#parts.releases.finish()
    // A drain needs no store if there is nothing to move.
    if (this.#parts.releases.count > 0) await this.#openStranded().catch(() => undefined)
    return drain.run(() => admission.draining)
  }

  /** Opens a released worker of each class that no other node may take, so that a drain reports that it stays. */
  async #openStranded(): Promise<void> {
    const { open, placer, ownership } = this.#parts
    const others = placer.standbyHosts()
    for (const [name, { pin }] of this.#config.classes) {
      if (open.classes.has(name) || others.some(({ node }) => pin?.includes(node) ?? true)) continue
      const records = await this.#deps.store.workers({ class: name, limit: STRANDED_SEARCH_MAX })
      const own = records.find((record) => wasReleasedBy(record, this.id))
      if (!own) continue
      this.#parts.releases.keep(own.id)
      await ownership.activate(own.id, { startsLazily: true, isReturning: true })
    }
  }

  /** Whether the node is ready, and notes for the operator. */
  status(): NodeStatusInfo {
    const { lease, writeTest, children, jobs, watch, deploy, admission, copies } = this.#parts
    const codeWarnings = [...deploy.warnings, ...commandFailures(copies).map(withoutOutput)]
    const { runs } = jobs.own
    const scheduleWarnings = this.#parts.commandRuns.scheduler.warnings
    const waitsFor = this.#init.waitsFor()
    const minority = admission.minorityNote()
    const otherStore = waitsFor === undefined ? this.#deps.storeCheck?.note : undefined
    const { commitMs } = this.#deps.member.sickWatch.checkup
    const { oldSnapshot, standbyMissingSinceMs } = this.#deps.store
    const hasOtherMap = admission.otherMapNote() !== undefined
    return this.#deps.member.status({
      ready:
        !admission.stopping &&
        !admission.draining &&
        lease.incarnation !== 0 &&
        lease.trouble === undefined &&
        writeTest.refusal === undefined &&
        children.notes.length === 0 &&
        !copies.isStarting &&
        (watch.note === undefined || children.hosts.hasRespondingSibling) &&
        minority === undefined &&
        otherStore === undefined &&
        !hasOtherMap,
      notes: [
        waitsFor && `it waits for the store: ${waitsFor}`,
        otherStore &&
          `${otherStore}: this node accepts no new workers; set the same \`store\` on all nodes, and restart this node`,
        lease.trouble && `the store does not answer: ${lease.trouble}`,
        writeTest.refusal && `the store takes no new data: ${writeTest.refusal}`,
        ...children.notes,
        ...children.unloaded,
        ...commandNotes(copies, this.#config),
        ...this.#parts.claimant.notes,
        watch.note,
        this.#parts.memory.note,
        this.#parts.scaler.note,
        deploy.note,
        this.#parts.runningWork.note,
        this.#parts.commandRuns.note,
        this.#deps.member.stopPhase !== undefined && 'it is stopping',
        admission.draining && 'draining',
        admission.cordoned && 'cordoned',
        minority &&
          `${minority}: it accepts no new workers and keeps serving its own; check the other nodes and the network to them`,
      ],
      // The notes about the cluster name the members.
      lastNotes: [hasOtherMap && 'it accepts no new workers until the cluster files are the same'],
      requestsPerSecond: children.requestsPerSecond + this.#copyRequests.perSecond,
      runningJobs: jobs.counts.running - runs.length,
      ...(runs.length > 0 && { runs }),
      ...(scheduleWarnings.length > 0 && { scheduleWarnings }),
      ...(admission.draining && this.#isDrainedForRestart && { isDrainedForRestart: true }),
      ...(commitMs !== undefined && { commitMs }),
      ...(oldSnapshot && { oldSnapshot }),
      ...(standbyMissingSinceMs !== undefined && {
        storeStandbyMissingSinceMs: standbyMissingSinceMs,
      }),
      ...(!this.#init.isDev && { risks: this.#risks() }),
      ...(codeWarnings.length > 0 && { codeWarnings }),
      ...(lease.trouble !== undefined && { storeOutage: this.#parts.outage.status }),
      processes: [...this.#parts.oldProcesses.describe(children.infos), ...this.#parts.relay.infos],
      ...(copies.infos.length > 0 && {
        copies: copies.infos,
        claims: this.#parts.copyLoads.infos,
        copyRequests: this.#copyRequests.inFlight,
      }),
    })
  }

  #risks(): Risk[] {
    const { member, store } = this.#deps
    const { commands = [], classes } = member.config
    const redundancy = this.#parts.lease.trouble === undefined ? store.redundancy : undefined
    return risksOf({
      members: member.gossip.members(),
      commands,
      classes,
      copyBytesOn: (id) => this.#parts.copyLoads.bytesOn(id),
      store: sqliteFile(this.#storeUrl) === undefined ? redundancy : 'file',
    })
  }

  /** Why the code of this node has not loaded. Empty: it has. */
  async checkCode(): Promise<string[]> {
    const { children, copies } = this.#parts
    return [...(await children.checkCode()), ...commandFailures(copies).map(withoutOutput)]
  }

  /** The pushed releases that its processes run. */
  code(): NodeCode {
    const { children, deploy, runs, jobs, newerCode } = this.#parts
    const codeOf = (generation: number) => this.#deps.images.releases.codeOf(generation)
    const modules = codeOf(children.hosts.generation)
    return {
      release: modules?.codeRelease,
      modules,
      inUse: children.infos.flatMap(({ generation }) => codeOf(generation)?.codeRelease ?? []),
      copyFailure: commandFailures(this.#parts.copies)[0],
      copyDelay: delayOf(this.#parts.copies.infos),
      isDeploying: runs.isBusy,
      isStarting: !this.#hasStarted,
      hasStranded: deploy.stranded.length > 0 && newerCode.generations.length === 0,
      cancel: () => void runs.cancel(),
      giveWay: () => runs.giveWay(),
      jobFolders: [
        ...jobs.workingDirectories,
        ...this.#parts.copies.all.map(({ config }) => config.cwd),
      ],
      pushJobs: jobs.ofPushes,
    }
  }

  /** Figures for `/metrics`. */
  figures() {
    const { open, mover, takeover, ownership, children, jobs, writeTest } = this.#parts
    const { ready, processes, risks = [] } = this.status()
    return {
      ready,
      risks,
      isStoreRefusing: writeTest.refusal !== undefined,
      storeStandbyMissingSinceMs: this.#deps.store.standbyMissingSinceMs,
      processes,
      workers: open.count,
      moves: mover.counts,
      cutResponses: this.cutResponses,
      failedTurns: this.#parts.failedTurns.totals,
      takeovers: takeover.count,
      releases: this.#parts.releases.count,
      failovers: ownership.times,
      commits: this.#parts.sickLeave.commitTimes,
      pool: children.pools.stats,
      host: children.hosts.stats,
      jobs: jobs.counts,
      schedules: this.#parts.commandRuns.scheduler.records,
      commands: commandFigures(this.#parts.copies),
    }
  }

  setFlags(flags: { draining?: boolean; cordoned?: boolean }): void {
    this.#parts.admission.set(flags)
    if (flags.draining !== undefined) this.#isDrainedForRestart = false
    if (flags.draining === false) this.#deps.member.sickWatch.reset()
    void this.#parts.children.hosts.claimNone()
    this.#deps.log.info(flags, 'flags changed')
  }
}
