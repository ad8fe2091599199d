/** Connects the server, the workers and the moves of a host, and serves the control loop with them. */

import type { Socket } from 'node:net'
import type { CommandCall, CommandParams } from '../admin/operations.ts'
import { killSelf } from '../base/child-process.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { type DeadlineOrder, FinishTime } from '../base/finish-time.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { type MemberCredentials, Tokens } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import type { Port } from '../base/port.ts'
import { type Clock, sleep } from '../base/world.ts'
import { longestTurnMs } from '../config/classes.ts'
import { nodeTransport } from '../net/node-transport.ts'
import type { Store } from '../store/store.ts'
import type { HostAddress } from '../wire/headers.ts'
import { Links } from '../wire/links.ts'
import type { ResponseQuery } from '../wire/rpc.ts'
import { type ApplicationLoad, applicationOf } from '../worker/application.ts'
import { BEFORE_DEPLOY } from '../worker/worker.ts'
import { workersBy } from '../worker/workers.ts'
import { Applications } from './applications/applications.ts'
import { messageOf } from './authors/author-errors.ts'
import { HostCalls } from './calls/host-calls.ts'
import { listKeys } from './calls/key-lists.ts'
import type { HostSetup } from './control/child-ipc.ts'
import type { GoneReason, OwnedWorker, Reserve, ServedToHost } from './control/control-loop.ts'
import type { LiveHeap } from './control/live-heap.ts'
import { HeapUse, type MemoryReclaimer, type Shortage } from './control/memory.ts'
import { Forwarder } from './forwarder.ts'
import { HostServer } from './host-server.ts'
import { type BusyQuery, type MoveOrder, Moves } from './moves/moves.ts'
import { StandbyFeeds } from './moves/standby-feeds.ts'
import { Standbys } from './moves/standbys.ts'
import { NewWorkers } from './new-workers.ts'
import { saveSessions } from './sessions/saved-sessions.ts'
import { HostSessions, SESSION_PROTOCOL } from './sessions/sessions.ts'
import { StatsSampler } from './stats.ts'
import { HostTasks } from './tasks/host-tasks.ts'
import type { TaskRun } from './tasks/task-run.ts'
import { deleteWorker } from './worker/alarms/schedules.ts'
import { ClassLoader } from './worker/class-loader.ts'
import { HungTurns, type HurryOrder } from './worker/hung-turns.ts'
import { operatorMail, setFrozen, stopMail } from './worker/lifecycle-mail.ts'
import { versionOf } from './worker/migrate.ts'
import { ObservedTurns, type ObserveOrder } from './worker/observed-turns.ts'
import type { DropReason, OpenWorker } from './worker/open-worker.ts'
import { hasTurnFrom } from './worker/running-work.ts'
import type { LastTurn } from './worker/state-reader.ts'
import { Committer } from './worker/turns/committer.ts'
import type { Mail } from './worker/turns/mailbox.ts'
import { runningWorker, type Turn } from './worker/turns/turn.ts'
import { type ForgetOrder, WorkerTable } from './worker/worker-table.ts'

const STATS_INTERVAL_MS = 500
const SWEEP_INTERVAL_MS_MIN = 10
const SWEEP_INTERVAL_MS_MAX = 500

/** The functions of the `OPERATIONS` whose place is `turn`. */
const COMMANDS: Record<CommandCall, (worker: OpenWorker, params: CommandParams) => void> = {
  freeze: (worker, { freeze }) => setFrozen(worker, freeze === true),
  delete: ({ state }) => deleteWorker(state),
}

export interface WorkerToOpen extends OwnedWorker {
  /**
   * The last committed turn of the dead owner; a local standby with this turn makes loading unnecessary. Its epoch is 0
   * if the worker is new and has nothing to load.
   */
  readonly from?: LastTurn | undefined
  /** See `OpenOrder`. */
  readonly startsLazily?: boolean | undefined
}

