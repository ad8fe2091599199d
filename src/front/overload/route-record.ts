/** What the gates have done to the requests of one route, in the words of `aries status` and `aries explain`. */
import { HEAVY, NEW } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'
import type { Kind } from './request-kinds.ts'

/** An overload is over after this time without a refusal. */
const OVERLOAD_MS = 60_000
/** The share of the late responses covers about so many, and is reported when it has been high for so many targets. */
const [LATE_SAMPLES, LATE_TARGETS] = [32, 20]
const COUNTED_MAX = 100
const SHOWN_MAX = 3
/** The mean of the bases covers about so many responses. */
const BASE_SHARE_SAMPLES = 16

interface Capacity {
  readonly capacityPerSecond: number
}

export class RouteRecord {
  usedMs = 0
  /** The mean of the bases of its requests, as a part of the target. */
  #baseShare = 0
  #responses = 0
  #lateShare = 0
  /** From when on most responses have been late, and when the last response was. */
  #lateFromMs = Number.POSITIVE_INFINITY
  #lateMs = 0
  // Of the last overload:
  readonly #gates = new Set<Capacity>()
  readonly #clients = new Map<string, number>()
  readonly #kinds = new Map<string, number>()
  #refused = 0
  #refusedMs = Number.NEGATIVE_INFINITY

  get capacityPerSecond(): number {
    return [...this.#gates].reduce((sum, gate) => sum + gate.capacityPerSecond, 0)
  }

  /** Whether its requests miss the target even without a queue. The first may have met a cold server. */
  get isTooSlow(): boolean {
    return this.#responses > 1 && this.#baseShare > 1
  }

  onResponse({ baseMs, isLong }: Kind, targetMs: number): void {
    if (isLong) return
    this.#responses = Math.min(BASE_SHARE_SAMPLES, this.#responses + 1)
    this.#baseShare += (baseMs / targetMs - this.#baseShare) / this.#responses
  }

  /** A request has its response, or has waited in vain. `isLate`: the servers took longer than the target. */
  onEnd({ isLong }: Kind, isLate: boolean, nowMs: number): void {
    if (isLong) return
    this.#lateShare += (Number(isLate) - this.#lateShare) / LATE_SAMPLES
    if (this.#lateShare <= 0.5 || nowMs - this.#lateMs > OVERLOAD_MS)
      this.#lateFromMs = Number.POSITIVE_INFINITY
    if (!isLate) return
    this.#lateMs = nowMs
    if (this.#lateShare > 0.5) this.#lateFromMs = Math.min(this.#lateFromMs, nowMs)
  }

  isMostlyLate(targetMs: number, nowMs: number): boolean {
    return (
      this.#lateMs - this.#lateFromMs >= LATE_TARGETS * targetMs &&
      nowMs - this.#lateMs <= OVERLOAD_MS
    )
  }

  /** Returns the reason. */
  onRefused({ request, kind, clientClass }: GateEntry, gate: Capacity, nowMs: number): string {
    if (nowMs - this.#refusedMs > OVERLOAD_MS) {
      for (const each of [this.#gates, this.#clients, this.#kinds]) each.clear()
      this.#refused = 0
    }
    const who =
      clientClass >= HEAVY
        ? `the heavy client ${request.client}`
        : clientClass === NEW
          ? 'new clients'
          : 'recently served clients'
    this.#refusedMs = nowMs
    this.#refused++
    this.#gates.add(gate)
    count(this.#clients, who)
    count(this.#kinds, kind.name)
    return `it is refusing ${who} with ${request.priority} priority, for requests like "${kind.name}"`
  }

  /** Undefined: it is not overloaded. */
  refusals(nowMs: number): string | undefined {
    if (nowMs - this.#refusedMs > OVERLOAD_MS) return undefined
    const most = (counts: Map<string, number>, quote: string): string =>
      [...counts]
        .sort((a, b) => b[1] - a[1])
        .slice(0, SHOWN_MAX)
        .map(([name, n]) => `${quote}${name}${quote} (${Math.round((100 * n) / this.#refused)} %)`)
        .join(', ')
    return `it has refused ${most(this.#clients, '')}, for requests like ${most(this.#kinds, '"')}`
  }
}

/** Keeps the frequent names in bounded memory (Misra and Gries, 1982). */
function count(counts: Map<string, number>, name: string): void {
  if (counts.has(name) || counts.size < COUNTED_MAX) counts.set(name, (counts.get(name) ?? 0) + 1)
  else
    for (const [other, n] of counts) {
      if (n === 1) counts.delete(other)
      else counts.set(other, n - 1)
    }
}
