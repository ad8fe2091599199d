/**
 * Lets the server of an application listen, so that Node itself keeps its connections, time limits and `close`. Requests
 * still arrive in memory, because only there they keep their turn and the address of their client.
 */
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { ACCEPT, type MemorySocket } from '../../worker/memory-socket.ts'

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
  readonly #sockets = new Set<MemorySocket>()
  #address: Partial<AddressInfo> = {}
  #accepted = 0
  #isEnding = false
  #isClosed = false

  constructor(deps: ListeningServerDeps, server: Server) {
    this.#deps = deps
    this.#server = server as Server & ServerInternals
  }

  async start(): Promise<void> {
    const server = this.#server
    if (!server.listening) await this.#listen()
    const address = server.address()
    if (typeof address === 'object' && address) this.#address = address
    Object.assign(server, { [ACCEPT]: (socket: MemorySocket) => this.#accept(socket) })
    this.#watchClose()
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

  async #listen(): Promise<void> {
    const server = this.#server
    // The port must not keep a process alive that has nothing more to do.
    await once(server.listen(0, '127.0.0.1').unref(), 'listening')
    // An application may call `listen` when its database is connected, which Node would now refuse.
    server.listen = (...args: unknown[]) => {
      const callback = args.at(-1)
      if (typeof callback === 'function') server.once('listening', callback as () => void)
      process.nextTick(() => server.emit('listening'))
      return server
    }
  }

  /** Does what Node does for a connection that it accepts. */
  #accept(socket: MemorySocket): void {
    const server = this.#server
    socket.local = this.#address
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

  /** Node calls this method in `close`, however the application has kept that function, and at the end of each connection. */
  #watchClose(): void {
    const server = this.#server
    const emitCloseIfDrained = server._emitCloseIfDrained.bind(server)
    let isWaiting = false
    server._emitCloseIfDrained = () => {
      if (server.listening) return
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
