import type { Socket } from 'node:net'
import { plainAddress, UNIX_PEER } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { asSocket, type Connection } from '../../net/connection.ts'
import {
  PROXY_HEADER_BYTES_MAX,
  type ProxiedPeer,
  parseProxyHeader,
} from '../../net/proxy-protocol.ts'
import { reset } from '../../net/reset.ts'
import { AddressList } from '../../route/address-list.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import { readFirst } from './first-bytes.ts'
import type { ListenerAddress, ProxySettings } from './listen.ts'

/** Most connections of one listener that wait for their PROXY header. Further ones are closed. */
const WAITING_MAX = 2_000

export interface IntakeDeps {
  readonly log: Logger
  readonly stats: Pick<ShardStats, 'proxyFailures'>
  /** Called when the client's address is known. */
  readonly onClient: (socket: Connection) => void
}

/** The step before TLS and HTTP: reads the PROXY header of trusted proxies. */
export class Intake {
  readonly #deps: IntakeDeps
  #settings: ProxySettings | undefined
  #trusted: AddressList | undefined
  #waiting = 0
  #whenSettled: (() => void)[] = []

  constructor(deps: IntakeDeps) {
    this.#deps = deps
  }

  set(settings: ProxySettings | undefined): void {
    if (settings === this.#settings) return
    this.#settings = settings
    this.#trusted = settings && new AddressList(settings.from)
  }

  accept(socket: Connection, { unixMode }: Pick<ListenerAddress, 'unixMode'>): void {
    const settings = this.#settings
    if (settings === undefined || !this.#trusts(socket, unixMode !== undefined)) {
      if (unixMode !== undefined) setPeer(socket, UNIX_CLIENT)
      this.#deps.onClient(socket)
      return
    }
    if (this.#waiting >= WAITING_MAX) {
      limitReached(
        'fixed.proxyHeaders',
        `a connection was refused, because ${WAITING_MAX} connections are already waiting for their PROXY header`,
      )
      this.#deps.stats.proxyFailures++
      socket.destroy()
      return
    }
    this.#waiting++
    // Does not keep a stopping shard alive.
    socket.unref()
    socket.on('error', () => socket.destroy())
    const limits = {
      bytesMax: PROXY_HEADER_BYTES_MAX,
      timeoutMs: settings.timeoutMs,
      setting: 'listeners[].proxyProtocol.timeoutMs',
      what: 'the PROXY header',
    }
    readFirst(socket, limits, parsed, (header) => {
      if (header instanceof AriesError) this.#refuse(socket, header)
      else {
        socket.ref()
        if (header.peer) setPeer(socket, header.peer)
        else if (unixMode !== undefined) setPeer(socket, UNIX_CLIENT)
        this.#deps.onClient(socket)
      }
      this.#onHeaderRead()
    })
  }

  /** Resolves when no connection waits for its header. */
  settled(): Promise<void> {
    if (this.#waiting === 0) return Promise.resolve()
    return new Promise((resolve) => this.#whenSettled.push(resolve))
  }

  #trusts(socket: Connection, isUnix: boolean): boolean {
    return this.#trusted!.has(isUnix ? UNIX_PEER : plainAddress(socket.remoteAddress ?? ''))
  }

  #refuse(socket: Connection, { message }: AriesError): void {
    this.#deps.stats.proxyFailures++
    this.#deps.log.debug({ client: socket.remoteAddress, why: message }, 'PROXY header refused')
    reset(socket)
  }

  #onHeaderRead(): void {
    this.#waiting--
    if (this.#waiting > 0) return
    for (const resolve of this.#whenSettled.splice(0)) resolve()
  }
}

const UNIX_CLIENT: ProxiedPeer = {
  remoteAddress: UNIX_PEER,
  remotePort: 0,
  localAddress: UNIX_PEER,
  localPort: 0,
}

const peers = new WeakMap<Connection, ProxiedPeer>()

export function knownPeer(socket: Connection): ProxiedPeer | undefined {
  return peers.get(socket)
}

/** Makes the socket report the addresses of `peer`. */
export function setPeer(socket: Connection, peer: ProxiedPeer): void {
  peers.set(socket, peer)
  const own = (value: string | number) => ({ value, configurable: true })
  Object.defineProperties(socket, {
    remoteAddress: own(peer.remoteAddress),
    remotePort: own(peer.remotePort),
    localAddress: own(peer.localAddress),
    localPort: own(peer.localPort),
  })
}

/** Like `asSocket`, with the peer that `setPeer` set. */
export function withSocket(connection: Connection, use: (socket: Socket) => void): void {
  const peer = knownPeer(connection)
  asSocket(connection, (socket) => {
    if (peer !== undefined && socket !== connection) setPeer(socket, peer)
    use(socket)
  })
}

/**
 * The system forgets the address of a client that resets its connection, but its data can still be read. Servers
 * would take that data for the front's own. A socket keeps an address that was read once.
 */
export function closeIfNameless(socket: Connection): boolean {
  if (socket.remoteAddress !== undefined) return false
  socket.destroy()
  return true
}

function parsed(bytes: Buffer) {
  const header = parseProxyHeader(bytes)
  return header && { used: header.bytes, peer: header.peer }
}
