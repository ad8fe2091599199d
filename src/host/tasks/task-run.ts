import { AsyncLocalStorage } from 'node:async_hooks'
import { ArraySet } from '../../base/array-set.ts'
import { type AriesError, REQUEST_ID, requestIdOf, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError } from '../../base/limits.ts'
import { type FirstClient, firstClientOf } from '../../wire/first-client.ts'
import { HEADER, HOLDS, LACKS_TASK } from '../../wire/headers.ts'
import { holderIn, type KeyedRequest } from '../../wire/idempotency-holder.ts'
import { OVERDUE_MS } from '../../wire/trial.ts'
import type { Workers } from '../../worker/calls.ts'
import { type Outgoing, setOutgoing } from '../../worker/connection.ts'
import { faultOf, responseOf } from '../../worker/foreign-response.ts'
import { type ForwardTarget, forwardTargetOf, forwardTo } from '../../worker/forward-target.ts'
import { leanParts } from '../../worker/lean-response.ts'
import { abortRequest, ReceivedRequest } from '../../worker/request.ts'
import { SURVIVES_ERRORS, type Task, type TaskContext } from '../../worker/task.ts'
import { forRequest, type ListKeys, type MakeCall, workersBy } from '../../worker/workers.ts'
import { kindOf, messageOf } from '../authors/author-errors.ts'
import { noteFailedCall } from '../authors/refusals.ts'
import { type CountedTurn, isAbort } from '../authors/turn-counts.ts'
import { type ServerExchange, sendError, sendLean, sendResponse } from '../http/server-exchange.ts'
import type { TaskBody } from './task-body.ts'
import { UnloadedError } from './task-modules.ts'
import type { DeclaredTask, TaskNote, ThreadSetup } from './task-thread-ipc.ts'

interface PlaceInit {
  readonly node: string
  readonly calls: Calls
  readonly events: RunEvents
  /** Header lines about the place, for each response. `called`: the worker that the task has called. */
  readonly lines: (called: string | undefined) => string
  /** Whether the running code has blocked the thread for too long. */
  readonly isBlocked?: () => boolean
  readonly note: (note: TaskNote) => void
  readonly isObserved: () => boolean
  /** Gets each run that fails, and while `isObserved` all others. */
  readonly count: (run: CountedTurn) => void
}

/** How tasks reach workers. */
export interface Calls extends Pick<Outgoing, 'connect'> {
  readonly call: MakeCall
  readonly list: ListKeys
}

/** A run among the others. The set writes to its members, and a task may freeze its context. */
interface Listed {
  readonly run: TaskRun
}

/** Where tasks run: a thread of a pool, or a host. */
interface Place extends Omit<PlaceInit, 'calls'> {
  readonly workers: Workers
  readonly timeoutMs: number
  readonly runs: ArraySet<Listed>
  /** Tasks that left a client without the WebSocket that it asked for. Each is logged once. */
  readonly withoutWebSocket: Set<string>
}

/** One request to a task, from its headers to the end of all work that the task does for it. */
export class TaskRun implements TaskContext {
  readonly declared: DeclaredTask
  readonly node: string
  readonly task: string
  readonly workers: Workers
  /** The worker that it has called last. */
  called: WorkerId | undefined
  /** It may have blocked the thread: see `HOLDS`. */
  isSuspect = false
  readonly #place: Place
  readonly #listed: Listed = { run: this }
  readonly #beganMs: number
  #body: TaskBody | undefined
  readonly #http: ServerExchange
  #request: Request | undefined
  /** Counts the response and each `waitUntil` promise that is not settled. */
  #pending = 1
  /** The response was returned, or there will be none. */
  #isResponseOver = false
  #isFailed = false
  #counted: 'overdue' | 'ended' | undefined
  /** Uncaught errors are only logged: see `SURVIVES_ERRORS`. */
  #survivesErrors = false

