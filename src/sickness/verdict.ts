/** Whether a member is sick, when it leaves, and when it returns: see docs/internals/sick-members.md. */
import type { Sickness } from '../gossip/types.ts'
import { isAway } from './room.ts'

export const ROUND_MS = 500
/** The score rises by at most 1 in a round, so that a single short stall never reaches this. */
const SICK_SCORE = 7
const SCORE_MAX = 10
/** Without clear evidence the score stays at or below this, and a sick member that is still in service is well again. */
const DOUBT_SCORE = 3
const RELAPSE_SCORE = 2.5
/** The score falls slowly, so that the stalls of a link that comes and goes add up. */
const FADE_PER_ROUND = 0.1
/** Without work, little is learned. */
const IDLE_FADE_PER_ROUND = 0.03
const FIRST_PAUSE_MS = 60_000
const PAUSE_MS_MAX = 1_920_000
const PROBATION_MS = 30_000
/** A probation lasts up to this much longer while it has shown no good work. */
const LONGER_PROBATION_MS = 90_000
/** A member that becomes sick within this time after its return has a relapse. */
const RELAPSE_MS = 600_000
/** So long the cluster must need a member that is out. A member with a bad link misjudges the others for a moment. */
const NEEDED_MS = 3_000

/** What one round has shown. */
export interface Evidence {
  /** Bad work beyond what is allowed. Undefined: there was no work that could be compared. */
  readonly excess: number | undefined
  /** How sure it is that the member itself is at fault. */
  readonly level: 'well' | 'worse' | 'clear'
  readonly words: string
  /** The trouble has lasted long enough already. */
  readonly isLasting?: boolean
  /** The member was cut off, and not for the first time: see `CutOffs`. */
  readonly isRepeated?: boolean
  /** Whether any request, call, message or alarm of a node's workers has ended well, or all have failed or still run. Undefined: there were none. */
  readonly events?: 'served' | 'unserved' | undefined
}

export interface Situation {
  /** The member knows another reason for bad work, such as a deploy or a worker that computes. */
  readonly isExcused: boolean
  /** Why the member cannot leave now. Undefined: it can. */
  readonly obstacle: string | undefined
  /** Whether it has to end its pause or its probation, because too many are out or an operator says so. */
  readonly isNeeded: boolean
  /** Whether a peer is sick and still in service. That peer may be unable to leave until this member has returned. */
  readonly hasSickPeer: boolean
  /** Whether its probes have passed for some time. */
  readonly passesProbes: boolean
  /** Whether its probes show that its own network still loses packets. */
  readonly losesPackets: boolean
}

export class Verdict {
  /** Undefined: the member is well. */
  sickness: Sickness | undefined
  /** The last evidence. */
  words = ''
  score = 0
  /** The end of the pause, or of the probation. */
  untilMs = 0
  /** Whether only lost packets keep a member out. */
  awaitsRepair = false
  #pauseMs = 0
  #returnedMs = Number.NEGATIVE_INFINITY
  #neededSinceMs: number | undefined
  #roundMs: number | undefined
  /** Whether any work has fared well since the last probation began. */
  #hasDoneWell = false
  /** `Evidence.events` for all the time since then. */
  #events: Evidence['events']

