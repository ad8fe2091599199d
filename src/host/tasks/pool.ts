/**
 * Runs the tasks of a node. Most run concurrently in a few shared threads, which own the
 * connections of fronts. Tasks that would block others run alone in piscina threads.
 */

import { createServer, Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import type { AriesError } from '../../base/errors.ts'
import { listenWithin } from '../../base/listen.ts'
import type { Logger } from '../../base/log.ts'
import { threadsByDefault } from '../../base/resources.ts'
import { FailedModules } from '../authors/author-errors.ts'
import { type AloneRun, AloneRunner } from './alone-runner.ts'
import type { FromPool, PoolSetup, PoolStats, ToPool } from './ipc.ts'
import type {
  DeclaredTask,
  FromSharedThread,
  FromTaskThread,
  ThreadSetup,
  ToSharedThread,
} from './messages.ts'
import { SharedThreads } from './shared-threads.ts'
import { TaskProfiles } from './task-profiles.ts'
import { newBoard, PoolBoard } from './thread-board.ts'
import { ThreadQuestions } from './thread-questions.ts'

/** How often threads are checked and the capacity of the pool is estimated. */
const CHECK_INTERVAL_MS = 250
const STATS_INTERVAL_MS = 500
/** Maximum capacity that can be reported to a front; see `parseLoad`. */
const CAPACITY_MAX = 9_999
/** Below this load the capacity cannot be estimated. */
const LOAD_MIN = 0.02

interface PoolDeps {
  readonly log: Logger
  /** Sends a message to the control loop. */
  readonly send: (message: FromPool) => void
}

export class Pool {
  /** Tasks and classes that failed to load. */
  readonly #unloaded: FailedModules
  readonly #deps: PoolDeps
  readonly #questions: ThreadQuestions
  readonly #setup: PoolSetup
  readonly #threads: number
  readonly #board: PoolBoard
  readonly #profiles = new TaskProfiles()
  readonly #shared: SharedThreads
  readonly #alone: AloneRunner
  readonly #server = createServer({ pauseOnConnect: true }, (socket) => this.#shared.accept(socket))
  #tasks: readonly DeclaredTask[] = []
  #nextNumber = 0
  /** The sum of the event loop utilizations of the shared threads at the last check. */
  #sharedBusy = 0
  #tokens: PoolSetup['tokens']
  readonly #aloneDone = { completed: 0, failed: 0 }
  readonly #timers: NodeJS.Timeout[] = []
  /** Totals at the last report. */
  #last = { usage: process.cpuUsage(), atMs: performance.now(), done: 0 }

  constructor(deps: PoolDeps, setup: PoolSetup) {
    this.#deps = deps
    this.#unloaded = new FailedModules(deps)
    this.#setup = setup
    this.#tokens = setup.tokens
    const threads = setup.limits.threads ?? threadsByDefault()
    this.#threads = threads
    const board = newBoard(threads)
    this.#board = new PoolBoard(board)
    this.#board.capacity = threads
    const { node, limits, calls } = setup
    this.#questions = new ThreadQuestions(deps, { node, calls }, setup.tokens)
    const own: ThreadSetup = { node, limits, board }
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
        message: (thread, said) => this.#onMessage(thread, said),
        lost: (tasks, why) => this.#onThreadLost(tasks, why),
      },
    )
    this.#alone = new AloneRunner(
      deps,
      { setup: own, threads, isNew: (task) => this.#profiles.isNew(task) },
      {
        ended: (run, error) => this.#ended(run, error),
        measured: ({ task }, usage) => {
          if (this.#profiles.ranAlone(task.name, usage)) this.#startSharing(task)
        },
        message: (said) => this.#onThreadMessage(said as FromTaskThread),
      },
    )
    this.#declare(setup.tasks)
    this.#timers.push(setInterval(() => this.#check(), CHECK_INTERVAL_MS))
  }

  /** Starts listening and sends `ready`. */
  async start(): Promise<void> {
    const { bind, ports } = this.#setup
    const at = { host: bind, ports }
    const port = await listenWithin(this.#server, at, 'the tasks of this node')
    this.#deps.send({ type: 'ready', port })
    this.#timers.push(setInterval(() => this.#report(), STATS_INTERVAL_MS))
  }

  /** `handle`: the connection of a `connection` message. */
  handle(message: ToPool, handle: unknown): void {
    this.#handlers[message.type]?.(message as never, handle)
  }

  readonly #handlers: {
    readonly [T in ToPool['type']]?: (
      message: Extract<ToPool, { type: T }>,
      handle: unknown,
    ) => void
  } = {
    connection: (_, handle) => {
      const options: object = { handle, pauseOnCreate: true, readable: true, writable: true }
      // The client may have left meanwhile.
      if (handle !== undefined) this.#shared.accept(new Socket(options))
    },
    load: (message) => void this.#load(message),
    declare: ({ tasks }) => this.#declare(tasks),
    tokens: ({ call, tokens }) => {
      this.#tokens = tokens
      this.#questions.setTokens(tokens)
      this.#shared.sayAll({ type: 'tokens', tokens })
      this.#deps.send({ type: 'tokens', call })
    },
    node: ({ node, dead }) => this.#questions.setDead(node, dead),
    resolved: (message) => this.#questions.answered(message),
    listed: (message) => this.#questions.answered(message),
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
    this.#shared.sayAll({ type: 'tasks', tasks: this.#tasks })
  }

  async #load({ classes, everywhere }: Extract<ToPool, { type: 'load' }>): Promise<void> {
    const files = this.#tasks.map(({ file }) => file)
    const failure = await this.#alone.check(files)
    if (failure === undefined && everywhere && files.length > 0) {
      // A module that loads in one thread and hangs in another must not hold up a deploy.
      const limit = setTimeout(this.#setup.limits.taskTimeoutMs, undefined, { ref: false })
      await Promise.all([Promise.race([this.#shared.load(), limit]), this.#alone.load(files)])
    }
    const failures = await this.#alone.read(classes.map(([, file]) => file))
    for (const [name, file] of classes) {
      const why = failures.get(file)
      if (why !== undefined) this.#unloaded.add(file, `class ${name} does not load: ${why}`)
    }
    this.#deps.send({ type: 'loaded', failure })
  }

  #report(): void {
    const { usage, atMs, done } = this.#last
    const used = process.cpuUsage(usage)
    const { connections, ...shared } = this.#shared.stats
    const completed = shared.completed + this.#aloneDone.completed
    const failed = shared.failed + this.#aloneDone.failed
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
      memoryBytes: process.memoryUsage.rss(),
      requestsPerSecond: ((this.#last.done - done) * 1_000) / elapsedMs,
    }
    this.#deps.send({ type: 'stats', stats, unloaded: this.#unloaded.reasons })
  }

  /** Accepts no new connections. Resolves when all requests and `waitUntil` work are done. */
  async stop(): Promise<void> {
    this.#server.close()
    await this.#shared.close()
    for (const timer of this.#timers) clearInterval(timer)
    await this.#alone.stop()
  }

  #sharing(): string[] {
    return this.#tasks.map(({ name }) => name).filter((name) => this.#profiles.mayShare(name))
  }

  #onMessage(thread: Worker, said: FromSharedThread): void {
    if ('calls' in said) this.#onThreadMessage(said)
    else if (said.type === 'alone') {
      this.#alone.submit(said, thread)
      // The last check may have found the pool idle, and the response must not say that it has room for thousands.
      this.#estimateCapacity()
    } else if (said.type === 'client-gone') {
      const isGone = (run: AloneRun): boolean => run.from === thread && run.request.run === said.run
      for (const run of this.#alone.withdraw(isGone)) reply(run, { type: 'ended' })
    } else if (said.type === 'blocked') {
      this.#blocked([said.task], `held the event loop for ${Math.round(said.ms)} ms`)
    } else if (said.type !== 'loaded') this.#onThreadMessage(said)
  }

  #onThreadMessage(said: FromTaskThread): void {
    if ('calls' in said) this.#questions.connect(said.calls)
    else if (said.type === 'printed') this.#deps.send(said)
    else if (said.type === 'loads') {
      for (const { name, file } of this.#tasks) if (file === said.file) this.#unloaded.delete(name)
    } else {
      const { message, task, isUnloaded, requestId, stack } = said
      if (isUnloaded === true && task !== undefined) {
        this.#unloaded.add(task, `task ${task} does not load: ${message}`)
        this.#deps.log.warn({ task, requestId }, 'request for a task that does not load')
      } else this.#deps.log.error({ task, requestId, stack }, message)
    }
  }

  #ended(run: AloneRun, error: AriesError | undefined): void {
    this.#aloneDone[error === undefined ? 'completed' : 'failed']++
    reply(run, { type: 'ended', ...(error && { error: error.toBody() }) })
  }

  /** The task may share a thread now. Its waiting runs return to the shared threads. */
  #startSharing({ name }: DeclaredTask): void {
    this.#shared.sayAll({ type: 'sharing', sharing: this.#sharing() })
    for (const run of this.#alone.withdraw(({ task }) => task.name === name)) {
      reply(run, { type: 'returned' })
    }
    this.#estimateCapacity()
  }

  #blocked(tasks: readonly string[], why: string): void {
    const shared = tasks.filter((task) => this.#profiles.mayShare(task))
    if (shared.length === 0) return
    for (const task of shared) this.#profiles.blocked(task)
    this.#deps.log.info({ tasks: shared }, `runs alone for a while: it ${why}`)
    this.#shared.sayAll({ type: 'sharing', sharing: this.#sharing() })
  }

  #onThreadLost(numbers: readonly number[], why: string): void {
    const tasks = this.#tasks.filter(({ number }) => numbers.includes(number))
    const names = tasks.map(({ name }) => name)
    this.#deps.log.error({ tasks: names }, `a thread with several tasks ${why}`)
    this.#blocked(names, 'may have ended a thread that it shared')
  }

  #check(): void {
    this.#shared.check(this.#setup.limits.taskTimeoutMs)
    this.#sharedBusy = this.#shared.busy()
    this.#estimateCapacity()
  }

  #estimateCapacity(): void {
    const load = (this.#sharedBusy + this.#alone.size) / this.#threads
    const requests = this.#board.requests
    const capacity = requests === 0 || load < LOAD_MIN ? CAPACITY_MAX : requests / load
    this.#board.capacity = Math.min(CAPACITY_MAX, Math.max(this.#threads, Math.round(capacity)))
  }
}

type RunReply = Extract<ToSharedThread, { type: 'ended' | 'returned' }>

/** Tells the shared thread what became of the run. Does nothing if that thread has ended. */
function reply({ from, request: { run } }: AloneRun, message: Omit<RunReply, 'run'>): void {
  from.postMessage({ ...message, run })
}
