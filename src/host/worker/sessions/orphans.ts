/**
 * Ends durable sessions that were found in the log and to which no front has attached. Their close handler may have
 * crashed the previous host, so they end one by one, and each attempt is in the store before it begins.
 */
import { limitReached } from '../../../base/limits.ts'
import { InternalMail } from '../turns/internal-mail.ts'
import type { WorkerSession } from './session.ts'
import { CLOSE_ATTEMPTS_SECTION } from './session-log.ts'
import { CloseMail, type SessionMailDeps } from './session-mail.ts'

const ATTEMPTS_MAX = 2

export class Orphans {
  readonly #deps: SessionMailDeps
  /** The attempt of the first one is being counted. */
  readonly #waiting: WorkerSession[] = []

  constructor(deps: SessionMailDeps) {
    this.#deps = deps
  }

  close(session: WorkerSession): void {
    if (this.#waiting.push(session) === 1) this.#countThenClose(session)
  }

  #countThenClose(session: WorkerSession): void {
    const { clock, offer } = this.#deps
    const close = (): void => {
      if (session.worker.dropped) return
      offer(new CloseMail(session, this.#deps))
      this.#waiting.shift()
      if (this.#waiting[0]) this.#countThenClose(this.#waiting[0])
    }
    // Turns can end at once, and thousands of them must not nest.
    const end = (): void => queueMicrotask(close)
    const run = (): void => countAttempt(session)
    offer(new InternalMail(clock.nowMs(), { whenFrozen: 'waits', run, succeed: end, fail: end }))
  }
}

function countAttempt(session: WorkerSession): void {
  const { state, sessions } = session.worker
  if (!sessions.isDurable(session)) return
  const id = Buffer.from(session.id)
  const stored = state.reserved(CLOSE_ATTEMPTS_SECTION)
  const attempts = stored && id.equals(stored.subarray(1)) ? stored[0]! : 0
  if (attempts < ATTEMPTS_MAX) {
    state.setReserved(CLOSE_ATTEMPTS_SECTION, Uint8Array.of(attempts + 1, ...id))
    return
  }
  limitReached(
    'fixed.closeAttempts',
    'a connection ended without its close handler being called, because that handler kept crashing the host process',
  )
  session.isKnown = false
}
