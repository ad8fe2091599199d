/** Mail about a session. See also `OpenMail` and `SessionInbox`. */

import type { AriesError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/world.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import { isTransient } from '../../../wire/repeating.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { Mail } from '../turns/mailbox.ts'
import type { Output } from '../turns/turn.ts'
import type { WorkerSession } from './session.ts'
import type { ChangesSessions, TurnEvents } from './session-events.ts'
import type { TcpSession } from './tcp-session.ts'

export abstract class SessionMail implements Mail {
  arrivedMs: number
  readonly inOutage: Mail['inOutage'] = 'waits'
  protected readonly session: WorkerSession

  constructor(session: WorkerSession, arrivedMs: number) {
    this.session = session
    this.arrivedMs = arrivedMs
  }

  get kind(): 'session' | 'message' {
    return 'session'
  }

  get abandoned(): boolean {
    return this.session.closing
  }

  get requestId(): string {
    return this.session.requestId
  }

  abstract run(instance: Worker): unknown
  succeed(): void {}
  fail(_error: AriesError): void {}
  /** Does nothing: the front sends unacknowledged messages again, to the new owner. */
  moved(_owner: OwnerAddress): void {}
}

/** Delay before the mail of a turn that was undone returns to the mailbox. */
export const RETRY_MS = 1_000

/** Whether the mail of a failed turn is handled again: not if the code threw or took too long. `ran`: it was called. */
export function mayRunAgain(error: AriesError, ran: boolean): boolean {
  return error.code === 'ARIES_E_TIMEOUT' ? !ran : isTransient(error)
}

export interface SessionMailDeps {
  readonly clock: Clock
  readonly offer: (mail: Mail) => void
}

/** The session has ended. Calls the worker's close handler once, if the worker knows the session. */
export class CloseMail extends SessionMail implements ChangesSessions, Output {
  readonly whenFrozen = 'waits'
  readonly #deps: SessionMailDeps
  #ran = false

  constructor(session: WorkerSession, deps: SessionMailDeps) {
    super(session, deps.clock.nowMs())
    this.#deps = deps
  }

  override get abandoned(): boolean {
    return false
  }

  /** In an interleaving worker, its event that opens the session ends first. */
  defer(): boolean {
    this.session.afterOpen?.push(() => this.#deps.offer(this))
    return this.session.afterOpen !== undefined
  }

  run(instance: Worker): unknown {
    const { session } = this
    const { running } = session.worker
    if (running.interleaves) running.sendingTurn.outputs.push(this)
    if (!session.isKnown) return undefined
    this.#ran = true
    return session.callClose(instance, ...session.left!)
  }

  report(events: TurnEvents): void {
    const { logged } = this.session
    if (logged) events.gone.push(logged)
  }

  release(): void {}
  undo(): void {}

  withdraw(): void {
    this.#ran = false
  }

  override succeed(): void {
    this.session.worker.sessions.remove(this.session)
  }

  override fail(error: AriesError): void {
    const { clock, offer } = this.#deps
    const { isKnown, worker } = this.session
    const isReceived = this.#ran && worker.running.interleaves
    if (isKnown && !worker.dropped && !isReceived && mayRunAgain(error, this.#ran)) {
      clock.after(RETRY_MS, () => offer(new CloseMail(this.session, this.#deps)))
    } else worker.sessions.remove(this.session)
  }
}

/** Calls the worker's `tcpDrain`, because the client has received the waiting data. */
export class DrainMail extends SessionMail {
  readonly whenFrozen = 'waits'
  readonly #tcp: TcpSession
  readonly #clock: Clock
  #ran = false

  constructor(session: TcpSession, clock: Clock) {
    super(session, clock.nowMs())
    this.#tcp = session
    this.#clock = clock
  }

  run(instance: Worker): unknown {
    this.#ran = true
    return this.#tcp.callDrain(instance)
  }

  override fail(error: AriesError): void {
    const tcp = this.#tcp
    if (tcp.worker.dropped) return
    if (mayRunAgain(error, this.#ran)) {
      tcp.retryDrain()
      this.#clock.after(RETRY_MS, () => tcp.checkDrain())
    } else tcp.worker.sessions.close(tcp, 1011, tcp.clientMessageOf(error))
  }
}
