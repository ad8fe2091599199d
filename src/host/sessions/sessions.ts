/** The host's side of the session links: routes frames to the sessions of its workers. */

import { timingSafeEqual } from 'node:crypto'
import type { Duplex } from 'node:stream'
import { AriesError, forClient, requestIdIn, toAriesError } from '../../base/errors.ts'
import { parseWorkerId } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import { type OwnerAddress, schemeOf } from '../../wire/headers.ts'
import type { Frame, SessionId } from '../../wire/sessions/session-frames.ts'
import { setSentTarget } from '../../worker/request.ts'
import { operatorMail } from '../worker/lifecycle-mail.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { offeredProtocols } from '../worker/sessions/attached.ts'
import type { CarriedSession, FrontIdentity } from '../worker/sessions/carried.ts'
import { OpenMail } from '../worker/sessions/open-mail.ts'
import type { Link } from '../worker/sessions/outbox.ts'
import type { WorkerSession } from '../worker/sessions/session.ts'
import { forgetLog, hasLog } from '../worker/sessions/session-log.ts'
import { TcpSession } from '../worker/sessions/tcp-session.ts'
import { WebSocketSession } from '../worker/sessions/web-socket-session.ts'
import type { WorkerTable } from '../worker/worker-table.ts'
import { AsleepSessions } from './asleep-sessions.ts'
import { restoreSessions } from './saved-sessions.ts'
import { SessionLink } from './session-link.ts'

export const SESSION_PROTOCOL = 'aries-session'
/** How long a session without a link waits for its front to attach again. */
const DETACHED_MS_MAX = 10_000
/** The same for a client that can connect again by itself. */
const RECONNECT_MS_MAX = 60_000
/** After these close codes a client may connect again. */
const CONNECTION_LOST_CODES: ReadonlySet<number> = new Set([1006, 1012])
/** Waiting messages of one session. A front sends at most half as many without an acknowledgement. */
const UNAPPLIED_MAX = 2_048
const SESSIONS_MAX = 200_000
const SID_LENGTH_MAX = 200
/** RFC 6455, 7.4.1: closed without a close frame. */
const ABNORMAL_CLOSURE = 1006

type FrameOf<T extends Frame['type']> = Extract<Frame, { type: T }>

interface HostSessionsDeps {
  readonly table: WorkerTable
  readonly clock: Clock
  readonly log: Logger
}

export class HostSessions {
  readonly #deps: HostSessionsDeps
  readonly #messageBytesMax: number
  readonly #sessions = new Map<SessionId, WorkerSession>()
  readonly #links = new Set<SessionLink>()
  /** Sessions that had no link at the last check. */
  readonly #detached = new Set<WorkerSession>()
  /** Sessions that the worker has closed while they had no link. The close frame is sent when a front attaches. */
  readonly #unsentCloses = new Map<SessionId, WorkerSession>()
  readonly #asleep = new AsleepSessions()
  /** Frames for workers that are being woken. */
  readonly #queuedFrames = new Map<string, [link: SessionLink, frame: Frame][]>()
  /** Sessions whose worker is being woken, with the link that requested it. */
  readonly #waking = new Map<SessionId, SessionLink>()
  bytes = 0

  constructor(deps: HostSessionsDeps, init: { messageBytesMax: number }) {
    this.#deps = deps
    this.#messageBytesMax = init.messageBytesMax
  }

  /** Number of sessions and links. */
  get connections(): number {
    return this.#sessions.size + this.#asleep.size + this.#links.size
  }

  connect(socket: Duplex): void {
    const handlers = {
      frame: (from: SessionLink, frame: Frame) => this.#frame(from, frame),
      closed: (from: SessionLink) => this.#linkClosed(from),
      bytes: (bytes: number) => {
        this.bytes += bytes
      },
    }
    this.#links.add(new SessionLink(socket, handlers))
  }

  /** Adds the sessions of a worker that has moved here. Their fronts will attach to them. */
  add(worker: OpenWorker, carried: readonly CarriedSession[]): void {
    const { log } = worker.sessions
    const sids = new Set(carried.map(({ sid }) => sid))
    for (const session of worker.sessions.values()) {
      if (!sids.has(session.id)) worker.sessions.remove(session)
    }
    for (const one of carried) {
      const found = this.#sessions.get(one.sid)
      if (found?.worker === worker) {
        // Already restored from the log, which moves with the state.
        if (found.isAt(one)) continue
        worker.sessions.remove(found)
      }
      const session = this.#restore(worker, one)
      if (log && session instanceof WebSocketSession) log.registerUnlogged(session)
    }
    if (log?.isOutdated) setImmediate(() => worker.sessions.renewLog())
  }

