import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { ArraySet } from '../../base/array-set.ts'
import { type AriesError, toAriesError } from '../../base/errors.ts'
import type { Transport } from '../../net/connection.ts'
import { type ProxiedPeer, proxyHeader } from '../../net/proxy-protocol.ts'
import type { Deadlines } from '../../net/time.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { Links } from '../../wire/links.ts'
import type { Silence } from '../../wire/repeating.ts'
import type { Target } from '../plan/target.ts'
import { ConnectionQueue, type PoolWaiter } from './connection-queue.ts'
import { Http2Pool } from './http2-upstreams.ts'
import {
  CLOSES_WITHIN_MS,
  IDLE_PER_CLIENT_MAX,
  TARGET_CONNECTIONS_MAX,
  WATCHED_MAX,
} from './limits.ts'
import { UpstreamConnection, type UpstreamPool } from './upstream-connection.ts'

interface UpstreamPoolsDeps {
  readonly transport: Transport
  readonly links: Links
  readonly deadlines: Deadlines
}

/** For the pools of a single client. */
interface UpstreamPoolsInit {
  /** For targets that get a PROXY header. */
  readonly client: ProxiedPeer | undefined
  /** The client logs its connections in. */
  readonly isOfLogin: boolean
}

/** The connections to one target, or its queue. */
interface TargetPool {
  /** Gives `waiter` a connection, at once if one is free. `isNew`: do not use a pooled HTTP/1 connection. */
  acquire(target: Target, waiter: PoolWaiter, isNew: boolean): void
  cancel(waiter: PoolWaiter): void
  targetDown(id: string): void
  targetSilent?(id: string, silence: Silence): void
  closeIdle(): void
  /** Closes an idle connection if the pool has no other. */
  closeIfOnly?(): void
  destroy(): void
}

/** The connections to all targets, by `Target.poolKey`. */
export class UpstreamPools {
  readonly deps: UpstreamPoolsDeps
  readonly idleMax: number
  readonly isOfLogin: boolean
  readonly #client: ProxiedPeer | undefined
  readonly #http1 = new Map<string, TargetPool>()
  readonly #http2 = new Map<string, TargetPool>()
  /** Pools for processes of nodes, and for copies behind relays. They use streams of a link as soon as one is open. */
  readonly #linked = new Map<string, TargetPool>()
  closing = false

  constructor(deps: UpstreamPoolsDeps, init?: UpstreamPoolsInit) {
    this.deps = deps
    this.idleMax = init === undefined ? Number.POSITIVE_INFINITY : IDLE_PER_CLIENT_MAX
    this.isOfLogin = init?.isOfLogin === true
    this.#client = init?.client
  }

