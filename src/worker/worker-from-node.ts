/**
 * `workerFromNode` runs a whole Node app as one worker: its requests, its WebSockets, and what it keeps in memory.
 * For each client WebSocket, an in-memory WebSocket connects this worker to the app.
 */
import type { Server as HttpServer, IncomingMessage, RequestListener } from 'node:http'
import type { WebSocket } from 'ws'
import { Server } from '../base/node-http.ts'
import { END_WAITS } from './event-order.ts'
import {
  connectTo,
  headersOf,
  requestServer,
  responseFrom,
  runWithContext,
  sendRequest,
  serverFor,
} from './from-node.ts'
import { Opened } from './opened.ts'
import { sentTarget } from './request.ts'
import type { TaskContext } from './task.ts'
import type { WorkerSocket } from './web-socket.ts'
import { Worker, type WorkerClass, type WorkerContext } from './worker.ts'

/** Headers that are not copied from one connection to the other. */
const CONNECTION_HEADERS = /^(?:host|connection|upgrade|content-length|sec-websocket-.*)$/i

// WebSocket close codes (IANA registry).
const SERVICE_RESTART = 1012
const INTERNAL_ERROR = 1011
const NO_STATUS = 1005
const ABNORMAL_CLOSURE = 1006
/** nginx logs this status in the same case. */
const CLIENT_CLOSED_REQUEST = 499

/** The query of a long poll of Engine.IO, which carries Socket.IO, with its version. */
const ENGINE_POLL = /^(?=.*[?&]transport=polling(?:&|$))(?=.*[?&]sid=).*[?&]EIO=([34])(?:&|$)/

type NodeApp = HttpServer | RequestListener

/**
 * `app`: a handler for `node:http`, or the server to which `ws` or Socket.IO is attached. It need not listen.
 *
 * Or a function without parameters that loads it: `async () => (await import('../server.ts')).server`. Nodes load the
 * module of a class in several processes ahead of time. With a loader function, the app is loaded only in the process that
 * runs the worker.
 */
