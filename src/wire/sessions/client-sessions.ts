/**
 * Sessions between clients and workers. The WebSocket or raw connection of the client ends here,
 * and its messages travel over one link per host (`session-frames.ts`). When the worker moves or
 * its host fails, the session attaches to the new host. The client only sees a delay.
 */
import { AriesError, forClient, fromBody, toAriesError } from '../../base/errors.ts'
import { parseWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Sampler } from '../../sickness/sampler.ts'
import type { OwnerAddress } from '../headers.ts'
import type { Links } from '../links.ts'
import { type FailedAttempt, OwnerSearch } from '../owner-search.ts'
import type { Owners } from '../owners.ts'
import {
  type ClientEnd,
  type ClientHandlers,
  ClientSession,
  HostSessionLink,
  type MovedSession,
  type Opening,
} from './client-session.ts'
import type { Frame, PlainAnswer, SessionId, SessionPlace } from './session-frames.ts'

interface SessionsDeps {
  readonly log: Pick<Logger, 'info' | 'error'>
  readonly links: Links
  readonly owners: Owners
  readonly stats: SessionsStats
  /** Draws samples of the messages to a node. */
  readonly samplerOf?: (node: string) => Sampler
}

export interface SessionsStats {
  /** Open now, opened so far, and how often one was attached to another host. */
  sessions: number
  sessionsTotal: number
  rehomed: number
}

export interface SessionsLimits {
  readonly connectionsMax: number
  readonly connectTimeoutMs: number
  /** Longest time that a session may be without a host. */
  readonly ownerTimeoutMs: number
}

type FrameOf<T extends Frame['type']> = Extract<Frame, { type: T }>

type AcceptMoved = (handlers: ClientHandlers, session: ClientSession) => ClientEnd | undefined

const DISMISS_TICK_MS = 100
/** Most ended sessions to remember, because a `moved` frame for them may still arrive. */
const RECENTLY_ENDED_MAX = 1_000

export class ClientSessions {
  readonly #deps: SessionsDeps
  #limits: SessionsLimits
  readonly #hello: FrameOf<'hello'>
  readonly #sessions = new Map<SessionId, ClientSession>()
  /** One for each host with a session, by its address. */
  readonly #links = new Map<string, HostSessionLink>()
  readonly #recentlyEnded = new Map<SessionId, readonly [code: number, reason: string]>()
  /** Including those whose session has ended. */
  readonly #clients = new Set<ClientEnd>()
  #onNoClients: () => void = () => {}
  #count = 0
  #stopping = false

  constructor(deps: SessionsDeps, init: Omit<FrameOf<'hello'>, 'type'>, limits: SessionsLimits) {
    this.#deps = deps
    this.#limits = limits
    this.#hello = { type: 'hello', ...init }
  }

  setLimits(limits: SessionsLimits): void {
    this.#limits = limits
  }

  get size(): number {
    return this.#sessions.size
  }

  /** How many more sessions it takes. */
  get room(): number {
    return this.#limits.connectionsMax - this.#sessions.size
  }

  get front(): string {
    return this.#hello.front
  }

  /** Why no session can be opened now. */
  fault(): AriesError | undefined {
    if (this.#stopping) return new AriesError('ARIES_E_NO_TARGET', 'the front is stopping')
    if (this.#sessions.size >= this.#limits.connectionsMax) {
      return limitError(
        'front.connectionsMax',
        'ARIES_E_OVERLOADED',
        `${this.#sessions.size} sessions are open already (front.connectionsMax)`,
      )
    }
    return undefined
  }

  /** Call `clientClosed` if the client disconnects before the session is accepted. */
  open(id: WorkerId, opening: Opening): ClientSession {
    const sid = opening.resume?.sid ?? this.#newSid()
    const earlier = this.#sessions.get(sid)
    const session = new ClientSession(sid, id, opening)
    if (earlier) this.#endEarlier(earlier)
    this.#sessions.set(sid, session)
    void this.#locate(session)
    return session
  }

  #newSid(): SessionId {
    this.#count += 1
    const { front, shard, boot } = this.#hello
    return `${front}.${shard}.${boot.toString(36)}.${this.#count}`
  }