  /** Restores the sessions that the worker's previous host has left in its state, if any. */
  restoreAll(worker: OpenWorker): void {
    const { log } = worker.sessions
    this.#trackRemovals(worker)
    const links = this.#asleep.take(worker.name)
    for (const { no, carried, pendingClose } of log?.read(worker.state) ?? []) {
      const session = this.#restore(worker, carried)
      const link = links.get(session.id)
      if (link) session.wake(link)
      else session.isOrphan = true
      if (session instanceof WebSocketSession) log?.register(session, no)
      session.pendingClose = pendingClose
      if (pendingClose) session.closing = true
    }
    if (!log && hasLog(worker.state)) {
      const forget = (): void => forgetLog(worker.state)
      const mail = operatorMail(worker, this.#deps.clock.nowMs(), forget, () => undefined)
      setImmediate(() => worker.offer(mail, true))
    }
    const saved = restoreSessions(worker, this.#deps.clock.nowMs())
    for (const one of saved ?? []) this.#restore(worker, one)
  }

  #restore(worker: OpenWorker, carried: CarriedSession): WorkerSession {
    const session = this.#create(carried, worker)
    worker.sessions.add(session)
    this.#sessions.set(session.id, session)
    this.#detached.add(session)
    // The handlers are called after `start`, when all sessions of the worker are restored.
    queueMicrotask(() => {
      if (this.#sessions.get(session.id) !== session) return
      if (carried.left) worker.sessions.onClosed(session, ...carried.left)
      else if (session instanceof TcpSession) session.checkDrain()
    })
    return session
  }

  #create(carried: CarriedSession, worker: OpenWorker): WorkerSession {
    const nowMs = this.#deps.clock.nowMs()
    if (!('tcp' in carried)) return WebSocketSession.fromCarried(carried, worker, nowMs)
    return TcpSession.fromCarried(carried, worker, nowMs)
  }

  /** The worker fell asleep with open sessions. A frame for one of them wakes it. */
  onAsleep(worker: OpenWorker): void {
    this.#asleep.add(worker.name, worker.sessions.values())
    for (const { id } of worker.sessions.values()) this.#sessions.delete(id)
  }

  /** A sleeping worker is no longer here. Its fronts have to search for it. */
  redirectAsleep(worker: string): void {
    redirect(this.#asleep.take(worker))
  }

  /** The worker has moved. Informs its fronts after the last message from this host. */
  onMoved(worker: OpenWorker, owner: OwnerAddress): void {
    const byLink = new Map<Link, SessionId[]>()
    for (const session of worker.sessions.values()) {
      if (session.link) {
        const sids = byLink.get(session.link)
        if (sids) sids.push(session.id)
        else byLink.set(session.link, [session.id])
      }
      this.#sessions.delete(session.id)
      session.link = undefined
    }
    for (const [link, sids] of byLink) {
      link.send({ type: 'moved', sids, worker: worker.name, owner })
    }
  }

  /** The worker is no longer here and its new owner is unknown. Its sessions end. */
  abandon(worker: OpenWorker, reason: string): void {
    for (const session of worker.sessions.values()) {
      worker.sessions.abandon(session, reason)
    }
  }

  /** Ends sessions whose front has not reconnected in time. */
  sweep(): void {
    const nowMs = this.#deps.clock.nowMs()
    for (const link of this.#links) link.check(nowMs)
    for (const session of this.#detached) {
      const beforeMs = nowMs - (session.secret ? RECONNECT_MS_MAX : DETACHED_MS_MAX)
      const isGone = this.#sessions.get(session.id) !== session
      if (isGone || session.link || session.left) this.#detached.delete(session)
      else if (session.detachedMs < beforeMs)
        session.worker.sessions.onClosed(session, ABNORMAL_CLOSURE, 'front lost')
    }
    for (const [sid, { detachedMs }] of this.#unsentCloses) {
      if (detachedMs < nowMs - DETACHED_MS_MAX) this.#unsentCloses.delete(sid)
    }
  }

  end(): void {
    for (const link of this.#links) link.end()
  }

  #frame(link: SessionLink, frame: Frame): void {
    if (!link.front && frame.type !== 'hello')
      throw new Error('protocol error: a front sent a session frame before its hello')
    const asleep = 'sid' in frame ? this.#asleep.workerOf(frame.sid) : undefined
    if (asleep !== undefined) {
      if (frame.type !== 'ack') this.#wakeFor(asleep, link, frame)
      return
    }
    const handler = this.#handlers[frame.type]
    if (!handler)
      throw new Error(
        `protocol error: a host process does not accept ${frame.type} frames from a front`,
      )
    handler(link, frame as never)
  }

  readonly #handlers: {
    readonly [T in Frame['type']]?: (link: SessionLink, frame: FrameOf<T>) => void
  } = {
    hello: (link, frame) => this.#hello(link, frame),
    open: (link, frame) => this.#open(link, frame),
    attach: (link, frame) => this.#attach(link, frame),
    message: (link, frame) => this.#message(link, frame),
    ack: (_, { sid, n }) => this.#sessions.get(sid)?.acknowledged(n),
    ping: (_, { sid, data }) => this.#sessions.get(sid)?.pings?.receive('ping', data),
    pong: (_, { sid, data }) => this.#sessions.get(sid)?.pings?.receive('pong', data),
    close: (link, frame) => this.#close(link, frame),
    detach: (link, frame) => this.#detach(link, frame),
  }

  /** Handles the frame, and later ones for the same worker, when the worker is awake. */
  #wakeFor(worker: string, link: SessionLink, frame: Frame): void {
    const queued = this.#queuedFrames.get(worker)
    if (queued) {
      queued.push([link, frame])
      return
    }
    const frames: [link: SessionLink, frame: Frame][] = [[link, frame]]
    this.#queuedFrames.set(worker, frames)
    void this.#wake(worker).then((isOver) => {
      this.#queuedFrames.delete(worker)
      for (const [from, next] of frames) {
        if (!this.#links.has(from)) continue
        if (isOver) this.#frame(from, next)
        else if (next.type === 'attach') redirect([[next.sid, from]])
      }
    })
  }

