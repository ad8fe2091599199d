/** What fronts tell a node about the requests of its commands, so that it can choose their number of copies. */

/** Responses with a status below 500. Each time includes the queue of the front, and ends with the head. */
export interface AnswerTimes {
  count: number
  totalMs: number
  /** The part of it at the front. */
  queuedMs: number
  fastestMs: number
}

export function addAnswers(one?: AnswerTimes, other?: AnswerTimes): AnswerTimes | undefined {
  if (!one || !other) return one ?? other
  return {
    count: one.count + other.count,
    totalMs: one.totalMs + other.totalMs,
    queuedMs: one.queuedMs + other.queuedMs,
    fastestMs: Math.min(one.fastestMs, other.fastestMs),
  }
}

/** What one front has sent to the copies of a command on one node in about the last second. */
export interface Traffic {
  /** Answers of these copies, and of those on all nodes. */
  readonly perSecond: number
  readonly clusterPerSecond: number
  /** How many of these requests were without their answer at one moment, on average. */
  readonly unanswered: number
  /** Those of them that were still at the front. */
  readonly queued: number
  /** See `CopyWork`. */
  readonly open: number
  /** The fastest answer, and the mean of the fastest answer of each copy. */
  readonly fastestMs?: number
  readonly copyFastestMs?: number
}
