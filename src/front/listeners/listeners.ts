import { createServer, type Server } from 'node:net'
import type { Logger } from '../../base/log.ts'
import type { Connection, Listener, Transport } from '../../net/connection.ts'
import type { Challenge } from '../acme/challenge.ts'
import type { TlsTerms } from './certificates.ts'
import { type ListeningSocket, listenAt } from './inherited.ts'
import { closeIfNameless, Intake, type IntakeDeps, withSocket } from './intake.ts'
import { type ListenerAddress, listen, listenerKey, protocolOf } from './listen.ts'
import { type TlsDeps, TlsTerminator } from './tls.ts'
import { inodeOf, removeSocket } from './unix-socket.ts'

interface ListenersDeps {
  readonly transport: Transport
  readonly log: Logger
  /** A client connected to `address`, which has the current configuration. */
  readonly onClient: (client: Connection, address: ListenerAddress) => void
  /**
   * Called when the clients of a listener should reconnect: it was removed, or a host name has lost its certificate.
   */
  readonly onGone: (listener: string) => void
  readonly stats: TlsDeps['stats'] & IntakeDeps['stats']
}

interface Open {
  /** Usually one. More if they were inherited from a front with more shards. */
  readonly sockets: readonly Listener[]
  readonly intake: Intake
  readonly tls: TlsTerminator
  /** Inode of the file of a Unix socket. */
  readonly inode: number | undefined
  address: ListenerAddress
}

/** The listening sockets of one shard. */
export class Listeners {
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
    return [...this.#open.values()].flatMap(({ sockets, address }) =>
      sockets.map(({ fd }) => ({ listener: listenerKey(address), port: address.port, fd })),
    )
  }

  /** Listens at `addresses` and nowhere else. If one fails, throws its error and changes nothing. */
  async set(addresses: readonly ListenerAddress[]): Promise<void> {
    const added: Open[] = []
    try {
      for (const address of addresses) {
        if (!this.#open.has(keyOf(address))) added.push(await this.#listen(address))
      }
    } catch (thrown) {
      for (const open of added) void remove(open)
      throw thrown
    }
    const wanted = new Map(addresses.map((address) => [keyOf(address), address]))
    for (const [key, open] of this.#open) {
      const address = wanted.get(key)
      if (address !== undefined) {
        if (hasRemovedCertificate(open.address.tls, address.tls)) this.#deps.onGone(keyOf(address))
        open.address = address
        open.intake.set(address.proxies)
        if (address.tls) open.tls.set(address.tls, address.http2)
        continue
      }
      void remove(open)
      this.#open.delete(key)
      this.#deps.onGone(key)
    }
    for (const open of added) this.#open.set(keyOf(open.address), open)
  }

  /** Replaces the challenges that all TLS listeners answer. */
  setChallenges(challenges: readonly Challenge[]): void {
    this.#challenges = challenges
    for (const { tls } of this.#open.values()) tls.setChallenges(challenges)
  }

  /**
   * Accepts no more clients. Open connections stay. Resolves when the last handshake is over.
   * `inherited`: another process listens at the same sockets, so their files stay.
   */
  async close(inherited = false): Promise<void> {
    const open = [...this.#open.values()]
    this.#open.clear()
    await Promise.all(open.map((each) => (inherited ? close(each) : remove(each))))
    await Promise.all(open.map(({ intake }) => intake.settled()))
    await Promise.all(open.map(({ tls }) => tls.settled()))
  }

  async #listen(address: ListenerAddress): Promise<Open> {
    const { log, stats, onClient, transport } = this.#deps
    const tls = new TlsTerminator({
      log,
      stats,
      onClient: (socket) => {
        if (closeIfNameless(socket)) return
        if (socket.alpnProtocol !== 'h2') transport.readFor(socket)
        onClient(socket, open.address)
      },
    })
    if (address.tls) tls.set(address.tls, address.http2)
    tls.setChallenges(this.#challenges)
    const intake = new Intake({
      log,
      stats,
      onClient: (client) => {
        if (open.address.tls) withSocket(client, (socket) => tls.accept(socket))
        else if (!closeIfNameless(client)) onClient(client, open.address)
      },
    })
    intake.set(address.proxies)
    const servers = await this.#servers(address)
    const inode = address.unixMode === undefined ? undefined : inodeOf(address.host)
    const accepted = (client: Connection): void => intake.accept(client, open.address)
    const failed = ({ message }: Error): void => {
      log.error({ listener: address.name, error: message }, 'accept failed')
    }
    const sockets = servers.map((server) => transport.accept(server, accepted, failed))
    const open: Open = { sockets, intake, tls, inode, address }
    return open
  }

  async #servers(address: ListenerAddress): Promise<Server[]> {
    const key = listenerKey(address)
    const inherited = this.#inherited.filter(({ listener }) => listener === key)
    this.#inherited = this.#inherited.filter(({ listener }) => listener !== key)
    if (inherited.length > 0) {
      return Promise.all(inherited.map(({ fd }) => listenAt(createServer(SERVER), fd)))
    }
    const server = createServer(SERVER)
    await listen(server, address, true)
    return [server]
  }
}

const SERVER = { allowHalfOpen: true, noDelay: true, keepAlive: true }

async function close({ sockets }: Open): Promise<void> {
  await Promise.all(sockets.map((socket) => socket.close()))
}

/** Closes the listener, and removes the file of a Unix socket. */
function remove(open: Open): Promise<void> {
  const closed = close(open)
  removeSocket(open.address.host, open.inode)
  return closed
}

/** Whether a host name that clients may have asked for has lost its certificate. */
function hasRemovedCertificate(before: TlsTerms | undefined, now: TlsTerms | undefined): boolean {
  if (before === undefined) return false
  const names = new Set(now?.certificates.flatMap((each) => each.names))
  return before.certificates.some((each) => each.names.some((name) => !names.has(name)))
}

/** Identifies a listener in its shard. */
export function keyOf(address: ListenerAddress): string {
  return `${protocolOf(address)} ${address.host} ${address.port}`
}
