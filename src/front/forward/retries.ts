/** Decides whether another attempt follows a failed one, or which error the client gets. */
import type { AriesError } from '../../base/errors.ts'
import { isMisleadingAfterRetry, LostAttempts } from '../../wire/repeating.ts'
import type { AttemptFailure } from '../plan/plan.ts'
import {
  type AttemptEnd,
  bodyDropped,
  NOT_APPLIED,
  outcomeUnknown,
  stillUnknown,
  tooManyAttempts,
} from './failures.ts'

/** What the decision depends on, besides the failure. */
interface RetriedRequest {
  readonly method: string
  /** Whether the request may be sent again when it may have been applied. */
  readonly isRepeatable: boolean
  /** A part of the body is not available any more. */
  readonly isBodyLost: boolean
  readonly areAttemptsUsedUp: boolean
}

export class Retries {
  /** Attempts whose target was lost while it had the request. */
  #lost: LostAttempts | undefined
  /** Error of the first attempt that may have been applied. */
  #doubt: AriesError | undefined
  #hadStale = false

  get hasLost(): boolean {
    return this.#lost !== undefined
  }

  /** Whether the error code claims that nothing was applied, although an earlier attempt may have been. */
  isInDoubt(method: string, code: string): boolean {
    return this.#doubt !== undefined && isMisleadingAfterRetry(method, code)
  }

  /** The error for the client. `last`: that of the last attempt. */
  errorFor(method: string, last: AriesError): AriesError {
    return this.isInDoubt(method, last.code) ? stillUnknown(this.#doubt!, last) : last
  }

  /**
   * Returns the error to answer with; undefined when another attempt follows: to the same target over a new
   * connection (`isStale`), or to the next one.
   */
  after(failure: AttemptFailure, how: AttemptEnd, request: RetriedRequest): AriesError | undefined {
    const { error } = failure
    const isApplied = !NOT_APPLIED.has(failure.phase)
    if (isApplied) {
      this.#doubt ??= error
      if (failure.blameless !== true) {
        this.#lost ??= new LostAttempts()
        this.#lost.add(failure.target.poolKey)
      }
    }
    const isClear = failure.byClient === true || error.code === 'ARIES_E_TIMEOUT'
    if (how === 'final' && isClear) return error
    if (isApplied && !request.isRepeatable) return outcomeUnknown(failure, request.method)
    if (how === 'final') return error
    if (request.isBodyLost) return bodyDropped(failure)
    if (this.#lost?.areTooMany === true) return error
    return request.areAttemptsUsedUp ? tooManyAttempts(failure) : undefined
  }

  /**
   * Whether to repeat the request at the same target over a new connection, without a report to the picker: a pooled
   * connection that closes during a request says nothing about its target. True once per request.
   */
  isStale(how: AttemptEnd): boolean {
    if (how !== 'stale' || this.#hadStale) return false
    this.#hadStale = true
    return true
  }
}
