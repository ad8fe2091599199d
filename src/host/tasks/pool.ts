/**
 * Runs the tasks of a node. Most run concurrently in a few shared threads, which own the
 * connections of fronts. Tasks that would block others run alone in piscina threads.
 */

import { createServer, Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { AriesError } from '../../base/errors.ts'
import { addLimitCount } from '../../base/limits.ts'
import { listenWithin } from '../../base/listen.ts'
import type { Logger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import { residentBytes, threadsByDefault } from '../../base/resources.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import { FailedModules } from '../authors/author-errors.ts'
import { OBSERVED_MS, TurnCounts } from '../authors/turn-counts.ts'
import type { PoolSetup, PoolStats } from '../control/child-ipc.ts'
import type { ServedToPool } from '../control/control-loop.ts'
import { type ExclusiveRun, ExclusiveRunner, RELOAD_MS } from './exclusive-runner.ts'
import { type SharedThreadPort, SharedThreads } from './shared-threads.ts'
import { TaskProfiles } from './task-profiles.ts'
import type {
  DeclaredTask,
  ServedToSharedThread,
  ServedToThread,
  ThreadSetup,
} from './task-thread-ipc.ts'
import { newBoard, PoolBoard } from './thread-board.ts'
import { ThreadQuestions } from './thread-questions.ts'
import { sendWarmUpRequests, WARM_UP_TASK } from './warm-up.ts'

/** How often threads are checked and the capacity of the pool is estimated. */
const CHECK_INTERVAL_MS = 250
const STATS_INTERVAL_MS = 500
/** Maximum capacity that can be reported to a front; see `parseLoad`. */
const CAPACITY_MAX = 9_999
/** Below this load the capacity cannot be estimated. */
const LOAD_MIN = 0.02

/** The threads that are started ahead of requests. `first`: those that the first request needs. */
type ReadyThreads = 'none' | 'first' | 'all'

interface LoadOrder {
  readonly classes: PoolSetup['tasks']
  readonly threads: ReadyThreads
  /** Is added to the time limits. */
  readonly extraMs?: number
}

interface PoolDeps {
  readonly log: Logger
  readonly controlLoop: Port<ServedToPool>
}

export class Pool {
  /** Tasks and classes that failed to load. */
  readonly #unloaded: FailedModules
  readonly #deps: PoolDeps
  readonly #questions: ThreadQuestions
  readonly #setup: PoolSetup
  readonly #threads: number
  readonly #board: PoolBoard
  readonly #profiles: TaskProfiles
  readonly #shared: SharedThreads
  readonly #exclusive: ExclusiveRunner
  readonly #server = createServer({ pauseOnConnect: true }, (socket) => this.#shared.accept(socket))
  #tasks: readonly DeclaredTask[] = []
  #nextNumber = 0
  /** All threads have been loaded ahead of requests. */
  #isLoaded = false
  /** The sum of the event loop utilizations of the shared threads at the last check. */
  #sharedBusy = 0
  #tokens: PoolSetup['tokens']
  readonly #exclusiveDone = { completed: 0, failed: 0 }
  /** Runs that their threads could not count, because those were ended. */
  readonly #lostRuns = new TurnCounts()
  #observedUntilMs = 0
  readonly #timers: NodeJS.Timeout[] = []
  /** Totals at the last report. */
  #last = { usage: process.cpuUsage(), atMs: performance.now(), done: 0 }

  constructor(deps: PoolDeps, setup: PoolSetup) {
    this.#deps = deps
    this.#unloaded = new FailedModules(deps)
    this.#setup = setup
    this.#profiles = new TaskProfiles(setup.sharedBefore)
    this.#tokens = setup.tokens
    const threads = setup.limits.threads ?? threadsByDefault()
    this.#threads = threads
    const board = newBoard(threads)
    this.#board = new PoolBoard(board)
    this.#board.capacity = threads
    const { node, limits, calls, expectsCalls = false } = setup
    this.#questions = new ThreadQuestions(deps.controlLoop, { node, calls }, setup.tokens)
    const own: ThreadSetup = { node, limits, board, expectsCalls }
    this.#shared = new SharedThreads(
      deps,
      {
        threads,
        setup: () => {
          const sharing = this.#sharing()
          return { ...own, threads, tasks: this.#tasks, sharing, tokens: this.#tokens }
        },
      },
      {
        methodsFor: (thread) => this.#servedToSharedThread(thread),
        lost: (tasks, why) => this.#onThreadLost(tasks, why),
      },
    )
    // Piscina passes on the messages of all its threads, and has no way back to one of them.
    const exclusiveThreads = new Port({ postMessage: () => undefined })
    exclusiveThreads.serve(this.#servedToThread)
    this.#exclusive = new ExclusiveRunner(
      deps,
      { setup: own, threads, isNew: (task) => this.#profiles.isNew(task) },
      {
        ended: (run, error) => this.#ended(run, error),
        measured: ({ task }, usage) => {
          if (task.name === WARM_UP_TASK[0]) return
          if (this.#profiles.ranExclusively(task.name, usage)) this.#startSharing(task)
        },
        message: exclusiveThreads.receive,
      },
    )
    this.#declare(setup.tasks)
    this.#timers.push(setInterval(() => this.#check(), CHECK_INTERVAL_MS))
    this.#timers.push(setInterval(() => this.#keepLoaded(), RELOAD_MS))
    deps.controlLoop.serve(this.methods)
  }

  /** Starts listening and tells `ready`. */
  async start(): Promise<void> {
    const { bind, ports } = this.#setup
    const at = { host: bind, ports }
    const port = await listenWithin(this.#server, at, 'the tasks of this node')
    this.#deps.controlLoop.tell('ready', { port })
    this.#timers.push(setInterval(() => this.#report(), STATS_INTERVAL_MS))
  }

  /** What the control loop may call or tell. Its side takes the types from this table. */
  readonly methods = {
    connection: (_: object, handle: unknown) => {
      const options: object = { handle, pauseOnCreate: true, readable: true, writable: true }
      if (handle !== undefined) this.#shared.accept(new Socket(options))
    },
    /**
     * Loads every task now. Rejects with the error of one that fails to load. Also reads the modules of `classes`, whose
     * code must be kept although no host has started.
     */
    load: (order: LoadOrder) => this.#load(order),
    /** After `load`, and before the first request of a front. */
    'warm-up': () => this.#warmUp(),
    sharing: () => this.#sharing(),
    /** These tasks share a thread on another node, which has the same code. */
    share: ({ tasks }: { readonly tasks: readonly string[] }) => {
      for (const task of this.#tasks)
        if (tasks.includes(task.name) && this.#profiles.sharesElsewhere(task.name))
          this.#startSharing(task)
    },
    /** New code is on trial, so all runs are counted for a while. */
    observe: ({ isNew }: { readonly isNew: boolean }) => {
      this.#observedUntilMs = performance.now() + OBSERVED_MS
      this.#board.setObserved(true)
      if (isNew) this.#profiles.onTrial()
    },
    responses: (query: ResponseQuery) => this.#shared.responses(query),
    /** The routes changed. These tasks replace the previous ones. */
    declare: ({ tasks }: Pick<PoolSetup, 'tasks'>) => this.#declare(tasks),
    tokens: ({ tokens }: Pick<PoolSetup, 'tokens'>) => {
      this.#tokens = tokens
      this.#questions.setTokens(tokens)
      this.#shared.tellAll('tokens', { tokens })
    },
    node: ({ node, dead }: { node: string; dead: boolean }) => this.#questions.setDead(node, dead),
  }

  /** Replaces the set of tasks. */
  #declare(tasks: PoolSetup['tasks']): void {
    const known = new Map(this.#tasks.map((task) => [task.name, task]))
    this.#tasks = tasks.map(([name, file]) => {
      const task = known.get(name)
      if (task?.file === file) return task
      this.#profiles.forget(name)
      return { name, file, number: this.#nextNumber++ }
    })
    for (const name of known.keys()) this.#unloaded.delete(name)
    this.#shared.tellAll('tasks', { tasks: this.#tasks })
  }

  async #load({ classes, threads, extraMs = 0 }: LoadOrder): Promise<void> {
    const files = this.#tasks.map(({ file }) => file)
    const failure = await this.#exclusive.check(files, extraMs)
    if (failure === undefined && threads !== 'none' && files.length > 0) {
      // A module that loads in one thread and hangs in another must not hold up a deploy.
      const limit = setTimeout(this.#setup.limits.taskTimeoutMs + extraMs, undefined, {
        ref: false,
      })
      const isAll = threads === 'all'
      const shared = Promise.race([this.#shared.load(isAll ? this.#threads : 1), limit])
      await Promise.all([shared, isAll && this.#exclusive.load(files, this.#threads)])
      this.#isLoaded ||= isAll
    }
    const failures = await this.#exclusive.read(classes.map(([, file]) => file))
    for (const [name, file] of classes) {
      const why = failures.get(file)
      if (why !== undefined) this.#unloaded.add(file, `class ${name} does not load: ${why}`)
    }
    if (failure !== undefined) throw new AriesError('ARIES_E_TASK_FAILED', failure)
  }

  /** A task that had a loaded thread before the deploy needs one for its first runs. */
  #keepLoaded(): void {
    const isNeeded = this.#tasks.some(({ name }) => this.#profiles.needsLoadedThread(name))
    if (isNeeded && this.#isLoaded && this.#exclusive.size === 0)
      void this.#exclusive.load(this.#tasks.map(({ file }) => file))
  }

  async #warmUp(): Promise<void> {
    if (this.#tasks.length === 0) return
    const [name, file] = WARM_UP_TASK
    this.#shared.tellAll('tasks', {
      tasks: [...this.#tasks, { name, file, number: this.#nextNumber++ }],
    })
    await sendWarmUpRequests({
      accept: (socket) => this.#shared.accept(socket),
      connections: this.#threads,
      token: this.#tokens.tokens[0],
    })
    this.#shared.tellAll('tasks', { tasks: this.#tasks })
  }

  #report(): void {
    const { usage, atMs, done } = this.#last
    const used = process.cpuUsage(usage)
    const { connections, ...shared } = this.#shared.stats
    const completed = shared.completed + this.#exclusiveDone.completed
    const failed = shared.failed + this.#exclusiveDone.failed
    this.#last = {
      usage: process.cpuUsage(),
      atMs: performance.now(),
      done: completed + failed,
    }
    const elapsedMs = this.#last.atMs - atMs
    const stats: PoolStats = {
      requests: this.#board.requests,
      connections,
      completed,
      failed,
      cpu: (used.user + used.system) / 1_000 / elapsedMs,
      memoryBytes: residentBytes(),
      requestsPerSecond: ((this.#last.done - done) * 1_000) / elapsedMs,
    }
    const unloaded = this.#unloaded.reasons
    const sharing = this.#tasks
      .map(({ name }) => name)
      .filter((name) => this.#profiles.mayShare(name) || this.#profiles.isReturning(name))
    this.#deps.controlLoop.tell('stats', { stats, unloaded, sharing })
    const tallies = this.#lostRuns.take()
    if (tallies.length > 0) this.#deps.controlLoop.tell('turns', { tallies })
  }

  /** Accepts no new connections. Resolves when all requests and `waitUntil` work are done. */
  async stop(): Promise<void> {
    this.#server.close()
    await this.#shared.close()
    for (const timer of this.#timers) clearInterval(timer)
    await this.#exclusive.stop()
  }

  #sharing(): string[] {
    return this.#tasks.map(({ name }) => name).filter((name) => this.#profiles.mayShare(name))
  }

  #servedToSharedThread(thread: SharedThreadPort): ServedToSharedThread {
    return {
      ...this.#servedToThread,
      alone: (request) => {
        // The last check may have found the pool idle, and the response must not say that it has room for thousands.
        // Once the run is submitted, it may respond before this thread goes on.
        this.#estimateCapacity(this.#exclusive.size + 1)
        this.#exclusive.submit(request, thread)
      },
      'client-gone': ({ run }) => {
        const isGone = (each: ExclusiveRun): boolean =>
          each.from === thread && each.request.run === run
        if (this.#exclusive.withdraw(isGone).length > 0) thread.tell('ended', { run })
      },
      blocked: ({ task, ms }) =>
        this.#blocked([task], `blocked its thread for ${Math.round(ms)} ms`),
    }
  }

  readonly #servedToThread: ServedToThread = {
    calls: ({ calls }) => this.#questions.connect(calls),
    limit: addLimitCount,
    turns: ({ tallies }) =>
      this.#deps.controlLoop.tell('turns', {
        tallies: tallies.filter(({ name }) => name !== WARM_UP_TASK[0]),
      }),
    printed: ({ lines }) => this.#deps.controlLoop.tell('printed', { lines }),
    loads: (loaded) => {
      for (const { name, file } of this.#tasks)
        if (file === loaded.file) this.#unloaded.delete(name)
    },
    note: ({ message, task, isUnloaded, requestId, stack }) => {
      if (isUnloaded === true && task !== undefined) {
        this.#unloaded.add(task, `task ${task} does not load: ${message}`)
        this.#deps.log.warn(
          { task, requestId },
          'a request was refused, because the module of its task does not load; `aries status` shows the error',
        )
      } else this.#deps.log.error({ task, requestId, stack }, message)
    },
  }

  #ended({ from, request }: ExclusiveRun, error: AriesError | undefined): void {
    if (request.task.name !== WARM_UP_TASK[0])
      this.#exclusiveDone[error === undefined ? 'completed' : 'failed']++
    if (error) this.#lostRuns.add({ name: request.task.name, kind: 'task', ms: 0, error })
    from.tell('ended', { run: request.run, error: error?.toBody() })
  }

  /** The task may share a thread now. Its waiting runs return to the shared threads. */
  #startSharing({ name }: DeclaredTask): void {
    this.#shared.tellAll('sharing', { sharing: this.#sharing() })
    for (const { from, request } of this.#exclusive.withdraw(({ task }) => task.name === name)) {
      from.tell('returned', { run: request.run })
    }
    this.#estimateCapacity()
  }

  #blocked(tasks: readonly string[], why: string): void {
    const shared = tasks.filter((task) => this.#profiles.mayShare(task))
    if (shared.length === 0) return
    for (const task of shared) this.#profiles.blocked(task)
    this.#deps.log.info(
      { tasks: shared },
      `the task ${shared.join(' or ')} ${why}, so each of its requests gets a thread of its own for now`,
    )
    this.#shared.tellAll('sharing', { sharing: this.#sharing() })
  }

  #onThreadLost(numbers: readonly number[], why: string): void {
    const tasks = this.#tasks.filter(({ number }) => numbers.includes(number))
    const names = tasks.map(({ name }) => name)
    this.#deps.log.error({ tasks: names }, `a thread that was running several tasks ${why}`)
    const error = new AriesError('ARIES_E_TASK_FAILED', `the thread that ran the task ${why}`)
    for (const name of names) this.#lostRuns.add({ name, kind: 'task', ms: 0, error })
    this.#blocked(names, 'may have crashed a shared thread')
  }

  #check(): void {
    this.#board.setObserved(performance.now() < this.#observedUntilMs)
    this.#shared.check(this.#setup.limits.taskTimeoutMs)
    this.#sharedBusy = this.#shared.busy()
    this.#estimateCapacity()
  }

  #estimateCapacity(exclusiveRuns = this.#exclusive.size): void {
    const load = (this.#sharedBusy + exclusiveRuns) / this.#threads
    const requests = this.#board.requests
    const capacity = requests === 0 || load < LOAD_MIN ? CAPACITY_MAX : requests / load
    this.#board.capacity = Math.min(CAPACITY_MAX, Math.max(this.#threads, Math.round(capacity)))
  }
}