  constructor(place: Place, http: ServerExchange, declared: DeclaredTask, nowMs: number) {
    this.#place = place
    this.#http = http
    this.declared = declared
    this.node = place.node
    this.task = declared.name
    this.workers = place.workers
    this.#beganMs = nowMs
    http.onGone = () => this.#clientDisconnected()
    place.runs.add(this.#listed)
  }

  /** Undefined: the request has no `Idempotency-Key`. */
  get keyed(): KeyedRequest | undefined {
    const { fields, target } = this.#http.head
    const key = fields.list('idempotency-key')
    return key === undefined ? undefined : { key, target, holder: holderIn(fields, key, false) }
  }

  get firstClient(): FirstClient | undefined {
    // Its response is an event stream already, whatever the client has asked for.
    if (this.#http.endEventStream) return 'reconnects'
    const { method, fields } = this.#http.head
    return firstClientOf(method, fields)
  }

  get requestId(): string | undefined {
    return requestIdOf(this.#http.head.fields.get(REQUEST_ID))
  }

  /** Whether the client has received response headers or has disconnected. */
  get needsNoResponse(): boolean {
    return this.#http.answered || this.#http.over
  }

  /** Whether the time for the response headers is over. The time for receiving the body does not count. */
  isOverdue(nowMs: number): boolean {
    const sinceMs = Math.max(this.#beganMs, this.#body?.servedMs ?? 0)
    return !this.needsNoResponse && nowMs - sinceMs >= this.#place.timeoutMs
  }

  /** Counts a run that may never end. */
  countIfOverdue(nowMs: number): void {
    if (this.#counted || nowMs - this.#beganMs < OVERDUE_MS) return
    this.#count({ phase: 'overdue' })
    this.#counted = 'overdue'
  }

  #count(result: Pick<CountedTurn, 'status' | 'error' | 'phase'>): void {
    if (this.#counted === 'ended') return
    this.#counted = 'ended'
    if (!result.error && !this.#place.isObserved()) return
    const ms = performance.now() - Math.max(this.#beganMs, this.#body?.servedMs ?? 0)
    this.#place.count({ name: this.task, kind: 'task', ms, work: this, ...result })
  }

  #countFailure(error: AriesError): void {
    const hasClientLeft = this.#http.over && !this.#http.hasWrongLength
    if (this.#counted !== 'ended') this.#count(hasClientLeft && isAbort(error) ? {} : { error })
    else if (!hasClientLeft)
      this.#place.count({ name: this.task, kind: 'task', ms: 0, error, phase: 'body' })
  }

  waitUntil(promise: Promise<unknown>): void {
    this.#pending++
    Promise.resolve(promise).then(
      () => this.#done(),
      (thrown: unknown) => {
        this.note(thrown, 'work that the task left running failed after the task had answered')
        this.#done()
      },
    )
  }

  /** `body` is undefined when the request has none. Never rejects. */
  async begin(load: Task | Promise<Task>, body: TaskBody | undefined): Promise<void> {
    this.#body = body
    try {
      const task = load instanceof Promise ? await load : load
      this.#survivesErrors = SURVIVES_ERRORS in task
      const { method, target, fields, host } = this.#http.head
      const proto = fields.get('x-forwarded-proto')
      const sent = body?.isSmall === true ? await body.small() : body
      this.#request = new ReceivedRequest({
        method,
        proto,
        host,
        target,
        headers: fields,
        body: sent,
      })
      const answer = this.#call(task, this.#request)
      await this.#answer(answer instanceof Promise ? await answer : answer)
      if (!this.#isResponseOver) this.#responseOver()
    } catch (thrown) {
      this.#fail(thrown)
    }
  }

  /** The task may continue, but without effect on the request. */
  timedOut(): void {
    if (this.#request !== undefined) abortRequest(this.#request)
    this.#fail(
      limitError(
        'pool.taskTimeoutMs',
        'ARIES_E_TASK_TIMEOUT',
        `task ${this.task} did not answer within ${this.#place.timeoutMs} ms (pool.taskTimeoutMs)`,
      ),
    )
  }

  /** Code that the task started threw an error that the task did not handle. */
  onUncaughtError(thrown: unknown): void {
    if (this.#isResponseOver)
      this.note(thrown, 'work that the task left running failed after the task had answered')
    else if (this.#survivesErrors)
      this.note(thrown, 'the code of a task threw an uncaught exception; the task continues to run')
    else this.#fail(thrown)
  }

  #call(task: Task, request: Request): unknown {
    const { entered, left } = this.#place.events
    const beganMs = performance.now()
    entered?.(this)
    try {
      return task(request, this)
    } finally {
      left?.(this, performance.now() - beganMs)
    }
  }

  #fail(thrown: unknown): void {
    if (this.#isResponseOver) return
    this.#isFailed = true
    this.note(thrown, 'task failed')
    const error = toAriesError(thrown, 'ARIES_E_TASK_FAILED')
    this.#countFailure(error)
    const headers = thrown instanceof UnloadedError ? { [HEADER.load]: LACKS_TASK } : {}
    if (this.#http.answered) this.#http.destroy()
    else sendError(this.#http, this.node, error, headers)
    this.#responseOver()
  }

  #responseOver(): void {
    this.#isResponseOver = true
    this.#done()
  }

  note(thrown: unknown, what: string): void {
    const { task, requestId } = this
    const stack = thrown instanceof Error ? thrown.stack : undefined
    this.#place.note({
      message: thrown instanceof UnloadedError ? thrown.message : `${what}: ${messageOf(thrown)}`,
      task,
      requestId,
      stack,
      isUnloaded: thrown instanceof UnloadedError,
    })
  }

  async #answer(returned: unknown): Promise<void> {
    const lean = leanParts(returned)
    if (lean) {
      if (this.#place.isObserved()) this.#count({ status: lean.status })
      if (this.#http.head.upgrade !== undefined) this.#noteStatus(lean.status)
      // Does nothing if the response is too late.
      sendLean(this.#http, lean, this.node, this.#headerLines())
      return
    }
    const to = forwardTargetOf(returned)
    if (to !== undefined) {
      this.#forward(to)
      return
    }
    const fault = faultOf(returned)
    if (fault) throw new Error(`the task returned ${kindOf(returned)}: ${fault}`)
    const response = responseOf(returned)
    this.#count({ status: response.status })
    // The response is too late, or the client has disconnected.
    if (this.needsNoResponse || this.#isResponseOver) {
      void response.body?.cancel().catch(() => undefined)
      return
    }
    this.#noteStatus(response.status)
    await sendResponse(this.#http, response, this, this.#headerLines())
  }

  /** Header lines of the response. They correct the front if it expected a call to another worker. */
  #headerLines(): string {
    const called = this.called && formatWorkerId(this.called)
    const own = this.#place.lines(called)
    const holds = this.isSuspect || this.#place.isBlocked?.() === true
    const shown = holds ? HOLDS : (called ?? '')
    const expected = this.#http.head.fields.get(HEADER.called)
    return expected === undefined || expected === shown
      ? own
      : `${own}${HEADER.called}: ${shown}\r\n`
  }

  #forward({ id, url, headers }: ForwardTarget): void {
    if (!this.#isForWebSocket) {
      throw new Error(
        'the task handed a WebSocket on to a worker, but the client did not ask for a WebSocket',
      )
    }
    if (this.needsNoResponse || this.#isResponseOver) return
    this.#count({})
    let lines = `${HEADER.worker}: ${formatWorkerId(id)}\r\n${HEADER.target}: ${url}\r\n`
    for (const [name, value] of headers) lines += `${name}: ${value}\r\n`
    this.#http.send(MISDIRECTED, lines + this.#place.lines(undefined))
  }

  /** Logs once per task that a client wanted a WebSocket and got a plain response. */
  #noteStatus(status: number): void {
    if (!this.#isForWebSocket || this.needsNoResponse || this.#isResponseOver) return
    const { withoutWebSocket } = this.#place
    const isRefusal = status >= 300 && status !== 404
    if (isRefusal || withoutWebSocket.has(this.task)) return
    withoutWebSocket.add(this.task)
    const { task, requestId } = this
    const message = `a client that asked for a WebSocket got ${status}: a task can only hand it on to a worker, by \`return ctx.workers.get(…).fetch(request)\``
    this.#place.note({ message, task, requestId })
  }

  get #isForWebSocket(): boolean {
    return this.#http.head.upgrade?.toLowerCase() === 'websocket'
  }

  #clientDisconnected(): void {
    if (this.#request !== undefined) abortRequest(this.#request)
  }

  #done(): void {
    if (--this.#pending > 0) return
    // A task can begin more work when all of it was over. Nobody waits for that.
    if (!this.#place.runs.delete(this.#listed)) return
    this.#place.events.over(this, this.#isFailed)
  }
}

/** Asks the front to open the session at the worker. Fronts that cannot do that pass the status to the client. */
const MISDIRECTED = 421

/** Interval between checks for runs that exceeded their time limit. */
const CHECK_INTERVAL_MS = 100

export interface RunEvents {
  /** Called before the code of a task runs. */
  readonly entered?: (run: TaskRun) => void
  /** Called when that code has returned a response or a promise. */
  readonly left?: (run: TaskRun, ms: number) => void
  readonly over: (run: TaskRun, isFailed: boolean) => void
}

/** The tasks that run in one place. */
export class TaskRuns {
  readonly #current = new AsyncLocalStorage<TaskRun>()
  readonly #runs = new ArraySet<Listed>('task runs')
  readonly #place: Place
  readonly #bodyBytesMax: number | undefined
  #checking: NodeJS.Timeout | undefined

  constructor({ calls, ...init }: PlaceInit, limits: ThreadSetup['limits']) {
    const call: MakeCall = (made, signal) => {
      const run = this.current
      if (run !== undefined) run.called = made.id
      const sent = { ...made, firstClient: run?.firstClient }
      const answer = calls.call(
        made.key === undefined ? sent : forRequest(sent, run?.keyed),
        signal,
      )
      if (run && init.isObserved())
        answer.catch((thrown: unknown) => noteFailedCall(run, made, thrown))
      return answer
    }
    this.#bodyBytesMax = limits.bodyBytesMax
    this.#place = {
      ...init,
      workers: setOutgoing(workersBy(call, calls.list, forwardTo), {
        connect: calls.connect,
        keep: () => () => undefined,
      }),
      timeoutMs: limits.taskTimeoutMs,
      runs: this.#runs,
      withoutWebSocket: new Set(),
    }
  }

  /** The one whose code is running. */
  get current(): TaskRun | undefined {
    return this.#current.getStore()
  }

  /** Number of runs with work left. */
  get count(): number {
    return this.#runs.size
  }

  /** One of them has blocked the thread. */
  suspect(): void {
    for (const { run } of this.#runs) run.isSuspect = true
  }

  /** Must be called in the macrotask in which the request arrived. */
  run(
    http: ServerExchange,
    declared: DeclaredTask,
    task: Task | Promise<Task>,
    body: TaskBody | undefined,
  ): void {
    if (this.#bodyBytesMax !== undefined) body?.limit(this.#bodyBytesMax)
    const run = new TaskRun(this.#place, http, declared, performance.now())
    this.#checking ??= setInterval(() => this.#check(), CHECK_INTERVAL_MS)
    this.#current.run(run, () => void run.begin(task, body))
  }

  #check(): void {
    const nowMs = performance.now()
    for (const { run } of this.#runs) {
      if (run.isOverdue(nowMs)) run.timedOut()
      else if (!run.needsNoResponse && this.#place.isObserved()) run.countIfOverdue(nowMs)
    }
    if (this.#runs.size > 0) return
    clearInterval(this.#checking)
    this.#checking = undefined
  }
}
