/** The worker that runs the objects of a class. */
import { DROPS_FAILED_ALARMS } from '../worker/event-order.ts'
import { SQL_DIALECT } from '../worker/sql.ts'
import type { WorkerSocket } from '../worker/web-socket.ts'
import type { WorkerClass } from '../worker/worker.ts'
import { HibernatingSockets } from './hibernation.ts'
import { incomingRequest } from './http/request.ts'
import { ClientEnd, closingOf } from './http/socket-worker.ts'
import { type HibernatedSocket, ProjectWebSocket } from './http/web-socket.ts'
import { isHashed } from './object-id.ts'
import { DurableObjectState, endingObject } from './object-state.ts'
import { CalledWorker } from './rpc/called-worker.ts'
import { rootOf } from './rpc/entrypoints.ts'
import type { ReachableObject } from './rpc/members.ts'
import { env } from './settings.ts'
import { dialect } from './storage/sql-dialect.ts'

interface DurableObject {
  fetch?(request: Request): Response | Promise<Response>
  alarm?(info: object): unknown
  webSocketMessage?(socket: ProjectWebSocket, message: string | ArrayBuffer): unknown
  webSocketClose?(socket: ProjectWebSocket, code: number, reason: string, clean: boolean): unknown
}

export type ObjectClass = new (state: DurableObjectState, env: object) => DurableObject

/** Entry of the state with the object's name, if the key is a hash of it. */
const NAME = 'name'

const MOVED = 1012
const LOST = 1006

export function workerOf(ProjectClass: ObjectClass): WorkerClass {
  return class extends CalledWorker {
    static override readonly schema: readonly string[] = []
    static readonly [SQL_DIALECT] = dialect
    static readonly [DROPS_FAILED_ALARMS] = true
    #object!: DurableObject
    #state!: DurableObjectState
    /** Client id → the project's end of a hibernatable WebSocket. */
    readonly #sockets = new Map<string, ProjectWebSocket>()

    #hasStarted = false
    /** The start of the object, if it happens in the first event. */
    #beginning: Promise<void> | undefined

    /** If the key is a hash of the name, a new object only starts with its first event, which may carry the name. */
    override async start(): Promise<void> {
      if (!isHashed(this.key) || this.state.has(NAME)) await this.#start()
    }

    async named(name: string): Promise<void> {
      if (this.state.get(NAME) !== name) this.state.set(NAME, name)
      if (this.#hasStarted) Object.assign(this.#state.id, { name })
      await this.whenStarted()
    }

    protected override whenStarted(): Promise<void> | undefined {
      if (this.#hasStarted) return undefined
      this.#beginning ??= this.context.order!.block(() => {
        if (!this.state.has(NAME)) this.state.set(NAME, undefined)
        return this.#start()
      })
      return this.#beginning
    }

    async #start(): Promise<void> {
      this.#hasStarted = true
      const hasAlarm = 'alarm' in (ProjectClass.prototype as object)
      const { order } = this.context
      const name = this.state.get(NAME) as string | undefined
      const state = new DurableObjectState({ worker: this, order: order!, hasAlarm, name })
      this.#state = state
      for (const client of this.webSockets) {
        // It has no hibernation, and its listeners were in the memory of an earlier instance.
        if (!this.#wake(client)) client.close(MOVED, 'the object has moved')
      }
      this.#object = await endingObject(() => this.inProject(() => new ProjectClass(state, env)))
      await DurableObjectState.whenStarted(state)
    }

    protected override get root(): ReachableObject {
      return rootOf(this.#object)
    }

    override stop(): void {
      this.endLinks()
      for (const link of this.context.links) link.endStubs()
    }

    protected async answer(request: Request): Promise<Response> {
      const beginning = this.whenStarted()
      if (beginning) await beginning
      return this.inProject(() => {
        if (this.#object.fetch) return this.#object.fetch(incomingRequest(request))
        throw new TypeError('Handler does not export a fetch() function.')
      })
    }

    override async alarm(
      scheduledTime: number,
      _name?: string,
      _payload?: unknown,
      retryCount = 0,
    ): Promise<void> {
      const info = { scheduledTime, retryCount, isRetry: retryCount > 0 }
      await this.inProject(() => this.#object.alarm?.(info))
    }

    override async webSocketMessage(
      client: WorkerSocket,
      data: string | Uint8Array,
    ): Promise<void> {
      const socket = this.#sockets.get(client.id)
      if (!socket) return super.webSocketMessage(client, data)
      if (HibernatingSockets.answers(this.#state, socket, data)) return
      const message = typeof data === 'string' ? data : new Uint8Array(data).buffer
      await this.#notify(() => this.#object.webSocketMessage?.(socket, message))
    }

    override async webSocketClose(
      client: WorkerSocket,
      code: number,
      reason: string,
    ): Promise<void> {
      const socket = this.#sockets.get(client.id) ?? this.#wake(client)
      if (!socket) return super.webSocketClose(client, code, reason)
      this.#sockets.delete(client.id)
      ProjectWebSocket.closes(socket)
      const closing = closingOf(code, reason)
      const isClean = code !== LOST
      const notified = this.#notify(() =>
        this.#object.webSocketClose?.(socket, code, closing.reason, isClean),
      )
      HibernatingSockets.delete(this.#state, socket)
      await notified
    }

    protected override isKeptOpen(client: WorkerSocket, end: ProjectWebSocket): boolean {
      if (!ProjectWebSocket.hibernates(end)) return false
      this.#sockets.set(client.id, end)
      ProjectWebSocket.hibernateWith(end, (kept) => client.setData(kept))
      return true
    }

    /** Restores a hibernated WebSocket that an earlier instance accepted. Undefined: it has no hibernation. */
    #wake(client: WorkerSocket): ProjectWebSocket | undefined {
      const kept = client.getData() as HibernatedSocket | undefined
      if (!kept) return undefined
      const end = new ClientEnd(client)
      const socket = ProjectWebSocket.wake(end, kept, (changed) => client.setData(changed))
      this.#sockets.set(client.id, socket)
      HibernatingSockets.add(this.#state, socket)
      return socket
    }

    /** Runs a WebSocket event. An error of the project is logged and does not close the WebSocket. */
    async #notify(event: () => unknown): Promise<void> {
      const timeoutMs = this.#state.getHibernatableWebSocketEventTimeout()
      try {
        const running = this.inProject(event)
        if (timeoutMs === null) await running
        else await withTimeout(timeoutMs, running)
      } catch (error) {
        console.error(error)
      }
    }
  }
}

async function withTimeout(timeoutMs: number, running: unknown): Promise<void> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => {
    late.reject(
      new Error(
        `the handler of a WebSocket event took over ${timeoutMs} ms, the limit set by setHibernatableWebSocketEventTimeout()`,
      ),
    )
  }, timeoutMs)
  try {
    await Promise.race([running, late.promise])
  } finally {
    clearTimeout(timer)
  }
}
