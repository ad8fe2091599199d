/**
 * Runs workers in the process of a test. Turns, state, replies, alarms, calls and sessions use the
 * same code as in a host. There is no store, no port and no other node.
 */

import { checkedRule } from '../../base/alarm-rule.ts'
import { AriesError } from '../../base/errors.ts'
import { FINISH_TIMEOUT_MS, FinishTime } from '../../base/finish-time.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import { Tokens } from '../../base/keys.ts'
import { createLogger } from '../../base/log.ts'
import { realWorld } from '../../base/world.ts'
import { scheduleOf } from '../../config/schedules.ts'
import { resolveClasses } from '../../config/schema/classes.ts'
import { callsSchema, hostSchema } from '../../config/schema/members.ts'
import { workerScheduleSchema } from '../../config/schema/schedules.ts'
import type { ClassConfig, Schedule } from '../../config/schema.ts'
import { nodeTransport } from '../../net/node-transport.ts'
import { Links } from '../../wire/links.ts'
import type { WorkerHandle } from '../../worker/calls.ts'
import { SectionState } from '../../worker/state.ts'
import type { Task } from '../../worker/task.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import { type KeyPage, workersBy } from '../../worker/workers.ts'
import type { ResolveOwner } from '../calls/caller.ts'
import { HostCalls } from '../calls/host-calls.ts'
import { controlLoopPort, type ServedToHost } from '../control/control-loop.ts'
import { missingMethod } from '../sessions/sessions.ts'
import { type FetchApp, taskOf } from '../tasks/task-modules.ts'
import { startMail } from '../worker/lifecycle-mail.ts'
import { OpenWorker } from '../worker/open-worker.ts'
import { offeredProtocols } from '../worker/sessions/attached.ts'
import { OpenMail } from '../worker/sessions/open-mail.ts'
import type { SessionInit, WorkerSession } from '../worker/sessions/session.ts'
import { TcpSession } from '../worker/sessions/tcp-session.ts'
import { WebSocketSession } from '../worker/sessions/web-socket-session.ts'
import { openDatabase } from '../worker/sql/worker-database.ts'
import { Committer } from '../worker/turns/committer.ts'
import { ActiveWorkers, HostWork } from '../worker/turns/meter.ts'
import { TestAlarms } from './alarms.ts'
import { TestClient, TestTcpClient } from './clients.ts'
import { passTime } from './time.ts'

const NODE = 'test'
const FRONT = { front: NODE, shard: 0, boot: 1 }
const { clock } = realWorld
const finishTime = new FinishTime(clock, () => FINISH_TIMEOUT_MS)
/** Silent, because the test receives errors directly, with their cause. */
const log = createLogger({ role: 'host', id: NODE }, 'silent')

/** Worker classes by name. The name of a class is the file name of its module. */
export type TestClasses = Readonly<Record<string, WorkerClass>>

export interface TestOptions {
  /** As `schedules` of the configuration, but `worker` is the name of a class, and times are numbers. */
  readonly schedules?: Readonly<Record<string, TestSchedule>>
}

interface TestSchedule {
  readonly worker: string
  readonly key: string
  readonly everyMs?: number
  readonly cron?: string
  readonly timeZone?: string
  readonly payload?: unknown
}

/** A handle to a worker (`fetch`, `call`, `with`), with methods that simulate other events. */
export interface TestWorker<W extends object> extends WorkerHandle<W> {
  /**
   * Connects a WebSocket client. If the worker rejects it, `closed` is set. `headers`: those of its
   * request; `sec-websocket-protocol` offers subprotocols.
   */
  connect(url?: string, init?: { readonly headers?: RequestInit['headers'] }): Promise<TestClient>
  /** Connects a client to a TCP listener. */
  connectTcp(): Promise<TestTcpClient>
  /**
   * Triggers the worker's next alarm now, regardless of its time, or the one with this name. A name that it has no alarm
   * for rings as a schedule does, with `payload`. Rejects when no alarm is set, or with the error that `alarm` threw.
   */
  ring(name?: string, payload?: unknown): Promise<void>
  /** Continues in a new instance, as after a move. State and clients are kept, fields are lost. */
  move(): Promise<void>
}