  /** Returns whether the sleep is over. If not, the sessions stay, and their fronts have to attach again. */
  async #wake(worker: string): Promise<boolean> {
    try {
      await this.#deps.table.loadIfAsleep(worker)
      this.#deps.table.get(worker)
    } catch (error) {
      this.#deps.log.warn(
        { err: error, worker },
        'failed to wake the worker for a message of its client',
      )
    }
    const isOver = this.#deps.table.asleep(worker) === undefined
    redirect(isOver ? this.#asleep.take(worker) : this.#asleep.unlink(worker))
    return isOver
  }

  #hello(link: SessionLink, hello: FrameOf<'hello'>): void {
    const { front, shard, boot, takesPings, hasPredecessor } = hello
    link.front = { front, shard, boot }
    link.takesPings = takesPings === true
    if (hasPredecessor) return
    for (const session of this.#sessions.values()) {
      const fieldOf = session.front
      const isOld = fieldOf.front === front && fieldOf.shard === shard && fieldOf.boot < boot
      if (isOld && !session.left && !session.secret) {
        session.worker.sessions.onClosed(session, ABNORMAL_CLOSURE, 'front restarted')
      }
    }
  }

  #open(link: SessionLink, frame: FrameOf<'open'>): void {
    const { sid } = frame
    if (typeof sid !== 'string' || sid.length > SID_LENGTH_MAX)
      throw new Error('protocol error: a front sent an invalid session id')
    parseWorkerId(frame.worker)
    const existing = this.#sessions.get(sid)
    const loading = existing ? undefined : this.#deps.table.loadIfAsleep(frame.worker)
    if (loading) {
      this.#openAfter(loading, link, frame)
      return
    }
    const worker = this.#deps.table.get(frame.worker)
    const fault = worker && missingMethod(worker, frame.tcp ? 'tcp' : 'webSocket')
    if (existing) this.#reopen(link, existing)
    else if (!worker)
      refuse(link, sid, 421, 'not here', { owner: this.#deps.table.newOwnerOf(frame.worker) })
    else if (fault !== undefined) refuse(link, sid, 400, fault)
    else if (this.#sessions.size >= SESSIONS_MAX) {
      limitReached(
        'fixed.sessions',
        `a connection was refused, because the host process already has ${SESSIONS_MAX} sessions`,
      )
      refuse(link, sid, 503, 'too many sessions')
    } else this.#openNew(link, frame, worker)
  }

  /** Loads the worker first. Does nothing if the client disconnects in the meantime. */
  #openAfter(loading: Promise<void>, link: SessionLink, frame: FrameOf<'open'>): void {
    this.#waking.set(frame.sid, link)
    const isWanted = (): boolean => {
      const isLatest = this.#waking.get(frame.sid) === link
      if (isLatest) this.#waking.delete(frame.sid)
      return isLatest && this.#links.has(link)
    }
    loading
      .then(() => {
        if (isWanted()) this.#open(link, frame)
      })
      .catch((thrown: unknown) => {
        const error = toAriesError(thrown)
        const requestId = requestIdIn(frame.headers)
        this.#deps.log.warn(
          { err: error, worker: frame.worker, requestId },
          'a WebSocket or TCP connection to a worker was refused',
        )
        const { status, message } = forClient(error, requestId)
        if (this.#links.has(link)) refuse(link, frame.sid, status, message)
        this.#waking.delete(frame.sid)
      })
  }

  #openNew(link: SessionLink, frame: FrameOf<'open'>, worker: OpenWorker): void {
    this.#trackRemovals(worker)
    const session = this.#newSession(frame, link.front!, worker)
    session.link = link
    this.#sessions.set(session.id, session)
    const request = (): Request => openRequest(frame)
    const mail = new OpenMail(session, this.#deps.clock.nowMs(), request, frame.isCall)
    if (!worker.offer(mail))
      mail.fail(
        new AriesError(
          'ARIES_E_OVERLOADED',
          'the queue is full: too many events are waiting for this worker',
        ),
      )
  }

  #newSession(frame: FrameOf<'open'>, front: FrontIdentity, worker: OpenWorker): WorkerSession {
    const { sid: id, url, tcp, secret } = frame
    if (tcp) return new TcpSession({ ...tcp, id, front, worker })
    const requestId = requestIdIn(frame.headers)
    const offered = offeredProtocols(frame.headers)
    return new WebSocketSession({ id, url, front, worker, requestId, offered, secret })
  }

  /** The link was lost before the front received the response. */
  #reopen(link: SessionLink, session: WorkerSession): void {
    session.link = link
    if (!session.accepted) return
    link.send({ type: 'accept', sid: session.id, ...session.response })
    session.attach(link, 0)
  }

  #attach(link: SessionLink, { sid, worker, seen, secret }: FrameOf<'attach'>): void {
    const session = this.#sessions.get(sid)
    const closed = session?.owesClose ? session : this.#unsentCloses.get(sid)
    if (closed && secret === undefined) {
      this.#unsentCloses.delete(sid)
      closed.attach(link, seen)
      return
    }
    const isAllowed = secret === undefined || (session && isSame(session.secret, secret))
    if (session && !session.left && isAllowed && session.canFollow(seen)) {
      if (secret !== undefined) this.#reconnect(link, session)
      else if (session.front.front !== link.front!.front)
        session.worker.sessions.onOtherFront(session)
      session.front = link.front!
      session.isOrphan = false
      session.attach(link, seen)
      return
    }
    const owner = session ? undefined : this.#deps.table.newOwnerOf(worker)
    const again = !session && !this.#deps.table.has(worker)
    refuse(link, sid, 421, 'no such session', { owner, again })
  }

  /** The client has connected again, perhaps before its front noticed that the last connection was lost. */
  #reconnect(link: SessionLink, session: WorkerSession): void {
    const { id: sid } = session
    const reason = 'the client has connected again'
    if (session.link !== link) session.link?.send({ type: 'close', sid, code: 1000, reason })
    link.send({ type: 'accept', sid, protocol: session.protocol })
  }

  #message(link: SessionLink, { sid, n, data }: FrameOf<'message'>): void {
    const session = this.#sessions.get(sid)
    // The front sent this before it learned that the session has moved or ended.
    if (!session || session.closing) return
    if (n <= session.lastReceived) {
      if (n <= session.lastApplied) link.acknowledge(sid, session.lastApplied)
      return
    }
    if (n !== session.lastReceived + 1) {
      if (!session.worker.sessions.isDurable(session))
        throw new Error(
          `protocol error: message ${n} of the session ${sid} arrived out of order, after message ${session.lastReceived}`,
        )
      // In the meantime the worker has run code without durable sessions, which ignores the log.
      this.#end(session, 1012, 'messages were lost')
      return
    }
    // The limit does not apply to raw connections, because their chunks are not messages.
    if (data.length > this.#messageBytesMax && !(session instanceof TcpSession)) {
      limitReached('host.messageBytesMax', 'a message of a client to a worker was too large')
      this.#end(session, 1009, 'the message is too large')
    } else if (n - session.lastApplied > UNAPPLIED_MAX) {
      limitReached(
        'fixed.waitingMessages',
        'a worker did not handle the messages of a client fast enough',
      )
      this.#end(session, 1013, 'too many messages are waiting')
    } else {
      session.lastReceived = n
      session.worker.meter.ioBytes += data.length
      session.worker.meter.exchanged({ address: link.address }, data.length)
      session.worker.sessions.receive(session, n, data)
    }
  }

  #close(link: SessionLink, { sid, code, reason }: FrameOf<'close'>): void {
    this.#waking.delete(sid)
    const session = this.#sessions.get(sid)
    if (!session || session.left) return
    if (session.secret && CONNECTION_LOST_CODES.has(code)) {
      // The client may have connected again over another front.
      if (session.link !== link) return
      session.detach(this.#deps.clock.nowMs())
      this.#detached.add(session)
      return
    }
    session.link ??= link
    session.worker.sessions.onClosed(session, code, reason)
  }

  /** The client leaves this front. It may already be attached over another one. */
  #detach(link: SessionLink, { sid }: FrameOf<'detach'>): void {
    const session = this.#sessions.get(sid)
    if (session?.link !== link) return
    session.detach(this.#deps.clock.nowMs())
    this.#detached.add(session)
  }

  /** Ends a session. The front closes the client's socket. */
  #end(session: WorkerSession, code: number, reason: string): void {
    this.#deps.log.info(
      { sid: session.id, worker: session.worker.name, code, reason },
      'session ended',
    )
    session.worker.sessions.close(session, code, reason)
  }

  /** Removes sessions from the index when they end in a turn of the worker. */
  #trackRemovals(worker: OpenWorker): void {
    worker.sessions.onRemoved = (session) => {
      if (this.#sessions.get(session.id) === session) this.#sessions.delete(session.id)
      if (session.owesClose) this.#unsentCloses.set(session.id, session)
    }
  }

  #linkClosed(link: SessionLink): void {
    this.#links.delete(link)
    const nowMs = this.#deps.clock.nowMs()
    for (const session of this.#sessions.values()) {
      if (session.link !== link) continue
      session.detach(nowMs)
      this.#detached.add(session)
    }
    // The workers must be awake to handle the end of these sessions, if the front does not attach again.
    for (const worker of this.#asleep.detach(link)) void this.#wake(worker)
  }
}

