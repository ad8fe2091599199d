/** Reads failures and speed from the totals of turns. Pure. */
import { Share } from '../../base/evidence.ts'
import type { TurnTotals } from '../../wire/trial.ts'

export function failuresOf({ failed, serverErrors, turns, overdueEnded = 0 }: TurnTotals): Share {
  return new Share().add(failed + serverErrors, turns - overdueEnded)
}

/** The turns that have failed or still hang. */
export function unservedOf(totals: TurnTotals): Share {
  const { overdue = 0, overdueEnded = 0 } = totals
  return failuresOf(totals).add(Math.max(0, overdue - overdueEnded), 0)
}

/**
 * The turns that have not failed. A failure without a duration, which comes from a response that broke off,
 * is taken to have been among the quickest turns.
 */
export function successesOf(totals: TurnTotals): Pick<TurnTotals, 'durations' | 'turns'> {
  const { failed, serverErrors, failedDurations = [] } = totals
  let untimed = failed + serverErrors - sumOf(failedDurations)
  const durations = totals.durations.map((all, bucket) => {
    const left = all - (failedDurations[bucket] ?? 0)
    const taken = Math.min(left, untimed)
    untimed -= taken
    return left - taken
  })
  return { durations, turns: sumOf(durations) }
}

/** The successful turns from this bucket on. */
export function slowOf(totals: TurnTotals, bucket: number): Share {
  const { durations, turns } = successesOf(totals)
  return new Share().add(sumOf(durations.slice(bucket)), turns)
}

function sumOf(counts: readonly number[]): number {
  return counts.reduce((sum, count) => sum + count, 0)
}
