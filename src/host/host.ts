/** Connects the messages of the control loop with the server, the workers and the moves of a host. */

import type { Socket } from 'node:net'
import type { CommandCall, CommandParams } from '../admin/operations.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { Tokens } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/world.ts'
import { longestTurnMs } from '../config/classes.ts'
import { nodeTransport } from '../net/node-transport.ts'
import type { Store } from '../store/store.ts'
import { HEADER } from '../wire/headers.ts'
import { Links } from '../wire/links.ts'
import { BEFORE_DEPLOY, schemaOf } from '../worker/worker.ts'
import { workersBy } from '../worker/workers.ts'
import { messageOf } from './authors/author-errors.ts'
import { HostCalls } from './calls/host-calls.ts'
import { IpcRequests } from './calls/ipc-requests.ts'
import { listKeys } from './calls/key-lists.ts'
import type { Answer, FromHost, HostSetup, Reserve, ToHost } from './control/ipc.ts'
import { HeapUse, type MemoryReclaimer } from './control/memory.ts'
import { Forwarder } from './forwarder.ts'
import { HostServer } from './host-server.ts'
import { Moves } from './moves/moves.ts'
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
import { operatorMail, setFrozen, stopMail } from './worker/lifecycle-mail.ts'
import { versionOf } from './worker/migrate.ts'
import type { DropReason, OpenWorker } from './worker/open-worker.ts'
import { Committer } from './worker/turns/committer.ts'
import type { Turn } from './worker/turns/turn.ts'
import { WorkerTable } from './worker/worker-table.ts'

const STATS_INTERVAL_MS = 500
const SWEEP_INTERVAL_MS_MIN = 10
const SWEEP_INTERVAL_MS_MAX = 500

/** The functions of the `OPERATIONS` whose place is `turn`. */
const COMMANDS: Record<CommandCall, (worker: OpenWorker, params: CommandParams) => void> = {
  freeze: (worker, { freeze }) => setFrozen(worker, freeze === true),
  delete: ({ state }) => deleteWorker(state),
}

export interface HostDeps {
  readonly store: Store
  readonly clock: Clock
  readonly log: Logger
  readonly send: (message: FromHost) => void
  /** Undefined: only V8 decides when to collect garbage. */
  readonly memoryReclaimer?: MemoryReclaimer
  /** Undefined: heap use is not measured. */
  readonly heapBytes?: () => number
}

export class Host {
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
  readonly #reservations: IpcRequests<{ readonly refusal: string | undefined }>
  readonly #standbys: Standbys
  readonly #feeds: StandbyFeeds
  readonly #stats: StatsSampler
  readonly #tokens: Tokens
  readonly #links: Links
  #stopped = false

