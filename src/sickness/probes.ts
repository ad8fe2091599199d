/**
 * The results of probes: a few full packets to another member and back, on a new connection. Probes never accuse. They
 * show whether bad work has to do with the member's own machine, which no client or key can feign.
 */
import { duration } from './compare.ts'
import { LATE_MS_MIN, median, WINDOW_MS } from './figures.ts'

/** The machine is at fault if this share of its probes is slow. */
const SLOW_SHARE_MIN = 1 / 4
/** A member compares with so many other machines. Two bad paths may be a coincidence. */
export const PARTNERS_MAX = 3
export const SLOW_ON_PATH_MIN = 3
/** A probe must take this many times as long as a quicker probe on its path, which may just be long. */
export const SLOWER_FACTOR = 2
const PASSED_MIN = 10
/** Moves cannot get through if none of so many probes in a row has come back. */
const LOST_IN_ROW = 4

export interface Probe {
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

  forget(id: string): void {
    this.#probes = this.#probes.filter((each) => each.id !== id)
  }

  endRound(nowMs: number): void {
    this.#probes = this.#probes.filter(({ atMs }) => nowMs - atMs < WINDOW_MS)
  }

  /** Whether probes to three of `places` are slow, or to all of them. A machine that has died or is sick is not among them. */
  implicate(places: ReadonlySet<string>): boolean {
    const { slow } = this
    const slowPlaces = new Set(slow.map(({ place }) => place).filter((place) => places.has(place)))
    const isFrequent = slow.length >= SLOW_SHARE_MIN * this.#probes.length
    return slow.length > 0 && isFrequent && slowPlaces.size >= Math.min(PARTNERS_MAX, places.size)
  }

  /** The slow probes to that member, the oldest first. */
  slowTo(id: string): readonly Probe[] {
    return this.#probes.filter((each) => each.id === id && isSlow(each))
  }

  /** The slow probes to a machine since its last quick probe. */
  slowInRowAt(place: string): readonly Probe[] {
    const probes = this.#probes.filter((each) => each.place === place)
    return probes.slice(probes.findLastIndex((each) => !isSlow(each)) + 1)
  }

  slowAt(place: string): readonly Probe[] {
    return this.slow.filter((each) => each.place === place)
  }

  /** The oldest first. */
  get slow(): readonly Probe[] {
    return this.#probes.filter(isSlow)
  }

  isPathSlow(id: string): boolean {
    return this.slowTo(id).length >= SLOW_ON_PATH_MIN
  }

  /** The slow probes to that member beside those to other machines. Undefined: those are not known to be quick. */
  describe(id: string): string | undefined {
    const slow = this.slowTo(id)
    const others = this.#probes.filter(({ place }) => place !== slow[0]?.place)
    const [slowMs, usualMs] = [slow, others].map((probes) => median(probes.map(({ ms }) => ms)))
    if (others.length === 0 || usualMs! > LATE_MS_MIN) return undefined
    const fate = Number.isFinite(slowMs) ? `take ${duration(slowMs!)}` : 'get no answer'
    return `probes of 4 kB ${fate}, those to other machines take ${duration(usualMs!)}`
  }

  get havePassed(): boolean {
    return this.#probes.length >= PASSED_MIN && !this.#probes.some(isSlow)
  }

  /** Whether the paths to three machines lose packets, or to both. On a path that is merely long, all probes are equally slow. */
  get showLoss(): boolean {
    const hasQuicker = ({ place, ms }: Probe): boolean =>
      this.#probes.some((each) => each.place === place && SLOWER_FACTOR * each.ms <= ms)
    const hit = this.slow.filter((probe) => isLost(probe) || hasQuicker(probe))
    const machines = (probes: Probe[]): number => new Set(probes.map(({ place }) => place)).size
    return machines(hit) >= Math.max(2, Math.min(PARTNERS_MAX, machines(this.#probes)))
  }

  get areLost(): boolean {
    const last = this.#probes.slice(-LOST_IN_ROW)
    return last.length === LOST_IN_ROW && last.every(isLost)
  }

  get hasLastComeBack(): boolean {
    const last = this.#probes.at(-1)
    return last !== undefined && !isLost(last)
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
