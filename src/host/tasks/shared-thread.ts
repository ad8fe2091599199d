/**
 * Entry point of a thread in which many tasks run concurrently, as in any Node server. It owns the
 * connections of fronts. Requests for tasks that must run alone are passed to another thread.
 */

import type { Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { MessageChannel, parentPort, workerData } from 'node:worker_threads'
import {
  AriesError,
  type ErrorBody,
  fromBody,
  REQUEST_ID,
  requestIdOf,
  toAriesError,
} from '../../base/errors.ts'
import { Tokens } from '../../base/keys.ts'
import { Port } from '../../base/port.ts'
import { HEADER, LACKS_TASK, LINK_PROTOCOL } from '../../wire/headers.ts'
import type { ParsedRequest } from '../../wire/http1/request-head.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import type { ServerHandlers, Upgrade } from '../http/connection.ts'
import { Http1Server, MEMBER_LIMITS } from '../http/http1-server.ts'
import { type ServerExchange, sendError } from '../http/server-exchange.ts'
import { RelayedRequest } from './relay.ts'
import { bodyOf, type TaskBody } from './task-body.ts'
import { BLOCKED_MS } from './task-profiles.ts'
import { prepareThread, startTaskThread, type TaskThread } from './task-thread.ts'
import type {
  DeclaredTask,
  LostLink,
  ServedToSharedThread,
  SharedThreadSetup,
} from './task-thread-ipc.ts'
import { ThreadRequests, ThreadRow } from './thread-board.ts'

const BEAT_MS = 100
const CLOSE_CHECK_MS = 20
/**
 * After a call that took this long, the CPU time of the next calls is measured. The call may only
 * have been slow because the machine was busy.
 */
const WATCHED_CALLS = 10
const LOST_LINKS_MS = 10_000

/** Methods that `Request` rejects. */
const NOT_FOR_TASKS = new Set(['CONNECT', 'TRACE', 'TRACK'])

interface HandedOver {
  readonly http: ServerExchange
  readonly task: DeclaredTask
  readonly body: TaskBody | undefined
  readonly relayed: RelayedRequest
}

class SharedThread implements ServerHandlers {
  readonly #setup: SharedThreadSetup
  readonly #tokens: Tokens
  readonly #server: Http1Server
  readonly #thread: TaskThread
  readonly #requests: ThreadRequests
  readonly #row: ThreadRow
  #tasks = new Map<string, DeclaredTask>()
  #sharing: ReadonlySet<string>
  readonly #handedOver = new Map<number, HandedOver>()
  /** Tasks that may block the event loop, with the number of calls still to measure. */
  readonly #watched = new Map<string, number>()
  #cpuBefore: NodeJS.CpuUsage | undefined
  #runs = 0
  #links = 0
  readonly #lostLinks = new Map<string, number>()
  #beating: NodeJS.Timeout | undefined

  constructor(setup: SharedThreadSetup) {
    this.#setup = setup
    this.#tokens = new Tokens(setup.tokens)
    this.#server = new Http1Server(this, MEMBER_LIMITS, this.#tokens)
    this.#requests = new ThreadRequests(setup.board, setup.requests)
    this.#row = new ThreadRow(setup.board, setup.row)
    this.#sharing = new Set(setup.sharing)
    this.#declare(setup.tasks)
    this.#addLost(setup.lostLinks)
    const row = this.#row
    this.#thread = startTaskThread(setup, {
      entered: (run) => {
        row.entered(run.declared.number)
        if (this.#watched.has(run.task)) this.#cpuBefore = process.threadCpuUsage()
      },
      left: (run, ms) => {
        row.left()
        if (this.#cpuBefore !== undefined) this.#watch(run.task, this.#cpuBefore)
        else if (ms >= BLOCKED_MS) this.#watched.set(run.task, WATCHED_CALLS)
      },
      over: (run, isFailed) => {
        row.ended(run.declared.number, isFailed)
        this.#requests.ended()
      },
    })
  }

  /** What the main thread may call or tell. */
  readonly methods = {
    /** A connection from which nothing was read yet. */
    connection: ({ socket }: { socket: Socket }) => {
      socket.allowHalfOpen = true
      socket.once('close', () => this.#row.connectionClosed())
      this.#server.accept(socket)
    },
    tasks: ({ tasks }: Pick<SharedThreadSetup, 'tasks'>) => this.#declare(tasks),
    sharing: ({ sharing }: Pick<SharedThreadSetup, 'sharing'>) => {
      this.#sharing = new Set(sharing)
    },
    tokens: ({ tokens }: Pick<SharedThreadSetup, 'tokens'>) => {
      this.#tokens.set(tokens)
      this.#server.closeOldLinks()
    },
    'lost-links': ({ links }: { links: readonly LostLink[] }) => this.#addLost(links),
    /** A request that this thread passed on is over. `error`: the task sent no response. */
    ended: ({ run, error }: { run: number; error?: ErrorBody | undefined }) =>
      this.#ended(run, error && fromBody(error)),
    /** The task no longer has to run alone. This thread must run the request. */
    returned: ({ run }: { run: number }) => this.#returned(run),
    load: () => this.#load(),
    responses: (query: ResponseQuery) => this.#server.responses(query),
    close: () => this.#close(),
  }

  // Called by the connections.

  request(http: ServerExchange): void {
    try {
      const task = this.#taskOf(http)
      const body = http.head.hasBody ? bodyOf(http, this.#setup.limits) : undefined
      this.#requests.began()
      if (this.#sharing.has(task.name)) this.#run(http, task, body)
      else this.#handOver(http, task, body)
    } catch (thrown) {
      this.refuse(http, toAriesError(thrown))
    }
  }

  over(): void {}

  upgrade(head: ParsedRequest): Upgrade | number | undefined {
    // A task gets the request for a WebSocket, to hand it on to a worker.
    if (head.upgrade!.toLowerCase() !== LINK_PROTOCOL) return undefined
    const token = head.fields.get(HEADER.auth)
    if (!this.#tokens.accept(token)) return 401
    const number = ++this.#links
    const lost = this.#lostLinks.get(head.fields.get(HEADER.link) ?? '')
    let lines = `${HEADER.threads}: ${this.#setup.threads}\r\n`
    lines += `${HEADER.link}: ${this.#setup.name}-${number}\r\n`
    if (lost !== undefined) lines += `${HEADER.begun}: ${lost}\r\n`
    return {
      protocol: LINK_PROTOCOL,
      lines,
      take: (socket) => {
        const counted = this.#row.openLink(number)
        socket.once('close', () => counted?.closed())
        this.#server.acceptLink(socket, token, counted?.began)
      },
    }
  }

  /** Fronts ask about lost links within seconds, if at all. */
  #addLost(links: readonly LostLink[]): void {
    for (const [link, begun] of links) this.#lostLinks.set(link, begun)
    void setTimeout(LOST_LINKS_MS, undefined, { ref: false }).then(() => {
      for (const [link] of links) this.#lostLinks.delete(link)
    })
  }

  refuse(http: ServerExchange, error: AriesError): void {
    const headers = error.code === 'ARIES_E_NO_ROUTE' ? { [HEADER.load]: LACKS_TASK } : {}
    sendError(http, this.#setup.node, error, headers)
  }

  /** Loads the modules of all tasks. One that does not load is reported with the requests for it. */
  async #load(): Promise<void> {
    const { modules } = this.#thread
    const files = Array.from(this.#tasks.values(), ({ file }) => file)
    await Promise.allSettled(files.map((file) => Promise.resolve(modules.get(file))))
  }

  /** Ends the thread when nothing is running in it any more. */
  async #close(): Promise<void> {
    await this.#server.close()
    while (this.#row.running > 0 || this.#handedOver.size > 0) await setTimeout(CLOSE_CHECK_MS)
    exit(0)
  }

  #declare(tasks: readonly DeclaredTask[]): void {
    this.#tasks = new Map(tasks.map((task) => [task.name, task]))
  }

  #taskOf({ head, isLinked }: ServerExchange): DeclaredTask {
    const { method, target, fields } = head
    const { node } = this.#setup
    if (!isLinked && !this.#tokens.accept(fields.get(HEADER.auth))) {
      throw new AriesError('ARIES_E_UNAUTHORIZED', 'the cluster key is missing or wrong')
    }
    const name = fields.get(HEADER.task) ?? ''
    // The sender remembers a host that had this port before a deploy or a restart.
    if (name === '' && fields.get(HEADER.worker) !== undefined) {
      throw new AriesError('ARIES_E_NOT_OWNER', `this process of node ${node} runs only tasks`)
    }
    const task = this.#tasks.get(name)
    if (task === undefined) {
      throw new AriesError(
        'ARIES_E_NO_ROUTE',
        `node ${node} has no task "${name}"; check that fronts and nodes have the same configuration`,
      )
    }
    if (NOT_FOR_TASKS.has(method) || !target.startsWith('/')) {
      throw new AriesError(
        'ARIES_E_BAD_REQUEST',
        `tasks do not accept the request ${method} ${target}: the path must begin with /, and the method must not be CONNECT, TRACE or TRACK`,
      )
    }
    return task
  }

  #run(http: ServerExchange, task: DeclaredTask, body: TaskBody | undefined): void {
    this.#row.began(task.number)
    this.#beating ??= setInterval(() => this.#beat(), BEAT_MS)
    const { runs, modules } = this.#thread
    runs.run(http, task, modules.get(task.file), body)
  }

  #watch(task: string, before: NodeJS.CpuUsage): void {
    this.#cpuBefore = undefined
    const { user, system } = process.threadCpuUsage(before)
    const ms = (user + system) / 1_000
    const left = this.#watched.get(task)! - 1
    if (ms >= BLOCKED_MS || left === 0) this.#watched.delete(task)
    else this.#watched.set(task, left)
    if (ms >= BLOCKED_MS) mainThread.tell('blocked', { task, ms })
  }

  /** Shows that the event loop is not blocked. Runs only while there are requests. */
  #beat(): void {
    this.#row.beat()
    if (this.#row.running > 0) return
    clearInterval(this.#beating)
    this.#beating = undefined
  }

  // Passes on a request whose task must run alone.

  #handOver(http: ServerExchange, task: DeclaredTask, body: TaskBody | undefined): void {
    const run = ++this.#runs
    const { port1, port2 } = new MessageChannel()
    const relayed = new RelayedRequest(port1, http, body, () =>
      mainThread.tell('client-gone', { run }),
    )
    this.#handedOver.set(run, { http, task, body, relayed })
    const requestId = requestIdOf(http.head.fields.get(REQUEST_ID))
    const latencyTarget = http.head.fields.get(HEADER.wait)
    mainThread.tell('alone', { run, task, requestId, latencyTarget, port: port2 }, [port2])
  }

  #ended(run: number, error: AriesError | undefined): void {
    const ended = this.#take(run)
    if (ended === undefined) return
    this.#requests.ended()
    // The response itself is sent over the relay port and may not have arrived yet.
    if (error === undefined) return
    ended.relayed.close()
    if (ended.http.answered) ended.http.destroy()
    else this.refuse(ended.http, error)
  }

  #returned(run: number): void {
    const returned = this.#take(run)
    if (returned === undefined) return
    const { http, task, body, relayed } = returned
    relayed.close()
    if (http.over) this.#requests.ended()
    else this.#run(http, task, body)
  }

  #take(run: number): HandedOver | undefined {
    const taken = this.#handedOver.get(run)
    this.#handedOver.delete(run)
    return taken
  }
}

export type SharedThreadMethods = SharedThread['methods']

const mainThread = new Port<ServedToSharedThread>(parentPort!)
const { exit } = process
prepareThread()
const { methods } = new SharedThread(workerData as SharedThreadSetup)
mainThread.serve(methods)
parentPort!.on('message', mainThread.receive)