function isSame(secret: string | undefined, secretOfClient: string): boolean {
  const [a, b] = [Buffer.from(secret ?? ''), Buffer.from(secretOfClient)]
  return a.length === b.length && timingSafeEqual(a, b)
}

/** Why the class of the worker takes no such clients. */
export function missingMethod(worker: OpenWorker, kind: 'tcp' | 'webSocket'): string | undefined {
  if (worker.instance.accepts(kind)) return undefined
  const method = kind === 'tcp' ? 'tcpData' : 'webSocketMessage'
  return `class ${worker.id.class} has no method \`${method}\``
}

/** Has the fronts search for the worker of these sessions. */
function redirect(links: Iterable<readonly [SessionId, Link | undefined]>): void {
  for (const [sid, link] of links) {
    if (link) refuse(link, sid, 421, 'the worker is elsewhere', { again: true })
  }
}

function refuse(
  link: Link,
  sid: SessionId,
  status: number,
  reason: string,
  { owner, again }: { readonly owner?: OwnerAddress | undefined; readonly again?: boolean } = {},
): void {
  const next = owner ? { owner } : again ? { again } : undefined
  link.send({ type: 'refuse', sid, status, reason, ...next })
}

function openRequest({ url, headers }: FrameOf<'open'>): Request {
  const identity = (wanted: string): string | undefined =>
    headers.find(([name]) => name.toLowerCase() === wanted)?.[1]
  const scheme = schemeOf(identity('x-forwarded-proto'))
  const request = new Request(`${scheme}://${identity('host') ?? 'localhost'}${url}`, {
    headers: headers.map(([n, v]) => [n, v]),
  })
  return setSentTarget(request, url)
}
