/** Raw TCP: connects a client to an upstream and passes the bytes in both directions. */

import { plainAddress } from '../../base/address.ts'
import { ArraySet } from '../../base/array-set.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { dropped } from '../../base/garbage.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { Connection, Transport } from '../../net/connection.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { type ProxyVersion, peerOf, proxyHeader } from '../../net/proxy-protocol.ts'
import { reset } from '../../net/reset.ts'
import { attachReader, DirectWriter } from '../../net/sockets.ts'
import { afterRunning } from '../../net/time.ts'
import { compileStickiness } from '../../route/options/sticky.ts'
import type { BoundGroup, UpstreamBalance } from '../balance/backend-picker.ts'
import type { Balancing } from '../balance/balancing.ts'
import { ConnectionPicker } from '../balance/connections.ts'
import { serverDown } from '../forward/failures.ts'
import {
  CLIENT_HELLO_BYTES_MAX,
  type ClientHello,
  parseClientHello,
} from '../listeners/client-hello.ts'
import { readFirst } from '../listeners/first-bytes.ts'
import type { ListenerAddress, SniRule } from '../listeners/listen.ts'
import { RouteMeter } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import { emptyStats } from '../metrics/metrics.ts'
import type { AttemptFailure } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'
import { connectTimeoutOf } from '../plan/time-limits.ts'
import type { ConnectionOutcome } from '../telemetry/access-log.ts'
import type { CompiledBackend } from '../upstreams/addresses.ts'
import { connectClear } from '../upstreams/upstream-tls.ts'

interface TcpDeps {
  readonly transport: Transport
  readonly log: Logger
  readonly balancing: Pick<Balancing, 'openGroup' | 'bind' | 'upstreamBalance'>
  readonly stats: ShardStats
}

type TcpLimits = Pick<
  ConfigFile['front'],
  'connectionsMax' | 'connectTimeoutMs' | 'headTimeoutMs' | 'tunnelIdleTimeoutMs'
>

/** With `sni`, `upstreams` are for the clients that match none of its rules. */
interface TcpListener extends Pick<ListenerAddress, 'sni' | 'helloWaitMs'> {
  readonly upstreams: CompiledBackend
}

interface OpenBackend extends BoundGroup {
  /** By upstream. Another listener may send another header to the same server. */
  readonly proxyVersions: ReadonlyMap<string, ProxyVersion | undefined>
}

/** A client on its way to a server. */
interface Forwarding {
  readonly client: Connection
  readonly outcome: ConnectionOutcome
  readonly backend: OpenBackend
  readonly picker: ConnectionPicker
  /** Set while a connection to a server is open or being opened. */
  server?: Connection | undefined
}

/** Without a capacity, clients only wait for a name to be resolved, or for others to connect. */
const ENDLESS_QUEUE = { max: Number.POSITIVE_INFINITY, timeoutMs: Number.POSITIVE_INFINITY }

/** A fatal alert, unrecognized_name (RFC 6066 §3). */
const UNRECOGNIZED_NAME = Buffer.from([21, 3, 1, 0, 2, 2, 112])

/**
 * Handles the connections of TCP listeners. Each goes to one upstream, or to the next one when that
 * cannot be reached. Both directions end on their own (half-close), and a slow reader slows its
 * writer.
 */
export class TcpProxy {
  readonly #deps: TcpDeps
  readonly #balance: UpstreamBalance
  #limits: TcpLimits
  readonly #clients = new ArraySet<Connection>('TCP clients')
  /** By the connection to a relay: its node. */
  readonly #relayed = new Map<Connection, string>()
  readonly #backends = new WeakMap<CompiledBackend, OpenBackend>()

  constructor(deps: TcpDeps, limits: TcpLimits) {
    this.#deps = deps
    // The metrics of requests leave connections out.
    this.#balance = { ...deps.balancing.upstreamBalance, stats: emptyStats() }
    this.#limits = limits
  }

  setLimits(limits: TcpLimits): void {
    this.#limits = limits
  }

  /** Opens their backends before they have new clients, so that `closeWhenDown` applies to the present ones. */
  setListeners(listeners: readonly ListenerAddress[]): void {
    for (const { name, upstreams, sni = [] } of listeners) {
      if (upstreams) this.#open(upstreams, `tcp ${name}`)
      for (const rule of sni)
        this.#open(rule.upstreams, JSON.stringify([name, rule.names, rule.alpn]))
    }
  }

  /** `client`: a fresh connection with `allowHalfOpen`. `outcome` is filled in for the access log. */
  accept(client: Connection, listener: TcpListener, outcome: ConnectionOutcome): void {
    const { stats } = this.#deps
    if (this.#clients.size >= this.#limits.connectionsMax) {
      outcome.error = limitError(
        'front.connectionsMax',
        'ARIES_E_OVERLOADED',
        'a TCP connection was refused, because the front has reached its limit of connections (front.connectionsMax)',
      )
      reset(client)
      return
    }
    this.#clients.add(client)
    stats.tcpConnections += 1
    stats.tcpConnectionsTotal += 1
    client.on('error', () => client.destroy())
    client.once('close', () => {
      this.#clients.delete(client)
      stats.tcpConnections -= 1
      stats.bytesIn += client.bytesRead
      stats.bytesOut += client.bytesWritten
    })
    client.pause()
    const { sni, upstreams } = listener
    if (sni === undefined) this.#forward(client, upstreams, outcome)
    else this.#route(client, sni, listener, outcome)
  }