  /** The client resumes its session here before its last connection was found dead. */
  #endEarlier(earlier: ClientSession): void {
    this.#finish(earlier)
    earlier.client?.close(1006, '')
  }

  values(): Iterable<ClientSession> {
    return this.#sessions.values()
  }

  /** Detaches the session from this front, so that another end can attach to it. */
  handOver(session: ClientSession): SessionPlace {
    const { sid, worker } = session
    if (!session.isLeaving) session.link?.send({ type: 'detach', sid })
    this.#finish(session)
    return { worker, sid }
  }

  /** Makes the hosts keep what they have for these sessions. Resolves when all that they sent before is delivered. */
  async prepareHandOver(sessions: readonly ClientSession[]): Promise<void> {
    const last = new Map<HostSessionLink, ClientSession>()
    for (const session of sessions) {
      if (session.link === undefined) continue
      session.isLeaving = true
      session.link.send({ type: 'detach', sid: session.sid })
      last.set(session.link, session)
    }
    await Promise.all(Array.from(last, ([link, session]) => link.whenAnswered(session)))
  }

  /** Goes on with the session of a client whose connection has moved here. `accept` makes its end at once. */
  adopt(moved: MovedSession, isResumable: boolean, accept: AcceptMoved): void {
    const { sid, worker, owner } = moved
    const session: ClientSession = new ClientSession(sid, parseWorkerId(worker), {
      request: { url: '', headers: [] },
      accept: (handlers) => accept(handlers, session),
      refuse: () => {},
    })
    session.isResumable = isResumable
    session.continueFrom(moved)
    const earlier = this.#sessions.get(sid)
    if (earlier) this.#endEarlier(earlier)
    this.#sessions.set(sid, session)
    if (owner) this.#deps.owners.learn(worker, owner)
    this.#accept(session, { type: 'accept', sid, protocol: '' })
    void this.#locate(session)
  }

  /** Ends the session with 1012, after which its client may connect again. */
  dismissOne(session: ClientSession, reason: string): void {
    this.#end(session, 1012, reason)
  }

  /** Gossip found the node dead. TCP may notice it much later. */
  nodeDown(node: string): void {
    const lost = [...this.#links.values()].filter((link) => link.node === node)
    for (const link of lost) {
      link.isDown = true
      link.destroy(`node ${node} is down`)
    }
  }

  #linkTo(owner: OwnerAddress): HostSessionLink {
    const key = `${owner.host}:${owner.port}`
    const existing = this.#links.get(key)
    if (existing !== undefined) return existing
    const link = new HostSessionLink({
      links: this.#deps.links,
      to: owner,
      hello: this.#hello,
      sampler: this.#deps.samplerOf?.(owner.node),
      connectTimeoutMs: this.#limits.connectTimeoutMs,
      onFrame: (from, frame) => this.#frame(from, frame),
      onClosed: (closed, why) => {
        if (this.#links.get(key) === closed) this.#links.delete(key)
        this.#linkClosed(closed, why)
      },
    })
    this.#links.set(key, link)
    return link
  }

  /**
   * Closes the WebSockets with 1012 when another process has taken over new clients, evenly over
   * `spreadMs`, so that they do not reconnect all at once. `close` follows.
   */
  async dismiss(spreadMs: number): Promise<void> {
    const untilMs = performance.now() + spreadMs
    while (!this.#stopping) {
      const open = [...this.#sessions.values()].filter(
        (each) => each.client?.receivesCloseCodes === true,
      )
      const leftMs = untilMs - performance.now()
      const share = leftMs <= 0 ? open.length : (open.length * DISMISS_TICK_MS) / leftMs
      // A client would miss the reply to a message that is under way. So it goes only when the even spread needs that.
      const { idle = [], busy = [] } = Object.groupBy(open, (each) =>
        each.hasUnacked ? 'busy' : 'idle',
      )
      const count = idle.length >= share ? Math.ceil(share) : Math.floor(share)
      for (const session of [...idle, ...busy].slice(0, count))
        this.#end(session, 1012, 'the front is replaced')
      if (leftMs <= 0) return
      await new Promise((resolve) => setTimeout(resolve, DISMISS_TICK_MS))
    }
  }

  /** Closes all clients with 1001 and informs the hosts. Disconnects remaining clients after `graceMs`. */
  async close(graceMs: number): Promise<void> {
    this.#stopping = true
    const open = [...this.#sessions.values()]
    for (const session of open) {
      if (session.opening !== undefined) {
        this.#fail(session, new AriesError('ARIES_E_NO_TARGET', 'the front is stopping'))
        continue
      }
      // A client that can take up its session finds another front.
      this.#end(session, session.isResumable ? 1012 : 1001, 'the front is stopping')
    }
    const cutTimer = setTimeout(() => {
      for (const client of this.#clients) client.close(1006, '')
    }, graceMs)
    await new Promise<void>((resolve) => {
      this.#onNoClients = resolve
      if (this.#clients.size === 0) resolve()
    })
    clearTimeout(cutTimer)
    for (const link of this.#links.values()) link.end()
    this.#links.clear()
  }

  /** `next`: the owner after a failed attempt. */
  async #locate(session: ClientSession, next?: Promise<OwnerAddress>): Promise<void> {
    const { owners } = this.#deps
    const isOpen = session.opening === undefined
    try {
      const owner =
        next === undefined
          ? (owners.get(session.worker) ?? (await owners.resolve(session.id)))
          : await next
      if (!session.hasEnded) this.#attach(session, owner)
    } catch (thrown) {
      if (session.hasEnded) return
      const error = toAriesError(thrown)
      if (error.code === 'ARIES_E_STORE') session.search?.onStoreAway()
      // A connected client cannot receive an HTTP status that asks it to retry, so retry here.
      if (isOpen && error.status === 503) this.#retry(session, 'unsent')
      else this.#fail(session, error)
    }
  }

  #attach(session: ClientSession, owner: OwnerAddress): void {
    if (session.opening === undefined) this.#deps.stats.rehomed += 1
    session.attach(this.#linkTo(owner), owner)
    if (session.clientClose !== undefined && !session.hasUnacked) this.#closeAtHost(session)
  }

  #linkClosed(link: HostSessionLink, why: string): void {
    if (link.sessions.size === 0) return
    const sessions = [...link.sessions]
    this.#deps.log.info({ node: link.node, sessions: sessions.length, why }, 'session link lost')
    for (const session of sessions) {
      if (!link.wasOpen || link.isDown || session.mayRetry()) {
        this.#retry(session, link.wasOpen ? 'lost' : 'unsent')
        continue
      }
      session.detach()
      const what = session.opening ? 'opened the session' : 'handled a message of the client'
      const message = `the link to the host process of ${link.node} broke while it ${what}: that process has died, or the network to it is bad`
      const error = new AriesError('ARIES_E_PROCESS_DIED', message)
      limitReached('fixed.sessionCrashes', message)
      // After 1012 the client would resume its session and send the message again.
      if (session.isResumable && !session.opening)
        this.#end(session, 1011, forClient(error).message)
      else this.#fail(session, error)
    }
  }

  /** Looks for the owner again, after one refused the session or lost it. */
  #retry(session: ClientSession, how: FailedAttempt['how'], namedOwner?: OwnerAddress): void {
    session.detach()
    const { ownerTimeoutMs } = this.#limits
    const failed: FailedAttempt = { owner: session.owner, how, namedOwner }
    session.search ??= new OwnerSearch(this.#deps.owners, session.id)
    const next = session.search.next(failed, ownerTimeoutMs, session.opening === undefined)
    if (next !== undefined) {
      void this.#locate(session, next)
      return
    }
    const message = `${session.worker}: no owner accepted the session within ${ownerTimeoutMs} ms (front.ownerTimeoutMs)`
    this.#fail(session, limitError('front.ownerTimeoutMs', 'ARIES_E_TIMEOUT', message))
  }

  #frame(link: HostSessionLink, frame: Frame): void {
    if (frame.type === 'moved') {
      this.#moved(link, frame)
      return
    }
    if (!('sid' in frame))
      throw new Error(
        `protocol error: a host process sent a ${frame.type} frame, which a front does not accept`,
      )
    const session = this.#sessions.get(frame.sid)
    // Ignore late frames: from a host that the session has left, or for a client that has left.
    if (session === undefined || session.link !== link) return
    // Until the host answers a resume, its frames are for the earlier connection. It sends the messages again.
    if (session.resume && frame.type !== 'accept' && frame.type !== 'refuse') return
    if (frame.type !== 'refuse') session.search = undefined
    if (frame.type === 'accept') this.#accept(session, frame)
    else if (frame.type === 'refuse') this.#refused(session, frame)
    else if (frame.type === 'message') this.#deliver(session, frame)
    else if (frame.type === 'relay-pings') session.relayPings()
    else if (frame.type === 'ping') session.client?.ping?.(frame.data)
    else if (frame.type === 'ack') {
      session.acknowledged(frame.n)
      if (session.clientClose !== undefined && !session.hasUnacked) this.#closeAtHost(session)
    } else if (frame.type === 'close') {
      this.#finish(session)
      session.client?.close(frame.code, frame.reason)
    } else
      throw new Error(
        `protocol error: a host process sent a ${frame.type} frame, which a front does not accept`,
      )
  }

  #accept(session: ClientSession, { protocol, headers, goesOn }: FrameOf<'accept'>): void {
    const { opening, earlyCloseCode } = session
    if (opening === undefined) return
    const node = this.#nodeOf(session)
    if (goesOn) {
      session.detach()
      this.#sessions.delete(session.sid)
      session.continueAs(goesOn.sid, parseWorkerId(goesOn.worker))
      this.#sessions.set(session.sid, session)
    }
    session.opening = undefined
    const { stats } = this.#deps
    const client = opening.accept(
      {
        data: (data) => {
          if (session.clientClose === undefined && !session.hasEnded) session.take(data)
        },
        closed: (code, reason) => {
          stats.sessions -= 1
          if (session.client) this.#clients.delete(session.client)
          if (this.#clients.size === 0) this.#onNoClients()
          this.clientClosed(session, code, reason)
        },
      },
      {
        protocol,
        headers,
        node,
        sid: session.sid,
        resumes: session.resume !== undefined,
      },
    )
    session.client = client
    session.resume = undefined
    if (client === undefined) this.clientClosed(session, earlyCloseCode, '')
    else {
      stats.sessions += 1
      stats.sessionsTotal += 1
      this.#clients.add(client)
    }
    if (goesOn) void this.#locate(session)
  }

  #deliver(session: ClientSession, frame: FrameOf<'message'>): void {
    if (!session.deliver(frame.n, frame.data)) {
      this.#deps.log.error(
        { sid: session.sid, n: frame.n },
        'a message from a worker to its client is missing, so the connection is closed with code 1011',
      )
      this.#end(session, 1011, 'a message was lost')
    } else if (session.isTooSlow(frame.data.length)) {
      limitReached('fixed.slowClient', `a client of ${session.worker} read too slowly`)
      this.#end(session, 1013, 'the client reads too slowly')
    }
  }

  #refused(session: ClientSession, frame: FrameOf<'refuse'>): void {
    const { status, reason, owner, again, answer, error } = frame
    const isElsewhere =
      session.opening !== undefined && !session.resume && status === 421 && answer === undefined
    if (owner !== undefined || again === true || isElsewhere) {
      this.#retry(session, 'not-owner', owner)
      return
    }
    if (session.opening === undefined) {
      this.#end(session, 1012, 'the session was lost')
      return
    }
    if (session.resume?.isEnd === true) {
      this.#refuse(
        session,
        410,
        new AriesError(
          'ARIES_E_BAD_REQUEST',
          'the session has ended, so the connection to the worker is closed',
        ),
      )
      return
    }
    if (session.resume) {
      this.#sessions.delete(session.sid)
      session.restart(this.#newSid())
      this.#sessions.set(session.sid, session)
      void this.#locate(session)
      return
    }
    const code = status >= 500 ? 'ARIES_E_NO_TARGET' : 'ARIES_E_BAD_REQUEST'
    const packed = error && fromBody({ error })
    this.#refuse(session, status, packed ?? new AriesError(code, reason), answer, error?.thrown)
  }

  #moved(link: HostSessionLink, { sids, worker, owner }: FrameOf<'moved'>): void {
    this.#deps.owners.learn(worker, owner)
    for (const sid of sids) {
      const session = this.#sessions.get(sid)
      if (session?.link === link) {
        session.search = undefined
        this.#attach(session, owner)
      } else if (session === undefined) {
        const [code, reason] = this.#recentlyEnded.get(sid) ?? [1006, '']
        this.#linkTo(owner).send({ type: 'close', sid, code, reason })
      }
    }
  }

  /** The client has disconnected. The host learns it after it has applied the earlier messages. */
  clientClosed(session: ClientSession, code: number, reason: string): void {
    if (session.hasEnded || session.clientClose !== undefined) return
    session.clientClose = [code, reason]
    const isBetweenHosts = session.opening === undefined && session.link === undefined
    if (!this.#stopping && (session.hasUnacked || isBetweenHosts)) {
      const timer = setTimeout(() => this.#closeAtHost(session), this.#limits.ownerTimeoutMs)
      timer.unref()
      return
    }
    this.#closeAtHost(session)
  }

  #closeAtHost(session: ClientSession): void {
    if (session.hasEnded) return
    const [code, reason] = session.clientClose ?? [1006, '']
    session.link?.send({ type: 'close', sid: session.sid, code, reason })
    this.#recentlyEnded.set(session.sid, [code, reason])
    if (this.#recentlyEnded.size > RECENTLY_ENDED_MAX)
      this.#recentlyEnded.delete(this.#recentlyEnded.keys().next().value!)
    this.#finish(session)
    session.client?.ended?.()
  }

  #end(session: ClientSession, code: number, reason: string): void {
    // A client that leaves by itself keeps its own code, which the host may not know yet.
    if (session.clientClose === undefined && session.client?.isLeaving) return
    session.clientClose ??= [code, reason]
    this.#closeAtHost(session)
    session.client?.close(code, reason)
  }

  /**
   * Ends a session that no host accepts: with an HTTP error while it opens, else with 1012, after
   * which the client may reconnect.
   */
  #fail(session: ClientSession, error: AriesError): void {
    if (session.opening !== undefined) this.#refuse(session, error.status, error)
    else this.#end(session, 1012, forClient(error).message)
  }

  #refuse(
    session: ClientSession,
    status: number,
    error: AriesError,
    answer?: PlainAnswer,
    thrown?: Uint8Array,
  ): void {
    const { opening } = session
    const node = this.#nodeOf(session)
    session.opening = undefined
    this.#finish(session)
    opening?.refuse(status, error, { node, answer, thrown })
  }

  /** The node that accepted or refused the session, else this front. */
  #nodeOf(session: ClientSession): string {
    return session.link?.node ?? this.front
  }

  #finish(session: ClientSession): void {
    session.hasEnded = true
    session.detach()
    this.#sessions.delete(session.sid)
  }
}
