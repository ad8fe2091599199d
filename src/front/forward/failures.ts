/** The errors that a failed exchange reports to its client. */
import { AriesError } from '../../base/errors.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { TimeLimit } from '../../route/step.ts'
import { SENT_HEAD_BYTES_MAX } from '../http2/limits.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { AttemptFailure, Refusal } from '../plan/plan.ts'
import type { BodyLimit, Target } from '../plan/target.ts'
import { type ForwardTimes, reportTimeout } from '../plan/time-limits.ts'
import { ATTEMPTS_MAX } from './limits.ts'

// Failures of attempts: how far the attempt got, who caused the failure, and whether another attempt may follow.

/**
 * What follows a failed attempt: another one (`again`), none (`final`), or another one because a pooled connection
 * had closed (`stale`).
 */
export type AttemptEnd = 'again' | 'final' | 'stale'

export interface Verdict extends Omit<AttemptFailure, 'target'> {
  readonly how: AttemptEnd
}

/** Whether the target had the whole request. */
export type SentPhase = 'sending' | 'waiting'

/** The request cannot be sent: the target never received it. */
export function requestInvalid(error: AriesError): Verdict {
  return { phase: 'connect', error, how: 'final', byClient: true }
}

export function notConnected(error: AriesError): Verdict {
  // An upstream whose connections are all in use is not down, and the request has had its time in the queue.
  if (error.code === 'ARIES_E_OVERLOADED')
    return { phase: 'connect', error, how: 'final', byClient: true }
  return { phase: 'connect', error, how: 'again' }
}

/**
 * How a link was lost. `closed`: while it was used. `invalid`: the target sent something that is not HTTP, so another
 * attempt would not help. `unprocessed`: the target reports that it did not begin the request.
 */
export type LinkLoss = 'closed' | 'invalid' | 'unprocessed'

/** `isReused`: the link had carried an earlier request. */
export function linkLost(
  target: Target,
  error: AriesError,
  how: LinkLoss,
  { phase, isReused }: { readonly phase: SentPhase; readonly isReused: boolean },
): Verdict {
  // A target that forwards the request (`http-proxy`) reports this code when it never sent it.
  if (error.code === 'ARIES_E_NODE_UNREACHABLE') return notConnected(error)
  if (how === 'unprocessed') return { phase: 'refused', error, how: 'stale' }
  if (how === 'invalid') return { phase, error, how: 'final' }
  return { phase, error: processDied(target, error), how: isReused ? 'stale' : 'again' }
}

export function nodeDead(target: Target, phase: SentPhase): Verdict {
  const error = badGateway(target, 'failed: the cluster has declared its node dead')
  return { phase, error, how: 'again', blameless: true }
}

export function serverDown(target: Target): AttemptFailure {
  const error = badGateway(
    target,
    'was taken out of use, so its open requests were ended (closeWhenDown)',
  )
  return { target, phase: 'waiting', error, blameless: true }
}

export function bodyTooSlow(times: ForwardTimes, limit: TimeLimit): AriesError {
  const message = reportTimeout(times, limit, 'the request body did not arrive')
  return new AriesError('ARIES_E_REQUEST_TIMEOUT', message)
}

/** `isOver`: the time limit of the whole exchange has passed. */
export function clientLate(times: ForwardTimes, isOver: boolean): Verdict {
  const limit = isOver ? 'requestTimeoutMs' : 'bodyIdleTimeoutMs'
  const error = bodyTooSlow(times, limit)
  return { phase: 'sending', error, how: 'final', byClient: true }
}

export function targetLate(
  target: Target,
  phase: SentPhase,
  times: ForwardTimes,
  isOver: boolean,
): Verdict {
  const phaseLimit = phase === 'waiting' ? 'responseTimeoutMs' : 'bodyIdleTimeoutMs'
  const text = reportTimeout(
    times,
    isOver ? 'requestTimeoutMs' : phaseLimit,
    `${nameOf(target)} did not answer`,
  )
  const message = `${text}; the request may have been applied`
  // A deadline that the client sets says nothing about the target.
  const byClient = isOver && times.byClient === true
  const error = new AriesError('ARIES_E_TIMEOUT', message)
  return { phase, error, how: 'final', byClient }
}

export function responseStalled(target: Target, times: ForwardTimes, limit: TimeLimit): string {
  return reportTimeout(times, limit, `${nameOf(target)} did not continue its response`)
}

export function responseNotRead(times: ForwardTimes, limit: TimeLimit): string {
  return reportTimeout(times, limit, 'the client did not read the response')
}

/** The target ignored the upgrade, as it may (RFC 9110 §7.8). */
export function notSwitched(target: Target): Verdict {
  const error = badGateway(target, 'did not switch protocols')
  return { phase: 'waiting', error, how: 'final', byClient: true }
}

/** A server of HTTP/1.0 takes a chunked body for an empty one, and reports success (RFC 9112 §6.1). */
export function chunksIgnored(target: Target, phase: SentPhase): Verdict {
  const what =
    'speaks HTTP/1.0, and may have applied the request without its body, which had no Content-Length; send it again'
  return { phase, error: badGateway(target, what), how: 'final', byClient: true }
}

