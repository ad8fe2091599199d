/** What hosts tell their node, and nodes tell each other, so that a rollback or an undo finds the classes that hang. */

/** No turn is aborted before it has run for this long. */
export const HUNG_MS = 5_000
/** This many stuck workers are many. Fewer may be a few customers who wait for one slow service. */
export const STUCK_WORKERS_MIN = 8

/** The slow turns of one class in one host, since the last report. Slow work of `waitUntil` brings a report, too, but no figures. */
export interface SlowTurns {
  readonly class: string
  /** For how long each worker has been in its turn. The longest come first, and there are at most `STUCK_WORKERS_MIN`. */
  readonly runningMs: readonly number[]
  /** The longest turn that has ended by itself. 0: there was none. */
  readonly endedMs: number
  readonly hasTimedOut: boolean
  /** The worker of each turn that was aborted for a rollback or an undo. */
  readonly aborted: readonly string[]
}

/** What one node knows about a class in the code that its workers leave. */
export interface ClassEvidence extends Pick<SlowTurns, 'class' | 'runningMs'> {
  /** The longest turn that has lately ended by itself, with any code. */
  readonly usualMs: number
  /** Its turns have timed out, or the node has found before that the class hangs. */
  readonly hangs: boolean
  /** In an undo: how many of the open workers had the code on trial. */
  readonly share?: { readonly tried: number; readonly all: number } | undefined
}

/** What rollbacks, undos and forced pushes have aborted on a node since its start. */
export interface Aborted {
  readonly turns: number
  /** The workers of the latest of those turns, the newest last. */
  readonly workers: readonly string[]
  /** Host processes that were ended with all their turns. */
  readonly hosts: number
}
