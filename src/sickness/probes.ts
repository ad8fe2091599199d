/**
 * The results of probes: a few full packets to another member and back, on a new connection. Probes never accuse. They
 * show whether bad work has to do with the member's own machine, which no client or key can feign.
 */
import { LATE_MS_MIN, WINDOW_MS } from './figures.ts'

/** The machine is at fault if this share of its probes is slow. */
const SLOW_SHARE_MIN = 1 / 4
const SLOW_ON_PATH_MIN = 3
const PASSED_MIN = 10
/** Moves cannot get through if none of so many probes in a row has come back. */
const LOST_IN_ROW = 4

interface Probe {
  readonly id: string
  /** The machine of that member. */
  readonly place: string
  /** Infinity: it has not come back. */
  readonly ms: number
  readonly atMs: number
}

export class Probes {
  #probes: Probe[] = []

  add(probe: Probe): void {
    this.#probes.push(probe)
  }

  endRound(nowMs: number): void {
    this.#probes = this.#probes.filter(({ atMs }) => nowMs - atMs < WINDOW_MS)
  }

  /** Whether probes to more than one machine are slow, or to the only one. `places`: how many there are to probe. */
  implicate(places: number): boolean {
    const slow = this.#probes.filter(isSlow)
    const slowPlaces = new Set(slow.map(({ place }) => place)).size
    const isFrequent = slow.length >= SLOW_SHARE_MIN * this.#probes.length
    return slow.length > 0 && isFrequent && slowPlaces >= Math.min(2, places)
  }

  isPathSlow(id: string): boolean {
    return this.#probes.filter((each) => each.id === id && isSlow(each)).length >= SLOW_ON_PATH_MIN
  }

  get havePassed(): boolean {
    return this.#probes.length >= PASSED_MIN && !this.#probes.some(isSlow)
  }

  get areLost(): boolean {
    const last = this.#probes.slice(-LOST_IN_ROW)
    return last.length === LOST_IN_ROW && last.every(isLost)
  }

  /** Whether all recent probes have come back, however slowly. */
  get comeBack(): boolean {
    return this.#probes.length > 0 && !this.#probes.some(isLost)
  }
}

function isLost({ ms }: Probe): boolean {
  return ms === Number.POSITIVE_INFINITY
}

function isSlow({ ms }: Probe): boolean {
  return ms > LATE_MS_MIN
}
