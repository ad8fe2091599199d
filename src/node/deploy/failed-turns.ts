/** Counts the failed turns of a node, and notices those that begin with a deploy. */
import type { Clock } from '../../base/world.ts'
import { EVENT_KINDS, type EventKind, type Tally } from '../../wire/trial.ts'

/** Failures count as those of a deploy if they begin within this time after it. The warning lasts as long after the last. */
const RECENT_MS = 600_000
const FAILURES_MIN = 3
/** Turns that failed before the deploy must now fail this many times as often. */
const RISE_FACTOR = 3
const RATE_MS_MIN = 10_000
const WARNINGS_MAX = 3

interface Failures {
  count: number
  readonly firstMs: number
  lastMs: number
  readonly error: string
}

/** By kind and name of the class or task. */
type FailuresOfCode = Map<string, Failures>

export class FailedTurns {
  /** Since the node started. */
  readonly totals = Object.fromEntries(EVENT_KINDS.map((kind) => [kind, 0])) as Record<
    EventKind,
    number
  >
  readonly #clock: Clock
  readonly #byGeneration = new Map<number, FailuresOfCode>()
  #deploy:
    | { readonly generation: number; readonly atMs: number; readonly before: FailuresOfCode }
    | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(generation: number, tallies: readonly Tally[]): void {
    const nowMs = this.#clock.nowMs()
    for (const { name, kind, failed, error = '' } of tallies) {
      if (failed === 0) continue
      this.totals[kind] += failed
      const all = this.#byGeneration.get(generation) ?? new Map<string, Failures>()
      this.#byGeneration.set(generation, all)
      const key = `${kind === 'other' ? 'turn' : kind === 'task' ? 'request' : kind}s of ${name}`
      const known = all.get(key)
      const goesOn = known && nowMs - known.lastMs < RECENT_MS
      const failures = goesOn ? known : { count: 0, firstMs: nowMs, lastMs: nowMs, error }
      failures.count += failed
      failures.lastMs = nowMs
      all.set(key, failures)
    }
  }

  /** New code is loaded as `generation`. Code that was refused may have had the same number. */
  begins(generation: number): void {
    this.#byGeneration.delete(generation)
  }

  /** The code of `generation` has replaced that of `replaced`. */
  deployed(generation: number, replaced: number): void {
    const before = this.#byGeneration.get(replaced) ?? new Map<string, Failures>()
    this.#deploy = { generation, atMs: this.#clock.nowMs(), before }
    for (const each of this.#byGeneration.keys())
      if (each !== generation) this.#byGeneration.delete(each)
  }

  get warnings(): string[] {
    if (!this.#deploy) return []
    const { generation, atMs, before } = this.#deploy
    const nowMs = this.#clock.nowMs()
    const rateOf = ({ count, firstMs }: Failures, untilMs: number): number =>
      count / Math.max(RATE_MS_MIN, untilMs - firstMs)
    const begun = [...(this.#byGeneration.get(generation) ?? [])].filter(([key, failures]) => {
      const { count, firstMs, lastMs } = failures
      if (count < FAILURES_MIN || firstMs - atMs > RECENT_MS || nowMs - lastMs > RECENT_MS)
        return false
      const earlier = before.get(key)
      if (!earlier || firstMs - earlier.lastMs > RECENT_MS) return true
      return (
        rateOf(failures, nowMs) > RISE_FACTOR * rateOf(earlier, Math.max(firstMs, earlier.lastMs))
      )
    })
    return begun
      .slice(0, WARNINGS_MAX)
      .map(
        ([key, { count, error }]) =>
          `${count} ${key} have failed since the last deploy, the first with: ${error}`,
      )
  }
}