/** Sections, and the version of the class that wrote them. */
interface SavedState {
  readonly sections: Iterable<readonly [string, Uint8Array]>
  readonly version: number
}

export class TestWorkers<C extends TestClasses> {
  readonly #classes: C
  readonly #configs: ReadonlyMap<string, ClassConfig>
  readonly #open = new Map<string, OpenWorker>()
  readonly #alarms = new Map<string, TestAlarms>()
  /** Those of the running calls of `advance`. */
  readonly #listeners = new Set<(error: AriesError) => void>()
  readonly #saved = new Map<string, SavedState>()
  readonly #clients = new Map<string, TestClient>()
  readonly #calls: HostCalls
  readonly #handles = workersBy(
    (call, signal) => this.#calls.outside.call(call, signal),
    (page) => this.#list(page),
  )
  readonly #committer = new Committer(
    {
      store: {
        commit: async (_node, _incarnation, records) => records.map(() => 'ok'),
        owner: async () => undefined,
        load: async () => undefined,
      },
      log,
      clock,
    },
    { node: NODE, incarnation: 1 },
  )

  constructor(classes: C, { schedules = {} }: TestOptions = {}) {
    const limits = hostSchema.parse({})
    this.#classes = classes
    this.#configs = resolveClasses(
      new Map(Object.keys(classes).map((name) => [name, name])),
      limits,
      {},
      schedulesOf(schedules, classes),
    )
    const table = { has: () => true, loadIfAsleep: () => undefined, get: this.#worker.bind(this) }
    const calls = { ...callsSchema.parse({}), answerBytesMax: limits.bodyBytesMax }
    // Every worker is in this process.
    const links = new Links(nodeTransport, new Tokens())
    const nobody = controlLoopPort<ServedToHost>({ postMessage: () => undefined }, clock)
    const resolve: ResolveOwner = (id, suspect) => nobody.call('resolve', { id, suspect })
    this.#calls = new HostCalls(
      { log, clock, links, table, list: (page) => this.#list(page), resolve },
      { node: NODE, calls, showsCauses: true },
    )
    this.#openScheduled()
  }

  /** Returns the worker with this class and key. It opens on first use. */
  get<N extends keyof C & string>(className: N, key: string): TestWorker<InstanceType<C[N]>> {
    const handle = this.#handles.get<InstanceType<C[N]>>(className, key)
    const name = formatWorkerId({ class: className, key })
    return {
      ...handle,
      connect: (url = '/', { headers } = {}) => {
        const request = new Request(new URL(url, `http://${className}`), headers && { headers })
        const offered = offeredProtocols([...request.headers])
        return this.#connect(name, request, new TestClient(whenIdle), (init) => {
          return new WebSocketSession({ ...init, url, offered })
        })
      },
      connectTcp: () =>
        this.#connect(name, new Request('http://test'), new TestTcpClient(whenIdle), (init) => {
          return new TcpSession({ ...init, remoteAddress: '127.0.0.1', localPort: 0 })
        }),
      ring: (alarm, payload) => {
        const worker = this.#worker(name)
        return this.#alarms.get(name)!.ring(() => whenIdle(worker), alarm, payload)
      },
      move: () => this.#move(name),
    }
  }

  /** Runs a task that can call these workers. Resolves after its `waitUntil` promises. */
  async run(task: Task | FetchApp, request: Request): Promise<Response> {
    const later: Promise<unknown>[] = []
    const waitUntil = (promise: Promise<unknown>): void => void later.push(promise)
    const name = typeof task === 'function' ? task.name : 'app'
    const context = { node: NODE, task: name, workers: this.#handles, waitUntil }
    const response = await taskOf(task)(request, context)
    await Promise.all(later)
    return response
  }

  /**
   * Moves the time on. All alarms up to then ring, each at its time, and those that fail ring again as in a cluster.
   * `Date` moves along, and so do timers that the test holds by `mock.timers` of Node. At the end, rejects with the first
   * error that `alarm` threw.
   */
  async advance(ms: number): Promise<void> {
    if (!(ms >= 0))
      throw new RangeError(`time cannot advance by ${ms} ms; give advance() a number of 0 or more`)
    const untilMs = Date.now() + ms
    const errors: AriesError[] = []
    const listener = (error: AriesError): void => void errors.push(error)
    this.#listeners.add(listener)
    try {
      do {
        await this.#ringUntil(untilMs)
        passTime(Math.max(0, untilMs - Date.now()))
        // What has waited for the time may set further alarms.
        await this.#whenIdle()
      } while (this.#nextAlarms(untilMs))
    } finally {
      this.#listeners.delete(listener)
      for (const alarms of this.#alarms.values()) alarms.follow()
    }
    if (errors.length > 0) throw errors[0]
  }

  async #ringUntil(untilMs: number): Promise<void> {
    for (let next = this.#nextAlarms(untilMs); next; next = this.#nextAlarms(untilMs)) {
      if (next.isRinging) await next.whenQuiet()
      else {
        passTime(Math.max(0, next.nextMs - Date.now()))
        next.fire()
      }
    }
  }

  /** Those that ring, or else those that are due first. */
  #nextAlarms(untilMs: number): TestAlarms | undefined {
    let next: TestAlarms | undefined
    for (const alarms of this.#alarms.values()) {
      if (alarms.isRinging) return alarms
      if (alarms.nextMs <= untilMs && !(next && next.nextMs <= alarms.nextMs)) next = alarms
    }
    return next
  }

  /** Workers with schedules need no first request. */
  #openScheduled(): void {
    for (const [className, { schedules = [] }] of this.#configs) {
      for (const { key } of schedules) {
        const name = formatWorkerId({ class: className, key })
        if (this.#open.has(name)) continue
        this.#worker(name)
        // Enters the schedules before any request.
        this.#alarms.get(name)!.fire()
      }
    }
  }

  /** Resolves when no worker has waiting mail, for example from timers. */
  async #whenIdle(): Promise<void> {
    for (const worker of this.#open.values()) await whenIdle(worker)
  }

  /** Sets the state, as version `version` of the class wrote it. Use it to test `migrate`. */
  put(className: keyof C & string, key: string, state: object, version = 1): void {
    const name = formatWorkerId({ class: className, key })
    const filled = new SectionState()
    filled.beginTurn()
    for (const [entry, value] of Object.entries(state)) filled.set(entry, value)
    filled.endTurn()
    const { sections } = filled
    this.#open.get(name)?.retire()
    this.#open.delete(name)
    this.#alarms.get(name)?.close()
    this.#saved.set(name, { sections, version })
    this.#openScheduled()
  }

  /** Lists the workers that a store would have. */
  async #list({ class: name, prefix, after = '', limit }: KeyPage): Promise<string[]> {
    if (!Object.hasOwn(this.#classes, name)) throw unknownClass(name)
    const start = Buffer.from(after)
    return [...new Set([...this.#saved.keys(), ...this.#open.keys()])]
      .filter((worker) => this.#open.get(worker)?.isBlank !== true)
      .map(parseWorkerId)
      .filter((id) => id.class === name && id.key.startsWith(prefix))
      .map(({ key }) => Buffer.from(key))
      .filter((key) => Buffer.compare(key, start) > 0)
      .toSorted(Buffer.compare)
      .slice(0, limit)
      .map(String)
  }

  #worker(name: string): OpenWorker {
    const open = this.#open.get(name)
    if (open) return open
    const worker = this.#create(parseWorkerId(name), this.#saved.get(name))
    this.#open.set(name, worker)
    return worker
  }

  #create(
    id: WorkerId,
    { sections, version }: SavedState = { sections: [], version: 0 },
  ): OpenWorker {
    const workerClass = this.#classes[id.class]
    const config = this.#configs.get(id.class)
    if (!workerClass || !config) {
      throw unknownClass(id.class)
    }
    return new OpenWorker(
      {
        workerClass,
        openDatabase,
        committer: this.#committer,
        clock,
        log,
        finishTime,
        work: new HostWork(),
        afterTurns: new Set(),
        active: new ActiveWorkers(),
        call: (from, call, signal) => this.#calls.call(from, call, signal),
        list: (from, page) => this.#calls.list(from, page),
        onDropped: () => undefined,
        onDeleted: () => undefined,
        alarmClockOf: (deps, name) => {
          const alarms = new TestAlarms(deps, name, (error) => {
            for (const listener of this.#listeners) listener(error)
          })
          this.#alarms.get(name)?.close()
          this.#alarms.set(name, alarms)
          return alarms.alarmClock
        },
      },
      { id, node: NODE, epoch: 1, seq: 0, sections, version, config },
    )
  }

  async #connect<T extends TestClient>(
    name: string,
    request: Request,
    client: T,
    sessionOf: (init: SessionInit) => WorkerSession,
  ): Promise<T> {
    const worker = this.#worker(name)
    const id = `${NODE}-${this.#clients.size + 1}`
    const session = sessionOf({ id, front: FRONT, worker })
    this.#clients.set(id, client)
    client.attach(session)
    const reason = missingMethod(worker, session instanceof TcpSession ? 'tcp' : 'webSocket')
    if (reason === undefined) worker.offer(new OpenMail(session, clock.nowMs(), () => request))
    else session.link!.send({ type: 'refuse', sid: id, status: 400, reason })
    await whenIdle(worker)
    return client
  }

  async #move(name: string): Promise<void> {
    const source = this.#worker(name)
    await source.background.settled()
    // Waiting mail belongs to the old instance.
    while (source.load > 0) await whenIdle(source)
    await new Promise<void>((resolve) => source.pauseToLeave('moved', STOP_MS_MAX, resolve))
    const { sections } = source.state
    const target = this.#create(source.id, { sections, version: source.version })
    this.#open.set(name, target)
    source.retire(clock.nowMs())
    for (const session of source.sessions.values()) {
      const carried = session.carry()
      const moved =
        'tcp' in carried
          ? TcpSession.fromCarried(carried, target, clock.nowMs())
          : WebSocketSession.fromCarried(carried, target, clock.nowMs())
      target.sessions.add(moved)
      this.#clients.get(session.id)?.attach(moved)
    }
    for (const session of target.sessions.values()) {
      if (session instanceof TcpSession) session.checkDrain()
    }
    await whenIdle(target)
  }
}

/** As with the default of `move.turnBudgetMs`. */
const STOP_MS_MAX = 1_000

function unknownClass(name: string): AriesError {
  return new AriesError(
    'ARIES_E_CLASS_UNKNOWN',
    `the test has no class "${name}"; correct the name, or add the class to those that the test passes to TestWorkers`,
  )
}

/** Resolves when all waiting mail of the worker has run and is committed. */
function whenIdle(worker: Pick<OpenWorker, 'name' | 'offer'>): Promise<void> {
  return new Promise((resolve) => {
    worker.offer(
      startMail(worker, clock.nowMs(), () => resolve()),
      true,
    )
  })
}

/** By class. Throws for a schedule that the configuration would refuse. */
function schedulesOf(
  given: NonNullable<TestOptions['schedules']>,
  classes: TestClasses,
): Map<string, Schedule[]> {
  const found = new Map<string, Schedule[]>()
  for (const [name, written] of Object.entries(given)) {
    const entry = workerScheduleSchema.parse(written)
    if (!Object.hasOwn(classes, entry.worker)) throw unknownClass(entry.worker)
    const schedule = scheduleOf(name, entry)
    checkedRule(schedule.rule)
    found.set(entry.worker, [...(found.get(entry.worker) ?? []), schedule])
  }
  return found
}
