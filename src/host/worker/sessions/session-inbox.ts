import type { AriesError } from '../../../base/errors.ts'
import { copyBytes } from '../../../worker/bytes.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { Output } from '../turns/turn.ts'
import { answer, type ClientCall, clientCallIn, failedCall } from './client-calls.ts'
import type { Inbox, WorkerSession } from './session.ts'
import type { ChangesSessions, TurnEvents } from './session-events.ts'
import { mayRunAgain, RETRY_MS, SessionMail, type SessionMailDeps } from './session-mail.ts'
import { WebSocketSession } from './web-socket-session.ts'

/** Messages without a committed turn. After a transient error, the message and the later ones are handled again. */
export class SessionInbox implements Inbox {
  readonly #session: WorkerSession
  readonly #deps: SessionMailDeps
  #messages: (readonly [n: number, data: string | Uint8Array])[] = []
  /** Increases when the messages are handled again. Mail of an earlier round is discarded. */
  round = 0
  #isStalled = false
  /** Number of the newest message whose turn was undone. */
  lastUndone = 0

  constructor(session: WorkerSession, deps: SessionMailDeps) {
    this.#session = session
    this.#deps = deps
  }

  add(n: number, data: string | Uint8Array): void {
    // Copied, because the buffer also contains other messages.
    const message = [n, copyBytes(data) ?? (data as string)] as const
    this.#messages.push(message)
    if (!this.#isStalled) this.#offer(message)
  }

  applied(n: number): void {
    while (this.#messages[0] && this.#messages[0][0] <= n) this.#messages.shift()
  }

  /** The message was taken for applied, but its turn is withdrawn. */
  restore(n: number, data: string | Uint8Array): void {
    this.#messages.unshift([n, data])
  }

  /** The turn of a message was undone. Later messages wait for `resume`. */
  stall(): void {
    this.round++
    this.#isStalled = true
  }

  /** Several withdrawn messages may ask for the same retry. */
  retry(): void {
    const { round } = this
    this.#deps.clock.after(RETRY_MS, () => {
      if (this.#isStalled && this.round === round) this.resume()
    })
  }

  /** With `answer`, the first message is not handled again: its turn only sends this answer. */
  resume(answer?: string): void {
    this.#isStalled = false
    const { round } = this
    for (const [i, message] of [...this.#messages].entries()) {
      this.#offer(message, i === 0 ? answer : undefined)
      // The message was handled synchronously, and its turn was undone.
      if (this.round !== round) return
    }
  }

  #offer([n, data]: readonly [n: number, data: string | Uint8Array], answer?: string): void {
    const message = { n, data, answer, arrivedMs: this.#deps.clock.nowMs() }
    this.#deps.offer(new MessageMail(this.#session, this, message))
  }
}

interface Message {
  readonly arrivedMs: number
  readonly n: number
  readonly data: string | Uint8Array
  /** The error response, if the message was a call that failed. */
  readonly answer: string | undefined
}

class MessageMail extends SessionMail implements ChangesSessions, Output {
  readonly whenFrozen = 'waits'
  readonly #inbox: SessionInbox
  readonly #round: number
  readonly #message: Message
  #call: ClientCall | undefined
  #ran = false
  /** Its turn was undone, perhaps before it ran: `start` comes first. */
  #isUndone = false
  /** The message is acknowledged even if its event fails; see `#markReceived`. */
  #isReceived = false
  /** The error of its event, after which the message is not handled again. */
  #error: AriesError | undefined

  constructor(session: WorkerSession, inbox: SessionInbox, message: Message) {
    super(session, message.arrivedMs)
    this.#inbox = inbox
    this.#round = inbox.round
    this.#message = message
  }

  override get kind(): 'message' {
    return 'message'
  }

  override get abandoned(): boolean {
    return this.session.closing || this.#inbox.round !== this.#round
  }

  /** Only once, and not ahead of an earlier message. That of a durable session is written to the log. */
  get mayOnlyRead(): boolean {
    const { session } = this
    const { n } = this.#message
    const isNext = n === session.lastApplied + 1 && n > this.#inbox.lastUndone
    return isNext && !session.worker.sessions.isDurable(session)
  }

  get bytes(): number {
    return this.#message.data.length
  }

  defer(): boolean {
    return this.session.defers(this)
  }

  run(instance: Worker): unknown {
    const { session } = this
    const { running } = session.worker
    this.#ran = true
    const { data, answer: failed } = this.#message
    if (running.interleaves) this.#markReceived()
    if (session instanceof WebSocketSession) {
      if (failed !== undefined) return session.send(failed)
      this.#call = clientCallIn(instance, data)
      if (this.#call) return answer(instance, session, this.#call)
    }
    return session.callMessage(instance, data)
  }

  /**
   * In an interleaving worker, the first changes of an event are committed before it ends, and later messages may
   * begin. So the message is acknowledged together with those changes.
   */
  #markReceived(): void {
    this.#isReceived = true
    this.#inbox.applied(this.#message.n)
    this.session.worker.running.sendingTurn.outputs.push(this)
  }

  release(): void {
    this.session.applied(this.#message.n)
  }

  undo(): void {}

  withdraw(): void {
    // Only the answer with the error was withdrawn.
    if (this.#error) {
      this.#failReceived(this.#error)
      return
    }
    this.#isReceived = false
    this.#inbox.restore(this.#message.n, this.#message.data)
    this.undone()
  }

  undone(): void {
    this.#isUndone = true
    this.#inbox.lastUndone = Math.max(this.#inbox.lastUndone, this.#message.n)
    this.#inbox.stall()
  }

  override succeed(): void {
    if (!this.#isReceived) this.session.applied(this.#message.n)
  }

  override fail(error: AriesError): void {
    const { session } = this
    // The front sends the message to the next owner, or ends the session.
    if (session.worker.dropped) return
    if (this.#isReceived) {
      this.#failReceived(error)
      return
    }
    // An earlier message has failed, and this one will be handled again after it.
    if (!this.#ran && !this.#isUndone && this.#inbox.round !== this.#round) return
    if (mayRunAgain(error, this.#ran)) {
      if (!this.#ran) this.#inbox.stall()
      this.#inbox.retry()
    } else if (this.#call) this.#inbox.resume(failedCall(this.#call, error))
    else {
      session.applied(this.#message.n)
      session.worker.sessions.close(session, 1011, session.clientMessageOf(error))
    }
  }

  /** The message is not handled again. A call gets the error as its answer. */
  #failReceived(error: AriesError): void {
    const { session } = this
    const call = this.#call
    this.#error = error
    const { sessions, running } = session.worker
    if (!call || !(session instanceof WebSocketSession)) {
      sessions.close(session, 1011, session.clientMessageOf(error))
      return
    }
    sessions.sendLater(() => {
      // The changes with which it was acknowledged may have been undone.
      if (session.lastApplied < this.#message.n) running.sendingTurn.outputs.push(this)
      session.send(failedCall(call, error))
    })
  }

  report(events: TurnEvents): void {
    const { logged } = this.session
    if (logged) events.received.push([logged, this.#message.n])
  }
}