export function workerFromNode(app: NodeApp | (() => NodeApp | Promise<NodeApp>)): WorkerClass {
  const isLoader = typeof app === 'function' && app.length === 0
  let server = isLoader ? undefined : serverOf(app)
  let loading: Promise<HttpServer> | undefined

  return class NodeWorker extends Worker {
    static readonly interleaving = true
    readonly #context: TaskContext
    /** The app's WebSocket for each client. */
    readonly #sockets = new Map<string, WebSocket>()

    /** Each ends a long poll that waits for the app. */
    readonly #polls = new Set<() => void>()

    constructor(context: WorkerContext) {
      super(context)
      const { node, className: task, workers } = this
      this.#context = { node, task, workers, waitUntil: (work) => this.waitUntil(work) }
    }

    override async start(): Promise<void> {
      // These clients were connected to the app in a process that has ended.
      for (const client of this.webSockets)
        client.close(SERVICE_RESTART, 'the app has started again')
      if (server) return
      loading ??= Promise.resolve((app as () => NodeApp | Promise<NodeApp>)()).then(serverOf)
      try {
        server = await loading
      } finally {
        loading = undefined
      }
    }

    /** Does nothing: a schedule only has to start the app, so that its background jobs run without requests. */
    override alarm(): void {}

    override async fetch(request: Request): Promise<Response> {
      const version = request.method === 'GET' ? ENGINE_POLL.exec(request.url)?.[1] : undefined
      try {
        if (version !== undefined) return await this.#poll(request, version)
        return await requestServer(server!, request, this.#context)
      } catch (error) {
        if (!request.signal.aborted) throw error
        // The client has disconnected, as long-polling clients do. This response is not sent.
        return new Response(null, { status: CLIENT_CLOSED_REQUEST })
      }
    }

    /** A poll may wait for 25 s, and a worker that leaves holds all other requests meanwhile. */
    #poll(request: Request, version: string): Promise<Response> {
      return runWithContext(this.#context, () => {
        const socket = connectTo(server!, request, this.#context)
        const { promise, resolve, reject } = Promise.withResolvers<Response>()
        const end = (): void => {
          // The packet that closes a session. Its client connects again.
          resolve(new Response(version === '3' ? '1:1' : '1'))
          socket.destroy()
        }
        this.#polls.add(end)
        void sendRequest(request, socket)
          .then(resolve, reject)
          .finally(() => this.#polls.delete(end))
        return promise
      })
    }

    [END_WAITS](): void {
      for (const end of this.#polls) end()
    }

    override async webSocketOpen(client: WorkerSocket, request: Request): Promise<Response> {
      const result = await runWithContext(this.#context, () => {
        const localSocket = connectTo(server!, request, this.#context)
        return open(request, localSocket, (socket) => this.#join(client, socket))
      })
      if (result instanceof Response) return result
      // The public type does not allow `Opened`, which only runtimes return.
      return new Opened({ headers: result, staysAwake: true }) as unknown as Response
    }

    #join(client: WorkerSocket, socket: WebSocket): void {
      this.#sockets.set(client.id, socket)
      socket.on('message', (data: Buffer, isBinary) => client.send(isBinary ? data : String(data)))
      socket.on('close', (code, reason) => {
        // The client has already disconnected.
        if (!this.#sockets.delete(client.id)) return
        if (code === NO_STATUS) client.close()
        else client.close(code === ABNORMAL_CLOSURE ? INTERNAL_ERROR : code, String(reason))
      })
    }

    override webSocketMessage(client: WorkerSocket, message: string | Uint8Array): void {
      runWithContext(this.#context, () => this.#sockets.get(client.id)?.send(message))
    }

    override webSocketClose(client: WorkerSocket, code: number, reason: string): void {
      const socket = this.#sockets.get(client.id)
      this.#sockets.delete(client.id)
      runWithContext(this.#context, () => {
        if (code === ABNORMAL_CLOSURE) socket?.terminate()
        else if (code === NO_STATUS) socket?.close()
        else socket?.close(code, reason)
      })
    }
  }
}

function serverOf(app: NodeApp): HttpServer {
  if (app instanceof Server) return app
  if (typeof app === 'function') return serverFor(app)
  throw new TypeError(
    'workerFromNode needs a server of node:http, its handler, or a function that loads one of them',
  )
}

/** Returns the headers of the 101 response, or the app's refusal. `onOpen`: before any message comes. */
async function open(
  request: Request,
  localSocket: ReturnType<typeof connectTo>,
  onOpen: (socket: WebSocket) => void,
): Promise<Response | Headers> {
  // Imported here because most workers do not need `ws`.
  const { WebSocket: Client } = await import('ws')
  const { url, headers } = request
  const protocols = headers.get('sec-websocket-protocol')?.split(',') ?? []
  const copiedHeaders = [...headers].filter(([name]) => !CONNECTION_HEADERS.test(name))
  const socket = new Client(
    url.replace(/^http/, 'ws'),
    protocols.map((name) => name.trim()),
    {
      createConnection: () => localSocket,
      headers: Object.fromEntries(copiedHeaders),
      perMessageDeflate: false,
      finishRequest: (upgrade) => Object.assign(upgrade, { path: sentTarget(request) }).end(),
    },
  )
  const { promise, resolve, reject } = Promise.withResolvers<Response | Headers>()
  let response: IncomingMessage
  socket.on('upgrade', (received) => {
    response = received
    onOpen(socket)
  })
  socket.on('unexpected-response', (_, received) => resolve(responseFrom(received, 'GET')))
  socket.on('open', () => {
    const answered = headersOf(response)
    for (const name of Array.from(answered.keys()))
      if (CONNECTION_HEADERS.test(name)) answered.delete(name)
    if (socket.protocol !== '') answered.set('sec-websocket-protocol', socket.protocol)
    resolve(answered)
  })
  socket.on('error', reject)
  return promise
}
