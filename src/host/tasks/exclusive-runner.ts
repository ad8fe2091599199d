/**
 * Runs tasks that need a thread for themselves, one per piscina thread: new tasks and CPU-intensive ones.
 *
 * piscina starts the threads, ends idle ones, and ends that of a stopped run. Its options cannot replace the queue here:
 *
 * - `maxQueue` does not count tasks that can be aborted, and every run can.
 * - `maxThreads` is fixed, but the number of runs depends on how many only wait, and on which tasks are new.
 * - When `loadBalancer` holds a task back, piscina starts threads up to `maxThreads`. It asks again only when a thread
 *   becomes free, not when a run begins to wait.
 *
 * It has no limit for a blocked event loop or for memory outside the heap. One periodic check enforces both.
 */
import type { Worker } from 'node:worker_threads'
import { Piscina, queueOptionsSymbol } from 'piscina'
import { entryUrl } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { OWN_WAIT_PART } from '../../wire/headers.ts'
import type { SharedThreadPort } from './shared-threads.ts'
import { isLight, LONG_WAIT_MS, mostlyWaits, type RunUsage } from './task-profiles.ts'
import type {
  DeclaredTask,
  ExclusiveCall,
  ExclusiveRequest,
  ThreadSetup,
} from './task-thread-ipc.ts'
import { RunHeartbeat } from './thread-board.ts'
import { ThreadMemory, threadOptions } from './thread-memory.ts'

const SWEEP_MS = 50
/** Sweep interval while no task is running. */
const REST_SWEEP_MS = 500
/** Less than `REST_SWEEP_MS`, so that no sweep at rest leaves idle threads out. */
const IDLE_CHECK_MS = 450
/** A thread ends after this idle time. */
const IDLE_TIMEOUT_MS = 30_000
/** A thread that loads its modules again so often does not end. */
export const RELOAD_MS = IDLE_TIMEOUT_MS / 3
/** Maximum time for starting a new thread. */
const THREAD_START_MS_MAX = 10_000
/**
 * A task that has waited for `LONG_WAIT_MS` and has used little CPU lets the next task start. It
 * keeps its thread; this many additional threads are allowed.
 */
const WAITING_RUNS_MAX = 32
/** A first run that uses more CPU time before it waits does work of its own. A higher value lets such tasks block a shared thread. */
const COMPILE_MS_MAX = 200
/** The rest of a first run must be light for so long, which includes a few parts of a slow stream. */
const REST_MS = 2_000
/**
 * How many requests a new task gets at a time. The others wait for the moment until it is known how
 * the task behaves: more threads would have to load its module first.
 */
const TRIALS_MAX = 3

interface ExclusiveInit {
  readonly setup: ThreadSetup
  readonly threads: number
  /** Whether it is not known yet how the task behaves. */
  readonly isNew: (task: string) => boolean
}

interface ExclusiveEvents {
  /** `error` is set when the task sent no response. */
  readonly ended: (run: ExclusiveRun, error: AriesError | undefined) => void
  /** Reports the usage of a run when it ends, or when it has waited long. See also `#measureRest`. */
  readonly measured: (run: ExclusiveRun, usage: RunUsage) => void
  readonly message: (said: unknown) => void
}

/**
 * One run of a task. It is also its own abort signal for piscina, which uses only the two listener
 * methods. An `AbortController` with its events would cost more than the rest of the request.
 */
export class ExclusiveRun {
  readonly request: ExclusiveRequest
  /** The shared thread that waits for the end of the run. */
  readonly from: SharedThreadPort
  readonly memory: ThreadMemory
  readonly heartbeat = new RunHeartbeat()
  readonly submittedMs = performance.now()
  /** Id of the thread that runs the task. 0 while it waits. */
  threadId = 0
  startedMs = Number.POSITIVE_INFINITY
  /** The number of beats at the last check, and when it last changed. */
  beats = 0
  beatMs = Number.POSITIVE_INFINITY
  waitsLong = false
  /** It was light when it had waited long. */
  isLight = false
  /** What the run had used at the last step of `#measureRest`. Undefined: the rest of the run is not measured. */
  restUsage: RunUsage | undefined
  /** The rest is measured until the run has waited so long. */
  restEndMs = 0
  aborted = false
  reason: AriesError | undefined
  #listener: (() => void) | undefined

  constructor(request: ExclusiveRequest, from: SharedThreadPort, taskMemoryMb: number) {
    this.request = request
    this.from = from
    this.memory = new ThreadMemory(taskMemoryMb)
  }

