/** Decides the next step of a copy that is no longer wanted. Pure. */

/** Whatever the deadline, a copy that gets no more requests has this long for its short ones. */
const LAST_MS = 1_000
/** How long requests wait at the fronts for the last responses of a copy that nothing can replace meanwhile. */
const PAUSE_MS = { usual: 30_000, urgent: 5_000 }
/** Such a copy serves again if a front has not counted for this long. A node forgets a dead front sooner. */
const UNCOUNTED_MS = 10_000

export interface ClosingFacts {
  readonly nowMs: number
  /** When the copy stopped getting requests. Undefined: it still gets some. */
  readonly closedMs: number | undefined
  /** When its responses have had their time. */
  readonly endMs: number
  /** An operator has set `endMs`, or the node must end. */
  readonly isDeadline: boolean
  /** Requests wait from its closing until another copy is ready. */
  readonly isIrreplaceable: boolean
  /** Its code is being taken back, so it must not go on serving. */
  readonly isUrgent: boolean
  /** Undefined: some front has not counted since the last change of the copy. */
  readonly work: { readonly running: number; readonly long: number } | undefined
}

/** `cut`: stop it although responses run. */
export type ClosingStep = 'wait' | 'close' | 'reopen' | 'stop' | 'cut'

/** An irreplaceable copy goes on serving during a long response, because one download would otherwise stop the site. */
export function closingStep(facts: ClosingFacts): ClosingStep {
  const { nowMs, closedMs, endMs, isDeadline, isIrreplaceable, isUrgent, work } = facts
  const mayLinger = isIrreplaceable && !isUrgent && nowMs < endMs
  if (closedMs === undefined) return !mayLinger || work?.long === 0 ? 'close' : 'wait'
  if (work?.running === 0) return 'stop'
  const mayLast = work ? work.long > 0 : nowMs >= closedMs + UNCOUNTED_MS
  if (mayLinger) return mayLast ? 'reopen' : 'wait'
  const pauseEndMs = closedMs + PAUSE_MS[isUrgent ? 'urgent' : 'usual']
  const lastMs = !isIrreplaceable ? endMs : isDeadline ? Math.min(endMs, pauseEndMs) : pauseEndMs
  return nowMs >= Math.max(lastMs, closedMs + LAST_MS) ? 'cut' : 'wait'
}
