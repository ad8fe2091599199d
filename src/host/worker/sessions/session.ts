import { type AriesError, forClient } from '../../../base/errors.ts'
import type { Frame, SessionId } from '../../../wire/sessions/session-frames.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { DeferredMail, Mail } from '../turns/mailbox.ts'
import type { WorkerMeter } from '../turns/meter.ts'
import type { Output, RunningTurns } from '../turns/turn.ts'
import type { TurnCommits } from '../turns/turn-commits.ts'
import type { Attached } from './attached.ts'
import type { CarriedNumbers, CarriedSession, FrontIdentity } from './carried.ts'
import { type Link, Outbox } from './outbox.ts'
import type { PingRelay } from './ping-relay.ts'
import type { ChangesSessions, LoggedSession } from './session-events.ts'
import type { SessionLog } from './session-log.ts'
import type { SlowClient, SlowClients } from './slow-clients.ts'

/** The messages of a client that are not applied yet. */
export interface Inbox {
  add(n: number, data: string | Uint8Array): void
  applied(n: number): void
}

/** The parts of `OpenWorker` that sessions use. */
export interface SessionWorker {
  readonly state: SectionState
  readonly name: string
  readonly dropped: boolean
  readonly meter: WorkerMeter
  readonly commits: Pick<TurnCommits, 'isHeldUp' | 'isStale'>
  readonly running: Pick<RunningTurns, 'interleaves' | 'isBetweenTurns' | 'sendingTurn'>
  /** See `WorkerSessions`. */
  readonly sessions: {
    readonly log: SessionLog | undefined
    readonly slow: SlowClients<WorkerSession>
    readonly sendBytesMax: number
    sendLater(send: () => void, discard?: () => void): void
    keep<T extends string | Uint8Array>(data: T): T
    add(session: WorkerSession): void
    receive(session: WorkerSession, n: number, data: string | Uint8Array): void
    isDurable(session: WorkerSession): boolean
    onOtherFront(session: WorkerSession): void
    remove(session: WorkerSession): void
    close(session: WorkerSession, code: number, reason: string): void
    onClosed(session: WorkerSession, code: number, reason: string): void
    onDrained(session: WorkerSession): void
    attach(session: WorkerSession, attached: Attached): void
  }
  offer(mail: Mail, always?: boolean): boolean
  putBack(mail: readonly DeferredMail[]): void
}

/** A client with more unacknowledged data, without the largest turn, is behind: its own messages wait. */
const BEHIND_BYTES_MAX = 8 * 1024 * 1024
/** The same for a client of a durable session, whose unacknowledged data is also in the store. */
const DURABLE_BEHIND_BYTES_MAX = 1024 * 1024
/** The worker waits for a client that is this many times as far behind; see `SlowClients`. */
const FAR_BEHIND_FACTOR = 4

type SessionResponse = Pick<Extract<Frame, { type: 'accept' }>, 'protocol' | 'headers'>

export interface SessionInit {
  readonly id: SessionId
  readonly front: FrontIdentity
  readonly worker: SessionWorker
  /** Id of the request that opened the session. The default is `id`. */
  readonly requestId?: string | undefined
  readonly secret?: string | undefined
}

