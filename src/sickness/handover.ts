/** Whether a member that is out has to give up, because its work does not leave while its clients suffer. */
import type { Probes } from './probes.ts'
import type { Other } from './room.ts'
import { ROUND_MS } from './verdict.ts'

/** A member gives up if nothing has left it for so long, or for the shorter time if no probe gets through either. */
const STUCK_MS = 4_000
const STUCK_WITHOUT_PROBES_MS = 1_000
/** A front whose probes all come back waits longer: its move needs a dozen round trips, but it will get through. */
const STUCK_FRONT_WITH_PROBES_MS = 7_000
/** Clients suffer if there was bad work within this time. */
const SUFFERING_MS = 1_500

export class Handover {
  /** See `Condition.movable`. */
  movable = 0
  readonly #role: Other['role']
  readonly #probes: Probes
  #progressMs = 0
  #sufferedMs = Number.NEGATIVE_INFINITY

  constructor(role: Other['role'], probes: Probes) {
    this.#role = role
    this.#probes = probes
  }

  /** Returns whether the handover is stuck. */
  round(now: { isOut: boolean; hasBadWork: boolean; movable: number }, nowMs: number): boolean {
    const { isOut, hasBadWork, movable } = now
    if (hasBadWork) this.#sufferedMs = nowMs
    if (!isOut) this.#progressMs = nowMs + ROUND_MS
    else if (movable === 0 || movable < this.movable) this.#progressMs = nowMs
    this.movable = movable
    return nowMs - this.#sufferedMs <= SUFFERING_MS && nowMs - this.#progressMs >= this.#patienceMs
  }

  get #patienceMs(): number {
    if (this.#probes.areLost) return STUCK_WITHOUT_PROBES_MS
    const isOnlySlow = this.#role === 'front' && this.#probes.comeBack
    return isOnlySlow ? STUCK_FRONT_WITH_PROBES_MS : STUCK_MS
  }
}
