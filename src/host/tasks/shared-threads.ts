/** Manages the threads in which tasks run concurrently, from the main thread of the pool. */

import { randomBytes } from 'node:crypto'
import type { Socket } from 'node:net'
import { type EventLoopUtilization, performance } from 'node:perf_hooks'
import { Worker } from 'node:worker_threads'
import { entryUrl } from '../../base/child-process.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import type { PoolStats } from '../control/child-ipc.ts'
import type { SharedThreadMethods } from './shared-thread.ts'
import type { LostLink, ServedToSharedThread, SharedThreadSetup } from './task-thread-ipc.ts'
import { ThreadRequests, ThreadRow } from './thread-board.ts'
import { ThreadMemory, threadOptions } from './thread-memory.ts'

/** A thread that a task blocks for longer is ended. */
const BLOCKED_MS_MAX = 2_000
/** A blocked thread that does not use the CPU is ended after this multiple of the time limit. */
const WAITING_FACTOR = 15

/** The setup that all threads share. */
type CommonSetup = Omit<SharedThreadSetup, 'row' | 'requests' | 'name' | 'lostLinks'>

export type SharedThreadPort = Port<SharedThreadMethods>

interface SharedThread {
  readonly worker: Worker
  readonly port: SharedThreadPort
  readonly row: ThreadRow
  readonly index: number
  readonly name: string
  readonly memory: ThreadMemory
  /** Its code does not run yet. */
  isStarting: boolean
  /** Number of connections that were passed to the thread. */
  accepted: number
  beats: number
  beatMs: number
  /** CPU time of the thread when its event loop was first found blocked. */
  cpuAtBeat: number | undefined
  /** Never undefined: Node would then measure a few microseconds, and give any number. */
  utilization: EventLoopUtilization
}

interface SharedThreadsEvents {
  readonly methodsFor: (thread: SharedThreadPort) => ServedToSharedThread
  /** The thread was ended or exited. `tasks`: numbers of the tasks that may be the cause. */
  readonly lost: (tasks: readonly number[], why: string) => void
}

export class SharedThreads {
  readonly #log: Logger
  readonly #setup: () => CommonSetup
  readonly #events: SharedThreadsEvents
  readonly #threads: (SharedThread | undefined)[]
  /** Totals of threads that have ended. */
  #completed = 0
  #failed = 0
  /** With `#name`, which is unique among pool processes, it names a thread. */
  #started = 0
  readonly #name = randomBytes(6).toString('hex')
  #lostLinks: readonly LostLink[] = []
  #onlyLoaded: SharedThread | undefined
  #isClosing = false
  #onEmpty: (() => void) | undefined

  /** `setup` returns the setup for a new thread. Its row is added here. */
  constructor(
    deps: { readonly log: Logger },
    init: { readonly threads: number; readonly setup: () => CommonSetup },
    events: SharedThreadsEvents,
  ) {
    this.#log = deps.log
    this.#setup = init.setup
    this.#events = events
    this.#threads = Array.from({ length: init.threads })
  }

  /**
   * Passes a new connection, from which nothing was read yet, to the thread with the fewest
   * connections. A front opens a connection for its first request and a link for the next ones at
   * the same time. Both go to the thread that the first one has started, or to the only one that was loaded ahead.
   */
  accept(socket: Socket): void {
    const counts = this.#threads.map((thread) => (thread === undefined ? 0 : openOf(thread)))
    const least = counts.indexOf(Math.min(...counts))
    const starting = this.#threads.find(
      (thread) => thread?.accepted === 1 && (thread.isStarting || thread === this.#onlyLoaded),
    )
    const thread = starting ?? this.#threads[least] ?? this.#start(least)
    thread.accepted++
    try {
      thread.port.tell('connection', { socket }, [socket])
    } catch {
      // The socket was closed in the meantime.
      socket.destroy()
    }
  }

