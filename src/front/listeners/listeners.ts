import { createServer, type Server } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from '../../base/log.ts'
import type { Connection, Listener, Transport } from '../../net/connection.ts'
import { belowTls } from '../../net/reset.ts'
import { batchWrites } from '../../net/write-batch.ts'
import type { Challenge } from '../acme/challenge.ts'
import type { TlsTerms } from './certificates.ts'
import { ConnectionCounts } from './connection-counts.ts'
import { type ListeningSocket, listenAt } from './inherited.ts'
import { closeIfNameless, Intake, type IntakeDeps, withSocket } from './intake.ts'
import {
  HAS_REUSE_PORT,
  isDualStack,
  type ListenerAddress,
  listen,
  listenerKey,
  protocolOf,
  withoutOverlap,
} from './listen.ts'
import { type TlsDeps, TlsTerminator } from './tls.ts'
import { inodeOf, removeSocket, setMode } from './unix-socket.ts'

/** Shared by the connections that a listener has accepted under the same rules. */
export interface Admission {
  /** The rules have changed, so these connections may begin no more requests. */
  isOver: boolean
  /** See `ListenerAddress`. */
  readonly isHttps?: boolean
  /** The current `name` of the listener. */
  listener?: string | undefined
}

/** Time in which the clients of a removed listener may send a last request. */
const REMOVED_GRACE_MS = 2_000

/** Follows the connections at virtual addresses. */
export interface ClientWatcher extends Pick<TlsDeps, 'movableHandshake'> {
  accepted(client: Connection, listener: ListenerAddress): void
  /** Another stream carries the connection from now on. */
  replaced(before: Duplex, now: Connection): void
}

interface ListenersDeps extends Pick<TlsDeps, 'handshakeTimeoutMs'> {
  readonly transport: Transport
  /** Asked before any memory is spent on a new connection. */
  readonly hasRoom?: () => boolean
  readonly log: Logger
  /** A client connected to `address`, which has the current configuration. */
  readonly onClient: (client: Connection, address: ListenerAddress, admission: Admission) => void
  /**
   * Called when these clients should reconnect: their admission is over, their listener was removed, or a host name
   * has lost its certificate.
   */
  readonly onGone: (admission: Admission) => void
  readonly stats: TlsDeps['stats'] & IntakeDeps['stats']
}

/** The steps that a new connection passes. They are replaced when their rules change. */
interface Entrance {
  readonly intake: Intake
  readonly tls: TlsTerminator
  readonly admission: Admission
  address: ListenerAddress
}

interface Open {
  /** Usually one. More if they were inherited from a front with more shards. */
  readonly sockets: readonly Listener[]
  /** Inode of the file of a Unix socket. */
  readonly inode: number | undefined
  entrance: Entrance
}

/** The listening sockets of one shard. */
export class Listeners {
  watcher: ClientWatcher | undefined
  readonly connections = new ConnectionCounts()
  readonly #deps: ListenersDeps
  /** Sockets of the previous process that no listener uses yet. */
  #inherited: readonly ListeningSocket[]
  #open = new Map<string, Open>()
  #challenges: readonly Challenge[] = []

  constructor(deps: ListenersDeps, init: { readonly inherited: readonly ListeningSocket[] }) {
    this.#deps = deps
    this.#inherited = init.inherited
  }

  /** The listening sockets, for another process to inherit. */
  sockets(): ListeningSocket[] {
    return [...this.#open.values()].flatMap(({ sockets, entrance: { address } }) =>
      sockets.map(({ fd }) => ({ listener: listenerKey(address), port: address.port, fd })),
    )
  }

