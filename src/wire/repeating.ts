/**
 * Which requests may be repeated when their response was lost, and which errors are true after
 * that.
 */
import type { AriesError, ErrorCode } from '../base/errors.ts'

/** Safe methods: they request no change (RFC 9110, 9.2.1). */
export const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE'])

/** Idempotent methods: they may be sent again without harm (RFC 9110, 9.2.2). */
const IDEMPOTENT_METHODS: ReadonlySet<string> = new Set([...SAFE_METHODS, 'PUT', 'DELETE'])

/**
 * Whether a request may be sent again when it may have been applied. `hasKey`: it has an `Idempotency-Key`, and is
 * for a worker.
 */
export function isRepeatable(method: string, hasKey = false): boolean {
  return hasKey || IDEMPOTENT_METHODS.has(method)
}

/**
 * When gossip has found a node dead, a request that is not repeatable still waits this long
 * for its response. Gossip may be wrong, and a late response is better than an unknown outcome.
 */
export const DOWN_GRACE_MS = 2_000

/** How long paused workers, and open sessions without an owner, wait for the store. */
export const STORE_OUTAGE_MS_MAX = 300_000

/**
 * `suspect`: safe requests do not wait for the node's tasks. `machine-dead`: gossip has found it dead, and its kernel is
 * silent, too. Its workers fail over, so their requests get no `DOWN_GRACE_MS`.
 */
export type Silence = 'suspect' | 'machine-dead'

/** Whether the error code means that the host does not own the worker. Nothing was applied. */
export function isNotOwner(code: string): boolean {
  return code === 'ARIES_E_NOT_OWNER' || code === 'ARIES_E_FENCED'
}

/** Errors which promise that processing of the request has not begun. */
const NOT_BEGUN: ReadonlySet<string> = new Set<ErrorCode>([
  'ARIES_E_CLASS_OLDER',
  'ARIES_E_DATABASE_FILE',
  'ARIES_E_FENCED',
  'ARIES_E_FROZEN',
  'ARIES_E_HOST_SILENT',
  'ARIES_E_MIGRATE_FAILED',
  'ARIES_E_NODE_UNREACHABLE',
  'ARIES_E_NOT_OWNER',
  'ARIES_E_NOT_REGISTERED',
  'ARIES_E_NO_NODE',
  'ARIES_E_NO_TARGET',
  'ARIES_E_OVERLOADED',
  'ARIES_E_STORE',
])

export function promisesNoEffect(code: string): boolean {
  return NOT_BEGUN.has(code)
}

/** Whether the error states that nothing was begun. That is only certain for the last attempt. */
export function isMisleadingAfterRetry(method: string, code: string): boolean {
  return !SAFE_METHODS.has(method) && NOT_BEGUN.has(code)
}

/**
 * Errors that pass by themselves: the store is unavailable, the ownership of the worker is unconfirmed, or a disk is
 * full.
 */
const TRANSIENT: ReadonlySet<string> = new Set<ErrorCode>([
  'ARIES_E_DATABASE_FILE',
  'ARIES_E_NOT_OWNER',
  'ARIES_E_STORE',
])

/** Whether the operation had no effect and can be retried later without a change by its caller. */
export function isTransient({ code }: AriesError): boolean {
  return TRANSIENT.has(code)
}

/** A request fails when this many targets lost the connection while they had it. */
const LOST_TARGETS_MAX = 2
/**
 * It also fails after this many such attempts: a target may lose a kept connection and a new one.
 */
const LOST_ATTEMPTS_MAX = 3

/**
 * Counts the targets that were lost while they had the request. It may crash them, so it must not
 * reach all of them.
 */
export class LostAttempts {
  readonly #targets = new Set<string>()
  readonly #factor: number
  #count = 0

  /** `factor` multiplies the limits. */
  constructor(factor = 1) {
    this.#factor = factor
  }

  /** `target`: its address. */
  add(target: string): void {
    this.#count++
    this.#targets.add(target)
  }

  get areTooMany(): boolean {
    return (
      this.#targets.size >= this.#factor * LOST_TARGETS_MAX ||
      this.#count >= this.#factor * LOST_ATTEMPTS_MAX
    )
  }
}
