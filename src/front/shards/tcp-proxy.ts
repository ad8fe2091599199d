/** Raw TCP: connects a client to an upstream and passes the bytes in both directions. */

import { ArraySet } from '../../base/array-set.ts'
import { AriesError } from '../../base/errors.ts'
import { dropped } from '../../base/garbage.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { Connection, Transport } from '../../net/connection.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { type ProxyVersion, peerOf, proxyHeader } from '../../net/proxy-protocol.ts'
import { reset } from '../../net/reset.ts'
import { attachReader, DirectWriter } from '../../net/sockets.ts'
import { afterRunning } from '../../net/time.ts'
import { balancedRequest, FULL } from '../../placement/request-chooser.ts'
import type { Balancing } from '../balance/balancing.ts'
import type { UpstreamGroup } from '../balance/upstream-group.ts'
import {
  CLIENT_HELLO_BYTES_MAX,
  type ClientHello,
  parseClientHello,
} from '../listeners/client-hello.ts'
import { readFirst } from '../listeners/first-bytes.ts'
import type { ListenerAddress, SniRule, WeightedUpstreams } from '../listeners/listen.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import { connectTimeoutOf } from '../plan/time-limits.ts'
import { isAsked, lookupOf, type UpstreamAddress } from '../upstreams/addresses.ts'
import type { Upstream, Upstreams } from '../upstreams/upstreams.ts'

interface TcpDeps {
  readonly transport: Transport
  readonly log: Logger
  readonly balancing: Pick<Balancing, 'openGroup'>
  readonly stats: ShardStats
  readonly upstreams: Pick<Upstreams, 'bySlot' | 'isLookedUp' | 'counted'>
  readonly onFailed: (upstream: Upstream) => void
}

type TcpLimits = Pick<
  ConfigFile['front'],
  'connectionsMax' | 'connectTimeoutMs' | 'headTimeoutMs' | 'tunnelIdleTimeoutMs'
>

/** With `sni`, `upstreams` are for the clients that match none of its rules. */
interface TcpListener extends Pick<ListenerAddress, 'sni' | 'helloWaitMs' | 'sendProxy'> {
  readonly upstreams: readonly WeightedUpstreams<UpstreamAddress>[]
}

/** Pause between checks whether the names of the upstreams are resolved, or a full one has room. */
const RETRY_MS = 50

/** A fatal alert, unrecognized_name (RFC 6066 §3). */
const UNRECOGNIZED_NAME = Buffer.from([21, 3, 1, 0, 2, 2, 112])

/**
 * Handles the connections of TCP listeners. Each goes to one upstream, or to the next one when that
 * cannot be reached. Both directions end on their own (half-close), and a slow reader slows its
 * writer.
 */
export class TcpProxy {
  readonly #deps: TcpDeps
  #limits: TcpLimits
  readonly #clients = new ArraySet<Connection>()
  readonly #groups = new WeakMap<TcpListener['upstreams'], UpstreamGroup>()

  constructor(deps: TcpDeps, limits: TcpLimits) {
    this.#deps = deps
    this.#limits = limits
  }

  setLimits(limits: TcpLimits): void {
    this.#limits = limits
  }

