/** How busy the cores are, and the rate of requests that makes them as busy as a run wants them. */
import { type CpuInfo, cpus } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'

type Cores = readonly Pick<CpuInfo, 'times'>[]

/** The cores may be so much busier than wanted. */
export const EXCESS_PERCENT_MAX = 6
/** With fewer requests, a single late one would weigh too much. */
export const RATE_MIN = 0.5
/** A guess of what one more unit of the rate adds. */
const FIRST_SLOPE_PERCENT = 12
const TRIES_MAX = 12
/** On full cores, the share no longer tells how much work waits. */
const FULL_PERCENT = 95
const ROOM = { busyPercentMax: 85, lookMs: 1_000, looksMax: 15 }

/** Takes two results of `os.cpus()`. */
export function busyPercentBetween(before: Cores, after: Cores): number {
  const gainOf = (kinds: readonly (keyof CpuInfo['times'])[]): number => {
    const sumOf = (cores: Cores): number =>
      cores.flatMap(({ times }) => kinds.map((kind) => times[kind])).reduce((a, b) => a + b)
    return sumOf(after) - sumOf(before)
  }
  const busyMs = gainOf(['user', 'nice', 'sys', 'irq'])
  return Math.round((100 * busyMs) / (busyMs + gainOf(['idle'])))
}

export async function busyPercentDuring(work: Promise<unknown>): Promise<number> {
  const before = cpus()
  await work
  return busyPercentBetween(before, cpus())
}

/** Waits until the cores are not full, but only for a while. */
export async function awaitRoom(): Promise<void> {
  for (let looks = 0; looks < ROOM.looksMax; looks++) {
    if ((await busyPercentDuring(sleep(ROOM.lookMs))) <= ROOM.busyPercentMax) return
  }
}

const rounded = (rate: number): number => Math.max(RATE_MIN, Math.round(10 * rate) / 10)

/** The rate for the next play, because the speed of a shared machine changes. */
export function correctedRate(rate: number, busyPercent: number, wantedPercent: number): number {
  const excess = busyPercent - wantedPercent
  if (excess >= 0 && excess <= EXCESS_PERCENT_MAX) return rate
  return rounded(rate + (EXCESS_PERCENT_MAX / 2 - excess) / FIRST_SLOPE_PERCENT)
}

/**
 * Resolves with the last rate that it has tried, which is at least `RATE_MIN`. It aims above `wantedPercent`, because processes need
 * less when they have run for a while.
 */
export async function findRate(
  wantedPercent: number,
  busyPercentAt: (rate: number) => Promise<number>,
): Promise<number> {
  const aim = wantedPercent + EXCESS_PERCENT_MAX / 2
  const base = await busyPercentAt(RATE_MIN)
  let [rate, busy] = [RATE_MIN, base]
  // A shared machine is faster for moments, and a rate that suits only those overloads it later.
  let rateMax = Number.POSITIVE_INFINITY
  for (let tries = 1; tries < TRIES_MAX; tries++) {
    if (busy >= FULL_PERCENT) rateMax = 0.95 * rate
    const mayExceed = rate === RATE_MIN || (tries > TRIES_MAX / 2 && busy < FULL_PERCENT)
    if (busy > wantedPercent && (mayExceed || busy <= wantedPercent + EXCESS_PERCENT_MAX))
      return rate
    // Further requests cost less than the first, because they share wake-ups and commits.
    const slope =
      rate > RATE_MIN && busy > base
        ? (0.75 * (busy - base)) / (rate - RATE_MIN)
        : FIRST_SLOPE_PERCENT
    const next = Math.min(rate + (aim - busy) / slope, 4 * rate, rateMax)
    rate = rounded(next)
    busy = await busyPercentAt(rate)
  }
  throw new Error(`no rate keeps the cores ${wantedPercent} % busy`)
}
