/** The connections of one shard at an address that is about to move. Its methods are called in their order. */
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { TLSSocket } from 'node:tls'
import type { EndedKind } from '../../admin/address-info.ts'
import type { Logger } from '../../base/log.ts'
import { handlerOf } from '../../net/sockets.ts'
import type { ClientSession } from '../../wire/sessions/client-session.ts'
import { Http1Connection } from '../forward/http1-client.ts'
import { Http2Connection } from '../forward/http2-client.ts'
import { TunnelEnd } from '../forward/http2-tunnel-end.ts'
import { type Content, isSettled, type Owners, type Parked, park, takeSession } from './parked.ts'
import type { Tracked, Tracker } from './tracker.ts'

const POLL_MS = 10
/** Handshakes of TCP that have begun are complete after this, and the last bytes of closed connections have arrived. */
const ROUND_TRIP_MS = 200
/** A client that is busy gets a response in this time, which tells it to connect again. */
const LAST_RESPONSE_MS = 500
/** A host that takes longer may close a session whose last messages then reach no front. */
const HOSTS_TIMEOUT_MS = 2_000
const REASON = 'the address moves to another front'

export interface ParkedHere extends Parked {
  readonly tracked: Tracked
}

interface DepartureDeps extends Owners {
  readonly tracker: Tracker
  readonly log: Logger
}

export class Departure {
  readonly parked: ParkedHere[] = []
  readonly #deps: DepartureDeps
  readonly #address: string
  readonly #canMove: boolean
  /** Connections that were told to end. */
  readonly #shed = new Map<Tracked, EndedKind>()
  /** Connections that are parked after their running request. */
  readonly #leaving = new Map<Tracked, Http1Connection>()
  readonly #parking: Promise<void>[] = []
  #failed = 0

  /** `canMove`: connections can follow the address. */
  constructor(deps: DepartureDeps, address: string, canMove: boolean) {
    this.#deps = deps
    this.#address = address
    this.#canMove = canMove
  }

  /** Waits for the responses that are running now, while all clients are served as usual. */
  async awaitResponses(timeoutMs: number): Promise<void> {
    let running = this.#open().flatMap((tracked) => httpOf(tracked)?.exchanges ?? [])
    await poll(timeoutMs, () => {
      running = running.filter(({ isOver, isStream }) => !isOver && !isStream)
      return running.length === 0
    })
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

  /** Parks each HTTP/1 connection when its response is sent, and waits for all that is about to begin or to end. */
  async settle(timeoutMs: number): Promise<void> {
    let waiting = this.#open()
    await poll(timeoutMs, () => {
      const sessions = this.#shedNew()
      waiting = waiting.filter((tracked) => this.#isUnsettled(tracked, sessions))
      return waiting.length === 0
    })
  }

  /** Parks the sessions. Afterwards, no connection is parked any more. */
  async park(): Promise<void> {
    const { sessions } = this.#deps
    this.#stay()
    const moving = this.#sessions().filter(([each, one]) => this.#mayMove(each) && isSettled(one))
    const prepared = sessions.prepareHandOver(moving.map(([, session]) => session))
    await Promise.race([prepared, sleep(HOSTS_TIMEOUT_MS, undefined, { ref: false })])
    for (const [tracked, session] of moving) {
      if (tracked.stream && isSettled(session)) this.#park(tracked, takeSession(sessions, session))
    }
    await this.stop()
  }

  /** Resolves when `parked` is complete. */
  async stop(): Promise<void> {
    this.#stay()
    await Promise.all(this.#parking)
  }

  /** The connections that were shed or lost, and those that are still here and end with the move. */
  ended(): EndedKind[] {
    const left = this.#open().flatMap((each) => (this.#shed.has(each) ? [] : [kindOfLeft(each)]))
    return [...this.#shed.values(), ...left, ...Array<EndedKind>(this.#failed).fill('other')]
  }

  #open(): Tracked[] {
    return this.#deps.tracker.at(this.#address)
  }

  /** The open sessions, each with the connection that carries it. */
  #sessions(): [Tracked, ClientSession][] {
    const found: [Tracked, ClientSession][] = []
    for (const session of this.#deps.sessions.values()) {
      const socket = session.client?.socket
      const tracked = socket && this.#deps.tracker.of(connectionOf(socket))
      if (tracked?.ends.address === this.#address) found.push([tracked, session])
    }
    return found
  }

  #mayMove(tracked: Tracked): boolean {
    if (!this.#canMove || tracked.stream instanceof TLSSocket) return false
    const http = httpOf(tracked)
    return http === undefined || (http instanceof Http1Connection && !http.peer.hasLogins)
  }

  /** Returns the sessions. */
  #shedNew(): Map<Tracked, ClientSession> {
    for (const tracked of this.#open()) {
      const http = httpOf(tracked)
      if (!http || this.#shed.has(tracked) || this.#mayMove(tracked) || isStream(http)) continue
      this.#shed.set(tracked, kindOfShed(tracked))
      http.dismiss(true)
    }
    const sessions = this.#sessions()
    for (const [tracked, session] of sessions) {
      if (this.#mayMove(tracked)) continue
      this.#shed.set(tracked, kindOfShed(tracked))
      this.#deps.sessions.dismissOne(session, REASON)
    }
    return new Map(sessions)
  }

  #isUnsettled(tracked: Tracked, sessions: Map<Tracked, ClientSession>): boolean {
    if (tracked.stream === undefined) return false
    const http = httpOf(tracked)
    if (http !== undefined && isStream(http)) return false
    if (this.#shed.has(tracked)) {
      if (http instanceof Http1Connection) http.dismiss(false)
      return true
    }
    if (http instanceof Http1Connection && !this.#leaving.has(tracked)) {
      this.#leaving.set(tracked, http)
      http.leave((unread) => {
        this.#leaving.delete(tracked)
        this.#park(tracked, [{ kind: 'http1' }, unread ? [unread] : []])
      })
      return tracked.stream !== undefined
    }
    const session = sessions.get(tracked)
    return session ? !isSettled(session) : !isTunnel(tracked)
  }

  #stay(): void {
    for (const http of this.#leaving.values()) http.leave(undefined)
    this.#leaving.clear()
  }

  #park(tracked: Tracked, taken: [Content, Buffer[]]): void {
    const { tracker, log } = this.#deps
    const stream = tracked.stream!
    tracker.setStream(tracked, undefined)
    const parked = (found: Parked | undefined): void => {
      if (found) this.parked.push({ ...found, tracked })
      else tracker.remove(tracked)
    }
    const failed = (err: unknown): void => {
      log.warn({ err, client: tracked.ends.client }, 'a connection could not be moved')
      this.#failed++
      stream.destroy()
      tracker.remove(tracked)
    }
    this.#parking.push(park(stream, tracked, taken).then(parked, failed))
  }
}

function httpOf({ stream }: Tracked): Http1Connection | Http2Connection | undefined {
  const handler = stream && handlerOf(stream)
  const isHttp = handler instanceof Http1Connection || handler instanceof Http2Connection
  return isHttp ? handler : undefined
}

function connectionOf(socket: Duplex): Duplex {
  return socket instanceof TunnelEnd ? socket.connection : socket
}

/** Its response may never end. */
function isStream(http: Http1Connection | Http2Connection): boolean {
  return http instanceof Http1Connection && http.exchanges[0]?.isStream === true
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