  get task(): DeclaredTask {
    return this.request.task
  }

  addEventListener(_name: 'abort', listener: () => void): void {
    this.#listener = listener
  }

  removeEventListener(): void {
    this.#listener = undefined
  }

  /** Ends the thread of the run. Only the first reason counts. */
  stop(reason: AriesError): void {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    this.#listener?.()
  }
}

export class ExclusiveRunner {
  readonly #log: Logger
  readonly #limits: ConfigFile['pool']
  readonly #init: ExclusiveInit
  readonly #events: ExclusiveEvents
  readonly #piscina: Piscina
  /** Ids of threads in which earlier tasks left too much memory in use. */
  readonly #retired = new Set<number>()
  readonly #running = new Set<ExclusiveRun>()
  readonly #waiting = new Set<ExclusiveRun>()
  #waitingRuns = 0
  /** The latency target of the run that has ended last. */
  #lastTarget: string | undefined
  #sweep: NodeJS.Timeout | undefined
  #sweepMs = REST_SWEEP_MS
  #idleCheckMs = Number.NEGATIVE_INFINITY

  constructor(deps: { readonly log: Logger }, init: ExclusiveInit, events: ExclusiveEvents) {
    this.#log = deps.log
    this.#init = init
    this.#limits = init.setup.limits
    this.#events = events
    this.#piscina = this.#threadsFor({
      maxThreads: init.threads + WAITING_RUNS_MAX,
      loadBalancer: (task, workers) => {
        const worker = workers.find(
          ({ id, currentUsage }) => currentUsage === 0 && !this.#retired.has(id),
        )
        if (worker === undefined) return null
        const run = task[queueOptionsSymbol]
        if (run instanceof ExclusiveRun) {
          run.threadId = worker.id
          run.startedMs = performance.now()
          run.beatMs = run.startedMs
        }
        return worker
      },
    })
    this.#sweepIn(REST_SWEEP_MS)
  }

  #threadsFor(options: ConstructorParameters<typeof Piscina>[0]): Piscina {
    const threads = new Piscina({
      ...threadOptions(this.#limits.taskMemoryMb),
      filename: entryUrl('host/tasks/alone-thread.ts').href,
      minThreads: 0,
      idleTimeout: IDLE_TIMEOUT_MS,
      atomics: 'async',
      recordTiming: false,
      ...options,
    })
    threads.on('error', (error) =>
      this.#log.error(
        { err: error },
        'a thread that runs tasks has crashed; requests that were running on it fail',
      ),
    )
    threads.on('message', this.#events.message)
    return threads
  }

  /** Number of tasks that are running or waiting for a thread. */
  get size(): number {
    return this.#running.size + this.#waiting.size
  }

  /** Starts or queues the task. It ends with `ARIES_E_OVERLOADED` when the queue is full. */
  submit(request: ExclusiveRequest, from: SharedThreadPort): void {
    const run = new ExclusiveRun(request, from, this.#limits.taskMemoryMb)
    if (this.#hasRoom && this.#mayTry(run)) this.#start(run)
    else if (this.#waiting.size < this.#limits.queueMax) this.#waiting.add(run)
    else {
      const message = `${this.#waiting.size} tasks are waiting for a thread of node ${this.#init.setup.node} (pool.queueMax)`
      this.#events.ended(run, limitError('pool.queueMax', 'ARIES_E_OVERLOADED', message))
    }
  }

  get #hasRoom(): boolean {
    if (this.#running.size - this.#waitingRuns >= this.#init.threads) return false
    return this.#running.size < this.#init.threads + WAITING_RUNS_MAX
  }

  #mayTry({ task }: ExclusiveRun): boolean {
    if (!this.#init.isNew(task.name)) return true
    const sinceMs = performance.now() - LONG_WAIT_MS
    let trials = 0
    for (const other of this.#running) {
      // The next runs cannot wait for the end of one that computes, or that waits long and has shown nothing.
      const isTrial = other.waitsLong ? other.isLight : other.startedMs > sinceMs
      if (isTrial && other.task.name === task.name) trials++
    }
    return trials < TRIALS_MAX
  }

  /** Removes and returns the waiting runs that match. */
  withdraw(matches: (run: ExclusiveRun) => boolean): ExclusiveRun[] {
    const runs = [...this.#waiting].filter(matches)
    for (const run of runs) this.#waiting.delete(run)
    return runs
  }

  get #loadMsMax(): number {
    return this.#limits.taskTimeoutMs + THREAD_START_MS_MAX
  }

  /** Loads modules in a thread. Resolves with the error of one that fails to load, if any. */
  async check(
    files: readonly string[],
    extraMs = 0,
    threads = this.#piscina,
  ): Promise<string | undefined> {
    const limitMs = this.#loadMsMax
    const signal = AbortSignal.timeout(limitMs + extraMs)
    try {
      const call = { setup: this.#init.setup, files }
      return (await threads.run(call, { name: 'check', signal })) as string | undefined
    } catch (error) {
      return signal.aborted
        ? `the modules of the tasks are not loaded after ${limitMs} ms`
        : String(error)
    }
  }

  /**
   * Loads modules of workers. Returns the errors of those that fail to load. The thread ends at once, and with it the
   * timers, connections and servers of an application.
   */
  async read(files: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const failures = new Map<string, string>()
    if (files.length === 0) return failures
    const thread = this.#threadsFor({ maxThreads: 1 })
    for (const file of files) {
      const why = await this.check([file], 0, thread)
      if (why !== undefined) failures.set(file, why)
    }
    await thread.destroy()
    return failures
  }

  /** Loads the modules in `count` threads, and at least in as many as try a new task at a time. Their idle time begins anew. */
  async load(files: readonly string[], count = 0): Promise<void> {
    const length = Math.max(count, TRIALS_MAX)
    const gate = new Int32Array(new SharedArrayBuffer(8)).fill(length, 0, 1)
    const call = { setup: this.#init.setup, files, gate }
    const loadOne = (): Promise<unknown> =>
      this.#piscina.run(call, { name: 'load', signal: AbortSignal.timeout(this.#loadMsMax) })
    await Promise.allSettled(Array.from({ length }, loadOne))
  }

  /** Ends all threads and the tasks in them. */
  async stop(): Promise<void> {
    clearTimeout(this.#sweep)
    await this.#piscina.destroy()
  }

  /** A front can shorten only the wait behind the requests that it holds back. Their share of the threads stands for that part. */
  #ownWaitMs({ request: { latencyTarget }, submittedMs }: ExclusiveRun): number {
    if (latencyTarget === undefined) return 0
    const targets = [
      this.#lastTarget,
      ...Array.from(this.#running, ({ request }) => request.latencyTarget),
    ]
    const share = targets.filter((each) => each === latencyTarget).length / targets.length
    return share >= OWN_WAIT_PART ? performance.now() - submittedMs : 0
  }

  #start(run: ExclusiveRun): void {
    const waitMs = this.#ownWaitMs(run)
    this.#running.add(run)
    if (this.#sweepMs === REST_SWEEP_MS) this.#sweepIn(SWEEP_MS)
    // Leaves time for a new thread to start, which takes longer on a busy machine.
    run.beatMs = performance.now() + THREAD_START_MS_MAX
    const { task: declared, port } = run.request
    const call: ExclusiveCall = {
      setup: this.#init.setup,
      task: declared,
      port,
      pulse: run.heartbeat.buffer,
      waitMs,
    }
    const task = Object.assign(call, { [queueOptionsSymbol]: run })
    // Piscina derives the type of the list from an overload of `postMessage` that takes options.
    this.#piscina.run(task, { signal: run, transferList: [port] as never }).then(
      (usage) => {
        if (!run.waitsLong) this.#events.measured(run, usage as RunUsage)
        this.#next(run, undefined)
      },
      (error: unknown) => this.#next(run, run.reason ?? endOfThread(error)),
    )
  }

  #next(ended: ExclusiveRun, error: AriesError | undefined): void {
    if (error !== undefined) {
      const { task, requestId } = ended.request
      this.#log.error({ task: task.name, requestId, code: error.code }, error.message)
    }
    this.#running.delete(ended)
    this.#lastTarget = ended.request.latencyTarget
    if (ended.waitsLong) this.#waitingRuns--
    this.#events.ended(ended, error)
    this.#startWaiting()
  }

  #startWaiting(): void {
    for (const run of this.#waiting) {
      if (!this.#hasRoom) return
      if (!this.#mayTry(run)) continue
      this.#waiting.delete(run)
      this.#start(run)
    }
  }

  #sweepIn(ms: number): void {
    clearTimeout(this.#sweep)
    this.#sweepMs = ms
    this.#sweep = setTimeout(() => {
      this.#check()
      this.#sweepIn(this.#running.size > 0 ? SWEEP_MS : REST_SWEEP_MS)
    }, ms)
    this.#sweep.unref()
  }

  #check(): void {
    const nowMs = performance.now()
    for (const run of this.#running) {
      if (run.heartbeat.beats !== run.beats) {
        run.beats = run.heartbeat.beats
        run.beatMs = nowMs
        if (!run.waitsLong) this.#noteLongWait(run)
        else if (run.restUsage) this.#measureRest(run, run.restUsage)
      } else if (!run.aborted && nowMs - run.beatMs >= this.#limits.taskTimeoutMs) {
        // If the heap is full, that is the real reason for the delay.
        run.stop(this.#memoryError(run) ?? this.#late(run))
      }
    }
    this.#checkMemory(nowMs)
    this.#startWaiting()
  }

  #checkMemory(nowMs: number): void {
    const runs = new Map(Array.from(this.#running, (run) => [run.threadId, run]))
    const checksIdle = nowMs - this.#idleCheckMs >= IDLE_CHECK_MS
    if (checksIdle) this.#idleCheckMs = nowMs
    else if (runs.size === 0) return
    for (const thread of this.#piscina.threads) {
      const run = runs.get(thread.threadId)
      if (run) {
        void run.memory.check(thread).then((isOver) => isOver && run.stop(this.#memoryError(run)!))
      } else if (this.#retired.has(thread.threadId)) void thread.terminate()
      else if (checksIdle) void this.#checkIdle(thread)
    }
  }

  /** A thread with too much memory in use is ended before it affects another task. */
  async #checkIdle(thread: Worker): Promise<void> {
    const memory = new ThreadMemory(this.#limits.taskMemoryMb)
    await memory.check(thread)
    const { threadId } = thread
    if (memory.excess === undefined || threadId < 0) return
    this.#log.warn(
      { thread: threadId },
      `a thread for tasks still used ${memory.excess} after its task had ended, so the thread is replaced`,
    )
    this.#retired.add(threadId)
    thread.once('exit', () => this.#retired.delete(threadId))
  }

  #noteLongWait(run: ExclusiveRun): void {
    const { usage } = run.heartbeat
    if (usage.waitedMs < LONG_WAIT_MS || !mostlyWaits(usage)) return
    run.waitsLong = true
    run.isLight = isLight(usage)
    if (!run.isLight && usage.isFirst && usage.cpuMs < COMPILE_MS_MAX) run.restUsage = usage
    run.restEndMs = usage.waitedMs + REST_MS
    this.#waitingRuns++
    this.#events.measured(run, usage)
    this.#startWaiting()
  }

  /**
   * The start of a first run shows nothing, because it compiles code. Long answers keep their threads, so each is the first
   * run of a new thread. Without a look at their rest, such a task would run alone until it has used up all threads.
   */
  #measureRest(run: ExclusiveRun, before: RunUsage): void {
    const { usage } = run.heartbeat
    const waitedMs = usage.waitedMs - before.waitedMs
    if (waitedMs < LONG_WAIT_MS) return
    const step = { cpuMs: usage.cpuMs - before.cpuMs, waitedMs, isFirst: true }
    // A task that is not new has computed in a later run, or has blocked a shared thread.
    const mayShare = isLight(step) && this.#init.isNew(run.task.name)
    run.restUsage = mayShare && usage.waitedMs < run.restEndMs ? usage : undefined
    if (mayShare && usage.waitedMs >= run.restEndMs) this.#events.measured(run, step)
  }

  #memoryError({ task, memory }: ExclusiveRun): AriesError | undefined {
    if (memory.excess === undefined) return undefined
    const message = `task ${task.name} used ${memory.excess}, and was stopped`
    return limitError('pool.taskMemoryMb', 'ARIES_E_TASK_MEMORY', message)
  }

  #late({ task }: ExclusiveRun): AriesError {
    const limitMs = this.#limits.taskTimeoutMs
    return limitError(
      'pool.taskTimeoutMs',
      'ARIES_E_TASK_TIMEOUT',
      `task ${task.name} ran longer than ${limitMs} ms (pool.taskTimeoutMs) and was stopped`,
    )
  }
}

function endOfThread(error: unknown): AriesError {
  const { code, message } = error as NodeJS.ErrnoException
  if (code === 'ERR_WORKER_OUT_OF_MEMORY') {
    return limitError(
      'pool.taskMemoryMb',
      'ARIES_E_TASK_MEMORY',
      'the task used up the heap and was stopped',
    )
  }
  const why = /exited with code: (\d+)/.exec(message)
  const said = why ? `the task ended its thread with exit code ${why[1]}` : message
  return new AriesError('ARIES_E_TASK_FAILED', said, { cause: error })
}