  constructor(deps: HostDeps, setup: HostSetup) {
    const { store, clock, log } = deps
    const { node, limits } = setup
    this.#deps = deps
    this.#setup = setup
    this.#tokens = new Tokens(setup.tokens)
    const links = new Links(nodeTransport, this.#tokens)
    this.#links = links
    const classes = new ClassLoader({ log }, setup.classes)
    this.#classes = classes
    this.#committer = new Committer({ store, log, clock }, setup)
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
        onAdded: (worker) => {
          this.#feeds.opened(worker)
          this.#sessions.restoreAll(worker)
        },
        onAsleep: (worker) => this.#sessions.onAsleep(worker),
        onForgotten: (name) => this.#sessions.redirectAsleep(name),
        onRemoved: (worker) => this.#feeds.closed(worker),
        standbyState: (name, from) => this.#standbys.take(name, from),
        onLost: (id) => this.#gone(id, 'fenced'),
      },
      { node, freezeState: limits.freezeState === true },
    )
    this.#table = table
    this.#newWorkers = new NewWorkers(
      { store, table, classes, committer: this.#committer, log, send: deps.send },
      { node, host: setup.host },
    )
    this.#calls = new HostCalls(
      {
        log,
        clock,
        links,
        send: deps.send,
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
    const { send } = deps
    this.#reservations = new IpcRequests(clock)
    const reserve: Reserve = async (id, from, stateBytes) => {
      const message = { type: 'reserve', id, from, stateBytes } as const
      const reserved = this.#reservations.request((call) => send({ ...message, call }))
      return (await reserved).refusal
    }
    this.#standbys = new Standbys({ clock, log, reserve, classes })
    this.#feeds = new StandbyFeeds(
      { clock, log, links, onChanged: (worker) => table.active.note(worker.name) },
      { node, config: (name) => classes.configs.get(name) },
    )
    this.#moves = new Moves(
      { table, sessions: this.#sessions, classes, store, clock, log, reserve, send, links },
      setup,
    )
    this.#tasks = new HostTasks(
      {
        log,
        classes,
        calls: this.#calls.outside,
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
        clock,
        log,
      },
      {
        node,
        tokens: this.#tokens,
        bodyBytesMax: limits.bodyBytesMax,
        upgrades: {
          [SESSION_PROTOCOL]: (socket, { fields }) =>
            this.#sessions.connect(socket, fields.get(HEADER.data) !== undefined),
          'aries-move': (socket) => this.#moves.accept(socket),
          'aries-standby': (socket) => this.#standbys.accept(socket),
        },
      },
    )
    const { heapBytes } = deps
    table.work.heapBytes = heapBytes
    const heap = heapBytes && new HeapUse({ clock, heapBytes })
    this.#stats = new StatsSampler({
      heap,
      table,
      sessions: this.#sessions,
      server: this.#server,
      moves: this.#moves,
      feeds: this.#feeds,
      clock,
    })
  }

  /** Starts listening and sends `ready`. */
  async start(): Promise<void> {
    const port = await this.#server.listen({ host: this.#setup.bind, ports: this.#setup.ports })
    this.#every(this.#sweepMs.bind(this), this.#sweep.bind(this))
    this.#every(() => STATS_INTERVAL_MS, this.#report.bind(this))
    this.#deps.send({ type: 'ready', port })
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
    const closed = this.#server.http1.close()
    await this.#newWorkers.stop()
    this.#table.stop()
    for (const worker of this.#table.awake.values()) worker.streams.leave()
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
    await Promise.all(workers.map(endIfBlank))
    this.#stopped = true
    this.#sessions.end()
    this.#moves.destroy()
    this.#feeds.stop()
    this.#standbys.destroy()
    await this.#calls.caller.close()
    this.#links.close()
    await closed
  }

  /** A turn caused an uncaught exception, for example in a timer. */
  onUncaughtException(turn: Turn, thrown: unknown): void {
    const worker = this.#table.awake.get(turn.worker)
    if (worker?.running.has(turn)) worker.abort([turn], thrown ?? new Error(messageOf(thrown)))
    else
      this.#deps.log.error({ err: thrown, worker: turn.worker }, 'uncaught exception after a turn')
  }

  /** The task whose code is running. */
  get task(): Pick<TaskRun, 'task' | 'requestId'> | undefined {
    return this.#tasks.runs.current
  }

  handle(message: ToHost): void {
    const answer = this.#handlers[message.type]?.(message as never)
    if (answer instanceof Promise && 'call' in message) this.#answer(message.call, answer)
  }

  /** What to do for each message of the control loop. A promise is its answer. */
  readonly #handlers: {
    readonly [T in ToHost['type']]?: (message: Extract<ToHost, { type: T }>) => unknown
  } = {
    version: ({ class: name }) => this.#classes.load(name).then(versionOf),
    schema: async ({ class: name }) => schemaOf(await this.#classes.load(name)) ?? [],
    expect: ({ id }) => {
      if (!this.#standbys.has(formatWorkerId(id))) this.#table.readAhead(id)
    },
    open: (message) => this.#open(message),
    forget: (message) => this.#forget(message),
    command: (message) => this.#command(message),
    close: ({ id }) => this.#close(id),
    trial: ({ id, schema }) => this.#table.trial(formatWorkerId(id), schema),
    release: ({ id }) => this.#table.release(formatWorkerId(id)),
    load: () => this.#classes.loadAll(),
    'check-deploy': () => this.#checkDeploy(),
    move: (message) => this.#moves.move(message),
    reserved: (message) => this.#reservations.settle(message.call, message),
    resolved: (message) => this.#calls.caller.resolved(message),
    declare: ({ classes }) => {
      const before = this.#classes.configs
      this.#classes.declare(classes)
      this.#table.reconfigure(before)
      this.#feeds.reconfigure(this.#table.awake.values())
    },
    tokens: async ({ tokens }) => {
      this.#tokens.set(tokens)
      this.#links.renew()
      this.#server.http1.closeOldLinks()
    },
    store: ({ url }) => this.#deps.store.setUrl?.(url),
    'standby-hosts': ({ hosts }) => this.#feeds.setHosts(hosts),
    node: ({ node, dead }) => this.#calls.caller.setDead(node, dead),
    'read-lease': ({ atMs, mayClaim }) => {
      this.#committer.readLease.renew(atMs)
      this.#newWorkers.allow(mayClaim === true)
    },
    'claim-none': () => this.#newWorkers.stop(),
    fenced: () => {
      this.#deps.log.warn('fenced: dropping all workers')
      this.#table.fence()
    },
    renewed: ({ incarnation }) => this.#table.renew(incarnation),
  }

  #answer(call: number, promise: Promise<unknown>): void {
    promise.then(
      (result) => {
        this.#deps.send({ type: 'answer', call, result: (result ?? null) as Answer })
      },
      (error: unknown) => {
        const failed = toAriesError(error)
        if (failed.code === 'ARIES_E_INTERNAL') this.#deps.log.error({ err: error }, 'call failed')
        this.#deps.send({ type: 'failed', call, error: failed.toBody() })
      },
    )
  }

  async #checkDeploy(): Promise<void> {
    const { call, list } = this.#calls.outside
    for (const name of this.#classes.configs.keys()) {
      await this.#classes.loaded(name)?.[BEFORE_DEPLOY]?.(workersBy(call, list))
    }
  }

  /** Runs an operator's command as a turn of the worker. */
  async #command({ name: command, params }: Extract<ToHost, { type: 'command' }>): Promise<void> {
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

  async #open({ id, epoch, from }: Extract<ToHost, { type: 'open' }>): Promise<void> {
    await this.#moves.claimed(id)
    await this.#newWorkers.settled(formatWorkerId(id))
    try {
      await this.#table.open(id, epoch, from)
    } catch (error) {
      if ((error as AriesError).code === 'ARIES_E_DATABASE_FILE') {
        this.#deps.log.warn(
          { err: error, worker: formatWorkerId(id) },
          'the worker cannot open here',
        )
      }
      throw error
    }
  }

  async #forget({ id, epoch }: Extract<ToHost, { type: 'forget' }>): Promise<void> {
    await this.#newWorkers.settled(formatWorkerId(id))
    await this.#table.forget(id, epoch)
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
    const waiting = worker.retire()
    this.#table.remove(worker)
    this.#sessions.abandon(worker, 'the worker was closed')
    const error = new AriesError('ARIES_E_NOT_OWNER', `${worker.name} was closed here`)
    for (const mail of waiting) mail.fail(error)
    this.#gone(id, 'closed')
  }

  #onDropped(worker: OpenWorker, why: DropReason): void {
    if (why === 'ended') {
      this.#gone(worker.id, 'closed')
      return
    }
    this.#deps.log.warn({ worker: worker.name, epoch: worker.epoch, why }, 'worker dropped')
    this.#sessions.abandon(worker, 'the worker is restarted elsewhere')
    this.#gone(worker.id, why)
  }

  /** Informs the control loop that the worker is not here any more. */
  #gone(id: WorkerId, why: Extract<FromHost, { type: 'gone' }>['why']): void {
    this.#deps.send({ type: 'gone', id, owner: undefined, why })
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
    this.#deps.send({ type: 'stats', stats, unloaded: this.#classes.failed.reasons })
    this.#deps.memoryReclaimer?.onReport(stats)
  }

  #sweep(): void {
    for (const name of this.#table.active.keys()) this.#table.awake.get(name)?.expire()
    this.#sessions.sweep()
  }

  /** Resolves when no request is running or waiting. */
  #idle(): Promise<void> {
    return new Promise((resolve) => {
      const check = (): void => {
        const isBusy = this.#server.inFlight + this.#forwarder.inFlight + this.#tasks.runs.count > 0
        if (!isBusy) resolve()
        else this.#deps.clock.after(SWEEP_INTERVAL_MS_MIN, check)
      }
      check()
    })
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