  /** Chooses the upstreams by the server name that the client sends. */
  #route(
    client: Connection,
    sni: readonly SniRule[],
    listener: TcpListener,
    outcome: ConnectionOutcome,
  ): void {
    const { headTimeoutMs } = this.#limits
    const { helloWaitMs = headTimeoutMs, upstreams: others } = listener
    const limits = {
      bytesMax: CLIENT_HELLO_BYTES_MAX,
      idleTimeoutMs: others.items.length > 0 ? Math.min(helloWaitMs, headTimeoutMs) : headTimeoutMs,
      timeoutMs: headTimeoutMs,
      setting: 'front.headTimeoutMs',
      what: 'the ClientHello',
    }
    readFirst(client, limits, helloIn, (hello, isSilent) => {
      if (client.destroyed) return
      const hasHello = !(hello instanceof AriesError)
      const rule = hasHello ? sni.find((each) => fits(each, hello)) : undefined
      const upstreams = rule?.upstreams ?? others
      // A silent client may be waiting for a server that speaks first.
      if (upstreams.items.length > 0 && (hasHello || isSilent)) {
        this.#forward(client, upstreams, outcome)
        return
      }
      this.#deps.stats.sniFailures += 1
      outcome.error = hasHello
        ? new AriesError(
            'ARIES_E_NO_ROUTE',
            'no entry of `sni` matches the server name and ALPN protocols that the client asked for',
          )
        : hello
      if (hasHello && hello.isTls) client.end(UNRECOGNIZED_NAME, () => client.destroySoon())
      else reset(client)
    })
  }

  /** Resets the clients of the copies on a dead node, whose machine may never end their connections. */
  nodeDown(node: string): void {
    for (const [server, each] of this.#relayed) if (each === node) server.destroy()
  }

  /** Waits at most `graceMs` for the connections to end, then cuts them. */
  async close(graceMs: number): Promise<void> {
    const timer = setTimeout(() => {
      const connections = this.#clients.size
      if (connections > 0)
        this.#deps.log.info(
          { connections },
          'the front is stopping, and resets the remaining TCP connections',
        )
      for (const client of this.#clients) reset(client)
    }, graceMs)
    await Promise.all(
      [...this.#clients].map((client) => new Promise((done) => client.once('close', done))),
    )
    clearTimeout(timer)
  }

  #forward(client: Connection, compiled: CompiledBackend, outcome: ConnectionOutcome): void {
    const backend = this.#backends.get(compiled) ?? this.#open(compiled)
    const address = plainAddress(client.remoteAddress ?? '')
    const picker = new ConnectionPicker(this.#balance, backend, address)
    const forwarding: Forwarding = { client, outcome, backend, picker }
    picker.setOwner({
      onServerDown(_, target) {
        outcome.error = serverDown(target).error
        reset(client)
        // After a half-close of the client, the server would still get time to read.
        forwarding.server?.destroy()
      },
    })
    client.once('close', () => {
      if (forwarding.server === undefined) picker.resign()
    })
    void this.#choose(forwarding)
  }

  async #choose(forwarding: Forwarding, failure?: AttemptFailure): Promise<void> {
    const { client, outcome, picker } = forwarding
    try {
      const target = await picker.pick(failure)
      if (!client.destroyed) this.#connect(forwarding, target)
    } catch (thrown) {
      outcome.error = toAriesError(thrown)
      // A limit has reported itself.
      if (outcome.error.code !== 'ARIES_E_OVERLOADED') {
        this.#deps.log.warn(
          { client: client.remoteAddress },
          'no upstream accepted the TCP connection, so the connection of the client was reset; `aries upstreams` shows the state of the upstreams',
        )
      }
      reset(client)
    }
  }

  #connect(forwarding: Forwarding, target: Target): void {
    const { client, outcome, backend, picker } = forwarding
    const { address, meter } = picker.upstream!
    const isRelayed = address.copy?.relay !== undefined
    const server: Connection = isRelayed
      ? connectClear(address)
      : this.#deps.transport.connect({ ...address, lookup: target.lookup })
    const version = backend.proxyVersions.get(target.id)
    const startedMs = performance.now()
    forwarding.server = server
    if (isRelayed) this.#relayed.set(server, address.copy!.node)
    outcome.target = target.id
    outcome.attempts += 1
    meter.attemptStarted()
    meter.opening()
    let connected = false
    const abandon = (): void => void server.destroy()
    const timeoutMs = connectTimeoutOf(this.#limits.connectTimeoutMs, !picker.hasOther())
    const stopWaiting = afterRunning(timeoutMs, () => {
      limitReached(
        'front.connectTimeoutMs',
        `could not connect to ${target.id} within ${timeoutMs} ms`,
      )
      abandon()
    })
    client.once('close', abandon)
    server.once(isRelayed ? 'secureConnect' : 'connect', () => {
      connected = true
      picker.onConnected()
      meter.opened(performance.now() - startedMs)
      stopWaiting()
      client.off('close', abandon)
      if (version) server.write(proxyHeader(version, peerOf(client)))
      this.#splice(client, server)
    })
    const reportIfDropped = (): void => {
      if (server.bytesRead === 0 && !client.readableEnded && !client.destroyed) picker.onDropped()
    }
    server.once('end', reportIfDropped)
    server.on('error', abandon)
    server.once('close', () => {
      stopWaiting()
      client.off('close', abandon)
      forwarding.server = undefined
      this.#relayed.delete(server)
      if (connected && !server.readableEnded) reportIfDropped()
      meter.attemptEnded()
      meter.closed()
      meter.sent(server.bytesWritten)
      meter.received(server.bytesRead)
      if (connected || client.destroyed) {
        picker.resign()
        closeWith(client, server)
        return
      }
      meter.connectFailed()
      const error = new AriesError(
        'ARIES_E_BAD_GATEWAY',
        'no connection could be made to an upstream',
      )
      void this.#choose(forwarding, { target, phase: 'connect', error })
    })
  }

  #open(compiled: CompiledBackend, owner?: string): OpenBackend {
    const { items, sticky, queue, panicBelow = 0 } = compiled
    const servers = items.flatMap((item) => item.upstreams)
    const hasCapacity = servers.some(({ capacity }) => capacity !== undefined)
    const group = this.#deps.balancing.openGroup(
      { ...compiled, forwarder: 'aries', panicBelow },
      {
        ...(queue ?? (hasCapacity ? {} : ENDLESS_QUEUE)),
        section: 'listeners[]',
        ...(owner && { owner }),
      },
    )
    const fresh = {
      group,
      affinity: sticky && compileStickiness(sticky, group),
      // The metrics of routes leave listeners out.
      meter: new RouteMeter(),
      proxyVersions: new Map(servers.map(({ url, sendProxy }) => [url, sendProxy])),
    }
    const backend = owner === undefined ? fresh : this.#deps.balancing.bind(owner, fresh)
    this.#backends.set(compiled, backend)
    return backend
  }

  #splice(client: Connection, server: Connection): void {
    const { tunnelIdleTimeoutMs } = this.#limits
    client.setTimeout(tunnelIdleTimeoutMs, () => {
      limitReached('front.tunnelIdleTimeoutMs', 'an idle TCP connection was closed')
      reset(client)
    })
    client.once('close', () => {
      // The server gets a limited time to read the remaining data.
      server.setTimeout(tunnelIdleTimeoutMs, () => reset(server))
      closeWith(server, client)
    })
    keepAlive(client)
    keepAlive(server)
    pass(client, server)
    pass(server, client)
  }
}