export interface HostDeps {
  readonly store: Store
  readonly clock: Clock
  readonly log: Logger
  readonly controlLoop: Port<ServedToHost>
  /** Undefined: only V8 decides when to collect garbage. */
  readonly memoryReclaimer?: MemoryReclaimer
  /** Undefined: heap use is not measured. */
  readonly heapBytes?: () => number
  readonly liveHeap?: LiveHeap
}

export class Host {
  readonly applications: Applications
  readonly #deps: HostDeps
  readonly #setup: HostSetup
  readonly #classes: ClassLoader
  readonly #committer: Committer
  readonly #table: WorkerTable
  readonly #newWorkers: NewWorkers
  readonly #sessions: HostSessions
  readonly #forwarder: Forwarder
  readonly #calls: HostCalls
  readonly #tasks: HostTasks
  readonly #server: HostServer
  readonly #moves: Moves
  readonly #standbys: Standbys
  readonly #feeds: StandbyFeeds
  readonly #stats: StatsSampler
  readonly #observed: ObservedTurns
  readonly #hung = new HungTurns()
  readonly #tokens: Tokens
  readonly #links: Links
  readonly #finishTime: FinishTime
  #finishTimeoutMs: number
  #stopped = false

  constructor(deps: HostDeps, setup: HostSetup) {
    const { store, clock, log, controlLoop } = deps
    const { node, limits } = setup
    this.#deps = deps
    this.#setup = setup
    this.#tokens = new Tokens(setup.tokens)
    const links = new Links(nodeTransport, this.#tokens)
    this.#links = links
    const classes = new ClassLoader({ log }, setup.classes)
    this.#classes = classes
    const applications = new Applications(
      {
        classes,
        clock,
        log,
        controlLoop,
        responses: (query) => this.responses(query),
        worker: () => this.#table.awake.values().next().value,
        release: (worker) => this.#release(worker),
      },
      { isIsolated: setup.isIsolated === true },
    )
    this.applications = applications
    this.#committer = new Committer({ store, log, clock }, setup)
    this.#finishTimeoutMs = setup.finishTimeoutMs
    this.#finishTime = new FinishTime(clock, () => this.#finishTimeoutMs)
    const table = new WorkerTable(
      {
        store,
        committer: this.#committer,
        classes,
        clock,
        log,
        call: (from, call, signal) => this.#calls.call(from, call, signal),
        connect: (from, to) => this.#calls.connect(from, to),
        list: (from, page) => this.#calls.list(from, page),
        onDropped: (worker, why) => this.#onDropped(worker, why),
        onCut: (why) => controlLoop.tell('cut', { count: 1, why }),
        finishTime: this.#finishTime,
        onAdded: (worker) => {
          this.#feeds.opened(worker)
          this.#sessions.restoreAll(worker)
        },
        onAsleep: (worker) => this.#sessions.onAsleep(worker),
        onForgotten: (name) => this.#sessions.redirectAsleep(name),
        onRemoved: (worker) => {
          this.#feeds.closed(worker)
          deps.memoryReclaimer?.onWorkerLeft()
        },
        standbyState: (name, from) => this.#standbys.take(name, from),
        onLost: (id) => this.#gone(id, 'fenced'),
      },
      { node },
    )
    this.#table = table
    this.#observed = new ObservedTurns(table.work.counts)
    this.#newWorkers = new NewWorkers(
      { store, table, classes, committer: this.#committer, log, controlLoop },
      { node, host: setup.host },
    )
    this.#calls = new HostCalls(
      {
        log,
        clock,
        links,
        resolve: (id, suspect) => controlLoop.call('resolve', { id, suspect }),
        table,
        list: (page) => listKeys({ store, classes: classes.configs }, page),
      },
      { node, calls: setup.calls },
    )
    this.#sessions = new HostSessions({ table, clock, log }, limits)
    const { owners, client } = this.#calls.caller
    this.#forwarder = new Forwarder(owners, client, log, () =>
      longestTurnMs(classes.configs.values()),
    )
    const reserveFor =
      (isMove: boolean): Reserve =>
      (id, from, stateBytes) =>
        controlLoop.call('reserve', { id, from, stateBytes, isMove })
    this.#standbys = new Standbys({ clock, log, reserve: reserveFor(false), classes })
    this.#feeds = new StandbyFeeds(
      { clock, log, links, onChanged: (worker) => table.active.note(worker.name) },
      { node, config: (name) => classes.configs.get(name) },
    )
    const reserve = reserveFor(true)
    this.#moves = new Moves(
      {
        table,
        sessions: this.#sessions,
        classes,
        store,
        clock,
        log,
        reserve,
        controlLoop,
        links,
        applications,
      },
      setup,
    )
    this.#tasks = new HostTasks(
      {
        log,
        classes,
        calls: this.#calls.outside,
        counts: table.work.counts,
        ownerOf: (name) => (table.has(name) ? undefined : owners.get(name)),
      },
      { node, limits: setup.pool },
    )
    this.#server = new HostServer(
      {
        table,
        newWorkers: this.#newWorkers,
        forwarder: this.#forwarder,
        tasks: this.#tasks,
        applications,
        clock,
        log,
      },
      {
        node,
        tokens: this.#tokens,
        bodyBytesMax: limits.bodyBytesMax,
        upgrades: {
          [SESSION_PROTOCOL]: (socket) => this.#sessions.connect(socket),
          'aries-move': (socket) => this.#moves.accept(socket),
          'aries-standby': (socket) => this.#standbys.accept(socket),
        },
      },
    )
    const { heapBytes, liveHeap } = deps
    table.work.heapBytes = heapBytes
    const heap = heapBytes && new HeapUse({ clock, heapBytes })
    if (liveHeap) liveHeap.onCollected = () => heap?.onCollected()
    this.#stats = new StatsSampler({
      heap,
      liveHeap,
      table,
      sessions: this.#sessions,
      server: this.#server,
      moves: this.#moves,
      feeds: this.#feeds,
      hasSiblings: limits.processes !== 1,
      clock,
    })
    controlLoop.serve(this.methods)
    controlLoop.onCallFailed = (error) => {
      if (toAriesError(error).code === 'ARIES_E_INTERNAL')
        log.error(
          { err: error },
          'a call from the node to its host process failed with an internal error; this is a bug in Aries, please report it',
        )
    }
  }

  /** Starts listening and tells `ready`. */
  async start(): Promise<void> {
    const port = await this.#server.listen({ host: this.#setup.bind, ports: this.#setup.ports })
    this.#every(this.#sweepMs.bind(this), this.#sweep.bind(this))
    this.#every(() => STATS_INTERVAL_MS, this.#report.bind(this))
    this.#deps.controlLoop.tell('ready', { port })
  }

  /** Serves a connection that the node has accepted. */
  accept(socket: Socket): void {
    this.#server.http1.accept(socket)
  }

  /**
   * Accepts no new connections, finishes running requests and waits for their commits.
   * `keepsSessions`: sessions stay open for the next host of the workers.
   */
  async stop(keepsSessions = false): Promise<void> {
    await this.finish(keepsSessions)
    this.#stopped = true
  }

  /** Like `stop`. With `signal`, which tells an application to stop, its calls to workers remain possible. */
  async finish(keepsSessions: boolean, signal?: () => Promise<void>): Promise<void> {
    const closed = this.#server.http1.close()
    await this.#newWorkers.stop()
    this.#table.stop()
    for (const worker of this.#table.awake.values()) worker.streams.leave(this.#deps.clock.nowMs())
    if (signal) await this.applications.beforeSignal(this.#table.awake.values()).then(signal)
    await this.#idle()
    await Promise.all(this.#table.afterTurns)
    const nowMs = this.#deps.clock.nowMs()
    const { turnBudgetMs } = this.#setup.move
    const workers = [...this.#table.awake.values()]
    await Promise.all(
      workers.map(async (worker) => {
        await new Promise<void>((resolve) => worker.pauseToLeave('closed', turnBudgetMs, resolve))
        if (keepsSessions) await saveSessions(worker, nowMs)
      }),
    )
    // Without its owner record, the next copy of an application could start while this one still saves.
    if (!signal) await Promise.all(workers.map(endIfBlank))
    this.#sessions.end()
    this.#moves.destroy()
    this.#feeds.stop()
    this.#standbys.destroy()
    if (!signal) {
      await this.#calls.caller.close()
      this.#links.close()
    }
    // A slow client may still read a large response. The reports go on meanwhile, or the node would take the host for blocked.
    await closed
  }

  responses(query: ResponseQuery): number {
    return this.#server.http1.responses(query)
  }

  /** `why` completes "were cut, because". */
  cutResponses(why: string, ageMsMin = 0): void {
    const count = this.responses({ ageMsMin, cuts: true })
    if (count > 0) this.#deps.controlLoop.tell('cut', { count, why })
  }

  get hasCalls(): boolean {
    return this.#calls.caller.inFlight > 0
  }

  /** Closes the connections to other hosts unless a call runs. The next call opens new ones. */
  closeIdleConnections(): void {
    if (this.hasCalls) return
    this.#links.closeOpen()
    this.#calls.caller.client.closeWhenIdle()
  }

  /** A turn caused an uncaught exception, for example in a timer. */
  onUncaughtException(turn: Turn, thrown: unknown): void {
    const worker = this.#table.awake.get(turn.worker)
    if (worker?.running.has(turn)) worker.abort([turn], thrown ?? new Error(messageOf(thrown)))
    else
      this.#deps.log.error(
        { err: thrown, worker: turn.worker },
        'uncaught exception after a turn: code that a worker left running, such as a timer, threw an error',
      )
  }

  /** The worker whose code is running. */
  get worker(): OpenWorker | undefined {
    return this.#table.awake.get(runningWorker() ?? '')
  }

  /** The task whose code is running. */
  get task(): Pick<TaskRun, 'task' | 'requestId'> | undefined {
    return this.#tasks.runs.current
  }

  /** What the control loop may call or tell. Its side takes the types from this table. */
  readonly methods = {
    /** Loads the class. */
    version: (of: { class: string }) => this.#classes.load(of.class).then(versionOf),
    /** Empty: the class has no `schema`. */
    schema: async (of: { class: string }) => (await this.#classes.load(of.class)).schema ?? [],
    /** Loads every class now. Rejects with the error of one that fails to load. */
    load: () => this.#classes.loadAll(),
    /** See `ClassLoader.probe`. */
    probe: ({ loads }: { loads: readonly ApplicationLoad[] }) => this.#classes.probe(loads),
    /** Runs the `BEFORE_DEPLOY` of each class. Rejects if one finds that its new code does not fit the stored data. Resolves with the workers whose data it will migrate. */
    'check-deploy': () => this.#checkDeploy(),
    /** New code is on trial, so all turns are counted for a while. */
    observe: (order: ObserveOrder) => this.#observed.observe(order, this.#deps.clock.nowMs()),
    /** An urgent deploy or an undo empties the host, so turns that hang are given up for a while. */
    hurry: (order: HurryOrder) => this.#hung.hurry(order, this.#deps.clock.nowMs()),
    'try-migration': ({ id }: { id: WorkerId }) => this.#table.tryMigration(id),
    /** Whether the worker is here, and could try new code. */
    'may-start': ({ id }: { id: WorkerId }) => this.#table.mayStart(formatWorkerId(id)),
    /** The routes changed. These classes replace the previous ones. */
    declare: ({ classes }: Pick<HostSetup, 'classes'>) => {
      const before = this.#classes.configs
      this.#classes.declare(classes)
      this.#table.reconfigure(before)
      this.#feeds.reconfigure(this.#table.awake.values())
    },

    /** The node is about to claim the worker from a dead owner and open it here. */
    expect: ({ id }: { id: WorkerId }) => {
      if (!this.#standbys.has(formatWorkerId(id))) this.#table.readAhead(id)
    },
    /** The node owns the worker. */
    open: (worker: WorkerToOpen) => this.#open(worker),
    /** The node releases the returned workers. */
    'forget-sleepers': (order: ForgetOrder) => this.#table.forgetSleepers(order),
    'sleep-early': ({ classBytesMin }: { classBytesMin: number }) =>
      this.#table.sleepEarly(classBytesMin),
    collect: (shortage: Shortage) =>
      this.#deps.memoryReclaimer?.relieve(this.#deps.clock, shortage),
    /** Another host owns the worker: drops an older instance. */
    forget: async ({ id, epoch }: OwnedWorker) => {
      await this.#claimsSettled(id)
      await this.#table.forget(id, epoch)
    },
    /** Does what an operator wants with the worker. Resolves when that is committed. */
    command: ({ name, params }: { name: CommandCall; params: CommandParams }) =>
      this.#command(name, params),
    /** Stops the worker after its running turn, and forgets it when that is committed. */
    close: ({ id }: { id: WorkerId }) => this.#close(id),
    move: (order: MoveOrder) => this.#moves.move(order),
    'busy-workers': (query: BusyQuery) => this.#moves.busyWorkers(query),
    /** Whether a turn runs whose request arrived at least so long ago. */
    'has-turn': ({ ageMsMin }: { ageMsMin: number }) => {
      const beforeMs = this.#deps.clock.nowMs() - ageMsMin
      return [...this.#table.awake.values()].some((worker) => hasTurnFrom(worker, beforeMs))
    },
    deadline: (order: DeadlineOrder) => this.#finishTime.order(order),
    'finish-timeout': ({ finishTimeoutMs }: Pick<HostSetup, 'finishTimeoutMs'>) => {
      this.#finishTimeoutMs = finishTimeoutMs
    },
    responses: (query: ResponseQuery) => this.responses(query),
    cut: ({ why, ageMsMin }: { why: string; ageMsMin: number }) => this.cutResponses(why, ageMsMin),
    /** See `Applications.prepare`. */
    'load-application': ({ id }: { id: WorkerId }) =>
      this.#classes.load(id.class).then(() => this.applications.prepare(id)),
    /** The loaded classes whose workers a move restarts. */
    applications: () =>
      [...this.#classes.configs.keys()].filter((name) => applicationOf(this.#classes.loaded(name))),
    /**
     * A move is about to bring the worker here to test new code. Resolves when its `start` has succeeded. After an error
     * the worker stays paused until it moves or is released. `schema`: that of the code that it runs until then.
     */
    trial: ({ id, schema }: { id: WorkerId; schema: readonly string[] }) =>
      this.#table.testStart(formatWorkerId(id), schema),
    /** The test of the worker is over and the worker stays here. */
    release: ({ id }: { id: WorkerId }) => this.#table.release(formatWorkerId(id)),

    /**
     * The incarnation was confirmed at `atMs`, on the clock of `machineMs`. `mayClaim`: as long as that holds, the host
     * may claim new workers by itself, except those that the trial `drawingTrial` draws.
     */
    'read-lease': (lease: {
      atMs: number
      mayClaim?: boolean
      drawingTrial?: string | undefined
    }) => {
      this.#committer.readLease.renew(lease.atMs)
      this.#newWorkers.allow(lease.mayClaim === true, lease.drawingTrial)
    },
    /** Claims no new workers until the next `read-lease`. Resolves when the last claim has been reported. */
    'claim-none': () => this.#newWorkers.stop(),
    /** The incarnation is void: nothing may be acknowledged any more. */
    fenced: () => {
      this.#deps.log.warn(
        'this node has lost its lease in the store, so this host closes all its workers',
      )
      this.#table.fence()
      this.#onFenced()
    },
    /** The node has a new incarnation. Only for a process that has never had a worker. */
    renewed: ({ incarnation }: { incarnation: number }) => this.#table.renew(incarnation),

    tokens: ({ tokens }: { tokens: MemberCredentials }) => {
      this.#tokens.set(tokens)
      this.#server.http1.closeOldLinks()
    },
    /** The password or another part of the store's URL changed that new connections use. */
    store: ({ url }: { url: string }) => this.#deps.store.setUrl?.(url),
    'store-failover': () => this.#deps.store.findPrimary?.(),
    /** Hosts on other nodes that can take workers now. Standbys are kept there. */
    'standby-hosts': ({ hosts }: { hosts: readonly HostAddress[] }) => this.#feeds.setHosts(hosts),
    node: ({ node, dead }: { node: string; dead: boolean }) =>
      this.#calls.caller.setDead(node, dead),
  }

  async #checkDeploy(): Promise<string[]> {
    const migrated: string[] = []
    const { call, list } = this.#calls.outside
    for (const name of this.#classes.configs.keys()) {
      const keys = await this.#classes.loaded(name)?.[BEFORE_DEPLOY]?.(workersBy(call, list))
      for (const key of keys ?? []) migrated.push(formatWorkerId({ class: name, key }))
    }
    return migrated
  }

  /** Runs an operator's command as a turn of the worker. */
  async #command(command: CommandCall, params: CommandParams): Promise<void> {
    const name = formatWorkerId(params)
    await this.#table.loadIfAsleep(name)
    const worker = this.#table.get(name)
    if (!worker) throw new AriesError('ARIES_E_NOT_OWNER', `${name} is not on this node any more`)
    await new Promise<void>((resolve, reject) => {
      const ended = (error?: AriesError): void => (error ? reject(error) : resolve())
      const change = (): void => COMMANDS[command](worker, params)
      worker.offer(operatorMail(worker, this.#deps.clock.nowMs(), change, ended), true)
    })
  }

  /** `open` and `forget` wait for the same, so that they keep their order when a stalled host reads both at once. */
  async #claimsSettled(id: WorkerId): Promise<void> {
    await this.#moves.claimed(id)
    await this.#newWorkers.settled(formatWorkerId(id))
  }

  async #open({ id, epoch, from, startsLazily }: WorkerToOpen): Promise<void> {
    await this.#claimsSettled(id)
    try {
      await this.#table.open(id, epoch, from, startsLazily)
    } catch (error) {
      if ((error as AriesError).code === 'ARIES_E_DATABASE_FILE') {
        this.#deps.log.warn(
          { err: error, worker: formatWorkerId(id) },
          'the worker cannot open here, because this node cannot write the file for its database; check the space and permissions of the folder for temporary files (TMPDIR)',
        )
      }
      throw error
    }
  }

  async #close(id: WorkerId): Promise<void> {
    const name = formatWorkerId(id)
    await this.#table.settled(name)
    const worker = this.#table.awake.get(name)
    if (this.#table.forgetSleeper(name)) this.#gone(id, 'closed')
    if (!worker) return
    await worker.background.settled()
    for (const session of worker.sessions.values()) {
      if (worker.sessions.isDurable(session)) continue
      worker.sessions.close(session, 1012, 'the worker was closed')
    }
    await new Promise<void>((resolve) => {
      worker.offer(stopMail(worker, this.#deps.clock.nowMs(), 'closed', resolve), true)
    })
    if (this.#table.awake.get(name) !== worker) return
    this.#remove(worker, worker.retire())
  }

  /** Like `#close`, but the running requests of the worker's application finish. */
  #release(worker: OpenWorker): void {
    worker.pauseToLeave('closed', this.#setup.move.turnBudgetMs, () => {
      if (worker.dropped) return
      const waiting = worker.retire(this.#deps.clock.nowMs())
      this.applications.onLeft(worker)
      this.#remove(worker, waiting)
    })
  }

  #remove(worker: OpenWorker, waiting: readonly Mail[]): void {
    this.#table.remove(worker)
    this.#sessions.abandon(worker, 'the worker was closed')
    const error = new AriesError(
      'ARIES_E_NOT_OWNER',
      `the worker ${worker.name} was closed on this node`,
    )
    this.#gone(worker.id, 'closed')
    for (const mail of waiting) mail.fail(error)
  }

  #onDropped(worker: OpenWorker, why: DropReason): void {
    if (why === 'ended') {
      this.#gone(worker.id, 'closed')
      return
    }
    this.#deps.log.warn(
      { worker: worker.name, epoch: worker.epoch, why },
      'worker dropped: it was closed on this node, and opens again from the store at its next event',
    )
    this.#sessions.abandon(worker, 'the worker is restarted elsewhere')
    this.applications.onLeft(worker)
    this.#gone(worker.id, why)
    if (why === 'fenced') this.#onFenced()
  }

  /** Another copy of the application may already run, and what this one saves would overwrite the work of that copy. */
  #onFenced(): void {
    // The fronts and the node hear of the end first.
    if (this.applications.own) setImmediate(() => setImmediate(killSelf))
  }

  /** Informs the control loop that the worker is not here any more. */
  #gone(id: WorkerId, why: GoneReason): void {
    this.#deps.controlLoop.tell('gone', { id, owner: undefined, why })
  }

  /** Time limits are checked with a precision of 5 %. */
  #sweepMs(): number {
    let sweepMs = SWEEP_INTERVAL_MS_MAX
    for (const { requestTimeoutMs } of this.#classes.configs.values()) {
      sweepMs = Math.min(sweepMs, requestTimeoutMs / 20)
    }
    return Math.max(SWEEP_INTERVAL_MS_MIN, sweepMs)
  }

  #report(): void {
    const stats = this.#stats.sample()
    const { outcomes, times: commits } = this.#committer.meter.take()
    outcomes.push(...this.#table.work.sampler.take(this.#deps.clock.nowMs()))
    const doMostWorkersBlock = this.#table.work.blocking.take()
    const samples = { outcomes, commits, doMostWorkersBlock, busyMs: this.#stats.busyMs }
    const slowTurns = this.#hung.take(this.#deps.clock.nowMs())
    const unloaded = this.#classes.failed.reasons
    this.#deps.controlLoop.tell('stats', { stats, samples, slowTurns, unloaded })
    const tallies = this.#table.work.counts.take()
    if (tallies.length > 0) this.#deps.controlLoop.tell('turns', { tallies })
    this.#deps.memoryReclaimer?.onReport(stats)
  }

  #sweep(): void {
    const nowMs = this.#deps.clock.nowMs()
    const isObserved = this.#observed.goesOn(nowMs)
    const isHurried = this.#hung.goesOn(nowMs)
    for (const name of this.#table.active.keys()) {
      const worker = this.#table.awake.get(name)
      if (worker) this.#hung.watch(worker, nowMs)
      if (worker && isObserved) this.#observed.sweep(worker, nowMs)
      if (worker && isHurried) this.#hung.sweep(worker, nowMs)
      worker?.expire()
    }
    this.#sessions.sweep()
  }

  /** Resolves when no request is running or waiting. */
  async #idle(): Promise<void> {
    while (this.#server.inFlight + this.#forwarder.inFlight + this.#tasks.runs.count > 0)
      await sleep(this.#deps.clock, SWEEP_INTERVAL_MS_MIN)
  }

  #every(intervalMs: () => number, run: () => void): void {
    this.#deps.clock.after(intervalMs(), () => {
      if (this.#stopped) return
      run()
      this.#every(intervalMs, run)
    })
  }
}

/** Deletes the owner record of a worker without state, so that no other host has to take it over. */
async function endIfBlank(worker: OpenWorker): Promise<void> {
  if (worker.dropped || !worker.isBlank || worker.onLost) return
  worker.end()
  await worker.durable()?.catch(() => undefined)
}
