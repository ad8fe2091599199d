/** The connections of one shard at an address that is about to move. Its steps are called in their order. */
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { TLSSocket } from 'node:tls'
import type { EndedKind } from '../../admin/address-info.ts'
import type { Logger } from '../../base/log.ts'
import { handleOf } from '../../net/send-progress.ts'
import { handlerOf } from '../../net/sockets.ts'
import type { ClientSession } from '../../wire/sessions/client-session.ts'
import type { Exchange } from '../forward/exchange.ts'
import { Http1Connection } from '../forward/http1-client.ts'
import { Http2Connection } from '../forward/http2-client.ts'
import { TunnelEnd } from '../forward/http2-tunnel-end.ts'
import type { ClosingSockets } from './closing.ts'
import { type Content, isSettled, type Owners, type Parked, park, takeSession } from './parked.ts'
import { isTracking, isTranslated } from './system/conntrack.ts'
import { abort, owedBytes } from './system/tcp-repair.ts'
import type { Tracked, Tracker } from './tracker.ts'

const POLL_MS = 10
/** Handshakes of TCP that have begun are complete after this, and the last bytes of closed connections have arrived. */
const ROUND_TRIP_MS = 200
/** A client that is busy gets a response in this time, which tells it to connect again. */
const LAST_RESPONSE_MS = 500
/** A host that takes longer may close a session whose last messages then reach no front. */
const HOSTS_TIMEOUT_MS = 2_000
const REASON = 'the address moves to another front'

export interface Room {
  /** The longest send queue of a connection that can work at the target. Undefined: no connection can. */
  readonly queueBytesMax: number | undefined
}

export interface Scope {
  /**
   * The addresses of the target's machine, if it passes packets on. Then the move is only about the connections whose
   * packets cannot be passed: those of these clients, and those that are tied to this machine.
   */
  readonly targetIps?: readonly string[] | undefined
}

export interface ParkedHere extends Parked {
  readonly tracked: Tracked
}

interface DepartureDeps extends Owners {
  readonly tracker: Tracker
  readonly closing: ClosingSockets
  readonly log: Logger
}

export class Departure {
  readonly parked: ParkedHere[] = []
  readonly #deps: DepartureDeps
  readonly #address: string
  readonly #queueBytesMax: number | undefined
  readonly #targetIps: Scope['targetIps']
  /** The ends of the connections that the target has refused, or could not restore. */
  readonly #refused = new WeakSet<Tracked['ends']>()
  /** Whether a NAT rule of this machine applies to a connection. Undefined: it has no such rules. */
  readonly #translated = isTracking() ? new WeakMap<Tracked, boolean>() : undefined
  /** Connections whose event stream or WebSocket was ended, and until when their clients are waited for. */
  readonly #told = new Map<Tracked, { readonly kind: EndedKind; readonly untilMs: number }>()
  /** Connections that were told to end. */
  readonly #shed = new Map<Tracked, EndedKind>()
  /** Connections that are parked after their running request. */
  readonly #leaving = new Map<Tracked, Http1Connection>()
  readonly #parking = new Set<Promise<void>>()
  /** Connections that were reset in place of being parked. */
  readonly #failed: Tracked[] = []
  /** The paths at which a stream has taken longer than a move waits in all, and none has ended sooner. */
  readonly #longPaths = new Set<string>()
  #isHurried = false

  /** `queueBytesMax`: see `Room`. `targetIps`: see `Scope`. */
  constructor(
    deps: DepartureDeps,
    address: string,
    queueBytesMax: number | undefined,
    targetIps?: readonly string[],
  ) {
    this.#deps = deps
    this.#address = address
    this.#queueBytesMax = queueBytesMax
    this.#targetIps = targetIps
  }