export function headTooLarge(target: Target): Verdict {
  const what = `sent a response head of more than ${SENT_HEAD_BYTES_MAX} bytes, which clients with HTTP/2 do not accept`
  limitReached('fixed.responseHeadBytes', `${target.id} ${what}`)
  return { phase: 'waiting', error: badGateway(target, what), how: 'final', byClient: true }
}

export function switchedEarly(): Verdict {
  const message = 'the protocol was switched before the request body was complete'
  const error = new AriesError('ARIES_E_BAD_REQUEST', message)
  return { phase: 'sending', error, how: 'final', byClient: true }
}

export function notOwner(target: Target, owner: string | undefined): Verdict {
  const error = new AriesError('ARIES_E_NOT_OWNER', `${nameOf(target)} does not own the worker`)
  return { phase: 'not-owner', error, how: 'again', ...(owner === undefined ? {} : { owner }) }
}

/** The host did not learn from its store whether the request was applied. It is repeated if that is safe. */
export function outcomeUnknownAt(target: Target, phase: SentPhase): Verdict {
  const message = `${nameOf(target)} does not know whether the request was applied`
  const error = new AriesError('ARIES_E_OUTCOME_UNKNOWN', message)
  return { phase, error, how: 'again' }
}

/** The response was refused, and the request is sent to another target. */
export function refusedBy(
  target: Target,
  phase: SentPhase,
  refusal: Refusal,
  status: number,
): Verdict {
  const error = badGateway(target, `answered ${status}`)
  return { phase: refusal === 'not-begun' ? 'refused' : phase, error, how: 'again' }
}

/** Phases in which a failure proves that the request was not applied. */
export const NOT_APPLIED: ReadonlySet<AttemptFailure['phase']> = new Set([
  'connect',
  'not-owner',
  'refused',
])

function badGateway(target: Target, what: string): AriesError {
  return new AriesError('ARIES_E_BAD_GATEWAY', `${nameOf(target)} ${what}`)
}

/** The name of a target in messages to clients. Only the logs contain the address of an upstream. */
export function nameOf({ id, process }: Target): string {
  return process === undefined ? 'the upstream' : `target ${id}`
}

/** Returns `thrown` when it is an `AriesError`. Otherwise logs it and returns an internal error. */
export function internal(
  { log }: { readonly log: Logger },
  { path, requestId }: ClientRequest,
  thrown: unknown,
): AriesError {
  if (thrown instanceof AriesError) return thrown
  log.error(
    { err: thrown, path, requestId },
    'request failed in the front because of an internal error; unless `err` shows a fault of the machine, such as a disk error, please report it as a bug',
  )
  const message = 'internal error in the front; see its log'
  return new AriesError('ARIES_E_INTERNAL', message, { isForClients: true })
}

export function bodyTooLarge({ bytesMax, setting, name = setting }: BodyLimit): AriesError {
  return limitError(
    setting,
    'ARIES_E_BODY_TOO_LARGE',
    `the request body is larger than ${name} (${bytesMax})`,
  )
}

export function bodyMemoryFull(keptBytesMax: number): AriesError {
  return limitError(
    'front.keptBytesMax',
    'ARIES_E_OVERLOADED',
    `buffered request bodies already fill front.keptBytesMax (${keptBytesMax})`,
  )
}

/** The body cannot be kept until its length is known, even if it is the only one. */
export function lengthRequired(bytesMax: number): AriesError {
  return limitError(
    'front.keptBytesMax',
    'ARIES_E_BODY_TOO_LARGE',
    `a request body without Content-Length is larger than front.keptBytesMax allows (${bytesMax})`,
  )
}

/** The connection was lost while the target had the request. If that is a process of a node, it has died. */
function processDied({ id, process }: Target, cause: AriesError): AriesError {
  if (process === undefined) return cause
  const words = `the ${process} process of ${id} died while it had the request`
  return new AriesError('ARIES_E_PROCESS_DIED', words, { cause })
}

export function outcomeUnknown(failure: AttemptFailure, method: string): AriesError {
  return new AriesError(
    'ARIES_E_OUTCOME_UNKNOWN',
    `${failure.error.message}; the ${method} was sent and may have been applied`,
  )
}

/** The request was sent again without success. The attempt that ended with `doubt` may have been applied. */
export function stillUnknown(doubt: AriesError, last: AriesError): AriesError {
  return new AriesError(
    'ARIES_E_OUTCOME_UNKNOWN',
    `${doubt.message}; the request may have been applied, and could not be sent again: ${last.message}`,
  )
}

export function bodyDropped(failure: AttemptFailure): AriesError {
  limitReached(
    'front.replayBytesMax',
    'a failed request was not retried, because its body was not kept: it was too large, or memory was short',
  )
  if (failure.phase !== 'not-owner') return failure.error
  return new AriesError(
    'ARIES_E_NO_TARGET',
    'the worker moved while its request was being sent; nothing was applied, send the request again',
  )
}

export function tooManyAttempts(failure: AttemptFailure): AriesError {
  if (failure.phase !== 'not-owner') {
    limitReached(
      'routes[].retry.attemptsMax',
      'a request failed in every attempt that it was allowed, so the client got an error',
    )
    return failure.error
  }
  return limitError(
    'fixed.attempts',
    'ARIES_E_NO_TARGET',
    `no node accepted the request for this worker in ${ATTEMPTS_MAX} attempts`,
  )
}