/** The host's side of a client's session. Messages in each direction are numbered from 1. */
export abstract class WorkerSession implements SlowClient {
  readonly id: SessionId
  front: FrontIdentity
  readonly worker: SessionWorker
  readonly requestId: string
  /** With this secret the client can resume the session over another connection. Undefined: it cannot. */
  readonly secret: string | undefined
  /** In tests the client receives the full error message. */
  showsErrors = false
  /** Undefined after a move or a lost link, until the front attaches again. */
  link: Link | undefined
  detachedMs = 0
  accepted = false
  /** The worker knows the session, so its close handler must be called. */
  isKnown = false
  /** It was restored from the log, and no front has attached to it since. */
  isOrphan = false
  /** The worker has the client's listeners in memory. */
  staysAwake = false
  /** The worker can send no more messages, because it closed the session or the client has disconnected. */
  closing = false
  /** The response that a runtime gave. */
  openedWith: SessionResponse | undefined
  /** How the session ended. Undefined: the worker's close handler is not due. */
  left: readonly [code: number, reason: string] | undefined
  /** The worker closed the session before its host failed. Sent to the client when its front attaches. */
  pendingClose: readonly [code: number, reason: string] | undefined
  /** Called when the session is open. Set while an event of an interleaving worker opens it; see `OpenMail`. */
  afterOpen: (() => void)[] | undefined
  /** Number of the client's last message that has arrived, and of the last one that was applied. */
  lastReceived = 0
  lastApplied = 0
  /** Undefined: no message has arrived yet. */
  inbox: Inbox | undefined
  /** Undefined: the worker sends no pings. */
  pings: PingRelay | undefined
  readonly outbox: Outbox = new Outbox(this)
  /** Messages of the client that wait until it has received more. */
  #deferred: DeferredMail[] = []

  constructor(init: SessionInit) {
    this.id = init.id
    this.front = init.front
    this.worker = init.worker
    this.requestId = init.requestId ?? init.id
    this.secret = init.secret
  }

  // Call the handlers of the author's code.
  abstract callOpen(instance: Worker, request: () => Request): unknown
  abstract callMessage(instance: Worker, data: string | Uint8Array): unknown
  abstract callClose(instance: Worker, code: number, reason: string): unknown

  abstract carry(): CarriedSession

  protected carriedNumbers(): CarriedNumbers {
    return {
      sid: this.id,
      front: this.front,
      requestId: this.requestId,
      inSeq: this.lastApplied,
      outSeq: this.outbox.last,
      outbox: this.outbox.messages,
      ...(this.left ? { left: this.left } : {}),
    }
  }

  /** The session has moved here with its worker. Its front will attach. */
  protected restore(carried: CarriedNumbers, nowMs: number): void {
    this.accepted = true
    this.isKnown = true
    this.closing = carried.left !== undefined
    this.detachedMs = nowMs
    this.lastReceived = this.lastApplied = carried.inSeq
    this.outbox.restore(carried)
  }

  /** The session, if a log of durable sessions can have it. */
  get logged(): LoggedSession | undefined {
    return undefined
  }

  /** What the client gets in the response to its handshake. */
  get response(): SessionResponse {
    return this.openedWith ?? { protocol: this.protocol }
  }

  /** The subprotocol of a WebSocket. Empty: none. */
  get protocol(): string {
    return ''
  }

  clientMessageOf(error: AriesError): string {
    return (this.showsErrors ? error : forClient(error, this.requestId)).message
  }

  /** Bytes that the client has not received yet. */
  get bufferedBytes(): number {
    return this.outbox.bytes
  }

  /** Whether the running code belongs to no turn that could send messages now. Then use `sendLater`. */
  protected get mustSendLater(): boolean {
    return this.afterOpen !== undefined || this.worker.running.isBetweenTurns
  }

  /** Calls `send` in a later turn, or `discard` if there is none. */
  protected sendLater(send: () => void, discard?: () => void): void {
    const { commits, running } = this.worker
    // Only code of the stopped instance runs now, and it may have seen the withdrawn changes.
    if (commits.isStale && running.interleaves) discard?.()
    else if (this.afterOpen) this.afterOpen.push(send)
    else this.worker.sessions.sendLater(send, discard)
  }

  /** A running turn has sent more to the client, `turnBytes` in all. */
  addUncommitted(bytes: number, turnBytes: number): void {
    this.outbox.addUncommitted(bytes, turnBytes)
    if (this.isFarBehind) this.worker.sessions.slow.update(this)
  }

  deliver(messages: readonly (string | Uint8Array)[], bytes: number): void {
    this.worker.meter.ioBytes += bytes
    this.outbox.add(messages, bytes)
  }

  /** The front has finished with every message up to `n`. */
  acknowledged(n: number): void {
    if (this.outbox.acknowledge(n)) this.checkBehind()
  }

