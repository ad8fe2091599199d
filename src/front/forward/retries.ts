/** Decides whether another attempt follows a failed one, or which error the client gets. */
import type { AriesError } from '../../base/errors.ts'
import type { Terms } from '../../route/step.ts'
import { LACKS_TASK } from '../../wire/headers.ts'
import { isMisleadingAfterRetry, isRepeatable, LostAttempts } from '../../wire/repeating.ts'
import type {
  AttemptFailure,
  AttemptOutcome,
  Picker,
  Refusal,
  RetriedStatuses,
} from '../plan/plan.ts'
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

const GATEWAY_ERRORS = [502, 503, 504]

export function retriedStatusesOf(terms: Terms): RetriedStatuses {
  const { retriedStatuses = GATEWAY_ERRORS, statusRetriesMax = 1 } = terms
  return { statuses: new Set(retriedStatuses), retriesMax: statusRetriesMax }
}

/** Whether this response may be dropped for another attempt. */
export function mayBeRetried({ status, load }: AttemptOutcome, picker: Picker): boolean {
  if (status === 404 && load === LACKS_TASK) return true
  return status >= 500 || (status >= 400 && picker.retried?.statuses.has(status) === true)
}

/** Whether a response with this status is dropped while another attempt runs, which may still succeed. */
export function losesRace(status: number, picker: Picker): boolean {
  return GATEWAY_ERRORS.includes(status) || picker.retried?.statuses.has(status) === true
}

export class Retries {
  /** Attempts whose target was lost while it had the request. */
  #lost: LostAttempts | undefined
  /** Error of the first attempt that may have been applied. */
  #doubt: AriesError | undefined
  #hadStale = false
  /** Failed attempts that their target is to blame for. */
  #blamed = 0
  #isRetriedStatus = false

  /**
   * Whether to drop the response and send the request elsewhere. If so, `after` is called next. Under overload, only
   * a request that never began is sent again, because that adds no work.
   */
  refusal(
    outcome: AttemptOutcome,
    method: string,
    picker: Picker,
    isOverloaded: boolean,
  ): Refusal | undefined {
    const mayRepeat =
      !isOverloaded &&
      isRepeatable(method, picker.repeatable) &&
      this.#blamed < (picker.retried?.retriesMax ?? 1)
    const refusal = picker.refused?.(outcome, mayRepeat)
    this.#isRetriedStatus = refusal === 'failed'
    return refusal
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
        // Further retries after a status have a limit of their own.
        if (this.#blamed === 0 || !this.#isRetriedStatus) this.#lost.add(failure.target.poolKey)
        this.#blamed++
      }
    }
    this.#isRetriedStatus = false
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
