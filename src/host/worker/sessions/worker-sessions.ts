/** The sessions of one open worker. */

import { limitReached } from '../../../base/limits.ts'
import type { SessionId } from '../../../wire/sessions/session-frames.ts'
import type { WebSockets } from '../../../worker/web-socket.ts'
import type { WorkerTcpSocket } from '../../../worker/worker.ts'
import { InternalMail, OutboundMessagesMail } from '../turns/internal-mail.ts'
import { type Attached, AttachedIndex } from './attached.ts'
import type { CarriedSession } from './carried.ts'
import { Orphans } from './orphans.ts'
import type { WorkerSession } from './session.ts'
import { SessionInbox } from './session-inbox.ts'
import type { SessionLog } from './session-log.ts'
import { CloseMail, DrainMail, type SessionMailDeps } from './session-mail.ts'
import { SlowClients } from './slow-clients.ts'
import { TcpSession } from './tcp-session.ts'
import { WebSocketSession } from './web-socket-session.ts'

interface WorkerSessionsDeps extends SessionMailDeps {
  /** Runs the next mail of the worker. */
  readonly resume: () => void
  /** Limit for a message of the worker. */
  readonly sendBytesMax: () => number
}

export class WorkerSessions {
  readonly #deps: WorkerSessionsDeps
  readonly #sessions = new Map<SessionId, WorkerSession>()
  readonly #attached: AttachedIndex<WorkerSession>
  readonly webSockets: WebSockets
  readonly tcpSockets: Iterable<WorkerTcpSocket> & { readonly size: number } = openSockets(
    () => this.#sessions,
    (session) => session instanceof TcpSession,
  )
  /** Undefined: the sessions are not durable. */
  readonly log: SessionLog | undefined
  #outbound: OutboundMessagesMail | undefined
  #orphans: Orphans | undefined
  readonly slow: SlowClients<WorkerSession>
  /** Removes an ended session from the host's index. */
  onRemoved: ((session: WorkerSession) => void) | undefined

  constructor(deps: WorkerSessionsDeps, log?: SessionLog) {
    this.#deps = deps
    const disconnect = (session: WorkerSession): void => {
      limitReached('fixed.slowClient', 'a client of a worker read too slowly')
      this.close(session, 1013, 'too slow')
    }
    this.slow = new SlowClients(deps.clock, { disconnect, onCaughtUp: deps.resume })
    this.log = log
    this.#attached = new AttachedIndex(log !== undefined)
    const tagged = (tag: string) => openSockets(() => this.#attached.tagged(tag), isWebSocket)
    this.webSockets = Object.assign(
      openSockets(() => this.#sessions, isWebSocket),
      { tagged },
    )
  }

  get size(): number {
    return this.#sessions.size
  }

  get sendBytesMax(): number {
    return this.#deps.sendBytesMax()
  }

  /** Whether the worker may fall asleep: all sessions are durable and have no unacknowledged messages. */
  get maySleep(): boolean {
    for (const session of this.#sessions.values()) {
      if (!this.isDurable(session) || !session.isQuiet) return false
    }
    return true
  }

  /** Whether the worker keeps listeners of some clients in memory. These clients are disconnected when it moves. */
  get needMemory(): boolean {
    for (const session of this.#sessions.values()) if (session.staysAwake) return true
    return false
  }

  values(): IterableIterator<WorkerSession> {
    return this.#sessions.values()
  }

  /** The sessions for a move. Sessions that wait for their first turn are not included. */
  carry(): CarriedSession[] {
    return Array.from(this.#sessions.values(), (session) => session.carry())
  }

  add(session: WorkerSession): void {
    this.#sessions.set(session.id, session)
    if (isWebSocket(session)) this.#attached.change(session, undefined, session.attached)
  }

  remove(session: WorkerSession): void {
    this.slow.drop(session)
    if (this.#sessions.delete(session.id) && isWebSocket(session)) {
      this.#attached.change(session, session.attached, undefined)
      if (this.log?.drop(session)) this.renewLog()
    }
    this.onRemoved?.(session)
  }

  receive(session: WorkerSession, n: number, data: string | Uint8Array): void {
    session.inbox ??= new SessionInbox(session, this.#deps)
    session.inbox.add(n, data)
  }

  /** Whether the session survives a crash of the host. */
  isDurable(session: WorkerSession): boolean {
    return isWebSocket(session) && this.log?.has(session) === true
  }

  /** Runs `send` in a turn of its own, or `discard` if there is none. All that the running code sends share one. */
  sendLater(send: () => void, discard?: () => void): void {
    this.#outboundMail().add(send, discard)
  }

  /** Call it with the data for `sendLater`, and send the result. */
  keep<T extends string | Uint8Array>(data: T): T {
    return this.#outboundMail().keep(data)
  }

  #outboundMail(): OutboundMessagesMail {
    if (!this.#outbound) {
      const mail = new OutboundMessagesMail(this.#deps.clock.nowMs())
      this.#outbound = mail
      queueMicrotask(() => {
        this.#outbound = undefined
        this.#deps.offer(mail)
      })
    }
    return this.#outbound
  }

  /** Its connection has moved. The log must not name the earlier front, whose restart would end the session. */
  onOtherFront(session: WorkerSession): void {
    if (this.isDurable(session) && this.log!.outdate()) setImmediate(() => this.renewLog())
  }

  /** Each turn renews the log of durable sessions if that is due, also an empty one. */
  renewLog(): void {
    this.#deps.offer(new InternalMail(this.#deps.clock.nowMs(), { whenFrozen: 'runs' }))
  }

  attach(session: WebSocketSession, attached: Attached): void {
    const before = session.attached
    if (this.#sessions.has(session.id)) {
      this.#attached.checkRoom(before, attached)
      this.#attached.change(session, before, attached)
    }
    session.attached = attached
  }

  /** The worker or the host ends the session. The front closes the client's socket. */
  close(session: WorkerSession, code: number, reason: string): void {
    if (session.left) return
    session.sendClose(code, reason)
    this.onClosed(session, code, reason)
  }

  /** The session has ended. The worker's close handler is called in a later turn. */
  onClosed(session: WorkerSession, code: number, reason: string): void {
    session.closing = true
    session.left = [code, reason]
    this.slow.drop(session)
    if (session.isOrphan) {
      this.#orphans ??= new Orphans(this.#deps)
      this.#orphans.close(session)
    } else this.#deps.offer(new CloseMail(session, this.#deps))
  }

  /** The client of a raw connection has received enough to get more. */
  onDrained(session: TcpSession): void {
    this.#deps.offer(new DrainMail(session, this.#deps.clock))
  }

  /** The worker is no longer here. No handler is called, and a durable session continues at the next owner. */
  abandon(session: WorkerSession, reason: string): void {
    session.closing = true
    if (this.isDurable(session)) {
      session.link?.send({ type: 'refuse', sid: session.id, status: 421, reason, again: true })
      session.link = undefined
      this.onRemoved?.(session)
      return
    }
    session.sendClose(1012, reason)
    this.remove(session)
  }
}

function isWebSocket(session: WorkerSession): session is WebSocketSession {
  return session instanceof WebSocketSession
}

/** The sockets that author code gets: those that can still send. */
function openSockets<S extends WorkerSession>(
  sessions: () => ReadonlyMap<SessionId, WorkerSession>,
  isType: (session: WorkerSession) => session is S,
): Iterable<S> & { readonly size: number } {
  return {
    get size() {
      let count = 0
      for (const _ of this) count++
      return count
    },
    *[Symbol.iterator]() {
      for (const session of sessions().values())
        if (!session.closing && isType(session)) yield session
    },
  }
}
