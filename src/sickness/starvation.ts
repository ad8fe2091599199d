/**
 * A member that gets almost no CPU time, as under a quota or on a machine that swaps, soon measures and moves nothing. All
 * that it can do is to announce that its rounds are late. If that lasts, the others treat it as dead.
 */
import { LATE_MS_MIN, WINDOW_MS } from './figures.ts'
import { isAway, type Other } from './room.ts'
import { ROUND_MS } from './verdict.ts'

/** A member that uses fewer cores is never busy. It is half of a quota with which containers often run. */
export const COMPUTING_CORES_MIN = 0.125
/** A member that uses so many cores is never starved. With less, a machine that stands still most of the time would pass as busy. */
const COMPUTING_CORES_MAX = 0.4
export const STARVED_WORDS = 'it gets too little CPU time to run its timers, unlike its peers'
const LATE_MS = 250
/** A member is no longer late after so many punctual rounds in a row. */
const PUNCTUAL_ROUNDS = 2
/** It is starved when it has been late for so long. A single pause, however long, makes it late for a second. */
const STARVED_MS = 3_000
/** Another member also wants so many slow probes in a row, as evidence of its own. */
const SLOW_PROBES = 3
const PROBED_MAX = 4
/** By its own account, a starved member has also lost so much time. */
const LOST_MS_MIN = 2_000
/** Lateness is common if more than one machine, and more than this share of them, was late in the last seconds. */
const COMMON_SHARE = 1 / 4

/** Whether its own work explains why a member is late. Under a small quota, half of that quota does. */
export function isComputing(usedCores: number, coresMax = Number.POSITIVE_INFINITY): boolean {
  return usedCores >= Math.max(COMPUTING_CORES_MIN, Math.min(coresMax / 2, COMPUTING_CORES_MAX))
}

/** Whether the rounds of this member are late. */
export class Lateness {
  /** When the round before the last one ran. */
  beforeMs = Number.NEGATIVE_INFINITY
  #roundMs: number | undefined
  #sinceMs: number | undefined
  #punctual = PUNCTUAL_ROUNDS
  #lostMs = 0

  /** `computes`: see `isComputing`. Without work, the member may be as late as it likes. */
  round(computes: boolean, hasWork: boolean, nowMs: number): void {
    this.beforeMs = this.#roundMs ?? nowMs - ROUND_MS
    this.#roundMs = nowMs
    const lateMs = nowMs - this.beforeMs - ROUND_MS
    const isLate = lateMs >= LATE_MS && !computes
    this.#lostMs = this.isLate ? this.#lostMs + lateMs : 0
    this.#punctual = isLate ? 0 : this.#punctual + 1
    if (isLate && hasWork) this.#sinceMs ??= nowMs
    else if (!this.lags) this.#sinceMs = undefined
  }

  /** Like `isLate`, but also without work. Such a member is no yardstick for others. */
  get lags(): boolean {
    return this.#punctual < PUNCTUAL_ROUNDS
  }

  get isLate(): boolean {
    return this.#sinceMs !== undefined
  }

  get isStarved(): boolean {
    if (this.#sinceMs === undefined || this.#lostMs < LOST_MS_MIN) return false
    return this.#roundMs! - this.#sinceMs >= STARVED_MS
  }
}

interface Late {
  readonly sinceMs: number
  slowProbes: number
}

/** The other members that have announced that they are late. */
export class LateOthers {
  /** Those that this member treats as dead. */
  starved: readonly string[] = []
  /** Those that have been late for long, while this member and the other machines were punctual. */
  accused: readonly string[] = []
  /** Several machines are late now and then, as on an overloaded hypervisor. No member is starved by that. */
  isCommon = false
  readonly #late = new Map<string, Late>()
  /** When a member of each machine was last late. */
  readonly #lateMs = new Map<string, number>()

  has(id: string): boolean {
    return this.#late.has(id)
  }

  probed(id: string, ms: number): void {
    const late = this.#late.get(id)
    if (late) late.slowProbes = ms > LATE_MS_MIN ? late.slowProbes + 1 : 0
  }

  /** Returns the members to probe. `self`: this member, as the others see it. */
  round(others: readonly Other[], self: Other, nowMs: number): string[] {
    this.#noteMachines([self, ...others], nowMs)
    const late = others.filter(({ isLate }) => isLate)
    for (const id of this.#late.keys()) if (!late.some((m) => m.id === id)) this.#late.delete(id)
    for (const { id } of late)
      if (!this.has(id)) this.#late.set(id, { sinceMs: nowMs, slowProbes: 0 })
    const isLasting = (id: string): boolean =>
      nowMs - this.#late.get(id)!.sinceMs >= STARVED_MS - ROUND_MS
    this.accused = self.isLate || this.isCommon ? [] : late.map(({ id }) => id).filter(isLasting)
    const isStarved = ({ id, role }: Other): boolean => {
      const wasStarved = this.starved.includes(id)
      const isDue = this.accused.includes(id) && this.#late.get(id)!.slowProbes >= SLOW_PROBES
      if (!wasStarved && !isDue) return false
      // A short delay of a further member must not bring a starved one back.
      const isOut = (m: Other): boolean =>
        !m.isInService || isAway(m.sickness) || m.id === id || (!wasStarved && m.isLate === true)
      const all = [self, ...others].filter((m) => m.role === role)
      return 2 * all.filter(isOut).length <= all.length
    }
    this.starved = late.filter(isStarved).map(({ id }) => id)
    const unproven = late.filter(
      ({ id, answersProbes }) => answersProbes && !this.starved.includes(id),
    )
    return self.isLate ? [] : unproven.slice(0, PROBED_MAX).map(({ id }) => id)
  }

  #noteMachines(members: readonly Other[], nowMs: number): void {
    // Where all members share an address, each counts as a machine.
    const isOneHost = members.every(({ host }) => host === members[0]!.host)
    const placeOf = ({ id, host }: Other): string => (isOneHost ? id : host)
    for (const member of members) if (member.isLate) this.#lateMs.set(placeOf(member), nowMs)
    for (const [place, atMs] of this.#lateMs)
      if (nowMs - atMs > WINDOW_MS) this.#lateMs.delete(place)
    const places = new Set(members.map(placeOf)).size
    this.isCommon = this.#lateMs.size > Math.max(1, COMMON_SHARE * places)
  }
}
