/** Gives a server a port of 127.0.0.1 while it has none of its own. Other processes must not get past the checks of a route there. */
import { subscribe } from 'node:diagnostics_channel'
import { type EventEmitter, errorMonitor, once } from 'node:events'
import type { Server } from 'node:http'
import { type AddressInfo, Server as NetServer, type Socket } from 'node:net'
import { createServer } from '../../base/node-http.ts'

type Listener = () => void

interface LoopbackPortDeps {
  readonly isInMemory: (socket: Socket) => boolean
  /** Whether the application has closed its server for good. */
  readonly isClosed: () => boolean
}

export class LoopbackPort {
  /** A `listen` has no result yet, so the server only seems to be closed. */
  isBinding = false
  /** The last TCP address of the server. */
  address: Partial<AddressInfo> = {}
  readonly #deps: LoopbackPortDeps
  readonly #server: Server
  readonly #listen: (...args: unknown[]) => Server
  /** The connections of this process to the port. */
  readonly #clients = new Set<Socket>()
  /** Undefined: the server has the port that its application has asked for. */
  #port: number | undefined
  /** The last `listen` was that of Aries. */
  #isSubstitute = false
  /** The listeners for `listening` that have run for this port. */
  #told: Listener[] = []

  constructor(deps: LoopbackPortDeps, server: Server) {
    this.#deps = deps
    this.#server = server
    this.#listen = server.listen.bind(server) as (...args: unknown[]) => Server
  }

  async start(): Promise<void> {
    const server = this.#server
    subscribe('net.client.socket', (message) => this.#watch((message as { socket: Socket }).socket))
    server.prependListener('connection', (socket: Socket) => {
      if (this.#isForeign(socket)) socket.destroy()
    })
    server.prependListener('listening', this.#onListening)
    const events: EventEmitter = server
    events.on(errorMonitor, () => {
      if (this.isBinding && !this.#isSubstitute) this.#open()
    })
    server.listen = (...args: unknown[]) => this.#listenAsAsked(args)
    const close = server.close.bind(server)
    server.close = (callback) => {
      // Node gives up a `listen` that has no result yet.
      this.isBinding = false
      return close(callback)
    }
    if (server.listening) return this.#onListening()
    this.#open()
    await once(server, 'listening')
  }

  #open(): void {
    this.isBinding = true
    this.#isSubstitute = true
    // The port must not keep a process alive that has nothing more to do.
    this.#listen(0, '127.0.0.1').unref()
  }

  readonly #onListening = (): void => {
    const server = this.#server
    this.isBinding = false
    const address = server.address()
    if (typeof address === 'object' && address) this.address = address
    if (!this.#isSubstitute) return
    this.#port = this.address.port
    const needed: unknown[] = [this.#onListening, ...createServer().listeners('listening')]
    this.#told = (server.rawListeners('listening') as Listener[]).filter(
      (each) => !needed.includes(each),
    )
  }

  /** An application may call `listen` late, for example when its database is connected. */
  #listenAsAsked(args: unknown[]): Server {
    const server = this.#server
    if (this.#deps.isClosed()) return server
    if (server.listening && !this.#isSubstitute) return this.#listen(...args)
    this.isBinding = true
    this.#isSubstitute = false
    this.#port = undefined
    // They may start jobs, which must not run twice.
    for (const listener of this.#told.splice(0)) server.off('listening', listener)
    if (server.listening) NetServer.prototype.close.call(server)
    try {
      return this.#listen(...args)
    } catch (error) {
      this.#open()
      throw error
    }
  }

  #watch(socket: Socket): void {
    socket.on('connectionAttempt', (_address, port) => {
      if (port !== this.#port || this.#clients.has(socket)) return
      this.#clients.add(socket.once('close', () => this.#clients.delete(socket)))
    })
  }

  #isForeign(socket: Socket): boolean {
    if (this.#port === undefined || this.#deps.isInMemory(socket)) return false
    if (socket.localPort !== this.#port) return false
    const isPeer = ({ localAddress, localPort }: Socket): boolean =>
      localPort === socket.remotePort && localAddress === socket.remoteAddress
    return ![...this.#clients].some(isPeer)
  }
}