  /** The rules of the listener with this `listenerKey`, for a connection that has moved here. */
  entranceOf(key: string): Pick<Entrance, 'address' | 'admission'> | undefined {
    return [...this.#open.values()].find(({ entrance }) => listenerKey(entrance.address) === key)
      ?.entrance
  }

  /**
   * Listens at `given` and nowhere else. If one fails, throws its error. Then nothing has changed, except that
   * listeners which had to free their ports stay closed until they are set again.
   */
  async set(given: readonly ListenerAddress[]): Promise<void> {
    const addresses = HAS_REUSE_PORT ? given : withoutOverlap(given)
    const wanted = new Map(addresses.map((address) => [keyOf(address), address]))
    if (!HAS_REUSE_PORT) this.#freePorts(wanted)
    const added: Open[] = []
    // Until an IPv4 listener is open, `[::]` would get its clients.
    const ordered = addresses.toSorted((a, b) => Number(isDualStack(a)) - Number(isDualStack(b)))
    try {
      for (const address of ordered) {
        if (!this.#open.has(keyOf(address))) added.push(await this.#listen(address))
      }
    } catch (thrown) {
      for (const open of added) void remove(open)
      throw thrown
    }
    for (const [key, open] of this.#open) {
      const address = wanted.get(key)
      if (address === undefined) this.#remove(key, open)
      else this.#update(open, address)
    }
    for (const open of added) this.#open.set(keyOf(open.entrance.address), open)
  }

  /** Removes the listeners whose ports go to others, which could not listen beside them. */
  #freePorts(wanted: ReadonlyMap<string, ListenerAddress>): void {
    const ports = new Set(Array.from(wanted.values(), ({ port }) => port))
    for (const [key, open] of this.#open) {
      const { port, unixMode } = open.entrance.address
      if (unixMode === undefined && ports.has(port) && !wanted.has(key)) this.#remove(key, open)
    }
  }

  #remove(key: string, open: Open): void {
    void remove(open)
    this.#open.delete(key)
    const { admission } = open.entrance
    this.#deps.onGone(admission)
    setTimeout(() => this.#end(admission), REMOVED_GRACE_MS).unref()
  }

  #update(open: Open, address: ListenerAddress): void {
    const { entrance } = open
    if (!isDeepStrictEqual(rulesOf(entrance.address), rulesOf(address))) {
      setMode(address.host, open.inode, address.unixMode)
      open.entrance = this.#createEntrance(address)
      this.#end(entrance.admission)
      return
    }
    if (hasRemovedCertificate(entrance.address.tls, address.tls)) {
      this.#deps.onGone(entrance.admission)
    }
    configure(entrance, address)
  }

