/** The workers that have come to a node since its workers are slow. They show whether that is due to the node, or to those workers. */
import type { Outcome } from './sampler.ts'

/** Only so many of the newest workers count. */
const NEWEST = 3
/** The weight of a sample in the mean time of a worker. */
const WEIGHT = 1 / 4
/** Beyond so many workers, the oldest is forgotten, and may count as new once more. */
const KNOWN_MAX = 4_096

interface Newcomer {
  readonly unit: number
  readonly sinceMs: number
  meanMs: number
}

export class Newcomers {
  /** When the workers were last found slow. */
  slowMs = 0
  readonly #known: Set<number>
  /** The newest comes last. */
  #newest: Newcomer[] = []

  /** `residents`: the units of the workers that are there already. */
  constructor(residents: Iterable<number>) {
    this.#known = new Set(residents)
  }

  /** Call it with the outcomes of each round in which the workers are slow. */
  add(outcomes: readonly Outcome[], nowMs: number): void {
    this.slowMs = nowMs
    for (const { unit, ms, result } of outcomes) {
      if (result === 'failed') continue
      const newcomer = this.#newest.find((each) => each.unit === unit)
      if (newcomer) newcomer.meanMs += WEIGHT * (ms - newcomer.meanMs)
      if (this.#known.has(unit)) continue
      this.#known.add(unit)
      if (this.#known.size > KNOWN_MAX) this.#known.delete(this.#known.values().next().value!)
      this.#newest = [...this.#newest.slice(1 - NEWEST), { unit, sinceMs: nowMs, meanMs: ms }]
    }
  }

  /** Whether most of the newest workers take at most that time. */
  areWithin(limitMs: number): boolean {
    return this.#newest.filter(({ meanMs }) => meanMs <= limitMs).length > NEWEST / 2
  }

  /** When the newest worker came that takes longer. Undefined: none of the newest workers does. */
  lastBeyondMs(limitMs: number): number | undefined {
    return this.#newest.findLast(({ meanMs }) => meanMs > limitMs)?.sinceMs
  }
}