  /** Whether this move is about the connection. */
  readonly covers = (tracked: Tracked, fd?: number): boolean =>
    tracked.ends.address === this.#address &&
    (this.#targetIps === undefined ||
      this.#targetIps.includes(tracked.ends.client) ||
      this.#isTiedHere(tracked, fd))

  /**
   * Waits for the responses that are running now, while clients are served as usual. A connection whose response takes
   * more than `slowMs` is parked after it, because its next one would not end in time either. Returns how long the
   * slowest of these took: 0 if there was none, and Infinity if one has not ended.
   */
  async awaitResponses(timeoutMs: number, slowMs: number): Promise<number> {
    let running = this.#running()
    let longestMs = 0
    const startMs = performance.now()
    // A second look finds the slow clients that are between two requests now.
    let hasLookedAgain = running.length === 0
    const shortPaths = new Set<string>()
    let streams: Exchange[] = []
    await poll(timeoutMs, () => {
      const all = this.#running()
      for (const { isOver, ageMs, head } of streams)
        if (isOver && ageMs <= timeoutMs + slowMs) shortPaths.add(head.path)
      streams = all.map(([, exchange]) => exchange).filter((exchange) => exchange.isStream)
      for (const [tracked, { ageMs }] of all) {
        if (ageMs < slowMs) continue
        longestMs = Math.max(longestMs, ageMs)
        if (this.mayMove(tracked)) this.leave(tracked)
      }
      if (!hasLookedAgain && performance.now() - startMs > slowMs) {
        hasLookedAgain = true
        running = all
      }
      running = running.filter(([, exchange]) => isAwaited(exchange))
      return running.length === 0 || this.#isHurried
    })
    for (const [, { isStream, ageMs, head }] of running)
      if (isStream && ageMs > timeoutMs + slowMs && !shortPaths.has(head.path))
        this.#longPaths.add(head.path)
    let owing = this.#owing()
    await poll(startMs + timeoutMs - performance.now(), () => {
      const now = new Set(owing.length > 0 ? this.#owing() : [])
      owing = owing.filter((fd) => now.has(fd))
      return owing.length === 0 || this.#isHurried
    })
    return running.length + owing.length > 0 ? Number.POSITIVE_INFINITY : longestMs
  }

  /** Ends the waits for slow responses. */
  hurry(): void {
    this.#isHurried = true
  }

  /** Whether a response is under way that is not over within a moment. */
  get isBusy(): boolean {
    return this.#running().some(([, { ageMs }]) => ageMs > ROUND_TRIP_MS)
  }

  /** Tells the clients that cannot move to connect again. New clients wait by now. The others notice nothing. */
  async shed(timeoutMs: number): Promise<void> {
    await poll(timeoutMs, (ms) => {
      this.#shedNew()
      const kinds = new Set(Array.from(this.#shed, ([{ stream }, kind]) => stream && kind))
      kinds.delete(undefined)
      return !kinds.has('http2') && ms >= (kinds.size > 0 ? LAST_RESPONSE_MS : ROUND_TRIP_MS)
    })
  }

  /**
   * Parks each HTTP/1 connection when its response is sent, and waits for all that is about to begin or to end. The first
   * `overtimeMs` are only for running responses.
   */
  async settle(timeoutMs: number, overtimeMs: number): Promise<void> {
    let waiting = this.open()
    const isSettledNow = (): boolean => {
      const sessions = this.#shedNew()
      waiting = waiting.filter((tracked) => this.#isUnsettled(tracked, sessions))
      return waiting.length === 0
    }
    if (overtimeMs > 0)
      await poll(
        overtimeMs,
        () => isSettledNow() || this.#isHurried || this.#running().length === 0,
      )
    waiting = this.open()
    let neededMs = 0
    await poll(timeoutMs - overtimeMs, (ms) => {
      this.endStreams()
      if (isSettledNow()) return true
      // Few of the long streams would end in time, and all other clients would wait for them.
      if (!waiting.every((tracked) => this.#hasOnlyLongStreams(tracked))) neededMs = ms
      return ms - neededMs >= LAST_RESPONSE_MS
    })
  }

  /** Ends event streams, and WebSockets of upstreams, in the way that makes their clients connect again. */
  endStreams(): void {
    const { engine, tracker } = this.#deps
    const untilMs = performance.now() + LAST_RESPONSE_MS
    for (const tracked of this.open()) {
      for (const exchange of httpOf(tracked)?.exchanges ?? []) {
        if (exchange.endEventStream()) this.#told.set(tracked, { kind: 'stream', untilMs })
      }
    }
    for (const tunnel of engine.tunnels) {
      const tracked = tracker.of(connectionOf(tunnel.client))
      if (!tracked || !this.covers(tracked) || !tunnel.dismiss()) continue
      this.#told.set(tracked, { kind: 'tunnel', untilMs })
    }
  }

  /** Parks the sessions. Afterwards, no connection is parked any more. */
  async park(): Promise<void> {
    this.#stay()
    await this.parkSessions(this.sessions())
    await this.whenParked()
    const { closing, tracker } = this.#deps
    for (const each of [...this.parked.splice(0), ...closing.take(this.#address, this.covers)]) {
      const mayMove = this.#queueBytesMax !== undefined && !this.#isTiedHere(each.tracked, each.fd)
      if (mayMove && this.fits(each.fd)) this.parked.push(each)
      else {
        abort(each.fd)
        tracker.remove(each.tracked)
        this.#failed.push(each.tracked)
      }
    }
  }

  /** Parks the sessions that can move. Resolves when they are in `parked`. */
  parkSessions(all: readonly (readonly [Tracked, ClientSession])[]): Promise<void> {
    const { sessions } = this.#deps
    const moving = all.filter(([each, one]) => each.stream && this.mayMove(each) && isSettled(one))
    const parkAll = async (): Promise<void> => {
      const prepared = sessions.prepareHandOver(moving.map(([, session]) => session))
      await Promise.race([prepared, sleep(HOSTS_TIMEOUT_MS, undefined, { ref: false })])
      const parking: Promise<void>[] = []
      for (const [tracked, session] of moving) {
        if (tracked.stream && isSettled(session))
          parking.push(this.#park(tracked, takeSession(sessions, session)))
      }
      await Promise.all(parking)
    }
    return this.#whileParking(parkAll())
  }

  /** Parks some of the closing sockets that can move. */
  parkClosing(countMax: number): void {
    let count = 0
    const mayMove = (tracked: Tracked, fd: number): boolean =>
      this.#queueBytesMax !== undefined &&
      !this.#refused.has(tracked.ends) &&
      this.fits(fd) &&
      count++ < countMax
    this.parked.push(...this.#deps.closing.take(this.#address, mayMove))
  }

  /** The connection goes on here, and is one of those that cannot move. */
  refuse(tracked: Tracked): void {
    this.#refused.add(tracked.ends)
  }

  /** Asks the client of an HTTP connection to send no further request on it. */
  dismiss(tracked: Tracked): void {
    this.#shed.set(tracked, kindOfShed(tracked))
    httpOf(tracked)!.dismiss(true)
  }

  dismissSession(tracked: Tracked, session: ClientSession): void {
    this.#shed.set(tracked, kindOfShed(tracked))
    this.#deps.sessions.dismissOne(session, REASON)
  }

  /** The connection is about to be reset. */
  noteEnd(tracked: Tracked): void {
    if (!this.#shed.has(tracked)) this.#shed.set(tracked, kindOfLeft(tracked))
  }

  /** Their time is over. */
  cutResponses(): void {
    for (const tracked of this.open()) {
      for (const exchange of httpOf(tracked)?.exchanges.filter(({ isOver }) => !isOver) ?? []) {
        this.#shed.set(tracked, 'response')
        exchange.abort('the virtual IP has moved to another front, and the time to finish is over')
      }
    }
  }

  /** Whether a connection is parked, or is being parked. */
  get isParking(): boolean {
    return this.parked.length + this.#parking.size > 0
  }

  /** Whether no connection is left, not even one that is parked or closing. */
  get isDone(): boolean {
    const { tracker, closing } = this.#deps
    if (this.isParking || tracker.has(this.#address)) return false
    return closing.filesAt(this.#address).length === 0
  }

  /** Resolves when `parked` is complete. */
  async stop(): Promise<void> {
    this.#stay()
    await this.whenParked()
  }

  /** Resolves when the connections that are being parked now are in `parked`. */
  async whenParked(): Promise<void> {
    await Promise.all(this.#parking)
  }

  /**
   * What has ended or ends with the move, and the keys of the connections that do not move. `ending`: the open connections
   * that are about to be reset.
   */
  outcome(ending = this.open()): { ended: EndedKind[]; left: string[] } {
    const kinds = new Map(ending.map((each) => [each, kindOfLeft(each)]))
    for (const each of this.#failed) kinds.set(each, 'other')
    for (const [each, kind] of this.#shed) kinds.set(each, kind)
    for (const [each, { kind }] of this.#told)
      if (kinds.get(each) !== 'http2') kinds.set(each, kind)
    // Its client has lost a response, whatever it was told before.
    for (const each of ending)
      if (httpOf(each)?.exchanges.some(hasEndToCome)) kinds.set(each, 'response')
    // The packet that has ended one may be lost, so the next front tells them all.
    const left = new Set(Array.from(kinds.keys(), ({ key }) => key))
    for (const { tracked } of this.parked) left.delete(tracked.key)
    return { ended: [...kinds.values()], left: [...left] }
  }

  #running(): [Tracked, Exchange][] {
    return this.open().flatMap((tracked) =>
      (httpOf(tracked)?.exchanges ?? [])
        .filter(isAwaited)
        .map((each): [Tracked, Exchange] => [tracked, each]),
    )
  }

  #hasOnlyLongStreams(tracked: Tracked): boolean {
    const running = httpOf(tracked)?.exchanges.filter(isAwaited) ?? []
    const isLong = (each: Exchange): boolean => each.isStream && this.#longPaths.has(each.head.path)
    return running.length > 0 && running.every(isLong)
  }

  /** The files of finished responses whose rest the kernel still has, and that cannot move with it. */
  #owing(): number[] {
    const owing = this.#deps.closing
      .filesAt(this.#address, this.covers)
      .filter((fd) => !this.fits(fd))
    for (const tracked of this.open()) {
      const { fd = -1 } = httpOf(tracked)?.exchanges.length === 0 ? handleOf(tracked.stream!) : {}
      if (fd >= 0 && !this.fits(fd)) owing.push(fd)
    }
    return owing
  }

  /** Whether the target can restore the send queue of the socket. */
  fits(fd: number): boolean {
    try {
      return owedBytes(fd) <= (this.#queueBytesMax ?? 0)
    } catch {
      // It has just closed, or this Node cannot make such calls.
      return true
    }
  }

  /** It works on this machine only: its client has the address as its source, too, or a NAT rule applies to it. */
  #isTiedHere(tracked: Tracked, fd?: number): boolean {
    return tracked.ends.client === this.#address || this.isTranslated(tracked, fd)
  }

  /** Whether a NAT rule of this machine has changed the destination of the connection. */
  isTranslated(tracked: Tracked, fd = handleOf(tracked.stream!).fd ?? -1): boolean {
    if (this.#translated === undefined) return false
    return this.#translated.getOrInsertComputed(tracked, () => isTranslated(fd, tracked.ends))
  }

  open(): Tracked[] {
    const all = this.#deps.tracker.at(this.#address)
    return this.#targetIps ? all.filter((tracked) => this.covers(tracked)) : all
  }

  /** The open sessions, each with the connection that carries it. */
  sessions(): [Tracked, ClientSession][] {
    const found: [Tracked, ClientSession][] = []
    for (const session of this.#deps.sessions.values()) {
      const socket = session.client?.socket
      const tracked = socket && this.#deps.tracker.of(connectionOf(socket))
      if (tracked && this.covers(tracked)) found.push([tracked, session])
    }
    return found
  }

  mayMove(tracked: Tracked): boolean {
    if (this.#queueBytesMax === undefined || tracked.stream instanceof TLSSocket) return false
    if (this.#refused.has(tracked.ends) || this.#isTiedHere(tracked)) return false
    const http = httpOf(tracked)
    return http === undefined || (http instanceof Http1Connection && !http.peer.hasLogins)
  }

  /** Returns the sessions. */
  #shedNew(): Map<Tracked, ClientSession> {
    for (const tracked of this.open()) {
      const http = httpOf(tracked)
      if (!http || this.#shed.has(tracked) || this.mayMove(tracked) || isStream(http)) continue
      this.dismiss(tracked)
    }
    const sessions = this.sessions()
    for (const [tracked, session] of sessions) {
      if (!this.mayMove(tracked)) this.dismissSession(tracked, session)
    }
    return new Map(sessions)
  }

  #isUnsettled(tracked: Tracked, sessions: Map<Tracked, ClientSession>): boolean {
    if (tracked.stream === undefined) return false
    const http = httpOf(tracked)
    const isToldLately = performance.now() < (this.#told.get(tracked)?.untilMs ?? 0)
    if (http !== undefined && isStream(http)) return isToldLately
    if (this.#shed.has(tracked)) {
      if (http instanceof Http1Connection) http.dismiss(false)
      return true
    }
    if (http instanceof Http1Connection) {
      this.leave(tracked)
      return tracked.stream !== undefined
    }
    const session = sessions.get(tracked)
    return session ? !isSettled(session) : isToldLately || !isTunnel(tracked)
  }

  /** Parks an HTTP/1 connection before its next request. */
  leave(tracked: Tracked): void {
    const http = httpOf(tracked)
    if (!(http instanceof Http1Connection) || this.#leaving.has(tracked)) return
    this.#leaving.set(tracked, http)
    http.leave((unread) => {
      this.#leaving.delete(tracked)
      void this.#park(tracked, [{ kind: 'http1' }, unread ? [unread] : []])
    })
  }

  isLeaving(tracked: Tracked): boolean {
    return this.#leaving.has(tracked)
  }

  #stay(): void {
    for (const http of this.#leaving.values()) http.leave(undefined)
    this.#leaving.clear()
  }

  #park(tracked: Tracked, taken: [Content, Buffer[]]): Promise<void> {
    const { tracker, log } = this.#deps
    const stream = tracked.stream!
    tracker.setStream(tracked, undefined)
    const parked = (found: Parked | undefined): void => {
      if (found) this.parked.push({ ...found, tracked })
      else tracker.remove(tracked)
    }
    const failed = (err: unknown): void => {
      log.warn(
        { err, client: tracked.ends.client },
        'a connection could not be moved with its virtual IP, and was closed',
      )
      this.#failed.push(tracked)
      stream.destroy()
      tracker.remove(tracked)
    }
    return this.#whileParking(park(stream, tracked, taken).then(parked, failed))
  }

  #whileParking(work: Promise<void>): Promise<void> {
    const parking = work.finally(() => this.#parking.delete(parking))
    this.#parking.add(parking)
    return parking
  }
}

export interface OlderResponse {
  readonly ageMs: number
  /** Also count the responses of unknown length to a GET, for which no move waits. Event streams never count. */
  readonly withDownloads: boolean
}

export function hasOlderResponse(connections: readonly Tracked[], wanted: OlderResponse): boolean {
  const counts = (each: Exchange): boolean =>
    each.ageMs > wanted.ageMs && (isAwaited(each) || (wanted.withDownloads && hasEndToCome(each)))
  return connections.some((tracked) => httpOf(tracked)?.exchanges.some(counts))
}

export function httpOf({ stream }: Tracked): Http1Connection | Http2Connection | undefined {
  const handler = stream && handlerOf(stream)
  const isHttp = handler instanceof Http1Connection || handler instanceof Http2Connection
  return isHttp ? handler : undefined
}

function connectionOf(socket: Duplex): Duplex {
  return socket instanceof TunnelEnd ? socket.connection : socket
}

/** Its response may never end. */
function isStream(http: Http1Connection | Http2Connection): boolean {
  return http instanceof Http1Connection && http.exchanges.some(isEndless)
}

/** A streamed response to a POST, such as that of a language model, has an end, and its client cannot ask again. */
function isEndless(exchange: Exchange): boolean {
  const { head } = exchange
  return exchange.isStream && (head.method === 'GET' || head.carriesMessages)
}

/** Also true of a download of unknown length. */
function hasEndToCome(exchange: Exchange): boolean {
  return !exchange.isOver && !exchange.isEndless && !exchange.head.carriesMessages
}

function isAwaited(exchange: Exchange): boolean {
  return !exchange.isOver && !isEndless(exchange)
}

/** An upgraded connection to an upstream, or one of a TCP listener. Raw connections to workers have a session. */
function isTunnel(tracked: Tracked): boolean {
  if (tracked.hasUpstreams) return true
  return httpOf(tracked) === undefined && handlerOf(tracked.stream!) !== undefined
}

function kindOfShed(tracked: Tracked): EndedKind {
  if (httpOf(tracked) instanceof Http2Connection) return 'http2'
  return 'encrypted' in tracked.stream! ? 'tls' : 'other'
}

function kindOfLeft(tracked: Tracked): EndedKind {
  const http = httpOf(tracked)
  if (http === undefined) return isTunnel(tracked) ? 'tunnel' : 'other'
  return isStream(http) ? 'stream' : 'response'
}

/** `isDone` gets the time so far. */
async function poll(timeoutMs: number, isDone: (ms: number) => boolean): Promise<void> {
  const startMs = performance.now()
  for (let ms = 0; ; ms = performance.now() - startMs) {
    const askedMs = performance.now()
    if (isDone(ms) || ms >= timeoutMs) return
    // With many connections, a look at all of them takes time from their clients.
    await sleep(Math.max(POLL_MS, 4 * (performance.now() - askedMs)))
  }
}
