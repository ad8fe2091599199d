/** Judges the runs of `push.check`, which may fail by chance. Pure. */
import { CONVICTING_SURPRISE, Share, surprise } from '../../base/evidence.ts'

/** How often a test may fail by chance. Three failures in a row then convict a release. */
const CHANCE_RATE = 1 / 50
/** The rarest fault that the runs are meant to find. */
const FAULT_RATE = 1 / 3
/**
 * A trial goes on when chance explains the runs since a failure better than a fault does: after 8 passes. More would keep
 * clients with a wrong first share for long. The last check has no later stage behind it, and needs this lead: 13 passes.
 */
const ACQUITTING_LEAD = 2
/** Runs begin at most this often, so that a quick test does not convict a release for the trouble of a moment. */
const PERIOD_MS = 1_000
const PAUSE_MS_MIN = 100

export interface CheckRun {
  readonly beganMs: number
  readonly endedMs: number
  readonly hasPassed: boolean
}

/** A stage has passed with this many passes in a row that began in it. A slow test needs only as many as fill `durationMs`. */
export interface CheckStage {
  readonly beganMs: number
  readonly passes: number
  readonly durationMs: number
}

/** `doubt`: a run has failed, and further runs have to tell why. */
export type Standing = 'passes' | 'doubt' | 'fails'

/** Several passes, because a test that sometimes fails with the running release must not undo its fix. */
export function firstStage(beganMs: number, trialMs: number): CheckStage {
  return { beganMs, passes: 3, durationMs: trialMs / 6 }
}

/** A fault with `FAULT_RATE` gives ten passes in a row in one push of 58. */
export function lastStage(beganMs: number, trialMs: number): CheckStage {
  return { beganMs, passes: 10, durationMs: trialMs }
}

export function pauseAfter({ beganMs, endedMs }: CheckRun): number {
  return Math.max(PAUSE_MS_MIN, beganMs + PERIOD_MS - endedMs)
}

/** By how much `surprise` chance explains the runs better than a fault does. */
function leadOfChance(runs: Share): number {
  return surprise(runs, FAULT_RATE) - surprise(runs, CHANCE_RATE)
}

export class CheckVerdict {
  standing: Standing = 'passes'
  /** For each failure that is in doubt, the runs since. A fault may begin with any stage, so earlier passes do not excuse it. */
  #doubts: Share[] = []
  #lastPasses: CheckRun[] = []

  /** The failures that have convicted the release. */
  get evidence(): Share | undefined {
    return this.#doubts.find(
      (runs) => runs.rate > CHANCE_RATE && surprise(runs, CHANCE_RATE) >= CONVICTING_SURPRISE,
    )
  }

  add(run: CheckRun): void {
    if (run.hasPassed) this.#lastPasses.push(run)
    else {
      this.#lastPasses = []
      this.#doubts.push(new Share())
    }
    for (const runs of this.#doubts) runs.add(Number(!run.hasPassed), 1)
    this.#doubts = this.#doubts.filter((runs) => leadOfChance(runs) < ACQUITTING_LEAD)
    if (this.evidence) this.standing = 'fails'
    else this.standing = this.#doubts.some((runs) => leadOfChance(runs) < 0) ? 'doubt' : 'passes'
  }

  hasPassed({ beganMs, passes, durationMs }: CheckStage): boolean {
    const own = this.#lastPasses.filter((run) => run.beganMs >= beganMs)
    if (this.#doubts.length > 0 || own.length === 0) return false
    return own.length >= passes || own.at(-1)!.endedMs - beganMs >= durationMs
  }
}