  /** Starts `count` threads. Resolves when each has loaded the modules of all tasks, or has ended. */
  async load(count: number): Promise<void> {
    const threads = this.#threads
      .slice(0, count)
      .map((running, index) => running ?? this.#start(index))
    if (threads.length === 1) this.#onlyLoaded = threads[0]
    await Promise.allSettled(threads.map(({ port }) => port.call('load')))
  }

  /** Resolves with the number of running responses that the query selects. */
  async responses(query: ResponseQuery): Promise<number> {
    // A thread that has ended has none.
    const counts = this.#threads.flatMap((thread) =>
      thread ? [thread.port.call('responses', query).catch(() => 0)] : [],
    )
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0)
  }

  readonly tellAll: SharedThreadPort['tell'] = (name, ...args) => {
    for (const thread of this.#threads) thread?.port.tell(name, ...args)
  }

  get stats(): Pick<PoolStats, 'connections' | 'completed' | 'failed'> {
    const stats = { connections: 0, completed: this.#completed, failed: this.#failed }
    for (const thread of this.#threads) {
      if (thread === undefined) continue
      stats.completed += thread.row.completed
      stats.failed += thread.row.failed
      stats.connections += openOf(thread)
    }
    return stats
  }

  /** The sum of the event loop utilizations of all threads since the last call. */
  busy(): number {
    let busy = 0
    for (const thread of this.#threads) {
      if (thread === undefined) continue
      const now = thread.worker.performance.eventLoopUtilization()
      const { utilization } = thread.worker.performance.eventLoopUtilization(
        now,
        thread.utilization,
      )
      // It is not a number for a thread that has not started, and may be below zero after a short time.
      if (utilization > 0) busy += Math.min(1, utilization)
      thread.utilization = now
    }
    return busy
  }

  /** Ends threads that are blocked or use too much memory. Call it often. */
  check(taskTimeoutMs: number): void {
    const nowMs = performance.now()
    const blockedMsMax = Math.min(taskTimeoutMs, BLOCKED_MS_MAX)
    for (const thread of this.#threads) {
      if (thread === undefined) continue
      const { row } = thread
      if (row.running === 0 || row.beats !== thread.beats) {
        thread.beats = row.beats
        thread.beatMs = nowMs
        thread.cpuAtBeat = undefined
      } else if (nowMs - thread.beatMs >= WAITING_FACTOR * blockedMsMax) {
        this.#end(thread, 'stopped responding')
        continue
      } else void this.#checkCpu(thread, blockedMsMax)
      if (row.running > 0) void this.#checkMemory(thread)
    }
  }

  /** Resolves when the last request of each thread is over. */
  async close(): Promise<void> {
    this.#isClosing = true
    this.tellAll('close')
    if (this.#threads.every((thread) => thread === undefined)) return
    await new Promise<void>((resolve) => {
      this.#onEmpty = resolve
    })
  }

  /** Counts only CPU time, because on a busy machine a thread may wait long for the CPU. */
  async #checkCpu(thread: SharedThread, blockedMsMax: number): Promise<void> {
    const { beats } = thread
    // The thread may have ended in the meantime.
    const used = await thread.worker.cpuUsage().catch(() => undefined)
    if (used === undefined || thread.row.beats !== beats) return
    const cpuMs = (used.user + used.system) / 1_000
    thread.cpuAtBeat ??= cpuMs
    if (cpuMs - thread.cpuAtBeat < blockedMsMax) return
    const limit = blockedMsMax < BLOCKED_MS_MAX ? 'pool.taskTimeoutMs' : 'fixed.blockedThread'
    limitReached(limit, `a thread for tasks was blocked for ${blockedMsMax} ms`)
    this.#end(thread, `was blocked for ${blockedMsMax} ms`)
  }

  async #checkMemory(thread: SharedThread): Promise<void> {
    const isOver = await thread.memory.check(thread.worker)
    if (!isOver) return
    limitReached('pool.taskMemoryMb', `a thread for tasks used ${thread.memory.excess}`)
    this.#end(thread, `used ${thread.memory.excess}`)
  }

  #start(index: number): SharedThread {
    const name = `${this.#name}-${++this.#started}`
    const common = this.#setup()
    const requests = new ThreadRequests(common.board)
    const own = { row: index, requests: requests.buffer, name, lostLinks: this.#lostLinks }
    const setup: SharedThreadSetup = { ...common, ...own }
    const row = new ThreadRow(setup.board, index)
    row.clear()
    const worker = new Worker(entryUrl('host/tasks/shared-thread.ts'), {
      ...threadOptions(setup.limits.taskMemoryMb),
      workerData: setup,
    })
    const port: SharedThreadPort = new Port(worker)
    port.serve(this.#events.methodsFor(port))
    const thread: SharedThread = {
      worker,
      port,
      row,
      index,
      name,
      memory: new ThreadMemory(setup.limits.taskMemoryMb),
      isStarting: true,
      accepted: 0,
      beats: 0,
      beatMs: performance.now(),
      cpuAtBeat: undefined,
      utilization: { idle: 0, active: 0, utilization: 0 },
    }
    this.#threads[index] = thread
    worker.once('online', () => {
      thread.isStarting = false
    })
    worker.on('message', port.receive)
    worker.on('error', (error) =>
      this.#log.error(
        { err: error },
        'a thread that runs tasks has crashed; requests that were running on it fail',
      ),
    )
    worker.on('exit', (code) => {
      port.close(new Error('the thread that runs tasks has ended'))
      requests.endAll()
      this.#end(thread, `ended with exit code ${code}`)
    })
    return thread
  }

  #end(thread: SharedThread, why: string): void {
    const { index, row, name, worker } = thread
    if (this.#threads[index] !== thread) return
    this.#threads[index] = undefined
    void worker.terminate()
    // Fronts ask the other threads about these links when they find them closed.
    this.#lostLinks = row.links.map(([link, begun]) => [`${name}-${link}`, begun])
    this.tellAll('lost-links', { links: this.#lostLinks })
    this.#completed += row.completed
    this.#failed += row.failed + row.running
    if (!this.#isClosing || row.running > 0) this.#events.lost(row.suspects(), why)
    if (this.#threads.every((other) => other === undefined)) this.#onEmpty?.()
  }
}

/** The number of open connections of a thread. */
function openOf({ accepted, row }: SharedThread): number {
  return accepted - row.closed
}
