/**
 * Reports that a limit has refused or ended work. Each thread and process passes its counts on to the one that started
 * it, until they reach the `ReachedLimits` of the member. The state belongs to the thread, so that a parser or a queue
 * can report without a logger, and work that meets no limit pays nothing.
 */
import { setTimeout } from 'node:timers'
import { AriesError, type ErrorCode } from './errors.ts'

export interface LimitCount {
  /** The setting, such as `balance.queueMax` or `routes[].rateLimits`. A limit without one is called `fixed.…`. */
  readonly limit: string
  readonly count: number
  /** What happened the last time. */
  readonly message: string
}

const REPORT_INTERVAL_MS = 500
const MESSAGE_LENGTH_MAX = 300

let report: ((counted: LimitCount) => void) | undefined
/** The limits that were reported within the interval, with what has been counted since. */
const pending = new Map<string, { count: number; message: string }>()

/** Sets where the counts of this thread go. Until then they are dropped. */
export function reportLimitsTo(receiver: (counted: LimitCount) => void): void {
  report = receiver
}

/** Counts one refusal. `limit` becomes the label of a metric, so it must not contain anything that a client chooses. */
export function limitReached(limit: string, message: string): void {
  addLimitCount({ limit, count: 1, message })
}

/** Counts one refusal, and returns its error. */
export function limitError(limit: string, code: ErrorCode, message: string): AriesError {
  limitReached(limit, message)
  return new AriesError(code, message)
}

/** Passes the first count of a limit on at once, because its thread may be about to end, and later ones in batches. */
export function addLimitCount({ limit, count, message }: LimitCount): void {
  if (report === undefined) return
  const batch = pending.get(limit)
  if (batch !== undefined) {
    batch.count += count
    batch.message = message
    return
  }
  const next = { count: 0, message }
  pending.set(limit, next)
  setTimeout(() => {
    pending.delete(limit)
    if (next.count > 0) addLimitCount({ limit, ...next })
  }, REPORT_INTERVAL_MS).unref()
  report({ limit, count, message: message.slice(0, MESSAGE_LENGTH_MAX) })
}