  round(evidence: Evidence, situation: Situation, nowMs: number): void {
    // The rounds of a member without CPU time are late.
    const rounds = Math.min(2, (nowMs - (this.#roundMs ?? nowMs - ROUND_MS)) / ROUND_MS)
    this.#roundMs = nowMs
    const isWanted = isAway(this.sickness) && situation.isNeeded
    this.#neededSinceMs = isWanted ? (this.#neededSinceMs ?? nowMs) : undefined
    const mustReturn = nowMs - (this.#neededSinceMs ?? nowMs) >= NEEDED_MS
    if (this.sickness === 'out') {
      this.#pause(situation, mustReturn, nowMs)
      return
    }
    if (this.#events !== 'served') this.#events = evidence.events ?? this.#events
    this.#count(situation.isExcused ? undefined : evidence, rounds)
    const isAccused = !situation.isExcused && evidence.level !== 'well'
    const isClear = isAccused && evidence.level === 'clear'
    if (isClear || (isAccused && this.sickness === 'returning')) this.words = evidence.words
    if (this.sickness === 'returning') {
      if (isAccused && this.score >= RELAPSE_SCORE) this.#relapse(situation, nowMs)
      else if (mustReturn) this.#recover(nowMs)
      else this.#endProbationIfDue(situation, nowMs)
    } else if (isClear && evidence.isLasting && situation.obstacle === undefined) this.#leave(nowMs)
    else if (this.sickness === undefined) {
      // It leaves in the next round at the earliest, when it has heard who else is sick.
      if (isClear && this.score >= SICK_SCORE) this.sickness = 'sick'
    } else if (this.score <= DOUBT_SCORE) this.sickness = undefined
    else if (isClear && situation.obstacle === undefined) this.#leave(nowMs)
  }

  /** An operator says that the member is well. */
  reset(): void {
    this.sickness = undefined
    this.score = 0
    this.#returnedMs = Number.NEGATIVE_INFINITY
  }

  /** Workers open, commit and run their timers also on a node where all their events fail. */
  get #isProven(): boolean {
    return this.#hasDoneWell && this.#events !== 'unserved'
  }

  #count(evidence: Evidence | undefined, rounds: number): void {
    const excess = evidence?.excess
    const isGood = evidence?.level === 'well' && excess !== undefined
    this.#hasDoneWell ||= isGood
    // A probation has little work, so its few failures add up until any work has fared well.
    const fading = this.sickness === 'returning' && !this.#isProven ? 0 : rounds
    if (evidence === undefined && this.sickness === undefined) this.score = 0
    else if (evidence?.isLasting || evidence?.isRepeated) this.score = SCORE_MAX
    else if (excess === undefined) this.score -= IDLE_FADE_PER_ROUND * fading
    // Bad work for which the member is not at fault must not keep it sick.
    else if (excess <= 0 || (isGood && this.score > DOUBT_SCORE)) {
      this.score -= FADE_PER_ROUND * fading
    } else {
      const most = evidence?.level === 'clear' ? SCORE_MAX : Math.max(this.score, DOUBT_SCORE)
      this.score = Math.min(most, this.score + Math.min(excess, rounds))
    }
    this.score = Math.max(0, this.score)
  }

  #leave(nowMs: number): void {
    const isRelapse = nowMs - this.#returnedMs < RELAPSE_MS
    this.#pauseMs = isRelapse ? Math.min(PAUSE_MS_MAX, 2 * this.#pauseMs) : FIRST_PAUSE_MS
    this.untilMs = nowMs + this.#pauseMs
    this.#neededSinceMs = undefined
    this.awaitsRepair = false
    this.sickness = 'out'
  }

  #pause(situation: Situation, mustReturn: boolean, nowMs: number): void {
    this.awaitsRepair = false
    if (mustReturn) {
      // A pause that is ended early has not shown whether it is long enough, so a relapse only repeats it.
      if (nowMs < this.untilMs) this.#pauseMs /= 2
      this.#returnedMs = nowMs
      this.sickness = 'sick'
      this.score = SICK_SCORE
      return
    }
    // Probes can only prolong the pause, because a member that is merely far away never passes them.
    if (nowMs < this.untilMs + (situation.passesProbes ? 0 : this.#pauseMs)) return
    // A probation would only show clients what the probes have shown. But a sick peer may need this member's return.
    this.awaitsRepair =
      situation.losesPackets && !situation.hasSickPeer && nowMs < this.untilMs + PAUSE_MS_MAX
    if (this.awaitsRepair) return
    this.sickness = 'returning'
    this.score = 0
    this.untilMs = nowMs + PROBATION_MS
    this.#returnedMs = nowMs
    this.#hasDoneWell = false
    this.#events = undefined
  }

  /** At its end, a probation fails only if all work in it has been bad. A member without work cannot be blamed. */
  #endProbationIfDue(situation: Situation, nowMs: number): void {
    const endsOnTime = this.#isProven || (this.score === 0 && situation.hasSickPeer)
    if (nowMs < this.untilMs + (endsOnTime ? 0 : LONGER_PROBATION_MS)) return
    if (this.#hasDoneWell || this.score === 0) this.#recover(nowMs)
    else this.#relapse(situation, nowMs)
  }

  #relapse({ obstacle }: Situation, nowMs: number): void {
    if (obstacle === undefined) this.#leave(nowMs)
    else {
      this.sickness = 'sick'
      this.score = SICK_SCORE
    }
  }

  #recover(nowMs: number): void {
    this.sickness = undefined
    this.#returnedMs = nowMs
  }
}
