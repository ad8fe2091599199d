import type { GossipTimes } from './presets.ts'

export interface SuspicionTimes {
  readonly minMs: number
  readonly maxMs: number
  /** Number of accusations beyond the first that shorten the suspicion to `minMs`. */
  readonly confirmations: number
}

/** From this cluster size on, a single accuser cannot shorten a suspicion. */
const CONFIRMED_FROM = 5

/** For a cluster of `n` members (Lifeguard, with memberlist's formulas). */
export function suspicionTimes(
  times: Pick<
    GossipTimes,
    'suspicionMult' | 'suspicionMaxMult' | 'confirmations' | 'probeIntervalMs'
  >,
  n: number,
): SuspicionTimes {
  const minMs = shortestMs(times.suspicionMult, n, times.probeIntervalMs)
  // Too few members can confirm the suspicion. Waiting for them would only delay the result.
  const few = n < CONFIRMED_FROM && n - 2 < times.confirmations
  const confirmations = few ? 0 : Math.min(times.confirmations, n - 2)
  return { minMs, maxMs: minMs * times.suspicionMaxMult, confirmations }
}

/** `mult × max(1, log10 n) × interval`, with the logarithm truncated to thousandths. */
export function shortestMs(mult: number, n: number, probeIntervalMs: number): number {
  const scale = Math.max(1, Math.log10(Math.max(1, n)))
  return Math.floor((mult * probeIntervalMs * Math.floor(scale * 1_000)) / 1_000)
}

/** Remaining time of a suspicion with `confirmed` confirmations. */
export function remainingMs(times: SuspicionTimes, confirmed: number, elapsedMs: number): number {
  const { minMs, maxMs, confirmations } = times
  if (confirmations < 1) return minMs - elapsedMs
  const part = Math.log(confirmed + 1) / Math.log(confirmations + 1)
  return Math.max(minMs, Math.floor(maxMs - part * (maxMs - minMs))) - elapsedMs
}

/** The suspicion of one member: its accusers, and when it expires. */
export class Suspicion {
  readonly #times: SuspicionTimes
  readonly #accusers = new Set<string>()
  #startMs: number
  #longestMs = Number.POSITIVE_INFINITY

  constructor(times: SuspicionTimes, startMs: number, accuser: string) {
    this.#times = times
    this.#startMs = startMs
    this.#accusers.add(accuser)
  }

  /** Returns false if the accuser is already counted or no more are needed. */
  confirm(accuser: string): boolean {
    if (this.#accusers.size > this.#times.confirmations || this.#accusers.has(accuser)) return false
    this.#accusers.add(accuser)
    return true
  }

  get accusers(): readonly string[] {
    return [...this.#accusers]
  }

  get deadlineMs(): number {
    return (
      this.#startMs +
      Math.min(this.#longestMs, remainingMs(this.#times, this.#accusers.size - 1, 0))
    )
  }

  endBy(atMs: number): void {
    this.#longestMs = Math.min(this.#longestMs, atMs - this.#startMs)
  }

  /** Extends the suspicion by a pause of this process. */
  postpone(pausedMs: number): void {
    this.#startMs += pausedMs
  }
}
