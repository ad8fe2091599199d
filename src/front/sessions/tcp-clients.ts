/** Clients of TCP listeners that connect to workers. */

import { plainAddress } from '../../base/address.ts'
import { isWorkerKey } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Connection } from '../../net/connection.ts'
import { reset } from '../../net/reset.ts'
import type { ClientEnd, ClientHandlers, Opening } from '../../wire/sessions/client-session.ts'
import type { ClientSessions } from '../../wire/sessions/client-sessions.ts'
import type { WorkerListener } from '../listeners/listen.ts'
import type { ShardStats } from '../metrics/metrics.ts'

/** An empty message ends one direction of a raw connection. */
const NO_MORE = Buffer.alloc(0)
/** Close codes of WebSockets (RFC 6455, 7.4.1), which sessions also use for raw connections. */
const NORMAL = 1000
const GOING_AWAY = 1001
const ABNORMAL = 1006

interface TcpClientsDeps {
  readonly log: Logger
  readonly sessions: ClientSessions
  readonly stats: Pick<ShardStats, 'bytesIn' | 'bytesOut'>
  readonly idleTimeoutMs: () => number
}

export class TcpClients {
  readonly #deps: TcpClientsDeps

  constructor(deps: TcpClientsDeps) {
    this.#deps = deps
  }

  /** `socket`: new, with `allowHalfOpen`. It is reset when no session can be opened. */
  accept(socket: Connection, worker: WorkerListener): void {
    const { log, sessions } = this.#deps
    socket.on('error', () => socket.destroy())
    socket.pause()
    const key = keyOf(socket, worker)
    const fault = sessions.fault()
    if (fault !== undefined || !isWorkerKey(key)) {
      const why = fault?.message ?? 'the `key` of the listener gives no valid worker key'
      log.warn(
        { client: socket.remoteAddress, code: fault?.code, why },
        'a TCP connection to a worker was refused and reset',
      )
      reset(socket)
      return
    }
    const session = sessions.open({ class: worker.class, key }, new TcpClient(socket, this.#deps))
    socket.once('close', () => {
      this.#count(socket)
      if (session.opening !== undefined) sessions.clientClosed(session, ABNORMAL, '')
    })
  }

  /** The end for a connection that has moved here. `hasEnded`: the worker knows that the client has ended its side. */
  adopt(socket: Connection, handlers: ClientHandlers, hasEnded: boolean): ClientEnd | undefined {
    socket.once('close', () => this.#count(socket))
    const client = new TcpClient(socket, this.#deps)
    client.hasEnded = hasEnded
    return client.accept(handlers)
  }

  #count({ bytesRead, bytesWritten }: Connection): void {
    this.#deps.stats.bytesIn += bytesRead
    this.#deps.stats.bytesOut += bytesWritten
  }
}

/** Builds the worker key of a connection from the pattern of the listener. */
function keyOf(socket: Connection, { key }: WorkerListener): string {
  return key.replace(/\\:|:(?:address|port)/g, (place) => {
    if (place === ':port') return String(socket.localPort)
    return place === ':address' ? addressOf(socket) : ':'
  })
}

/** Normalizes the address, so that it is the same on IPv4 and dual-stack listeners. */
function addressOf(socket: Connection): string {
  return plainAddress(socket.remoteAddress ?? '')
}

/** One client, before and after its worker accepts it. Each direction of the connection ends independently. */
export class TcpClient implements Opening, ClientEnd {
  readonly request: Opening['request']
  readonly receivesCloseCodes = false
  readonly socket: Connection
  /** The session has got the end of the client's side. */
  hasEnded = false
  readonly #deps: TcpClientsDeps

  constructor(socket: Connection, deps: TcpClientsDeps) {
    this.socket = socket
    this.#deps = deps
    const tcp = { remoteAddress: addressOf(socket), localPort: socket.localPort ?? 0 }
    this.request = { url: '', headers: [], tcp }
  }

  accept(handlers: ClientHandlers): ClientEnd | undefined {
    const socket = this.socket
    if (socket.destroyed) return undefined
    socket.setTimeout(this.#deps.idleTimeoutMs(), () => {
      limitReached('front.tunnelIdleTimeoutMs', 'an idle TCP connection was closed')
      reset(socket)
    })
    socket.on('data', (chunk: Buffer) => handlers.data(chunk))
    socket.once('end', () => {
      if (!this.hasEnded) handlers.data(NO_MORE)
      this.hasEnded = true
    })
    socket.once('close', () => {
      const isComplete = socket.errored === null && socket.readableEnded && socket.writableFinished
      handlers.closed(isComplete ? NORMAL : ABNORMAL, '')
    })
    socket.resume()
    return this
  }

  refuse(status: number, error: Error): void {
    const client = this.socket.remoteAddress
    this.#deps.log.warn(
      { client, status, why: error.message },
      'a TCP connection to a worker was refused and reset',
    )
    reset(this.socket)
  }

  get bufferedBytes(): number {
    return this.socket.writableLength
  }

  send(data: string | Uint8Array, handedOn: () => void): void {
    const socket = this.socket
    if (socket.destroyed || socket.writableEnded) return
    if (data.length === 0) socket.end(handedOn)
    else socket.write(data, handedOn)
  }

  setReading(reads: boolean): void {
    if (reads) this.socket.resume()
    else this.socket.pause()
  }

  close(code: number): void {
    if (code === NORMAL || code === GOING_AWAY) this.socket.destroySoon()
    else reset(this.socket)
  }
}