  #end(admission: Admission): void {
    admission.isOver = true
    this.#deps.onGone(admission)
  }

  /** Replaces the challenges that all TLS listeners answer. */
  setChallenges(challenges: readonly Challenge[]): void {
    this.#challenges = challenges
    for (const { entrance } of this.#open.values()) entrance.tls.setChallenges(challenges)
  }

  /**
   * Accepts no more clients. Open connections stay. Resolves when the last handshake is over.
   * `inherited`: another process listens at the same sockets, so their files stay.
   */
  async close(inherited = false): Promise<void> {
    const open = [...this.#open.values()]
    this.#open.clear()
    await Promise.all(open.map((each) => (inherited ? close(each) : remove(each))))
    await Promise.all(open.map(({ entrance }) => entrance.intake.settled()))
    await Promise.all(open.map(({ entrance }) => entrance.tls.settled()))
  }

  async #listen(address: ListenerAddress): Promise<Open> {
    const { log, transport } = this.#deps
    const entrance = this.#createEntrance(address)
    const servers = await this.#servers(address)
    const inode = address.unixMode === undefined ? undefined : inodeOf(address.host)
    // An inherited socket has the permissions of the earlier configuration.
    setMode(address.host, inode, address.unixMode)
    const accepted = (client: Connection): void => {
      if (this.#deps.hasRoom?.() === false) {
        client.destroy()
        return
      }
      this.watcher?.accepted(client, open.entrance.address)
      open.entrance.intake.accept(client, open.entrance.address)
    }
    const failed = ({ message }: Error): void => {
      log.error(
        { listener: address.name, error: message },
        'a listener could not accept a connection, so a client was not served',
      )
    }
    const sockets = servers.map((server) => transport.accept(server, accepted, failed))
    const open: Open = { sockets, inode, entrance }
    return open
  }

  #createEntrance(address: ListenerAddress): Entrance {
    const { log, stats, onClient, transport, handshakeTimeoutMs } = this.#deps
    const admission = { isOver: false, isHttps: address.isHttps === true }
    const key = listenerKey(address)
    const admit = (client: Connection): void => {
      if (admission.isOver) client.destroy()
      else if (!closeIfNameless(client)) {
        this.connections.add(key, client)
        onClient(client, entrance.address, admission)
      }
    }
    const tls = new TlsTerminator(
      {
        log,
        stats,
        handshakeTimeoutMs,
        // A connection to an upstream cannot move.
        movableHandshake: (socket) =>
          protocolOf(address) === 'http' || entrance.address.worker
            ? this.watcher?.movableHandshake(socket)
            : undefined,
        onClient: (socket) => {
          this.watcher?.replaced(belowTls(socket), socket)
          if (socket instanceof TLSSocket) {
            transport.readFor(socket)
            // HTTP/2 already writes at the end of a turn.
            if (socket.alpnProtocol !== 'h2') batchWrites(socket)
          }
          admit(socket)
        },
      },
      protocolOf(address) === 'http',
      address.tls?.alpn,
    )
    tls.setChallenges(this.#challenges)
    const intake = new Intake({
      log,
      stats,
      onClient: (client) => {
        if (!entrance.address.tls) {
          admit(client)
          return
        }
        withSocket(client, (socket) => {
          this.watcher?.replaced(client, socket)
          tls.accept(socket)
        })
      },
    })
    const entrance: Entrance = { intake, tls, admission, address }
    configure(entrance, address)
    return entrance
  }

  async #servers(address: ListenerAddress): Promise<Server[]> {
    const key = listenerKey(address)
    const inherited = this.#inherited.filter(({ listener }) => listener === key)
    this.#inherited = this.#inherited.filter(({ listener }) => listener !== key)
    if (inherited.length > 0) {
      return Promise.all(inherited.map(({ fd }) => listenAt(createServer(SERVER), fd)))
    }
    const server = createServer(SERVER)
    await listen(server, address, HAS_REUSE_PORT, address.ipv6Only)
    return [server]
  }
}

const SERVER = { allowHalfOpen: true, noDelay: true, keepAlive: true }

function configure(entrance: Entrance, address: ListenerAddress): void {
  entrance.address = address
  entrance.admission.listener = address.label
  entrance.intake.set(address.proxies)
  if (address.tls) entrance.tls.set(address.tls, address.http2)
}

/** The rules that are checked once for each connection, when it begins. */
function rulesOf({ proxies, tls, isHttps, unixMode }: ListenerAddress): unknown {
  return [
    proxies?.from,
    tls?.minVersion,
    tls?.ciphers,
    tls?.alpn,
    tls?.clientAuth,
    isHttps,
    unixMode,
  ]
}

async function close({ sockets }: Open): Promise<void> {
  await Promise.all(sockets.map((socket) => socket.close()))
}

/** Closes the listener, and removes the file of a Unix socket. */
function remove(open: Open): Promise<void> {
  const closed = close(open)
  removeSocket(open.entrance.address.host, open.inode)
  return closed
}

/** Whether a host name that clients may have asked for has lost its certificate. */
function hasRemovedCertificate(before: TlsTerms | undefined, now: TlsTerms | undefined): boolean {
  if (before === undefined) return false
  const kept = new Set(now?.certificates)
  const lost = new Set(
    before.certificates.filter((each) => !kept.has(each)).flatMap(({ names }) => names),
  )
  for (const { names } of lost.size > 0 ? kept : []) for (const name of names) lost.delete(name)
  return lost.size > 0
}

/** Identifies a listener in its shard. */
function keyOf(address: ListenerAddress): string {
  return `${protocolOf(address)} ${address.host} ${address.port} ${address.ipv6Only === true}`
}
