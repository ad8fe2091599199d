/** What a run of a situation gives, and whether that is as good as what the rivals give. */

export interface Figures {
  readonly requests: number
  /** Requests that got an error, or no response within the deadline. */
  readonly failed: number
  /** Failed requests count with the deadline, so that failing fast is no way to win. */
  readonly p50Ms: number
  readonly p99Ms: number
}

/** Our latencies may be this multiple of the best rival's. */
export const TOLERANCE = 1.05

/** `latenciesMs`: of each request; `Infinity` if it failed. */
export function figuresOf(latenciesMs: readonly number[], deadlineMs: number): Figures {
  const sorted = Float64Array.from(latenciesMs).sort()
  const at = (part: number): number =>
    Math.min(deadlineMs, sorted[Math.floor(sorted.length * part)] ?? Number.NaN)
  const failed = sorted.length - 1 - sorted.findLastIndex((ms) => ms <= deadlineMs)
  return { requests: sorted.length, failed, p50Ms: at(0.5), p99Ms: at(0.99) }
}

export interface Comparison {
  /** Ours as multiples of the best rival's. Each figure has its own best rival. */
  readonly p50: number
  readonly p99: number
  /** Our failed requests less those of the best rival. */
  readonly moreFailed: number
  /** One number for the latencies, to hold against `TOLERANCE`. A won p99 pays for a lost p50. */
  readonly loss: number
}

export function compare(ours: Figures, rivals: readonly Figures[]): Comparison {
  const best = (key: keyof Figures): number => Math.min(...rivals.map((rival) => rival[key]))
  const p50 = ours.p50Ms / best('p50Ms')
  const p99 = ours.p99Ms / best('p99Ms')
  // When a hundredth of the requests fail everywhere, each p99 is the deadline, and the failures decide.
  const tail = 100 * ours.failed > ours.requests ? ours.failed / Math.max(1, best('failed')) : p99
  const loss = Math.max(p99, p50 * Math.min(1, tail))
  return { p50, p99, moreFailed: ours.failed - best('failed'), loss }
}
