/** Connects the WebSocket of each client to an application of `workerFromNode`, by a WebSocket in memory. */
import { AsyncResource } from 'node:async_hooks'
import type { IncomingMessage } from 'node:http'
import type { WebSocket } from 'ws'
import type { PingListener } from '../wire/sessions/session-frames.ts'
import type { Application } from './application.ts'
import { connectTo, headersOf, responseFrom, runWithContext } from './from-node.ts'
import { Opened } from './opened.ts'
import { RELAY_PINGS, type RelaysPings } from './pings.ts'
import { sentTarget } from './request.ts'
import type { TaskContext } from './task.ts'
import type { WorkerSocket } from './web-socket.ts'

/** Headers that are not copied from one connection to the other. */
const CONNECTION_HEADERS = /^(?:host|connection|upgrade|content-length|sec-websocket-.*)$/i

// WebSocket close codes (IANA registry).
export const SERVICE_RESTART = 1012
const NO_STATUS = 1005
const ABNORMAL_CLOSURE = 1006

/** Pings and pongs that wait for an app that has paused its WebSocket. Further ones are dropped. */
const UNREAD_PINGS_MAX = 2_048

export const RESTART_REASON = 'the app has started again'

/** The WebSockets of one worker. */
export class ApplicationSockets {
  readonly #application: Application
  readonly #context: TaskContext
  /** The app's WebSocket for each client. */
  readonly #sockets = new Map<string, WebSocket>()

  constructor(application: Application, context: TaskContext) {
    this.#application = application
    this.#context = context
  }

  async open(client: WorkerSocket, request: Request): Promise<Response> {
    const relaysPings = RELAY_PINGS in client
    const result = await runWithContext(this.#context, () => {
      const localSocket = connectTo(this.#application.server!, request, this.#context)
      return open(request, localSocket, !relaysPings, (socket) => {
        this.#join(client, socket)
        if (relaysPings) relayPings(client as RelaysPings, socket)
      })
    })
    if (result instanceof Response) return result
    // The public type does not allow `Opened`, which only runtimes return.
    return new Opened({ headers: result, staysAwake: true }) as unknown as Response
  }

  #join(client: WorkerSocket, socket: WebSocket): void {
    this.#sockets.set(client.id, socket)
    socket.on('message', (data: Buffer, isBinary) => {
      if (this.#sockets.has(client.id)) client.send(isBinary ? data : String(data))
    })
    socket.on('close', (code, reason) => {
      // The client has already disconnected.
      if (!this.#sockets.delete(client.id)) return
      if (code === NO_STATUS) client.close()
      // With 1006 the front destroys the connection, and does not wait for a dead client to answer a close frame.
      else client.close(code, String(reason))
    })
  }

  send(client: WorkerSocket, message: string | Uint8Array): void {
    runWithContext(this.#context, () => this.#sockets.get(client.id)?.send(message))
  }

  /** The client has disconnected. */
  close(client: WorkerSocket, code: number, reason: string): void {
    const socket = this.#sockets.get(client.id)
    this.#sockets.delete(client.id)
    runWithContext(this.#context, () => {
      if (code === ABNORMAL_CLOSURE) socket?.terminate()
      else if (code === NO_STATUS) socket?.close()
      else socket?.close(code, reason)
    })
  }

  /** Closes the application's side of all WebSockets. Resolves when the application has confirmed that. */
  async closeAll(): Promise<void> {
    const sockets = [...this.#sockets.values()]
    this.#sockets.clear()
    const close = (socket: WebSocket): Promise<unknown> =>
      new Promise((resolve) => socket.once('close', resolve).close(SERVICE_RESTART, RESTART_REASON))
    await runWithContext(this.#context, () => Promise.all(sockets.map(close)))
  }
}

/** Lets the client answer the pings of the app, and shows the app the pings of the client. */
function relayPings(client: RelaysPings, socket: WebSocket): void {
  let unread = 0
  const listener: PingListener = (type, data) => {
    if (unread >= UNREAD_PINGS_MAX) return
    unread++
    // The app's listeners run within this write. What they throw must not reach the code that reads the front's link.
    queueMicrotask(() => socket[type](data, true, () => unread--))
  }
  socket.on('ping', client[RELAY_PINGS](AsyncResource.bind(listener)))
}

/** Returns the headers of the 101 response, or the app's refusal. `onOpen`: before any message comes. */
async function open(
  request: Request,
  localSocket: ReturnType<typeof connectTo>,
  autoPong: boolean,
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
      autoPong,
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
