import { once } from 'node:events'
import { STATUS_CODES } from 'node:http'
import { createServer, type Socket } from 'node:net'
import { HEADER } from '../../../src/wire/headers.ts'
import { Server } from '../server.ts'
import type { PlannedRequest, Situation } from '../situation.ts'
import type { PacedClock } from './clock.ts'

/** The number at the end of a request's path is its index in the plan. */
const REQUEST_LINE = /^GET \S*\/(\d+) /
/** Tells the responses of a server from those that a balancer makes itself. */
export const SERVED = 'x-served: 1'

interface Init {
  readonly clock: PacedClock
  readonly situation: Situation
  readonly requests: readonly PlannedRequest[]
  /** Index in `Situation.servers`. */
  readonly index: number
  readonly port: number
}

/**
 * A server of a situation on a real port. It speaks just enough HTTP/1.1, because one event loop
 * has to keep time for all servers and clients.
 */
export class Listener {
  readonly #init: Init
  readonly #server: Server
  readonly #listener = createServer({ noDelay: true }, (socket) => this.#accept(socket))
  readonly #sockets = new Set<Socket>()
  readonly #busy = new WeakSet<Socket>()

  constructor(init: Init) {
    this.#init = init
    this.#server = new Server(init.clock, init.situation, init.index)
    this.#server.onDown = (isDown) => {
      if (!isDown) return void this.listen()
      // As `close` of node:http does.
      this.#listener.close()
      for (const socket of this.#sockets) if (!this.#busy.has(socket)) socket.destroy()
    }
  }

  async listen(): Promise<void> {
    await once(this.#listener.listen(this.#init.port, '127.0.0.1', 4_096), 'listening')
  }

  close(): void {
    this.#listener.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #accept(socket: Socket): void {
    this.#sockets.add(socket)
    let head = ''
    socket.on('data', (bytes: Buffer) => {
      head += bytes.toString('latin1')
      if (!head.endsWith('\r\n\r\n')) return
      this.#serve(socket, this.#init.requests[Number(REQUEST_LINE.exec(head)?.[1])])
      head = ''
    })
    // Balancers reset connections: after a health check, and when a client has left.
    socket.on('error', () => {})
    socket.on('close', () => this.#sockets.delete(socket))
  }

  #serve(socket: Socket, request: PlannedRequest | undefined): void {
    if (request === undefined)
      return void socket.write(`${this.#head(404)}content-length: 0\r\n\r\n`)
    this.#init.clock.catchUp()
    if (socket.destroyed) return
    this.#busy.add(socket)
    let isStream = false
    this.#server.serve(request, {
      head: (status, retryAfterSeconds) => {
        isStream = status === 200 && this.#init.situation.kinds[request.kind]!.stream !== undefined
        const rest = isStream
          ? 'content-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n'
          : 'content-length: 4\r\n\r\ndone'
        if (socket.writable) socket.write(this.#head(status, retryAfterSeconds) + rest)
      },
      end: () => {
        this.#busy.delete(socket)
        if (isStream && socket.writable) socket.write('0\r\n\r\n')
        if (this.#server.isDown) socket.end()
      },
    })
  }

  #head(status: number, retryAfterSeconds?: number): string {
    const { requests, slots, isDown } = this.#server
    let head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${SERVED}\r\n`
    if (retryAfterSeconds !== undefined) head += `retry-after: ${retryAfterSeconds}\r\n`
    if (this.#init.situation.reportsLoad) head += `${HEADER.load}: ${requests}/${slots}\r\n`
    return isDown ? `${head}connection: close\r\n` : head
  }
}