/** Passes the data and the end of `from` to `to`. Pauses `from` while `to` does not keep up. */
function pass(from: Connection, to: Connection): void {
  const writer = new DirectWriter(to)
  const write = (chunk: Buffer): void => {
    dropped(chunk.length)
    writer.write(chunk)
    if (writer.needsDrain) from.pause()
  }
  // Data that is left in the buffer would force the slower path for the rest of the connection.
  const early = from.read() as Buffer | null
  if (early !== null) write(early)
  attachReader(from, write)
  to.on('drain', () => from.resume())
  // `from` may have ended before this listener was added.
  if (from.readableEnded) writer.end()
  else from.on('end', () => writer.end())
  from.resume()
}

/**
 * Call it when `closedSocket` has closed. After a normal end, the other side still gets the data in flight. Otherwise
 * it is reset, so that it does not take partial data for complete data.
 */
function closeWith(socket: Connection, closedSocket: Connection): void {
  if (socket.destroyed) return
  if (closedSocket.readableEnded) socket.destroySoon()
  else reset(socket)
}

/** Parses the ClientHello and leaves all bytes in the stream. Other data counts as a client without a server name. */
function helloIn(bytes: Buffer): (ClientHello & { isTls: boolean; used: number }) | undefined {
  try {
    const hello = parseClientHello(bytes)
    return hello && { ...hello, isTls: true, used: 0 }
  } catch {
    return { serverName: undefined, alpn: [], isTls: false, used: 0 }
  }
}

function fits({ names, alpn }: SniRule, hello: ClientHello): boolean {
  const { serverName } = hello
  if (serverName === undefined) return false
  if (alpn !== undefined && !alpn.some((each) => hello.alpn.includes(each))) return false
  const parent = `*${serverName.slice(serverName.indexOf('.'))}`
  return names.some((name) => name === serverName || name === parent)
}
