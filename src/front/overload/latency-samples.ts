/**
 * Keeps some recent requests for each number in flight, and tells whether fewer in flight have made the responses faster.
 * It compares pairs of requests, as a rank test does, so that a few very slow responses do not decide.
 */
import type { GateEntry } from './gate-entry.ts'
import { isDelayed } from './recent-latency.ts'
import type { Kind, RequestKinds } from './request-kinds.ts'

/** Up to so many of the requests in flight are samples. Each band keeps more, so that some of them have a response. */
const SAMPLED_MAX = 18
const KEPT_MAX = 24
/** Each side of a comparison needs so many requests. */
export const COMPARED_MIN = 4
/** A request was relieved if its delay is below this part of the other request's delay. */
const RELIEVED_PART = 0.75
/** The uncertainty of the share of relieved pairs is this number, divided by the root of the number of requests. */
const UNCERTAINTY = 0.75

type Samples = readonly GateEntry[]
type Result = Readonly<{ kind: Kind; isAnswered: boolean; isHealthy: boolean; delayMs: number }>

export class LatencySamples {
  readonly #targetMs: number
  readonly #kinds: RequestKinds
  /** Each band is for 1.4 times as many requests in flight as the band before. */
  readonly #bands: GateEntry[][] = []
  #skipped = 0

  constructor(targetMs: number, kinds: RequestKinds) {
    this.#targetMs = targetMs
    this.#kinds = kinds
  }

  onSent(entry: GateEntry): void {
    if (++this.#skipped < entry.inFlight / SAMPLED_MAX) return
    this.#skipped = 0
    const band = Math.floor(2 * Math.log2(entry.inFlight))
    this.#bands[band] ??= []
    if (this.#bands[band].push(entry) > KEPT_MAX) this.#bands[band].shift()
  }

  /** The newest first. */
  latest(isWanted: (entry: GateEntry) => boolean): GateEntry[] {
    const wanted: GateEntry[] = []
    for (const band of this.#bands) if (band !== undefined) wanted.push(...band.filter(isWanted))
    return wanted
      .sort((a, b) => b.sinceMs - a.sinceMs || b.inFlight - a.inFlight)
      .slice(0, KEPT_MAX)
  }

  /** Whether the requests of `fewer` had clearly less delay than those of `more`. Undefined: both answers are still possible. */
  showRelief(fewer: Samples, more: Samples, nowMs: number): boolean | undefined {
    const resultOf = (entry: GateEntry): Result => {
      // The first requests of all new kinds are sent as one general kind.
      const kind = this.#kinds.find(entry.request, entry.kind)
      // A request without a response has taken at least its time so far.
      const { isAnswered, spentMs = nowMs - entry.sinceMs } = entry
      const isHealthy = isAnswered && !isDelayed(this.#targetMs, kind.baseMs, spentMs)
      return { kind, isAnswered, isHealthy, delayMs: spentMs - kind.baseMs }
    }
    // A change of the mix must not look like relief, so only rare kinds are compared with other kinds.
    const byKind = Map.groupBy(more.map(resultOf), ({ kind }) => kind)
    const rare = [...byKind.values()]
      .filter((own) => COMPARED_MIN * own.length <= more.length)
      .flat()
    const used = new Set<Result>()
    let [compared, relieved, unrelieved] = [0, 0, 0]
    for (const { kind, isAnswered, isHealthy, delayMs } of fewer.map(resultOf)) {
      const others = byKind.get(kind) ?? rare
      const isUnknown = !isAnswered && !others.some((other) => other.isAnswered)
      if (others.length === 0 || isUnknown) continue
      if (isHealthy && others.every((other) => other.isHealthy)) continue
      compared++
      for (const other of others) {
        used.add(other)
        const isLess = delayMs < RELIEVED_PART * other.delayMs
        if (isLess && isAnswered) relieved += 1 / others.length
        if (!isLess && other.isAnswered) unrelieved += 1 / others.length
      }
    }
    // One request that was slow by chance is little evidence, however many others it is compared with.
    const count = Math.min(compared, more.length, 2 * used.size)
    if (count < COMPARED_MIN) return undefined
    if (relieved / compared >= 0.5 + UNCERTAINTY / Math.sqrt(count)) return true
    return unrelieved / compared > 0.5 ? false : undefined
  }
}
