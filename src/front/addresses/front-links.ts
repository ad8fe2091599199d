/** Calls between the fronts that share addresses. Each goes over TLS 1.3 with the cluster key, which both sides prove. */
import { createServer, type Server, type Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { pack, unpack } from 'msgpackr'
import { AriesError } from '../../base/errors.ts'
import type { Tokens } from '../../base/keys.ts'
import { listenOn } from '../../base/listen.ts'
import { Port } from '../../base/port.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { connectSecurely, TlsAcceptor } from '../../net/member-tls.ts'
import type { FrontPlace } from './adverts.ts'

const LENGTH_BYTES = 4
/** One connection may have a message of 48 MB in its send queue. */
const FRAME_BYTES_MAX = 256 * 1024 * 1024
/** Twice the fronts of the largest map. */
const INCOMING_MAX = 200
const CONNECT_TIMEOUT_MS = 3_000
const RETRY_MS = 500
const PING_MS = 1_000
const PINGS_MISSED_MAX = 5

interface Ping {
  /** A running front of 0.9.0 expects `canPassOn`, and otherwise passes no connections on to this one. */
  ping(): { canPassOn: true }
}

export class FrontLink<Methods> {
  readonly port: Port<Methods>
  readonly #socket: Socket
  #chunks: Buffer[] = []
  #bytes = 0
  #neededBytes = LENGTH_BYTES
  #missedPings = 0
  #isWatched = false

  constructor(socket: Socket) {
    this.#socket = socket
    this.port = new Port({ postMessage: (message) => this.#send(message) })
    keepAlive(socket)
    socket.setNoDelay(true).on('data', (chunk: Buffer) => this.#read(chunk))
    socket.on('error', () => socket.destroy()).on('end', () => socket.destroy())
    socket.on('close', () => this.close('the connection to the other front has closed'))
    this.port.serve<Ping>({ ping: () => ({ canPassOn: true }) })
  }

  /** Closes the link when the other side falls silent, so that no call waits for ever. */
  watch(why: string): void {
    if (this.#isWatched) return
    this.#isWatched = true
    const ping = (): void => {
      if (this.#missedPings++ >= PINGS_MISSED_MAX) this.close(why)
      else (this.port as Port<unknown> as Port<Ping>).call('ping').catch(() => {})
    }
    const timer = setInterval(ping, PING_MS).unref()
    this.onClose(() => clearInterval(timer))
  }

  /** If not, nothing that is sent now can arrive. */
  get isOpen(): boolean {
    return !this.#socket.destroyed
  }

  get unsentBytes(): number {
    return this.#socket.writableLength
  }

  onClose(closed: () => void): void {
    this.#socket.once('close', closed)
  }

  close(why: string): void {
    this.port.close(new AriesError('ARIES_E_MOVE_ABORTED', why))
    this.#socket.destroy()
  }

  #send(message: object): void {
    const packed = pack(message)
    const length = Buffer.allocUnsafe(LENGTH_BYTES)
    length.writeUInt32BE(packed.length)
    this.#socket.write(Buffer.concat([length, packed]))
  }

  #read(chunk: Buffer): void {
    this.#missedPings = 0
    this.#chunks.push(chunk)
    this.#bytes += chunk.length
    if (this.#bytes < this.#neededBytes) return
    let bytes = Buffer.concat(this.#chunks)
    try {
      for (;;) {
        this.#neededBytes = LENGTH_BYTES + (bytes.length < LENGTH_BYTES ? 0 : bytes.readUInt32BE(0))
        if (this.#neededBytes > FRAME_BYTES_MAX)
          throw new Error(
            'protocol error between fronts that share a virtual IP: a message from the other front is too large',
          )
        if (bytes.length < this.#neededBytes || !this.isOpen) break
        this.port.receive(unpack(bytes.subarray(LENGTH_BYTES, this.#neededBytes)))
        bytes = bytes.subarray(this.#neededBytes)
      }
    } catch (thrown) {
      this.close((thrown as Error).message)
    }
    this.#chunks = [bytes]
    this.#bytes = bytes.length
  }
}

interface FrontLinksDeps<Methods> {
  readonly tokens: Pick<Tokens, 'tlsKeys'>
  /** Another front has connected. Serve its calls. */
  readonly onIncoming: (link: FrontLink<unknown>) => void
  readonly onConnected: (link: FrontLink<Methods>) => void
}

interface Outgoing<Methods> {
  readonly link: FrontLink<Methods>
  readonly startedMs: number
  isConnected: boolean
}

/** Each front keeps a link to each one that it hears, for its own calls. */
export class FrontLinks<Methods> {
  readonly #deps: FrontLinksDeps<Methods>
  readonly #server: Server
  readonly #acceptor: TlsAcceptor
  readonly #incoming = new Set<FrontLink<unknown>>()
  readonly #outgoing = new Map<string, Outgoing<Methods>>()

  constructor(deps: FrontLinksDeps<Methods>) {
    this.#deps = deps
    this.#acceptor = new TlsAcceptor(deps.tokens, (socket) => this.#accept(socket))
    this.#server = createServer((socket) => {
      this.#acceptor.accept(socket.on('error', () => socket.destroy()))
    })
    this.#server.maxConnections = INCOMING_MAX
  }

  listen({ host, bind = host, port }: FrontPlace): Promise<void> {
    return listenOn(this.#server, { host: bind, port }, 'addressPort')
  }

  #accept(socket: TLSSocket): void {
    const link = new FrontLink(socket)
    this.#incoming.add(link)
    link.onClose(() => this.#incoming.delete(link))
    this.#deps.onIncoming(link)
  }

  /** Call it regularly with the fronts that are heard. */
  keep(fronts: readonly FrontPlace[]): void {
    const nowMs = performance.now()
    for (const [id, { link, startedMs, isConnected }] of this.#outgoing) {
      const isLate = !isConnected && nowMs - startedMs > CONNECT_TIMEOUT_MS
      if (isLate || !fronts.some((front) => front.id === id))
        link.close('the other front no longer responds')
      if (!link.isOpen && nowMs - startedMs > RETRY_MS) this.#outgoing.delete(id)
    }
    const [key] = this.#deps.tokens.tlsKeys
    for (const front of fronts) {
      if (key === undefined || this.#outgoing.has(front.id)) continue
      const socket = connectSecurely(front, key)
      const outgoing = {
        link: new FrontLink<Methods>(socket),
        startedMs: nowMs,
        isConnected: false,
      }
      this.#outgoing.set(front.id, outgoing)
      socket.once('secureConnect', () => {
        outgoing.isConnected = true
        outgoing.link.watch(
          `the other front does not answer at TCP port ${front.port} (addressPort)`,
        )
        this.#deps.onConnected(outgoing.link)
      })
    }
  }

  to(id: string): FrontLink<Methods> | undefined {
    const outgoing = this.#outgoing.get(id)
    return outgoing?.isConnected && outgoing.link.isOpen ? outgoing.link : undefined
  }

  connected(): FrontLink<Methods>[] {
    return [...this.#outgoing.keys()].flatMap((id) => this.to(id) ?? [])
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve))
    this.#acceptor.close()
    for (const link of this.#incoming) link.close('this front is stopping')
    for (const { link } of this.#outgoing.values()) link.close('this front is stopping')
    this.#outgoing.clear()
    await closed
  }
}
