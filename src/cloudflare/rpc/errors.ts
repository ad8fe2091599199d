/** Converts errors of calls to those of Cloudflare's runtime. */

import type { ErrorCode } from '../../base/errors.ts'
import { CallError } from '../../worker/call-error.ts'
import { ERRORS } from '../../worker/section.ts'

/** Errors after which a call may be repeated. After some of them, it may have run already. */
const RETRYABLE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'ARIES_E_BAD_GATEWAY',
  'ARIES_E_CLASS_OLDER',
  'ARIES_E_DATABASE_FILE',
  'ARIES_E_FENCED',
  'ARIES_E_FROZEN',
  'ARIES_E_HOST_SILENT',
  'ARIES_E_NO_NODE',
  'ARIES_E_NOT_OWNER',
  'ARIES_E_NOT_REGISTERED',
  'ARIES_E_OUTCOME_UNKNOWN',
  'ARIES_E_STORE',
  'ARIES_E_TIMEOUT',
])

/** The object's exception, or why it was not reached, with `retryable` and `overloaded` as at Cloudflare. */
export function reportedError(error: unknown): unknown {
  if (!(error instanceof CallError)) return error
  const { code, cause } = error
  if (code === 'ARIES_E_WORKER_FAILED' && cause instanceof Error) {
    const { prototype } = ERRORS[cause.name] ?? Error
    return Object.assign(Object.setPrototypeOf(cause, prototype) as Error, { remote: true })
  }
  if (code === 'ARIES_E_OVERLOADED') return Object.assign(error, { overloaded: true })
  return RETRYABLE.has(code) ? Object.assign(error, { retryable: true }) : error
}

/** Appends the caller's stack to that of the exception. */
export function withCaller(thrown: object): object {
  if (!(thrown instanceof Error)) return thrown
  const own = new Error().stack?.split('\n').slice(1) ?? []
  const callers = own.filter((line) => !line.includes(import.meta.dirname))
  const value = [thrown.stack, ...callers].join('\n')
  return Object.defineProperty(thrown, 'stack', { value, writable: true, configurable: true })
}

export function rethrow(error: unknown): never {
  throw reportedError(error)
}