  /** `client`: a fresh connection with `allowHalfOpen`. */
  accept(client: Connection, listener: TcpListener): void {
    const { stats } = this.#deps
    if (this.#clients.size >= this.#limits.connectionsMax) {
      limitReached('front.connectionsMax', 'a TCP connection was refused')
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
    const { sni, upstreams, sendProxy } = listener
    if (sni === undefined) this.#connect(client, upstreams, sendProxy, new Set())
    else this.#route(client, sni, listener)
  }

  /** Chooses the upstreams by the server name that the client sends. */
  #route(client: Connection, sni: readonly SniRule[], listener: TcpListener): void {
    const { headTimeoutMs } = this.#limits
    const { helloWaitMs = headTimeoutMs, upstreams: others } = listener
    const limits = {
      bytesMax: CLIENT_HELLO_BYTES_MAX,
      idleTimeoutMs: others.length > 0 ? Math.min(helloWaitMs, headTimeoutMs) : headTimeoutMs,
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
      if (upstreams.length > 0 && (hasHello || isSilent)) {
        this.#connect(client, upstreams, listener.sendProxy, new Set())
        return
      }
      this.#deps.stats.sniFailures += 1
      if (hasHello && hello.isTls) client.end(UNRECOGNIZED_NAME, () => client.destroySoon())
      else reset(client)
    })
  }

  /** Waits at most `graceMs` for the connections to end, then cuts them. */
  async close(graceMs: number): Promise<void> {
    const timer = setTimeout(() => {
      const connections = this.#clients.size
      if (connections > 0) this.#deps.log.info({ connections }, 'cutting TCP connections')
      for (const client of this.#clients) reset(client)
    }, graceMs)
    await Promise.all(
      [...this.#clients].map((client) => new Promise((done) => client.once('close', done))),
    )
    clearTimeout(timer)
  }

  #connect(
    client: Connection,
    upstreams: readonly WeightedUpstreams<UpstreamAddress>[],
    sendProxy: ProxyVersion | undefined,
    tried: Set<number>,
  ): void {
    const { log, onFailed } = this.#deps
    const group = this.#groupOf(upstreams)
    const { chooser } = group
    const request = {
      ...balancedRequest(group.history),
      tunnel: true,
      tried: excludedSlots(group, tried),
    }
    const startedMs = performance.now()
    const slot = group.choose(request, startedMs)
    const upstream = this.#deps.upstreams.bySlot(slot)
    if (upstream === undefined) {
      const areResolved = upstreams.some((entry) =>
        entry.upstreams.some((address) => this.#deps.upstreams.isLookedUp(address)),
      )
      if (areResolved || slot === FULL) {
        const cancel = (): void => clearTimeout(retry)
        const retry = setTimeout(() => {
          client.off('close', cancel)
          this.#connect(client, upstreams, sendProxy, tried)
        }, RETRY_MS)
        client.once('close', cancel)
        return
      }
      log.warn({ client: client.remoteAddress }, 'no upstream accepted the TCP connection')
      reset(client)
      return
    }
    const { ips, ...address } = upstream.address
    const server = this.#deps.transport.connect({ ...address, lookup: lookupOf(ips) })
    const { meter } = upstream
    upstream.begin()
    meter.attemptStarted()
    meter.opening()
    chooser.sent(slot, request, startedMs)
    let connected = false
    const abandon = (): void => void server.destroy()
    const isLast = !group.hasOther(slot, request.tried)
    const timeoutMs = connectTimeoutOf(this.#limits.connectTimeoutMs, isLast)
    const stopWaiting = afterRunning(timeoutMs, () => {
      limitReached(
        'front.connectTimeoutMs',
        `${upstream.address.url} gave no connection within ${timeoutMs} ms`,
      )
      abandon()
    })
    client.once('close', abandon)
    server.once('connect', () => {
      connected = true
      chooser.answered(slot, request, performance.now())
      chooser.tunnelBegan(slot)
      this.#deps.upstreams.counted.connected(upstream.slot)
      meter.opened(performance.now() - startedMs)
      stopWaiting()
      client.off('close', abandon)
      if (sendProxy) server.write(proxyHeader(sendProxy, peerOf(client)))
      this.#splice(client, server)
    })
    // A server that drops its clients without a byte has the fewest connections, and would get all new ones.
    const reportIfDropped = (): void => {
      if (server.bytesRead > 0 || client.readableEnded || client.destroyed) return
      chooser.failed(slot, request, performance.now())
    }
    server.once('end', reportIfDropped)
    server.on('error', abandon)
    server.once('close', () => {
      stopWaiting()
      client.off('close', abandon)
      if (!server.readableEnded) reportIfDropped()
      if (connected) chooser.tunnelEnded(slot)
      else chooser.done(slot)
      upstream.end()
      meter.attemptEnded()
      meter.closed()
      meter.sent(server.bytesWritten)
      meter.received(server.bytesRead)
      if (connected || client.destroyed) {
        closeWith(client, server)
        return
      }
      meter.connectFailed()
      onFailed(upstream)
      this.#connect(client, upstreams, sendProxy, tried.add(slot))
    })
  }

  #groupOf(entries: TcpListener['upstreams']): UpstreamGroup {
    let group = this.#groups.get(entries)
    if (group === undefined) {
      const items = entries.map((entry) => ({ ...entry, priority: 0, drain: false }))
      group = this.#deps.balancing.openGroup({ items, forwarder: 'aries', panicBelow: 0 })
      this.#groups.set(entries, group)
    }
    return group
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

/** A server that has not said that it is the right one, such as a replica, is not even the last resort. */
function excludedSlots({ members }: UpstreamGroup, tried: ReadonlySet<number>): Set<number> {
  const slots = new Set(tried)
  for (const { upstream, slot } of members) {
    if (!upstream.healthy && isAsked(upstream.address)) slots.add(slot)
  }
  return slots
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
