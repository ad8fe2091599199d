/**
 * Lets the server of an application listen, so that Node itself keeps its connections, time limits and `close`. Requests
 * still arrive in memory, because only there they keep their turn and the address of their client.
 */
import type { Server } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import { ArraySet } from '../../base/array-set.ts'
import { ACCEPT, type MemorySocket } from '../../worker/memory-socket.ts'
import { LoopbackPort } from './loopback-port.ts'

/** The `finish` of a response waits at most this long, because other responses may run for minutes. */
const FINISH_MS_MAX = 1_000
const FIRST_CLIENT_PORT = 1_024
const CLIENT_PORTS = 65_536 - FIRST_CLIENT_PORT

/** See docs/internals/private-apis.md. */
interface ServerInternals {
  _connections: number
  _emitCloseIfDrained(): void
}

interface ListeningServerDeps {
  /** Resolves when the responses that are running now have left the process. */
  readonly untilResponsesEnd: () => Promise<void>
  /** The application has called `close`. */
  readonly onClose: () => void
}

export class ListeningServer {
  readonly #deps: ListeningServerDeps
  readonly #server: Server & ServerInternals
  readonly #sockets = new ArraySet<MemorySocket>('connections of an application')
  readonly #port: LoopbackPort
  #accepted = 0
  #isEnding = false
  #isClosed = false

  constructor(deps: ListeningServerDeps, server: Server) {
    this.#deps = deps
    this.#server = server as Server & ServerInternals
    this.#port = new LoopbackPort(
      {
        // An application may be bundled with its own class of these sockets.
        isInMemory: (socket) => 'untilSent' in socket,
        isClosed: () => this.#isClosed,
      },
      server,
    )
  }

  async start(): Promise<void> {
    const server = this.#server
    await this.#port.start()
    Object.assign(server, { [ACCEPT]: (socket: MemorySocket) => this.#accept(socket) })
    this.#watchClose()
    this.#keepUnsentResponses()
  }

  /** The application may exit as soon as it takes its responses for sent. */
  beginEnd(): void {
    this.#isEnding = true
    for (const socket of this.#sockets) socket.untilSent = this.#untilSent
  }

  readonly #untilSent = (): Promise<void> =>
    Promise.race([
      this.#deps.untilResponsesEnd(),
      setTimeout(FINISH_MS_MAX, undefined, { ref: false }),
    ])

  /** Does what Node does for a connection that it accepts. */
  #accept(socket: MemorySocket): void {
    const server = this.#server
    socket.local = this.#port.address
    // Libraries tell connections apart by this port, which fronts do not pass on.
    socket.clientPort = FIRST_CLIENT_PORT + (this.#accepted++ % CLIENT_PORTS)
    if (server._connections >= (server.maxConnections ?? Number.POSITIVE_INFINITY)) {
      const { localAddress, localPort, localFamily, remoteAddress, remotePort, remoteFamily } =
        socket
      const peers = {
        localAddress,
        localPort,
        localFamily,
        remoteAddress,
        remotePort,
        remoteFamily,
      }
      server.emit('drop', peers)
      socket.destroy()
      return
    }
    server._connections++
    Object.assign(socket, { server, _server: server })
    if (this.#isEnding) socket.untilSent = this.#untilSent
    this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)))
    server.emit('connection', socket)
  }

  /** After `response.end`, Node takes a connection for idle, and `close` would drop what a slow client has not read yet. */
  #keepUnsentResponses(): void {
    const server = this.#server
    const closeIdleConnections = server.closeIdleConnections.bind(server)
    server.closeIdleConnections = () => {
      const unsent = [...this.#sockets].filter((socket) => socket.writableLength > 0)
      for (const socket of unsent) socket.destroy = () => socket
      closeIdleConnections()
      for (const socket of unsent) Reflect.deleteProperty(socket, 'destroy')
    }
  }

  /** Node calls this method in `close`, however the application has kept that function, and at the end of each connection. */
  #watchClose(): void {
    const server = this.#server
    const emitCloseIfDrained = server._emitCloseIfDrained.bind(server)
    let isWaiting = false
    const isOpen = (): boolean => server.listening || this.#port.isBinding
    // A `listen` may follow at once, as in Node's example for EADDRINUSE.
    server._emitCloseIfDrained = () => void (isOpen() || process.nextTick(check))
    const check = (): void => {
      if (isOpen()) return
      if (!this.#isClosed) void this.#onClose()
      if (isWaiting || server._connections > 0) return
      isWaiting = true
      // No kernel sends the rest of a response when the process has exited.
      void this.#deps.untilResponsesEnd().then(() => {
        isWaiting = false
        emitCloseIfDrained()
      })
    }
  }

  async #onClose(): Promise<void> {
    this.#isClosed = true
    this.beginEnd()
    this.#deps.onClose()
    const sockets = [...this.#sockets]
    await this.#deps.untilResponsesEnd()
    // These have no client any more, for example after a timeout.
    for (const socket of sockets) if (!socket.isSending) socket.destroy()
  }
}
