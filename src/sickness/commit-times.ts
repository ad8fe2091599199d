/** The durations of transactions, as the buckets of a histogram. Hosts count them, and their node adds them up. */

/** Upper bounds of the buckets in milliseconds. One more bucket takes the rest. */
export const COMMIT_BOUNDS_MS = [0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500] as const

export interface CommitTimes {
  readonly counts: number[]
  sumMs: number
}

export function noCommitTimes(): CommitTimes {
  return { counts: [...COMMIT_BOUNDS_MS.map(() => 0), 0], sumMs: 0 }
}

export function addCommitTime(times: CommitTimes, ms: number): void {
  let bucket = 0
  while (bucket < COMMIT_BOUNDS_MS.length && ms > COMMIT_BOUNDS_MS[bucket]!) bucket++
  times.counts[bucket]!++
  times.sumMs += ms
}

export function addCommitTimes(times: CommitTimes, { counts, sumMs }: CommitTimes): void {
  for (const [bucket, count] of counts.entries()) times.counts[bucket]! += count
  times.sumMs += sumMs
}