  /** See `TargetPool`. */
  acquire(target: Target, waiter: PoolWaiter, isNew: boolean): void {
    const { http2, process, relay, poolKey } = target
    let pools = this.#http1
    // A task hands a WebSocket on and opens no tunnel, so its request needs no connection of its own.
    if (waiter.upgrade !== true || process === 'pool') {
      if (http2 !== undefined) pools = this.#http2
      else if (process !== undefined || (relay !== undefined && waiter.avoidsLink !== true))
        pools = this.#linked
    }
    let pool = pools.get(poolKey)
    if (pool === undefined) {
      const onEmpty = (): void => void pools.delete(poolKey)
      const { deadlines, links } = this.deps
      pool =
        pools === this.#http2
          ? new Http2Pool(deadlines, { open: (to) => to.http2!(this.#firstOf(to)), onEmpty })
          : new Http1Pool(this, { links: pools === this.#linked ? links : undefined, onEmpty })
      pools.set(poolKey, pool)
      // A program that serves one connection at a time would be held by that of the other kind.
      if (relay !== undefined)
        (pools === this.#linked ? this.#http1 : this.#linked).get(poolKey)?.closeIfOnly?.()
    }
    pool.acquire(target, waiter, isNew)
  }

  /** Cancels the wait. No method of `waiter` is called after it. */
  cancel({ poolKey }: Target, waiter: PoolWaiter): void {
    for (const pools of [this.#http1, this.#http2, this.#linked]) pools.get(poolKey)?.cancel(waiter)
  }

  /** Gossip found the target dead. Requests that wait for it, or are safe to repeat, go elsewhere. */
  targetDown(id: string): void {
    for (const pool of this.#all()) pool.targetDown(id)
  }

  /** A server may wait for its idle connections before it exits. */
  closeIdleOf(poolKey: string): void {
    for (const pools of [this.#http1, this.#http2, this.#linked]) pools.get(poolKey)?.closeIdle()
  }

  targetSilent(id: string, silence: Silence): void {
    for (const pool of this.#all()) pool.targetSilent?.(id, silence)
  }

  #all(): TargetPool[] {
    return [...this.#http1.values(), ...this.#http2.values(), ...this.#linked.values()]
  }

  open(target: Target): Duplex {
    const first = this.#firstOf(target)
    const { transport, links } = this.deps
    if (target.connect !== undefined) {
      const stream = target.connect(first)
      if (stream instanceof TLSSocket) {
        stream.once('secureConnect', () => transport.readFor(stream))
      }
      return stream
    }
    if (target.process !== undefined) return links.connect(target)
    const socket = transport.connect(target)
    if (first !== undefined) socket.write(first)
    return socket
  }

  /** Undefined: no link is open. */
  openLinked(target: Target): Duplex | undefined {
    const stream = this.deps.links.open(processOf(target))
    if (stream === undefined || target.relay === undefined) return stream
    stream.connecting = true
    stream.send(`${target.poolKey}\n`)
    stream.send(this.#firstOf(target) ?? '')
    return stream
  }

  #firstOf({ sendProxy }: Target): Buffer | undefined {
    return sendProxy && proxyHeader(sendProxy, this.#client)
  }

  /** Closes idle connections, and from now on each connection that becomes idle. */
  close(): void {
    this.closing = true
    for (const pool of this.#all()) pool.closeIdle()
  }

  /** Destroys open connections, for example those whose response is being discarded. */
  destroy(): void {
    for (const pool of this.#all()) pool.destroy()
  }
}

function processOf({ id, host, port, relay }: Target): HostAddress {
  return relay ?? { node: id, host, port }
}

/**
 * Upstreams that close each connection after its response without `Connection: close`, as uWSGI and small devices do.
 * The next request on it would be lost, and a POST cannot be repeated. It is known here, because pools come and go.
 */
const closingTargets = new WeakSet<Target>()

interface Http1PoolInit {
  /** Set if its connections can be streams of a link. */
  readonly links: Links | undefined
  /** The pool has no connections, and no request waits for one. */
  readonly onEmpty: () => void
}

/**
 * The HTTP/1 connections to one target. The most recently used one is taken first, so that unneeded ones time out. A
 * request without an idle connection waits in the queue for the next one that opens or becomes free.
 */
class Http1Pool implements UpstreamPool, TargetPool {
  readonly isOfLogin: boolean
  readonly #pools: UpstreamPools
  readonly #links: Links | undefined
  readonly #onEmpty: () => void
  readonly #queue: ConnectionQueue
  readonly #idle: UpstreamConnection[] = []
  /** Free connections to one of `closingTargets`. They get no request unless they stay open. */
  readonly #watched = new Set<UpstreamConnection>()
  readonly #open = new ArraySet<UpstreamConnection>('upstream connections')
  #connecting = 0
  /** Connections that carry a stream. */
  #streams = 0

  constructor(pools: UpstreamPools, { links, onEmpty }: Http1PoolInit) {
    this.isOfLogin = pools.isOfLogin
    this.#pools = pools
    this.#links = links
    this.#onEmpty = onEmpty
    this.#queue = new ConnectionQueue(pools.deps.deadlines, () => {
      const target = this.#queue.waiting[0]?.target
      return target !== undefined && this.#isFull(target)
        ? this.#connecting
        : Number.POSITIVE_INFINITY
    })
  }

  acquire(target: Target, waiter: PoolWaiter, isNew: boolean): void {
    while (!isNew && this.#idle.length > 0) {
      const connection = this.#idle.pop()!
      if (!connection.isUsable) continue
      if (waiter.survivesClose === true || !connection.mayExpire) {
        waiter.connected(connection)
        return
      }
      // The others have been idle for longer. This one makes room, because a server may serve only so many at a time.
      connection.stream.destroy()
      break
    }
    const connectTimeoutMs = this.#queue.add(waiter, target)
    let isNow = true
    const connect = (): void => {
      if (isNow) this.#connect(target, connectTimeoutMs)
      else this.#connectNext()
    }
    if (this.#links === undefined) connect()
    else this.#links.afterOpening(processOf(target), connectTimeoutMs, connect)
    isNow = false
  }

  cancel(waiter: PoolWaiter): void {
    this.#queue.cancel(waiter)
  }

  opened(connection: UpstreamConnection): void {
    this.#connecting--
    connection.target.meter?.opened(performance.now() - connection.startedMs)
    this.released(connection)
  }

  openFailed(connection: UpstreamConnection, error: AriesError | undefined): void {
    this.#connecting--
    if (error !== undefined) this.#queue.shift()?.connectFailed(error)
    this.closed(connection)
  }

  markStreaming(): void {
    this.#streams++
    this.#connectNext()
  }

  released(connection: UpstreamConnection): void {
    if (connection.isStream) this.#streamEnded(connection)
    // A login would never be complete without a second request on its connection.
    if (connection.hasAnsweredOnce && !this.isOfLogin && closingTargets.has(connection.target)) {
      this.#watch(connection)
      return
    }
    const waiter = this.#queue.waiting.length > 0 ? this.#queue.shift() : undefined
    if (waiter !== undefined) waiter.connected(connection)
    else if (this.#mayKeep(connection)) {
      connection.keepIdle()
      this.#idle.push(connection)
    } else connection.stream.destroy()
  }

  closedUnannounced({ target }: UpstreamConnection): void {
    if (target.process !== undefined || this.isOfLogin || closingTargets.has(target)) return
    closingTargets.add(target)
    for (const connection of this.#idle.splice(0)) {
      if (connection.hasAnsweredOnce) this.#watch(connection)
      else this.#idle.push(connection)
    }
  }

  idled(connection: UpstreamConnection): void {
    if (this.#watched.delete(connection)) {
      closingTargets.delete(connection.target)
      this.released(connection)
    } else connection.stream.destroy()
  }

  #watch(connection: UpstreamConnection): void {
    if (this.#pools.closing || this.#watched.size >= WATCHED_MAX) connection.stream.destroy()
    else {
      connection.keepIdle(CLOSES_WITHIN_MS)
      this.#watched.add(connection)
    }
  }

  #mayKeep({ isLinked, target }: UpstreamConnection): boolean {
    const { closing, idleMax } = this.#pools
    if (closing || this.#idle.length >= idleMax) return false
    return isLinked || this.#links?.hasOpen(processOf(target)) !== true
  }

  closed(connection: UpstreamConnection): void {
    this.#open.delete(connection)
    this.#watched.delete(connection)
    if (connection.isStream) this.#streamEnded(connection)
    connection.target.meter?.closed()
    const index = this.#idle.indexOf(connection)
    if (index >= 0) this.#idle.splice(index, 1)
    if (!this.#connectNext()) this.#removeIfEmpty()
  }

  targetDown(id: string): void {
    for (const connection of this.#connectionsTo(id)) connection.targetDown()
  }

  targetSilent(id: string, silence: Silence): void {
    for (const connection of this.#connectionsTo(id)) connection.targetSilent(silence)
  }

  /** To that node, or to its copies. */
  #connectionsTo(id: string): UpstreamConnection[] {
    return Array.from(this.#open).filter(({ target }) => (target.node ?? target.id) === id)
  }

  destroy(): void {
    for (const connection of this.#open) connection.stream.destroy()
  }

  closeIdle(): void {
    for (const connection of [...this.#idle, ...this.#watched]) connection.stream.destroy()
  }

  closeIfOnly(): void {
    if (this.#open.size === 1) this.closeIdle()
  }

  #streamEnded(connection: UpstreamConnection): void {
    connection.isStream = false
    this.#streams--
  }

  /** Connects for the next request in the queue. Returns false when enough connections are being opened. */
  #connectNext(): boolean {
    const next = this.#queue.waiting[0]
    if (next === undefined || this.#queue.waiting.length <= this.#connecting) return false
    this.#connect(next.target, next.connectTimeoutMs)
    return true
  }

  #isFull(target: Target): boolean {
    const { inFlightMax = 0, connectionsMax = Math.max(TARGET_CONNECTIONS_MAX, inFlightMax) } =
      target
    return this.#open.size - this.#streams >= connectionsMax
  }

  #connect(target: Target, timeoutMs: number): void {
    if (this.#isFull(target)) return
    let stream: Duplex
    try {
      stream = (this.#links && this.#pools.openLinked(target)) ?? this.#pools.open(target)
    } catch (thrown) {
      this.#queue.shift()?.connectFailed(toAriesError(thrown, 'ARIES_E_BAD_GATEWAY'))
      this.#removeIfEmpty()
      return
    }
    this.#connecting++
    target.meter?.opening()
    const connection = new UpstreamConnection(target, stream, this, this.#pools.deps.deadlines)
    this.#open.add(connection)
    connection.open(timeoutMs)
  }

  #removeIfEmpty(): void {
    if (this.#open.size > 0 || this.#queue.waiting.length > 0) return
    this.#queue.close()
    this.#onEmpty()
  }
}
