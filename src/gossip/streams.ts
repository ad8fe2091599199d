import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { isWildcard } from '../base/address.ts'
import type { Clock } from '../base/world.ts'
import type { Refusal } from './events.ts'
import { DATAGRAM_BYTES_MAX } from './presets.ts'

/** Most connections at a time in each direction. Further ones are not opened, or closed at once. */
const CONNECTIONS_MAX = 64
/** Lifetime of a connection. Longer than any preset waits would be useless. */
const LIFE_MS = 1_000
const LENGTH_BYTES = 2
/** A frame of this size is sent back as it is. It fills several packets, which a small probe does not. */
const ECHO_BYTES = 4_096

interface StreamsInit {
  /** Connections from other addresses are closed at once. */
  readonly mayConnect: (address: string) => boolean
  readonly onFrame: (bytes: Buffer, address: string, reply: (bytes: Buffer) => void) => void
  readonly onAnswer: (bytes: Buffer, id: string) => void
  readonly onConnected: (id: string) => void
  readonly onRefused: (refusal: Refusal) => void
}

/**
 * Probes over TCP, for networks that drop datagrams, with one length-prefixed sealed packet in each
 * direction. A refused connection proves that the process is gone, which silence never does.
 */
export class Streams {
  readonly #clock: Clock
  readonly #init: StreamsInit
  readonly #incoming = new Set<Socket>()
  readonly #outgoing = new Set<Socket>()
  #server: Server | undefined

  constructor(deps: { clock: Clock }, init: StreamsInit) {
    this.#clock = deps.clock
    this.#init = init
  }

  /** Rejects with the system error when the address is in use. */
  async listen(host: string, port: number): Promise<void> {
    const server = createServer((socket) => this.#serve(socket))
    server.maxConnections = CONNECTIONS_MAX
    server.listen(port, host)
    await once(server, 'listening')
    server.on('error', () => undefined)
    this.#server = server
  }

  async close(): Promise<void> {
    for (const socket of [...this.#incoming, ...this.#outgoing]) socket.destroy()
    const server = this.#server
    this.#server = undefined
    if (!server) return
    const closed = once(server, 'close')
    server.close()
    await closed
  }

  request(to: Required<Refusal>, address: string, port: number, bytes: Buffer): void {
    if (!this.#server || this.#outgoing.size >= CONNECTIONS_MAX) return
    const socket = this.#connect(this.#server, address, port)
    socket.once('connect', () => this.#init.onConnected(to.id))
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNREFUSED' && this.#server) this.#init.onRefused(to)
    })
    readFrame(socket, (answer) => {
      socket.destroy()
      this.#init.onAnswer(answer, to.id)
    })
    socket.write(frame(bytes))
  }

  /** See `GossipDriver.probe`. */
  async echo(address: string, port: number): Promise<number> {
    if (!this.#server || this.#outgoing.size >= CONNECTIONS_MAX) return Number.POSITIVE_INFINITY
    const startMs = this.#clock.nowMs()
    const socket = this.#connect(this.#server, address, port)
    socket.on('error', () => undefined).write(frame(Buffer.alloc(ECHO_BYTES)))
    return new Promise((resolve) => {
      socket.once('close', () => resolve(Number.POSITIVE_INFINITY))
      readFrame(socket, () => {
        resolve(this.#clock.nowMs() - startMs)
        socket.destroy()
      })
    })
  }

  #connect(server: Server, host: string, port: number): Socket {
    // Connect from the address that the map lists for this member, whichever one the system would
    // choose.
    const { address: own } = server.address() as AddressInfo
    const socket = connect({ port, host, ...(!isWildcard(own) && { localAddress: own }) })
    this.#track(socket, this.#outgoing)
    return socket
  }

  #serve(socket: Socket): void {
    socket.on('error', () => undefined)
    const address = socket.remoteAddress
    if (address === undefined || !this.#init.mayConnect(address)) {
      socket.destroy()
      return
    }
    this.#track(socket, this.#incoming)
    readFrame(socket, (bytes) => {
      if (bytes.length === ECHO_BYTES) socket.end(frame(bytes))
      else this.#init.onFrame(bytes, address, (answer) => socket.end(frame(answer)))
    })
  }

  #track(socket: Socket, sockets: Set<Socket>): void {
    sockets.add(socket)
    const timer = this.#clock.after(LIFE_MS, () => socket.destroy())
    socket.once('close', () => {
      timer.cancel()
      sockets.delete(socket)
    })
    socket.unref()
  }
}

function frame(bytes: Buffer): Buffer {
  const length = Buffer.alloc(LENGTH_BYTES)
  length.writeUInt16BE(bytes.length)
  return Buffer.concat([length, bytes])
}

/** Calls `take` with the frame that is expected on `socket`. */
function readFrame(socket: Socket, take: (bytes: Buffer) => void): void {
  let read = Buffer.alloc(0)
  socket.on('data', (chunk: Buffer) => {
    read = Buffer.concat([read, chunk])
    const length = read.length < LENGTH_BYTES ? 0 : read.readUInt16BE()
    const lengthMax = length === ECHO_BYTES ? ECHO_BYTES : DATAGRAM_BYTES_MAX
    if (length > lengthMax || read.length > LENGTH_BYTES + lengthMax) {
      socket.destroy()
    } else if (length > 0 && read.length >= LENGTH_BYTES + length) {
      socket.removeAllListeners('data')
      socket.resume()
      take(read.subarray(LENGTH_BYTES, LENGTH_BYTES + length))
    }
  })
}