  /** The client may be less far behind than it was. */
  checkBehind(): void {
    this.worker.sessions.slow.update(this)
    if (this.#deferred.length > 0 && !this.#isBehind) {
      this.worker.putBack(this.#deferred.splice(0))
    }
  }

  /** Whether a message of the client has to wait, because the client is behind with reading. */
  defers(mail: DeferredMail): boolean {
    if (this.#deferred.length === 0 && !this.#isBehind) return false
    this.#deferred.push(mail)
    return true
  }

  get acknowledgedBytes(): number {
    return this.outbox.acknowledgedBytes
  }

  get isAway(): boolean {
    return this.link === undefined && this.secret !== undefined
  }

  get backlogBytesMax(): number {
    // After a crash, the host does not know what the client has received until its front attaches.
    const isDurable = this.link !== undefined && this.worker.sessions.isDurable(this)
    return isDurable ? DURABLE_BEHIND_BYTES_MAX : BEHIND_BYTES_MAX
  }

  get isFarBehind(): boolean {
    return this.#isBehindBy(FAR_BEHIND_FACTOR * this.backlogBytesMax)
  }

  get #isBehind(): boolean {
    return this.#isBehindBy(this.backlogBytesMax)
  }

  /** Output that waits for a lost store says nothing about the client. `OutageMemory` limits it. */
  #isBehindBy(bytes: number): boolean {
    if (this.outbox.behindBytes <= bytes) return false
    return !this.worker.commits.isHeldUp || this.outbox.committedBehindBytes > bytes
  }

  /** Message `n` of the client was applied, successfully or with an error. */
  applied(n: number): void {
    this.lastApplied = n
    this.inbox?.applied(n)
    this.link?.acknowledge(this.id, n)
  }

  /** Closes the session when the running turn is committed. */
  protected closeAfterTurn(code: number, reason: string): void {
    const output: Output & ChangesSessions = {
      release: () => this.worker.sessions.close(this, code, reason),
      undo: () => {
        this.closing = this.left !== undefined
      },
      again: () => () => {
        if (!this.closing) this.closeAfterTurn(code, reason)
      },
      report: ({ closed }) => {
        if (this.logged) closed.push([this.logged, code, reason])
      },
    }
    this.worker.running.sendingTurn.outputs.push(output)
    this.closing = true
  }

  /** Sends all waiting messages, then the close frame. */
  sendClose(code: number, reason: string): void {
    if (this.afterOpen) {
      this.link?.send({ type: 'refuse', sid: this.id, status: 503, reason })
      this.link = undefined
      this.afterOpen = undefined
    } else this.outbox.close(code, reason)
  }

  /** The worker has closed it while it had no link, so its front does not know yet. */
  get owesClose(): boolean {
    return this.outbox.hasCloseFrame && this.link === undefined
  }

  /** Attaches a link whose front has seen everything up to `seen`, and sends the rest. */
  attach(link: Link, seen: number): void {
    this.link = link
    if (this.lastApplied > 0) link.acknowledge(this.id, this.lastApplied)
    this.outbox.sendAfter(seen)
    this.pings?.onLinked()
    if (this.pendingClose) this.worker.sessions.close(this, ...this.pendingClose)
  }

  /** Whether a front that has seen the messages up to `seen` can attach to this session. */
  canFollow(seen: number): boolean {
    return seen <= this.outbox.last
  }

  detach(nowMs: number): void {
    this.link = undefined
    this.detachedMs = nowMs
  }

  /** Whether all messages in both directions are acknowledged. */
  get isQuiet(): boolean {
    const isOpen = this.accepted && !this.closing && this.link !== undefined
    const isAcknowledged =
      this.outbox.messages.length === 0 && this.lastReceived === this.lastApplied
    return isOpen && !this.staysAwake && isAcknowledged
  }

  /** The worker was asleep, and its client had received everything. */
  wake(link: Link): void {
    this.link = link
    this.outbox.clear()
  }

  /** Whether the session is in this state. */
  isAt({ inSeq, outSeq }: CarriedNumbers): boolean {
    return this.lastApplied === inSeq && this.outbox.last === outSeq
  }
}
