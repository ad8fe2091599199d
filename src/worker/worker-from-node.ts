/** `workerFromNode` runs a whole Node app as one worker: its requests, its WebSockets, and what it keeps in memory. */
import {
  APPLICATION,
  Application,
  type ApplicationSource,
  CLOSE_WEB_SOCKETS,
} from './application.ts'
import { ApplicationSockets, RESTART_REASON, SERVICE_RESTART } from './application-sockets.ts'
import { END_WAITS } from './event-order.ts'
import { connectTo, requestServer, runWithContext, sendRequest } from './from-node.ts'
import type { TaskContext } from './task.ts'
import type { WorkerSocket } from './web-socket.ts'
import { Worker, type WorkerClass, type WorkerContext } from './worker.ts'

/** nginx logs this status in the same case. */
const CLIENT_CLOSED_REQUEST = 499

/** The query of a long poll of Engine.IO, which carries Socket.IO, with its version. */
const ENGINE_POLL = /^(?=.*[?&]transport=polling(?:&|$))(?=.*[?&]sid=).*[?&]EIO=([34])(?:&|$)/

/**
 * `app`: a handler for `node:http`, or the server to which `ws` or Socket.IO is attached. It need not listen.
 *
 * Or a function without parameters that loads it: `async () => (await import('../server.ts')).server`. Nodes load the
 * module of a class in several processes ahead of time. With a loader function, the app is loaded only in the process that
 * runs the worker.
 */
export function workerFromNode(app: ApplicationSource): WorkerClass {
  const application = new Application(app)

  return class NodeWorker extends Worker {
    static readonly interleaving = true
    static readonly [APPLICATION] = application
    readonly #context: TaskContext
    readonly #sockets: ApplicationSockets

    /** Each ends a long poll that waits for the app. */
    readonly #polls = new Set<() => void>()

    constructor(context: WorkerContext) {
      super(context)
      const { node, className: task, workers } = this
      this.#context = { node, task, workers, waitUntil: (work) => this.waitUntil(work) }
      this.#sockets = new ApplicationSockets(application, this.#context)
    }

    override async start(): Promise<void> {
      // These clients were connected to the app in a process that has ended.
      for (const client of this.webSockets) client.close(SERVICE_RESTART, RESTART_REASON)
      await application.load()
    }

    /** Does nothing: a schedule only has to start the app, so that its background jobs run without requests. */
    override alarm(): void {}

    override async fetch(request: Request): Promise<Response> {
      const version = request.method === 'GET' ? ENGINE_POLL.exec(request.url)?.[1] : undefined
      try {
        if (version !== undefined) return await this.#poll(request, version)
        return await requestServer(application.server!, request, this.#context)
      } catch (error) {
        if (!request.signal.aborted) throw error
        // The client has disconnected, as long-polling clients do. This response is not sent.
        return new Response(null, { status: CLIENT_CLOSED_REQUEST })
      }
    }

    /** A poll may wait for 25 s, and a worker that leaves holds all other requests meanwhile. */
    #poll(request: Request, version: string): Promise<Response> {
      return runWithContext(this.#context, () => {
        const socket = connectTo(application.server!, request, this.#context)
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

    [CLOSE_WEB_SOCKETS](): Promise<void> {
      return this.#sockets.closeAll()
    }

    override webSocketOpen(client: WorkerSocket, request: Request): Promise<Response> {
      return this.#sockets.open(client, request)
    }

    override webSocketMessage(client: WorkerSocket, message: string | Uint8Array): void {
      this.#sockets.send(client, message)
    }

    override webSocketClose(client: WorkerSocket, code: number, reason: string): void {
      this.#sockets.close(client, code, reason)
    }
  }
}
